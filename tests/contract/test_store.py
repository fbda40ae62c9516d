"""The contracts of ports.Store and ports.SharedStore."""

import asyncio
import random
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import AsyncExitStack
from dataclasses import replace

import pytest

from skep.model.errors import ConflictError, StaleTermError, UnavailableError
from skep.model.leadership import Candidate, Lease
from skep.ports import SharedStore, Store
from skep.store.documents import RECORD_BYTES_MAX
from tests.contract.stores import Connect, kinds
from tests.engines.etcd import etcd_fixture  # noqa: F401

Open = Callable[[], Awaitable[SharedStore]]

durable = pytest.mark.parametrize("connect", kinds(lambda kind: kind.durable), indirect=True)
shared = pytest.mark.parametrize("connect", kinds(lambda kind: kind.shared), indirect=True)


@pytest.fixture(params=kinds())
def connect(request: pytest.FixtureRequest) -> Connect:
    return request.param.create(request)


@pytest.fixture
async def open_store(connect: Connect) -> AsyncIterator[Open]:
    """Opens another handle on the test's store, and loads it."""
    async with AsyncExitStack() as stack:

        async def opened() -> SharedStore:
            store = connect()
            stack.push_async_callback(store.close)
            if hasattr(store, "refresh"):
                await store.refresh()
            return store

        yield opened


@pytest.fixture
async def store(open_store: Open) -> Store:
    return await open_store()


async def values(store: Store) -> dict[str, bytes]:
    return {document.key: document.value for document in await store.list("")}


async def test_what_was_put_is_got_with_its_version(store: Store) -> None:
    version = await store.put("spec/group/workers", b"one")
    found = await store.get("spec/group/workers")
    assert found is not None
    assert (found.key, found.value, found.version) == ("spec/group/workers", b"one", version)
    assert version > 0


async def test_a_key_that_was_never_written_is_none(store: Store) -> None:
    assert await store.get("spec/group/nobody") is None
    assert list(await store.list("spec/")) == []


async def test_every_write_gives_another_version_even_of_the_same_bytes(store: Store) -> None:
    versions = [await store.put("a", b"same") for _ in range(5)]
    await store.delete("a")
    versions.append(await store.put("a", b"same"))
    assert len(set(versions)) == 6


async def test_a_write_against_the_read_version_succeeds_once(store: Store) -> None:
    first = await store.put("a", b"1")
    await store.put("a", b"2", version=first)
    with pytest.raises(ConflictError, match=f"a was expected at version {first}"):
        await store.put("a", b"3", version=first)
    found = await store.get("a")
    assert found is not None
    assert found.value == b"2"


async def test_version_zero_writes_only_what_does_not_exist(store: Store) -> None:
    await store.put("a", b"1", version=0)
    with pytest.raises(ConflictError, match="not to exist"):
        await store.put("a", b"2", version=0)
    await store.delete("a")
    await store.put("a", b"3", version=0)


async def test_a_version_of_a_deleted_key_is_a_conflict(store: Store) -> None:
    version = await store.put("a", b"1")
    await store.delete("a")
    with pytest.raises(ConflictError, match="does not exist"):
        await store.put("a", b"2", version=version)
    with pytest.raises(ConflictError):
        await store.delete("a", version=version)


async def test_deleting_checks_the_version_and_forgives_absence(store: Store) -> None:
    version = await store.put("a", b"1")
    with pytest.raises(ConflictError):
        await store.delete("a", version=version + 1)
    await store.delete("a", version=version)
    await store.delete("a")
    assert await store.get("a") is None


async def test_a_new_term_fences_the_old_one(store: Store) -> None:
    old = await store.acquire("one")
    await store.put("a", b"old", term=old)
    new = await store.acquire("two")
    assert new > old
    with pytest.raises(StaleTermError):
        await store.put("a", b"late", term=old)
    with pytest.raises(StaleTermError):
        await store.delete("a", term=old)
    await store.put("a", b"new", term=new)
    await store.put("b", b"nobody's")
    assert [document.value for document in await store.list("")] == [b"new", b"nobody's"]


async def test_a_refused_write_changes_nothing(store: Store) -> None:
    version = await store.put("a", b"1")
    old = await store.acquire("one")
    await store.acquire("two")
    with pytest.raises(StaleTermError):
        await store.put("a", b"2", version=version, term=old)
    await store.put("a", b"3", version=version)


async def test_a_prefix_lists_in_byte_order_and_nothing_else(store: Store) -> None:
    keys = [
        "spec/é",
        "spec/a",
        "spec/Z",
        "spec/a/b",
        "spec",
        "spec0",
        "spec/\U0010ffff",
        "spec/a-b",
        "record/a",
        "spec/\uffff",
    ]
    for key in keys:
        await store.put(key, key.encode())
    found = [document.key for document in await store.list("spec/")]
    assert found == sorted((key for key in keys if key.startswith("spec/")), key=str.encode)
    assert [document.key for document in await store.list("")] == sorted(keys, key=str.encode)
    assert [document.key for document in await store.list("spec/a/b")] == ["spec/a/b"]


async def test_wildcards_of_the_query_language_are_plain_characters(store: Store) -> None:
    for key in ("a%b", "a_b", "axb", "a*b", "A%B"):
        await store.put(key, b"")
    assert [document.key for document in await store.list("a%")] == ["a%b"]
    assert [document.key for document in await store.list("a_")] == ["a_b"]


@pytest.mark.parametrize(
    "value",
    [b"", b"\0", bytes(range(256)), b"\xff" * 10, b"a" * 65536],
    ids=["empty", "nul", "all", "not-utf8", "64KiB"],
)
async def test_values_are_kept_byte_for_byte(store: Store, value: bytes) -> None:
    await store.put("a", value)
    found = await store.get("a")
    assert found is not None
    assert found.value == value


async def test_a_hundred_concurrent_increments_lose_none(store: Store) -> None:
    await store.put("count", b"0")

    async def increment() -> int:
        for attempt in range(1000):
            found = await store.get("count")
            assert found is not None
            try:
                await store.put("count", str(int(found.value) + 1).encode(), version=found.version)
            except ConflictError:
                continue
            return attempt
        raise AssertionError("an increment never won")

    retries = await asyncio.gather(*(increment() for _ in range(100)))
    found = await store.get("count")
    assert found is not None
    assert found.value == b"100"
    assert len(retries) == 100


async def test_terms_that_are_acquired_at_once_all_differ(store: Store) -> None:
    terms = await asyncio.gather(*(store.acquire(f"holder {number}") for number in range(20)))
    assert len(set(terms)) == 20
    await store.put("a", b"", term=max(terms))


async def test_a_closed_store_is_unavailable_and_closes_twice(store: Store) -> None:
    await store.close()
    await store.close()
    with pytest.raises(UnavailableError):
        await store.get("a")
    with pytest.raises(UnavailableError):
        await store.put("a", b"")


async def test_a_document_of_the_largest_size_is_kept(store: Store) -> None:
    value = random.Random(0).randbytes(RECORD_BYTES_MAX)
    await store.put("a", value)
    assert await values(store) == {"a": value}


@durable
async def test_documents_terms_and_versions_survive_reopening(open_store: Open) -> None:
    store = await open_store()
    term = await store.acquire("one")
    version = await store.put("a", b"kept", term=term)
    await store.put("b", b"")
    await store.delete("b")
    await store.close()

    store = await open_store()
    found = await store.get("a")
    assert found is not None
    assert (found.value, found.version) == (b"kept", version)
    assert await store.get("b") is None
    assert await store.acquire("two") > term
    with pytest.raises(StaleTermError):
        await store.put("a", b"late", term=term)
    assert await store.put("a", b"next") != version


# --- Stores that several servers share


@shared
async def test_a_refresh_shows_the_writes_and_deletions_of_others(open_store: Open) -> None:
    one, two = await open_store(), await open_store()
    for key in ("kept", "changed", "deleted", "é/\U0010ffff"):
        await one.put(key, b"")
    await two.refresh()
    assert await two.list("") == await one.list("")

    await one.put("changed", bytes(range(256)))
    await one.delete("deleted")
    await one.put("brief", b"1")
    await one.delete("brief")
    await two.refresh()
    assert await values(two) == {"kept": b"", "changed": bytes(range(256)), "é/\U0010ffff": b""}
    assert await two.list("") == await one.list("") == await (await open_store()).list("")


@shared
async def test_versions_are_checked_against_the_store_not_the_copy(open_store: Open) -> None:
    one, two = await open_store(), await open_store()
    first = await one.put("a", b"1")
    second = await two.put("a", b"2", version=first)
    with pytest.raises(ConflictError):
        await one.put("a", b"3", version=first)
    await one.delete("a", version=second)
    await two.put("a", b"4", version=0)
    await one.delete("a")
    await two.refresh()
    assert await values(two) == {}


@shared
async def test_only_one_of_several_servers_gets_the_lease(open_store: Open) -> None:
    stores = [await open_store() for _ in range(3)]
    assert await stores[0].refresh() == Lease()
    leases = [Lease(1, Candidate(f"s{n}", f"10.0.0.{n}:7538", f"p{n}"), 10.0, n, "heir") for n in range(3)]
    calls = (store.replace_lease(Lease(), lease) for store, lease in zip(stores, leases, strict=True))
    outcomes = await asyncio.gather(*calls, return_exceptions=True)
    assert sorted(type(outcome).__name__ for outcome in outcomes) == ["ConflictError", "ConflictError", "NoneType"]
    assert [await store.refresh() for store in stores] == [leases[outcomes.index(None)]] * 3


@shared
async def test_a_renewal_defeats_a_takeover_that_missed_it(open_store: Open) -> None:
    one, two = await open_store(), await open_store()
    lease = Lease(1, Candidate("one"), 10.0)
    await one.replace_lease(Lease(), lease)
    seen = await two.refresh()
    await one.replace_lease(lease, replace(lease, renewals=1))
    with pytest.raises(ConflictError):
        await two.replace_lease(seen, Lease(2, Candidate("two"), 10.0))


@shared
async def test_a_takeover_loads_the_old_leaders_writes_and_fences_it(open_store: Open) -> None:
    one, two = await open_store(), await open_store()
    await one.replace_lease(Lease(), Lease(1, Candidate("one"), 10.0))
    seen = await two.refresh()
    version = await one.put("a", b"old", term=1)
    await two.replace_lease(seen, Lease(2, Candidate("two"), 10.0))
    assert await values(two) == {"a": b"old"}
    with pytest.raises(StaleTermError):
        await one.put("a", b"late", version=version, term=1)
    with pytest.raises(StaleTermError):
        await one.delete("a", term=1)
    await two.put("a", b"new", version=version, term=2)


@shared
async def test_a_server_that_is_far_behind_catches_up(open_store: Open) -> None:
    one, two = await open_store(), await open_store()
    await one.put("deleted", b"")
    await two.refresh()
    await one.delete("deleted")
    for number in range(80):
        await one.put(f"key/{number % 7}", b"%d" % number)
    await two.refresh()
    assert await two.list("") == await one.list("")
    assert len(await two.list("")) == 7


@shared
async def test_a_burst_of_writes_is_stored_in_order(open_store: Open) -> None:
    one, two = await open_store(), await open_store()
    await asyncio.gather(*(one.put(f"key/{number % 600}", b"%d" % number) for number in range(900)))
    await asyncio.gather(*(one.delete(f"key/{number}") for number in range(0, 600, 2)))
    await two.refresh()
    expected = {f"key/{number % 600}": b"%d" % number for number in range(1, 900, 2)}
    assert await values(two) == await values(await open_store()) == expected


@shared
async def test_a_burst_of_large_documents_reaches_other_servers(open_store: Open) -> None:
    one, two = await open_store(), await open_store()
    documents = {f"key/{number}": random.Random(number).randbytes(RECORD_BYTES_MAX) for number in range(4)}
    await asyncio.gather(*(one.put(key, value) for key, value in documents.items()))
    await two.refresh()
    assert await values(two) == await values(await open_store()) == documents


@shared
async def test_servers_that_increment_at_once_lose_no_increment(open_store: Open) -> None:
    stores = [await open_store() for _ in range(3)]

    async def increment(store: SharedStore) -> None:
        for _ in range(1000):
            found = await store.get("count")
            count, version = (int(found.value), found.version) if found else (0, 0)
            try:
                await store.put("count", b"%d" % (count + 1), version=version)
            except ConflictError:
                continue
            return
        raise AssertionError("an increment never won")

    await asyncio.gather(*(increment(store) for store in stores for _ in range(5)))
    assert await values(await open_store()) == {"count": b"15"}
