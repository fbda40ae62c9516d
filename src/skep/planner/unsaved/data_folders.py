"""Decides which files of a container are data outside its volumes, and which new volume would keep each.

The rule is narrow, because each find is an alert, and blocks a release. Data is:

- a written SQLite file with one of the usual endings. Chromium and Celery keep SQLite files too, which nobody misses;
- a folder in which PostgreSQL, MySQL, MariaDB or MongoDB has written its control file;
- a new file below a folder named `storage`, or like uploads. Any late file or image gave false alarms;
- a written anonymous volume of a known database server, or of a service that also writes a named volume. That of any
  other service is probably a cache.
"""

import posixpath
import re
from collections.abc import Iterator, Sequence
from dataclasses import replace
from itertools import chain, count

from skep.model.databases.database_images import is_database_server
from skep.model.databases.databases import is_within
from skep.model.docker.images import unaliased
from skep.model.doctor.doctor import ContainerFiles, DatabaseFile
from skep.model.json import list_at
from skep.model.spec import WorkloadSpec
from skep.model.unsaved import DataFolder, Find
from skep.planner.render.anonymous_volumes import clean_path
from skep.planner.render.service_spec import image_of
from skep.planner.volumes.live_containers import LiveContainer, is_guarded, is_kept, is_listed

SQLITE_ENDINGS = (".db", ".sqlite", ".sqlite3")

CONTROL_FILES = ("global/pg_control", "ibdata1", "WiredTiger.turtle")
"""The files that PostgreSQL, MySQL and MariaDB, and MongoDB write in their data folders at each start."""

BROWSER_PROFILE = "Local State"
"""The file that marks a profile of Chromium."""

ENTRYPOINT_S = 10
"""The time after a container's start in which its entrypoint may copy its code, or `chown` the image's files.

If it has copied code into a folder, the `media` that came with that code are no uploads.

In an anonymous volume, a later change of an inode counts as a write, since `tar` writes old times. In a layer it does
not: a file that a program opens for writing is copied there, even if it only reads it.
"""

# The search script uses the next five, so they mean the same to awk and to Python.
UPLOADS = "/(uploads?|attachments|media)/"
"""Matches the folder of uploads in the path of a file."""

NO_UPLOADS = (
    "/[.]|cache|session|/(tmp|temp|node_modules|site-packages|vendor)/|/(static[^/]*|assets|dist|build)/(.*/)?media/"
)
"""Matches the path of a file that is no upload, in lower case."""

STORAGE = "/storage/"
"""Matches the folder of Rails and Laravel. A folder of uploads inside it counts by itself, as `unsaved` may list it."""

NO_STORAGE = "/storage/(framework|logs|debugbar)(/|$)|[.](db|sqlite3?)(-wal|-shm|-journal)?$"
"""Matches Laravel's own files there, and those of SQLite, which count as databases."""

CODE = "[.](py|rb|php|js|ts)$"
"""Matches a source file. A folder `uploads` with such a file of the image is a module, and a mount would hide it."""

_EXPENDABLE = re.compile(
    r"cache|/(?:tmp|temp|\.ipython)/|^/(?:run|var/run|var/log|var/lib/(?:rpm|dnf|yum)|usr/lib/sysimage)/"
    r"|/(?:cert9|key4)\.db/$",
    re.IGNORECASE,
)
"""Matches a path, with a final slash, whose files nobody would miss. The last two are the certificates of browsers."""

_SHARED_FOLDERS = ("/", "/home", "/opt", "/usr/local", "/usr/share", "/var", "/var/lib")
"""A small image may have no file in these, but the next version will."""

_TARGET = "/database"


def find_of(container: LiveContainer, found: ContainerFiles) -> Find | None:
    """The container's data, apart from what its workload may lose. None if it has none."""
    folders = [*_with_mounts(container, _merged([*_singles(container, found)]))]
    folders = [folder for folder in folders if not (container.spec and may_lose(container.spec, folder))]
    if not folders:
        return None
    covered = next(filter(None, (container.covered_by(folder.anonymous) for folder in folders if folder.anonymous)), "")
    node = container.node
    find = Find(container.service.name, container.id, node.id, node.name, tuple(folders), container.stack)
    return replace(find, site=container.site, covered=covered, created_s=container.created_s)


def with_later_data(find: Find, later: Find | None) -> Find:
    """The find of a kept container after its last search. A fill has taken only the data that was known before."""

    def is_known(folder: DataFolder) -> bool:
        around = (known for known in find.folders if _includes(known, folder))
        return any(not known.is_beside_code or {*folder.databases} <= {*known.databases} for known in around)

    new = [folder for folder in later.folders if not is_known(folder)] if later and find.is_outdated else []
    if not new:
        return replace(find, is_outdated=False)
    others = (known for known in find.folders if not any(_includes(folder, known) for folder in new))
    folders = (*(() if find.is_given_up else others), *new)
    return replace(find, folders=folders, is_given_up=False, is_outdated=False)


def may_lose(spec: WorkloadSpec, folder: DataFolder) -> bool:
    """Whether a workload says that this data may be lost: by `unsaved`, or by a disposable volume in its place."""
    disposable = (clean_path(mount.target) for mount in spec.mounts if mount.disposable)
    is_disposed = any(takes(target, folder) or target == folder.target for target in disposable)
    return is_disposed or not is_guarded(spec) or all(is_listed(spec, place) for place in folder.places)


def takes(target: str, folder: DataFolder) -> bool:
    """Whether a volume at this target would have the folder. An image's `VOLUME` between them would cover it."""
    return is_within(folder.path, target) and is_within(target, folder.anonymous or "/")


def is_sqlite_name(path: str) -> bool:
    """Whether an SQLite file at this path would be a database."""
    return path.endswith(SQLITE_ENDINGS) and not is_expendable(path)


def server_folder(path: str) -> str:
    """The data folder of the server whose control file has this path, or ""."""
    endings = (f"/{name}" for name in CONTROL_FILES if path.endswith(f"/{name}") and not is_expendable(path))
    return next((path.removesuffix(ending) or "/" for ending in endings), "")


def is_expendable(path: str) -> bool:
    """Whether nobody would miss the files at this path."""
    return bool(_EXPENDABLE.search(f"{path}/"))


def _singles(container: LiveContainer, found: ContainerFiles) -> Iterator[DataFolder]:
    """A folder for each database, each place of uploads, and each anonymous volume that is data as a whole."""
    mounts = container.at_stake(found.mounts)
    roots = {"/", *(mount.path for mount in mounts)}
    files = [file for file in found.databases if file.root in roots and not is_expendable(file.path)]
    databases = [_folder_of(container, file) for file in files if not container.may_lose(file.path)]
    yield from databases if files else _server_volumes(container, found)
    for uploads in found.uploads:
        if uploads.root in roots and not is_expendable(uploads.path):
            yield DataFolder(uploads.path, "uploads", anonymous="" if uploads.root == "/" else uploads.root)
    for mount in mounts:
        if mount.is_unread or (mount.is_written and container.has_data):
            yield DataFolder(mount.path, "files", anonymous=mount.path)


def _folder_of(container: LiveContainer, file: DatabaseFile) -> DataFolder:
    """The folder to keep for one file. That is as large as it can be, so that uploads beside the file stay too."""
    anonymous = "" if file.root == "/" else file.root
    if data := server_folder(file.path):
        return DataFolder(anonymous or data, "database", (data,), anonymous)
    for folder in _folders_around(file):
        if folder == anonymous or not (folder in _SHARED_FOLDERS or container.mounts_within(folder)):
            return DataFolder(folder, "database", (file.path,), anonymous)
    return DataFolder(posixpath.dirname(file.path), "database", (file.path,), anonymous, is_beside_code=True)


def _folders_around(file: DatabaseFile) -> list[str]:
    """The folders around a file that have no file of the image, the outermost first.

    Every image has files. If a search has seen none at all, it was unable to read them.
    """
    if file.own_folder in ("", "/"):
        return []
    names = file.path.split("/")
    folders = ("/".join(names[:end]) for end in range(2, len(names)))
    return [folder for folder in folders if is_within(folder, file.own_folder)]


def _server_volumes(container: LiveContainer, found: ContainerFiles) -> Iterator[DataFolder]:
    """The anonymous volumes that a known server has written.

    One with a named volume inside it is left out. PostgreSQL 18 then has only such files as `.psql_history` there.
    """
    if is_database_server(unaliased(image_of(container.service.spec))):
        for mount in container.at_stake(found.mounts):
            has_volume = any(map(is_kept, container.mounts_within(mount.path)))
            if mount.is_written and not (has_volume or is_expendable(mount.path)):
                yield DataFolder(mount.path, "database", (mount.path,), mount.path)


def _merged(singles: Sequence[DataFolder]) -> list[DataFolder]:
    """Join each folder to an outer or equal one whose copy includes it."""
    merged: list[DataFolder] = []
    for single in sorted(singles, key=lambda folder: (folder.path, folder.is_beside_code, folder.kind != "database")):
        index = next((index for index, outer in enumerate(merged) if _includes(outer, single)), None)
        if index is None:
            merged.append(single)
        else:
            merged[index] = _joined(merged[index], single)
    return merged


def _joined(outer: DataFolder, inner: DataFolder) -> DataFolder:
    databases = sorted({*outer.databases, *inner.databases})
    others = {*outer.others, *(folder.path for folder in (outer, inner) if not folder.databases)}
    if not databases:
        return outer
    return replace(outer, kind="database", databases=tuple(databases), others=tuple(sorted(others)))


def _includes(outer: DataFolder, inner: DataFolder) -> bool:
    if outer.is_beside_code:
        return inner.is_beside_code and inner.path == outer.path
    return inner.anonymous == outer.anonymous and is_within(inner.path, outer.path)


def _with_mounts(container: LiveContainer, folders: Sequence[DataFolder]) -> Iterator[DataFolder]:
    """Give each folder a volume and a target that the service does not use yet."""
    taken = {*(mount.source for mount in container.mounts), *(folder.path for folder in folders)}
    for folder in folders:
        word = (
            "database"
            if folder.kind == "database"
            else re.sub(r"[^\w.-]+", "-", posixpath.basename(folder.path), flags=re.ASCII)
        )
        volume = next(name for name in _numbered(f"{container.service.name}-{word}") if name not in taken)
        named = replace(folder, volume=volume, target=folder.path)
        if folder.is_beside_code:
            target = next(path for path in _numbered(_TARGET) if not (path in taken or container.mounts_within(path)))
            named = replace(named, target=target, variables=_variables(container, folder))
        taken |= {volume, named.target}
        yield named


def _variables(container: LiveContainer, folder: DataFolder) -> tuple[str, ...]:
    """The names of the variables whose values name one of the folder's databases."""
    entries = list_at(container.service.spec, "TaskTemplate", "ContainerSpec", "Env")
    files = [posixpath.basename(path) for path in folder.databases]
    variables = (str(entry).partition("=") for entry in entries)
    return tuple(name for name, _, value in variables if any(file in value for file in files))


def _numbered(name: str) -> Iterator[str]:
    return chain([name], (f"{name}-{number}" for number in count(2)))
