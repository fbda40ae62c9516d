"""Which services may start their successors first, and that what keeps them off a node leaves no trace."""

from collections.abc import Mapping
from dataclasses import replace

import pytest

from skep.model.docker.engine import Service
from skep.model.json import Json
from skep.model.swarm.service_drain import (
    OWN_LABELS,
    excluded_nodes,
    is_settled,
    may_start_first,
    with_nodes_allowed,
    with_nodes_excluded,
)
from skep.planner.render.service_spec import CONTROLLER_LABEL, WORKLOAD_LABEL

LABELS = {CONTROLLER_LABEL: "skep", WORKLOAD_LABEL: "web", "team": "blue"}
UPDATE = {"Parallelism": 2, "Order": "start-first", "FailureAction": "pause"}
SPEC: dict[str, Json] = {
    "Name": "web",
    "Labels": LABELS,
    "TaskTemplate": {"ContainerSpec": {"Image": "web:1"}, "Placement": {"Constraints": ["node.role==worker"]}},
    "Mode": {"Replicated": {"Replicas": 3}},
    "UpdateConfig": UPDATE,
}
SERVICE = Service("s1", 1, "web", LABELS, SPEC, "", "", 0.0)


def test_the_labels_are_those_that_skep_gives() -> None:
    assert {CONTROLLER_LABEL, WORKLOAD_LABEL} == OWN_LABELS


@pytest.mark.parametrize("nodes", [("n1",), ("n1", "n2")])
def test_a_service_that_may_be_on_a_node_again_is_as_before(nodes: tuple[str, ...]) -> None:
    live = SPEC
    for node in nodes:
        live = with_nodes_excluded(live, [node])
    assert excluded_nodes(live) == set(nodes)
    assert all(f"node.id!={node}" in str(live) for node in nodes)
    assert with_nodes_excluded(live, nodes) == live
    for node in nodes:
        live = with_nodes_allowed(live, [node])
    assert live == SPEC
    assert with_nodes_allowed(SPEC, nodes) == SPEC


@pytest.mark.parametrize(
    ("check", "update", "moved"),
    [
        ({}, {}, {"Parallelism": 1, "Delay": 5_000_000_000}),
        ({}, {"Delay": 9}, {"Delay": 9}),
        ({"Healthcheck": {"Test": ["CMD", "true"]}}, {}, {}),
    ],
    ids=["no health check", "its own delay", "a health check"],
)
def test_what_fails_on_its_way_stops_no_move(
    check: dict[str, Json], update: dict[str, Json], moved: dict[str, Json]
) -> None:
    """And without a health check one replica starts at a time."""
    own = {**UPDATE, **update}
    spec = {**SPEC, "TaskTemplate": {"ContainerSpec": {"Image": "web:1", **check}}, "UpdateConfig": own}
    live = with_nodes_excluded(spec, ["n1"])
    assert live["UpdateConfig"] == {**own, **moved, "FailureAction": "continue"}
    assert with_nodes_allowed(live, ["n1"])["UpdateConfig"] == own


def holding(replicas: int, **mount: Json) -> Mapping[str, Json]:
    container = {"Image": "db:1", "Mounts": [mount]}
    return {**SPEC, "TaskTemplate": {"ContainerSpec": container}, "Mode": {"Replicated": {"Replicas": replicas}}}


VOLUME: dict[str, Json] = {"Type": "volume", "Source": "data", "Target": "/data"}


@pytest.mark.parametrize(
    ("service", "may"),
    [
        (SERVICE, True),
        (replace(SERVICE, labels={"team": "blue"}), False),
        (replace(SERVICE, spec={**SPEC, "Mode": {"Global": {}}}), False),
        (replace(SERVICE, spec={**SPEC, "UpdateConfig": {"Order": "stop-first"}}), False),
        (replace(SERVICE, spec={**SPEC, "UpdateConfig": None}), False),
        (replace(SERVICE, spec={**SPEC, "TaskTemplate": {"RestartPolicy": {"Condition": "none"}}}), False),
        (replace(SERVICE, spec=holding(1, **VOLUME)), False),
        (replace(SERVICE, spec=holding(1, **VOLUME, ReadOnly=True)), True),
        (replace(SERVICE, spec=holding(1, Type="tmpfs", Target="/data")), True),
        (replace(SERVICE, spec=holding(2, **VOLUME)), True),
    ],
    ids=[
        "skep's",
        "not skep's",
        "global",
        "stops first",
        "no order",
        "a job",
        "a replica that writes data",
        "a replica that reads data",
        "a replica with a tmpfs",
        "replicas that write data",
    ],
)
def test_successors_start_first_where_nothing_is_held_by_one_alone(service: Service, may: bool) -> None:
    assert may_start_first(service) is may


@pytest.mark.parametrize(
    ("state", "settled"), [("", True), ("completed", True), ("updating", False), ("paused", False)]
)
def test_an_update_that_did_not_end_well_is_not_carried_on(state: str, settled: bool) -> None:
    assert is_settled(replace(SERVICE, update_state=state)) is settled
