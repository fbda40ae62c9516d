"""Translates the keys that only a plain Engine supports into workload fields.

A Swarm ignores these keys, so an unusable value is only a warning: the file must still deploy there. A plain
Engine refuses it.
"""

from collections.abc import Callable, Iterator
from typing import Any

from skep.model.errors import InvalidError
from skep.model.json import Json, JsonObject
from skep.model.stack import CREATED_SOURCES, UNSUPPORTED, StackService
from skep.specs.compose import scalars, security_options
from skep.specs.compose.bodies import omit_empty, renamed
from skep.specs.compose.report import COMPOSE_KEY, VALUES, Place, Report
from skep.specs.compose.shapes import Section
from skep.specs.stack_service import workload_of

VALIDATION_COST = 20
"""Validating a workload field takes about as long as reading this many values."""

_DEVICE = {"source": "Source", "target": "Target", "permissions": "Permissions"}
_PORT = {"target": "Target", "published": "Published", "protocol": "Protocol", "host_ip": "HostIP"}
TMPFS_OPTIONS = frozenset({"", "size", "mode", "ro", "rw", "noexec", "nosuid", "nodev"})
"""The options that a tmpfs mount can express or has by default."""


def tmpfs_options(entry: str) -> dict[str, str]:
    """The options of an entry of `tmpfs`, by name."""
    return dict(option.partition("=")[::2] for option in entry.partition(":")[2].split(","))


def _tmpfs(entry: str) -> Json:
    options = tmpfs_options(entry)
    size = scalars.size(options.get("size", "0"))
    mode = int(options.get("mode", "0"), 8)
    octal = f"0o{mode:o}" if mode else None
    return omit_empty(Type="tmpfs", Target=entry.partition(":")[0], Size=size, Mode=octal, ReadOnly="ro" in options)


def _network_mode(mode: str) -> Json:
    if mode not in ("host", "none", "bridge"):
        raise ValueError("unsupported network mode")
    return [mode]


_KEYS: dict[str, tuple[str, Callable[[Any], Json], str]] = {
    "devices": ("Devices", lambda entries: [renamed(one, _DEVICE) for one in entries], "paths such as /dev/fuse"),
    "ipc": ("IpcMode", str, "host, private, shareable or none"),
    "network_mode": ("Networks", _network_mode, "host, none or bridge"),
    "pid": ("PidMode", str, "host"),
    "privileged": ("Privileged", bool, "true or false"),
    "security_opt": ("SecurityOptions", lambda entries: list(dict.fromkeys(entries)), "options such as label=disable"),
    "shm_size": ("ShmSize", scalars.size, "a size such as 256m"),
    "tmpfs": ("Mounts", lambda entries: [_tmpfs(one) for one in entries], "entries such as /run:size=64m,mode=755"),
}
"""For each key: the workload field, the conversion, and the supported values."""
_OPEN_PORT = (
    "a Swarm ignores the address, and opens this port on every address of every node, also a public one. "
    "Other services need no published port, so remove the entry"
)
_SWARM_ALTERNATIVES = {
    "network_mode": "attach an external network such as host, with `networks: [host]` and `host: {external: true}`",
    "privileged": "use cap_add",
    "shm_size": "mount a volume of type tmpfs at /dev/shm",
    "tmpfs": "mount a volume of type tmpfs",
}


def engine_only(service: Section, gpus: Section | None, report: Report) -> JsonObject:
    """The `engine_only` fields of a service, with a warning for each one that a Swarm ignores."""
    fields = dict(_simple_fields(service, report))
    unsupported = {
        key: f"a plain Engine takes only {supported}"
        for key, (field, _, supported) in _KEYS.items()
        if service.get(key) and field not in fields
    }
    if any(tmpfs_options(entry).keys() - TMPFS_OPTIONS for entry in service.get("tmpfs", ())):
        report.warn(service.at("tmpfs"), "on a plain Engine, options other than size, mode and ro are ignored")
    if service.get("restart") in ("no", "false"):
        fields["Restart"] = "none"
        report.warn_on_swarm(
            service.at("restart"), "ignored on a Swarm; there, set deploy.restart_policy.condition to none"
        )
    if bound := [port for port in service.get("ports", ()) if port.get("host_ip")]:
        for port in bound:
            advice = f", or add {COMPOSE_KEY}, which leaves out ports on loopback" if report.is_installed else ""
            report.warn_on_swarm(port.place, _OPEN_PORT + advice)
        ports = [renamed(port, _PORT) for port in service["ports"]]
        if _is_valid("Ports", ports, service.at("ports"), report):
            fields["Ports"] = ports
        else:
            unsupported["ports"] = "the ports with host addresses conflict or are invalid. Publish each port once"
    created = [mount["target"] for mount in service.get("volumes", ()) if mount.get("create") and "target" in mount]
    if created:
        fields[CREATED_SOURCES] = created
    if gpus is not None:
        fields["GPUs"] = omit_empty(
            Count=None if gpus.get("device_ids") else gpus.get("count", "all"),
            DeviceIDs=gpus.get("device_ids"),
            Driver=gpus.get("driver"),
            Capabilities=[name for name in gpus.get("capabilities", ()) if name != "gpu"],
        )
        if not _is_valid("GPUs", fields["GPUs"], gpus.place, report):
            report.error(gpus.place, "has an invalid count, device ID, driver or capability")
    return fields | ({UNSUPPORTED: unsupported} if unsupported else {})


def _simple_fields(service: Section, report: Report) -> Iterator[tuple[str, Json]]:
    """The workload fields for the valid keys of `_KEYS`, with a warning for each key that is set."""
    for key, (field, convert, supported) in _KEYS.items():
        if not service.get(key):
            continue
        try:
            value = convert(service[key])
        except ValueError:
            value = None
        if value is not None and _is_valid(field, value, service.at(key), report):
            _warn_of_ignored(service, key, report)
            yield field, value
        else:
            report.warn_on_swarm(
                service.at(key), f"ignored on a Swarm, and refused on a plain Engine, which takes {supported}"
            )


def _warn_of_ignored(service: Section, key: str, report: Report) -> None:
    if key == "security_opt":
        security_options.warn_of_ignored(service, report)
        return
    hint = f"there, {_SWARM_ALTERNATIVES[key]}" if key in _SWARM_ALTERNATIVES else "it needs a plain Engine"
    if report.is_installed and key in ("shm_size", "tmpfs"):
        hint += f", or add {COMPOSE_KEY}"
    report.warn_on_swarm(service.at(key), f"ignored on a Swarm; {hint}")


def _is_valid(field: str, value: Json, place: Place, report: Report) -> bool:
    """Whether the server accepts this field."""
    report.count(VALUES, VALIDATION_COST * (len(value) if isinstance(value, list) else 1), place)
    try:
        workload_of(StackService("service", {}, engine_only={field: value}), "stack", "")
    except InvalidError:
        return False
    return True
