"""Reads and writes specs: the users' declarations. Each write is a compare-and-set."""

import asyncio
from collections.abc import Callable, Iterable, Sequence
from dataclasses import dataclass, replace
from typing import TypeVar
from weakref import WeakValueDictionary

from skep.controller.off_loop import LARGE_BYTES, compute_off_loop
from skep.controller.state.outside_texts import hidden_in
from skep.controller.state.revisions import attribution, kept
from skep.controller.state.workload_index import WorkloadIndex, deleted_terms
from skep.model.errors import ConflictError, NotFoundError, RefusedError, did_you_mean
from skep.model.lifecycle import Restarted, Stop
from skep.model.spec import Key, Kind, WorkloadSpec
from skep.model.stacks.delivery import Delivery
from skep.model.state import Deploy, Revision
from skep.model.suggest import SiteKind
from skep.model.text_cache import Results, keep
from skep.ports import Store, Versioned
from skep.specs.canonical import is_same
from skep.specs.hidden_values import HiddenValues
from skep.store.documents import (
    Pause,
    RecordRevisions,
    SpecDocument,
    StackOwner,
    decode,
    decode_spec,
    encode,
    freed_path,
    home_path,
    is_readable,
    is_unknown,
    readable,
    record_path,
    spec_of,
    spec_path,
)

D = TypeVar("D", SpecDocument, SpecDocument | None)


class OtherGenerationError(ConflictError):
    """The object is not at the expected generation."""


DECODED_AT_ONCE = 100
"""Documents that a start decodes before it yields to the event loop, so that a leader can renew its lease."""

LIVES_MAX = 100
"""Maximum UIDs remembered of predecessors that are still being deleted. Members of older ones are unmanaged."""


@dataclass(frozen=True, slots=True)
class Author:
    """The author of a change, its wall-clock time, and an optional reason.

    `spec_ms` is set if the change only carries out an earlier request with this time, as a stack's deploy does.
    `person` is as in `Caller`.
    """

    who: str
    when_s: float
    why: str = ""
    spec_ms: int | None = None
    person: str = ""

    def revision(self, generation: int, spec: bytes, deploy: Deploy | None = None) -> Revision:
        """The history's entry for this change."""
        return Revision(generation, self.who, self.when_s, spec, why=self.why, deploy=deploy, person=self.person)


class SpecCatalog:
    """The stored specs. Each keeps `history` revisions of its template (W48)."""

    def __init__(self, store: Store, history: int) -> None:
        self._store = store
        self._history = history
        self._decoded: dict[str, tuple[int, SpecDocument]] = {}
        self._kept: dict[str, Sequence[Results]] = {}
        self._listings: dict[str, tuple[Sequence[Versioned], tuple[SpecDocument, ...]]] = {}
        self._locks: WeakValueDictionary[Key, asyncio.Lock] = WeakValueDictionary()
        self._index = WorkloadIndex()
        self._is_only_writer = False
        self._seen_ms = 0
        self.listeners: list[Callable[[Key, SpecDocument | None], None]] = []
        """Called with each version of a spec when it is first read or written, and with None when it is gone."""
        self.site: Callable[[], SiteKind] = lambda: SiteKind.PLAIN
        """Returns the way in which this site gets its stacks. Advice depends on it."""

    def site_of(self, stack: SpecDocument | None) -> SiteKind:
        """The way in which a stored or new stack is deployed. An installation may have stacks from other files."""
        return SiteKind.PLAIN if stack and not stack.delivery else self.site()

    async def get(self, key: Key) -> SpecDocument | None:
        stored = await self._store.get(spec_path(key))
        return self._document(stored) if stored else None

    async def require(self, key: Key, *, to_delete: bool = False) -> SpecDocument:
        document = await self.get(key)
        if document is None:
            raise await self._not_found(key, to_delete=to_delete)
        return document

    async def _not_found(self, key: Key, *, to_delete: bool = False) -> NotFoundError:
        """Build the error for a missing key. It suggests an object of another kind with this name, or else a similar
        name.
        """
        keys = [document.key for document in await self.list()]
        hint = next((f"; did you mean the {other.kind} {other.name}?" for other in keys if other.name == key.name), "")
        hint = hint or did_you_mean(key.name, (other.name for other in keys if other.kind is key.kind))
        if key.kind is Kind.STACK and to_delete:
            hint = hint or "; it may be removed already: see `skep stack ls`"
        elif key.kind is Kind.STACK and not hint:
            hint = f"; if Docker deployed it, take it over with `skep stack deploy -c FILE {key.name} --adopt`"
        return NotFoundError(f"there is no {key.kind} {key.name}{hint}")

    async def require_readable(self, key: Key) -> SpecDocument:
        """Like `require`, but raises RefusedError if the spec is unreadable."""
        document = await self.require(key)
        if document.fault:
            raise RefusedError(f"{key}: {document.fault}")
        return document

    async def list(self, kind: Kind | None = None) -> tuple[SpecDocument, ...]:
        """Return the specs, sorted by key. Cached until the next write, since every reconcile calls this."""
        prefix = f"spec/{kind}/" if kind else "spec/"
        listed = await self._store.list(prefix)
        known = self._listings.get(prefix)
        if known is None or known[0] is not listed:
            known = (listed, tuple(map(self._document, listed)))
            self._listings[prefix] = known
        return known[1]

    async def load(self) -> tuple[SpecDocument, ...]:
        """Like `list`, but yields to the event loop while it decodes. For the first listing."""
        for number, stored in enumerate(await self._store.list("spec/"), 1):
            await _parse(_texts_of(self._document(stored)))
            if number % DECODED_AT_ONCE == 0:
                await asyncio.sleep(0)
        return await self.list()

    async def take_over(self) -> tuple[SpecDocument, ...]:
        """Return all specs. Only this catalog writes them from now on, so its index needs no further listing."""
        documents = await self.load()
        self._is_only_writer = True
        return documents

    async def workloads_with(self, terms: Iterable[str]) -> Sequence[SpecDocument]:
        """Return the workloads that may have any of the terms of `workload_index.py`, sorted by key."""
        if not self._is_only_writer:
            await self.list(Kind.WORKLOAD)
        return [document for key in self._index.find(terms) if (document := await self.get(key))]

    async def for_reconcile(self, key: Key) -> tuple[SpecDocument | None, tuple[SpecDocument, ...]]:
        """Return the key's spec and the specs that it can depend on. Raises RefusedError if its own is unreadable.

        A workload depends only on groups and on deleted workloads with its mounts, so its reconcile costs the same
        however many workloads exist.
        """
        world = await self.list(Kind.GROUP if key.kind is Kind.WORKLOAD else None)
        document = await self.get(key) if key.kind is Kind.WORKLOAD else next((d for d in world if d.key == key), None)
        if document is not None and document.fault:
            raise RefusedError(document.fault)
        spec = spec_of(document.spec) if document and not document.removed else None
        if isinstance(spec, WorkloadSpec) and (terms := deleted_terms(spec)):
            world += tuple(other for other in await self.workloads_with(terms) if other.removed and not other.fault)
        return document, world

    def _document(self, stored: Versioned) -> SpecDocument:
        """Return the stored value as a document, which is decoded and indexed once for each version.

        Its specs stay parsed for as long as it has them.
        """
        known = self._decoded.get(stored.key)
        if known is None or known[0] != stored.version:
            key = Key.parse(stored.key.removeprefix("spec/"))
            document = decode_spec(key, stored.value)
            known = (stored.version, document)
            self._decoded[stored.key] = known
            self._kept[stored.key] = tuple(map(keep, _texts_of(document)))
            self._index.put(document)
            self._tell(key, document)
        return known[1]

    def hidden_values(self, key: Key) -> HiddenValues:
        """Return the hidden values of the object's kept revisions, and of its stack's, as they were last read."""
        _, document = self._decoded.get(spec_path(key), (0, None))
        if document is None:
            return HiddenValues()
        own = hidden_in(*_texts_of(document))
        return own | self.hidden_values(Key(Kind.STACK, document.owner.stack)) if document.owner else own

    def _drop(self, key: Key) -> None:
        self._decoded.pop(spec_path(key), None)
        self._kept.pop(spec_path(key), None)
        self._index.remove(key)
        self._tell(key, None)

    def _tell(self, key: Key, document: SpecDocument | None) -> None:
        for listener in self.listeners:
            listener(key, document)

    async def write(
        self,
        key: Key,
        spec: bytes,
        author: Author,
        *,
        uid: str,
        adopt: bool = False,
        again: bool = False,
        resolve: bool = False,
        only: int | None = None,
        owner: StackOwner | None = None,
        deploy: Deploy | None = None,
        outside: Revision | None = None,
        restart: bool = False,
        rerun: bool = False,
        stopped: Stop | None = None,
        delivery: Delivery | None = None,
        term: int | None = None,
    ) -> SpecDocument:
        """Store a spec as the next generation. A new object gets `uid`; a freed one keeps its UID and members.

        An unchanged spec is stored only with `again` or `resolve`. Raises OtherGenerationError unless the key is at
        generation `only`. Calls for one key are serialised, so they do not conflict with each other.
        A workload keeps its `owner` until it is freed. Users' requests have no `term`.
        `outside` is another tool's deploy of a stack. It enters the history first, unless its generation is taken.
        `restart` makes the generation replace all replicas, and `rerun` also those that have completed.
        `stopped` applies unless the object is stopped already.
        A stack keeps its last `delivery` until it is deleted or freed.
        """
        _parsed = await _parse([spec])  # the reference keeps a large spec parsed until this returns
        async with self._lock(key):
            stored = await self._store.get(spec_path(key))
            current = self._document(stored) if stored else None
            if only is not None:
                require_generation(key, current, only)
            before = await self._with_identity(current or await self._freed(key))
            if before and current and not (again or resolve) and is_unchanged(before, spec, adopt):
                return before
            if before and outside and outside.generation == before.generation + 1:
                before = with_revision(before, outside)
            document = next_document(key, spec, before, uid=uid, adopt=adopt, resolve=resolve)
            revision = author.revision(document.generation, spec, deploy)
            history = await self.extended_history(before, revision)
            owner = owner or (current.owner if current else None)
            document = replace(document, history=history, owner=owner, spec_ms=self._next_ms(before, author))
            restarted = (
                Restarted(document.generation, document.spec_ms, rerun) if restart or rerun else document.restarted
            )
            document = replace(document, restarted=restarted, stopped=document.stopped or stopped)
            last_delivery = current.delivery if current and not current.removed else None
            document = replace(document, delivery=delivery or last_delivery)
            await self._drop_home(key)  # a crash may have left it
            value = encode(document)
            self._index.add(document)  # a write without a response may still succeed
            version = await self._store.put(spec_path(key), value, version=stored.version if stored else 0, term=term)
            self._document(Versioned(spec_path(key), value, version))
            if stored is None and before is not None:
                await self._store.delete(freed_path(key))
            return document

    def _next_ms(self, before: SpecDocument | None, author: Author) -> int:
        """Return the time of a new generation. Members carry it, which reveals a store that went back in time.

        A user's request is later than the previous one and than all members, even if the clock was set back.
        """
        before_ms = before.spec_ms if before else 0
        if author.spec_ms is not None:
            return max(before_ms, author.spec_ms)
        self._seen_ms = max(int(author.when_s * 1000), before_ms + 1, self._seen_ms + 1)
        return self._seen_ms

    def note_time(self, spec_ms: int) -> None:
        """Note the time that a member carries, so that the next request counts as newer."""
        self._seen_ms = max(self._seen_ms, spec_ms)

    async def set_time(self, before: SpecDocument, spec_ms: int, term: int) -> None:
        """Give the spec the time of members that are newer but match it. Raises like `undo`."""
        await self._replace(before, replace(before, spec_ms=spec_ms), term)

    def _lock(self, key: Key) -> asyncio.Lock:
        return self._locks.setdefault(key, asyncio.Lock())

    async def _drop_home(self, key: Key) -> None:
        """Forget which server manages a group's machines (its *home*), if the group has no spec."""
        if key.kind is Kind.GROUP and await self._store.get(home_path(key)) and await self.get(key) is None:
            await self._store.delete(home_path(key))

    async def before(self, key: Key) -> SpecDocument | None:
        """Return the key's current document, or the one it had when it was freed."""
        return await self.get(key) or await self._freed(key)

    async def _freed(self, key: Key) -> SpecDocument | None:
        stored = await self._store.get(freed_path(key))
        return decode_spec(key, stored.value) if stored else None

    async def free(self, document: SpecDocument) -> bool:
        """Move a spec to the freed specs, which remember who owns the members. False after a concurrent change."""
        stored = await self._store.get(spec_path(document.key))
        if stored is None or self._document(stored) != document:
            return False
        await self._store.put(freed_path(document.key), stored.value)
        try:
            await self._store.delete(stored.key, version=stored.version)
        except ConflictError:
            return False
        self._drop(document.key)
        await self._drop_home(document.key)
        return True

    async def mark_removed(
        self, key: Key, author: Author, *, again: bool = False, leave: bool = False, term: int | None = None
    ) -> SpecDocument:
        """Mark the object for deletion. The document stays until its last member is removed.

        A repeated deletion creates a new generation only with `again`, or if it adds `leave`.
        """
        async with self._lock(key):
            return await self._mark_removed(key, author, again, leave, term)

    async def _mark_removed(self, key: Key, author: Author, again: bool, leave: bool, term: int | None) -> SpecDocument:
        stored = await self._store.get(spec_path(key))
        if stored is None:
            raise await self._not_found(key)
        before = await self._with_identity(self._document(stored))
        leave = leave or before.leave
        if before.removed and not again and not before.fault and leave == before.leave:
            return before
        if is_unknown(before):
            raise RefusedError(
                f"cannot delete {key}, because the plugins of its machines are unknown: {before.fault}. To leave the "
                f"machines running instead, use `skep group free {key.name}`"
            )
        generation = before.generation + 1
        revision = replace(author.revision(generation, before.spec), removed=True)
        history = await self.extended_history(before, revision)
        document = replace(before, generation=generation, removed=True, history=history, fault="", leave=leave)
        document = replace(document, spec_ms=self._next_ms(before, author))
        await self._store.put(spec_path(key), encode(document), version=stored.version, term=term)
        return document

    async def undo(
        self, before: SpecDocument, spec: bytes, author: Author, term: int, deploy: Deploy | None = None
    ) -> SpecDocument:
        """Store an automatic rollback as a new generation.

        Raises ConflictError if the document is no longer `before`, and StaleTermError if `term` has ended.
        """
        revision = replace(author.revision(before.generation + 1, spec, deploy), automatic=True)
        history = await self.extended_history(before, revision)
        after = replace(before, generation=revision.generation, spec=spec, history=history, resolve=0)
        await self._replace(before, after, term)
        return after

    async def set_paused(self, before: SpecDocument, paused: Pause | None, term: int | None = None) -> None:
        """Set or clear the pause, without a new generation. Raises like `undo`. Users' requests have no `term`."""
        await self._replace(before, replace(before, paused=paused), term)

    async def change_stop(
        self, key: Key, step: Callable[[Stop | None], Stop | None], term: int | None = None
    ) -> SpecDocument:
        """Replace the object's stop with the result of `step`, without a new generation. Raises like `undo`."""
        async with self._lock(key):
            before = await self.require_readable(key)
            after = replace(before, stopped=step(before.stopped))
            if after.stopped != before.stopped:
                await self._replace(before, after, term)
            return after

    async def change_delivery(self, key: Key, step: Callable[[SpecDocument], Delivery]) -> None:
        """Replace a stack's delivery with the result of `step`, without a new generation. Raises like `undo`."""
        async with self._lock(key):
            before = await self.require_readable(key)
            if (delivery := step(before)) != before.delivery:
                await self._replace(before, replace(before, delivery=delivery), None)

    async def set_deploy(self, before: SpecDocument, deploy: Deploy, term: int) -> SpecDocument:
        """Update the deploy of the newest revision. Raises like `undo`."""
        after = replace(before, history=(replace(before.history[0], deploy=deploy), *before.history[1:]))
        async with self._lock(before.key):
            await self._replace(before, after, term)
        return after

    async def _replace(self, before: SpecDocument, after: SpecDocument, term: int | None) -> None:
        """Store `after`. Raises ConflictError unless the stored document is still `before`."""
        stored = await self._store.get(spec_path(before.key))
        if stored is None or self._document(stored) != before:
            raise ConflictError(f"{before.key} was changed by another request")
        self._index.add(after)
        await self._store.put(stored.key, encode(after), version=stored.version, term=term)

    async def forget(self, key: Key, generation: int) -> bool:
        """Delete the spec. Returns False instead if a newer generation exists."""
        stored = await self._store.get(spec_path(key))
        if stored is None:
            return True
        if self._document(stored).generation != generation:
            return False
        await self._store.delete(freed_path(key))
        await self._store.delete(spec_path(key), version=stored.version)
        self._drop(key)
        await self._drop_home(key)
        return True

    async def _with_identity(self, before: D) -> D:
        """Fill in the generation and UID of an unreadable document from its record."""
        if before is None or not before.fault:
            return before
        followed = await self._followed(before.key)
        generation = max(before.generation, followed.observed_generation)
        return replace(before, generation=generation, uid=before.uid or followed.made_for)

    async def _followed(self, key: Key) -> RecordRevisions:
        """Read the generations and the UID that the key's record notes. Empty if it is missing or unreadable."""
        stored = await self._store.get(record_path(key))
        try:
            return decode(RecordRevisions, stored.value) if stored else RecordRevisions()
        except RefusedError:
            return RecordRevisions()

    async def extended_history(self, before: SpecDocument | None, revision: Revision) -> tuple[Revision, ...]:
        """Return the revisions that are kept once `revision` is added."""
        _parsed = await _parse([revision.spec])  # the reference keeps a large spec parsed until this returns
        if before is None:
            return (revision,)
        followed = await self._followed(before.key)
        return kept((revision, *readable(before.history)), self._history, (followed.settled, followed.begun))


async def _parse(texts: Iterable[bytes]) -> Sequence[Results]:
    """Parse the large specs on a thread. They stay parsed for as long as the caller keeps the result."""
    large = [text for text in texts if len(text) >= LARGE_BYTES]
    results = tuple(map(keep, large))
    await compute_off_loop(large, lambda: [*map(is_readable, large)])
    return results


def _texts_of(document: SpecDocument) -> set[bytes]:
    """The specs in a document. They include all that its members still run."""
    paused = (document.paused.begun, document.paused.settled) if document.paused else ()
    return {document.spec, *paused, *(revision.spec for revision in document.history)}


def require_generation(key: Key, document: SpecDocument | None, wanted: int) -> None:
    """Raise OtherGenerationError unless the key is at this generation. 0 means that it must not exist."""
    if document is None or (document.removed and not wanted):
        if wanted:
            raise OtherGenerationError(
                f"{key} does not exist; generation {wanted} was expected, so nothing was changed"
            )
        return
    if document.generation != wanted:
        last = document.history[0] if document.history else None
        by = f", last changed {attribution(last.sender, last.why)}" if last else ""
        asked = f"generation {wanted} was expected" if wanted else "generation 0 requires that it does not exist"
        raise OtherGenerationError(f"{key} is at generation {document.generation}{by}; {asked}, so nothing was changed")


def is_unchanged(before: SpecDocument, spec: bytes, adopt: bool) -> bool:
    """Whether applying `spec` would change nothing. Omitting `adopt` is not a change."""
    return not before.removed and not before.fault and is_same(before.spec, spec) and (before.adopt or not adopt)


def with_revision(document: SpecDocument, revision: Revision) -> SpecDocument:
    """Return the document with `revision` as its newest generation."""
    return replace(document, generation=revision.generation, spec=revision.spec, history=(revision, *document.history))


def next_document(
    key: Key, spec: bytes, before: SpecDocument | None, *, uid: str, adopt: bool, resolve: bool
) -> SpecDocument:
    """Build the next generation of a document, for an apply or its dry run. The history is not extended."""
    if before is None:
        before = SpecDocument(key, "", 0, False, b"", ())
    elif before.removed:
        # The name starts over with a new UID. The old one is remembered, so that its members are removed first (W22).
        lives = (before.uid, *before.lives)[:LIVES_MAX]
        before = replace(before, uid="", paused=None, stopped=None, restarted=None, lives=lives)
    generation = before.generation + 1
    return SpecDocument(
        key=key,
        uid=before.uid or uid,
        generation=generation,
        removed=False,
        spec=spec,
        history=before.history,
        adopt=adopt,
        lives=before.lives,
        # An automatic pause belongs to the failed rollout, and ends with it.
        paused=None if before.paused and before.paused.automatic else before.paused,
        resolve=generation if resolve else before.resolve,
        spec_ms=before.spec_ms,
        stopped=before.stopped,
        restarted=before.restarted,
    )
