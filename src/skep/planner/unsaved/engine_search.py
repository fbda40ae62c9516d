"""Finds a container's data in what its Engine lists, as the search script does on the host.

This way needs no image, but the Engine takes seconds to list the changes of a large container.
"""

import posixpath
import re
from collections.abc import Iterable, Iterator, Mapping, Sequence

from skep.model.databases.databases import is_within
from skep.model.docker.engine import Container
from skep.model.doctor.doctor import AnonymousMount, ContainerFiles, DatabaseFile, UploadFolder
from skep.model.unsaved import ListedFile, Listing
from skep.planner.render.anonymous_volumes import is_named_by_docker
from skep.planner.unsaved.data_folders import (
    BROWSER_PROFILE,
    CODE,
    ENTRYPOINT_S,
    NO_STORAGE,
    NO_UPLOADS,
    STORAGE,
    UPLOADS,
    is_sqlite_name,
    server_folder,
)

_WAL = "-wal"


def anonymous_mounts(container: Container) -> list[AnonymousMount]:
    """The container's mounts of volumes that Docker has named."""
    return [AnonymousMount(use.name, use.target) for use in container.volumes if is_named_by_docker(use.name)]


def mounts_below(container: Container, path: str) -> list[str]:
    """The targets of the container's mounts inside a folder, whose files an archive of it would have too."""
    targets = (*container.binds, *(use.target for use in container.volumes))
    return [target for target in targets if target != path and is_within(target, path)]


def paths_to_list(changes: Mapping[str, bool]) -> list[str]:
    """The changed files that may be databases, and the folders that may have uploads."""
    databases = {path.removesuffix(_WAL) for path in changes if _may_be_database(path.removesuffix(_WAL))}
    logs = {path + _WAL for path in databases} & changes.keys()
    return sorted({*databases, *logs, *filter(None, (_uploads_around(path) for path in changes))})


def is_written(file: ListedFile, container: Container) -> bool:
    """Whether the container has written the file. An archive has whole seconds, and no time of the inode."""
    return file.size_bytes > 0 and file.modified_s >= int(container.started_s)


def databases_in(files: Sequence[ListedFile], container: Container) -> list[str]:
    """The paths of the SQLite files and control files among these that the container has written."""
    written = {file.path.removesuffix(_WAL) for file in files if is_written(file, container)}
    candidates = (file for file in files if file.path in written)
    return [
        file.path for file in candidates if server_folder(file.path) or (file.is_sqlite and is_sqlite_name(file.path))
    ]


def container_files(
    container: Container,
    changes: Mapping[str, bool],
    layer: Sequence[ListedFile],
    unread: Sequence[str],
    volumes: Mapping[str, Listing],
) -> ContainerFiles:
    """The container's files. `volumes` go by the paths of the anonymous mounts.

    `layer` has the files at `paths_to_list`, but only the first ones of the `unread` folders, which count as uploads.
    """
    databases = [
        DatabaseFile(path, "/", next((folder for folder in _folders_around(path) if changes.get(folder)), ""))
        for path in databases_in(layer, container)
        if not _is_in_profile(path, changes)
    ]
    uploads = [UploadFolder(folder) for folder in _upload_folders(layer, changes, container)]
    uploads += (UploadFolder(path) for path in unread if _uploads_around(f"{path}/file") == path)
    mounts = []
    for mount in anonymous_mounts(container):
        listing = volumes[mount.path]
        written = [file.path for file in listing.files if is_written(file, container)]
        mounts.append(AnonymousMount(mount.volume, mount.path, bool(written), is_unread=not listing.is_whole))
        paths = {file.path for file in listing.files}
        found = (path for path in databases_in(listing.files, container) if not _is_in_profile(path, paths))
        databases += (DatabaseFile(path, mount.path, mount.path) for path in found)
        folders = _upload_folders(listing.files, written, container)
        uploads += (UploadFolder(max(folder, mount.path, key=len), mount.path) for folder in folders)
    return ContainerFiles(tuple(mounts), tuple(dict.fromkeys(databases)), tuple(dict.fromkeys(uploads)))


def _may_be_database(path: str) -> bool:
    return is_sqlite_name(path) or bool(server_folder(path))


def _folders_around(path: str) -> Iterator[str]:
    """The folders around a path, the outermost first, without the root."""
    names = path.split("/")
    return ("/".join(names[:end]) for end in range(2, len(names)))


def _is_in_profile(path: str, paths: Iterable[str]) -> bool:
    return any(f"{folder}/{BROWSER_PROFILE}" in paths for folder in _folders_around(path))


def _uploads_around(path: str) -> str:
    """The folder of uploads that a file at this path would be in, or ""."""
    match = re.search(UPLOADS, path)
    if not (match or re.search(NO_STORAGE, path)):
        match = re.search(STORAGE, path)
    return path[: match.end() - 1] if match and not re.search(NO_UPLOADS, path.lower()) else ""


def _upload_folders(files: Sequence[ListedFile], changed: Iterable[str], container: Container) -> Iterator[str]:
    """The folder of each upload among the files. Beside code, only one below that will do."""
    code = (file.path for file in files if re.search(CODE, file.path) and not is_written(file, container))
    modules = {posixpath.dirname(path) for path in code if not path.endswith("/index.php")}
    copied = {posixpath.dirname(path) for path in changed if re.search(CODE, path)}
    for file in files:
        if not (is_written(file, container) and (outer := _uploads_around(file.path))):
            continue
        is_early = file.modified_s <= container.started_s + ENTRYPOINT_S
        if not (is_early and any(is_within(outer, folder) for folder in copied)):
            inside = [folder for folder in _folders_around(file.path) if is_within(folder, outer)]
            yield from [folder for folder in inside[:2] if folder not in modules][:1]
