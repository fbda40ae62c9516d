"""Backs up and restores a state directory. A backup is a copy of the SQLite store, plus a table of small files."""

import os
from collections.abc import Iterator, Mapping, Sequence
from contextlib import ExitStack, closing, contextmanager
from dataclasses import dataclass
from pathlib import Path, PurePosixPath

import apsw

from skep.model.errors import NotFoundError, RefusedError, UnavailableError
from skep.store.documents import CLOSED_PATH, HOMES_PATH, refuse_closed
from skep.store.sqlite import BUSY_TIMEOUT_MS, MIGRATIONS, check_library, copy_database, migrate, put_in_place
from skep.store.state_dir import HOST_FILE, KEY_DOCUMENT, KEY_FILE, PEERS_DOCUMENT, StateLock

STORE = "skep.db"
KEPT_FILES = (KEY_FILE, "skep.toml", "certs/**/*", "notify/*", "m/*.tags.json")
"""Files that cannot be recreated: keys, settings, certificates, receivers' secrets, and tags added to machines."""
OUTSIDE = "outside"
"""The folder of the state directory that gets the restored files from other places, under their full paths."""
RESTORED_DOCUMENT = "restored"
"""Tells the next controller that the recorded pending actions are stale (controller/state/specs.py)."""

_IGNORED_FILES = frozenset({HOST_FILE, "lock", "skep.toml"})
"""A state directory with only these files counts as empty."""
_NAMED = "named/"
"""In a backup, this precedes the path of each further file that the settings name."""
_TABLE = "CREATE TABLE kept_file (path TEXT PRIMARY KEY NOT NULL, mode INTEGER NOT NULL, value BLOB NOT NULL) STRICT"
_FORGET_CLUSTERS = """DELETE FROM document WHERE key LIKE 'cluster/%'
    AND 'spec/group/' || substr(key, length('cluster/') + 1) IN (SELECT key FROM document)"""
"""Deletes the state of the clusters that groups have formed.

A Swarm may have been initialised after the backup, so skep asks its managers again.
"""

Files = Sequence[tuple[str, int, bytes]]
"""The path, mode and content of each file."""


@dataclass(frozen=True, slots=True)
class BackupResult:
    """The result of a backup or restore: its destination, and the number of specs and other files."""

    path: Path
    specs: int
    files: int


def back_up(
    folder: Path, target: Path, store: Path | Mapping[str, bytes] | None = None, named: Sequence[Path] = ()
) -> BackupResult:
    """Write a consistent copy of the state directory to `target` (0600), even while a server uses it.

    `store` is the SQLite file if it is elsewhere, or the documents of a shared store. `named` are the files of the
    settings. Raises NotFoundError if there is no state, and RefusedError if the store is closed, or `target` exists and
    is not a backup.
    """
    check_library(apsw.sqlite_lib_version())
    store = folder / STORE if store is None else store
    if isinstance(store, Path) and not store.is_file():
        flag = "--state-dir" if store == folder / STORE else "--store"
        raise NotFoundError(f"there is nothing to back up: {store.parent} contains no {store.name}; check {flag}")
    _check_target(target, store if isinstance(store, Path) else folder / STORE)
    with _io_errors(f"can't back up {folder} to {target}"):
        draft = target.with_name(f".{target.name}.draft")
        try:
            with closing(_open(store) if isinstance(store, Path) else _in_memory(store)) as source:
                copy_database(source, draft)
            with closing(_open(draft)) as copy:
                refuse_closed(copy.execute("SELECT value FROM document WHERE key = ?", (CLOSED_PATH,)).get)
                files = _add_files(copy, folder, named)
                specs = _count_specs(copy)
            put_in_place(draft, target)
        finally:
            draft.unlink(missing_ok=True)
    return BackupResult(target, specs, files)


def _in_memory(documents: Mapping[str, bytes]) -> apsw.Connection:
    """A SQLite store in memory with these documents, so that a shared store gets the same kind of backup."""
    connection = apsw.Connection(":memory:")
    migrate(connection)
    rows = [(key, value, version) for version, (key, value) in enumerate(documents.items(), 1)]
    connection.executemany("INSERT INTO document VALUES (?, ?, ?)", rows)
    connection.execute("UPDATE fence SET writes = ?", (len(rows),))
    return connection


def restore(source: Path, folder: Path, store: Path | None = None, *, force: bool = False) -> BackupResult:
    """Restore a backup into a state directory. `force` overwrites existing state, but keeps the machines' folders.

    `store` is the SQLite file if it is elsewhere. Raises RefusedError and changes nothing if the directory is in use or
    not empty, or if the backup is invalid.
    """
    _check_source(source)
    store = store or folder / STORE
    with _io_errors(f"can't restore {source} to {folder}"), ExitStack() as stack:
        # The store is usually in the state directory, which must then be locked only once.
        directories = {folder.resolve(): folder, store.parent.resolve(): store.parent}
        for directory in directories.values():
            directory.mkdir(mode=0o700, parents=True, exist_ok=True)
            stack.callback(StateLock(directory).release)
        _check_empty(folder, force)
        if store.exists() and not force:
            raise RefusedError(f"the store {store} exists: use --force to overwrite it")
        draft = store.with_name(f".{store.name}.restored")
        stack.callback(draft.unlink, missing_ok=True)
        specs, files = _extract(source, draft)
        with closing(_open(draft)) as copy:  # a backup of a shared store: the groups live where it is restored
            copy.execute("DELETE FROM document WHERE key LIKE ?", (f"{HOMES_PATH}%",))
        write_files(folder, files, overwrite=True)
        if os.geteuid() == 0:
            owner = store.parent.stat()
            os.chown(draft, owner.st_uid, owner.st_gid)
        for suffix in ("-wal", "-shm"):
            store.with_name(store.name + suffix).unlink(missing_ok=True)
        put_in_place(draft, store)
    return BackupResult(folder, specs, len(files))


def unpack(source: Path, folder: Path) -> tuple[dict[str, bytes], Files]:
    """The documents and files to restore from a backup. Uses the private directory `folder` for a draft."""
    _check_source(source)
    draft = folder / f".{STORE}.restored"
    with _io_errors(f"can't restore {source}"):
        try:
            _, files = _extract(source, draft)
            documents = read_store(draft)
            if old_key := next((value for path, _, value in files if path == KEY_FILE), None):
                documents.setdefault(KEY_DOCUMENT, old_key)
            return documents, files
        finally:
            draft.unlink(missing_ok=True)


def write_files(folder: Path, files: Files, *, overwrite: bool) -> int:
    """Write a backup's files into the state directory, and return how many were written."""
    with _io_errors(f"can't restore the files of {folder}"):
        wanted = [(path, mode, value) for path, mode, value in files if overwrite or not (folder / path).exists()]
        for path, mode, value in wanted:
            _write(folder, path, mode, value)
    return len(wanted)


def read_store(store: Path) -> dict[str, bytes]:
    """The documents of a SQLite store, as they are on disk. Raises RefusedError for a backup or any other file."""
    check_library(apsw.sqlite_lib_version())
    with _io_errors(f"can't read {store}"):
        if not store.is_file():
            raise NotFoundError(f"there is no store {store}")
        with closing(_open_checked(store, "store")) as connection:
            if _is_backup(connection):
                raise RefusedError(f"{store} is a backup, not a store: use `skep restore {store}`")
            return dict(connection.execute("SELECT key, value FROM document WHERE key != ?", (PEERS_DOCUMENT,)))


def _check_source(source: Path) -> None:
    check_library(apsw.sqlite_lib_version())
    if not source.is_file():
        raise NotFoundError(f"there is no file {source}")


def _check_target(target: Path, store: Path) -> None:
    """Raise unless a backup may be written to `target`. Only an empty file or an earlier backup is replaced."""
    if target.is_dir():
        raise RefusedError(f"{target} is a directory: name a file")
    if not target.parent.is_dir():
        raise NotFoundError(f"there is no directory {target.parent}")
    if not target.exists():
        return
    if store.exists() and target.samefile(store):
        raise RefusedError(f"{target} is the store itself: name another file")
    with _io_errors(f"can't read {target}"):
        is_replaceable = target.is_file() and (not target.stat().st_size or _is_backup_file(target))
    if not is_replaceable:
        raise RefusedError(f"{target} exists and is not a backup of skep: name another file")


def _is_backup_file(path: Path) -> bool:
    """Whether a file has the tables of a backup. It may be another program's live database, so it is left untouched."""
    flags = apsw.SQLITE_OPEN_READONLY | apsw.SQLITE_OPEN_URI
    # `immutable` takes no lock, and creates no -wal or -shm file.
    with closing(apsw.Connection(f"{path.resolve().as_uri()}?immutable=1", flags=flags)) as connection:
        try:
            tables = {name for (name,) in connection.execute("SELECT name FROM sqlite_schema WHERE type = 'table'")}
        except (apsw.NotADBError, apsw.CorruptError):
            return False
    return {"document", "fence", "kept_file"} <= tables


def _check_empty(folder: Path, force: bool) -> None:
    there = sorted({path.name for path in folder.iterdir()} - _IGNORED_FILES)
    if there and not force:
        named = ", ".join(there[:5]) + (f" and {len(there) - 5} more" if len(there) > 5 else "")
        raise RefusedError(f"{folder} is not empty ({named}): use --force to overwrite its state")


def _extract(source: Path, draft: Path) -> tuple[int, Files]:
    """Extract the store to `draft`. Returns the number of specs, and the other files."""
    with closing(_open_checked(source)) as backup:
        copy_database(backup, draft)
    with closing(_open(draft)) as copy:
        files = _files_in(copy)
        copy.execute("BEGIN; DROP TABLE IF EXISTS kept_file")
        copy.execute(_FORGET_CLUSTERS)
        copy.execute("UPDATE fence SET writes = writes + 1")
        copy.execute("INSERT OR REPLACE INTO document SELECT ?, x'31', writes FROM fence; COMMIT", (RESTORED_DOCUMENT,))
        return _count_specs(copy), files


def _open_checked(source: Path, what: str = "backup") -> apsw.Connection:
    """Open a backup or a store. Raises RefusedError if the file is damaged, too new or neither."""
    connection = apsw.Connection(str(source), flags=apsw.SQLITE_OPEN_READONLY)
    advice = "restore it with that version" if what == "backup" else "use that version"
    try:
        (version,) = next(connection.execute("PRAGMA user_version"))
        tables = {name for (name,) in connection.execute("SELECT name FROM sqlite_schema WHERE type = 'table'")}
        if not {"document", "fence"} <= tables:
            raise RefusedError(f"{source} is not a skep {what}")
        if version > len(MIGRATIONS):
            raise RefusedError(f"a newer skep wrote the {what} {source}: {advice}")
        if [row[0] for row in connection.execute("PRAGMA integrity_check")] != ["ok"]:
            raise RefusedError(f"the {what} {source} is damaged")
    except apsw.NotADBError as error:
        connection.close()
        raise RefusedError(f"{source} is not a skep {what}") from error
    except apsw.CorruptError as error:
        connection.close()
        raise RefusedError(f"the {what} {source} is damaged") from error
    except BaseException:
        connection.close()
        raise
    return connection


def _open(path: Path) -> apsw.Connection:
    connection = apsw.Connection(str(path), flags=apsw.SQLITE_OPEN_READWRITE)
    connection.set_busy_timeout(BUSY_TIMEOUT_MS)
    return connection


def _add_files(copy: apsw.Connection, folder: Path, named: Sequence[Path]) -> int:
    """Add the small files to the copy, and return their number."""
    kept = (path for pattern in KEPT_FILES for path in sorted(folder.glob(pattern)))
    names = {path: path.relative_to(folder).as_posix() for path in kept}
    for path in (Path(os.path.normpath(path.absolute())) for path in named):
        place = path.relative_to(folder) if path.is_relative_to(folder) else OUTSIDE / path.relative_to("/")
        names.setdefault(path, _NAMED + place.as_posix())
    rows = [(name, path.stat().st_mode & 0o777, path.read_bytes()) for path, name in names.items() if path.is_file()]
    copy.execute(_TABLE)
    copy.executemany("INSERT INTO kept_file VALUES (?, ?, ?)", rows)
    return len(rows)


def misplaced_files(folder: Path) -> dict[Path, Path]:
    """The restored files from outside the state directory whose own places are empty, each with that place."""
    copies = sorted(path for path in (folder / OUTSIDE).rglob("*") if path.is_file())
    places = {copy: "/" / copy.relative_to(folder / OUTSIDE) for copy in copies}
    return {copy: place for copy, place in places.items() if not os.path.lexists(place)}


def _is_backup(connection: apsw.Connection) -> bool:
    return bool(list(connection.execute("SELECT 1 FROM sqlite_schema WHERE name = 'kept_file'")))


def _files_in(copy: apsw.Connection) -> Files:
    """The files in a backup. Unexpected paths are skipped, because the backup is untrusted input."""
    if not _is_backup(copy):
        return ()
    rows = copy.execute("SELECT path, mode, value FROM kept_file")
    return [(path.removeprefix(_NAMED), mode & 0o755, value) for path, mode, value in rows if _is_expected(path)]


def _is_expected(name: str) -> bool:
    """Whether a backup's file stays inside the state directory, and replaces neither its store, lock nor host ID."""
    path = PurePosixPath(name.removeprefix(_NAMED))
    if path.is_absolute() or ".." in path.parts or not path.parts:
        return False
    if name.startswith(_NAMED):
        return path.parts[0] not in (HOST_FILE, "lock") and not path.parts[0].lstrip(".").startswith(STORE)
    return name.startswith((KEY_FILE, "skep.toml", "certs/", "notify/", "m/"))


def _write(folder: Path, path: str, mode: int, value: bytes) -> None:
    target = folder / path
    target.parent.mkdir(mode=0o700, parents=True, exist_ok=True)
    draft = target.with_name(f".{target.name}.new")
    draft.unlink(missing_ok=True)
    descriptor = os.open(draft, os.O_WRONLY | os.O_CREAT | os.O_EXCL | os.O_CLOEXEC, mode)
    with os.fdopen(descriptor, "wb") as file:
        file.write(value)
    put_in_place(draft, target)


def _count_specs(copy: apsw.Connection) -> int:
    (count,) = next(copy.execute("SELECT count(*) FROM document WHERE key LIKE 'spec/%'"))
    return int(count)


@contextmanager
def _io_errors(what: str) -> Iterator[None]:
    try:
        yield
    except (apsw.Error, OSError) as error:
        raise UnavailableError(f"{what}: {error}") from error
