"""Day-to-day commands on a Swarm of three nodes. The tests share the Swarm, and each leaves it as it found it."""

import pytest

from tests.e2e.log_follower import applied, spec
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


def test_logs_merge_the_output_of_all_nodes(swarm: World) -> None:
    skep = swarm.skep
    with applied(skep, spec("talk", "echo one; echo oops >&2; sleep 1; echo two; sleep 3600", 3)):
        eventually(lambda: skep.call("workload", "logs", "talk").stdout.count("| two\n"), 3)
        done = skep.call("workload", "logs", "talk", "--timestamps")
        labels, _, times, _ = zip(*map(str.split, done.stdout.splitlines()), strict=True)
        assert {label.partition("@")[2] for label in labels} == {node["Hostname"] for node in swarm.nodes()}
        assert (list(times), done.stderr.count("oops"), done.returncode) == (sorted(times), 3, 0)
        assert skep.run("workload", "logs", "talk.2", "--no-prefix") == "one\ntwo\n"
