"""Everything removed from the clusters of the settings, when no controller runs."""

import pytest

from skep.controller.clusters.static import StaticClusters
from skep.controller.stacks.cluster import remove_all_objects
from skep.controller.workloads.running_owners import refuse_running_owners
from skep.model.docker.engine import StaticCluster
from skep.model.errors import RefusedError, UnavailableError
from skep.model.views.views import Caller
from skep.server.daemon import remove_workloads
from tests.sim.controller import Simulation, simulation, workload
from tests.sim.loop import run
from tests.sim.machines.test_clusters import found
from tests.sim.stack_files import request, service, shop, with_config

FARM = StaticCluster("farm", ("sim://e1", "sim://e2"))


async def farmed() -> Simulation:
    """Four containers on two engines and a service of two on a Swarm, and beside them what is not skep's."""
    sim = simulation(seed=1)
    for name in ("e1", "e2"):
        sim.world.add_engine(name, "web:1", "db:1")
    await found(sim, "10.9.5.1", "10.9.5.2")
    sim.static = (FARM, *sim.static)
    async with sim.running():
        await sim.apply(workload(count=4) | {"Cluster": "farm"})
        await sim.apply(workload("two", count=2) | {"Cluster": "prod"})
        await sim.converged(60)
    labels = {"skep.controller": "another", "skep.workload": "web"}
    await sim.world.engines.engine("sim://e1").create_container("other", {"Image": "db:1", "Labels": labels})
    await sim.world.engines.engine("sim://e1").create_container(
        "machine", {"Image": "db:1", "Labels": {"skep.controller": "skep"}}
    )
    return sim


def test_containers_and_services_of_this_controller_go_and_nothing_else() -> None:
    async def main() -> None:
        sim = await farmed()
        removed = await remove_workloads(sim.static, sim.world.engines, "skep")
        assert sorted(line.split()[0] for line in removed) == ["container"] * 4 + ["service"]
        left = [c.shown.name for host in sim.world.alone.values() for c in host.containers.values()]
        assert left == ["other", "machine"]
        assert await sim.world.engines.engine(sim.static[1].endpoints[0]).services() == []
        assert await remove_workloads(sim.static, sim.world.engines, "skep") == ()

    run(main)


@pytest.mark.parametrize(("cluster", "name"), [(0, "web"), (1, "two")], ids=["engines", "swarm"])
def test_another_user_is_refused_only_while_the_owner_runs(cluster: int, name: str) -> None:
    async def main() -> None:
        sim = await farmed()
        engines = [sim.world.engines.engine(endpoint) for endpoint in sim.static[cluster].endpoints]
        async with sim.running():
            await sim.converged(60)
            with pytest.raises(RefusedError, match=f"a running server with the controller name skep manages .* {name}"):
                await refuse_running_owners(engines, "skep", (), sim.clock)
        await refuse_running_owners(engines, "skep", (), sim.clock)

    run(main)


def test_nothing_is_removed_while_an_engine_does_not_answer() -> None:
    async def main() -> None:
        sim = await farmed()
        sim.world.alone["e2"].halt()
        with pytest.raises(UnavailableError, match="nothing was removed, because an engine in the settings is"):
            await remove_workloads(sim.static, sim.world.engines, "skep")
        assert len(sim.world.alone["e1"].containers) == 4

    run(main)


def test_the_objects_of_stacks_go_unless_another_service_uses_them() -> None:
    async def main() -> None:
        sim = await farmed()
        async with sim.running() as core:
            await core.commands.apply(request(shop(with_config("web"), site=b"one", cluster="prod")), Caller("ann"))
            await sim.converged(60)
        [swarm], engines = sim.world.swarms(), sim.world.engines
        swarm.services.create(service("other").body)
        await remove_workloads(sim.static, engines, "skep")
        static = StaticClusters(sim.static, engines, sim.clock, lambda name: None)
        assert await remove_all_objects(sim.store, static, engines, sim.clock) == ("config shop_site on cluster prod",)
        assert list(swarm.objects.all) == [("network", "shop_default")]

    run(main)
