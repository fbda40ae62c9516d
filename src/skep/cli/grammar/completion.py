"""The names that a shell offers: of objects, replicas, nodes, volumes, secrets, repositories and more."""

import re
from collections.abc import Mapping
from contextlib import closing

from skep.cli.connection.api_requests import quoted, stack_path, volume_path
from skep.cli.connection.client import Client
from skep.cli.connection.find_server import find_client
from skep.cli.responses import (
    DescriptionView,
    KeyView,
    NodeListView,
    StackBackupsView,
    Status,
    VolumeHistoryView,
    VolumeListView,
    VolumeView,
)
from skep.cli.terminal.output import plain
from skep.cli.views.tables import objects
from skep.cli.views.volume_tables import short_id
from skep.model.errors import SkepError

ASK_S = 0.5
"""Timeout for completing names. It is short because the user is waiting at the prompt."""

REPLICAS_ASK_S = 2.0
"""Timeout for completing replicas. The server may take a second to refresh those of a workload."""


def complete_names(kinds: str, begun: str, values: Mapping[str, str | None]) -> list[str]:
    """Names of these kinds, such as `group` or `stack key`, with the prefix `begun`. Empty if no server responds."""
    try:
        if kinds == "secret":
            return _secret_names(begun)
        with closing(find_client(values)) as client:
            client.on_stale = lambda _: None
            client.stop_prompts()
            names = {name for kind in kinds.split() for name in _candidates(client, kind, begun, values)}
        return sorted(name for name in names if name.startswith(begun))
    except SkepError:
        return []


def _candidates(client: Client, kind: str, begun: str, values: Mapping[str, str | None]) -> list[str]:
    """The names of one kind. Some kinds belong to the stack or volume that the line has named before."""
    owner = values.get("name") or ""
    if kind == "service":
        views = client.get("/v1/stacks", ASK_S, returns=list[KeyView])
        stacks = [view for view in views if owner in (view["name"], view["key"])]
        return [plain(member["slot"]) for view in stacks for member in view["members"]]
    if kind == "set":
        found = client.get(stack_path(owner, "backups?stored=true"), ASK_S, returns=StackBackupsView)
        return [plain(short_id(view["id"])) for view in found["sets"]]
    if kind == "snapshot":
        return _snapshot_ids(client, owner, values.get("cluster") or "")
    if kind == "replica":
        return _replica_names(client, begun)
    return _names(client, kind)


def _secret_names(begun: str) -> list[str]:
    from skep.installation import folder, secrets  # noqa: PLC0415 - every command loads this module

    return [name for name in secrets.secret_names(folder.Folder.open()) if name.startswith(begun)]


def _names(client: Client, kind: str) -> list[str]:
    if kind == "node":
        return [plain(node["name"]) for node in client.get("/v1/nodes", ASK_S, returns=NodeListView)["nodes"]]
    if kind == "volume":
        return [plain(volume["name"]) for volume in _volumes(client)]
    if kind == "repository":
        return [*{plain(volume.get("repository", "")) for volume in _volumes(client)} - {""}]
    if kind == "key":
        return [view["key"] for view in objects(client.get("/v1/status", ASK_S, returns=Status))]
    return [view["name"] for view in client.get(f"/v1/{kind}s", ASK_S, returns=list[KeyView])]


def _volumes(client: Client) -> list[VolumeView]:
    return client.get("/v1/volumes", ASK_S, returns=VolumeListView)["volumes"]


def _snapshot_ids(client: Client, volume: str, cluster: str) -> list[str]:
    """The ID of the volume's last backup. Reading the whole repository would take too long."""
    path = volume_path(volume, f"history?stored=true&cluster={quoted(cluster)}")
    found = client.get(path, ASK_S, returns=VolumeHistoryView)
    return [plain(short_id(snapshot["id"])) for snapshot in found["snapshots"]]


def _replica_names(client: Client, begun: str) -> list[str]:
    """Workloads and, after a dot, their replicas. The replicas of a global workload are named after their nodes."""
    workloads = _names(client, "workload")
    workload = begun.partition(".")[0]
    if "." not in begun or workload not in workloads:
        return workloads
    rows = client.get(f"/v1/workloads/{quoted(workload)}", REPLICAS_ASK_S, returns=DescriptionView)["members"]
    names = {f"{workload}.{row['node']}" if row["slot"] == workload else row["slot"] for row in rows}
    return [name for name in names if re.fullmatch(r"[\w.-]+", name)]
