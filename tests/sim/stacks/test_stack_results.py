"""The results of deploys: slow crash loops, late starters, paused stacks, and the histories of services."""

import asyncio
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from dataclasses import replace

import pytest

from skep.cli.waits.wait import Goal, ProgressLine, judge
from skep.model.docker.images import unaliased
from skep.model.spec import Key, Kind
from skep.model.views.views import Caller
from tests.api.bodies import as_json
from tests.sim.container_farm import Farm, farmed
from tests.sim.container_hosts import Behaviour
from tests.sim.controller import Simulation, workload
from tests.sim.releases.test_container_rollouts import hold
from tests.sim.stack_files import SHOP, service
from tests.sim.stacks.test_stack_deploys import MISSING, Shop, play, scenario

API, WORKER = service("api", replicas=3), service("worker", replicas=2)
SHOP_WORKER, WEB = Key(Kind.WORKLOAD, "shop_worker"), Key(Kind.WORKLOAD, "web")


@asynccontextmanager
async def crashing(it: Shop, name: str, after_s: float, times: int = 1000) -> AsyncIterator[None]:
    """Make the service's first `times` tasks of web:2 exit after they have run for `after_s`."""

    async def crash() -> None:
        left = times
        while left:
            await it.sim.clock.sleep(0.2)
            ids = {one.id for one in it.swarm.services.listed() if one.name == name}
            for task in it.swarm.services.tasks():
                is_due = task.runs and it.sim.clock.wall_s() - task.since_s >= after_s
                if left and is_due and task.service_id in ids and unaliased(task.image).startswith("web:2"):
                    it.swarm.services.end(name, task.slot, 3)
                    left -= 1

    task = asyncio.create_task(crash())
    try:
        yield
    finally:
        task.cancel()


async def waited(sim: Simulation, key: Key, generation: int, within_s: float) -> ProgressLine:
    """The last line of `--wait`."""
    assert sim.core is not None
    began_s = sim.clock.monotonic_s()
    while True:
        [view] = [one for one in await sim.core.status.views(fresh=True) if one.key == str(key)]
        line = judge(Goal(str(key), generation), as_json(view), sim.clock.monotonic_s() - began_s)
        if line.done or line.failed:
            return line
        assert sim.clock.monotonic_s() - began_s < within_s, line
        await sim.clock.sleep(0.5)


async def results(it: Shop, key: Key) -> list[str]:
    return [one.result for one in reversed(await it.core.status.history(key))]


@pytest.mark.slow
@pytest.mark.parametrize(("replicas", "restart_s"), [(2, 5.0), (3, 0.0)])
def test_a_slow_crash_loop_fails_the_deploy_and_is_rolled_back(replicas: int, restart_s: float) -> None:
    async def steps(it: Shop) -> None:
        await it.deploy(API, service("worker", replicas=replicas))
        kernel = it.sim.world.kernel
        kernel.timings = replace(kernel.timings, restart_s=restart_s, task_stop_s=10.0)
        worker = service("worker", "web:2", replicas=replicas)
        worker = replace(worker, body={**worker.body, "UpdateConfig": {"Parallelism": 1, "FailureAction": "continue"}})
        async with crashing(it, "shop_worker", 8.0):
            await it.send(API, worker, rollback_on_failure=True)
            line = await waited(it.sim, SHOP, 2, 300)
        assert (line.word, "keeps exiting" in line.detail) == ("RolledBack", True)
        assert it.images() == {"api": "web:1", "worker": "web:1"}
        assert await results(it, SHOP) == await results(it, SHOP_WORKER) == ["succeeded", "failed", "succeeded"]

    play(steps)


@pytest.mark.parametrize(("exits", "within_s"), [(0, 5), (1, 15), (2, 50)])
def test_a_service_that_exits_at_first_and_then_stays_up_succeeds(exits: int, within_s: float) -> None:
    async def steps(it: Shop) -> None:
        async with crashing(it, "shop_worker", 0.5, exits):
            await it.send(service("worker", "web:2"), rollback_on_failure=True)
            assert (await waited(it.sim, SHOP, 1, within_s)).done
        assert await results(it, SHOP) == await results(it, SHOP_WORKER) == ["succeeded"]

    play(steps)


@scenario
async def test_a_slow_crash_loop_fails_the_release_of_a_workload(it: Shop) -> None:
    updating = {"Updating": {"MaxSurge": 0, "MaxUnavailable": 1, "ProgressDeadline": 90, "FailureAction": "continue"}}
    await it.sim.apply(workload("web", 2) | updating)
    await it.sim.converged(60)
    kernel = it.sim.world.kernel
    kernel.timings = replace(kernel.timings, task_stop_s=10.0)
    async with crashing(it, "web", 12.0):
        await it.sim.apply(workload("web", 2, "web:2") | updating)
        assert "ProgressDeadlineExceeded" in (await waited(it.sim, WEB, 2, 200)).detail
    assert await results(it, WEB) == ["succeeded", "failed"]


@pytest.mark.slow
def test_a_slow_crash_loop_on_a_plain_engine_does_not_end_a_wait() -> None:
    async def body(farm: Farm) -> None:
        farm.world.behaviours["web:ends"] = Behaviour(exits_after_s=12.0)
        hold(farm, "web:ends")
        await farm.apply(1, "web:ends")
        await farm.clock.sleep(26)
        with pytest.raises(AssertionError, match="workload/web"):
            await waited(farm.sim, WEB, 1, 120)

    farmed(body)


@scenario
async def test_a_paused_stack_counts_the_services_that_still_run(it: Shop) -> None:
    await it.deploy(API, WORKER)
    await it.core.commands.pause(SHOP, Caller("ann"))
    await it.send(service("api", replicas=3, Env=["A=1"]), WORKER)
    await it.message("Paused")
    assert await it.message("ServicesReady") == "2 of 2 services"
    view = await it.view()
    assert [(row.life, row.detail) for row in view.members] == [
        ("waiting", "waits for the stack to be resumed"),
        ("ready", ""),
    ]
    assert (view.ready, view.outdated, view.converged) == (2, 1, False)
    await it.core.commands.resume(SHOP, Caller("ann"))
    assert (await waited(it.sim, SHOP, 2, 60)).done


@pytest.mark.parametrize("action", ["pause", "continue"])
def test_a_failed_release_stays_failed_in_the_history_of_its_service(action: str) -> None:
    async def steps(it: Shop) -> None:
        await it.deploy(API, WORKER)
        worker = service("worker", MISSING, replicas=2)
        await it.send(API, replace(worker, body={**worker.body, "UpdateConfig": {"FailureAction": action}}))
        await it.message("DeployFailed")
        assert await results(it, SHOP) == await results(it, SHOP_WORKER) == ["succeeded", "failed"]
        await it.core.commands.rollback(SHOP, None, Caller("ann"))
        await it.sim.converged(120)
        assert await results(it, SHOP) == await results(it, SHOP_WORKER) == ["succeeded", "failed", "succeeded"]
        assert await results(it, Key(Kind.WORKLOAD, "shop_api")) == ["succeeded"] * 3
        rollback = (await it.core.status.history(SHOP))[0]
        assert (rollback.changed, rollback.why) == (("rollback to generation 1",), "")

    play(steps)


@scenario
async def test_a_service_that_recovers_succeeds_in_both_histories(it: Shop) -> None:
    await it.send(service("worker", MISSING))
    await it.message("DeployFailed")
    assert await results(it, SHOP_WORKER) == ["failed"]
    it.sim.world.group("managers")[0].host.images[MISSING] = "sha256:3"
    await it.sim.converged(120)
    assert await results(it, SHOP) == await results(it, SHOP_WORKER) == ["succeeded"]
