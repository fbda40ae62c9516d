"""A backup is restored that is older than what runs: nothing is changed until the files are applied again."""

from collections.abc import Awaitable, Callable
from dataclasses import replace

import pytest

from skep.controller.state.records import RESTORED_PATH
from skep.model.docker.engine import StaticCluster
from skep.model.spec import Key
from skep.model.views.views import Caller
from skep.specs.parse import SourceFile
from skep.store.documents import SpecDocument, decode, encode
from skep.store.memory import MemoryStore
from tests.sim.controller import Simulation, managers, simulation, texts, workers, workload
from tests.sim.loop import run
from tests.sim.recovery.test_lost_clusters import there

WEB = workload(count=5)
BEFORE = (managers(3), workers(2), WEB)


async def snapshot(sim: Simulation) -> MemoryStore:
    """A plain copy, as etcd's snapshots are. Nothing in it says that it was restored."""
    copy = MemoryStore()
    for one in await sim.store.list(""):
        await copy.put(one.key, one.value)
    return copy


async def backup(sim: Simulation) -> MemoryStore:
    """As `skep backup` and `skep restore` have it."""
    copy = await snapshot(sim)
    for one in await copy.list("cluster/"):
        await copy.delete(one.key)
    await copy.put(RESTORED_PATH, b"1")
    return copy


Copy = Callable[[Simulation], Awaitable[MemoryStore]]
either_copy = pytest.mark.parametrize("take", [backup, snapshot])


@pytest.mark.slow
@pytest.mark.parametrize(
    "after",
    [
        workload(count=5),
        workload(count=7),
        workload(count=3),
        workload(image="web:2"),
        workload(count=3, image="web:2"),
    ],
    ids=["nothing", "more", "fewer", "other", "fewer others"],
)
@either_copy
def test_containers_on_engines_run_on(after: dict[str, object], take: Copy) -> None:
    async def main() -> None:
        sim = simulation(1)
        names = ("e1", "e2")
        for name in names:
            sim.world.add_engine(name, "web:1", "web:2")
        sim.static = (StaticCluster("farm", tuple(f"sim://{name}" for name in names)),)

        def containers() -> set[str]:
            there = [c.shown for name in names for c in sim.world.alone[name].containers.values()]
            return {one.id for one in there if one.state == "running"}

        async with sim.running():
            await sim.apply(WEB)
            await sim.converged(120)
            copy = await take(sim)
            await sim.apply(after)
            await sim.clock.sleep(30)
            await sim.converged(600)
        before, sim.store = containers(), copy
        async with sim.running():
            await sim.clock.sleep(900)
            await sim.apply(after)
            await sim.clock.sleep(60)
            await sim.converged(120)
        assert containers() == before

    run(main, 10_000.0)


def test_a_swarm_that_was_formed_anew_is_found() -> None:
    async def main() -> None:
        sim = simulation(1)
        async with sim.running():
            await sim.apply(*BEFORE)
            await sim.converged(120)
            copy = await backup(sim)
            await sim.delete(*BEFORE)
            await sim.until(lambda views: not views, 300)
            await sim.apply(*BEFORE)
            await sim.converged(120)
        before = there(sim)
        sim.store = copy
        async with sim.running():
            await sim.clock.sleep(60)
            await sim.converged(120)
        assert there(sim) == before
        assert not sim.world.violations

    run(main, 10_000.0)


@pytest.mark.slow
@pytest.mark.parametrize("is_confirmed", [False, True])
@either_copy
def test_retry_goes_back_to_what_the_backup_says(is_confirmed: bool, take: Copy) -> None:
    """Until then it is told why nothing is done, however often the server restarts."""

    async def main() -> None:
        sim = simulation(1)
        async with sim.running():
            await sim.apply(*BEFORE)
            await sim.converged(120)
            copy = await take(sim)
            await sim.apply(workload(count=7))
            await sim.clock.sleep(30)
            await sim.converged(120)
        sim.store = copy
        async with sim.running():
            await sim.clock.sleep(10)
        async with sim.running() as core:
            await sim.clock.sleep(1000)
            [web] = [view for view in await sim.views() if view.name == "web"]
            assert "with `skep workload retry web`" in " ".join(web.waiting)
            if is_confirmed:
                await core.commands.retry(Key.parse("workload/web"), Caller("sim"))
                await sim.clock.sleep(30)
                await sim.converged(120)
            assert sim.world.running("web") == (5 if is_confirmed else 7)

    run(main, 10_000.0)


@pytest.mark.parametrize(
    "after",
    [
        BEFORE,
        (managers(3), workers(4), WEB),
        (managers(3), workers(1), WEB),
        (managers(3), workers(2, Size="large"), WEB),
        (managers(5), workers(2), WEB),
        (managers(3), workers(2), workload(count=7)),
        (managers(3), workers(2), workload(count=3)),
        (managers(3), workers(2), workload(image="web:2")),
        (managers(3), workers(2), WEB, workload("api", 2)),
    ],
    ids=["nothing", "more workers", "fewer workers", "other workers", "more managers", "more", "fewer", "other", "new"],
)
@pytest.mark.slow
@either_copy
def test_what_came_after_it_runs_on(after: tuple[dict[str, object], ...], take: Copy) -> None:
    async def main() -> None:
        sim = simulation(1)
        async with sim.running():
            await sim.apply(*BEFORE)
            await sim.converged(120)
            copy = await take(sim)
            await sim.apply(*after)
            await sim.clock.sleep(30)
            await sim.converged(3000)
        before = there(sim)
        sim.store = copy
        async with sim.running():
            await sim.clock.sleep(900)
            await sim.apply(*after)
            await sim.converged(120)
            await sim.clock.sleep(60)
            assert there(sim) == before
        assert not sim.world.violations

    run(main, 20_000.0)


@pytest.mark.slow
@pytest.mark.parametrize(("image", "effect"), [("web:1", "replace"), ("web:2", "keep")], ids=["older", "newer"])
@either_copy
def test_applying_either_file_ends_the_hold_as_planned(image, effect, take):
    async def main():
        sim = simulation(1)
        async with sim.running():
            await sim.apply(*BEFORE)
            await sim.converged(120)
            copy = await take(sim)
            await sim.apply(workload(count=5, image="web:2"))
            await sim.converged(300)
        before, sim.store = there(sim), copy
        async with sim.running() as core:
            await sim.clock.sleep(30)
            [plan] = await core.dry_runs.plan([SourceFile("sim", texts([workload(count=5, image=image)]))])
            assert [(one.effect, one.count) for one in plan.effects] == [(effect, 5)]
            await sim.apply(workload(count=5, image=image))
            await sim.converged(300)
            assert (there(sim) == before) == (effect == "keep")

    run(main, 10_000.0)


@pytest.mark.slow
@pytest.mark.parametrize("is_recreated", [False, True])
def test_a_snapshot_destroys_no_machine_of_a_group_that_has_grown(is_recreated: bool) -> None:
    async def main() -> None:
        sim = simulation(1)
        async with sim.running():
            await sim.apply(managers(1), workers(1))
            await sim.apply(workers(2))
            await sim.converged(120)
            copy = await snapshot(sim)
            if is_recreated:  # its generation starts again, below that of the snapshot
                await sim.delete(workers(2))
                await sim.until(lambda views: len(views) == 1, 300)
            await sim.apply(workers(5))
            await sim.converged(120)
        before, sim.store = there(sim), copy
        async with sim.running():
            await sim.clock.sleep(900)
            assert there(sim) == before
            assert "`skep group retry workers`" in " ".join(why for view in await sim.views() for why in view.waiting)

    run(main, 10_000.0)


@pytest.mark.slow
def test_an_update_that_a_snapshot_has_in_flight_is_not_resumed() -> None:
    async def main() -> None:
        sim = simulation(1)
        async with sim.running() as core:
            await sim.apply(managers(1), workload(count=1))
            await sim.converged(120)
            await sim.apply(workload(count=2))
            copy = await snapshot(sim)
            while not (await core.observations.key_state(Key.parse("workload/web"))).record.ledger.entries:
                await sim.clock.sleep(0.001)
                copy = await snapshot(sim)
            await sim.converged(120)
            await sim.apply(workload(count=4))
            await sim.converged(120)
        before, sim.store = there(sim), copy
        async with sim.running():
            await sim.clock.sleep(900)
        assert there(sim) == before

    run(main, 10_000.0)


def test_the_hold_ends_although_the_members_are_ahead_of_the_clock() -> None:
    async def main() -> None:
        sim = simulation(1)
        async with sim.running():
            await sim.apply(managers(1), workload(count=1))
            await sim.converged(120)
        copy, stored = await snapshot(sim), await sim.store.get("spec/workload/web")
        assert stored is not None
        document = decode(SpecDocument, stored.value)
        await sim.store.put(stored.key, encode(replace(document, spec_ms=document.spec_ms + 10**9)))
        async with sim.running():
            await sim.apply(workload(count=3))
            await sim.converged(120)
        sim.store = copy
        async with sim.running():
            await sim.clock.sleep(60)
            assert sim.world.running("web") == 3
            await sim.apply(workload(count=2))
            await sim.converged(120)
            assert sim.world.running("web") == 2

    run(main, 10_000.0)


def test_newer_members_that_match_the_snapshot_stop_counting_as_newer() -> None:
    """Otherwise a later repair that removes a member would wait for the user."""

    async def main() -> None:
        sim = simulation(1)
        async with sim.running():
            await sim.apply(managers(1), workers(2))
            await sim.converged(120)
            copy = await snapshot(sim)
            for size in ("large", None):
                await sim.apply(workers(2, Size=size) if size else workers(2))
                await sim.converged(600)
            newest = await sim.store.get("spec/group/workers")
        sim.store = copy
        async with sim.running() as core:
            await sim.converged(120)
            document = await core.catalog.get(Key.parse("group/workers"))
        assert newest is not None
        assert document is not None
        assert (document.generation, document.spec_ms) == (1, decode(SpecDocument, newest.value).spec_ms)

    run(main, 10_000.0)
