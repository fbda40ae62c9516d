"""Finds the changes after which a database keeps its volume, but looks for its files in another place.

A server that finds no files creates an empty database. That follows a changed target of the mount, be it only the
parent folder, and also a changed data folder, such as `PGDATA`.
"""

import posixpath
from collections.abc import Iterator
from dataclasses import dataclass

from skep.model.databases.database_images import major_of, server_in
from skep.model.databases.databases import SERVERS, DataFolder, data_folder, database_named, has_former_mount, is_within
from skep.model.databases.servers.postgres import FORMER_DATA, POSTGRES_HOME
from skep.model.spec import Mount, WorkloadSpec
from skep.planner.volumes.checks import data_mounts
from skep.planner.volumes.sharing import database_files


@dataclass(frozen=True, slots=True)
class DatabaseMove:
    """A mount whose database its server would no longer find. `remedy` is the edit that avoids that."""

    mount: Mount
    effect: str
    remedy: str


def database_moves(old: WorkloadSpec, new: WorkloadSpec) -> Iterator[DatabaseMove]:
    """The mounts with the old workload's database whose source the new one still has, but does not read alike."""
    for before in data_mounts(old):
        same = [mount for mount in new.mounts if mount.source == before.source]
        if not (same and _has_database(old, before)) or follows_database(old, new, before):
            continue
        data = f"volume {before.source}" if before.type == "volume" else before.source
        effect = f"{new.name} would no longer find its database in {data}, and would start with an empty one"
        if all(_place(mount) != _place(before) for mount in same):
            yield DatabaseMove(before, effect, _mount_remedy(old, new, before))
        elif folder := _left_folder(old, new, before):
            yield DatabaseMove(before, effect, f"To keep the data, put {folder}")


def follows_database(old: WorkloadSpec, new: WorkloadSpec, before: Mount) -> bool:
    """Whether this mount changes only so that its source has the database's files.

    The data folder may move with the mount, the image may ask for the move, or the change may correct a wrong mount.
    """
    if before.source not in database_files(old):
        return False
    if _is_for_postgres_18(old, new, before) or _is_for_postgres_18(new, old, before):
        return True
    location = _location(new)
    if location is None or location[0] != before.source:
        return False
    if _has_database(old, before):
        return location == _location(old)
    return _location(old) is None and not has_former_mount(old.image, dict(old.env), [_target(before)])


def _is_for_postgres_18(earlier: WorkloadSpec, later: WorkloadSpec, mount: Mount) -> bool:
    """Whether each workload has the source where its PostgreSQL needs it: one up to 17, and one from 18 on."""

    def targets(spec: WorkloadSpec) -> set[str]:
        return {_target(other) for other in spec.mounts if other.source == mount.source}

    def has_new_layout(spec: WorkloadSpec) -> bool:
        return data_folder("postgres", spec.image, {}, (), ()).volume == POSTGRES_HOME

    is_moved = FORMER_DATA in targets(earlier) and POSTGRES_HOME in targets(later)
    return is_moved and has_new_layout(later) and not has_new_layout(earlier)


def _has_database(spec: WorkloadSpec, mount: Mount) -> bool:
    """Whether the mount has files of the workload's database. If its data folder is unknown, any likely one counts."""
    folder = _folder(spec)
    if folder is None:
        return mount.source in database_files(spec)
    return mount == _holder(spec, folder) or is_within(_target(mount), folder.path)


def _folder(spec: WorkloadSpec) -> DataFolder | None:
    """The data folder of the workload's server, if that is certain."""
    database = database_named(server_in(spec.image)) or ("postgres" if dict(spec.env).get("PGDATA") else "")
    if not database:
        return None
    targets = [_target(mount) for mount in spec.mounts]
    folder = data_folder(database, spec.image, dict(spec.env), (*spec.command, *spec.args), targets)
    return folder if folder.is_certain else None


def _holder(spec: WorkloadSpec, folder: DataFolder) -> Mount | None:
    mounts = {_target(mount): mount for mount in spec.mounts}
    return mounts.get(folder.holder(mounts))


def _location(spec: WorkloadSpec) -> tuple[str, str] | None:
    """The source that has the data folder, and the folder's path in it. None if either is unknown."""
    folder = _folder(spec)
    holder = _holder(spec, folder) if folder else None
    if not (folder and holder and holder.source):
        return None
    inside = posixpath.relpath(folder.path, _target(holder))
    return holder.source, posixpath.normpath(posixpath.join(holder.subpath, inside))


def _left_folder(old: WorkloadSpec, new: WorkloadSpec, before: Mount) -> str:
    """The words that put a changed data folder back, or "". Another major version is a risk of its own."""
    folder = _folder(old)
    after = _folder(new)
    if not (folder and after) or folder.path == after.path or major_of(old.image) != major_of(new.image):
        return ""
    setting = SERVERS[database_named(server_in(new.image)) or "postgres"].folder_setting
    return f"{setting} back to {folder.path}" if before == _holder(old, folder) else ""


def _mount_remedy(old: WorkloadSpec, new: WorkloadSpec, before: Mount) -> str:
    remedy = f"To keep the data, put the mount's path back to {_target(before)}"
    if any(mount.subpath != before.subpath for mount in new.mounts if mount.source == before.source):
        remedy += f", with the subpath {before.subpath}" if before.subpath else ", without a subpath"
    may_be_18 = old.image != new.image and not major_of(new.image) and _target(before) == FORMER_DATA
    return f"{remedy}. Only PostgreSQL 18 and newer need {POSTGRES_HOME}" if may_be_18 else remedy


def _target(mount: Mount) -> str:
    return posixpath.normpath(mount.target)


def _place(mount: Mount) -> tuple[str, str]:
    return posixpath.normpath(mount.subpath), _target(mount)
