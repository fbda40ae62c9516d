"""Keys that can't be there together: the second one is refused, and the first one is named."""

from collections.abc import Mapping
from contextlib import nullcontext

import pytest

from skep.controller.state.specs import Author
from skep.model.errors import RefusedError
from skep.model.json import RawJson
from skep.model.spec import Key
from tests.controller.commands.test_commands import at_a_desk
from tests.controller.desk import Desk
from tests.fakes.instances import SimInstances
from tests.sim.controller import managers, workers, workload


def _named(id: str, *addresses: str, plugin: str = "instance-sim") -> dict[str, object]:
    properties = {
        "Allocation": {"LogicalIDs": addresses},
        "Instance": {"Plugin": plugin},
        "Flavor": {"Plugin": "flavor-vanilla"},
    }
    return {"ID": id, "Properties": properties}


def _at(name: str, port: int, mode: str = "ingress") -> dict[str, object]:
    return {**workload(name), "Ports": [{"Target": 8080, "Published": port, "Mode": mode}]}


CASE = "group WORKERS conflicts with group workers: their IDs differ only in case"
CLASHES: list[tuple[str, list[object], list[object], str]] = [
    ("an ID in other letters", [workers(1)], [{**workers(1), "ID": "WORKERS"}], CASE),
    ("both in one apply", [], [workers(1), {**workers(1), "ID": "WORKERS"}], CASE),
    ("the first one applied again, too", [workers(1)], [{**workers(1), "ID": "WORKERS"}, workers(1)], CASE),
    (
        "another ID with the same addresses",
        [_named("old", "10.0.0.1", "10.0.0.2")],
        [_named("new", "10.0.0.2", "10.0.0.3")],
        "group new conflicts with group old: both use the addresses 10.0.0.2. Use the ID old",
    ),
    (
        "an address of another group that is added later",
        [_named("a", "10.0.0.1"), _named("b", "10.0.0.2")],
        [_named("b", "10.0.0.2", "10.0.0.1")],
        "group b conflicts with group a: both use the addresses 10.0.0.1",
    ),
    (
        "a workload in other letters on a Swarm",
        [managers(1), workload("web")],
        [workload("WEB")],
        "workload WEB conflicts with workload web: cluster managers is a Swarm",
    ),
    (
        "a port that another workload publishes on the Swarm",
        [managers(1), _at("web", 80)],
        [_at("shop", 80, mode="host")],
        "workload shop conflicts with workload web: both publish port 80/tcp on the Swarm managers",
    ),
    ("two workloads of one apply", [managers(1)], [_at("web", 80), _at("shop", 80)], "both publish port 80/tcp"),
]


@pytest.mark.parametrize(("there", "applied", "words"), [row[1:] for row in CLASHES], ids=[row[0] for row in CLASHES])
def test_the_second_is_refused_and_nothing_changed(there: list[object], applied: list[object], words: str) -> None:
    async def body(desk: Desk) -> None:
        if there:
            await desk.apply(*there)
        before = await desk.catalog.list()
        with pytest.raises(RefusedError, match=words):
            await desk.apply(*applied)
        assert await desk.catalog.list() == before

    at_a_desk(body)


TAKEN: list[tuple[str, list[object], list[object]]] = [
    (
        "an address that moves to another group",
        [_named("a", "10.0.0.1")],
        [_named("a", "10.0.0.3"), _named("b", "10.0.0.1")],
    ),
    ("names that are no addresses", [_named("a", "one")], [_named("b", "one")]),
    ("the same spec again", [_named("a", "10.0.0.1")], [_named("a", "10.0.0.1")]),
    ("workloads of two names", [managers(1), workload("web")], [workload("web2")]),
    ("a port that moves", [managers(1), _at("web", 80)], [_at("web", 81), _at("shop", 80)]),
    ("a port on single nodes", [managers(1), _at("web", 80, mode="host")], [_at("shop", 80, mode="host")]),
]


@pytest.mark.parametrize(("there", "applied"), [row[1:] for row in TAKEN], ids=[row[0] for row in TAKEN])
def test_what_can_be_there_together_is_taken(there: list[object], applied: list[object]) -> None:
    async def body(desk: Desk) -> None:
        await desk.apply(*there)
        assert await desk.apply(*applied)

    at_a_desk(body)


class Addressed(SimInstances):
    """One machine of the group `workers` exists."""

    async def addresses(self, properties: RawJson) -> Mapping[str, str]:
        return {"10.0.0.200": "workers"}


@pytest.mark.parametrize(
    ("holder", "id", "refused"),
    [("unknown", "new", True), ("stored", "new", True), ("deleted", "new", False), ("unknown", "workers", False)],
)
def test_the_address_of_another_groups_machine_is_refused(holder: str, id: str, refused: bool) -> None:
    async def body(desk: Desk) -> None:
        desk.world.instances.__class__ = Addressed
        if holder != "unknown":
            await desk.apply(workers(1))
        if holder == "deleted":
            await desk.catalog.mark_removed(Key.parse("group/workers"), Author("ann", 0.0))
        with pytest.raises(RefusedError, match="a machine of group workers has it") if refused else nullcontext():
            await desk.apply(_named(id, "10.0.0.200"))

    at_a_desk(body)


def test_workloads_on_plain_engines_may_differ_in_case() -> None:
    async def body(desk: Desk) -> None:
        await desk.apply({**workload("web"), "Cluster": "edge"})
        assert await desk.apply({**workload("WEB"), "Cluster": "edge"}) == [("workload/WEB", "created", 1)]

    at_a_desk(body, "edge")
