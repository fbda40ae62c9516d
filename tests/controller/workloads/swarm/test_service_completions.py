"""Counting the tasks of job modes, and of services whose replicas may complete."""

from dataclasses import replace

import pytest

from skep.controller.workloads.swarm.status import STOPPED, shown_tasks
from skep.model.spec import Restart, RestartPolicy
from tests.controller.workloads.swarm.test_services import NODE, SERVICE, WEB, ended, member, tasks


@pytest.mark.parametrize(
    ("policy", "state", "completed", "failed"),
    [
        ("on-failure", "complete", 1, 0),
        ("on-failure", "failed", 0, 0),
        ("none", "complete", 1, 0),
        ("none", "failed", 0, 1),
        ("none", "shutdown", 0, 1),
        ("always", "complete", 0, 0),
    ],
)
def test_an_exit_counts_by_restart_policy(policy: RestartPolicy, state: str, completed: int, failed: int) -> None:
    shown = [*ended("new", state=state), tasks("new", "new")[1]]
    found = member(SERVICE, shown, replace(WEB, restart=Restart(policy=policy)))
    assert (found.completed, found.failed, found.healthy, found.drift) == (completed, failed, bool(completed), ())
    assert (found.detail == STOPPED) == (state == "shutdown")


@pytest.mark.parametrize(("second", "failed"), [("new", False), ("old", True)])
def test_an_early_completion_fails_an_update_only_if_replicas_remain(second: str, failed: bool) -> None:
    paused = replace(SERVICE, update_state="paused", update_message="early termination of task t1")
    found = member(paused, ended("new", second), replace(WEB, restart=Restart(policy="none")), [NODE])
    assert (found.rolled_back, found.healthy) == (failed, not failed)


@pytest.mark.parametrize(("iteration", "counts"), [(1, (1, 1, 0)), (2, (0, 0, 0))])
def test_a_job_counts_its_latest_run_and_retries_on_other_nodes(iteration: int, counts: tuple[int, int, int]) -> None:
    running = replace(tasks("new")[0], job_iteration=1)
    failed = replace(running, id="failed", slot=0, state="failed", desired_state="shutdown")
    retried = replace(failed, id="retried", state="complete", node_id="n2", created_s=1.0)
    job = replace(WEB, restart=Restart(policy="until-success"))
    found = member(replace(SERVICE, job_iteration=iteration), [running, failed, retried], job)
    assert (found.running, found.completed, found.failed) == counts
    assert shown_tasks(job, [running, failed, retried]) == (running, retried)


@pytest.mark.parametrize(("attempts", "failed"), [(0, 0), (2, 1), (3, 0)])
def test_a_global_job_fails_at_its_limit_although_swarm_retries_it(attempts: int, failed: int) -> None:
    history = [*ended("new", "new", "new", state="failed"), *tasks("new")]
    shown = [replace(task, slot=0, job_iteration=0) for task in history]
    job = replace(WEB, mode="global", restart=Restart(attempts, policy="until-success"))
    assert member(replace(SERVICE, job_iteration=0), shown, job, [NODE]).failed == failed
