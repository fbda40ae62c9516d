"""Decides whether a service has stopped, from its spec and its tasks. `model/swarm/service_stop.py` builds the stop."""

from collections.abc import Sequence
from dataclasses import replace

from skep.controller.workloads.swarm.status import FAILED
from skep.model.docker.engine import ENDED_STATES, WANTED_STATES, Node, Service, Task
from skep.model.state import Health, Life, Member
from skep.model.swarm.service_stop import is_barred, is_stopped, wants_tasks
from skep.model.swarm.service_update import has_ended, last_tasks, may_complete
from skep.planner.explain.object_problems import listing
from skep.planner.render.left_fields import is_scheduled

_UNASSIGNED = ("new", "pending")


def unended(service: Service, tasks: Sequence[Task]) -> list[Task]:
    """The tasks that have a container, or may still get one. `tasks` include those of a job's earlier runs."""

    def may_start(task: Task) -> bool:
        return task.desired_state in WANTED_STATES and not is_barred(service, task)

    return [
        task for task in tasks if task.state not in ENDED_STATES and (task.state not in _UNASSIGNED or may_start(task))
    ]


def needs_stop(service: Service, tasks: Sequence[Task], *, has_completed: bool, is_job: bool = False) -> bool:
    """Whether to send the stop. A job that has ended gets none, because its start would run it again.

    `has_completed`: the ledger says so. It outlives the tasks. With `is_job`, a task that a drain has stopped has
    ended too.
    """
    if is_stopped(service.spec) or is_scheduled(service.spec):
        return wants_tasks(service.spec)
    last = last_tasks(service, tasks) if may_complete(service) else ()
    exits = [
        task.state == "complete" or (task.state in FAILED and task.desired_state not in WANTED_STATES) for task in last
    ]
    is_over = (exits and all(exits)) or (is_job and has_ended(service, tasks))
    return not (has_completed or is_over) or bool(unended(service, tasks))


def as_stopped(member: Member, left: Sequence[Task], nodes: Sequence[Node], *, is_due: bool) -> Member:
    """The member of a stopped workload: running while the stop `is_due`, then pending until the tasks `left` end.

    Swarm reports no end for a task whose node is down, so such a task is only named.
    """
    down = {node.id: node.name for node in nodes if node.state == "down"}
    known = {node.id for node in nodes}
    awaited = [task for task in left if task.node_id not in down and (task.node_id in known or not task.node_id)]
    unseen = sorted({down[task.node_id] for task in left if task.node_id in down})
    return replace(
        member,
        life=Life.RUNNING if is_due else Life.PENDING if awaited else Life.STOPPED,
        health=Health.UNKNOWN,
        running=sum(task.state in ("starting", "running") for task in awaited),
        drift=(),
        canary="",
        detail=f"containers may still run on nodes that are down: {listing(unseen)}" if unseen else "",
    )
