"""The known cause of a crash loop travels from the engine to the advice of its problem."""

import pytest

from tests.fakes.host import FakeContainer
from tests.fakes.services import Orchestrator
from tests.sim.container_farm import HOUR_S, farm
from tests.sim.container_hosts import AloneHost
from tests.sim.controller import Simulation, workload
from tests.sim.loop import run
from tests.sim.stack_files import service
from tests.sim.stacks.test_stack_deploys import Shop, play


async def crash_causes(sim: Simulation) -> dict[str, str]:
    assert sim.core is not None
    await sim.clock.sleep(40)
    return {one.name: one.cause for one in await sim.core.status.problems() if one.reason == "CrashLooping"}


def test_services_whose_containers_cannot_start_say_so(monkeypatch: pytest.MonkeyPatch) -> None:
    error = "starting container failed: invalid mount config"
    monkeypatch.setattr(Orchestrator, "_die", lambda self, one, task: self._fail(one, task, "failed", error))

    async def body(it: Shop) -> None:
        it.sim.world.mark_bad("web:2")
        await it.send(service("api", "web:2"))
        await it.sim.apply(workload("web", 1, "web:2"))
        assert await crash_causes(it.sim) == dict.fromkeys(("shop_api", "web"), "containers cannot be started")

    play(body)


def test_containers_that_run_out_of_memory_say_so(monkeypatch: pytest.MonkeyPatch) -> None:
    end = AloneHost.end

    def starve(host: AloneHost, container: FakeContainer, exit_code: int) -> None:
        container.out_of_memory = True
        end(host, container, exit_code)

    monkeypatch.setattr(AloneHost, "end", starve)

    async def main() -> None:
        sim = farm(1, 1, None)
        sim.overview = True
        async with sim.running():
            await sim.apply(workload("web", 1) | {"Command": ["exit 137"]})
            assert await crash_causes(sim) == {"web": "containers run out of memory"}

    run(main, HOUR_S)
