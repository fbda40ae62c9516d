"""Keeps a deleted object for a while after a hand-over, if a former leader may still be creating its members.

Names and request IDs refuse such a call only while its member exists. Once the deletion is complete, nothing would
remove a member that appears late.
"""

import asyncio
from collections.abc import Sequence
from contextlib import suppress

from skep.controller.state.records import RecordRepository
from skep.model.errors import UnavailableError
from skep.model.plan import ActionKind
from skep.model.spec import Key, Kind
from skep.model.state import Record
from skep.ports import Clock, Store
from skep.store.documents import SpecDocument

LATE_S = 120.0
"""How long after a hand-over a former leader's call is expected to arrive."""

LATE_PATH = "late/"
"""The store's prefix for the marks of objects that may get a late call.

A mark stays until one term has lasted for LATE_S: the next leader may complete the actions and then fail too.
"""

_CREATING = (ActionKind.CREATE, ActionKind.UPDATE)
"""The actions that can create a member. An update may create a canary, or create its service again."""


class LateCalls:
    """The objects that had creations in flight when this term began."""

    def __init__(self, store: Store, clock: Clock) -> None:
        self._store = store
        self._clock = clock
        self._paths: set[str] = set()

    async def begin(self, documents: Sequence[SpecDocument], records: RecordRepository) -> None:
        """Mark the objects that may have creations in flight. Call this before the first reconcile."""
        self._paths = {stored.key for stored in await self._store.list(LATE_PATH)}
        busy = {f"{LATE_PATH}{d.key}" for d in documents if _may_be_creating(d, await records.peek(d.key))}
        await asyncio.gather(*(self._store.put(path, b"1") for path in sorted(busy - self._paths)))
        self._paths |= busy

    def hold(self, key: Key) -> str:
        """Say why the object's deletion is not complete yet, or return ""."""
        if f"{LATE_PATH}{key}" not in self._paths:
            return ""
        return f"a request of the previous leader may still arrive; the deletion ends within {LATE_S:g} s"

    async def run(self) -> None:
        """Remove the marks after LATE_S."""
        await self._clock.sleep(LATE_S)
        paths = self._paths
        self._paths = set()
        with suppress(UnavailableError):  # the next term removes the rest
            await asyncio.gather(*map(self._store.delete, sorted(paths)))


def _may_be_creating(document: SpecDocument, record: Record) -> bool:
    if document.key.kind is Kind.STACK:
        # A stack has no ledger. It creates its networks, configs and secrets during a deploy.
        return record.settled != document.generation
    return any(entry.kind in _CREATING for entry in record.ledger.entries)
