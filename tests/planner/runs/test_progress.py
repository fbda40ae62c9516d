"""The outcome of a run, from the tasks of its job."""

from dataclasses import replace

import pytest

from skep.model.docker.engine import Node, Task
from skep.model.runs.runs import Run, RunFailure, RunState, Stage, StoredRun, Verdict
from skep.planner.runs.history import unresolved_failure
from skep.planner.runs.progress import ended, observed, task_parts

NODE = Node("n", 1, "worker-1", "", "worker", "active", "ready", "", "", False, "", {}, {})
STORED = StoredRun(Run("web-1", "web", RunState.RUNNING, deadline_s=60), Stage.CREATED, timeout_s=60)
FAILED_START = 'starting container failed: exec: "x": executable file not found in $PATH'


def task(state: str, desired: str = "running", error: str = "", slot: int = 1) -> Task:
    return Task("t", "s", "n", slot, state, desired, "", error, "c", 1, run="web-1")


@pytest.mark.parametrize(
    ("found", "node_state", "failure", "exit_code"),
    [
        (task("failed", "shutdown", "task: non-zero exit (3)"), "ready", RunFailure.EXITED, 3),
        (task("failed", "shutdown", "task: non-zero exit (3)"), "down", RunFailure.EXITED, 3),
        (task("failed", "shutdown", FAILED_START), "ready", RunFailure.NOT_STARTED, None),
        (task("rejected", "shutdown", "No such image: web:1"), "ready", RunFailure.NOT_STARTED, None),
        (task("rejected", "shutdown", "assigned node no longer meets constraints"), "ready", "interrupted", None),
        (task("running"), "down", RunFailure.NODE_DOWN, None),
        (task("shutdown", "shutdown"), "ready", RunFailure.INTERRUPTED, None),
    ],
)
def test_a_task_fails_its_run(found: Task, node_state: str, failure: RunFailure, exit_code: int | None) -> None:
    run = observed(STORED, task_parts([found], [replace(NODE, state=node_state)]), 10).run
    assert (run.state, run.failure, run.exit_code) == (RunState.FAILED, failure, exit_code)


@pytest.mark.parametrize("failure", RunFailure)
def test_a_run_that_never_started_ends_when_it_fails(failure: RunFailure) -> None:
    stored = StoredRun(Run("web-2", "web", RunState.STARTING, created_s=90), verdict=Verdict(RunState.FAILED, failure))
    assert ended(stored, 100).run.ended_s == 100


def test_a_stored_failure_without_an_end_follows_an_earlier_success() -> None:
    failed = Run("web-2", "web", RunState.FAILED, created_s=90)
    assert unresolved_failure([failed, Run("web-1", "web", RunState.SUCCEEDED, ended_s=50)]) == failed


def test_a_run_is_active_until_its_container_has_stopped() -> None:
    after = observed(STORED, task_parts([task("running", "shutdown")], [NODE]), 10)
    assert (after.run.state, after.verdict and after.verdict.failure) == (RunState.RUNNING, RunFailure.INTERRUPTED)


def test_all_containers_of_a_run_must_succeed() -> None:
    stored, failed = replace(STORED, replicas=2), task("failed", "shutdown", "task: non-zero exit (3)")
    assert observed(stored, task_parts([failed, task("running", slot=2)], [NODE]), 10).verdict is None
    run = observed(stored, task_parts([failed, task("complete", slot=2)], [NODE]), 10).run
    assert (run.state, run.message) == (RunState.FAILED, "exited with code 3 on worker-1")
    assert observed(stored, task_parts([task("complete")], [NODE]), 10).run.failure is RunFailure.INTERRUPTED


def test_a_run_whose_container_a_reboot_has_deleted_says_so() -> None:
    gone = task("failed", "shutdown", "No such container: web-1.1.m5r9sahp2t5p")
    run = observed(STORED, task_parts([gone], [NODE]), 10).run
    assert (run.failure, run.message) == (
        RunFailure.INTERRUPTED,
        "Docker on node worker-1 has restarted, as in a reboot",
    )
