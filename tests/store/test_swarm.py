"""The store in a Swarm's configs, in virtual time: cost, merging, collection, secrecy and faults."""

import asyncio
import zlib
from base64 import b64decode
from collections import Counter
from collections.abc import Awaitable, Callable
from contextlib import suppress
from functools import partial, wraps
from itertools import count
from random import Random
from typing import Any

import pytest

from skep.model.errors import ConflictError, RefusedError, UnavailableError
from skep.ports import SharedStore
from skep.store.replicated import ReplicatedStore
from skep.store.swarm import MANIFEST_LABEL, RECENT_WEIGHT, SwarmDriver
from skep.store.swarm_format import Cipher, segments_of
from skep.store.swarm_managers import NEXT_MANAGER_S, TIMEOUT_S
from skep.store.swarm_segments import SCAN_COMMITS
from tests.fakes.store_swarm import KEY, Link, Manager, StoreSwarm
from tests.fakes.swarm import SimSwarm
from tests.sim.loop import SimClock, run
from tests.sim.seeds import batches
from tests.sim.world import World
from tests.store.linearizability import Outcome, run_round

HEAD = "skep-store-skep"
LARGE = RECENT_WEIGHT + 1
"""A document of this size gets a segment at once."""


def virtual(test: Callable[..., Awaitable[None]]) -> Callable[..., None]:
    @wraps(test)
    def wrapped(**arguments: Any) -> None:
        run(lambda: test(**arguments), 100_000)

    return wrapped


@pytest.fixture
def swarm() -> StoreSwarm:
    return StoreSwarm()


def noise(seed: int, size: int = LARGE) -> bytes:
    return Random(seed).randbytes(size)


def now_s() -> float:
    return asyncio.get_running_loop().time()


async def values(store: SharedStore) -> dict[str, bytes]:
    await store.refresh()
    return {one.key: one.value for one in await store.list("")}


async def idle(store: SharedStore, commits: int = 6) -> None:
    """Commit only the lease, as an idle leader does."""
    for _ in range(commits):
        await store.acquire("leader")
        await asyncio.sleep(2)


def garbage(swarm: StoreSwarm) -> set[str]:
    manifest = Cipher(KEY, HEAD).open_manifest(swarm.objects.config(HEAD).labels[MANIFEST_LABEL])
    return {one.id for one in swarm.segments()} - segments_of(manifest.runs)


# --- Cost


@virtual
async def test_a_poll_is_one_read_and_a_renewal_one_small_update(swarm: StoreSwarm) -> None:
    leader, follower = swarm.store(), swarm.store()
    for number in range(50):
        await leader.put(f"key/{number}", noise(number, 1500))
    await idle(leader)
    listing = await values(follower) and await follower.list("")
    swarm.calls.clear()
    swarm.written = 0

    await idle(leader, 10)
    assert (swarm.calls, swarm.written < 10 * 1000) == ({"read": 10, "update": 10}, True)
    swarm.calls.clear()
    for _ in range(5):
        await follower.refresh()
    assert swarm.calls == {"read": 5}
    assert await follower.list("") is listing


@virtual
async def test_write_cost_and_segments_grow_slowly_with_the_store(swarm: StoreSwarm) -> None:
    store, cost = swarm.store(), []
    for numbers in (range(20), range(20, 200)):
        swarm.written = 0
        for number in numbers:
            await store.put(f"key/{number}", noise(number) if number % 10 == 0 else bytes(LARGE))
            await asyncio.sleep(0.1)
            assert len(swarm.segments()) < 20
        cost.append(swarm.written / len(numbers))
    assert cost[1] < 2.5 * cost[0]
    assert await values(swarm.store()) == await values(store)


@virtual
async def test_a_follower_does_not_load_what_was_only_merged(swarm: StoreSwarm) -> None:
    leader, follower = swarm.store(), swarm.store()
    for number in range(4):
        await leader.put(f"key/{number}", noise(number))
    await follower.refresh()
    await idle(leader)
    assert len(swarm.segments()) == 1
    swarm.calls.clear()
    assert len(await values(follower)) == 4
    assert swarm.calls == {"read": 1}


@virtual
async def test_a_slow_merge_delays_no_commit(swarm: StoreSwarm) -> None:
    store = swarm.store(link := Link())
    for number in range(4):
        await store.put(f"key/{number}", noise(number, 300_000))
    link.delay_s = lambda call: 2.0 if call in ("create", "remove") else 0.0
    before = {one.id for one in swarm.segments()}
    for _ in range(100):
        began_s = now_s()
        await store.acquire("leader")
        assert now_s() == began_s
        await asyncio.sleep(1)
    assert before - {one.id for one in swarm.segments()}
    assert not garbage(swarm)


@virtual
async def test_deleted_documents_free_their_space(swarm: StoreSwarm) -> None:
    leader, follower = swarm.store(), swarm.store()
    for number in range(12):
        await leader.put(f"key/{number}", noise(number))
    await idle(leader)
    await follower.refresh()
    for number in range(1, 12):
        await leader.delete(f"key/{number}")
    await idle(leader)
    assert sum(map(len, swarm.objects.contents.values())) < 4 * LARGE
    assert await values(follower) == {"key/0": noise(0)}


# --- Secrecy


@virtual
async def test_configs_reveal_no_key_value_or_holder(swarm: StoreSwarm) -> None:
    store = swarm.store()
    await store.acquire("needle-holder")
    await store.put("needle-old", b"needle" * LARGE)
    await store.put("needle-new", b"needle")
    manifest = b64decode(swarm.objects.config(HEAD).labels[MANIFEST_LABEL].partition(":")[2])
    [segment] = swarm.segments()
    for blob in (repr(swarm.objects.all).encode(), manifest, swarm.objects.contents[segment.id]):
        assert b"needle" not in blob
        for start in range(40):
            with pytest.raises(zlib.error):
                zlib.decompress(blob[start:])


@virtual
async def test_a_wrong_key_is_refused_and_changes_nothing(swarm: StoreSwarm) -> None:
    await swarm.store().put("a", b"1")
    before = dict(swarm.objects.all)
    with pytest.raises(RefusedError, match=f"the store key does not decrypt config {HEAD}"):
        await swarm.store(key=KEY + b"\n").put("a", b"2")
    assert swarm.objects.all == before


def test_a_short_key_is_refused(swarm: StoreSwarm) -> None:
    with pytest.raises(RefusedError, match="has 31 bytes, and needs at least 32"):
        swarm.store(key=KEY[1:])


@pytest.mark.parametrize(("label", "told"), [("", "is not the head"), ("1:é", "is not the head"), ("2:", "format 2")])
@virtual
async def test_a_foreign_or_newer_head_is_refused(swarm: StoreSwarm, label: str, told: str) -> None:
    swarm.objects.create("config", {"Name": HEAD, "Labels": {MANIFEST_LABEL: label}}, b"x")
    with pytest.raises(RefusedError, match=told):
        await swarm.store().put("a", b"")


@virtual
async def test_controllers_with_similar_long_names_share_nothing(swarm: StoreSwarm) -> None:
    stores = [swarm.store(name=name) for name in ("x" * 63, "x" * 62, "x", "x-1")]
    for number, store in enumerate(stores):
        await store.put("a", noise(number))
    for store in stores:
        await idle(swarm.store(name="x"), 3)
        await idle(store)
    assert [await values(store) for store in stores] == [{"a": noise(number)} for number in range(4)]
    assert len(swarm.segments()) == 4


# --- Crashes and collection


async def history(store: SharedStore, acknowledged: dict[str, bytes]) -> None:
    """Writes that flush, split, merge and collect."""
    for number in range(7):
        value = noise(number, 300_000) if number == 5 else bytes([number]) * LARGE
        await store.put(f"key/{number}", value)
        acknowledged[f"key/{number}"] = value
        await asyncio.sleep(1)


@pytest.mark.slow
@pytest.mark.parametrize("last", ["dropped", "unanswered", "delayed"])
@virtual
async def test_a_crash_at_any_write_loses_nothing_and_leaves_nothing(last: str) -> None:
    for crash in count():
        swarm, link, writes, acknowledged = StoreSwarm(), Link(), [], {}

        def choose(call: str, writes: list[str] = writes, crash: int = crash) -> Any:
            if len(writes) > crash:
                return "dropped"
            writes += [call] * (call not in ("read", "list"))
            return last if len(writes) > crash else None

        link.choose, link.late_s = choose, 3.0
        with suppress(UnavailableError):
            await history(crashed := swarm.store(link), acknowledged)
        await crashed.close()
        await idle(heir := swarm.store())
        await idle(heir := swarm.store())  # finds a segment that arrived late
        found = await values(swarm.store())
        assert found == await values(heir)
        assert acknowledged.items() <= found.items()
        assert len(found) <= len(acknowledged) + 1
        assert not garbage(swarm)
        if len(writes) <= crash:
            assert {"create", "update", "remove"} == set(writes)
            return


@virtual
async def test_a_commit_on_its_way_keeps_its_segments_or_fails(swarm: StoreSwarm) -> None:
    slow, collector = swarm.store(link := Link()), swarm.store()
    await collector.put("first", b"")
    await asyncio.sleep(1)
    link.delay_s = lambda call: 2.0 if call == "update" else 0.0
    writing = asyncio.create_task(slow.put("large", noise(1)))
    await asyncio.sleep(0.5)
    await (collector := swarm.store()).put("second", b"")  # its search finds the segment of `writing`
    await writing
    await idle(collector)
    assert await values(swarm.store()) == {"first": b"", "second": b"", "large": noise(1)}
    assert not garbage(swarm)


@virtual
async def test_a_deposed_writer_drops_a_merge_that_was_collected(swarm: StoreSwarm) -> None:
    old = swarm.store()
    for number in range(5):
        await old.put(f"key/{number}", noise(number))
        await asyncio.sleep(1)
    assert garbage(swarm), "the merge has finished, and waits for a commit"
    await idle(swarm.store())
    await old.put("late", b"")
    assert len(await values(swarm.store())) == 6


@virtual
async def test_a_segment_that_arrives_late_is_collected_in_the_end(swarm: StoreSwarm) -> None:
    await idle(store := swarm.store())
    swarm.objects.create("config", {"Name": "skep-segment-skep-1", "Labels": {"skep.store": "skep"}}, b"x")
    swarm.objects.create("config", {"Name": "skep-segment-skep-notes"}, b"x")
    await idle(store, SCAN_COMMITS + 2)
    assert [one.name for one in swarm.segments()] == ["skep-segment-skep-notes"]


@virtual
async def test_a_reader_starts_again_when_a_merge_removes_its_segment(swarm: StoreSwarm) -> None:
    leader, reader = swarm.store(), swarm.store(link := Link())
    for number in range(4):
        await leader.put(f"key/{number}", noise(number))
    link.delay_s = lambda call: 1.5
    reading = asyncio.create_task(values(reader))
    await asyncio.sleep(1.6)
    await idle(leader)
    assert await reading == await values(leader)


@virtual
async def test_the_leader_rewrites_a_segment_that_somebody_removed(swarm: StoreSwarm) -> None:
    await (leader := swarm.store()).put("a", noise(1))
    await idle(leader)
    swarm.objects.remove("config", swarm.segments()[0].id)
    with pytest.raises(RefusedError, match=f"a segment of the store in config {HEAD} was removed"):
        await swarm.store().refresh()
    await idle(leader, SCAN_COMMITS + 3)
    assert await values(swarm.store()) == {"a": noise(1)}


# --- Managers


@virtual
async def test_a_silent_manager_costs_one_short_wait(swarm: StoreSwarm) -> None:
    await (store := swarm.store()).put("a", b"1")
    swarm.silent = {0}
    for number in range(3):
        await store.put("a", b"%d" % number)
    assert now_s() == pytest.approx(NEXT_MANAGER_S)


@virtual
async def test_without_a_quorum_calls_fail_soon_and_work_afterwards(swarm: StoreSwarm) -> None:
    await (store := swarm.store()).put("a", b"1")
    swarm.silent = {0, 1, 2}
    with pytest.raises(UnavailableError, match=r"sim://manager-2 did not respond within 5 s .* no quorum"):
        await store.refresh()
    assert now_s() == pytest.approx(TIMEOUT_S)
    swarm.silent = {0, 1}
    await store.put("a", b"2")


@virtual
async def test_the_error_says_what_is_wrong_with_each_engine() -> None:
    world = World(SimClock(), Random(0))
    first, second, _ = (world.add_engine(name) for name in ("first", "second", "alone"))
    swarm = SimSwarm(world.kernel, first, first.address)
    swarm.admit(second, swarm.tokens().manager, second.address)
    second.halt()
    await asyncio.sleep(30)
    engines = [world.engines.engine(f"sim://{name}") for name in ("first", "second", "alone")]
    told = "sim://alone is not a Swarm manager; sim://first has no quorum: .*; sim://second: connection refused"
    with pytest.raises(UnavailableError, match=told):
        await ReplicatedStore(SwarmDriver(engines, "skep", KEY)).refresh()


@virtual
async def test_a_deposed_raft_leader_cannot_make_a_stale_write_succeed(swarm: StoreSwarm) -> None:
    version = await (stale := swarm.store()).put("a", b"1")
    swarm.depose(0)
    await swarm.store().put("a", b"2")
    assert await values(stale) == {"a": b"1"}
    with pytest.raises((ConflictError, UnavailableError)):
        await stale.put("a", b"3", version=version)
    assert await values(stale) == {"a": b"2"}


@virtual
async def test_a_server_never_goes_back_to_a_deposed_leaders_state(swarm: StoreSwarm) -> None:
    await (store := swarm.store()).put("a", b"1")
    swarm.depose(1)
    await store.put("a", b"2")
    swarm.silent = {0}
    assert await values(store) == {"a": b"2"}


@pytest.mark.parametrize("later_commits", [0, 5])
@virtual
async def test_servers_follow_a_swarm_that_was_restored(swarm: StoreSwarm, later_commits: int) -> None:
    leader, follower = swarm.store(), swarm.store()
    await leader.put("kept", noise(1))
    backup = swarm.backup()
    await leader.put("lost", b"")
    await follower.refresh()
    swarm.objects = backup
    await idle(leader, later_commits)
    assert await values(follower) == await values(leader) == {"kept": noise(1)}


@virtual
async def test_a_manager_of_another_swarm_does_not_empty_the_store(swarm: StoreSwarm) -> None:
    other = StoreSwarm()
    store = ReplicatedStore(SwarmDriver([Manager(swarm, 0, Link()), Manager(other, 1, Link())], "skep", KEY))
    await store.put("spec/web", b"1")
    swarm.silent.add(0)
    with pytest.raises(UnavailableError, match=r"manager-0 did not respond.*manager-1 does not have it"):
        await store.refresh()
    swarm.silent.clear()
    await store.put("spec/db", b"2")
    assert [one.key for one in await store.list("spec/")] == ["spec/db", "spec/web"]
    assert not other.objects.listed("config")


@virtual
async def test_a_starting_server_creates_no_store_while_only_another_swarm_responds(swarm: StoreSwarm) -> None:
    await swarm.store().put("spec/web", b"1")
    other = StoreSwarm()
    swarm.silent.add(0)
    store = ReplicatedStore(SwarmDriver([Manager(swarm, 0, Link()), Manager(other, 1, Link())], "skep", KEY))
    with pytest.raises(UnavailableError, match="a new store is created only if all managers"):
        await store.acquire("second")
    assert not other.objects.listed("config")
    swarm.silent.clear()
    await store.refresh()
    assert await values(store) == {"spec/web": b"1"}


@virtual
async def test_removing_the_head_empties_the_store(swarm: StoreSwarm) -> None:
    await (store := swarm.store()).put("a", noise(1))
    swarm.objects.remove("config", HEAD)
    await idle(store)
    assert (await values(store), swarm.segments()) == ({}, [])


# --- Linearizability


@pytest.mark.parametrize("first", batches(1000, 25, in_ci=25))
def test_the_store_is_linearizable_while_calls_fail(first: int, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("skep.store.swarm.RECENT_WEIGHT", 4)  # most writes get a segment

    async def simulate(rng: Random) -> Counter[Outcome]:
        swarm, links = StoreSwarm(), [Link() for _ in range(3)]
        faults = ["dropped", "unanswered", "delayed", *[None] * rng.choice((10, 30, 100))]
        for link in links:
            link.choose, link.late_s = lambda call: rng.choice(faults), rng.uniform(0, 0.1)
            link.delay_s = lambda call: rng.uniform(0, 0.002) if rng.random() < 0.99 else rng.uniform(0, TIMEOUT_S)
        stores = [swarm.store(link) for link in links]
        outcomes = await run_round(stores, "key", rng) + await run_round(stores, "k", rng, pause_s=0.2)
        for link in links:
            link.choose, link.delay_s = lambda call: None, lambda call: 0.0
        await asyncio.sleep(30)
        await idle(last := swarm.store())
        assert [await values(store) for store in stores] == [await values(last)] * 3
        assert not garbage(swarm)
        return outcomes

    outcomes = sum((run(partial(simulate, Random(seed))) for seed in range(first, first + 25)), Counter())
    assert min(outcomes[outcome] for outcome in ("ok", "conflict", "stale", "unknown")) > 0
