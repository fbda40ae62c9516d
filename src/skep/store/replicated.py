"""A store that several servers share, on top of etcd or a Swarm's raft.

A driver supplies one primitive: a compare-and-set of the *head*, which commits a batch of changes with it. Versions and
terms are checked here, against a local copy. The commit succeeds only if that copy was current, and a delayed commit
fails once any other has succeeded.
"""

import asyncio
import secrets
from collections import deque
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Generic, Protocol, TypeVar

import msgspec

from skep.model.errors import ConflictError, RefusedError, SkepError, StaleTermError, UnavailableError
from skep.model.leadership import Candidate, Lease
from skep.ports import Versioned
from skep.store.documents import FORMAT, decode
from skep.store.memory import Mirror, check_term, check_version

P = TypeVar("P")

RESENDS = 3
"""Attempts to learn the outcome of a commit that got no response. They outlast an election in etcd."""

CONFLICTS_MAX = 100
"""Lost races before a batch fails. Servers compete only for the lease, so even two in a row are rare."""

Changes = Mapping[str, Versioned | None]
"""New documents by key. None deletes the key."""


@dataclass(frozen=True, slots=True)
class Head:
    """The state that every commit replaces. `id` is unique to its commit. `version` is the highest one so far."""

    commits: int = 0
    id: str = ""
    version: int = 0
    lease: Lease = field(default_factory=Lease)


@dataclass(frozen=True, slots=True)
class Update(Generic[P]):
    """The result of a read. With `is_complete`, `changes` replaces all documents."""

    position: P
    head: Head
    changes: Changes
    is_complete: bool = False


class StoreDriver(Protocol[P]):
    """Access to a replicated system. A position is the driver's own token for one state of the store.

    Calls never overlap, and end within a few seconds unless data is flowing. They raise UnavailableError if the system
    is unreachable or full, and RefusedError for faults that need the user, such as a wrong key.
    """

    @property
    def batch_max(self) -> tuple[int, int]:
        """The most keys and the most bytes in one commit. A larger document is committed alone."""

    async def read(self, known: P | None) -> Update[P]:
        """The current head, and the changes since `known`. An unused store has `Head()` and no documents."""

    async def commit(self, known: P, head: Head, changes: Changes, documents: Mirror) -> P:
        """Store the head and the changes atomically. `documents` is the content at `known`.

        Raises ConflictError if the store is no longer at `known`, and RefusedError if the changes are too large.
        Nothing is written in either case. A driver must not resend a commit whose outcome is unknown.
        """

    async def close(self) -> None: ...


def encode_head(head: Head) -> bytes:
    """The bytes that `decode_head` reads. Drivers use both."""
    return msgspec.json.encode({"format": FORMAT, "body": head})


def decode_head(value: bytes) -> Head:
    """Decode a head. Raises RefusedError if it is damaged or has a newer format."""
    return decode(Head, value)


class _Draft:
    """The next commit: changes on top of the local copy."""

    def __init__(self, head: Head, documents: Mirror) -> None:
        self._documents = documents
        self.version = head.version
        self.lease = head.lease
        self.changes: dict[str, Versioned | None] = {}

    def write(self, key: str, value: bytes | None, version: int | None, term: int | None) -> int:
        """Check the term and the version, and add the change. None deletes. Returns the newest version."""
        check_term(self.lease.term, term)
        if term not in (None, self.lease.term):
            raise StaleTermError(f"the store does not know term {term}: it was emptied or restored")
        stored = self.changes[key] if key in self.changes else self._documents.get(key)
        check_version(key, stored.version if stored else 0, version)
        if value is not None:
            self.version += 1
            self.changes[key] = Versioned(key, value, self.version)
        elif stored is not None:
            self.changes[key] = None
        return self.version

    def replace_lease(self, seen: Lease, lease: Lease) -> int:
        if self.lease != seen:
            raise ConflictError("another server has changed the lease")
        self.lease = lease
        return lease.term


@dataclass(frozen=True, slots=True)
class _Request:
    """A queued call. `apply` may run on several drafts, and checks before it changes anything."""

    apply: Callable[[_Draft], int]
    size: int
    result: "asyncio.Future[int]"

    def outcome(self, draft: _Draft) -> int | SkepError:
        try:
            return self.apply(draft)
        except SkepError as error:
            return error

    def finish(self, outcome: int | Exception) -> None:
        if self.result.done():
            return
        if isinstance(outcome, Exception):
            self.result.set_exception(outcome)
        else:
            self.result.set_result(outcome)


class ReplicatedStore(Generic[P]):
    """Queues writes, commits them in batches through a driver, and serves reads from a local copy.

    Implements `ports.SharedStore`. Calls that arrive during a commit share the next one.
    """

    def __init__(self, driver: StoreDriver[P], author: str = "") -> None:
        """Does no I/O: reads fail until another call has loaded the store. `author` must be unique if it is given."""
        self._driver = driver
        self._author = author or secrets.token_hex(8)
        self._drafts = 0
        self._position: P | None = None
        self._head = Head()
        self._documents = Mirror()
        self._queue: deque[_Request] = deque()
        self._sending: asyncio.Task[None] | None = None
        self._is_closed = False

    async def refresh(self) -> Lease:
        await self._submit(lambda draft: 0, is_urgent=True)  # even an empty call confirms the local copy
        return self._head.lease

    async def replace_lease(self, seen: Lease, lease: Lease) -> None:
        await self._submit(lambda draft: draft.replace_lease(seen, lease), is_urgent=True)

    async def acquire(self, holder: str) -> int:
        """Start a term without waiting for the lease. Servers are elected instead (`leadership/election.py`)."""

        def start_term(draft: _Draft) -> int:
            return draft.replace_lease(draft.lease, Lease(draft.lease.term + 1, Candidate(holder)))

        return await self._submit(start_term)

    async def get(self, key: str) -> Versioned | None:
        return self._loaded().get(key)

    async def list(self, prefix: str) -> Sequence[Versioned]:
        return self._loaded().list(prefix)

    async def put(self, key: str, value: bytes, *, version: int | None = None, term: int | None = None) -> int:
        return await self._submit(lambda draft: draft.write(key, bytes(value), version, term), len(key) + len(value))

    async def delete(self, key: str, *, version: int | None = None, term: int | None = None) -> None:
        await self._submit(lambda draft: draft.write(key, None, version, term), len(key))

    async def close(self) -> None:
        """Close the store. Calls in progress fail with an unknown outcome. Idempotent."""
        if self._is_closed:
            return
        self._is_closed = True
        if self._sending is not None:
            self._sending.cancel()
            await asyncio.wait([self._sending])
        self._fail_queue(UnavailableError("the store is closed"))
        await self._driver.close()

    def _loaded(self) -> Mirror:
        if self._is_closed:
            raise UnavailableError("the store is closed")
        if self._position is None:
            raise UnavailableError("the store has not responded yet")
        return self._documents

    async def _submit(self, apply: Callable[[_Draft], int], size: int = 0, *, is_urgent: bool = False) -> int:
        """Queue a call, and return its result.

        Urgent calls skip the queue, so that a burst of writes cannot cost the leader its lease.
        """
        if self._is_closed:
            raise UnavailableError("the store is closed")
        request = _Request(apply, size, asyncio.get_running_loop().create_future())
        if is_urgent:
            self._queue.appendleft(request)
        else:
            self._queue.append(request)
        if self._sending is None or self._sending.done():
            self._sending = asyncio.create_task(self._send_all(), name="store")
        return await request.result

    async def _send_all(self) -> None:
        while batch := self._next_batch():
            try:
                await self._send(batch)
            except asyncio.CancelledError:
                self._queue.extend(batch)
                raise
            except Exception as error:  # the rest of the queue would wait for one timeout after another
                self._queue.extend(batch)
                self._fail_queue(error)

    def _fail_queue(self, error: Exception) -> None:
        while self._queue:
            self._queue.popleft().finish(error)

    def _next_batch(self) -> Sequence[_Request]:
        """The next requests that fit into one commit. Cancelled ones are dropped."""
        keys_max, room = self._driver.batch_max
        batch: list[_Request] = []
        while self._queue and len(batch) < keys_max and (not batch or self._queue[0].size <= room):
            request = self._queue.popleft()
            if not request.result.done():
                batch.append(request)
                room -= request.size
        return batch

    async def _send(self, batch: Sequence[_Request]) -> None:
        """Apply the requests to a draft, commit it, and give each request its outcome. Repeats after a lost race.

        A refusal or a read counts only after a commit or a read has confirmed that the local copy is current.
        """
        is_current = False
        for _ in range(CONFLICTS_MAX):
            if self._position is not None:
                draft = _Draft(self._head, self._documents)
                outcomes: Sequence[int | SkepError] = [request.outcome(draft) for request in batch]
                if draft.changes or draft.lease != self._head.lease:
                    try:
                        is_current = await self._commit(self._position, draft)
                    except RefusedError as error:
                        await self._send_in_halves(batch, error)
                        return
                if is_current:
                    for request, outcome in zip(batch, outcomes, strict=True):
                        request.finish(outcome)
                    return
            await self._read()
            is_current = True
        raise UnavailableError("the store is too busy: other servers keep changing it")

    async def _send_in_halves(self, batch: Sequence[_Request], refusal: RefusedError) -> None:
        """Narrow a refusal down to the requests that cause it. A renewal of the lease may be in the same batch."""
        if len(batch) == 1:
            batch[0].finish(refusal)
        else:
            await self._send(batch[: len(batch) // 2])
            await self._send(batch[len(batch) // 2 :])

    async def _commit(self, known: P, draft: _Draft) -> bool:
        """Commit a draft.

        Returns False if another commit came first. Raises UnavailableError if the outcome stays unknown.
        """
        self._drafts += 1
        head = Head(self._head.commits + 1, f"{self._author}-{self._drafts}", draft.version, draft.lease)
        try:
            position = await self._driver.commit(known, head, draft.changes, self._documents)
        except ConflictError:
            return False
        except UnavailableError as error:
            return await self._resolve_unknown_outcome(head, draft.changes, error)
        self._apply(Update(position, head, draft.changes))
        return True

    async def _resolve_unknown_outcome(self, head: Head, changes: Changes, error: UnavailableError) -> bool:
        """Find out whether a commit without a response has succeeded, and resend it until one commit has."""
        base = self._head
        for _ in range(RESENDS):
            try:
                await self._read()
                if self._head != base or self._position is None:
                    break
                position = await self._driver.commit(self._position, head, changes, self._documents)
                self._apply(Update(position, head, changes))
                break
            except ConflictError:
                continue
            except UnavailableError as again:
                error = again
            except RefusedError as refusal:  # it says nothing about the first attempt
                raise UnavailableError(str(refusal)) from refusal
        if self._head.commits != head.commits:  # only the head right after `base` shows which commit has won
            raise error
        return self._head == head

    async def _read(self) -> None:
        self._apply(await self._driver.read(self._position))

    def _apply(self, update: Update[P]) -> None:
        """Bring the local copy up to date."""
        self._position = update.position
        self._head = update.head
        if update.is_complete:
            self._documents = Mirror(document for document in update.changes.values() if document is not None)
            return
        for key, document in update.changes.items():
            if document is None:
                self._documents.delete(key)
            else:
                self._documents.put(document)
