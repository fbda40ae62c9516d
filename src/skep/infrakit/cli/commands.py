"""The commands of `infrakit`.

Tables keep InfraKit's exact layout, because scripts split them at the tabs (infrakit-compat.md 1.2).
"""

from dataclasses import dataclass
from typing import Any

from skep.infrakit.cli.client import Plugin, field, find, list_plugins, text
from skep.infrakit.cli.documents import group_spec, instance_spec, read_document
from skep.infrakit.cli.json_text import NULL, compact, elements, indented, members, read, string, strings
from skep.infrakit.cli.log import FatalError, Log, escaped, say


@dataclass(frozen=True, slots=True)
class Call:
    """The input of a command's function: arguments, flags and log."""

    arguments: list[str]
    flags: dict[str, Any]
    log: Log

    def plugin(self, interface: str) -> Plugin:
        """The plugin named by `--name`. Raises FatalError if it is missing or lacks the interface."""
        plugin = find(self.flags["name"], interface, self.log)
        plugin.shake_hands()
        return plugin

    def tags(self) -> dict[str, str]:
        """Parse `--tags`. A value may contain `=`. An omitted value is empty."""
        parts = [tag.partition("=") for tag in self.flags["tags"]]
        if any(not name for name, _, _ in parts):
            raise FatalError("--tags: each tag needs a name")
        return {name: value for name, _, value in parts}


# --- Tables

NO_LOGICAL_ID = "  -   "


def instances(descriptions: str, quiet: bool) -> list[str]:
    """Format a JSON array of instance descriptions as a table."""
    rows = [_row(description) for description in read(descriptions) or ()]
    return rows if quiet else [_columns("ID", "LOGICAL", "TAGS"), *rows]


def _row(description: Any) -> str:
    logical = field(description, "LogicalID")
    tags = field(description, "Tags")
    given = tags if isinstance(tags, dict) else {}
    return _columns(
        text(field(description, "ID")),
        NO_LOGICAL_ID if logical is None else text(logical),
        ",".join(sorted(f"{name}={text(value)}" for name, value in given.items())),
    )


def _columns(id: str, logical: str, tags: str) -> str:
    return f"{escaped(id):<30}\t{escaped(logical):<30}\t{escaped(tags)}"


def list_of(raw: str) -> list[str]:
    """The raw elements of an array. Null counts as empty."""
    return elements(raw) if read(raw) else []


# --- group


def group_commit(call: Call) -> None:
    """Commit a group, or say what that would involve."""
    plugin = call.plugin("Group")
    pretend = call.flags["pretend"]
    group, spec = group_spec(read_document(call.arguments[0]))
    result = plugin.call("CommitGroup", ("Spec", spec), ("Pretend", "true" if pretend else "false"))
    details = escaped(text(read(result.get("details", NULL))))
    say(f"Committing {group} would involve: {details}" if pretend else f"Committed {group}: {details}")


def group_free(call: Call) -> None:
    """Stop watching a group."""
    _call_for_group(call, "FreeGroup")
    say(f"Freed {call.arguments[0]}")


def group_destroy(call: Call) -> None:
    """Destroy a group. Prints InfraKit's "initiated", although the call returns only when it is done."""
    _call_for_group(call, "DestroyGroup")
    say(f"destroy {call.arguments[0]} initiated")


def group_describe(call: Call) -> None:
    """Print a group's instances. An error reported by skep's group plugin goes to stderr."""
    description = _call_for_group(call, "DescribeGroup").get("description", NULL)
    if call.flags["json"]:
        say(indented(description, "", "  "))
        return
    found = {} if read(description) is None else members(description)
    say(*instances(found.get("instances", NULL), call.flags["quiet"]))
    if error := text(read(found.get("error", NULL))):
        call.log.warning(error)


def group_inspect(call: Call) -> None:
    """Print a group's spec as it was committed, spelling of numbers included."""
    wanted = call.arguments[0]
    for group, fields in _groups(call):
        if group == wanted:
            spec = f'{{"ID":{string(group)},"Properties":{fields.get("properties", NULL)}}}'
            say(indented(spec, "", "  "))
            return
    raise FatalError(f"Group {wanted} is not being watched")


def group_ls(call: Call) -> None:
    """Print the groups that are watched."""
    groups = [group for group, _ in _groups(call)]
    if call.flags["json"]:
        say(indented(f"[{','.join(map(string, groups))}]", "", "  "))
        return
    header = [] if call.flags["quiet"] else ["ID"]
    say(*header, *map(escaped, groups))


def _call_for_group(call: Call, method: str) -> dict[str, str]:
    return call.plugin("Group").call(method, ("ID", string(call.arguments[0])))


def _groups(call: Call) -> list[tuple[str, dict[str, str]]]:
    """The ID and the raw spec fields of each group."""
    specs = map(members, list_of(call.plugin("Group").call("InspectGroups").get("groups", NULL)))
    return [(text(read(spec.get("id", NULL))), spec) for spec in specs]


# --- flavor


def flavor_validate(call: Call) -> None:
    """Validate a flavor's properties. Prints nothing on success."""
    plugin = call.plugin("Flavor")
    plugin.call("Validate", _properties(call), _allocation(call))


def flavor_prepare(call: Call) -> None:
    """Print an instance spec as the flavor prepares it."""
    if call.arguments == ["-", "-"]:
        raise FatalError("only one of the two files can be read from stdin")
    plugin = call.plugin("Flavor")
    properties = _properties(call)
    spec = instance_spec(read_document(call.arguments[1]))
    prepared = plugin.call("Prepare", properties, ("Spec", spec), _allocation(call)).get("spec", NULL)
    say(indented(instance_spec(prepared), "  ", "  "))


def flavor_healthy(call: Call) -> None:
    """Print the health of an instance as a number."""
    plugin = call.plugin("Flavor")
    say(plugin.call("Healthy", _properties(call), _instance(call)).get("health", "0"))


def flavor_drain(call: Call) -> None:
    """Take an instance out of service."""
    plugin = call.plugin("Flavor")
    plugin.call("Drain", _properties(call), _instance(call))
    say(f"drained {call.flags['id']}")


def _properties(call: Call) -> tuple[str, str]:
    return "Properties", compact(read_document(call.arguments[0]))


def _allocation(call: Call) -> tuple[str, str]:
    """The parameter `Allocation`. Absent logical IDs are an empty list, not null (infrakit-compat.md 2.4)."""
    names = ",".join(map(string, call.flags["logical-ids"]))
    return "Allocation", f'{{"Size":{call.flags["size"]},"LogicalIDs":[{names}]}}'


def _instance(call: Call) -> tuple[str, str]:
    logical = call.flags["logical-id"]
    tags = call.tags()
    described = (
        f'{{"ID":{string(call.flags["id"])},"LogicalID":{string(logical) if logical else NULL},'
        f'"Tags":{strings(tags) if tags else NULL}}}'
    )
    return "Instance", described


# --- instance


def instance_validate(call: Call) -> None:
    """Validate a file that contains only an instance's properties."""
    plugin = call.plugin("Instance")
    plugin.call("Validate", ("Properties", compact(read_document(call.arguments[0]))))
    say("validate:ok")


def instance_provision(call: Call) -> None:
    """Create an instance and print its ID."""
    plugin = call.plugin("Instance")
    result = plugin.call("Provision", ("Spec", instance_spec(read_document(call.arguments[0]))))
    id = read(result.get("id", NULL))
    if id is not None:
        say(escaped(text(id)))


def instance_describe(call: Call) -> None:
    """Print the instances that have all these tags."""
    result = call.plugin("Instance").call("DescribeInstances", ("Tags", strings(call.tags())))
    descriptions = result.get("descriptions", NULL)
    if call.flags["json"]:
        say(indented("[]" if descriptions == NULL else descriptions, "", "  "))
        return
    say(*instances(descriptions, call.flags["quiet"]))


def instance_destroy(call: Call) -> None:
    """Destroy an instance without checking the list first: an unlisted instance may still exist."""
    wanted = call.arguments[0]
    call.plugin("Instance").call("Destroy", ("Instance", string(wanted)))
    say(f"destroyed {wanted}")


# --- plugin, version


def plugin_ls(call: Call) -> None:
    """List the plugins in the directory without contacting them."""
    found = list_plugins(call.log)
    if call.flags["json"]:
        rows = [f'{{"Name":{string(plugin.name)},"Listen":{string(plugin.address)}}}' for plugin in found]
        say(indented(f"[{','.join(rows)}]", "", "  "))
        return
    header = [] if call.flags["quiet"] else [f"{'NAME':<20}\tLISTEN"]
    say(*header, *(f"{escaped(plugin.name):<20}\t{escaped(plugin.address)}" for plugin in found))


def version(_: Call) -> None:
    """Print the InfraKit release that this program replaces. Builds carry no revision."""
    say("Version: 0.1.0", "Revision: Unspecified")
