"""Day-to-day commands on a Swarm of three nodes. The tests share the Swarm, and each leaves it as it found it."""

import pytest

from tests.e2e.specs import QUICKSTART_CENSUS, quickstart
from tests.e2e.waiting import eventually
from tests.e2e.world import World

pytestmark = pytest.mark.docker


@pytest.fixture(scope="module")
def swarm(shared_world: World) -> World:
    """The quickstart: cluster `managers` of one manager and two workers, with five replicas of `web`."""
    skep = shared_world.skep
    if skep.server is None:
        skep.start()
    skep.apply(quickstart(skep))
    eventually(shared_world.census, QUICKSTART_CENSUS)
    return shared_world


def test_machines_show_the_name_and_address_of_their_nodes(swarm: World) -> None:
    machines = [member for group in swarm.skep.read("group", "ls") for member in group["members"]]
    assert {(m["nodeId"], m["node"]) for m in machines} == {(n["ID"], n["Hostname"]) for n in swarm.nodes()}
    assert len({m["address"] for m in machines if m["address"].startswith(swarm.skep.subnet)}) == 3
