"""The command `plugin leftovers`: machines and disks that external plugins still have, and that no group manages."""

from collections.abc import Iterator
from typing import TypedDict, cast

from skep.cli.commands.plugins import ANSWERING, Plugin, plugins_folder, probe_plugins
from skep.cli.connection.client import Client
from skep.cli.responses import KeyView
from skep.cli.terminal.errors import CommandError, NoServerError
from skep.cli.terminal.output import Table, emit, show
from skep.infrakit.cli import client, json_text, log

GROUP_TAG = "infrakit.group"
DETACHED_TAG = "skep.detached"
KIND_TAG = "skep.kind"

LIST_S = 330.0
"""The timeout of a listing. The cloud plugin gives one up after 300 s."""

ADVICE = (
    "Check that no other controller manages these groups, and that you did not free them on purpose. To remove one:",
    "  infrakit instance destroy --name PLUGIN ID",
)

NOT_ASKED = (
    "Plugins that are built into `skep serve` were not asked. To find their machines:",
    "  instance-docker: docker volume ls --filter label=skep.machine",
    "  instance-file: see instances/ in the state directory",
)


class _Resource(TypedDict):
    """A machine, disk or network interface, as `-o json` prints it."""

    plugin: str
    group: str
    kind: str
    id: str


class _Item(TypedDict, total=False):
    """A group's spec or an instance's description, as a plugin sends it."""

    id: str
    tags: dict[str, str] | None


def leftovers(client: Client, group: str, form: str) -> None:
    """List plugin programs' unmanaged machines and disks.

    Asks each instance plugin in `skep plugin ls` for the machines of groups that neither the server nor a group plugin
    has, and for disks and network interfaces without a machine. With GROUP, lists only that group's, and needs no
    server.

    Plugins that are built into `skep serve` are not asked. For the machines of instance-docker, run `docker volume ls
    --filter label=skep.machine`. The machines of instance-file are in instances/ in the state directory.

    \b
    Examples:
      skep plugin leftovers
      skep plugin leftovers workers -o json
    """
    folder = plugins_folder()
    plugins = probe_plugins(folder)
    sources = [plugin for plugin in plugins if _implements(plugin, "Instance")]
    faults = [f"could not ask {plugin.name}: {plugin.detail}" for plugin in plugins if plugin.state != ANSWERING]
    if not sources:
        hint = "start one with `skep plugin start`, such as instance-cloud"
        raise CommandError(
            "\n".join([f"no instance plugin program is running in {folder}: {hint}", *faults, *NOT_ASKED])
        )
    listed: list[_Resource] = []
    for source in sources:
        try:
            listed += _resources(source)
        except CommandError as error:
            faults.append(str(error))
    managed = _managed(client, plugins, needs_server=not group)  # read last, so that it has each new group
    selected = [item for item in listed if group in ("", item["group"])]
    found = [item for item in selected if item["kind"] != "machine" or item["group"] not in managed]
    rows = tuple((item["plugin"], item["group"], item["kind"], item["id"]) for item in found)
    table = Table(("PLUGIN", "GROUP", "KIND", "ID"), rows)
    scope = [f"Asked these plugin programs: {', '.join(plugin.name for plugin in sources)}.", *NOT_ASKED]
    if found or not faults:
        emit(found, form, lambda: [*show(table), "", *scope, "", *ADVICE] if found else ["Found no leftovers.", *scope])
    if faults:
        raise CommandError("\n".join(["the list is incomplete:", *faults]))


def _implements(plugin: Plugin, interface: str) -> bool:
    return any(kind.partition(" ")[0] == interface for kind in plugin.kinds)


def _managed(client: Client, plugins: list[Plugin], *, needs_server: bool) -> set[str]:
    """The groups of the server and of all group plugins."""
    try:
        groups = {view["name"] for view in client.get("/v1/groups", returns=list[KeyView])}
    except NoServerError as error:
        if needs_server:
            raise NoServerError(f"{error}. Without a server, name the group: `skep plugin leftovers GROUP`") from error
        groups = set()
    for plugin in plugins:
        if _implements(plugin, "Group"):
            groups |= {spec.get("id", "") for spec in _items(plugin, "Group.InspectGroups", "{}", "Groups")}
    return groups


def _resources(plugin: Plugin) -> Iterator[_Resource]:
    """A plugin's machines and detached resources that have a group. Some plugins ignore the tags that are asked for."""
    for wanted in ("{}", f'{{"{DETACHED_TAG}":"true"}}'):
        for item in _items(plugin, "Instance.DescribeInstances", f'{{"Tags":{wanted}}}', "Descriptions"):
            tags = item.get("tags") or {}
            if GROUP_TAG in tags and (DETACHED_TAG in tags) == (DETACHED_TAG in wanted):
                kind = tags.get(KIND_TAG, "machine")
                yield {"plugin": plugin.name, "group": tags[GROUP_TAG], "kind": kind, "id": item.get("id", "")}


def _items(plugin: Plugin, method: str, params: str, name: str) -> list[_Item]:
    """The objects in one field of a call's result. Their fields are in lower case, because Go ignores case."""
    try:
        result = client.BlockingClient(plugin.name, plugin.address, log.Log()).call(method, params, LIST_S)
    except log.FatalError as error:
        raise CommandError(f"could not ask {plugin.name}: {error}") from error
    items = client.field(json_text.read(result), name) or ()
    return [cast(_Item, {field.lower(): value for field, value in item.items()}) for item in items]
