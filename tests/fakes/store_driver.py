"""A replicated system in memory, for ReplicatedStore: one shared state, and a driver with faults for each server."""

import asyncio
from collections import deque
from collections.abc import Callable
from typing import Literal, TypeVar

from skep.model.errors import ConflictError, RefusedError, UnavailableError
from skep.ports import Versioned
from skep.store.memory import Mirror
from skep.store.replicated import Changes, Head, Update

T = TypeVar("T")

Position = tuple[int, int]
"""The number of restores, and the length of the log."""

Fault = Literal["dropped", "unanswered", "delayed"]
"""The fate of one call. The caller gets UnavailableError in each case.

dropped: the call never arrives.
unanswered: the call takes effect, and its response is lost.
delayed: a commit arrives after the caller has given up. A read is dropped.
"""

Call = Literal["read", "commit"]


class FakeReplicas:
    """The shared state. `log` has every commit. A reader that is more than `history` commits behind gets everything.

    `is_down`: no driver gets a response. `is_full`: reads work, and commits fail.
    """

    def __init__(self, *, history: int = 20, batch_max: tuple[int, int] = (100, 512 * 1024)) -> None:
        self.history, self.batch_max, self.commit_bytes_max = history, batch_max, 1024 * 1024
        self.log: list[tuple[Head, Changes]] = []
        self.documents: dict[str, Versioned] = {}
        self.is_down = self.is_full = False
        self._restores = 0

    @property
    def head(self) -> Head:
        return self.log[-1][0] if self.log else Head()

    @property
    def position(self) -> Position:
        return self._restores, len(self.log)

    def driver(self) -> "FakeStoreDriver":
        """A connection for one server."""
        return FakeStoreDriver(self)

    def restore(self, commits: int = 0) -> None:
        """Go back to the state after this many commits, as with a backup. 0 empties the store."""
        self._restores += 1
        del self.log[commits:]
        self.documents = {key: one for key, one in self._changes(0).items() if one is not None}

    def read(self, known: Position | None) -> Update[Position]:
        if known is None or known[0] != self._restores or len(self.log) - known[1] > self.history:
            return Update(self.position, self.head, dict(self.documents), is_complete=True)
        return Update(self.position, self.head, self._changes(known[1]))

    def commit(self, known: Position, head: Head, changes: Changes) -> Position:
        if sum(len(one.value) for one in changes.values() if one) > self.commit_bytes_max:
            raise RefusedError("the changes are too large for the store")
        if self.is_full:
            raise UnavailableError("the store is full")
        if known != self.position:
            raise ConflictError("the store has changed")
        self.log.append((head, dict(changes)))
        for key, document in changes.items():
            if document is None:
                self.documents.pop(key, None)
            else:
                self.documents[key] = document
        return self.position

    def _changes(self, since: int) -> dict[str, Versioned | None]:
        return {key: one for _, changes in self.log[since:] for key, one in changes.items()}


class FakeStoreDriver:
    """Implements StoreDriver. It takes its time from the running loop, so it also works in virtual time.

    `is_cut`: no request and no response gets through.
    `latency_s`: the time that a request takes, and again its response.
    `timeout_s`: the wait before a call without a response fails.
    `next_commits`: faults for the next commits, in order. None lets a commit pass.
    `choose`: the fault for any other call, for example a random one.
    `late_s`: the time after which a delayed commit arrives. With None, it waits for `deliver`.
    """

    def __init__(self, replicas: FakeReplicas) -> None:
        self.replicas = replicas
        self.is_cut = self.is_closed = False
        self.latency_s = self.timeout_s = 0.0
        self.next_commits: deque[Fault | None] = deque()
        self.choose: Callable[[Call], Fault | None] = lambda call: None
        self.late_s: float | None = None
        self.calls: list[Call] = []
        self._delayed: deque[tuple[Position, Head, Changes]] = deque()
        self._is_busy = False

    @property
    def batch_max(self) -> tuple[int, int]:
        return self.replicas.batch_max

    async def read(self, known: Position | None) -> Update[Position]:
        return await self._call("read", self.choose("read"), lambda: self.replicas.read(known))

    async def commit(self, known: Position, head: Head, changes: Changes, documents: Mirror) -> Position:
        assert len(changes) <= self.batch_max[0], "the batch has too many keys"
        fault = self.next_commits.popleft() if self.next_commits else self.choose("commit")
        if fault == "delayed":
            self._delayed.append((known, head, dict(changes)))
            if self.late_s is not None:
                asyncio.get_running_loop().call_later(self.latency_s + self.late_s, self.deliver)
        return await self._call("commit", fault, lambda: self.replicas.commit(known, head, changes))

    async def close(self) -> None:
        self.is_closed = True

    def deliver(self) -> bool:
        """Let the oldest delayed commit arrive. Returns whether the store accepted it."""
        try:
            self.replicas.commit(*self._delayed.popleft())
        except (ConflictError, RefusedError, UnavailableError):
            return False
        return True

    async def _call(self, call: Call, fault: Fault | None, work: Callable[[], T]) -> T:
        assert not self._is_busy, "calls of a driver overlap"
        assert not self.is_closed, "the driver is closed"
        self.calls.append(call)
        self._is_busy = True
        try:
            await self._travel(is_lost=fault in ("dropped", "delayed"))
            try:
                return work()
            finally:
                await self._travel(is_lost=fault == "unanswered")
        finally:
            self._is_busy = False

    async def _travel(self, *, is_lost: bool) -> None:
        await asyncio.sleep(self.latency_s)
        if is_lost or self.is_cut or self.replicas.is_down:
            await asyncio.sleep(self.timeout_s)
            raise UnavailableError("the store did not respond")
