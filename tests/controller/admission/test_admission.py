"""What the cluster of a workload would refuse for good is refused before it is stored."""

import pytest

from skep.model.errors import InvalidError
from tests.controller.desk import Desk
from tests.sim.controller import managers, simulation, workload
from tests.sim.loop import run


def test_what_a_swarm_refuses_is_refused_with_its_place() -> None:
    async def body() -> None:
        desk = Desk()
        await desk.apply(managers(1))
        with pytest.raises(InvalidError) as caught:
            await desk.apply(
                workload("my.app") | {"Networks": ["none"]}, workload() | {"Constraints": ['node.labels.x==""']}
            )
        assert [fault.path for fault in caught.value.faults] == ["Name", "Networks[0]", "Constraints[0]"]
        assert [str(d.key) for d in await desk.catalog.list()] == ["group/managers"]

    run(body)


def test_the_managers_may_come_with_the_workload() -> None:
    async def body() -> None:
        with pytest.raises(InvalidError, match=r"Name: a Swarm service name"):
            await Desk().apply(managers(1), workload("my.app"))

    run(body)


def test_a_workload_whose_cluster_is_not_known_is_taken() -> None:
    async def body() -> None:
        assert await Desk().apply(workload("my.app")) == [("workload/my.app", "created", 1)]

    run(body)


def test_what_every_cluster_refuses_is_refused_without_one() -> None:
    async def body() -> None:
        with pytest.raises(InvalidError, match=r"Resources\.Limits\.Memory: must be at least 6MiB"):
            await Desk().apply(workload() | {"Resources": {"Limits": {"Memory": "5MiB"}}})

    run(body)


def test_the_whole_controller_knows_of_what_kind_a_cluster_is() -> None:
    async def body() -> None:
        sim = simulation(1)
        async with sim.running():
            await sim.apply(managers(1))
            with pytest.raises(InvalidError, match=r"Name: a Swarm service name"):
                await sim.apply(workload("my.app"))

    run(body)
