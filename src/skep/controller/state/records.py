"""Reads and writes records. A record is the reconciler's state for a spec: conditions, ledger and pinned image.

Each write is a compare-and-set under the leader's term.
"""

import asyncio
from collections.abc import Callable, Collection
from contextlib import suppress
from dataclasses import dataclass, field, replace

import msgspec

from skep.controller.state import ledger
from skep.controller.state.specs import DECODED_AT_ONCE, SpecCatalog
from skep.model.errors import ConflictError, RefusedError, UnavailableError
from skep.model.spec import Key, Kind
from skep.model.state import Ledger, Phase, Record
from skep.planner.restarts import RESTART_CAP_S
from skep.ports import Clock, Store
from skep.store.documents import decode_record, encode_record, record_path, salvaged_record
from skep.system.logs import log

RESTORED_PATH = "restored"
"""Marker written by a restore (`store/backup.py`), or by a leader that has seen its store go back in time.

The next start fills it with the keys and generations whose specs may be older than their members.
"""


@dataclass(slots=True)
class _PhaseBatch:
    """Phases stored in one write by the first action that asked. `error` is set if the write failed."""

    phases: dict[str, Phase] = field(default_factory=dict)
    over: asyncio.Event = field(default_factory=asyncio.Event)
    error: BaseException | None = None


class RecordRepository:
    """The stored records. Only the leader writes them, so they can be cached.

    After a write conflict, the cached record is dropped and the reconcile is retried. `changed` is called with the key
    of each written record.
    """

    def __init__(
        self, store: Store, clock: Clock, term: int, changed: Callable[[Key], None] = lambda key: None
    ) -> None:
        self._store = store
        self._clock = clock
        self.term = term
        self._changed = changed
        self._cache: dict[Key, tuple[Record, int]] = {}
        self._made_in: dict[Key, str] = {}
        self._locks: dict[Key, asyncio.Lock] = {}
        self._batches: dict[Key, _PhaseBatch] = {}
        self._restored: dict[str, int] = {}

    async def read(self, key: Key) -> Record:
        """Return the key's record, or an empty one if none is stored."""
        if key not in self._cache:
            self._keep(*await self._stored(key))
        return self._cache[key][0]

    def _keep(self, record: Record, version: int) -> None:
        self._cache[record.key] = (record, version)
        self._made_in[record.key] = record.made_in

    def made_in(self, key: Key) -> str:
        """Return the cluster of the key's members, or "" if it has none or the record was never read."""
        return self._made_in.get(key, "")

    def known(self) -> list[Record]:
        """Return the records that were read or written in this term."""
        return [record for record, _ in self._cache.values()]

    async def peek(self, key: Key) -> Record:
        """Read without caching, since users may ask for keys that never exist. Salvages an unreadable record."""
        known = self._cache.get(key)
        if known is not None:
            return known[0]
        try:
            return (await self._stored(key))[0]
        except RefusedError:
            return await self._salvaged(key)

    async def _salvaged(self, key: Key) -> Record:
        stored = await self._store.get(record_path(key))
        mono_s = self._clock.monotonic_s()
        wall_s = self._clock.wall_s()
        return salvaged_record(key, stored.value if stored else b"", mono_s, wall_s, RESTART_CAP_S)

    async def _stored(self, key: Key) -> tuple[Record, int]:
        stored = await self._store.get(record_path(key))
        if stored is None:
            return Record(key), 0
        mono_s = self._clock.monotonic_s()
        wall_s = self._clock.wall_s()
        return decode_record(stored.value, mono_s, wall_s, RESTART_CAP_S), stored.version

    async def reset_unreadable(self, key: Key) -> None:
        """Replace an unreadable record with the parts that can be salvaged."""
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
        """Return the keys that have a record, in byte order."""
        return tuple(Key.parse(s.key.removeprefix("record/")) for s in await self._store.list("record/"))

    async def recall(self, known: Collection[Key]) -> None:
        """Load the records at startup, so that every object's cluster is known before the first reconcile.

        Erases records without a spec, which a crash after a free can leave. After a restore, drops the actions that
        were in flight at the time of the backup.
        """
        restored = await self._store.get(RESTORED_PATH)
        marker = msgspec.json.decode(restored.value, type=int | dict[str, int]) if restored else {}
        is_restored = isinstance(marker, int)  # a restore writes a number, and this start replaces it with the keys
        self._restored = {} if isinstance(marker, int) else marker
        for number, key in enumerate(await self.keys(), 1):
            if number % DECODED_AT_ONCE == 0:
                await asyncio.sleep(0)
            if key not in known:
                await self.erase(key)
                continue
            try:
                record = await self.read(key)
                if is_restored:
                    await self._put(replace(record, ledger=at_rest(record.ledger)))
                    self._restored[str(key)] = record.observed_generation
            except (RefusedError, msgspec.MsgspecError) as error:  # affects only this key
                log.warning("a record can't be read", key=str(key), error=str(error))
        if is_restored:
            # A stack's deploy may be pending in the backup, although later ones have replaced it since.
            stacks = await SpecCatalog(self._store, history=0).list(Kind.STACK)
            self._restored |= {str(stack.key): stack.generation for stack in stacks}
            await self._write_restored()

    async def is_just_restored(self) -> bool:
        """Whether no term has run on the store since it was restored from a backup. Ask this before `recall`."""
        restored = await self._store.get(RESTORED_PATH)
        return restored is not None and isinstance(msgspec.json.decode(restored.value), int)

    async def is_restored(self, key: Key, generation: int) -> bool:
        """Whether this generation came from a backup, so that the members may be newer."""
        if self._restored.get(str(key), generation) != generation:
            await self.confirm(key)
        return str(key) in self._restored

    async def confirm(self, key: Key) -> None:
        """Clear the key's restore marker: it matches the backup, or has a newer generation."""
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
        """Store the phase that an action is about to attempt. After StaleTermError, the action must stop.

        Writes even an unchanged phase, since only the store can verify the term. Concurrent calls for one key share a
        write.
        """
        waiting = self._batches.get(key)
        if waiting is None:
            await self._write_batch(key, request, phase)
            return
        waiting.phases[request] = phase
        await waiting.over.wait()
        if waiting.error is not None:
            raise waiting.error

    async def _write_batch(self, key: Key, request: str, phase: Phase) -> None:
        """Yield so that other actions can join the batch, then write it."""
        batch = _PhaseBatch({request: phase})
        self._batches[key] = batch
        try:
            await asyncio.sleep(0)
            async with self._locks.setdefault(key, asyncio.Lock()):
                record = await self.read(key)
                del self._batches[key]
                await self._put(replace(record, ledger=ledger.advance(record.ledger, batch.phases)))
        except asyncio.CancelledError:
            batch.error = UnavailableError(f"the record of {key} was not written: skep is stopping")
            raise
        except BaseException as error:
            batch.error = error
            raise
        finally:
            if self._batches.get(key) is batch:
                del self._batches[key]
            batch.over.set()

    async def _put(self, record: Record) -> None:
        version = self._cache[record.key][1]
        value = encode_record(record, self._clock.monotonic_s(), self._clock.wall_s())
        try:
            version = await self._store.put(record_path(record.key), value, version=version, term=self.term)
        except BaseException:
            self._cache.pop(record.key, None)  # the stored version is unknown now, so the next read fetches it
            raise
        self._keep(record, version)
        self._changed(record.key)

    async def erase(self, key: Key) -> None:
        """Delete the record from the store and the cache."""
        await self._store.delete(record_path(key), term=self.term)
        self.forget(key)

    async def erase_freed(self, key: Key) -> None:
        """Erase the record of a freed key, unless actions are still in flight."""
        async with self._locks.setdefault(key, asyncio.Lock()):
            with suppress(RefusedError):  # written by a newer skep; the key's last reconcile erases it
                if not (await self.peek(key)).ledger.entries:
                    await self.erase(key)

    def forget(self, key: Key) -> None:
        """Drop the key from memory. The store is not changed."""
        self._cache.pop(key, None)
        self._made_in.pop(key, None)
        self._locks.pop(key, None)


def at_rest(ledger: Ledger) -> Ledger:
    """Return the ledger with only its lasting facts: the applied template, completions and exits."""
    return Ledger(
        applied=ledger.applied, completed=ledger.completed, completed_of=ledger.completed_of, ended=ledger.ended
    )


def _with_phases(ledger: Ledger, stored: Ledger) -> Ledger:
    """Return `ledger` with the phases that its running actions have stored meanwhile."""
    reached = {e.request: e.phase for e in stored.entries if e.phase is not Phase.AWAITED}
    entries = tuple(
        e if e.phase is Phase.AWAITED else replace(e, phase=reached.get(e.request, e.phase)) for e in ledger.entries
    )
    return replace(ledger, entries=entries)
