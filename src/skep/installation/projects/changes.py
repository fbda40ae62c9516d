"""Compares a stack before and after an update: its services, its volumes, and the ports of its domains."""

import json
from collections.abc import Iterator, Mapping
from dataclasses import dataclass
from typing import Any

from skep.installation.projects.project import Project, escaped
from skep.installation.projects.routing import find_listeners
from skep.model.errors import RefusedError
from skep.specs.compose.bodies import Namespace
from skep.specs.compose.reader import Stack
from skep.specs.compose.report import Report
from skep.specs.compose.shapes import EXTENSION, Section


@dataclass(frozen=True, slots=True)
class _Mount:
    """A service's mount of a volume.

    source: as a stack's file writes it. name: the volume's name on the hosts.
    file, name_file: the stack's files that have the mount, and the volume's `name`.
    """

    service: str
    target: str
    source: str
    key: str
    name: str
    file: str
    name_file: str


def service_changes(before: Stack, after: Stack) -> Iterator[str]:
    """A line for each service that is added, removed or changed. It names keys and variables, and no value."""
    old = _definitions(before)
    new = _definitions(after)
    yield from (f"added {name}" for name in new if name not in old)
    yield from (f"removed {name}" for name in old if name not in new)
    for name in (name for name in new if name in old):
        keys = _differing(old[name], new[name])
        if "environment" in keys:
            variables = _differing(old[name]["environment"], new[name]["environment"])
            keys[keys.index("environment")] = f"environment ({', '.join(variables)})"
        if keys:
            yield f"changed {name}: {', '.join(keys)}"


def _definitions(stack: Stack) -> dict[str, dict[str, Any]]:
    """The services by name. The reader leaves their `build` unread, and has its merged keys in the stack's builds."""
    builds = {build.service: build.keys for build in stack.builds}
    services = stack.project.section("services")
    return {name: {**service, "build": builds.get(name)} for name, service in services.items()}


def _differing(old: Mapping[str, object], new: Mapping[str, object]) -> list[str]:
    return sorted(key for key in {*old, *new} if (key in old, old.get(key)) != (key in new, new.get(key)))


def require_same_volumes(before: Stack, after: Stack, own_file: str) -> None:
    """Raise RefusedError if a folder of a container would get another volume, unless `own_file` chooses that."""
    old = list(_mounts(before))
    services = after.project.section("services")
    known = {mount.name for mount in old}
    refusals: list[str] = []
    for new in _mounts(after):
        same_folder = [mount for mount in old if mount.target == new.target]
        earlier = [mount for mount in same_folder if mount.service == new.service]
        if not earlier and new.name not in known:  # the service may have a new name too
            earlier = [mount for mount in same_folder if mount.service not in services]
        if not earlier and new.file != own_file:
            refusals += (_covering_refusal(mount, new, own_file) for mount in old if _covers(new, mount))
        if not earlier or earlier[0].name == new.name:
            continue
        if own_file != (new.name_file if earlier[0].key == new.key else new.file):
            refusals.append(_refusal(earlier[0], new, own_file))
    if refusals:
        raise RefusedError("\n".join([*refusals, "Nothing was written. Edit that file, and run the command again."]))


def _covers(new: _Mount, old: _Mount) -> bool:
    """Whether the volume of a path would cover the folder that this path has had inside another path's volume."""
    is_inside = new.source.startswith(f"{old.source}/") and new.target.startswith(f"{old.target}/")
    return new.service == old.service and is_inside


def _covering_refusal(old: _Mount, new: _Mount, own_file: str) -> str:
    loss = f"{new.service} would get the empty volume {new.name} at {new.target}, which hides that folder of {old.name}"
    return f"{loss}. If it has no data, or you have saved it, edit {own_file}: add {_choice(new, needs_mount=True)}"


def _refusal(old: _Mount, new: _Mount, own_file: str) -> str:
    loss = f"{new.service} would get the volume {new.name} at {new.target}, and lose sight of its data in {old.name}"
    keep = _choice(old, needs_mount=old.key != new.key)
    change = _choice(new, needs_mount=old.key != new.key)
    return f"{loss}. To keep the data, edit {own_file}: add {keep}. To change the volume, add {change}"


def _choice(mount: _Mount, *, needs_mount: bool) -> str:
    """The lines of the user's file that choose a volume."""
    has_name = bool(mount.name_file) or not needs_mount
    volume = f"`{mount.key}: {{{f'name: {mount.name}' if has_name else ''}}}` to the top-level `volumes`"
    entry = json.dumps(escaped(f"{mount.source}:{mount.target}"), ensure_ascii=False)
    return f"`{entry}` to the service's `volumes`, and {volume}" if needs_mount else volume


def volume_warnings(before: Stack, after: Stack) -> Iterator[str]:
    """Name the volumes that lose their last mount."""
    old = {mount.name: mount for mount in _mounts(before)}
    new = {mount.name: mount for mount in _mounts(after)}
    for name, mount in old.items():
        if name not in new:
            yield f"{mount.service} no longer has the volume {name} at {mount.target}. Its data stays on the hosts"


def _mounts(stack: Stack) -> Iterator[_Mount]:
    namespace = Namespace(stack.name, stack.project, Report())
    for service, definition in stack.project.section("services").items():
        for mount in definition.get("volumes", ()):
            if mount.get("type") == "volume" and (key := mount.get("source")):
                volume: Section = stack.project.section("volumes", key)
                name = namespace.name(key, volume)
                name_file = volume.at("name").file if "name" in volume else ""
                target = mount.get("target", "").rstrip("/")
                yield _Mount(service, target, mount.get("path", key), key, name, mount.place.file, name_file)


def port_warnings(project: Project, stack: Stack, own_file: str) -> Iterator[str]:
    """Warn of each domain whose port the project does not name for its service."""
    for listener in find_listeners(project):
        port = stack.project.section("services", listener.service, EXTENSION).get("port")
        named = listener.ports or listener.image_ports
        if port and named and port not in named:
            others = ", ".join(map(str, named))
            fact = f"the domain leads to port {port} of {listener.service}, but the project names {others}"
            test = " ".join(stack.project.section("services", listener.service, "healthcheck").get("test", ()))
            keys = "`port` and the `healthcheck`" if f"port={port} " in test else "`port`"
            yield f"{fact}. If the port has changed, correct {keys} in {own_file}"
