"""Says what a stack's `./paths` become, and finds the changes of mounts that would leave data behind.

A path's volume is named after its spelling, and exists only while the folder has no file there. So a small edit can
replace it. Unlike a swap, such a change needs no new volume to be a risk.
"""

import posixpath
from collections.abc import Iterator, Sequence
from dataclasses import dataclass

from skep.model.databases.database_images import server_in
from skep.model.docker.images import repository
from skep.model.json import list_at, object_at
from skep.model.spec import Mount, WorkloadSpec
from skep.model.stack import StackContents
from skep.model.stacks.paths import FOLDER_LABEL, PATH_LABEL, mounted_paths
from skep.model.stacks.risks import Risk, RiskKind
from skep.planner.volumes.database_moves import database_moves, follows_database
from skep.planner.volumes.databases import database_volumes
from skep.planner.volumes.swaps import naming_edit

_LINES_MAX = 3


def path_notes(contents: StackContents, earlier: StackContents) -> list[str]:
    """A line for each path of a stack, unless its `earlier` contents had the same object for that path."""
    volumes = dict(sorted(set(_volumes(contents)) - set(_volumes(earlier))))
    files = set(_described_files(contents)) - set(_described_files(earlier))
    return sorted([*_described_volumes(volumes), *files])


def _volumes(contents: StackContents) -> Iterator[tuple[str, str]]:
    """Each path that stands for a volume, with that volume's name."""
    for service in contents.services:
        for mount in map(object_at, list_at(service.body, "TaskTemplate", "ContainerSpec", "Mounts")):
            if path := object_at(mount, "VolumeOptions", "Labels").get(PATH_LABEL):
                yield str(path), str(mount.get("Source"))


def _described_volumes(volumes: dict[str, str]) -> Iterator[str]:
    """A line for each path and its volume. Many paths in the stack's own folder share one line."""
    own = [path for path in volumes if path.startswith("./")]
    joined = own if len(own) > _LINES_MAX else []
    if joined:
        yield f"{', '.join(joined)} become volumes, such as {volumes[joined[0]]}"
    for path in (path for path in volumes if path not in joined):
        scope = "" if path in own else ". Another stack with this path gets another volume"
        yield f"{path} becomes volume {volumes[path]}{scope}"


def _described_files(contents: StackContents) -> Iterator[str]:
    """A line for each mounted file. The files of a folder have the same one."""
    for kind, objects in (("config", contents.configs), ("secret", contents.secrets)):
        for data in objects:
            labels = object_at(data.body, "Labels")
            if folder := labels.get(FOLDER_LABEL):
                yield f"{folder} becomes configs, which are read-only"
            elif path := labels.get(PATH_LABEL):
                yield f"{path} becomes {kind} {data.name}, which is read-only"


@dataclass(frozen=True, slots=True)
class PathChange:
    """A change of a service's mount that may leave data behind. `remedy` is the edit that avoids it.

    service, workload: its names in the file and on the cluster. `service` is empty outside a stack.
    volume: the source of the old mount, if there was one.
    """

    service: str
    workload: str
    effect: str
    remedy: str
    volume: str = ""

    @property
    def risk(self) -> Risk:
        name = self.volume if self.volume and not self.volume.startswith("/") else self.workload
        path = f"services.{self.service}.volumes" if self.service else ""
        return Risk(RiskKind.PATH_CHANGED, self.effect, path, (name,), remedy=self.remedy)


def path_changes(deployed: Sequence[WorkloadSpec], wanted: Sequence[WorkloadSpec]) -> list[PathChange]:
    """The targets that leave a path's or a database's volume, or that get a path's in place of other content.

    Both lists have one workload, or those of one stack. A new service is compared with those that have left the file,
    since it may be one of them under another name.
    """
    by_name = {spec.name: spec for spec in deployed}
    left = [spec for spec in deployed if all(spec.name != other.name for other in wanted)]
    mounted = {mount.source for spec in wanted for mount in spec.mounts}
    changes: list[PathChange] = []
    for new in wanted:
        if old := by_name.get(new.name):
            moves = _of_database(old, new)
            moved = {move.volume for move in moves}
            changes += moves
            changes += _of_mounts(old, new, [mount for mount in old.mounts if mount.source not in moved])
            changes += _of_files(old, new)
            continue
        for old in left:
            dropped = [mount for mount in old.mounts if mount.source not in mounted and _mount_at(new, mount.target)]
            changes += _of_mounts(old, new, dropped)
            changes += _of_database(old, new) if repository(old.image) == repository(new.image) else ()
    return changes


def _of_database(old: WorkloadSpec, new: WorkloadSpec) -> list[PathChange]:
    return [_change(new, move.effect, move.remedy, move.mount.source) for move in database_moves(old, new)]


def _of_mounts(old: WorkloadSpec, new: WorkloadSpec, mounts: Sequence[Mount]) -> Iterator[PathChange]:
    """The changes of these `mounts` of the old workload."""
    for before in mounts:
        after = _mount_at(new, before.target)
        has_data = before.source and not (before.read_only or before.disposable)
        if not has_data or (after and after.source == before.source) or follows_database(old, new, before):
            continue
        old_path = mounted_paths(old).get(before.target, "")
        new_path = mounted_paths(new).get(after.target, "") if after else ""
        if not (old_path or new_path or _has_settings_at(new, before.target) or _unmounts_database(old, new, before)):
            continue
        data = f"volume {before.source}" if before.type == "volume" else before.source
        effect = f"{new.name} would no longer have the data of {data} at {before.target}"
        if after and after.source:
            effect += f", but {'volume ' if after.type == 'volume' else ''}{after.source}"
        remedy = _remedy(new, before, old_path, new_path) if new.stack else f"To keep the data, mount {data} there"
        yield _change(new, effect, remedy, before.source)


def _unmounts_database(old: WorkloadSpec, new: WorkloadSpec, before: Mount) -> bool:
    """Whether a database loses this mount of its files and gets no other, so that it starts on an anonymous volume."""
    if not server_in(new.image) or before.source not in database_volumes(old) or database_volumes(new):
        return False
    written = {mount.source for mount in new.mounts if mount.source and not mount.read_only}
    return written <= {mount.source for mount in old.mounts}


def _remedy(new: WorkloadSpec, before: Mount, old_path: str, new_path: str) -> str:
    assert new.stack is not None
    if before.type != "volume":
        guide = 'see "Bring existing data" in docs/deploy.md'
        return f"To keep the data, mount {before.source} there, or first copy it: {guide}"
    if new_path:
        return f"To keep the data, add {naming_edit(new.stack.stack, new_path, before.source)}"
    if not old_path:
        return f"To keep the data, mount a volume with `name: {before.source}` there"
    if _has_settings_at(new, before.target):
        edit = naming_edit(new.stack.stack, old_path, before.source)
        return f"A folder with files becomes configs. To keep the data, mount {old_path} there, and add {edit}"
    if _has_file_at(new, before.target):
        return f"To keep the data, mount {old_path} there, and remove any file of that name from the folder"
    return f"To keep the data, mount {old_path} there again, or a volume with `name: {before.source}`"


def _of_files(old: WorkloadSpec, new: WorkloadSpec) -> Iterator[PathChange]:
    """The configs and secrets of the old workload that turn into the volume of a path."""
    for target, path in mounted_paths(new).items():
        if _has_file_at(old, target):
            effect = f"{new.name} would get an empty folder in place of its file {target}"
            yield _change(new, effect, f"The file {path} is missing: add it, and check that git does not ignore it")
        elif _has_settings_at(old, target):
            effect = f"{new.name} would get an empty folder in place of its files in {target}"
            yield _change(new, effect, f"{path} has no files: add them, and check that git does not ignore them")


def _change(spec: WorkloadSpec, effect: str, remedy: str, volume: str = "") -> PathChange:
    return PathChange(spec.stack.service if spec.stack else "", spec.name, effect, remedy, volume)


def _mount_at(spec: WorkloadSpec, target: str) -> Mount | None:
    return next((mount for mount in spec.mounts if _is_same(mount.target, target)), None)


def _has_file_at(spec: WorkloadSpec, target: str) -> bool:
    return any(_is_same(file.target, target) for file in (*spec.configs, *spec.secrets))


def _has_settings_at(spec: WorkloadSpec, target: str) -> bool:
    """Whether the target is a folder of configs, as a path with files becomes."""
    mount = _mount_at(spec, target)
    has_configs = any(config.target.startswith(f"{posixpath.normpath(target)}/") for config in spec.configs)
    return has_configs and mount is not None and mount.type == "tmpfs" and mount.read_only


def _is_same(target: str, other: str) -> bool:
    return posixpath.normpath(target) == posixpath.normpath(other)
