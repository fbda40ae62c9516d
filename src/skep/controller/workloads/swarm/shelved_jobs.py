"""Keeps Swarm from starting a job after its stack was rolled back.

A rollback leaves a job as it is. If that has not completed, it is *shelved*. Swarm may still owe it a start: another
attempt under its restart policy, or the first one, once a node fits. That would run the undone release's migration
under the old code. So skep bars the service from all nodes until the next deploy. An attempt that runs may finish.
"""

from collections.abc import Sequence
from dataclasses import replace

from skep.controller.workloads.swarm.status import FAILED, current_run
from skep.model.docker.engine import ENDED_STATES, WANTED_STATES, Service, Task
from skep.model.json import value_at
from skep.model.state import Health, Member
from skep.model.swarm.service_stop import is_stopped, with_bar
from skep.planner.render.service_spec import SHELVED
from skep.ports import Engine
from skep.service_updates import send_update


def member_of(member: Member, live: Service, tasks: Sequence[Task]) -> Member:
    """The member of a shelved job. It has failed once it is barred, and needs the bar while a start is due."""
    if is_stopped(live.spec):
        failed = replace(member, health=Health.UNHEALTHY, failed=max(1, member.wanted), detail=SHELVED, trouble=None)
        return replace(failed, drift=(), rolled_back=False, completed=0, crash=None)
    return replace(member, drift=(SHELVED,), rolled_back=False) if _awaits_start(live, tasks) else member


async def bar(manager: Engine, live: Service) -> None:
    """Keep the job's next task from getting a node, unless an attempt has begun meanwhile."""
    tasks = await manager.tasks({"service": [live.id]})
    if _awaits_start(live, tasks) and not is_stopped(live.spec):
        await send_update(manager, live, with_bar(live.spec), may_rerun=True, tasks=tasks)


def _awaits_start(live: Service, tasks: Sequence[Task]) -> bool:
    """Whether Swarm owes the job a start, and no attempt runs."""
    restarts = value_at(live.spec, "TaskTemplate", "RestartPolicy", "Condition") != "none"
    states = {task.state for task in current_run(live, tasks) if task.desired_state in WANTED_STATES}
    is_due = bool(states - ENDED_STATES) or (restarts and not states.isdisjoint(FAILED))
    return is_due and states.isdisjoint({"starting", "running"})
