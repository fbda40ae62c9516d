"""What can't be read of the store stops its own key, with the reason, and no other."""

from collections.abc import Callable

import msgspec
import pytest

from skep.cli.views.tables import state_of
from skep.model.errors import RefusedError
from skep.model.spec import Key, Kind
from skep.model.views.views import Caller
from tests.api.bodies import as_json
from tests.sim.controller import Simulation, managers, simulation, workers, workload
from tests.sim.loop import run

WEB, API = Key(Kind.WORKLOAD, "web"), Key(Kind.WORKLOAD, "api")
WORKERS = Key(Kind.GROUP, "workers")
BROKEN = b'{"format":1,"body":{"nothing":'


def with_count(count: object) -> Callable[[bytes], bytes]:
    """The stored spec with a count that no rule takes, in its history too."""

    def change(value: bytes) -> bytes:
        whole = msgspec.json.decode(value)
        text = msgspec.json.encode({"Name": "web", "Image": "web:1", "Count": count})
        body = {**whole["body"], "spec": text, "history": [{**r, "spec": text} for r in whole["body"]["history"]]}
        return msgspec.json.encode({**whole, "body": body})

    return change


async def change(sim: Simulation, path: str, to: Callable[[bytes], bytes]) -> None:
    stored = await sim.store.get(path)
    assert stored is not None, path
    await sim.store.put(path, to(stored.value))


async def settled() -> Simulation:
    """Machines and two workloads, and nobody who looks after them."""
    sim = simulation(1)
    async with sim.running():
        await sim.apply(managers(), workers(1), workload("web", 2), workload("api", 1))
        await sim.converged(300.0)
    return sim


@pytest.mark.parametrize(
    ("path", "to", "why"),
    [
        ("spec/workload/web", with_count(-1), "Count"),
        ("spec/workload/web", lambda value: value.replace(b'"format":1', b'"format":9'), "format 9"),
        ("spec/workload/web", lambda value: BROKEN, "truncated"),
        ("record/workload/web", lambda value: BROKEN, "truncated"),
        ("adopted/workload/web", lambda value: BROKEN, ""),
        ("event/00000000000000000001", lambda value: BROKEN, ""),
    ],
)
def test_the_others_go_on_and_the_way_out_is_open(path: str, to: Callable[[bytes], bytes], why: str) -> None:
    async def main() -> None:
        sim = await settled()
        if path.startswith("adopted"):
            await sim.store.put(path, b"")
        await change(sim, path, to)
        async with sim.running() as core:
            await sim.apply(workload("api", 3))
            await sim.until(lambda views: all(v.converged for v in views if v.key != str(WEB)), 100.0)
            await sim.clock.sleep(5.0)
            (web,) = [v for v in await core.status.views() if v.key == str(WEB)]
            assert web.converged is not bool(why)
            assert why in " ".join(web.waiting)
            await sim.apply(workload("web", 3))
            await sim.converged(100.0)
            assert [v.ready for v in await core.status.views(Kind.WORKLOAD)] == [3, 3]

    run(main)


def test_a_workload_that_can_not_be_read_is_deleted() -> None:
    async def main() -> None:
        sim = await settled()
        await change(sim, "spec/workload/web", lambda value: BROKEN)
        async with sim.running() as core:
            with pytest.raises(RefusedError, match="apply a corrected spec"):
                await core.commands.retry(WEB, Caller("sim"))
            await core.commands.delete(WEB, Caller("sim"))
            await sim.until(lambda views: str(WEB) not in {v.key for v in views}, 100.0)
            assert [v.converged for v in await core.status.views()] == [True, True, True]

    run(main)


@pytest.mark.parametrize("name", ["workers", "managers"])
def test_a_group_that_can_not_be_read_keeps_its_machines(name: str) -> None:
    """Nobody removes or replaces them, and the fixed spec finds them to be its own."""

    async def main() -> None:
        sim = await settled()
        before = set(sim.world.machines)
        await change(sim, f"spec/group/{name}", lambda value: BROKEN)
        async with sim.running() as core:
            with pytest.raises(RefusedError, match="the plugins of its machines are unknown"):
                await core.commands.delete(Key(Kind.GROUP, name), Caller("sim"), cascade=True)
            await sim.apply(workload("api", 3))
            await sim.until(lambda views: all(v.converged for v in views if v.name != name), 100.0)
            await sim.apply(managers(), workers(1))
            await sim.converged(100.0)
            assert set(sim.world.machines) == before

    run(main)


def test_managers_stay_while_workers_may_need_them() -> None:
    async def main() -> None:
        sim = await settled()
        await change(sim, "spec/group/workers", lambda value: BROKEN)
        async with sim.running() as core:
            with pytest.raises(RefusedError, match="group/workers"):
                await core.commands.delete(Key(Kind.GROUP, "managers"), Caller("sim"))

    run(main)


def test_an_unreadable_older_revision_stops_nothing():
    def damage(value):
        whole = msgspec.json.decode(value)
        whole["body"]["history"][1]["spec"] = BROKEN
        return msgspec.json.encode(whole)

    async def main():
        sim = await settled()
        async with sim.running():
            for release in "23":
                await sim.apply(workload("web", 2) | {"Env": {"RELEASE": release}, "StopGrace": 0})
                await sim.converged(100.0)
        await change(sim, "spec/workload/web", damage)
        async with sim.running() as core:
            await sim.converged(100.0)
            with pytest.raises(RefusedError, match="revision 2 of workload/web can't be read"):
                await core.commands.rollback(WEB, 2, Caller("sim"))
            assert "Env.RELEASE removed" in (await core.commands.rollback(WEB, None, Caller("sim"))).changed

    run(main)


def test_status_gives_the_reason_of_an_unreadable_record():
    async def main():
        sim = await settled()
        await change(sim, "record/workload/web", lambda value: BROKEN)
        async with sim.running() as core:
            await sim.clock.sleep(5.0)
            [web] = [view for view in await core.status.views() if view.name == "web"]
            assert "truncated" in state_of(as_json(web)).detail

    run(main)
