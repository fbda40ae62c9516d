"""Implements `x-skep: {compose: true}`, with which an installation runs a file that was written for Docker Compose.

The key selects Compose's rules for reading, as `--compose` does. Unlike that flag, it also adapts the project to a
Swarm: a missing `restart` still restarts, and the keys that a Swarm ignores become ones that it knows.
"""

from contextlib import suppress

from skep.specs.compose import scalars
from skep.specs.compose.engine_only import TMPFS_OPTIONS, tmpfs_options
from skep.specs.compose.report import Place, Report
from skep.specs.compose.shapes import EXTENSION, Section
from skep.specs.compose.yaml_tree import child_of, parse

_SHARED_MEMORY = "/dev/shm"
_SHARED_NETWORK = (
    "a Swarm cannot share a container's network, so this service's traffic would bypass the other one, such as a VPN. "
    "If that is harmless, remove the line, and let the services reach each other by name"
)


def has_key(text: str, file: str, report: Report) -> bool:
    """Whether a stack file sets the key. This is decided first, since it changes how variables are read."""
    if EXTENSION not in text or "compose" not in text:
        return False
    for root in report.in_compose(Place(), lambda *given: [parse(*given)], text, file):
        node = child_of(child_of(root, EXTENSION), "compose")
        if node and isinstance(node.value, str):
            with suppress(ValueError):
                return scalars.boolean(node.value)
    return False


def check_key(document: Section, report: Report, *, may_have_key: bool) -> None:
    """Refuse a key that has not selected the rules by which this file was read."""
    settings = document.section(EXTENSION)
    if settings.get("compose", report.has_compose_key) == report.has_compose_key:
        return
    if may_have_key:
        message = "covers the whole stack; write it in the stack's first file, without a variable"
    else:
        message = "applies only in an installation's folder; elsewhere, remove it and use --compose"
    report.error(settings.at("compose"), message)


def adapt_to_swarm(project: Section, report: Report) -> None:
    """Rewrite the settings that a Swarm would ignore or refuse, in place."""
    for network in project.section("networks").values():
        if network.get("driver") == "bridge":
            del network["driver"]
    for service in project.section("services").values():
        if service.get("network_mode", "").startswith(("service:", "container:")):
            report.error(service.at("network_mode"), _SHARED_NETWORK)
        if mounts := _memory_mounts(service, report):
            service["volumes"] = [*service.get("volumes", ()), *mounts]


def _memory_mounts(service: Section, report: Report) -> list[Section]:
    """Take `tmpfs` and `shm_size` out of a service, and return their mounts. An entry of `volumes` wins over both."""
    entries = [(entry, service.at("tmpfs")) for entry in service.pop("tmpfs", ())]
    if size := service.pop("shm_size", ""):
        entries.append((f"{_SHARED_MEMORY}:size={size}", service.at("shm_size")))
    taken = {mount.get("target", "").rstrip("/") for mount in service.get("volumes", ())}
    mounts = []
    for entry, place in entries:
        try:
            mount = _tmpfs_mount(entry, place, report)
        except ValueError:
            report.error(place, "needs a size such as 256m, and for tmpfs a form such as /run:size=64m,mode=755")
            continue
        if mount["target"].rstrip("/") in taken:
            report.warn(place, "ignored: another mount has the same target")
            continue
        taken.add(mount["target"].rstrip("/"))
        mounts.append(mount)
    return mounts


def _tmpfs_mount(entry: str, place: Place, report: Report) -> Section:
    """The mount for `PATH[:OPTIONS]`. Raises ValueError."""
    target = entry.partition(":")[0]
    options = tmpfs_options(entry)
    size = scalars.size(options.get("size", "0"))
    mode = int(options.get("mode", "0"), 8)
    if not target.startswith("/") or size < 0 or not 0 <= mode <= 0o7777:
        raise ValueError(entry)
    if options.keys() - TMPFS_OPTIONS:
        report.warn(place, "options other than size, mode and ro are ignored: root owns it, and it runs no programs")
    mount = Section(place, type="tmpfs", target=target, read_only="ro" in options)
    if size or mode:
        mount["tmpfs"] = Section(place, size=size, mode=mode)
    return mount
