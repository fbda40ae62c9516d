"""Swarms of machines whose instance plugin knows no endpoints."""

from typing import Any

import pytest

from skep.model.errors import RefusedError
from skep.model.machine import LOGIN_TAG
from skep.model.state import Condition
from skep.model.views.views import KeyView
from skep.plugins.simulator import SimulatorInstances
from tests.fakes.kernel import Faults
from tests.sim.controller import Simulation
from tests.sim.loop import run
from tests.sim.machines.addressed import in_a_cloud

ADDRESSES = ["10.9.0.10", "10.9.0.11", "10.9.0.12"]
NAMES = ["m1", "m2", "m3"]
LONG_S = 1500.0
"""Time enough to replace an unhealthy machine twice."""


def group(id: str, allocation: dict[str, Any], type: str, plugin: str = "instance-cloud") -> dict[str, object]:
    secret = {"Plugin": "flavor-vanilla", "Properties": {"Init": ["login --password hunter2-hunter2"]}}
    flavor = {
        "Plugin": "flavor-combo",
        "Properties": [secret, {"Plugin": "flavor-swarm", "Properties": {"Type": type}}],
    }
    return {"ID": id, "Properties": {"Allocation": allocation, "Instance": {"Plugin": plugin}, "Flavor": flavor}}


def swarm(managers: list[str], workers: int = 2) -> list[dict[str, object]]:
    return [group("managers", {"LogicalIDs": managers}, "manager"), group("workers", {"Size": workers}, "worker")]


async def view_of(sim: Simulation, name: str) -> KeyView:
    return next(view for view in await sim.views() if view.name == name)


async def condition(sim: Simulation, name: str, reason: str) -> Condition:
    return next(one for one in (await view_of(sim, name)).conditions if one.reason == reason)


@pytest.mark.slow
@pytest.mark.parametrize(
    ("managers", "has_addresses", "template"),
    [
        (NAMES, True, ""),
        (ADDRESSES, False, ""),
        (NAMES, True, "tcp://{address}:2376"),
        (ADDRESSES, False, "tcp://{address}:2376"),
    ],
)
def test_a_swarm_forms_and_every_node_is_reached(managers: list[str], has_addresses: bool, template: str) -> None:
    async def main() -> None:
        sim, cloud = in_a_cloud()
        cloud.has_addresses, sim.node_endpoints = has_addresses, {"managers": template} if template else {}
        async with sim.running() as core:
            await sim.apply(*swarm(managers))
            await sim.converged(300)
            await sim.clock.sleep(LONG_S)
            nodes = await sim.world.engine(cloud.created[0]).nodes()
            engines = [await core.node_engines.of_node("managers", node) for node in nodes]
            assert [(await engine.info()).node_id for engine in engines] == [node.id for node in nodes]
            assert (len(nodes), len(cloud.created), len(cloud.host_keys)) == (5, 5, 0 if template else 5)
            assert {(LOGIN_TAG in m.spec.tags, cloud.key in m.spec.init) for m in cloud.created} == {
                (not template,) * 2
            }
            await sim.delete(*swarm(managers))
            await sim.until(lambda views: not views, 300)
        assert (sim.world.machines, cloud.host_keys) == ({}, {})

    run(main)


@pytest.mark.ci
@pytest.mark.parametrize("seed", range(5))
def test_a_swarm_forms_despite_faults_and_restarts(seed: int) -> None:
    async def main() -> None:
        sim, _ = in_a_cloud(seed, Faults(silent=0.05, stale=0.1, lose=0.1))
        for _ in range(6):
            async with sim.running():
                await sim.apply(*swarm(NAMES))
                await sim.clock.sleep(sim.random.uniform(0, 10))
        async with sim.running():
            await sim.converged(1800)
        assert (len(sim.world.swarms()), len(sim.world.machines)) == (1, 5)

    run(main)


def test_a_replacement_at_the_same_address_has_its_own_host_key() -> None:
    async def main() -> None:
        sim, cloud = in_a_cloud()
        async with sim.running() as core:
            await sim.apply(*swarm(ADDRESSES, 0))
            await sim.converged(300)
            await cloud.destroy(cloud.created[0].id)
            await sim.clock.sleep(60)
            await sim.converged(900)
            old, *_, new = cloud.created
            for node in await sim.world.engine(new).nodes():
                await (await core.node_engines.of_node("managers", node)).info()
            await sim.clock.sleep(60)
        assert (new.host.address, len(cloud.created)) == (old.host.address, 4)
        assert sorted(cloud.host_keys.values()) == sorted(sim.world.machines)

    run(main)


@pytest.mark.parametrize(
    ("plugin", "managers", "no_client", "told"),
    [
        ("instance-cloud", NAMES, "", "instance-cloud reports no addresses, and m1 is not one"),
        ("instance-cloud", ADDRESSES, "cannot run ssh", "cannot run ssh, or set node_endpoint"),
        ("instance-simulator", ADDRESSES, "", "instance-simulator runs no machines"),
    ],
)
def test_managers_without_a_way_in_are_refused(plugin: str, managers: list[str], no_client: str, told: str) -> None:
    async def main() -> None:
        sim, cloud = in_a_cloud()
        sim.more["instance-simulator"] = SimulatorInstances(sim.clock)
        cloud.has_addresses, cloud.no_client = False, no_client
        async with sim.running():
            with pytest.raises(RefusedError, match=f"no way to reach the managers of group managers: {told}"):
                await sim.apply(group("managers", {"LogicalIDs": managers}, "manager", plugin), swarm([])[1])
            await sim.clock.sleep(60)
            assert (await sim.views(), cloud.created) == ((), [])

    run(main)


@pytest.mark.slow
@pytest.mark.parametrize("template", ["", "tcp://{address}:2376"])
def test_an_unreachable_first_manager_is_kept_until_it_answers(template: str) -> None:
    async def main() -> None:
        sim, cloud = in_a_cloud()
        cloud.blocked, sim.node_endpoints = {"*"}, {"managers": template} if template else {}
        async with sim.running():
            await sim.apply(*swarm(NAMES))
            await sim.clock.sleep(LONG_S)
            told = (await condition(sim, "managers", "ManagerUnreachable")).message
            assert "skep cannot reach the engine of m1: connect to host 10.99.0.2: Connection timed out" in told
            assert len(cloud.created) == 1
            cloud.blocked = set()
            await sim.converged(300)
        assert len(cloud.created) == 5

    run(main)


@pytest.mark.slow
def test_a_swarm_that_skep_loses_sight_of_keeps_its_machines() -> None:
    async def main() -> None:
        sim, cloud = in_a_cloud()
        async with sim.running():
            await sim.apply(*swarm(NAMES))
            await sim.converged(300)
            cloud.blocked = {"*"}
            await sim.clock.sleep(LONG_S)
            assert "Connection timed out" in (await condition(sim, "managers", "Unreachable")).message
            cloud.blocked = set()
            await sim.converged(300)
        assert len(cloud.created) == 5

    run(main)


@pytest.mark.slow
def test_machines_with_the_key_of_a_lost_state_are_kept() -> None:
    async def main() -> None:
        sim, cloud = in_a_cloud()
        async with sim.running():
            await sim.apply(*swarm(NAMES))
            await sim.converged(300)
        sim.store, cloud.key = type(sim.store)(), "ssh-ed25519 BBBB"
        async with sim.running():
            await sim.apply(*swarm(NAMES))
            await sim.clock.sleep(LONG_S)
            assert "the SSH key of a lost state" in (await condition(sim, "managers", "ManagerUnreachable")).message
        sim.node_endpoints = {"managers": "tcp://{address}:2376"}
        async with sim.running():
            await sim.converged(300)
        assert (len(cloud.created), len(sim.world.machines)) == (5, 5)

    run(main)


@pytest.mark.slow
@pytest.mark.parametrize("broken", ["managers", "workers"])
def test_a_failed_init_is_shown_without_secrets_and_its_machine_is_replaced(broken: str) -> None:
    async def main() -> None:
        sim, cloud = in_a_cloud()
        cloud.broken = {broken: "+ token=abc\nwrong password hunter2-hunter2\nSWMTKN-1-abc-def\nE: no such package\n"}
        async with sim.running():
            await sim.apply(*swarm(NAMES, 1))
            await sim.clock.sleep(300)
            told = (await condition(sim, broken, "Updating")).message
            assert told.endswith("Init's last output: wrong password [hidden] | SWMTKN-… | E: no such package")
            cloud.broken = {}
            await sim.converged(900)
        assert len(cloud.created) == 5

    run(main)
