"""The nodes to which a volume can move, and the advice of a held group."""

from dataclasses import replace

import pytest

from skep.model.docker.engine import Compute, Node, Service, Task
from skep.model.spec import Mount, WorkloadSpec
from skep.model.stack import StackOrigin
from skep.model.state import Health, Member, MoveAdvice
from skep.model.volumes.volumes import with_volumes
from skep.planner.data_blocks import explain_block
from skep.planner.volume_backups.targets import after_move, movable, name_of, targets
from skep.planner.volumes.changes import VolumeSurvey, survey_of
from skep.planner.volumes.sites import SwarmData, sites
from tests.planner.volume_backups.swarms import NODE, node, service


def survey(nodes: list[Node], *services: Service, memory: int = 0) -> VolumeSurvey:
    """Each service runs on node a, and its task reserves `memory`."""
    task = Task("", "", "a", 1, "running", "running", "", "", "", 1, reserved=Compute(0, memory))
    data = SwarmData(nodes, services, [replace(task, id=one.id, service_id=one.id) for one in services], {})
    return survey_of(data, (), sites(data))


def best(found: VolumeSurvey, *volumes: str) -> list[str] | str:
    nodes, obstacle = targets(found, volumes, found.data.nodes[0])
    return obstacle or [one.name for one in nodes]


def test_volumes_that_share_a_service_move_together() -> None:
    found = survey([node("a", "xx", "yy", "zz"), node("b", "ww")], service("db", "xx", "zz"))
    assert list(movable(found, "a")) == [("xx", "zz"), ("yy",)]


def test_an_active_worker_with_few_volumes_comes_first() -> None:
    nodes = [node("a", "xx"), node("m", role="manager"), node("b", "ww"), node("c")]
    nodes += [node("d", state="down"), node("e", availability="pause")]
    assert best(survey(nodes, service("db", "xx")), "xx") == ["c", "b", "m"]


def test_the_obstacle_names_the_service() -> None:
    found = survey([node("a", "xx"), node("b")], service("db", "xx", constraints=("node.hostname==a",)))
    assert best(found, "xx") == "no other active node satisfies node.hostname==a for db"
    assert best(survey([node("a", "xx")]), "xx") == "there is no other active node"


def test_services_must_fit_together_and_beside_earlier_moves() -> None:
    nodes = [node("a", "xx", "yy"), node("b")]
    together = survey(nodes, service("one", "xx", memory=60), service("two", "xx", memory=60), memory=60)
    assert best(together, "xx") == "no other active node suits one, two"
    apart = survey(nodes, service("one", "xx", memory=60), service("two", "yy", memory=60), memory=60)
    assert best(apart, "yy") == ["b"]
    assert "enough unreserved" in best(replace(apart, data=after_move(apart.data, ["xx"], "a", "b")), "yy")


def test_an_ambiguous_host_name_gives_way_to_the_id() -> None:
    twin = replace(NODE, id="other")
    assert (name_of(twin, [twin, NODE]), name_of(twin, [twin, replace(NODE, state="down")])) == ("other", "a")


@pytest.mark.parametrize(
    ("advice", "health", "told"),
    [
        ((MoveAdvice("xx", "b"),), Health.HEALTHY, "To move the data, run `skep volume move xx b`. To give"),
        (
            (MoveAdvice("xx", "", "no"),),
            Health.HEALTHY,
            "(no): add a host, and then run `skep volume move xx NODE`. To give",
        ),
        (
            (MoveAdvice("xx", "b"), MoveAdvice("yy")),
            Health.HEALTHY,
            "xx b`. No node that stays fits yy yet: add a host",
        ),
        ((), Health.HEALTHY, "To move the data to a node that stays, run `skep volume move xx NODE`. To give"),
        ((), Health.UNHEALTHY, "volume xx. If it is beyond repair, restore a backup: `skep status` has the"),
    ],
)
def test_a_hold_names_the_way_to_keep_the_data_first(advice: tuple[MoveAdvice, ...], health: Health, told: str) -> None:
    assert told in explain_block([Member("m1", health=health, volumes=("xx",), advice=advice)], "host", "add a host")


def test_a_volume_follows_the_others_of_its_stack() -> None:
    def spec(name: str) -> WorkloadSpec:
        origin = StackOrigin("shop", name, {})
        return WorkloadSpec(name=name, image="web:1", count=1, mounts=(Mount("volume", "/v", name),), stack=origin)

    nodes = [with_volumes(node("a"), {"xx"}), node("b"), with_volumes(node("c"), {"yy"})]
    assert best(survey(nodes), "xx") == ["b", "c"]
    assert best(replace(survey(nodes), specs=[spec("xx"), spec("yy")]), "xx") == ["c", "b"]
