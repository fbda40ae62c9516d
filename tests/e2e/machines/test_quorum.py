"""The majority of a Swarm's managers, on real engines: what it outlives, and how a Swarm that lost it is recovered."""

import threading
from collections.abc import Iterator
from contextlib import contextmanager

import pytest

from tests.e2e.conftest import MakeSkep
from tests.e2e.machine import ask
from tests.e2e.skep import Skep
from tests.e2e.specs import changed, small
from tests.e2e.waiting import POLL_S, eventually, phase
from tests.e2e.world import Seen, World

pytestmark = [pytest.mark.docker, pytest.mark.slow]

COUNT = 3


def three_managers(skep: Skep) -> str:
    """Containers run on the worker alone: those on a manager end with it."""
    first = f'"{skep.subnet}.10"'
    text = changed(small(skep), first, f'{first}, "{skep.subnet}.11", "{skep.subnet}.12"', 1)
    return changed(text, "Count: 3\n", "Count: 3\nConstraints: [node.role==worker]\n", 1)


@pytest.fixture(scope="module")
def swarm(make_skep: MakeSkep) -> World:
    """A Swarm of three managers and a worker; each test leaves it whole."""
    skep = make_skep()
    with phase("three managers and a worker: to all running"):
        skep.apply(three_managers(skep))
    return World(skep)


def node_id(world: World, machine: Seen) -> str:
    info = ask(world.socket(machine), "/info") or {"Swarm": {}}
    return str(info["Swarm"].get("NodeID", ""))


def raft(world: World) -> dict[str, bool]:
    """The members' node IDs, and who leads; empty while no manager can tell."""
    for machine in world.machines("managers"):
        if nodes := ask(world.socket(machine), "/nodes"):
            found = {node["ID"]: node.get("ManagerStatus") for node in nodes}
            return {id: status.get("Leader", False) for id, status in found.items() if status}
    return {}


def named(world: World, *, leader: bool) -> list[str]:
    """The leader's machine, or those of the followers."""
    eventually(lambda: len(raft(world)), COUNT)
    leads = raft(world)
    return [m.name for m in world.machines("managers") if leads.get(node_id(world, m)) is leader]


def lose(world: World, *names: str) -> None:
    """With their disks. skep is held meanwhile, or it would make them again before the disks can be removed."""
    with world.skep.held():
        world.skep.engine.docker("rm", "-fv", *names)
        world.skep.engine.docker("volume", "rm", *names)


def what_lives_on(world: World) -> tuple[object, ...]:
    """The Swarm, its service and its containers."""
    [manager, *_] = world.machines("managers")
    cluster = ask(world.socket(manager), "/info")["Swarm"]["Cluster"]["ID"]
    services = ask(world.socket(manager), "/services")
    return cluster, [service["ID"] for service in services], world.containers()


def await_whole(world: World) -> None:
    """All machines are nodes, no other nodes are left, and skep sees it so."""
    eventually(lambda: (len(raft(world)), raft(world).keys() <= world.memberships()), (COUNT, True))
    world.skep.await_converged()
    eventually(lambda: len(every_node(world)), COUNT + 1)


def every_node(world: World) -> list[object]:
    [manager, *_] = world.machines("managers")
    return ask(world.socket(manager), "/nodes") or []


@contextmanager
def members_within(world: World, most: int) -> Iterator[None]:
    """The raft never has more members in the block, as often as it can be asked."""
    seen, over = [0], threading.Event()

    def look() -> None:
        while not over.wait(POLL_S):
            seen.append(len(raft(world)))

    thread = threading.Thread(target=look)
    thread.start()
    try:
        yield
    finally:
        over.set()
        thread.join()
    assert max(seen) <= most


@pytest.mark.parametrize("leader", [False, True], ids=["follower", "leader"])
def test_a_manager_is_lost_with_its_disk_and_then_its_successor(swarm: World, leader: bool) -> None:
    """semantics.md N6: the dead leave the raft before others join."""
    before = what_lives_on(swarm)
    [first, *_] = named(swarm, leader=leader)
    known = raft(swarm).keys()
    with members_within(swarm, COUNT), phase(f"the {'leader' if leader else 'follower'} and its successor lost: to 3"):
        lose(swarm, first)
        eventually(lambda: bool(raft(swarm).keys() - known), True)
        [successor] = [m.name for m in swarm.machines("managers") if node_id(swarm, m) not in known]
        lose(swarm, successor)
        await_whole(swarm)
    assert what_lives_on(swarm) == before


@pytest.mark.parametrize("followers", [0, 1])
def test_a_leader_that_was_killed_is_started_alone_or_with_a_follower(swarm: World, followers: int) -> None:
    before, machines = what_lives_on(swarm), swarm.machines()
    killed = [*named(swarm, leader=True), *named(swarm, leader=False)[:followers]]
    with phase(f"the leader and {followers} followers killed: to 3"):
        with phase(f"the leader and {followers} followers killed: to all started"):
            swarm.skep.engine.docker("kill", *killed)
            eventually(lambda: [m.runs for m in swarm.machines("managers")], [True] * COUNT)
        await_whole(swarm)
    assert swarm.machines() == machines
    assert what_lives_on(swarm) == before


def test_a_leader_that_is_cut_off_does_not_hide_the_others(swarm: World) -> None:
    skep, [leader], [network] = swarm.skep, named(swarm, leader=True), swarm.networks()
    address = next(view["slot"] for view in members(skep) if view["id"] == leader)
    skep.engine.docker("network", "disconnect", network, leader)
    with phase("the leader cut off: to told"):
        eventually(lambda: [m["id"] for m in members(skep) if m["health"] == "unhealthy"], [leader])
    eventually(lambda: {v["name"]: v["ready"] for v in skep.views()}, {"managers": 2, "workers": 1, "web": 3})
    skep.engine.docker("network", "connect", "--ip", address, network, leader)
    await_whole(swarm)


def members(skep: Skep) -> list[dict[str, str]]:
    [group] = [view for view in skep.views() if view["name"] == "managers"]
    found: list[dict[str, str]] = group["members"]
    return found


def test_a_swarm_that_lost_its_majority_is_recovered(swarm: World) -> None:
    """semantics.md 4.8: workers, services and containers live on."""
    skep, before = swarm.skep, what_lives_on(swarm)
    refused = skep.call("recover", "managers", "--yes")
    assert (refused.returncode, "nothing to recover" in refused.stderr) == (1, True)
    lose(swarm, *named(swarm, leader=False))
    [survivor] = swarm.machines("managers")
    [left] = [m["slot"] for m in members(skep) if m["id"] == survivor.name]
    eventually(lambda: skep.call("recover", "managers").returncode, 0, poll_s=1.0)
    told = skep.run("recover", "managers")
    assert f"skep recover managers --from {left} --yes" in told
    assert "skep recover managers" in skep.run("status")
    with phase("two of three managers lost: from recover to 3"):
        done = skep.call("recover", "managers", "--yes", "--why", "two disks are gone")
        if done.returncode:  # Docker's race in semantics.md 4.8
            assert f"Restart Docker on {left}" in done.stderr
            skep.engine.docker("restart", survivor.name)
        await_whole(swarm)
    assert what_lives_on(swarm) == before
    assert "two disks are gone" in skep.run("logs", "group/managers")
