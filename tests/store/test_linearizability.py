"""The checker of linearizability, and ReplicatedStore under it: on a fake driver and on real etcd, with faults."""

import asyncio
import itertools
import random
from collections import Counter
from collections.abc import Callable
from contextlib import AsyncExitStack, ExitStack

import pytest

from skep.model.leadership import Lease
from skep.store.replicated import ReplicatedStore
from tests.engines.etcd import Etcd, etcd_cluster
from tests.engines.tcp_relay import TcpRelay
from tests.fakes.store_driver import FakeReplicas, FakeStoreDriver, Fault
from tests.sim import loop
from tests.sim.seeds import batches
from tests.store.linearizability import Call, Outcome, Read, ReadTerm, Takeover, Write, is_linearizable, run_round

A, B = Write(b"a"), Write(b"b")

LINEARIZABLE = {
    "a read during a write sees the old value": [Call(0, 3, A), Call(1, 2, Read(None))],
    "a read during a write sees the new value": [Call(0, 3, A), Call(1, 2, Read(b"a"))],
    "an unknown write never arrives": [Call(0, 1, A, "unknown"), Call(2, 3, Read(None))],
    "an unknown write arrives late": [Call(0, 1, A, "unknown"), Call(2, 3, B), Call(4, 5, Read(b"a"))],
    "an unknown write causes a conflict": [Call(0, 1, A, "unknown"), Call(2, 3, Write(b"b", None), "conflict")],
}
NOT_LINEARIZABLE = {
    "a stale read": [Call(0, 1, A), Call(2, 3, B), Call(4, 5, Read(b"a"))],
    "a lost write": [Call(0, 1, A), Call(2, 3, Read(None))],
    "a read that goes back": [Call(0, 9, A), Call(1, 2, Read(b"a")), Call(3, 4, Read(None))],
    "a read from the future": [Call(0, 1, Read(b"a")), Call(2, 3, A, "unknown")],
    "two winners of one version": [Call(0, 2, Write(b"a", None)), Call(1, 3, Write(b"b", None))],
    "a conflict without a cause": [Call(0, 1, Write(b"a", None), "conflict")],
    "a refused write that is stored": [
        Call(0, 1, B),
        Call(2, 3, Write(b"a", None), "conflict"),
        Call(4, 5, Read(b"a")),
    ],
    "an unknown write that arrives twice": [
        *(Call(0, 1, A, "unknown"), Call(2, 3, Read(b"a"))),
        *(Call(4, 5, B), Call(6, 7, Read(b"a"))),
    ],
    "a write of an old term": [Call(0, 1, Takeover(0)), Call(2, 3, Write(b"a", term=0))],
    "a stale lease": [Call(0, 1, Takeover(0)), Call(2, 3, ReadTerm(0))],
}


@pytest.mark.parametrize("name", [*LINEARIZABLE, *NOT_LINEARIZABLE])
def test_the_checker_judges_known_histories(name: str) -> None:
    assert is_linearizable((LINEARIZABLE | NOT_LINEARIZABLE)[name]) == (name in LINEARIZABLE)


def simulate(seed: int, kind: Callable[[FakeStoreDriver], ReplicatedStore] = ReplicatedStore) -> Counter[Outcome]:
    rng, replicas = random.Random(seed), FakeReplicas(history=3)
    faults: list[Fault | None] = ["dropped", "unanswered", "delayed", *[None] * rng.choice((3, 10, 50))]

    def faulty() -> FakeStoreDriver:
        driver = replicas.driver()
        driver.latency_s, driver.timeout_s, driver.late_s = (rng.uniform(0, most) for most in (0.005, 0.02, 0.05))
        driver.choose = lambda call: rng.choice(faults)
        return driver

    return loop.run(lambda: run_round([kind(faulty()) for _ in range(3)], "key", rng))


@pytest.mark.parametrize("first", batches(2000, 100, in_ci=100))
def test_a_store_with_a_faulty_driver_is_linearizable(first: int) -> None:
    outcomes = sum(map(simulate, range(first, first + 100)), Counter())
    assert min(outcomes[outcome] for outcome in ("ok", "conflict", "stale", "unknown")) > 20


class ReadsItsCopy(ReplicatedStore):
    async def refresh(self) -> Lease:
        return self._head.lease if self._position else await super().refresh()


class AssumesSuccess(ReplicatedStore):
    async def _resolve_unknown_outcome(self, *_: object) -> bool:
        return True


class WritesAgain(ReplicatedStore):
    async def _resolve_unknown_outcome(self, *_: object) -> bool:
        return False


@pytest.mark.parametrize("broken", [ReadsItsCopy, AssumesSuccess, WritesAgain])
def test_the_rounds_catch_a_broken_store(broken: type[ReplicatedStore]) -> None:
    with pytest.raises(AssertionError, match=r"not linearizable|two versions"):
        for seed in range(30):
            simulate(seed, broken)


def disturb(etcd: Etcd, relays: list[TcpRelay], fault: str, undo: ExitStack) -> None:
    undo.callback(etcd.start)
    match fault:
        case "kill the leader":
            etcd.leader().kill()
        case "pause the leader":
            undo.enter_context(etcd.leader().paused())
        case "pause the majority":
            for member in etcd.members[:2]:
                undo.enter_context(member.paused())
        case "kill all":
            etcd.kill()
        case "cut one server":
            etcd.compact()
            for relay in relays:
                undo.enter_context(relay.cut())


@pytest.mark.slow
async def test_etcd_is_linearizable_while_members_fail() -> None:
    rng, outcomes = random.Random(), Counter[Outcome]()
    async with AsyncExitStack() as stack:
        etcd = stack.enter_context(etcd_cluster())
        relays = [stack.enter_context(TcpRelay(endpoint)) for endpoint in etcd.endpoints]
        routes = [[relay.endpoint for relay in relays], etcd.endpoints[::-1], etcd.endpoints[1:2]]
        stores = [ReplicatedStore(etcd.driver("skep", endpoints)) for endpoints in routes]
        for store in stores:
            stack.push_async_callback(store.close)

        async def faults() -> None:
            for fault in (
                "kill the leader",
                "pause the leader",
                "cut one server",
                "pause the majority",
                "kill all",
            ) * 2:
                await asyncio.sleep(rng.uniform(2, 3))
                undo = stack.enter_context(ExitStack())
                await asyncio.to_thread(disturb, etcd, relays, fault, undo)
                await asyncio.sleep(rng.uniform(3, 8))
                await asyncio.to_thread(undo.close)

        disturbing = asyncio.create_task(faults())
        try:
            for number in itertools.count():
                outcomes += await run_round(stores, f"key/{number}", rng)
                if disturbing.done():
                    break
            await disturbing
        finally:
            disturbing.cancel()
    assert min(outcomes[outcome] for outcome in ("ok", "conflict", "stale", "unknown")) > 0, outcomes
