"""The commands `volume ls`, `volume pin` and `volume rm`."""

from collections.abc import Sequence

from skep.cli.connection.api_requests import quoted, volume_path
from skep.cli.connection.client import Client
from skep.cli.responses import VolumeChangeView, VolumeListView
from skep.cli.terminal.errors import CommandError
from skep.cli.terminal.output import emit, flush, plain, show_whole
from skep.cli.terminal.question import ask, can_ask
from skep.cli.views.volume_tables import plan_lines, volume_lines

CHANGE_S = 180.0
"""The timeout of a pin or a removal.

The server asks every node for its volumes, and waits for containers to stop before it deletes one.
"""


def ls(client: Client, cluster: str, form: str) -> None:
    """List the local volumes, with their nodes, sizes and backups.

    SIZE is as of the last backup, restore or move, and BACKUP is the age of the last good backup. Running copies,
    old copies, and each stack's last backup and drill follow the table.

    Exits 1 if a Swarm is unreachable. Its volumes are listed as last seen, with the state `unknown`.

    \b
    Examples:
      skep volume ls
      skep volume ls --cluster production -o json
    """
    found = client.get(f"/v1/volumes?cluster={quoted(cluster)}", returns=VolumeListView)
    volumes = found["volumes"]
    errors = found["errors"]
    nothing = [] if errors else ["No service on a Swarm has a volume that skep pins."]
    emit(
        volumes,
        form,
        lambda: volume_lines(volumes, lambda table: show_whole(table, "SERVICES")) if volumes else nothing,
    )
    if errors:
        flush()
        raise CommandError("\n".join(map(plain, errors)))


def pin(
    client: Client,
    name: str,
    node: str,
    cluster: str,
    why: str,
    dry_run: bool,
    losses: Sequence[str],
    force: bool,
    form: str,
) -> None:
    """Keep a volume's services on the node that has its data.

    Without NODE, pins the volume where it is. Its services may restart. With NODE, names the node of a volume that is
    new, or whose node is unknown or lost. Volumes that share a service are pinned together.

    No data is copied or deleted. A pin that leaves data behind, or starts a service without it, needs --accept-loss.

    \b
    Examples:
      skep volume pin shop_data
      skep volume pin shop_data worker-2 --dry-run
      skep volume pin shop_data worker-2 --accept-loss shop_data --why "disk failed"
    """
    body = {"node": node.removeprefix("node/"), "cluster": cluster, "why": why, "force": force, "dryRun": dry_run}
    change = client.post(volume_path(name, "pin"), body | {"acceptLoss": losses}, CHANGE_S, returns=VolumeChangeView)
    state = "pinned" if change["steps"] else "already pinned"
    done = f"Volume {name} is {state} to node {change['node']}."
    _show(change, form, "Nothing was changed." if dry_run and change["steps"] else done)
    if change["consent"]:
        raise CommandError(plain(f"pinning volume {name} to node {change['node']} needs `{change['consent']}`"))


def rm(
    client: Client,
    name: str,
    node: str | None,
    cluster: str,
    why: str,
    dry_run: bool,
    confirmed: bool,
    losses: Sequence[str],
    form: str,
) -> None:
    """Delete a volume's data, so that its machine may be replaced.

    Removes the pin, and deletes the volume if skep can reach its node. Without --yes, it shows the plan, and asks on
    a terminal. A volume that a service mounts needs --accept-loss: the service then starts on an empty volume on
    another node.

    With --node, deletes only the old copy that a move or restore has left on that node.

    \b
    Examples:
      skep volume rm shop_data
      skep volume rm shop_data --node worker-2 --yes
      skep volume rm shop_data --yes --why "the shop is closed"
    """
    is_plan = dry_run or not (confirmed or name in losses)
    body = {"cluster": cluster, "why": why, "acceptLoss": losses, "dryRun": is_plan}
    if node:
        body["node"] = node
    change = client.post(volume_path(name, "remove"), body, CHANGE_S, returns=VolumeChangeView)
    if is_plan and not (dry_run or change["losses"]) and can_ask(form):
        _show(change, form, "")
        ask()
        shown = change
        is_plan = False
        change = client.post(volume_path(name, "remove"), body | {"dryRun": False}, CHANGE_S, returns=VolumeChangeView)
        change["steps"] = [step for step in change["steps"] if step not in shown["steps"]]
        change["notes"] = [note for note in change["notes"] if note not in shown["notes"]]
    data = f"the old copy of volume {name} on node {node}" if node else f"the data of volume {name}"
    done = "" if change["error"] else f"T{data[1:]} is given up."
    _show(change, form, "Nothing was changed." if is_plan else done)
    if change["error"]:
        raise CommandError(plain(change["error"]))
    if change["consent"]:
        raise CommandError(plain(f"to give {data} up, add `{change['consent']}`"))
    if is_plan and not dry_run:
        raise CommandError(f"to give {data} up, add --yes")


def _show(change: VolumeChangeView, form: str, end: str) -> None:
    emit(change, form, lambda: [*plan_lines(change), *([plain(end)] if end else [])])
    flush()
