"""The one real Swarm of scripts/test. It is the quickstart's, with a stack beside."""

from dataclasses import replace

import pytest

from tests.e2e.conftest import MakeSkep
from tests.e2e.machine import ask, docker
from tests.e2e.specs import QUICKSTART_CENSUS, quickstart
from tests.e2e.stacks.test_stacks import HOST_NETWORK, WAIT, Stack, service
from tests.e2e.waiting import eventually
from tests.e2e.world import World

pytestmark = [pytest.mark.docker, pytest.mark.quick]

STAY = "trap exit TERM; sleep 9999 & wait"


@pytest.fixture(scope="module")
def shop(make_skep: MakeSkep, tmp_path_factory: pytest.TempPathFactory) -> Stack:
    """Its database has a row in a volume on a worker."""
    world = World(make_skep())
    world.skep.apply(quickstart(world.skep))
    assert world.census() == QUICKSTART_CENSUS
    services = {
        "app": service(STAY, replicas=2),
        "db": service(STAY, placement={"constraints": ["node.role==worker"]}) | {"volumes": ["data:/data"]},
    }
    stack = Stack(world, tmp_path_factory.mktemp("shop"), "shop", services, HOST_NETWORK | {"volumes": {"data": {}}})
    stack.deploy()
    stack.exec("db", "sh", "-c", "echo kept >/data/row")
    return stack


def running(world: World, service: str) -> set[str]:
    """The service's containers, as the machines' own engines list them."""
    filters = {"label": [f"com.docker.swarm.service.name={service}"], "status": ["running"]}
    listings = (ask(world.socket(machine), "/containers/json", filters) or () for machine in world.machines())
    return {container["Id"] for listing in listings for container in listing}


def counts(world: World) -> dict[str, int]:
    return {name: len(running(world, name)) for name in ("web", "shop_app", "shop_db")}


def await_well(world: World) -> None:
    eventually(lambda: counts(world), {"web": 5, "shop_app": 2, "shop_db": 1})
    world.skep.await_converged()


def test_a_swarm_is_formed_and_runs_a_stack(shop: Stack) -> None:
    assert counts(shop.world) == {"web": 5, "shop_app": 2, "shop_db": 1}
    endpoints = shop.world.skep.read("workload", "describe", "web")["endpoints"]
    assert shop.world.skep.engine.inside("curl", "-sSf", "--noproxy", "*", *endpoints).count("hello") == 5


def test_a_failed_release_leaves_a_replica_and_is_rolled_back(shop: Stack) -> None:
    """Without a delay, Swarm may stop the second replica before it notices that the first has failed."""
    world, before = shop.world, running(shop.world, "shop_app")
    app = service(replicas=2, update_config={"delay": "2s"}) | {"entrypoint": "/no/such"}
    broken = replace(shop, services=shop.services | {"app": app})
    assert "/no/such: no such file" in broken.deploy(code=1)
    assert len(running(world, "shop_app") & before) == 1
    world.skep.run("stack", "rollback", "shop", *WAIT)
    assert shop.spec("app")["TaskTemplate"]["ContainerSpec"]["Command"] == ["sh", "-c", STAY]
    assert len(running(world, "shop_app")) == 2


def test_a_lost_node_returns_and_its_volume_is_kept(shop: Stack) -> None:
    """skep is held until Swarm has given the node up. Without the pin, the database would start on the other worker."""
    world, [db] = shop.world, running(shop.world, "shop_db")
    [home] = [machine for machine in world.machines() if world.socket(machine) == world.holder(db)]
    with world.skep.held():
        world.skep.engine.docker("kill", home.id)
        eventually(lambda: world.census().ready, 2)
        eventually(lambda: counts(world), {"web": 5, "shop_app": 2, "shop_db": 0})
    await_well(world)
    [db] = running(world, "shop_db")
    assert docker(world.socket(home), "exec", db, "cat", "/data/row") == "kept"


def test_a_killed_server_finishes_its_work_and_restarts_nothing(shop: Stack) -> None:
    world, skep = shop.world, shop.world.skep
    machines, containers = world.machines(), world.containers()
    skep.run("group", "scale", "workers", "3")
    eventually(lambda: len(world.volumes()), 4, poll_s=0.01)
    skep.kill()
    skep.start()
    eventually(lambda: world.census().ready, 4)
    await_well(world)
    census = world.census()
    assert (census.machines, census.volumes, census.nodes) == (4, 4, 4)
    assert set(machines) < set(world.machines())
    assert world.containers() == containers
