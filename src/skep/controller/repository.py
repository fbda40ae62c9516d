"""Stored specs, records and events."""

import asyncio
from bisect import bisect_left
from collections import deque
from collections.abc import Callable, Collection, Sequence
from contextlib import suppress
from dataclasses import dataclass, field, replace
from itertools import islice
from typing import TypeVar
from weakref import WeakValueDictionary

import msgspec
import structlog

from skep.controller import ledger
from skep.controller.revisions import kept
from skep.model.errors import ConflictError, NotFoundError, RefusedError, SkepError, UnavailableError, shortened
from skep.model.spec import Key, Kind
from skep.model.state import Event, Ledger, Phase, Record, Revision
from skep.planner.restarts import RESTART_CAP_S
from skep.ports import Clock, Store, Versioned
from skep.specs.canonical import is_same
from skep.store.documents import (
    Followed,
    Pause,
    SpecDocument,
    decode,
    decode_record,
    decode_spec,
    encode,
    encode_record,
    event_path,
    freed_path,
    is_unknown,
    readable,
    record_path,
    salvaged_record,
    spec_path,
)

# --- The accepted specs: reading them, and writing them with compare-and-set.

D = TypeVar("D", SpecDocument, SpecDocument | None)


class OtherGenerationError(ConflictError):
    """A key is not at the generation that was asked for."""


LIVES_MAX = 100
"""So many lives of a name are known as ours while their removal is not over; members of others are left alone."""


@dataclass(frozen=True, slots=True)
class Author:
    """Who asks, when (wall time) and why: empty where he did not say."""

    who: str
    when_s: float
    why: str = ""


def found(world: Sequence[SpecDocument], key: Key) -> SpecDocument | None:
    """The document of `key` in a listing of the catalog's, which is in order, for who acts on what it says.

    RefusedError where that can't be read.
    """
    place = bisect_left(world, str(key), key=lambda document: str(document.key))
    document = world[place] if place < len(world) and world[place].key == key else None
    if document is not None and document.fault:
        raise RefusedError(document.fault)
    return document


class Catalog:
    """`history` revisions of templates are kept of each spec (semantics.md W48, control/retention.py)."""

    def __init__(self, store: Store, history: int) -> None:
        self._store, self._history = store, history
        self._decoded: dict[str, tuple[int, SpecDocument]] = {}
        self._listings: dict[str, tuple[Sequence[Versioned], tuple[SpecDocument, ...]]] = {}
        self._turns: WeakValueDictionary[Key, asyncio.Lock] = WeakValueDictionary()

    async def get(self, key: Key) -> SpecDocument | None:
        stored = await self._store.get(spec_path(key))
        return self._document(stored) if stored else None

    async def require(self, key: Key) -> SpecDocument:
        document = await self.get(key)
        if document is None:
            raise NotFoundError(f"there is no {key.kind} {key.name}")
        return document

    async def sound(self, key: Key) -> SpecDocument:
        """The same for those who go on from what it says; RefusedError where that can't be read."""
        document = await self.require(key)
        if document.fault:
            raise RefusedError(f"{key}: {document.fault}")
        return document

    async def list(self, kind: Kind | None = None) -> tuple[SpecDocument, ...]:
        """In order of the keys' texts. The same object until one of them is written: every turn asks for it."""
        prefix = f"spec/{kind}/" if kind else "spec/"
        listed = await self._store.list(prefix)
        known = self._listings.get(prefix)
        if known is None or known[0] is not listed:
            known = self._listings[prefix] = (listed, tuple(map(self._document, listed)))
        return known[1]

    def _document(self, stored: Versioned) -> SpecDocument:
        """Decoded once for each version."""
        known = self._decoded.get(stored.key)
        if known is None or known[0] != stored.version:
            key = Key.parse(stored.key.removeprefix("spec/"))
            known = self._decoded[stored.key] = (stored.version, decode_spec(key, stored.value))
        return known[1]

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
    ) -> SpecDocument:
        """Accept a spec: generation + 1, or 1 under a new `uid`. The same as now is none, unless wanted `again` or its
        image is to be resolved again. OtherGenerationError: the key is not at the generation `only`.

        A key that was freed goes on where it was, so that its members are its own again. Who asks for the same key
        meanwhile is next: ConflictError comes from other processes alone.
        """
        turn = self._turns.setdefault(key, asyncio.Lock())
        async with turn:
            if only is not None:
                require_generation(key, await self.get(key), only)
            return await self._written(key, spec, author, uid, adopt=adopt, again=again or resolve, resolve=resolve)

    async def _written(
        self, key: Key, spec: bytes, author: Author, uid: str, *, adopt: bool, again: bool, resolve: bool
    ) -> SpecDocument:
        stored = await self._store.get(spec_path(key))
        before = await self._completed(self._document(stored) if stored else await self._freed(key))
        if before is not None and stored is not None and not again and is_wanted(before, spec, adopt):
            return before
        generation = before.generation + 1 if before else 1
        revision = Revision(generation, author.who, author.when_s, spec, why=author.why)
        document = SpecDocument(
            key=key,
            uid=(before.uid if before and not before.removed else "") or uid,
            generation=generation,
            removed=False,
            spec=spec,
            history=await self._extended(before, revision),
            adopt=adopt,
            lives=lives_after(before),
            paused=lasting_pause(before),
            resolve=generation if resolve else before.resolve if before else 0,
        )
        await self._store.put(spec_path(key), encode(document), version=stored.version if stored else 0)
        if stored is None and before is not None:
            await self._store.delete(freed_path(key))
        return document

    async def before(self, key: Key) -> SpecDocument | None:
        """What the next write of the key goes on from: its spec, or the one under which it was freed."""
        return await self.get(key) or await self._freed(key)

    async def _freed(self, key: Key) -> SpecDocument | None:
        stored = await self._store.get(freed_path(key))
        return decode_spec(key, stored.value) if stored else None

    async def free(self, document: SpecDocument) -> bool:
        """Drop a spec whose members shall stay, and remember whose they are; False if it was changed meanwhile."""
        stored = await self._store.get(spec_path(document.key))
        if stored is None or self._document(stored) != document:
            return False
        await self._store.put(freed_path(document.key), stored.value)
        try:
            await self._store.delete(stored.key, version=stored.version)
        except ConflictError:
            return False
        self._decoded.pop(stored.key, None)
        return True

    async def mark_removed(self, key: Key, author: Author, *, again: bool = False) -> SpecDocument:
        """Ask that nothing of the key be left. The document goes when its last member has.

        What was asked for already is no new generation, unless it is wanted `again`.
        """
        stored = await self._store.get(spec_path(key))
        if stored is None:
            raise NotFoundError(f"there is no {key.kind} {key.name}")
        before = await self._completed(self._document(stored))
        if before.removed and not again and not before.fault:
            return before
        if is_unknown(before):
            raise RefusedError(
                f"cannot delete {key}, because the plugins of its machines are unknown: {before.fault}. To leave the "
                f"machines running instead, use `skep group free {key.name}`"
            )
        generation = before.generation + 1
        revision = Revision(generation, author.who, author.when_s, before.spec, removed=True, why=author.why)
        history = await self._extended(before, revision)
        document = replace(before, generation=generation, removed=True, history=history, fault="")
        await self._store.put(spec_path(key), encode(document), version=stored.version)
        return document

    async def undo(self, before: SpecDocument, spec: bytes, author: Author, term: int) -> SpecDocument:
        """Go back by ourselves: a generation of its own, marked as automatic. ConflictError: it is not as `before`;
        StaleTermError: `term` is over, and so is what was seen under it."""
        revision = Revision(before.generation + 1, author.who, author.when_s, spec, why=author.why, automatic=True)
        history = await self._extended(before, revision)
        after = replace(before, generation=revision.generation, spec=spec, history=history, resolve=0)
        await self._replace(before, after, term)
        return after

    async def set_paused(self, before: SpecDocument, paused: Pause | None, term: int | None = None) -> None:
        """Neither a generation nor a revision: what is wanted stays the same. Errors as of `undo`; what people ask for
        is of no term."""
        await self._replace(before, replace(before, paused=paused), term)

    async def _replace(self, before: SpecDocument, after: SpecDocument, term: int | None) -> None:
        stored = await self._store.get(spec_path(before.key))
        if stored is None or self._document(stored) != before:
            raise ConflictError(f"{before.key} was changed by another request")
        await self._store.put(stored.key, encode(after), version=stored.version, term=term)

    async def forget(self, key: Key, generation: int) -> bool:
        """Drop the spec, unless a newer generation was accepted meanwhile; False when it was."""
        stored = await self._store.get(spec_path(key))
        if stored is None:
            return True
        if self._document(stored).generation != generation:
            return False
        self._decoded.pop(stored.key, None)
        await self._store.delete(freed_path(key))
        await self._store.delete(spec_path(key), version=stored.version)
        return True

    async def _completed(self, before: D) -> D:
        """What a document that can't be read does not tell of the life of its key, the record may: whose members are
        there."""
        if before is None or not before.fault:
            return before
        followed = await self._followed(before.key)
        generation = max(before.generation, followed.observed_generation)
        return replace(before, generation=generation, uid=before.uid or followed.made_for)

    async def _followed(self, key: Key) -> Followed:
        stored = await self._store.get(record_path(key))
        try:
            return decode(Followed, stored.value) if stored else Followed()
        except RefusedError:
            return Followed()

    async def _extended(self, before: SpecDocument | None, revision: Revision) -> tuple[Revision, ...]:
        if before is None:
            return (revision,)
        followed = await self._followed(before.key)
        return kept((revision, *readable(before.history)), self._history, (followed.settled, followed.begun))


def require_generation(key: Key, document: SpecDocument | None, wanted: int) -> None:
    """OtherGenerationError unless the key is at this generation, or not there for 0."""
    if document is None or (document.removed and not wanted):
        if wanted:
            raise OtherGenerationError(
                f"{key} does not exist; generation {wanted} was expected, so nothing was changed"
            )
        return
    if document.generation != wanted:
        last = document.history[0] if document.history else None
        by = f" by {last.who}" + (f": {last.why}" if last.why else "") if last else ""
        asked = f"generation {wanted} was expected" if wanted else "generation 0 requires that it does not exist"
        raise OtherGenerationError(f"{key} is at generation {document.generation}{by}; {asked}, so nothing was changed")


def is_wanted(before: SpecDocument, spec: bytes, adopt: bool) -> bool:
    """Whether nothing new is asked for. What was adopted once stays so under the same spec."""
    return not before.removed and not before.fault and is_same(before.spec, spec) and (before.adopt or not adopt)


def lasting_pause(before: SpecDocument | None) -> Pause | None:
    """A pause outlives newer specs, but for one that skep made: that was of the roll that failed."""
    pause = before.paused if before and not before.removed else None
    return None if pause is None or pause.automatic else pause


def lives_after(before: SpecDocument | None) -> tuple[str, ...]:
    """W22: what an earlier life of the name has left is known as ours, and goes first."""
    if before is None or not before.removed:
        return before.lives if before else ()
    return (before.uid, *before.lives)[:LIVES_MAX]


# --- Records under the leader's term: read once, written only when they changed, with compare-and-set.

log = structlog.get_logger()

RESTORED_PATH = "restored"
"""There once a backup was restored (adapters/state_backup.py). From the next start on it holds the keys whose specs may
be older than what runs, with their generations."""


@dataclass(slots=True)
class _Together:
    """Phases that are written down with one write, by the action that asked first. `error`: why that failed."""

    phases: dict[str, Phase] = field(default_factory=dict)
    over: asyncio.Event = field(default_factory=asyncio.Event)
    error: BaseException | None = None


class Records:
    """Only the leader writes records, so that what it wrote last is what there is: they are cached.

    A conflict means that this is not so; the cache is dropped and the turn repeated.
    """

    def __init__(
        self, store: Store, clock: Clock, term: int, changed: Callable[[Key], None] = lambda key: None
    ) -> None:
        """`changed` is called with the key of each record that was written. `term` stays as it is."""
        self._store, self._clock, self.term, self._changed = store, clock, term, changed
        self._cache: dict[Key, tuple[Record, int]] = {}
        self._made_in: dict[Key, str] = {}
        self._locks: dict[Key, asyncio.Lock] = {}
        self._together: dict[Key, _Together] = {}
        self._restored: dict[str, int] = {}

    async def read(self, key: Key) -> Record:
        """An empty record where there is none yet."""
        if key not in self._cache:
            self._keep(*await self._stored(key))
        return self._cache[key][0]

    def _keep(self, record: Record, version: int) -> None:
        self._cache[record.key] = (record, version)
        self._made_in[record.key] = record.made_in

    def made_in(self, key: Key) -> str:
        """The cluster that the key's members were made on; empty while there are none, or the record was never read."""
        return self._made_in.get(key, "")

    async def glance(self, key: Key) -> Record:
        """The same for a question, of which nothing is kept: people may ask for names that never come to be.

        Of a record that can't be read as a whole it is what can be told.
        """
        known = self._cache.get(key)
        if known is not None:
            return known[0]
        try:
            return (await self._stored(key))[0]
        except RefusedError:
            return await self._salvaged(key)

    async def _salvaged(self, key: Key) -> Record:
        stored = await self._store.get(record_path(key))
        mono_s, wall_s = self._clock.monotonic_s(), self._clock.wall_s()
        return salvaged_record(key, stored.value if stored else b"", mono_s, wall_s, RESTART_CAP_S)

    async def _stored(self, key: Key) -> tuple[Record, int]:
        stored = await self._store.get(record_path(key))
        if stored is None:
            return Record(key), 0
        mono_s, wall_s = self._clock.monotonic_s(), self._clock.wall_s()
        return decode_record(stored.value, mono_s, wall_s, RESTART_CAP_S), stored.version

    async def mend(self, key: Key) -> None:
        """Keep what can be told of a record that can't be read as a whole: somebody has asked for the key anew."""
        stored = None if key in self._cache else await self._store.get(record_path(key))
        if stored is None:
            return
        try:
            await self.read(key)
        except RefusedError as error:
            log.warning("unreadable record was reset", key=str(key), error=str(error))
            self._keep(await self._salvaged(key), stored.version)
            await self._put(self._cache[key][0])

    async def keys(self) -> tuple[Key, ...]:
        """Those that have a record, in byte order."""
        return tuple(Key.parse(s.key.removeprefix("record/")) for s in await self._store.list("record/"))

    async def recall(self, known: Collection[Key]) -> None:
        """Read the records of the keys that are known: no turn may take members of one for being nowhere.

        The record of a key that was freed while it was acted on goes when that ends; a crash before leaves it. After a
        restore from a backup, what was under way then is long over: it is forgotten, and all is looked at anew.
        """
        restored = await self._store.get(RESTORED_PATH)
        told = msgspec.json.decode(restored.value, type=int | dict[str, int]) if restored else {}
        is_restored = isinstance(told, int)
        self._restored = {} if isinstance(told, int) else told
        for key in await self.keys():
            if key not in known:
                await self.erase(key)
                continue
            try:
                record = await self.read(key)
                if is_restored:
                    await self._put(replace(record, ledger=_at_rest(record.ledger)))
                    self._restored[str(key)] = record.observed_generation
            except (RefusedError, msgspec.MsgspecError) as error:  # only its own turns are in trouble
                log.warning("a record can't be read", key=str(key), error=str(error))
        if is_restored:
            await self._write_restored()

    async def is_restored(self, key: Key, generation: int) -> bool:
        """Whether this generation came from a backup, and what runs may be newer."""
        if self._restored.get(str(key), generation) != generation:
            await self.confirm(key)
        return str(key) in self._restored

    async def confirm(self, key: Key) -> None:
        """The key is as the backup says, or has a newer generation."""
        if self._restored.pop(str(key), None) is not None:
            await self._write_restored()

    async def _write_restored(self) -> None:
        if self._restored:
            before = await self._store.get(RESTORED_PATH)
            value = msgspec.json.encode(self._restored)
            await self._store.put(RESTORED_PATH, value, version=before.version if before else 0, term=self.term)
        else:
            await self._store.delete(RESTORED_PATH, term=self.term)

    async def write(self, record: Record) -> None:
        """Write if anything changed. Phases that actions reached since the record was read are kept."""
        async with self._locks.setdefault(record.key, asyncio.Lock()):
            if record.key not in self._cache:
                raise ConflictError(f"the record of {record.key} changed since it was read")
            before = self._cache[record.key][0]
            merged = replace(record, ledger=_with_phases(record.ledger, before.ledger))
            if merged != before:
                await self._put(merged)

    async def advance(self, key: Key, request: str, phase: Phase) -> None:
        """Write down the phase that an action is about to attempt; StaleTermError forbids the attempt.

        Written even where nothing changes: only the store can tell whether this term still holds. Actions of a key that
        ask at the same moment, or while the record is being written, share the next write.
        """
        waiting = self._together.get(key)
        if waiting is None:
            await self._write_together(key, request, phase)
            return
        waiting.phases[request] = phase
        await waiting.over.wait()
        if waiting.error is not None:
            raise waiting.error

    async def _write_together(self, key: Key, request: str, phase: Phase) -> None:
        """Let all who are about to ask do so, then write for all of them."""
        together = self._together[key] = _Together({request: phase})
        try:
            await asyncio.sleep(0)
            async with self._locks.setdefault(key, asyncio.Lock()):
                record = await self.read(key)
                del self._together[key]
                await self._put(replace(record, ledger=ledger.advance(record.ledger, together.phases)))
        except asyncio.CancelledError:
            together.error = UnavailableError(f"the record of {key} was not written: skep is stopping")
            raise
        except BaseException as error:
            together.error = error
            raise
        finally:
            if self._together.get(key) is together:
                del self._together[key]
            together.over.set()

    async def _put(self, record: Record) -> None:
        version = self._cache[record.key][1]
        value = encode_record(record, self._clock.monotonic_s(), self._clock.wall_s())
        try:
            version = await self._store.put(record_path(record.key), value, version=version, term=self.term)
        except BaseException:
            self._cache.pop(record.key, None)
            raise
        self._keep(record, version)
        self._changed(record.key)

    async def erase(self, key: Key) -> None:
        """Nothing of the key is left to be remembered."""
        await self._store.delete(record_path(key), term=self.term)
        self.forget(key)

    async def let_go(self, key: Key) -> None:
        """The key was freed: nothing of it is remembered, unless something is under way whose end has to be noted."""
        async with self._locks.setdefault(key, asyncio.Lock()):
            with suppress(RefusedError):  # a newer skep wrote it: it is erased when the key's turns end
                if not (await self.glance(key)).ledger.entries:
                    await self.erase(key)

    def forget(self, key: Key) -> None:
        self._cache.pop(key, None)
        self._made_in.pop(key, None)
        self._locks.pop(key, None)


def _at_rest(ledger: Ledger) -> Ledger:
    """What outlives all actions: what was applied, and what has ended for good."""
    return Ledger(
        applied=ledger.applied, completed=ledger.completed, completed_of=ledger.completed_of, ended=ledger.ended
    )


def _with_phases(ledger: Ledger, stored: Ledger) -> Ledger:
    reached = {e.request: e.phase for e in stored.entries if e.phase is not Phase.AWAITED}
    entries = tuple(
        e if e.phase is Phase.AWAITED else replace(e, phase=reached.get(e.request, e.phase)) for e in ledger.entries
    )
    return replace(ledger, entries=entries)


# --- Events: one line for each decision that changed something, kept in the store for people.

MESSAGE_MAX = 16_000
"""Characters of an event."""
BATCH = 100
"""Events that are written side by side: a store writes what comes together as one."""


class Journal:
    """The last `kept` events. They are written with `flush`, at the end of each turn: of one that fails, too."""

    def __init__(self, store: Store, clock: Clock, kept: int) -> None:
        self._store, self._clock, self._kept = store, clock, kept
        self._events: deque[Event] = deque(maxlen=kept)
        self._unwritten: deque[Event] = deque(maxlen=kept)
        self._next = 1
        self._writing = False

    async def load(self) -> None:
        """Take up the numbering where the last controller left it. What can't be read is left out."""
        for stored in (await self._store.list("event/"))[-self._kept :]:
            with suppress(RefusedError):
                self._events.append(decode(Event, stored.value))
            self._next = int(stored.key.removeprefix("event/")) + 1

    def say(self, key: Key | str, reason: str, message: str) -> Event:
        event = Event(self._next, self._clock.wall_s(), str(key), reason, shortened(message, MESSAGE_MAX))
        self._next += 1
        self._events.append(event)
        self._unwritten.append(event)
        return event

    async def flush(self) -> None:
        """Write what was said and forget what is older than the last `kept`; without a store, try at the next turn.

        Whoever comes while another writes leaves the rest to that one.
        """
        if self._writing:
            return
        self._writing = True
        try:
            while batch := list(islice(self._unwritten, BATCH)):
                answers = await asyncio.gather(*map(self._write, batch), return_exceptions=True)
                if error := next((answer for answer in answers if answer is not None), None):
                    raise error
                while self._unwritten and self._unwritten[0].seq <= batch[-1].seq:
                    self._unwritten.popleft()
        except SkepError:
            return
        finally:
            self._writing = False

    async def _write(self, event: Event) -> None:
        """Together with the end of the one that it drives out: the disk is waited for once."""
        old = event.seq - self._kept
        ended = [self._store.delete(event_path(old))] if old > 0 else []
        await asyncio.gather(self._store.put(event_path(event.seq), encode(event)), *ended)

    def since(self, seq: int, key: str = "") -> tuple[Event, ...]:
        """Events after `seq`, oldest first; only those of `key` where one is named."""
        return tuple(e for e in self._events if e.seq > seq and key in ("", e.key))
