"""ReplicatedStore on a driver that loses, delays and refuses commits."""

import asyncio

import pytest

from skep.model.errors import RefusedError, StaleTermError, UnavailableError
from skep.model.leadership import Candidate, Lease
from skep.store.replicated import RESENDS, ReplicatedStore
from tests.conditions import until
from tests.fakes.store_driver import Call, FakeReplicas, FakeStoreDriver, Fault

LEASE = Lease(1, Candidate("one"), 10.0)


@pytest.fixture
def replicas() -> FakeReplicas:
    return FakeReplicas()


@pytest.fixture
def driver(replicas: FakeReplicas) -> FakeStoreDriver:
    return replicas.driver()


@pytest.fixture
async def store(driver: FakeStoreDriver) -> ReplicatedStore:
    store = ReplicatedStore(driver)
    await store.refresh()
    driver.calls.clear()
    return store


async def test_reads_fail_until_the_store_has_responded(driver: FakeStoreDriver) -> None:
    with pytest.raises(UnavailableError, match="has not responded yet"):
        await ReplicatedStore(driver).list("")


async def test_reads_go_on_while_the_store_is_down(store: ReplicatedStore, replicas: FakeReplicas) -> None:
    await store.put("a", b"1")
    replicas.is_down = True
    with pytest.raises(UnavailableError):
        await store.put("a", b"2")
    assert [document.value for document in await store.list("")] == [b"1"]


@pytest.mark.parametrize("fault", ["dropped", "unanswered", "delayed"])
async def test_a_commit_without_a_response_is_stored_once(
    store: ReplicatedStore, driver: FakeStoreDriver, fault: Fault
) -> None:
    driver.next_commits.append(fault)
    assert await store.put("a", b"1", version=0) == 1
    assert fault != "delayed" or not driver.deliver()
    assert len(driver.replicas.log) == 1


async def test_a_write_that_was_given_up_cannot_undo_a_later_one(
    store: ReplicatedStore, driver: FakeStoreDriver
) -> None:
    driver.next_commits.extend(["delayed", *["dropped"] * RESENDS])
    with pytest.raises(UnavailableError):
        await store.put("a", b"1")
    await store.put("a", b"2")
    assert not driver.deliver()


async def test_a_refusal_after_a_lost_response_leaves_the_outcome_unknown(
    store: ReplicatedStore, driver: FakeStoreDriver
) -> None:
    def refuse(call: Call) -> None:
        raise RefusedError("the certificate has expired")

    driver.next_commits.append("unanswered")
    driver.choose = refuse
    with pytest.raises(UnavailableError, match="expired"):
        await store.put("a", b"1")
    assert "a" in driver.replicas.documents


async def test_a_refused_document_fails_alone(store: ReplicatedStore, replicas: FakeReplicas) -> None:
    replicas.commit_bytes_max = 10
    calls = (
        store.put("a", b"1"),
        store.put("large", bytes(11)),
        store.put("b", b"2"),
        store.replace_lease(Lease(), LEASE),
    )
    outcomes = await asyncio.gather(*calls, return_exceptions=True)
    assert [isinstance(outcome, RefusedError) for outcome in outcomes] == [False, True, False, False]
    assert (set(replicas.documents), replicas.head.lease) == ({"a", "b"}, LEASE)


async def test_a_burst_shares_commits_and_the_lease_goes_first(store: ReplicatedStore, driver: FakeStoreDriver) -> None:
    await asyncio.gather(*(store.put(f"{number}", b"") for number in range(250)), store.replace_lease(Lease(), LEASE))
    assert driver.calls == ["commit"] * 3
    assert driver.replicas.log[0][0].lease == LEASE


async def test_an_outage_fails_the_whole_queue_at_once(store: ReplicatedStore, driver: FakeStoreDriver) -> None:
    driver.is_cut = True
    outcomes = await asyncio.gather(*(store.put(f"{number}", b"") for number in range(250)), return_exceptions=True)
    assert {type(outcome) for outcome in outcomes} == {UnavailableError}
    assert driver.calls.count("commit") == 1


async def test_an_emptied_store_refuses_the_old_term(store: ReplicatedStore, replicas: FakeReplicas) -> None:
    term = await store.acquire("one")
    await store.put("a", b"1", term=term)
    replicas.restore()
    with pytest.raises(StaleTermError, match="emptied or restored"):
        await store.put("b", b"2", term=term)
    assert await store.list("") == ()


async def test_closing_fails_the_calls_in_progress(store: ReplicatedStore, driver: FakeStoreDriver) -> None:
    async def calls() -> list[Call]:
        return driver.calls

    driver.latency_s = 3600
    writes = asyncio.gather(*(store.put(f"{number}", b"") for number in range(150)), return_exceptions=True)
    await until(calls, ["commit"])
    await store.close()
    assert {str(outcome) for outcome in await writes} == {"the store is closed"}
    assert driver.is_closed
