"""What the tasks of a Swarm service tell: why its newest release fails, and what still stops (W47, W50, W52)."""

from collections.abc import Mapping, Sequence
from dataclasses import replace
from typing import cast

import pytest

from skep.controller.workloads.swarm.actuator import until_stopped
from skep.controller.workloads.swarm.status import EXITED, EXITED_UNHEALTHY, counted, needs_nodes
from skep.model.docker.engine import Node, Service, Task
from skep.model.plan import NoteKind
from skep.model.spec import HealthCheck, Restart, WorkloadSpec
from skep.ports import Engine
from tests.controller.lab import Lab
from tests.sim.loop import run

WEB = WorkloadSpec("web", "skep/web:2", 2, "lab")
CHECKED = replace(WEB, health_check=HealthCheck(("CMD", "true")))
SELDOM_CHECKED = replace(WEB, health_check=HealthCheck(("CMD", "true"), interval_s=60.0))
SERVICE = Service("s1", 1, "web", {}, {}, "paused", "update paused due to failure of task t", 1.0, template="new")
EXIT, NO_IMAGE = "task: non-zero exit (3)", "No such image: skep/none:1"


def ended(id: str, template: str, state: str, error: str = "", slot: int = 1, created_s: float = 5.0) -> Task:
    return Task(
        id, "s1", "n1", slot, state, "shutdown", "", error, "", 0, created_s=created_s, since_s=99.0, template=template
    )


BEFORE = [ended(f"b{n}", "older", "rejected", NO_IMAGE, slot=n % 2 + 1, created_s=n) for n in range(4)]
"""Of a release whose image no node had."""


@pytest.mark.parametrize(
    ("update_state", "message", "template"),
    [
        ("paused", "", "new"),
        ("rollback_completed", "update rolled back due to failure or early termination of task t9", "good"),
        ("rollback_completed", "", "good"),
    ],
)
def test_the_reason_is_that_of_the_newest_release(update_state: str, message: str, template: str) -> None:
    told = replace(SERVICE, update_state=update_state, update_message=message, template=template)
    found = counted(WEB, told, [*BEFORE, ended("t9", "new", "failed", EXIT, created_s=9.0)], [], 100.0)
    assert found.trouble.text == EXIT


@pytest.mark.parametrize(
    ("why", "spec", "text"),
    [
        ("a program that ends again and again", WEB, EXITED),
        ("the Swarm stops what fails its health check", CHECKED, EXITED_UNHEALTHY),
        ("it ended before its health check could fail so often", SELDOM_CHECKED, EXITED),
        ("a job that is done", replace(WEB, restart=Restart(policy="never")), ""),
    ],
)
def test_tasks_that_exit_with_0_have_a_reason(why: str, spec: WorkloadSpec, text: str) -> None:
    tasks = [ended(f"t{n}", "new", "complete", created_s=n) for n in range(3)]
    found = counted(spec, replace(SERVICE, update_state=""), tasks, [], 100.0).trouble
    assert (found.text, found.kind) == (text, NoteKind.CRASH_LOOPING if text else None)


@pytest.mark.parametrize(
    ("why", "order", "left", "state", "through"),
    [
        ("scaling down took it, and it stops still", "start-first", 3, "ready", False),
        ("its node is down, and tells no more", "start-first", 3, "down", True),
        ("its successor serves already", "start-first", 1, "ready", True),
        ("it had to end first", "stop-first", 1, "ready", False),
    ],
)
def test_a_service_is_as_wanted_once_what_is_to_stop_has(
    why: str, order: str, left: int, state: str, through: bool
) -> None:
    """Who scales to 0 to save a volume must find nobody who writes to it."""
    live = [replace(ended(f"t{n}", "new", "running", slot=n), desired_state="running") for n in (1, 2)]
    node = Node("n1", 1, "box", "10.0.0.9", "worker", "active", state, "", "", False, "", {}, {})
    told = replace(SERVICE, update_state="", spec={"UpdateConfig": {"Order": order}})
    tasks = [*live, ended("t3", "new", "running", slot=left, created_s=1.0)]
    assert needs_nodes(WEB, told, tasks)
    assert counted(WEB, told, tasks, [node], 100.0).is_through is through


class Stopping:
    """A Swarm that has forgotten a service, and whose node needs three looks to stop it."""

    def __init__(self, *services: Service) -> None:
        self._services, self.looks = services, 0

    async def services(self, filters: Mapping[str, Sequence[str]]) -> Sequence[Service]:
        return self._services

    async def tasks(self, filters: Mapping[str, Sequence[str]]) -> Sequence[Task]:
        assert filters == {"name": ["web."]}
        self.looks += 1
        new = replace(ended("t2", "new", "running"), service_id="s2", desired_state="running")
        return [ended("t1", "new", "running" if self.looks < 3 else "shutdown"), *[new] * len(self._services)]

    async def nodes(self) -> Sequence[Node]:
        return [Node("n1", 1, "box", "10.0.0.9", "worker", "active", "ready", "", "", False, "", {}, {})]


@pytest.mark.parametrize("services", [(), (replace(SERVICE, id="s2"),)], ids=["gone", "another has its name"])
def test_a_service_is_removed_once_its_containers_have_stopped(services: tuple[Service, ...]) -> None:
    async def main() -> None:
        swarm = Stopping(*services)
        await until_stopped(cast("Engine", swarm), "web", Lab("alpha").clock)
        assert swarm.looks == 3

    run(main)


@pytest.mark.parametrize(("began_s", "text"), [(98.0, EXIT), (99.5, "")])
def test_a_rollout_shows_no_error_from_before_it_began(began_s, text):
    rolling = replace(SERVICE, update_state="updating", update_began_s=began_s)
    assert counted(WEB, rolling, [ended("t1", "new", "failed", EXIT)], [], 100.0).trouble.text == text
