"""A release that fails takes no service of a Swarm down, however often it is repeated (semantics.md W42, W47)."""

from collections.abc import Mapping

import pytest

from skep.model.spec import Key, Kind
from skep.model.state import ConditionType
from skep.model.views.views import Caller
from tests.sim.container_farm import HOUR_S
from tests.sim.controller import Simulation, managers, simulation, workers, workload
from tests.sim.loop import run
from tests.sim.releases.test_swarm_rollbacks import of_web, served, stated
from tests.sim.seeds import first_in_ci

WEB = Key(Kind.WORKLOAD, "web")
GOOD, BAD = workload("web", 5, "web:1"), "web:2"
RELEASES: Mapping[str, Mapping[str, object]] = {
    "an image that no node has": {"Image": "web:none"},
    "a program that crashes": {"Image": BAD},
    "a program that the Swarm stops for its health check": {"Command": ["sh", "-c", "exit 0"]},
}


async def fewest(sim: Simulation, seconds: float) -> int:
    """How many served at the worst moment."""
    least = 5
    for _ in range(int(seconds / 0.2)):
        least = min(least, sum(served(sim).values()))
        await sim.clock.sleep(0.2)
    return least


def running_tasks(sim: Simulation) -> set[str]:
    [swarm] = sim.world.swarms()
    return {task.id for task in swarm.services.named("web").tasks if task.state == "running" and task.wanted}


async def is_told(sim: Simulation) -> bool:
    return stated(await sim.views(), ConditionType.PROGRESSING) == (False, "RevisionFailed")


@pytest.mark.slow
@pytest.mark.parametrize("pause_s", [1.0, 30.0])
@pytest.mark.parametrize("release", RELEASES.values(), ids=RELEASES)
def test_five_tries_take_away_no_more_than_one_may(release: Mapping[str, object], pause_s: float) -> None:
    async def main() -> None:
        sim = simulation(seed=1)
        sim.world.host_images[BAD] = f"sha256:{BAD}"
        async with sim.running():
            await sim.apply(managers(1), workers(2), GOOD)
            await sim.converged(60)
            sim.world.mark_bad(BAD)
            least = 5
            for attempt in range(5):
                if attempt % 2:
                    assert sim.core is not None
                    await sim.core.commands.retry(WEB, Caller("sim"))
                else:
                    await sim.apply({**GOOD, **release, "Labels": {"try": str(attempt)}})
                least = min(least, await fewest(sim, pause_s))
            least = min(least, await fewest(sim, 60))
            assert least >= 4
            assert await is_told(sim)
            assert served(sim) == {"web:1": 5}
            assert of_web(await sim.views()).current == 5
            before = running_tasks(sim)
            assert sim.core is not None
            back = await sim.core.commands.rollback(WEB, None, Caller("sim"))
            assert [(told.effect, told.count) for told in back.effects] == [("keep", 5)]
            await sim.converged(60)
            assert running_tasks(sim) == before
            await sim.apply({**GOOD, "Image": "web:1", "Labels": {"fixed": "yes"}})
            least = await fewest(sim, 60)
            await sim.converged(60)
            assert least >= 4

    run(main, HOUR_S)


@pytest.mark.slow
@pytest.mark.parametrize(
    "spec",
    [
        {"Count": 3, "Updating": {"FailureAction": "rollback"}},
        {"Count": 3, "Updating": {"FailureAction": "pause"}},
        {"Count": 3, "Updating": {"MaxSurge": 0, "MaxUnavailable": 1}},
    ],
    ids=["rollback", "pause", "stop first"],
)
@pytest.mark.parametrize("image", [BAD, "web:none"], ids=["crashes", "is missing"])
def test_whatever_becomes_of_a_failed_release_its_next_try_takes_no_more_away(
    spec: Mapping[str, object], image: str
) -> None:
    good = {"Name": "web", "Image": "web:1", **spec}

    async def main() -> None:
        sim = simulation(seed=1)
        sim.world.host_images[BAD] = f"sha256:{BAD}"
        async with sim.running():
            await sim.apply(managers(1), workers(2), good)
            await sim.converged(60)
            sim.world.mark_bad(BAD)
            least = 3
            for attempt in range(5):
                await sim.apply({**good, "Image": image, "Labels": {"try": str(attempt)}})
                least = min(least, await fewest(sim, 20))
            assert least >= 2
            await sim.apply({**good, "Labels": {"fixed": "yes"}})
            await sim.converged(120)
            assert served(sim) == {"web:1": 3}

    run(main, HOUR_S)


@pytest.mark.parametrize("count", first_in_ci([3, 7]))
def test_a_failed_release_with_another_count_keeps_the_last_good_one(count: int) -> None:
    async def main() -> None:
        sim = simulation(seed=1)
        async with sim.running():
            await sim.apply(managers(1), workers(2), GOOD)
            await sim.converged(60)
            await sim.apply({**GOOD, "Env": {"EDITION": "second"}})
            await sim.converged(120)
            before = running_tasks(sim)
            await sim.apply({**GOOD, "Image": "web:none", "Count": count})
            await sim.clock.sleep(90)
            assert await is_told(sim)
            assert len(before & running_tasks(sim)) == min(5, count)

    run(main, HOUR_S)
