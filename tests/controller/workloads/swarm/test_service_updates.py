"""What an update of a service may carry: a newer registry login, and changes that would run a job again."""

from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest

import skep
from skep.model.docker.engine import Node, Service, Task
from skep.model.swarm.service_drain import with_nodes_excluded
from skep.model.swarm.service_update import (
    LOGIN_LABEL,
    RENEWED_LABEL,
    Login,
    disturbs_others,
    safe_update,
    wants_renewal,
)
from skep.planner.explain.drain_effects import drain_effects


def spec(condition: str = "any", image: str = "web:1", *constraints: str, replicas: int = 1) -> dict[str, Any]:
    template = {"ContainerSpec": {"Image": image}, "RestartPolicy": {"Condition": condition}}
    placed = template | {"Placement": {"Constraints": constraints}}
    return {"Labels": {}, "TaskTemplate": placed, "Mode": {"Replicated": {"Replicas": replicas}}}


SERVER = Service("s1", 1, "web", {LOGIN_LABEL: "one"}, spec(), "", "", 1.0, template="new", placement="here")
ONE_SHOT = replace(SERVER, spec=spec("none"))
TASK = Task("t1", "s1", "n1", 1, "running", "running", "", "", "", 0, created_s=5.0, template="new", placement="here")
OLD, MOVED = replace(TASK, template="old"), replace(TASK, placement="there")
DONE = replace(TASK, state="complete", desired_state="shutdown", created_s=6.0)
REJECTED = replace(TASK, state="rejected", desired_state="shutdown")
NEW = Login(None, {LOGIN_LABEL: "two"})
URGENT = replace(NEW, is_urgent=True)


@pytest.mark.parametrize(
    ("why", "service", "tasks", "login", "renewed"),
    [
        ("it has that one", SERVER, [TASK], Login(None, {LOGIN_LABEL: "one"}, True), False),
        ("this host has none any more", SERVER, [TASK], Login(None, {}, True), False),
        ("it is newer", SERVER, [TASK, TASK], NEW, True),
        ("nothing runs, maybe for want of it", SERVER, [REJECTED], NEW, True),
        ("old tasks still run", SERVER, [TASK, OLD], NEW, False),
        ("an update is under way", replace(SERVER, update_state="updating"), [TASK], URGENT, False),
        ("it would restart a task with other constraints", SERVER, [MOVED], NEW, False),
        ("a failed pull is worth that", SERVER, [MOVED], URGENT, True),
        ("what ended was of an older template", SERVER, [TASK, replace(OLD, desired_state="shutdown")], NEW, True),
        (
            "the end of the drain would restart it",
            replace(SERVER, spec=with_nodes_excluded(spec(), ["n2"])),
            [TASK],
            NEW,
            False,
        ),
        ("it has completed", ONE_SHOT, [DONE], NEW, False),
        ("it has completed after a failed pull", ONE_SHOT, [REJECTED, DONE], URGENT, False),
        ("it will complete", ONE_SHOT, [TASK], NEW, False),
        ("it has failed", ONE_SHOT, [replace(REJECTED, state="failed")], NEW, False),
        ("its pull has failed", ONE_SHOT, [REJECTED], URGENT, True),
    ],
)
def test_a_newer_login_is_sent_when_that_restarts_nothing(
    why: str, service: Service, tasks: list[Task], login: Login, renewed: bool
) -> None:
    assert wants_renewal(service, tasks, login) is renewed


@pytest.mark.parametrize(
    ("service", "task", "wanted", "is_sent"),
    [
        (SERVER, TASK, spec(), True),
        (SERVER, TASK, spec(image="web:2"), True),
        (SERVER, TASK, spec("any", "web:1", "node.role==manager"), False),
        (SERVER, MOVED, spec(replicas=2), False),
        (ONE_SHOT, DONE, spec("none", replicas=2), False),
        (ONE_SHOT, DONE, spec("none", "web:2"), True),
    ],
)
def test_the_labels_tell_which_login_the_swarm_has(service: Service, task: Task, wanted: Any, is_sent: bool) -> None:
    update = safe_update(service, [task], wanted, NEW, may_rerun=True)
    assert update is not None
    renewed = {LOGIN_LABEL: "two", RENEWED_LABEL: repr(task.created_s)}
    assert (update.login, update.spec["Labels"]) == ((None, renewed) if is_sent else ("", {LOGIN_LABEL: "one"}))


@pytest.mark.parametrize(
    ("service", "wanted", "is_sent"),
    [
        (ONE_SHOT, spec("none") | {"Labels": {"a": "b"}}, True),
        (ONE_SHOT, spec("none", "web:2"), False),
        (ONE_SHOT, spec("none", replicas=2), False),
        (ONE_SHOT, spec("none", "web:1", "node.labels.data==here"), False),
        (replace(ONE_SHOT, job_iteration=0), spec("none"), False),
        (SERVER, spec(image="web:2"), True),
    ],
)
def test_only_a_release_may_run_a_job_again(service: Service, wanted: Any, is_sent: bool) -> None:
    assert (safe_update(service, [DONE], wanted, NEW, may_rerun=False) is not None) is is_sent
    assert safe_update(service, [DONE], wanted, NEW, may_rerun=True) is not None


def test_a_move_disturbs_replicas_with_an_earlier_login_and_completed_ones() -> None:
    renewed, other = replace(SERVER, labels={RENEWED_LABEL: "5.0"}), replace(TASK, slot=2, node_id="n2")
    assert disturbs_others(renewed, [TASK, other], "n1")
    assert not disturbs_others(renewed, [TASK, replace(other, created_s=7.0)], "n1")
    assert not disturbs_others(SERVER, [TASK, other], "n1")
    assert disturbs_others(replace(SERVER, spec=spec("on-failure")), [DONE, replace(other, node_id="n1")], "n1")


def test_the_plan_of_a_drain_knows_that_no_update_moves_such_a_service() -> None:
    nodes = [Node(name, 1, name, "", "worker", "active", "ready", "", "", False, "", {}, {}) for name in ("n1", "n2")]
    own = {"skep.controller": "skep", "skep.workload": "web"}
    service = replace(SERVER, labels=own, spec=spec(replicas=2) | {"UpdateConfig": {"Order": "start-first"}})
    tasks = [TASK, replace(TASK, slot=2, node_id="n2")]
    both = (service, replace(service, labels=own | {RENEWED_LABEL: "5.0"}))
    assert [drain_effects(nodes[0], nodes, [one], tasks)[0].effect for one in both] == ["move", "replace"]


def test_every_update_passes_the_guard() -> None:
    callers = [file.name for file in Path(skep.__file__).parent.rglob("*.py") if ".update_service(" in file.read_text()]
    assert callers == ["service_updates.py"]
