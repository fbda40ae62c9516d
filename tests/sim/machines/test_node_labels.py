"""NodeLabels change in place, and only those that skep has set."""

import pytest

from tests.sim.controller import Simulation, managers
from tests.sim.core.test_controller import simulated


def labelled(labels: dict[str, str] | None, *, combo: bool) -> dict:
    spec = managers(3)
    flavor = {"Plugin": "flavor-swarm", "Properties": {"Type": "manager", **({"NodeLabels": labels} if labels else {})}}
    spec["Properties"]["Flavor"] = {"Plugin": "flavor-combo", "Properties": {"Flavors": [flavor]}} if combo else flavor
    return spec


@pytest.mark.parametrize("combo", [False, True])
def test_node_labels_change_in_place_and_leave_other_labels(combo: bool) -> None:
    async def body(sim: Simulation) -> None:
        async def labels_after(labels: dict[str, str] | None) -> list[dict[str, str]]:
            await sim.apply(labelled(labels, combo=combo))
            await sim.converged(120)
            return [node.labels for node in sim.world.swarms()[0].nodes.values()]

        await labels_after(None)
        machines = set(sim.world.machines)
        for node in sim.world.swarms()[0].nodes.values():
            node.labels |= {"disk": "ssd", "rack": "1"}
        own = {"disk": "ssd", "rack": "1"}
        assert await labels_after({"zone": "a", "rack": "1"}) == [own | {"zone": "a", "skep.labels": "zone"}] * 3
        assert await labels_after({"zone": "b"}) == [own | {"zone": "b", "skep.labels": "zone"}] * 3
        assert await labels_after(None) == [own] * 3
        assert set(sim.world.machines) == machines

    simulated(body)
