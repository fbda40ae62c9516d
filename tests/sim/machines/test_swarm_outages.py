"""A Swarm without a usable manager: the problem gives the cause, nothing changes, and the way out works."""

from dataclasses import replace

import pytest

from skep.model.docker.engine import EngineInfo, StaticCluster
from skep.model.errors import DeniedError, RefusedError
from skep.model.spec import Key
from skep.model.views.overview import Attention, ProblemView
from skep.model.views.views import Caller
from tests.fakes.engine import FakeEngine
from tests.sim import controller
from tests.sim.controller import Simulation, simulation, workload
from tests.sim.faults import _Engine
from tests.sim.loop import run
from tests.sim.own_hosts import A, B, C, D, Site, managers, new_site, on_hosts, workers
from tests.sim.seeds import first_in_ci
from tests.sim.stack_files import request, service, shop

ANN, MANAGERS = Caller("ann"), Key.parse("group/managers")
ORIGINS = pytest.mark.parametrize("origin", ["settings", "group"])


async def deployed(origin: str, *addresses: str) -> Site:
    """Cluster prod with these managers, a worker and a stack. No controller runs."""
    site = new_site(docker=True)
    if origin == "settings":
        await site.by_hand([*addresses], [D])
        site.sim.static = (StaticCluster("prod", tuple(f"sim://{address}" for address in addresses)),)
    async with site.sim.running() as core:
        if origin == "group":
            await site.apply(managers(*addresses, Cluster="prod"), workers(D))
            await site.sim.converged(120)
        await core.commands.apply(request(shop(service("web"))), ANN)
        await site.sim.converged(120)
    return site


async def the_problem(sim: Simulation, after_s: float = 100) -> ProblemView:
    await sim.clock.sleep(after_s)
    problems = await sim.core.status.problems()
    assert [(p.reason, p.attention) for p in problems] == [("ClusterUnreachable", Attention.NEEDS_YOU)], problems
    return problems[0]


async def refusal(sim: Simulation, cluster: str = "prod") -> str:
    with pytest.raises(RefusedError) as refused:
        await sim.core.clusters.recover(cluster, "", ANN, confirmed=True)
    return str(refused.value)


@ORIGINS
@pytest.mark.parametrize(
    ("state", "error", "cause"),
    first_in_ci(
        [
            ("inactive", "", "none of its known managers manages the Swarm now"),
            ("error", "certificate has expired", "none of its known managers manages the Swarm now"),
            ("pending", "", "the managers are starting"),
            ("pending", "The swarm does not have a leader", "the Swarm has no quorum"),
            ("locked", "Swarm is encrypted", "the Swarm is locked"),
        ]
    ),
)
def test_a_known_swarm_stays_one_whatever_its_engine_says(
    monkeypatch: pytest.MonkeyPatch, origin: str, state: str, error: str, cause: str
) -> None:
    async def info(engine: FakeEngine, read=_Engine.info) -> EngineInfo:
        return replace(await read(engine), swarm_state=state, error=error, control=False, cluster_id="", node_id="")

    async def main() -> None:
        sim = (await deployed(origin, A)).sim
        acts = dict(sim.world.acts)
        monkeypatch.setattr(_Engine, "info", info)
        async with sim.running():
            problem = await the_problem(sim)
            assert (problem.cause, "skep recover" in str(problem)) == (cause, "quorum" in cause)
            monkeypatch.undo()
            await sim.converged(60)
        assert sim.world.acts == acts

    run(main)


def test_a_manager_that_has_left_does_not_hold_up_the_others() -> None:
    async def main() -> None:
        site = await deployed("settings", A, B, C)
        async with site.sim.running() as core:
            site.hosts[C].engine.leave()
            await site.sim.clock.sleep(60)
            await site.apply(workload(count=1))
            await site.sim.converged(60)
            with pytest.raises(RefusedError, match=f"may still run: sim://{A} is in a Swarm"):
                await core.clusters.accept("prod", "none", ANN)

    run(main)


def test_a_swarm_becomes_plain_engines_once_that_is_accepted() -> None:
    async def main() -> None:
        site = await deployed("settings", A)
        sim, engine = site.sim, site.hosts[A].engine
        async with sim.running() as core:
            await sim.converged(60)
            engine.leave()
            await site.apply(workload(count=1))
            await core.commands.delete(Key.parse("stack/shop"), ANN)
            await sim.clock.sleep(100)
            assert "skep cluster accept prod none" in str(await core.status.problems())
            assert not engine.containers
            assert (await core.clusters.accept("prod", "none", ANN)).kind == "engine"
            await core.commands.delete(Key.parse("workload/web"), ANN)
            await site.apply(workload(count=1))
            await sim.converged(60)
        assert len(engine.containers) == 1

    run(main)


@pytest.mark.slow
@ORIGINS
def test_a_missing_key_is_no_lost_swarm(monkeypatch: pytest.MonkeyPatch, origin: str) -> None:
    async def deny(engine: FakeEngine) -> None:
        raise DeniedError("Permission denied (publickey)")

    async def main() -> None:
        site = await deployed(origin, A, B, C)
        monkeypatch.setattr(FakeEngine, "_reach", deny)
        for host in site.hosts.values():
            host.login_error = "Permission denied (publickey)"
        async with site.sim.running():
            problem = await the_problem(site.sim)
            assert problem.cause == "skep cannot log in to the managers"
            for text in (str(problem), await refusal(site.sim), str(await site.sim.views())):
                assert "publickey" in text
                assert [word for word in ("quorum", "skep recover", "for good") if word in text] == []

    run(main)


@ORIGINS
def test_slow_logins_at_the_start_frighten_nobody(monkeypatch: pytest.MonkeyPatch, origin: str) -> None:
    async def main() -> None:
        sim = (await deployed(origin, A, B, C)).sim
        logged_in_s = sim.clock.monotonic_s() + 8

        async def reach(engine: FakeEngine, reach=FakeEngine._reach) -> object:
            await sim.clock.sleep(max(0, logged_in_s - sim.clock.monotonic_s()))
            return await reach(engine)

        monkeypatch.setattr(FakeEngine, "_reach", reach)
        async with sim.running() as core:
            told = ""
            for _ in range(30):
                await sim.clock.sleep(0.5)
                told += str(await core.status.problems())
            assert "no manager has responded yet" in told
            assert [word for word in ("quorum", "recover", "for good", "needs-you") if word in told] == []
            await sim.converged(60)

    run(main)


@pytest.mark.slow
@ORIGINS
def test_a_lost_quorum_keeps_its_cause(origin: str) -> None:
    async def main() -> None:
        site = await deployed(origin, A, B, C)
        async with site.sim.running() as core:
            await site.sim.converged(60)
            site.switch(B, on=False)
            site.switch(C, on=False)
            for after_s in (130, 3, 5, 7, 11):
                assert "`skep recover prod`" in (await the_problem(site.sim, after_s)).advice
            assert (await core.clusters.recover("prod", "", ANN, confirmed=False)).manager == A

    run(main)


def test_the_lost_manager_of_the_settings_has_a_way_out() -> None:
    async def main() -> None:
        site = await deployed("settings", A)
        site.switch(A, on=False)
        async with site.sim.running():
            for text in ((await the_problem(site.sim)).advice, await refusal(site.sim)):
                assert "`docker swarm init` on one, and then `skep cluster accept prod SWARM_ID`" in text

    run(main)


@pytest.mark.slow
@pytest.mark.parametrize("is_rebuilt", [False, True])
def test_the_way_out_after_the_loss_of_the_only_host_works(is_rebuilt: bool) -> None:
    async def body(site: Site) -> None:
        sim = site.sim
        await site.apply(managers(A), workers(D))
        await sim.converged(120)
        await sim.core.commands.apply(request(shop(service("web"))), ANN)
        await sim.converged(120)
        site.build(A, docker=True) if is_rebuilt else site.switch(A, on=False)
        for text in ((await the_problem(sim)).advice, await refusal(sim, "managers")):
            assert "`skep group destroy managers --dissolve --cascade`" in text
        await sim.core.commands.delete(MANAGERS, ANN, cascade=True, dissolve=True)
        await sim.until(lambda views: not views, 200)
        sim.world.kernel.observers.remove(site.watch)
        await site.apply(managers(A if is_rebuilt else B), workers(D), workload())
        await sim.converged(120)

    on_hosts(body)


@pytest.mark.slow
def test_the_way_out_after_the_loss_of_the_only_machine_works() -> None:
    async def main() -> None:
        sim, documents = simulation(1), (controller.managers(), controller.workers(1), workload(count=1))
        sim.overview = True
        async with sim.running() as core:
            await sim.apply(*documents)
            await sim.converged(120)
            sim.world.vanish(sim.world.group("managers")[0])
            for text in ((await the_problem(sim)).advice, await refusal(sim, "managers")):
                assert "`skep group destroy managers --cascade`" in text
            sim.world.kernel.observers.clear()
            await core.commands.delete(MANAGERS, ANN, cascade=True)
            await sim.until(lambda views: not views, 200)
            await sim.apply(*documents)
            await sim.converged(120)

    run(main)
