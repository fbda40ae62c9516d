"""Documents of one type: concurrent changes, writes without a response, and documents that cannot be read."""

import asyncio
from dataclasses import replace
from typing import Any

import pytest

from skep.controller.state.documents import Documents
from skep.controller.state.leader_store import LeaderStore
from skep.model.errors import RefusedError, StaleTermError, UnavailableError
from skep.model.restic.upkeep import UpkeepRecord
from skep.store.memory import MemoryStore

EMPTY = UpkeepRecord("a", 0.0)


class SlowStore(MemoryStore):
    loses_responses = False

    async def put(self, key: str, value: bytes, **checks: Any) -> int:
        await asyncio.sleep(0)
        version = await super().put(key, value, **checks)
        if self.loses_responses:
            raise UnavailableError("no response")
        return version


async def opened(store: SlowStore, **options: bool) -> tuple[Documents[UpkeepRecord], list[str]]:
    leader, changes = LeaderStore(store), list[str]()
    await leader.acquire("test")
    documents = Documents(leader, "upkeep/", UpkeepRecord, **options)
    documents.listeners.append(changes.append)
    await documents.load()
    return documents, changes


def counted(record: UpkeepRecord) -> UpkeepRecord:
    return replace(record, jobs=record.jobs + 1)


async def test_concurrent_changes_all_count_and_an_equal_one_writes_nothing() -> None:
    documents, changes = await opened(store := SlowStore())
    await documents.update("b", EMPTY, lambda record: record)
    await asyncio.gather(*(documents.update("a", EMPTY, counted) for _ in range(3)))
    assert (documents.known["a"].jobs, changes, len(await store.list(""))) == (3, ["a"] * 3, 1)


async def test_a_write_without_a_response_is_read_back() -> None:
    documents, changes = await opened(store := SlowStore())
    store.loses_responses = True
    with pytest.raises(UnavailableError):
        await documents.put("a", EMPTY)
    assert (documents.known, changes) == ({"a": EMPTY}, ["a"])


async def test_a_former_leader_cannot_write_and_catches_up_with_deletions() -> None:
    old, _ = await opened(store := SlowStore())
    await old.put("a", EMPTY)
    new, _ = await opened(store)
    with pytest.raises(StaleTermError):
        await old.change("a", lambda record: record, even_if_equal=True)
    await new.put("a", None)
    await old.load()
    assert old.known == {}


async def test_only_a_disposable_document_is_overwritten_if_unreadable() -> None:
    await (store := SlowStore()).put("upkeep/a", b"torn")
    documents, _ = await opened(store)
    with pytest.raises(RefusedError, match=r"upkeep/a: .* does not overwrite it"):
        await documents.put("a", EMPTY)
    assert (await store.get("upkeep/a")).value == b"torn"
    documents, _ = await opened(store, is_disposable=True)
    assert await documents.update("a", EMPTY, counted) == (EMPTY, counted(EMPTY))
