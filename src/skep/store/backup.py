"""A state directory in one file, and back: a copy of the store, with the small files beside it in a table."""

import os
from collections.abc import Iterator, Sequence
from contextlib import closing, contextmanager
from dataclasses import dataclass
from pathlib import Path, PurePosixPath

import apsw

from skep.model.errors import NotFoundError, RefusedError, UnavailableError
from skep.store.sqlite import BUSY_TIMEOUT_MS, MIGRATIONS, check_library, copy_database, put_in_place
from skep.store.state_dir import KEY_FILE, StateLock

STORE = "skep.db"
KEPT = (KEY_FILE, "skep.toml", "certs/**/*", "m/*.tags.json")
"""Files that nobody could make again: keys, settings, certificates, and the tags that machines got later."""
RESTORED_DOCUMENT = "restored"
"""Tells the next controller that what was under way is long over (control/records.py)."""

_NOT_EMPTY_WITH = frozenset({"lock", "skep.toml"})
"""What a state directory may hold and still be empty: who held it last, and the settings of a new one."""
_TABLE = "CREATE TABLE kept_file (path TEXT PRIMARY KEY NOT NULL, mode INTEGER NOT NULL, value BLOB NOT NULL) STRICT"
_FORGET_CLUSTERS = """DELETE FROM document WHERE key LIKE 'cluster/%'
    AND 'spec/group/' || substr(key, length('cluster/') + 1) IN (SELECT key FROM document)"""
"""Their managers tell which Swarm they are in now: it may have been formed after the backup."""
_MAGIC = b"SQLite format 3\0"


@dataclass(frozen=True, slots=True)
class Copied:
    """What was backed up or restored: the file, and how many specs and other files are in it."""

    path: Path
    specs: int
    files: int


def back_up(folder: Path, target: Path) -> Copied:
    """Write a consistent copy of the state directory to `target` (0600), also while a server runs on it.

    NotFoundError where there is no state; RefusedError for a target that is something else than an earlier backup.
    """
    check_library(apsw.sqlite_lib_version())
    store = folder / STORE
    if not store.is_file():
        raise NotFoundError(f"there is nothing to back up: {folder} contains no {STORE}; check --state-dir")
    _check_target(target, store)
    with _told(f"can't back up {folder} to {target}"):
        draft = target.with_name(f".{target.name}.draft")
        try:
            with closing(_opened(store)) as source:
                copy_database(source, draft)
            with closing(_opened(draft)) as copy:
                files = _keep(copy, folder)
                specs = _count(copy)
            put_in_place(draft, target)
        finally:
            draft.unlink(missing_ok=True)
    return Copied(target, specs, files)


def restore(source: Path, folder: Path, *, force: bool = False) -> Copied:
    """Put a backup into a state directory. With `force`, in place of what is there; machines' folders stay.

    RefusedError: a server runs on it, it holds something, or `source` is no whole backup. Nothing was changed then.
    """
    check_library(apsw.sqlite_lib_version())
    if not source.is_file():
        raise NotFoundError(f"there is no file {source}")
    with _told(f"can't restore {source} to {folder}"):
        folder.mkdir(mode=0o700, parents=True, exist_ok=True)
        lock = StateLock(folder)
        try:
            _check_empty(folder, force)
            draft = folder / f".{STORE}.restored"
            try:
                done = _unpacked(source, draft, folder)
                for name in (f"{STORE}-wal", f"{STORE}-shm"):
                    (folder / name).unlink(missing_ok=True)
                put_in_place(draft, folder / STORE)
            finally:
                draft.unlink(missing_ok=True)
        finally:
            lock.release()
    return done


def _check_target(target: Path, store: Path) -> None:
    if target.is_dir():
        raise RefusedError(f"{target} is a folder: name a file")
    if not target.parent.is_dir():
        raise NotFoundError(f"there is no folder {target.parent}")
    if not target.exists():
        return
    if target.samefile(store):
        raise RefusedError(f"{target} is the store itself: name another file")
    with target.open("rb") as file:
        if file.read(len(_MAGIC)) not in (_MAGIC, b""):
            raise RefusedError(f"{target} exists and is not a backup: name another file")


def _check_empty(folder: Path, force: bool) -> None:
    there = sorted({path.name for path in folder.iterdir()} - _NOT_EMPTY_WITH)
    if there and not force:
        named = ", ".join(there[:5]) + (f" and {len(there) - 5} more" if len(there) > 5 else "")
        raise RefusedError(f"{folder} is not empty ({named}): use --force to overwrite its state")


def _unpacked(source: Path, draft: Path, folder: Path) -> Copied:
    """The store of a backup as `draft`, and its other files in their places."""
    with closing(_checked(source)) as backup:
        copy_database(backup, draft)
    with closing(_opened(draft)) as copy:
        files = _kept(copy)
        copy.execute("BEGIN; DROP TABLE IF EXISTS kept_file")
        copy.execute(_FORGET_CLUSTERS)
        copy.execute("UPDATE fence SET writes = writes + 1")
        copy.execute("INSERT OR REPLACE INTO document SELECT ?, x'31', writes FROM fence; COMMIT", (RESTORED_DOCUMENT,))
        specs = _count(copy)
    owner = folder.stat()
    for path, mode, value in files:
        _write(folder, path, mode, value)
    if os.geteuid() == 0:
        os.chown(draft, owner.st_uid, owner.st_gid)
    return Copied(folder, specs, len(files))


def _checked(source: Path) -> apsw.Connection:
    """RefusedError where it is damaged, or something else."""
    connection = apsw.Connection(str(source), flags=apsw.SQLITE_OPEN_READONLY)
    try:
        (version,) = next(connection.execute("PRAGMA user_version"))
        tables = {name for (name,) in connection.execute("SELECT name FROM sqlite_schema WHERE type = 'table'")}
        if not {"document", "fence"} <= tables:
            raise RefusedError(f"{source} is not a skep backup")
        if version > len(MIGRATIONS):
            raise RefusedError(f"a newer skep wrote the backup {source}: restore it with that version")
        if [row[0] for row in connection.execute("PRAGMA integrity_check")] != ["ok"]:
            raise RefusedError(f"the backup {source} is damaged")
    except apsw.NotADBError as error:
        connection.close()
        raise RefusedError(f"{source} is not a skep backup") from error
    except apsw.CorruptError as error:
        connection.close()
        raise RefusedError(f"the backup {source} is damaged") from error
    except BaseException:
        connection.close()
        raise
    return connection


def _opened(path: Path) -> apsw.Connection:
    connection = apsw.Connection(str(path), flags=apsw.SQLITE_OPEN_READWRITE)
    connection.set_busy_timeout(BUSY_TIMEOUT_MS)
    return connection


def _keep(copy: apsw.Connection, folder: Path) -> int:
    """Put the small files into the copy; how many there are."""
    found = [path for pattern in KEPT for path in sorted(folder.glob(pattern)) if path.is_file()]
    copy.execute(_TABLE)
    for path in found:
        row = (path.relative_to(folder).as_posix(), path.stat().st_mode & 0o777, path.read_bytes())
        copy.execute("INSERT INTO kept_file VALUES (?, ?, ?)", row)
    return len(found)


def _kept(copy: apsw.Connection) -> Sequence[tuple[str, int, bytes]]:
    """Only what a backup puts there: a file from elsewhere may name any path."""
    if not list(copy.execute("SELECT 1 FROM sqlite_schema WHERE name = 'kept_file'")):
        return ()
    return [
        (path, mode & 0o755, value)
        for path, mode, value in copy.execute("SELECT path, mode, value FROM kept_file")
        if ".." not in PurePosixPath(path).parts and path.startswith((KEY_FILE, "skep.toml", "certs/", "m/"))
    ]


def _write(folder: Path, path: str, mode: int, value: bytes) -> None:
    target = folder / path
    target.parent.mkdir(mode=0o700, parents=True, exist_ok=True)
    draft = target.with_name(f".{target.name}.new")
    draft.unlink(missing_ok=True)
    descriptor = os.open(draft, os.O_WRONLY | os.O_CREAT | os.O_EXCL | os.O_CLOEXEC, mode)
    with os.fdopen(descriptor, "wb") as file:
        file.write(value)
    put_in_place(draft, target)


def _count(copy: apsw.Connection) -> int:
    (count,) = next(copy.execute("SELECT count(*) FROM document WHERE key LIKE 'spec/%'"))
    return int(count)


@contextmanager
def _told(what: str) -> Iterator[None]:
    try:
        yield
    except (apsw.Error, OSError) as error:
        raise UnavailableError(f"{what}: {error}") from error
