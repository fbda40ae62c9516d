"""Releases that fail, repeated as people and pipelines do, take no service of a Swarm down (semantics.md W42, W47)."""

import json
from collections.abc import Iterator, Mapping
from functools import partial
from typing import Any

import pytest

from tests.e2e.machine import ask
from tests.e2e.releases.serving import Serving
from tests.e2e.waiting import eventually, phase
from tests.e2e.world import World

pytestmark = pytest.mark.docker

SHOP: Mapping[str, Any] = {
    "Name": "shop",
    "Image": "skep/web:1",
    "Count": 4,
    "HealthCheck": {"Test": "wget -q -O /dev/null http://127.0.0.1:8080/", "Interval": "1s"},
}
"""One of four may be missing, unless its spec says otherwise."""

SH = ["sh", "-c"]
MEMORY = {"Limits": {"Memory": "20MiB"}}
FAILING: Mapping[str, tuple[Mapping[str, Any], str]] = {
    "no node has the image": ({"Image": "nobody/has-this:1"}, "No such image: nobody/has-this:1"),
    "no such command": ({"Command": ["/no/such"]}, "/no/such"),
    "exits with 3": ({"Command": [*SH, "exit 3"]}, "non-zero exit (3)"),
    "exits with 0": ({"Command": [*SH, "exit 0"]}, "exited with code 0"),
    "is unwell, and exits with 0 when stopped": (
        {"HealthCheck": {"Test": "exit 1", "Interval": "1s", "Retries": 2}},
        "exited with code 0",
    ),
    "takes too much memory": ({"Command": [*SH, "dd if=/dev/zero of=/dev/null bs=100M"], "Resources": MEMORY}, "137"),
}


@pytest.fixture
def shop(world: World) -> Iterator[World]:
    """The quickstart's cluster with one more workload that serves."""
    world.skep.apply(json.dumps(SHOP))
    yield world
    world.skep.run("workload", "rm", "shop", "--wait")


def release(world: World, number: int, kind: str) -> None:
    """One that fails: what is told is its own reason."""
    fields, reason = FAILING[kind]
    text = json.dumps({**SHOP, **fields, "Labels": {"release": str(number)}})
    failed = world.skep.call("apply", "-f", "-", "--wait", "--timeout", "170s", text=text)
    assert failed.returncode == 1
    told = [failed.stderr.splitlines()[-1], world.skep.run("status"), world.skep.run("workload", "describe", "shop")]
    others = {other for _, other in FAILING.values()} - {reason}
    reasons = [next(line for line in text.splitlines() if "RevisionFailed" in line) for text in told]
    assert all(reason in line for line in reasons), reasons
    assert not any(other in line for line in reasons for other in others), reasons


def repeated(world: World, *kinds: str) -> None:
    """All of them, then the way back, and the release that is fixed."""
    sockets = [world.socket(machine) for machine in world.machines()]
    with phase(f"releases that fail: {', '.join(kinds)}"), Serving(sockets, "shop") as serving:
        for number, kind in enumerate(kinds):
            release(world, number, kind)
            if number % 2:
                assert world.skep.call("workload", "retry", "shop", "--wait").returncode == 1
        assert serving.least() >= 3
        back = world.skep.run("workload", "rollback", "shop", "--wait")
        assert "4 containers keep running without a restart" in back
    with Serving(sockets, "shop") as serving:
        world.skep.apply(json.dumps({**SHOP, "Labels": {"release": "fixed"}}))
        assert serving.least() == 4


def test_releases_that_fail_take_no_more_away_than_one_may(shop: World) -> None:
    repeated(shop, "no node has the image", "exits with 3")


@pytest.mark.slow
@pytest.mark.parametrize("kind", FAILING)
def test_a_release_that_fails_five_times_in_a_row_takes_no_more_away_than_once(shop: World, kind: str) -> None:
    repeated(shop, *[kind] * 4)


@pytest.mark.slow
def test_releases_that_fail_for_all_reasons_take_no_more_away_than_one(shop: World) -> None:
    repeated(shop, *FAILING)


@pytest.mark.slow
def test_a_swarm_stays_alive_when_constraints_are_taken_away(shop: World) -> None:
    """A manager of Docker 20.10 crashes for ever of a service without a Placement whose tasks have one."""
    swarm = shop.swarm()
    for constraints in (["node.role==manager"], [], ["node.role==worker", "node.hostname!=none"]):
        shop.skep.apply(json.dumps({**SHOP, "Constraints": constraints}))
    shop.skep.apply(json.dumps({**SHOP, "Count": 2}))
    assert shop.swarm() == swarm
    assert all(machine.runs for machine in shop.machines("managers"))


ALONE = (
    "trap 'sleep 3; rm /data/held; exit 0' TERM; "
    "[ ! -e /data/held ] || exit 9; touch /data/held; while :; do sleep 0.1; done"
)
"""A database: it gives up where another one writes, and takes a while to stop."""


@pytest.mark.slow
@pytest.mark.parametrize("source", ["books", "/srv/books"], ids=["volume", "folder"])
def test_one_replica_that_writes_to_its_node_is_never_beside_another(world: World, source: str) -> None:
    skep, [manager] = world.skep, world.machines("managers")
    skep.engine.docker("exec", manager.name, "mkdir", "-p", "/srv/books")
    books = {"Name": "books", "Image": "skep/web:1", "Count": 1, "Command": [*SH, ALONE], "Mounts": [f"{source}:/data"]}
    books |= {"Constraints": ["node.role==manager"]}
    skep.apply(json.dumps(books))
    skep.apply(json.dumps({**books, "Env": {"EDITION": "second"}}))
    skep.run("workload", "scale", "books", "0", "--wait")
    assert "books" not in world.containers()
    skep.run("workload", "scale", "books", "1", "--wait")
    skep.run("workload", "rm", "books", "--wait")
    assert "books" not in world.containers()
    skep.apply(json.dumps(books))
    skep.run("workload", "rm", "books", "--wait")


@pytest.mark.slow
@pytest.mark.parametrize("surge", [0, 1], ids=["stop first", "start first"])
def test_releases_that_fit_no_node_cost_one_replica_at_most(shop: World, surge: int) -> None:
    paced = {**SHOP, "Updating": {"MaxSurge": surge, "MaxUnavailable": 1}}

    def waits_for(constraint: str) -> bool:
        pending = [task for task in ask(shop.manager(), "/tasks") if task["Status"]["State"] == "pending"]
        return any(task["Spec"]["Placement"].get("Constraints") == [constraint] for task in pending)

    with Serving([shop.socket(machine) for machine in shop.machines()], "shop") as serving:
        for number in range(3):
            constraint = f"node.labels.zone=={number}"
            shop.skep.changes(json.dumps({**paced, "Constraints": [constraint]}))
            eventually(partial(waits_for, constraint), True)
        for number in range(2):
            release(shop, number, "no node has the image")
        assert serving.least() >= 3


@pytest.mark.slow
def test_losses_of_releases_that_fit_in_part_do_not_add_up(shop: World) -> None:
    """The manager has memory for one new replica. Undoing that one stops it first, as the spec asks."""
    memory = ask(shop.manager(), "/info")["MemTotal"] * 2 // 3
    large = {**SHOP, "Constraints": ["node.role==manager"], "Resources": {"Reservations": {"Memory": memory}}}

    def states(number: str) -> list[str]:
        live = [task for task in ask(shop.manager(), "/tasks") if task["DesiredState"] == "running"]
        return sorted(t["Status"]["State"] for t in live if t["Spec"]["ContainerSpec"]["Labels"].get("try") == number)

    with Serving([shop.socket(machine) for machine in shop.machines()], "shop") as serving:
        for number in "123":
            shop.skep.changes(json.dumps({**large, "Labels": {"try": number}, "Updating": {"MaxSurge": 0}}))
            eventually(partial(states, number), ["pending", "running"])
            assert len(shop.containers()["shop"]) == 3
        assert serving.least() >= 2
