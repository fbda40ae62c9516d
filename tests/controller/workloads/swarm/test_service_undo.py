"""Which template a Swarm service gets back when a release of it fails, and when it does (semantics.md W42, W47)."""

from collections.abc import Mapping, Sequence
from dataclasses import replace
from typing import cast

import pytest

from skep.controller.workloads.swarm.undo import (
    SERVED_LABEL,
    crashes_late,
    is_failing,
    is_mixed,
    is_stalled,
    serves_in_part,
    template_before,
    undo_spec,
    until_restored,
)
from skep.model.docker.engine import Service, Task
from skep.model.spec import Rolling
from skep.model.swarm.service_drain import UNDONE_LABEL
from skep.ports import Engine
from tests.controller.lab import Lab
from tests.sim.loop import run

WEB = Service("s1", 1, "web", {}, {}, "paused", "", 1.0, template="new")


def task(slot: int, template: str, state: str = "running", desired: str = "running") -> Task:
    return Task(f"{template}{slot}", "s1", "n1", slot, state, desired, "", "", "", 0, template=template)


OLD = [task(1, "old"), task(2, "old")]
FAILED = task(1, "new", "rejected", "shutdown")
COMING = task(1, "new", "ready", "ready")
UNPLACED = replace(COMING, state="pending", error="no suitable node")


@pytest.mark.parametrize(
    ("why", "update_state", "tasks", "failing"),
    [
        ("its image can't be had", "paused", [*OLD, FAILED], True),
        ("the Swarm has not said so yet", "updating", [OLD[1], FAILED], True),
        ("nor of an update that it took for the one before", "", [*OLD, FAILED, COMING], True),
        ("it says that it is through, while old ones serve", "completed", [*OLD, FAILED], True),
        ("it is on its way", "updating", [*OLD, COMING], False),
        ("one ended long after", "completed", [task(1, "new"), task(2, "new"), FAILED], False),
        ("it was never updated", "", [task(2, "new"), FAILED], False),
        ("what failed was of the one before", "updating", [*OLD, task(1, "older", "failed", "shutdown")], False),
    ],
)
def test_a_release_fails_while_its_tasks_do_and_it_has_not_taken_the_place_of_another(
    why: str, update_state: str, tasks: Sequence[Task], failing: bool
) -> None:
    assert is_failing(replace(WEB, update_state=update_state), tasks) is failing


@pytest.mark.parametrize(
    ("why", "tasks", "mixed"),
    [
        ("one waits beside one that serves", [*OLD, COMING], True),
        ("it runs", [*OLD, task(1, "new")], False),
        ("it has failed, and no other comes", [*OLD, FAILED], False),
        ("it waits in the place of one that went", [OLD[1], COMING], False),
    ],
)
def test_another_update_would_stop_what_serves_beside_a_task_that_does_not_run(
    why: str, tasks: Sequence[Task], mixed: bool
) -> None:
    assert is_mixed(WEB, tasks) is mixed


@pytest.mark.parametrize(
    ("why", "served", "tasks", "known", "template"),
    [
        ("all ran it last", "old", [], ["old", "new"], "old"),
        ("some run what never was complete", "old", [task(1, "half"), task(2, "half")], ["old", "half"], "old"),
        ("no label tells of it", "", [*OLD, task(3, "half")], ["old", "half"], "old"),
        ("the Swarm has forgotten it", "old", [task(1, "half")], ["half"], "half"),
        ("it has it again", "new", OLD, ["old", "new"], ""),
        ("nothing has ever served", "", [FAILED], ["new"], ""),
    ],
)
def test_a_service_gets_the_template_back_that_all_its_replicas_ran_last(
    why: str, served: str, tasks: Sequence[Task], known: Sequence[str], template: str
) -> None:
    told = replace(WEB, labels={SERVED_LABEL: served} if served else {})
    assert template_before(told, tasks, {name: {} for name in known}) == template


def test_it_keeps_the_count_and_the_labels_of_today_and_tells_why() -> None:
    live = {
        "Labels": {"a": "b"},
        "Mode": {"Replicated": {"Replicas": 8}},
        "TaskTemplate": {"new": 1},
        "UpdateConfig": {"Parallelism": 2, "Order": "start-first", "Delay": 5, "FailureAction": "rollback"},
    }
    before = {"Labels": {}, "Mode": {"Replicated": {"Replicas": 5}}, "TaskTemplate": {"old": 1}, "EndpointSpec": {}}
    found = undo_spec(live, before, "exit 3" * 200, stops_first=False)
    assert (found["Mode"], found["TaskTemplate"], found["EndpointSpec"]) == (live["Mode"], {"old": 1}, {})
    assert found["Labels"] == {"a": "b", UNDONE_LABEL: ("exit 3" * 200)[:500]}
    assert found["UpdateConfig"] == {"Parallelism": 2, "Order": "start-first", "FailureAction": "continue"}


def test_what_serves_nobody_is_stopped_first() -> None:
    """It would end beside its successor, which the Swarm then follows with another."""
    assert not serves_in_part(WEB, [*OLD, FAILED, task(1, "new")])
    assert serves_in_part(WEB, [*OLD, FAILED, task(3, "new")])
    found = undo_spec({"Mode": {}, "UpdateConfig": {"Order": "start-first"}}, {}, "", stops_first=True)
    assert found["UpdateConfig"] == {"Order": "stop-first", "FailureAction": "continue"}


class ComingBack:
    """A Swarm that went back, and whose second replica has the same state for ever."""

    def __init__(self, state: str, earlier: str) -> None:
        mode = {"Replicated": {"Replicas": 2}}
        self._service = replace(WEB, labels={UNDONE_LABEL: "exit 3"}, spec={"Mode": mode}, update_began_s=5.0)
        self._tasks = [task(1, "new"), replace(task(2, "new", state), created_s=9.0)]
        self._tasks += [replace(task(2, "new", earlier, "shutdown"), created_s=6.0)] if earlier else []

    async def services(self, filters: Mapping[str, Sequence[str]]) -> Sequence[Service]:
        return [self._service]

    async def tasks(self, filters: Mapping[str, Sequence[str]]) -> Sequence[Task]:
        return self._tasks


@pytest.mark.parametrize(
    ("why", "state", "earlier", "waited_s"),
    [
        ("all run", "running", "", 0),
        ("its health check takes long", "starting", "", 600),
        ("it fails as well", "starting", "failed", 60),
        ("no node fits", "pending", "", 60),
    ],
)
def test_the_next_release_waits_for_replicas_that_start(why: str, state: str, earlier: str, waited_s: float) -> None:
    async def main() -> None:
        clock = Lab("alpha").clock
        before_s = clock.monotonic_s()
        await until_restored(cast("Engine", ComingBack(state, earlier)), WEB, clock)
        assert clock.monotonic_s() - before_s == waited_s

    run(main)


@pytest.mark.parametrize(
    ("why", "tasks", "stalled"),
    [
        ("a replica was stopped for a task that does not run", [OLD[1], COMING], True),
        ("no node fits", [*OLD, UNPLACED], True),
        ("only the placement is new", [replace(task(2, "new"), placement="before"), COMING], True),
        ("all replicas serve meanwhile", [*OLD, COMING], False),
        ("the release has started a replica", [OLD[1], COMING, task(3, "new")], False),
        ("nodes fit for some only", [task(1, "old", "shutdown", "shutdown"), UNPLACED, task(3, "new")], True),
        ("no node fits for an added replica", [UNPLACED, OLD[1], task(3, "new")], False),
        ("no replica is left to protect", [COMING], False),
    ],
)
def test_an_update_that_cannot_start_a_replica_is_stalled(why: str, tasks: Sequence[Task], stalled: bool) -> None:
    assert is_stalled(replace(WEB, update_state="updating"), tasks) is stalled
    assert not is_stalled(replace(WEB, update_state="completed"), tasks)


def test_a_release_of_constraints_alone_can_be_undone() -> None:
    spec = {"TaskTemplate": {"Placement": {"Constraints": ["node.labels.x==y"]}}}
    service = replace(WEB, labels={SERVED_LABEL: "new"}, spec=spec)
    assert template_before(service, [], {"new": {"TaskTemplate": {"Placement": {}}}}) == "new"
    assert template_before(service, [], {"new": spec}) == ""


CRASHED = replace(FAILED, state="failed", error="task: non-zero exit (3)", created_s=11.0)


@pytest.mark.parametrize(
    ("why", "tasks", "updating", "fails"),
    [
        ("old replicas are left", [OLD[1], CRASHED], Rolling(), True),
        ("all are replaced", [task(2, "new"), CRASHED], Rolling(), False),
        ("it crashed before this update", [*OLD, replace(CRASHED, created_s=9.0)], Rolling(), False),
        ("its node restarted", [*OLD, replace(CRASHED, error="task: non-zero exit (255)")], Rolling(), False),
        ("the spec says to continue", [*OLD, CRASHED], Rolling(failure_action="continue"), False),
        ("the spec tolerates some", [*OLD, CRASHED], Rolling(failure_ratio_max=0.5), False),
        ("the spec sets the time", [*OLD, CRASHED], Rolling(min_ready_s=2.0), False),
    ],
)
def test_a_late_crash_fails_a_rollout(why: str, tasks: Sequence[Task], updating: Rolling, fails: bool) -> None:
    assert crashes_late(replace(WEB, update_state="updating", update_began_s=10.0), tasks, updating) is fails


def test_a_failed_move_does_not_undo_a_complete_release() -> None:
    service = replace(WEB, labels={SERVED_LABEL: "old"}, update_began_s=10.0)
    assert template_before(service, [task(2, "new"), CRASHED], {"old": {}, "new": {}}) == ""
