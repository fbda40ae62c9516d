"""A cluster of the settings is a Swarm that skep knows under another name."""

import pytest

from skep.model.docker.engine import StaticCluster
from skep.model.spec import Key
from skep.model.views.views import Caller
from skep.planner.explain.second_names import second_names
from skep.store.documents import SWARMS_PATH
from tests.sim.controller import workload
from tests.sim.loop import run
from tests.sim.own_hosts import A, B, D, Site, managers, new_site, workers
from tests.sim.stack_files import request, service, shop

ANN = Caller("ann")


@pytest.mark.parametrize(
    ("formed", "declared", "used", "found"),
    [
        ({"managers": "x"}, {"prod": "x", "lab": "y"}, ["prod"], {"prod": "managers"}),
        ({}, {"b": "x", "a": "x"}, [], {"a": "b"}),
        ({}, {"b": "x", "a": "x"}, ["a"], {"b": "a"}),
        ({"unformed": ""}, {"plain": "", "silent": ""}, [], {}),
    ],
)
def test_the_name_of_a_group_comes_first_and_then_a_used_one(formed, declared, used, found) -> None:
    assert second_names(formed, declared, used) == found


def declare(site: Site, name: str = "prod", address: str = A) -> None:
    site.sim.static = (StaticCluster(name, (f"sim://{address}",)),)


async def formed() -> Site:
    site = new_site(docker=True)
    async with site.sim.running():
        await site.apply(managers(A), workers(D))
        await site.sim.converged(120)
    declare(site)
    return site


async def seen(site: Site, after_s: float = 5) -> tuple[list[str], int, list[str]]:
    await site.sim.clock.sleep(after_s)
    overview = await site.sim.core.status.overview()
    return sorted(c.id for c in overview.clusters), len(overview.nodes), [p.reason for p in overview.problems]


def test_an_unused_second_name_is_hidden_until_it_names_another_swarm() -> None:
    async def main() -> None:
        site = await formed()
        async with site.sim.running():
            assert await seen(site) == (["managers"], 2, [])
            await site.apply(workload(count=1))
            await site.sim.converged(60)
        declare(site, address="nowhere")
        async with site.sim.running():
            assert await seen(site) == (["managers"], 2, [])
        site.sim.world.kernel.observers.remove(site.watch)
        await site.by_hand([B], [])
        declare(site, address=B)
        async with site.sim.running():
            assert await seen(site) == (["managers", "prod"], 2, ["OtherSwarm"])

    run(main)


def test_specs_with_a_hidden_name_go_to_the_first() -> None:
    async def main() -> None:
        site, stack = await formed(), request(shop(service("web"), cluster="prod"))
        async with site.sim.running() as core:
            await seen(site)
            await site.apply(workload(count=1) | {"Cluster": "prod"})
            (change,) = await core.commands.apply(stack, ANN)
            assert "prod is a second name of cluster managers" in "".join(change.stack.notes)
            await site.sim.converged(120)
        async with site.sim.running() as core:
            assert [change.change for change in await core.commands.apply(stack, ANN)] == ["unchanged"]
            assert await seen(site) == (["managers"], 2, [])
            assert [view.second_names for view in await core.status.clusters()] == [("prod",)]

    run(main)


def test_a_swarm_that_a_group_founds_on_a_declared_engine_has_one_name() -> None:
    async def main() -> None:
        site = new_site(docker=True)
        site.sim.world.kernel.observers.remove(site.watch)
        declare(site)
        async with site.sim.running() as core:
            for _ in range(2):
                await site.apply(managers(A))
                assert await seen(site, 70) == (["managers"], 1, [])
                await core.commands.delete(Key.parse("group/managers"), ANN, dissolve=True)
                assert await seen(site, 30) == (["prod"], 1, [])

    run(main)


def test_a_second_name_in_use_keeps_working_and_its_advice_restarts_nothing() -> None:
    async def deploy(site: Site, cluster: str) -> set[str]:
        await site.apply(workload(count=1) | {"Cluster": cluster})
        await site.sim.core.commands.apply(request(shop(service("web"), cluster=cluster)), ANN)
        await site.sim.converged(120)
        return site.tasks() | {task.id for task in site.swarm.services.find("shop_web").tasks}

    async def main() -> None:
        site = await formed()
        site.sim.clean_images = frozenset({"prod"})
        async with site.sim.running():
            assert (await seen(site))[2] == ["SameSwarm"]
            tasks = await deploy(site, "prod")
        site.sim.clean_images = frozenset()
        async with site.sim.running() as core:
            assert (await seen(site))[2] == ["SameSwarm"]
            await site.sim.converged(60)
            for key in ("workload/web", "stack/shop"):
                await core.commands.free(Key.parse(key), ANN)
        declare(site, "managers")
        async with site.sim.running():
            assert await deploy(site, "managers") == tasks
            assert await seen(site) == (["managers"], 2, [])

    run(main)


def test_a_former_swarm_that_has_plain_containers_keeps_working() -> None:
    async def main() -> None:
        site = new_site(docker=True)
        declare(site)
        async with site.sim.running() as core:
            await core.commands.apply(request(shop(service("web"))), ANN)
            await site.sim.converged(60)
        await site.sim.store.put(SWARMS_PATH + "prod", b"left")
        async with site.sim.running():
            assert await seen(site) == (["prod"], 1, [])

    run(main)
