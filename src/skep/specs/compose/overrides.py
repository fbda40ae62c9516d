"""Warns of the volumes and env files of an included file that a list with `!override` hides.

`skep add` corrects a project's `volumes` and `env_file` with such lists. An entry that the project gains later is then
missing from the stack. `!reset` is a deliberate removal, and so is a tag that one of the project's own files has.
"""

import posixpath
import re
from collections import defaultdict
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, field

from skep.model.databases.databases import is_within
from skep.model.errors import Fault
from skep.model.folder import COPIES_FILE, GENERATED_FILE, SUFFIX
from skep.model.stacks.paths import path_key
from skep.model.volumes.volumes import NO_DATA
from skep.specs.compose.bodies import Namespace
from skep.specs.compose.host import Host, absolute
from skep.specs.compose.mounts import RELATIVE
from skep.specs.compose.paths import stack_path
from skep.specs.compose.report import Place
from skep.specs.compose.shapes import EXTENSION, Section


@dataclass(slots=True)
class Overridden:
    """The entries of included services that an including file has replaced, by service. The loader fills them in.

    mounts: each with the place of the list that replaces it.
    env_files: entries of `env_file`.
    """

    mounts: defaultdict[str, list[tuple[Section, Place]]] = field(default_factory=lambda: defaultdict(list))
    env_files: defaultdict[str, list[Section]] = field(default_factory=lambda: defaultdict(list))

    def note_mounts(self, name: str, included: Section, upper: Section) -> None:
        """Record the mounts that an included service loses when `upper` is merged over it."""
        if "volumes" not in upper.replaced:
            return
        if "volumes" in upper.places:
            self.mounts[name] += ((mount, upper.replaced["volumes"]) for mount in included.get("volumes", ()))
        else:
            self.mounts[name].clear()


@dataclass(frozen=True, slots=True)
class HiddenPath:
    """A hidden mount of a `./path`. It may be code that `skep add` has dropped, which only the project can tell.

    folder: the name of the stack's folder. file: the file with the mount, by its path in that folder.
    written: the mount's source. texts: its source and target as the file has them, with their variables.
    warning: applies unless it is such code.
    """

    folder: str
    file: str
    written: str
    texts: tuple[str, ...]
    warning: Fault


def warn_of_hidden_entries(
    overridden: Overridden, env_files: dict[str, list[Section]], namespace: Namespace, host: Host
) -> tuple[HiddenPath, ...]:
    """Warn of the entries that nothing stands in for, and return the doubtful ones.

    `env_files` are those that each service reads. Call this before the `./paths` are replaced.
    """
    if not any((*overridden.mounts.values(), *overridden.env_files.values())):
        return ()
    check = _Check(namespace, host)
    for name in namespace.project.section("services"):
        for mount, hider in overridden.mounts[name]:
            check.mount(name, mount, hider)
        check.env_files(name, overridden.env_files[name], env_files.get(name, ()))
    return tuple(check.doubtful)


class _Check:
    def __init__(self, namespace: Namespace, host: Host) -> None:
        self._project = namespace.project
        self._report = namespace.report
        self._host = host
        self._home = host.stack_folder.directory if host.stack_folder else host.directory
        self._names = host.stack_folder.entries(self._home) if host.stack_folder else ()
        self.doubtful: list[HiddenPath] = []

    def mount(self, service: str, mount: Section, hider: Place) -> None:
        """Warn of a replaced mount if the service may lose data without it."""
        kept = self._project.section("services", service).get("volumes", ())
        key = self._volume_key(mount)
        is_disposable = self._project.section("volumes", key, EXTENSION).get("disposable")
        if not _may_hold_data(mount) or is_disposable or any(_stands_in(other, mount) for other in kept):
            return
        message = f"{_loss(service, mount, kept)}: {self._remedy('mount', 'volumes', hider)}"
        if key:
            disposable = f"`{key}: {{x-skep: {{disposable: true}}}}`"
            message += f". To leave it out, add {disposable} to the top-level `volumes`"
        is_over_answers = GENERATED_FILE in self._names and not self._is_generated(hider)
        if RELATIVE not in mount or is_over_answers or self._is_mounted(mount["source"]):
            self._report.warn(mount.place, message)
        else:
            warning = self._report.encrypted.removed_from(mount.place.fault(message))
            folder = posixpath.basename(self._home)
            file = self._in_folder(mount.place)
            self.doubtful.append(HiddenPath(folder, file, mount[RELATIVE], _texts(mount), warning))

    def _is_mounted(self, source: str) -> bool:
        """Whether a service has kept this path. `skep add` drops code from all services."""
        services = self._project.section("services").values()
        return any(mount.get("source") == source for service in services for mount in service.get("volumes", ()))

    def env_files(self, service: str, hidden: Sequence[Section], read: Sequence[Section]) -> None:
        """Warn of the replaced env files that nothing stands in for. An empty list is never the work of `skep add`."""
        if not read:
            return
        for entry in _without_stand_in(hidden, read):
            remedy = self._remedy("file", "env_file", read[0].place, "store it with `skep secret set NAME`, and ")
            self._report.warn(entry.place, f"{service} lacks the variables of this file: {remedy}")

    def _volume_key(self, mount: Section) -> str:
        """The key that a mount's volume has or would have. Empty for other mounts."""
        if RELATIVE in mount:
            return path_key(stack_path(mount["source"], self._home))
        return mount.get("source", "") if mount["type"] in ("", "volume") else ""

    def _remedy(self, noun: str, key: str, hider: Place, first: str = "") -> str:
        cause = f"`{key}: !override` at {hider.file}:{hider.line} hides this {noun}"
        update = f"`skep add {posixpath.basename(self._home)} --update`"
        if self._is_generated(hider):
            return f"{cause}. Run {update}"
        by_hand = f"{first}add it to that list"
        if GENERATED_FILE in self._names:
            return f"{cause}. Delete that list, or {by_hand}"
        if COPIES_FILE in self._names:
            return f"{cause}. Run {update}, or {by_hand}"
        return f"{cause}. {by_hand[0].upper()}{by_hand[1:]}"

    def _is_generated(self, place: Place) -> bool:
        return self._in_folder(place) == GENERATED_FILE

    def _in_folder(self, place: Place) -> str:
        return posixpath.relpath(absolute(self._host.directory, place.file), self._home)


def _texts(mount: Section) -> tuple[str, ...]:
    if not mount.places:
        return (mount.place.template or f"{mount[RELATIVE]}:{mount['target']}",)
    return mount.at("source").template or mount[RELATIVE], mount.at("target").template or mount["target"]


def _may_hold_data(mount: Section) -> bool:
    """Whether a mount is a named volume, or a path that the service may write."""
    source = mount.get("source", "")
    if not source or not mount.get("target"):
        return False
    if mount["type"] == "bind":
        return not mount.get("read_only") and (RELATIVE in mount or not NO_DATA.fullmatch(source))
    return mount["type"] in ("", "volume")


def _stands_in(kept: Section, hidden: Section) -> bool:
    """Whether a mount has the target or the source of a hidden one, or is a secret from its folder of settings."""
    target = posixpath.normpath(hidden["target"])
    own_target = posixpath.normpath(kept.get("target", ""))
    if own_target == target or kept.get("source") == hidden["source"]:
        return True
    return RELATIVE in hidden and kept.get("source", "").endswith(SUFFIX) and is_within(own_target, target)


def _loss(service: str, mount: Section, kept: Sequence[Section]) -> str:
    """The consequence of a missing mount."""
    target = mount.place.quote(mount["target"])
    around = (other for other in kept if other.get("source") and is_within(mount["target"], other.get("target", "")))
    if mount.get("read_only") or any(around):
        return f"{service} lacks its own volume at {target}"
    return f"each release deletes the files that {service} writes in {target}"


def _without_stand_in(hidden: Sequence[Section], read: Sequence[Section]) -> Iterator[Section]:
    """The hidden env files for which a service reads no other.

    `skep add` names a secret after its file. An entry that the user has named stands in for any one file.
    """
    by_path = {entry["path"]: entry for entry in hidden}
    paths = [entry["path"] for entry in read]
    unmatched = [entry for path, entry in by_path.items() if not any(_is_same_file(own, path) for own in paths)]
    spare = [own for own in paths if not any(_is_same_file(own, path) for path in by_path)]
    yield from unmatched[len(spare) :]


def _is_same_file(own: str, hidden: str) -> bool:
    """Whether a path is the hidden one, or a secret that is named after it, as `shop-web-env-2` is after `web.env`."""
    words = "-".join(re.findall(r"[a-z0-9]+", posixpath.basename(hidden).lower()))
    if words == "env":  # every such secret ends in this word, so the folder's name must tell
        words = "-".join(re.findall(r"[a-z0-9]+", "/".join(hidden.lower().split("/")[-2:])))
    return own == hidden or bool(re.search(rf"[/-]{words}(-\d+)?{re.escape(SUFFIX)}$", own))
