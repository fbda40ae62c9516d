"""Services that a Swarm keeps otherwise than they were sent, or does not take: nothing is tried for ever."""

from typing import Any

import pytest

from skep.cli.views.tables import state_of
from skep.model.errors import SpecRefusedError
from skep.model.json import JsonObject
from skep.model.spec import Key, Kind
from skep.model.views.views import Caller
from tests.api.bodies import as_json
from tests.fakes import services
from tests.fakes.services import Orchestrator
from tests.fakes.tasks import with_defaults
from tests.sim.controller import managers, simulation, workload
from tests.sim.loop import run
from tests.sim.stack_files import request, service, shop


@pytest.mark.slow
def test_a_repair_that_repairs_nothing_backs_off_and_names_the_field(monkeypatch: pytest.MonkeyPatch) -> None:
    dropped = set[str]()

    def kept(spec: JsonObject) -> dict[str, Any]:
        """As older Swarms do with newer fields."""
        filled = with_defaults(spec)
        for field in dropped:
            filled["TaskTemplate"]["ContainerSpec"].pop(field, None)
        return filled

    monkeypatch.setattr(services, "with_defaults", kept)

    async def main() -> None:
        sim = simulation(seed=1)
        async with sim.running():
            await sim.apply(managers(1), workload("web", 2))
            await sim.converged(60)
            [swarm] = sim.world.swarms()
            dropped.add("User")
            before = swarm.services.named("web").version
            await sim.apply(workload("web", 2) | {"User": "1000"})
            await sim.clock.sleep(600)
            assert swarm.services.named("web").version - before < 20
            [view] = [v for v in await sim.views() if v.name == "web"]
            state = state_of(as_json(view))
            assert (state.word, "the spec in User" in state.detail) == ("Failing", True)
            dropped.clear()
            await sim.converged(400)

    run(main)


@pytest.mark.slow
def test_what_the_swarm_refuses_is_tried_once_until_people_ask_again(monkeypatch: pytest.MonkeyPatch) -> None:
    tries = list[object]()

    def refuse(*call: object) -> str:
        tries.append(call)
        raise SpecRefusedError("the engine answered 400: something in it is not allowed")

    async def main() -> None:
        sim = simulation(seed=1)
        async with sim.running() as core:
            await sim.apply(managers(1), workload("web", 2))
            await sim.converged(60)
            monkeypatch.setattr(Orchestrator, "create", refuse)
            monkeypatch.setattr(Orchestrator, "update", refuse)
            await sim.apply(workload("web", 3), workload("new", 1))
            await sim.clock.sleep(600)
            assert len(tries) == 2
            found = {view.name: state_of(as_json(view)) for view in await sim.views() if view.kind == "workload"}
            assert {state.word for state in found.values()} == {"Refused"}
            assert all("something in it is not allowed" in state.detail for state in found.values())
            monkeypatch.undo()
            for name in found:
                await core.commands.retry(Key(Kind.WORKLOAD, name), Caller("sim"))
            await sim.converged(60)

    run(main)


def test_what_the_cluster_lacks_is_told_at_once_and_used_as_soon_as_it_is_there() -> None:
    async def main() -> None:
        sim = simulation(seed=1)
        async with sim.running():
            await sim.apply(managers(1), workload("web", 2))
            await sim.converged(60)
            [swarm] = sim.world.swarms()
            await sim.apply(workload("web", 2) | {"Networks": ["front"]})
            await sim.clock.sleep(3)
            [view] = [v for v in await sim.views() if v.name == "web"]
            state = state_of(as_json(view))
            assert (state.word, "no network front;" in state.detail, view.ready) == ("Refused", True, 2)
            swarm.networks["front"] = "id-of-front"
            await sim.converged(60)

    run(main)


@pytest.mark.parametrize("name", ["web", "shop_web"])
@pytest.mark.parametrize("stale", [0, 1, 3])
def test_a_count_that_swarm_has_missed_is_sent_again_and_replaces_no_task(name: str, stale: int) -> None:
    async def main() -> None:
        sim = simulation(seed=1)
        async with sim.running() as core:
            await sim.apply(managers(1), workload("web", 2))
            await core.commands.apply(request(shop(service("web", replicas=2), service("db"))), Caller("ann"))
            await sim.converged(120)
            [swarm] = sim.world.swarms()
            live = swarm.services.named(name)
            live.stale_replicas, version = stale, live.version
            swarm.services.reconcile()
            kept = {task.id for task in live.tasks if task.wanted}
            assert len(kept) == stale
            await sim.clock.sleep(120)
            running = {task.id for task in live.tasks if task.state == "running"}
            assert (len(running), len(running & kept), live.version) == (2, min(stale, 2), version + 1)
            await sim.converged(60)

    run(main)
