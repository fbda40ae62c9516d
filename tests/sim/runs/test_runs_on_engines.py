"""Runs on simulated plain Engines."""

from collections import Counter
from functools import partial

import pytest

from skep.controller.control_plane import ControlPlane
from skep.model.errors import RefusedError
from skep.model.runs.runs import RUN_LABEL, RunFailure, RunRequest, RunState
from skep.model.spec import Key, Kind
from skep.model.views.views import Caller
from tests.fakes.host import FakeContainer
from tests.fakes.kernel import Faults
from tests.sim.container_farm import Farm, farmed
from tests.sim.container_run import farm as new_farm
from tests.sim.controller import workload
from tests.sim.loop import run as run_virtually
from tests.sim.runs.test_runs import FOREVER, result, start
from tests.sim.seeds import each

DATA = [{"Type": "volume", "Source": "data", "Target": "/data"}]


def core(farm: Farm) -> ControlPlane:
    assert farm.sim.core is not None
    return farm.sim.core


def jobs(farm: Farm) -> list[FakeContainer]:
    return [one for host in farm.hosts for one in host.containers.values() if RUN_LABEL in one.shown.labels]


def test_a_command_runs_beside_its_workload_without_its_port() -> None:
    async def body(farm: Farm) -> None:
        await farm.up(1, Ports=["80:80"], Command=["serve"], Args=["--all"])
        run = await result(core(farm), await start(core(farm), "web", "sh", "-c", "exit 7"))
        [job] = jobs(farm)
        assert (run.exit_code, job.body["Entrypoint"], job.body.get("Cmd")) == (7, ["sh", "-c", "exit 7"], None)
        await farm.clock.sleep(120)
        assert (len(farm.made_s()), await core(farm).status.problems()) == (2, ())
        await core(farm).commands.delete(Key(Kind.WORKLOAD, "web"), Caller("ann"))
        await farm.sim.until(lambda views: not views, 30)
        assert not farm.hosts[0].containers

    farmed(body)


def test_a_run_goes_to_the_engine_of_its_volume_once_that_is_free() -> None:
    async def body(farm: Farm) -> None:
        farm.hosts[0].halt()
        await farm.up(1, Mounts=DATA)
        farm.hosts[0].boot()
        await farm.clock.sleep(60)
        with pytest.raises(RefusedError, match="volume data while web still does"):
            await start(core(farm), "web", *FOREVER)
        await core(farm).lifecycle.carry_out("stop", Key(Kind.WORKLOAD, "web"), (), Caller("ann"))
        await farm.sim.converged(60)
        assert (await result(core(farm), await start(core(farm), "web", "exit 0"))).state is RunState.SUCCEEDED
        assert ["data" in host.volumes for host in farm.hosts] == [False, True]

    farmed(body, engines=2)


def test_a_run_is_stopped_at_its_deadline() -> None:
    async def body(farm: Farm) -> None:
        await farm.up(0)
        run = await result(core(farm), await start(core(farm), "web", timeout_s=30))
        assert (run.failure, [job.shown.state for job in jobs(farm)]) == (RunFailure.TIMED_OUT, ["exited"])

    farmed(body)


@pytest.mark.parametrize(("down_s", "failure"), [(10, RunFailure.INTERRUPTED), (100, RunFailure.NODE_DOWN)])
def test_the_shutdown_of_an_engine_is_no_success(down_s: float, failure: RunFailure) -> None:
    async def body(farm: Farm) -> None:
        await farm.up(0)
        run = await result(core(farm), await start(core(farm), "web"), 5)
        farm.hosts[0].halt()
        jobs(farm)[0].end(0)
        await farm.clock.sleep(down_s)
        farm.hosts[0].boot()
        assert (await result(core(farm), run)).failure is failure

    farmed(body)


def test_a_missing_image_fails_the_run_with_the_error() -> None:
    async def body(farm: Farm) -> None:
        await farm.up(0, "web:none")
        run = await result(core(farm), await start(core(farm), "web"))
        assert (run.failure, run.message) == (RunFailure.NOT_STARTED, "could not pull image web:none: manifest unknown")

    farmed(body)


def test_a_global_workload_runs_on_each_engine() -> None:
    async def body(farm: Farm) -> None:
        farm.watch.asked("web", 3, None)
        await farm.sim.apply(
            {"Name": "web", "Image": "web:1", "Mode": "global", "Args": ["exit 0"], "Restart": "never"}
        )
        run = await result(core(farm), await start(core(farm), "web"))
        assert (run.state, run.node, len(jobs(farm))) == (RunState.SUCCEEDED, "e1, e2, e3", 3)

    farmed(body, engines=3)


async def crashing_runs(seed: int) -> None:
    """A scheduler that repeats each due time, on a server that keeps crashing and engines that lose responses."""
    sim = new_farm(seed, 2, Faults(lose=0.1, silent=0.05))
    async with sim.running():
        await sim.apply(workload("web", 0) | {"Args": ["exit 0"]})
    life, first_s, names = sim.begin(5), sim.clock.wall_s(), set()
    for number in range(30):
        run = None
        while run is None or run.state.is_active:
            if not await life.ready():
                await life.kill()
                life = sim.begin(sim.random.choice([-1, 1]) * sim.random.randint(3, 14))
                continue
            run = await life.unless_dead(life.core.runs.start(RunRequest("web", "", due_s=first_s + number)))
            await sim.clock.sleep(1)
        assert run.state is RunState.SUCCEEDED, run
        names.add(run.name)
    await life.kill()
    async with sim.running():
        await sim.clock.sleep(120)
    lines = [line.split() for line in sim.world.kernel.history]
    starts = Counter(words[3] for words in lines if words[2] == "container" and words[4] == "running")
    assert starts == dict.fromkeys(names, 1)
    assert sum(len(host.containers) for host in sim.world.alone.values()) == 3


@pytest.mark.parametrize("seed", each(range(40), in_ci=1))
def test_each_run_starts_exactly_once_under_crashes(seed: int) -> None:
    run_virtually(partial(crashing_runs, seed))


def test_a_command_can_replace_the_images_entrypoint() -> None:
    async def body(farm: Farm) -> None:
        await farm.up(1)
        for is_alone, expected in {False: (None, ["sh", "-c", "exit 7"]), True: (["sh", "-c", "exit 7"], None)}.items():
            request = RunRequest("web", "ann", command=("sh", "-c", "exit 7"), replaces_entrypoint=is_alone)
            run = await result(core(farm), await core(farm).runs.start(request))
            [job] = (one for one in jobs(farm) if one.shown.labels[RUN_LABEL] == run.name)
            assert (job.body.get("Entrypoint"), job.body.get("Cmd")) == expected

    farmed(body)
