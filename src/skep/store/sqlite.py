"""The embedded store: one SQLite file in the state directory.

The table `document` holds the documents. The table `fence` has one row, with the current term, its holder, and
the count of writes, from which versions are taken.
"""

import asyncio
import os
from collections import deque
from collections.abc import Callable, Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager, suppress
from dataclasses import dataclass
from pathlib import Path
from typing import TypeVar

import apsw

from skep.model.errors import RefusedError, SkepError, UnavailableError
from skep.ports import Versioned
from skep.store.memory import Mirror, check_term, check_version
from skep.store.state_dir import StateLock, make_private
from skep.system.logs import log

T = TypeVar("T")

LIBRARY_VERSION_MIN = (3, 51, 3)
"""SQLite 3.51.3 fixed the WAL-reset bug, which can corrupt a database. Debian 12's 3.40.1 has the bug."""

BUSY_TIMEOUT_MS = 2_000
"""skep is the only writer, but the sqlite3 tool may lock the file briefly."""

MIGRATIONS = (
    """
    CREATE TABLE document (key TEXT PRIMARY KEY NOT NULL, value BLOB NOT NULL, version INTEGER NOT NULL) STRICT;
    CREATE TABLE fence (term INTEGER NOT NULL, holder TEXT NOT NULL, writes INTEGER NOT NULL) STRICT;
    INSERT INTO fence VALUES (0, '', 0);
    """,
)
"""Step N brings a database of format N to format N + 1; an empty file has format 0. Steps are only ever added."""


@dataclass(slots=True, eq=False)
class _Write:
    """One write and its outcome. `key` is None for a write to the fence; `error` is None on success."""

    work: Callable[[apsw.Connection], int]
    key: str | None = None
    value: bytes | None = None
    result: int = 0
    error: Exception | None = None

    def run(self, connection: apsw.Connection) -> None:
        """Do the work. A refusal is recorded and not raised, so that the rest of the batch is still written."""
        try:
            self.result = self.work(connection)
            self.error = None
        except SkepError as error:
            self.error = error

    def answer(self) -> int:
        if self.error is not None:
            raise self.error
        return self.result


class SqliteStore:
    """The store of a single server. Implements `ports.Store`.

    It uses WAL mode with synchronous=FULL: a write is on disk when it returns. All statements run on one dedicated
    thread. `fence.writes` never resets, so versions are unique. Queued writes are committed in one transaction, with
    one disk sync. There is no other writer, so reads come from a cache of the committed state.
    """

    def __init__(self, path: Path, chosen_with: str = "--state-dir") -> None:
        """Open or create the file (0600, directory 0700), and lock the directory. For `chosen_with`, see StateLock.

        Raises RefusedError if another process holds the lock, another user owns the store, or a newer skep wrote it.
        Raises UnavailableError for I/O errors.
        """
        check_library(apsw.sqlite_lib_version())
        self._path = path
        with _disk_errors(path):
            path.parent.mkdir(mode=0o700, parents=True, exist_ok=True)
            make_private(path, chosen_with)
            self._lock = StateLock(path.parent, chosen_with)
        self._executor = ThreadPoolExecutor(max_workers=1, thread_name_prefix="store")
        self._waiting: deque[_Write] = deque()
        self._closed = False
        self.write_failure = ""
        """The error of the last write, if the disk refused it."""
        try:
            with _disk_errors(path):
                self._connection = self._executor.submit(_open, path).result()
                self._opened_file = _file_identity(path)
                self._mirror = Mirror(self._executor.submit(_documents, self._connection).result())
        except BaseException:
            self._release()
            raise

    async def acquire(self, holder: str) -> int:
        def work(connection: apsw.Connection) -> int:
            connection.execute("UPDATE fence SET term = term + 1, holder = ?", (holder,))
            return _number(connection, "SELECT term FROM fence")

        return await self._write(_Write(work))

    async def get(self, key: str) -> Versioned | None:
        self._check_open()
        return self._mirror.get(key)

    async def list(self, prefix: str) -> Sequence[Versioned]:
        self._check_open()
        return self._mirror.list(prefix)

    async def put(self, key: str, value: bytes, *, version: int | None = None, term: int | None = None) -> int:
        def work(connection: apsw.Connection) -> int:
            _check(connection, key, version, term)
            connection.execute("UPDATE fence SET writes = writes + 1")
            written = _number(connection, "SELECT writes FROM fence")
            connection.execute("INSERT OR REPLACE INTO document VALUES (?, ?, ?)", (key, value, written))
            return written

        return await self._write(_Write(work, key, value))

    async def delete(self, key: str, *, version: int | None = None, term: int | None = None) -> None:
        def work(connection: apsw.Connection) -> int:
            _check(connection, key, version, term)
            connection.execute("DELETE FROM document WHERE key = ?", (key,))
            return connection.changes()

        await self._write(_Write(work, key))

    def displaced(self) -> str:
        """An error message if the open file was removed or replaced, otherwise an empty string."""
        now = _file_identity(self._path)
        if now == self._opened_file:
            return ""
        return f"the state directory {self._path.parent} was {'replaced' if now else 'removed'} while skep was running"

    async def retry_writing(self) -> None:
        """Update `write_failure` with a write that changes nothing."""

        def work(connection: apsw.Connection) -> int:
            connection.execute(f"PRAGMA user_version = {_number(connection, 'PRAGMA user_version')}")
            return 0

        with suppress(UnavailableError):
            await self._write(_Write(work))

    async def recreate_file(self) -> bool:
        """Recreate the removed file from the open database. Returns False if another file has its path."""

        def work() -> bool:
            if _file_identity(self._path) is not None:
                return False
            self._path.parent.mkdir(mode=0o700, parents=True, exist_ok=True)
            copy_database(self._connection, self._path)
            return True

        return await self._run(work)

    async def close(self) -> None:
        """Finish pending writes and unlock the directory. Idempotent."""
        if self._closed:
            return
        self._closed = True
        try:
            await self._submit(self._connection.close)
        finally:
            self._release()

    async def _write(self, write: _Write) -> int:
        """Queue a write and return its result once it is on disk. Its work must check before it changes anything."""
        self._waiting.append(write)
        try:
            await self._run(self._commit_waiting)
        except BaseException:
            with suppress(ValueError):  # drop the write, unless it has already started
                self._waiting.remove(write)
            raise
        if isinstance(write.error, apsw.Error | OSError):
            self._note_failure(f"cannot write to the store {self._path}: {write.error}")
        elif write.error is None and (write.key is None or write.value is not None):  # a delete may write nothing
            self._note_failure("")
        with _disk_errors(self._path):
            return write.answer()

    def _note_failure(self, failure: str) -> None:
        if failure and not self.write_failure:
            log.error("the store cannot be written, so skep repairs and changes nothing", error=failure)
        elif self.write_failure and not failure:
            log.info("the store can be written again")
        self.write_failure = failure

    def _commit_waiting(self) -> None:
        """Commit all queued writes in one transaction. If that fails, retry each alone to isolate the failure."""
        batch = []
        with suppress(IndexError):
            while True:
                batch.append(self._waiting.popleft())
        if len(batch) > 1:
            with suppress(Exception):
                self._commit(batch)
                return
        for write in batch:
            try:
                self._commit([write])
            except Exception as error:  # only this write's caller gets the error
                write.error = error
                self._reload(write)

    def _commit(self, writes: Sequence[_Write]) -> None:
        if why := self.displaced():
            raise UnavailableError(f"cannot write to the store: {why}")
        with self._transaction() as connection:
            for write in writes:
                write.run(connection)
        for write in writes:
            self._update_cache(write)

    def _update_cache(self, write: _Write) -> None:
        if write.error is not None:
            self._reload(write)
        elif write.key is None:
            return
        elif write.value is None:
            self._mirror.delete(write.key)
        else:
            self._mirror.put(Versioned(write.key, bytes(write.value), write.result))

    def _reload(self, write: _Write) -> None:
        """Reload a key into the cache, because a failed commit may still have been written.

        If the reload fails, the next refused write repeats it. A caller must get fresh data after a conflict.
        """
        if write.key is None:
            return
        with suppress(apsw.Error, UnicodeError):
            rows = _documents(self._connection, "WHERE key = ?", write.key)
            if not rows:
                self._mirror.delete(write.key)
            for document in rows:
                self._mirror.put(document)

    async def _run(self, work: Callable[[], T]) -> T:
        self._check_open()
        return await self._submit(work)

    def _check_open(self) -> None:
        if self._closed:
            raise UnavailableError(f"the store {self._path} is closed")

    async def _submit(self, work: Callable[[], T]) -> T:
        with _disk_errors(self._path):
            return await asyncio.get_running_loop().run_in_executor(self._executor, work)

    @contextmanager
    def _transaction(self) -> Iterator[apsw.Connection]:
        """A transaction on the store's thread. A failed COMMIT is rolled back too."""
        self._connection.execute("BEGIN IMMEDIATE")
        try:
            yield self._connection
            self._connection.execute("COMMIT")
        finally:
            if self._connection.in_transaction:
                self._connection.execute("ROLLBACK")

    def _release(self) -> None:
        self._closed = True
        self._executor.shutdown(wait=True)
        self._lock.release()


def check_library(version: str) -> None:
    """Raise RefusedError if the linked version of SQLite could corrupt the store."""
    if tuple(int(part) for part in version.split(".")) < LIBRARY_VERSION_MIN:
        raise RefusedError(
            f"SQLite {version} can corrupt its database (WAL reset, fixed in 3.51.3): install apsw's wheel"
        )


def migrate(connection: apsw.Connection, steps: Sequence[str] = MIGRATIONS) -> None:
    """Bring the database to format `len(steps)`, each step in a transaction; RefusedError when it is newer."""
    found = _number(connection, "PRAGMA user_version")
    if found > len(steps):
        raise RefusedError(
            f"the store {connection.filename} has format {found}, but this skep supports formats up to {len(steps)}: "
            "run the newer skep that wrote it"
        )
    for number in range(found, len(steps)):
        connection.execute(f"BEGIN IMMEDIATE; {steps[number]}; PRAGMA user_version = {number + 1}; COMMIT")


def _open(path: Path) -> apsw.Connection:
    """Open or create the database with mode 0600, and migrate it. Its -wal and -shm files get the same mode."""
    os.close(os.open(path, os.O_RDWR | os.O_CREAT | os.O_CLOEXEC, 0o600))
    connection = apsw.Connection(str(path))
    try:
        connection.set_busy_timeout(BUSY_TIMEOUT_MS)
        connection.execute("PRAGMA journal_mode = WAL; PRAGMA synchronous = FULL")
        migrate(connection)
    except BaseException:
        connection.close()
        raise
    return connection


def _file_identity(path: Path) -> tuple[int, int] | None:
    """The device and inode of the file, or None if it does not exist."""
    try:
        status = path.stat()
    except (FileNotFoundError, NotADirectoryError):
        return None
    return status.st_dev, status.st_ino


def copy_database(source: apsw.Connection, target: Path) -> None:
    """Atomically create a consistent single-file copy (0600), even during writes to the source."""
    draft = target.with_name(f".{target.name}.new")
    draft.unlink(missing_ok=True)
    try:
        os.close(os.open(draft, os.O_WRONLY | os.O_CREAT | os.O_EXCL | os.O_CLOEXEC, 0o600))
        copy = apsw.Connection(str(draft))
        try:
            with copy.backup("main", source, "main") as backup:
                backup.step(-1)
            copy.execute("PRAGMA journal_mode = DELETE")  # no -wal and -shm files
        finally:
            copy.close()
        put_in_place(draft, target)
    finally:
        draft.unlink(missing_ok=True)


def put_in_place(draft: Path, target: Path) -> None:
    """Rename a finished file atomically, and sync it to disk."""
    _sync(draft)
    draft.replace(target)
    _sync(target.parent)


def _sync(path: Path) -> None:
    descriptor = os.open(path, os.O_RDONLY | os.O_CLOEXEC)
    try:
        os.fsync(descriptor)
    finally:
        os.close(descriptor)


def _documents(connection: apsw.Connection, condition: str = "", *values: str) -> Sequence[Versioned]:
    return [
        Versioned(*row) for row in connection.execute(f"SELECT key, value, version FROM document {condition}", values)
    ]


def _check(connection: apsw.Connection, key: str, version: int | None, term: int | None) -> None:
    """Raise StaleTermError or ConflictError unless a write with this term and version is allowed."""
    check_term(_number(connection, "SELECT term FROM fence"), term)
    if version is not None:
        stored = _number(connection, "SELECT coalesce(max(version), 0) FROM document WHERE key = ?", key)
        check_version(key, stored, version)


def _number(connection: apsw.Connection, query: str, *values: str) -> int:
    (number,) = next(connection.execute(query, values))
    return int(number)


@contextmanager
def _disk_errors(path: Path) -> Iterator[None]:
    try:
        yield
    except (apsw.Error, OSError) as error:
        raise UnavailableError(f"the store {path} can't be used: {error}") from error
