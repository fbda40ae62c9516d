"""Restart, stop and start on simulated plain Engines."""

import pytest

from skep.cli.waits.wait import Goal
from skep.model.errors import RefusedError
from skep.model.lifecycle import Verb
from tests.sim.container_farm import Farm, farmed
from tests.sim.container_hosts import Behaviour
from tests.sim.container_run import farm as simulated_farm
from tests.sim.loop import run
from tests.sim.operations.test_lifecycle import SHOP, WEB, ask, do, line_of, wait
from tests.sim.stacks.test_stacks_on_engine import deploy, web


def containers(farm: Farm, name: str = "web") -> dict[str, object]:
    """The name and volumes of each running container, by ID."""
    return {one.shown.id: (one.shown.name, one.shown.volumes) for _, one in farm.containers(name)}


def test_a_start_brings_back_the_same_containers_with_their_anonymous_volumes() -> None:
    async def body(farm: Farm) -> None:
        for host in farm.hosts:
            host.image_volumes = {"web:1": ("/data",)}
        await farm.up(3)
        before = containers(farm)
        with pytest.raises(RefusedError, match="would lose its anonymous volumes"):
            await ask(farm, "restart", WEB)
        await do(farm, "stop", WEB)
        assert containers(farm) == {}
        await farm.clock.sleep(900)
        assert (containers(farm), (await line_of(farm, Goal(WEB, 1))).word) == ({}, "Stopped")
        await do(farm, "start", WEB)
        assert containers(farm) == before

    farmed(body, engines=2)


@pytest.mark.slow
@pytest.mark.parametrize("crash_at", [*range(-9, 0), *range(1, 10)])
def test_a_crash_at_any_step_loses_no_container_and_repeats_no_restart(crash_at: int) -> None:
    async def main() -> None:
        site = Farm(simulated_farm(1, 1, None))
        async with site.sim.running():
            await site.up(2)
        before, verbs = containers(site), tuple[Verb, ...](("stop", "start", "restart"))
        for verb in verbs:
            async with site.sim.running():
                await ask(site, verb, WEB)
            life = site.sim.begin(crash_at)
            await site.clock.sleep(30)
            await life.kill()
            async with site.sim.running():
                [line] = await wait(site, Goal(WEB, 1, stopped=verb == "stop"))
                await site.clock.sleep(30)
            now = containers(site)
            assert line.done
            assert now == {"stop": {}, "start": before}[verb] if verb != "restart" else not now.keys() & before.keys()
        assert (len(now), len(site.made_s())) == (2, 4)

    run(main)


def test_a_stop_is_not_done_while_an_engine_is_unreachable() -> None:
    async def body(farm: Farm) -> None:
        await farm.up(3)
        farm.hosts[0].halt()
        await ask(farm, "stop", WEB)
        await farm.clock.sleep(600)
        line = await line_of(farm, Goal(WEB, 1, stopped=True))
        assert (line.done, line.failed, "may still run there" in line.detail) == (False, False, True)
        farm.hosts[0].boot()
        await do(farm, "stop", WEB)
        assert containers(farm) == {}

    farmed(body, engines=3)


@pytest.mark.parametrize(("exits_after_s", "exit_code"), [(1.0, 0), (1.0, 1), (1000.0, 0)])
def test_only_an_unfinished_job_runs_after_a_start(exits_after_s: float, exit_code: int) -> None:
    async def body(farm: Farm) -> None:
        farm.world.behaviours["web:1"] = Behaviour(exits_after_s=exits_after_s, exit_code=exit_code)
        await deploy(farm, web("restart: 'no'"))
        await do(farm, "stop", SHOP)
        await ask(farm, "start", SHOP)
        await farm.clock.sleep(120)
        assert (len(farm.made_s()), len(farm.attempts("start"))) == (1, 1 + (exits_after_s > 1))

    farmed(body)


def test_a_start_follows_its_dependency_at_once_and_runs_only_the_newest_spec() -> None:
    async def body(farm: Farm) -> None:
        def file(release: int) -> str:
            keys = (f"environment: [A={release}]", "depends_on: [db]", "deploy: {replicas: 2}")
            return web(*keys) + "  db: {image: 'web:1'}\n"

        farm.watch.asked("shop_db", 1, None)
        await deploy(farm, file(1), replicas=2)
        await do(farm, "stop", SHOP)
        await deploy(farm, file(2), replicas=2)
        await do(farm, "start", SHOP, "db")
        starts, asked_s = len(farm.attempts("start")), farm.now_s
        await do(farm, "start", SHOP)
        assert [at_s - asked_s < 3 for at_s in farm.attempts("start")[starts:]] == [True, True]

    farmed(body)


def test_a_deploy_and_a_restart_hand_on_the_anonymous_volumes_of_a_stopped_service() -> None:
    async def body(farm: Farm) -> None:
        def volumes() -> list[object]:
            return [one.shown.volumes for _, one in farm.containers("shop_web")]

        await deploy(farm, web("volumes: [/data]"))
        first = volumes()
        await do(farm, "stop", SHOP)
        await deploy(farm, web("volumes: [/data]", "environment: [A=1]"))
        assert volumes() == []
        await do(farm, "start", SHOP)
        await do(farm, "restart", SHOP)
        assert (volumes(), len(farm.made_s())) == (first, 3)

    farmed(body)
