"""Decides which files of a container are databases outside its volumes, and which new volume would keep each.

The rule is narrow, because each find is an alert, and may block a release. It finds no uploads. A database is:

- a written SQLite file with one of the usual endings. Chromium and Celery keep SQLite files too, which nobody misses;
- a folder in which PostgreSQL, MySQL, MariaDB or MongoDB has written its control file;
- a written anonymous volume of an image that is known as a database server.
"""

import posixpath
import re
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, replace
from itertools import chain, count

from skep.model.database_images import is_database_server
from skep.model.databases import is_within
from skep.model.doctor import ContainerFiles, DatabaseFile
from skep.model.images import unaliased
from skep.model.spec import Mount
from skep.planner.render.service_spec import image_of
from skep.planner.volumes.live_containers import LiveContainer, is_kept

SQLITE_ENDINGS = (".db", ".sqlite", ".sqlite3")

CONTROL_FILES = ("global/pg_control", "ibdata1", "WiredTiger.turtle")
"""The files that PostgreSQL, MySQL and MariaDB, and MongoDB write in their data folders at each start."""

COPY_MARK = ".rescued-"
"""The start of the name of the file that a rescue leaves in its volume. The container's short ID follows."""

_EXPENDABLE = re.compile(r"cache|/(?:tmp|temp)/|^/(?:run|var/run|var/log)/|/(?:cert9|key4)\.db/$", re.IGNORECASE)
"""Matches a path, with a final slash, whose files nobody would miss. The last two are the certificates of browsers."""

_SHARED_FOLDERS = ("/", "/home", "/opt", "/usr/local", "/usr/share", "/var", "/var/lib")
"""A small image may have no file in these, but the next version will."""

_VOLUME_ENDING = "-database"
_TARGET = "/database"


@dataclass(frozen=True, slots=True)
class DatabaseFolder:
    """A folder with databases that would be deleted with their container, and the new mount that would keep them.

    databases: the paths of its SQLite files, or that of a server's data.
    anonymous: the path of the anonymous volume that has it. Empty in the container's own layer.
    is_beside_code: it also has files of the image. A volume there would hide those of all later releases, so only
        the databases are copied, and to another `target`.
    """

    path: str
    databases: tuple[str, ...]
    anonymous: str = ""
    is_beside_code: bool = False
    volume: str = ""
    target: str = ""


def database_folders(container: LiveContainer, found: ContainerFiles) -> list[DatabaseFolder]:
    """The folders of the container that hold databases, apart from the paths that its `unsaved` lists."""
    roots = {"/", *(mount.path for mount in container.at_stake(found.mounts))}
    files = (file for file in found.databases if file.root in roots and not _is_expendable(file.path))
    singles = [_folder_of(container, file) for file in files if not container.may_lose(file.path)]
    singles = singles or [*_server_volumes(container, found)]
    return [*_with_mounts(container, _merged(singles))]


def is_rescue_mount(service: str, mount: Mount) -> bool:
    """Whether a service's mount has the volume or the new target that a rescue would give it."""
    has_volume = re.fullmatch(rf"{re.escape(service)}{_VOLUME_ENDING}(-\d+)?", mount.source)
    return bool(has_volume or re.fullmatch(rf"{_TARGET}(-\d+)?/?", mount.target))


def _is_expendable(path: str) -> bool:
    return bool(_EXPENDABLE.search(f"{path}/"))


def _folder_of(container: LiveContainer, file: DatabaseFile) -> DatabaseFolder:
    """The folder to keep for one file. That is as large as it can be, so that uploads beside the file stay too."""
    anonymous = "" if file.root == "/" else file.root
    for control_file in CONTROL_FILES:
        if file.path.endswith(f"/{control_file}"):
            data = file.path.removesuffix(f"/{control_file}") or "/"
            return DatabaseFolder(anonymous or data, (data,), anonymous)
    for folder in _folders_around(file):
        if folder == anonymous or not (folder in _SHARED_FOLDERS or container.mounts_within(folder)):
            return DatabaseFolder(folder, (file.path,), anonymous)
    return DatabaseFolder(posixpath.dirname(file.path), (file.path,), anonymous, is_beside_code=True)


def _folders_around(file: DatabaseFile) -> list[str]:
    """The folders around a file that have no file of the image, the outermost first.

    Every image has files. If a job has seen none at all, it was unable to read them.
    """
    if file.own_folder in ("", "/"):
        return []
    names = file.path.split("/")
    folders = ("/".join(names[:end]) for end in range(2, len(names)))
    return [folder for folder in folders if is_within(folder, file.own_folder)]


def _server_volumes(container: LiveContainer, found: ContainerFiles) -> Iterator[DatabaseFolder]:
    """The anonymous volumes that a known server has written.

    One with a named volume inside it is left out. PostgreSQL 18 then has only such files as `.psql_history` there.
    """
    if is_database_server(unaliased(image_of(container.service.spec))):
        for mount in container.at_stake(found.mounts):
            has_volume = any(map(is_kept, container.mounts_within(mount.path)))
            if mount.is_written and not (has_volume or _is_expendable(mount.path)):
                yield DatabaseFolder(mount.path, (mount.path,), mount.path)


def _merged(singles: Sequence[DatabaseFolder]) -> list[DatabaseFolder]:
    """Join each folder to an outer or equal one whose copy includes it."""
    merged: list[DatabaseFolder] = []
    for single in sorted(singles, key=lambda folder: (folder.path, folder.is_beside_code, folder.databases)):
        index = next((index for index, outer in enumerate(merged) if _includes(outer, single)), None)
        if index is None:
            merged.append(single)
        else:
            databases = dict.fromkeys((*merged[index].databases, *single.databases))
            merged[index] = replace(merged[index], databases=tuple(databases))
    return merged


def _includes(outer: DatabaseFolder, inner: DatabaseFolder) -> bool:
    if outer.is_beside_code:
        return inner.is_beside_code and inner.path == outer.path
    return inner.anonymous == outer.anonymous and is_within(inner.path, outer.path)


def _with_mounts(container: LiveContainer, folders: Sequence[DatabaseFolder]) -> Iterator[DatabaseFolder]:
    """Give each folder a volume and a target that the service does not use yet."""
    mounted = {mount.source for mount in container.mounts}
    volumes = (name for name in _numbered(container.service.name + _VOLUME_ENDING) if name not in mounted)
    taken = [folder.path for folder in folders]
    targets = (path for path in _numbered(_TARGET) if not (path in taken or container.mounts_within(path)))
    for folder in folders:
        yield replace(folder, volume=next(volumes), target=next(targets) if folder.is_beside_code else folder.path)


def _numbered(name: str) -> Iterator[str]:
    return chain([name], (f"{name}-{number}" for number in count(2)))
