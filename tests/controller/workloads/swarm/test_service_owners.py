"""A service of an earlier life gets the marks of this one, and nothing else of it changes."""

from dataclasses import replace

import pytest

from skep.controller.workloads.ownership import taken_over
from skep.model.docker.engine import Service
from skep.model.errors import NotReadyError
from skep.model.json import JsonObject
from skep.model.spec import HealthCheck, Restart, WorkloadSpec
from skep.model.swarm.service_drain import with_nodes_excluded
from skep.planner.render.service_spec import FIRST_FORMAT, FORMAT, NO_NAMES, labelled, render

WEB = WorkloadSpec("web", "skep/web:1", 4)


def rendered(spec: WorkloadSpec = WEB) -> dict[int, JsonObject]:
    return {format: render(spec, spec.image, "skep", NO_NAMES, format) for format in range(FIRST_FORMAT, FORMAT + 1)}


def service(spec: JsonObject) -> Service:
    labels = spec["Labels"]
    assert isinstance(labels, dict)
    return Service("s1", 7, "web", {name: str(value) for name, value in labels.items()}, spec, "", "", 1.0)


@pytest.mark.parametrize("format", range(FIRST_FORMAT, FORMAT + 1))
@pytest.mark.parametrize("nodes", [[], ["n1"]], ids=["settled", "leaves a node"])
def test_what_is_as_it_would_be_written_in_its_own_format_is_current(format: int, nodes: list[str]) -> None:
    live = with_nodes_excluded(labelled(rendered()[format], "u1", "of a lost key"), nodes)
    sent = taken_over(service(live), rendered(), "u2", "f2")
    labels = live["Labels"]
    assert isinstance(labels, dict)
    assert sent == {**live, "Labels": {**labels, "skep.uid": "u2", "skep.fingerprint": "f2"}}


def test_what_differs_from_the_spec_is_left_for_the_next_update() -> None:
    live = labelled(rendered()[FORMAT], "u1", "of a lost key")
    sent = taken_over(service(live), rendered(replace(WEB, image="skep/web:2")), "u2", "f2")
    labels = sent["Labels"]
    assert isinstance(labels, dict)
    assert (labels["skep.uid"], labels["skep.fingerprint"]) == ("u2", "")
    assert sent["TaskTemplate"] == live["TaskTemplate"]


@pytest.mark.parametrize(
    "field",
    [{"health_check": HealthCheck(("CMD", "true"))}, {"stop_grace_s": 0}, {"restart": Restart(attempts_max=3)}],
    ids=["HealthCheck", "StopGrace", "Restart"],
)
def test_a_field_removed_from_the_file_makes_the_service_outdated(field):
    before = rendered(replace(WEB, **field))
    live = service(labelled(before[FORMAT], "u1", "of a lost key"))
    assert taken_over(live, before, "u2", "f2")["Labels"]["skep.fingerprint"] == "f2"
    assert taken_over(live, rendered(), "u2", "f2")["Labels"]["skep.fingerprint"] == ""


def test_an_update_that_is_under_way_is_waited_for() -> None:
    """What the Swarm would undo it to would be forgotten."""
    live = service(labelled(rendered()[FORMAT], "u1", "of a lost key"))
    with pytest.raises(NotReadyError, match="when its update has finished"):
        taken_over(replace(live, update_state="updating"), rendered(), "u2", "f2")
