"""Sends all updates and removals of Swarm services.

`model/swarm/service_update.py` decides what an update may carry.
"""

from collections.abc import Sequence

from skep.model.docker.engine import EXITED_STATES, WANTED_STATES, Service, Task, is_job
from skep.model.errors import UnavailableError
from skep.model.json import JsonObject
from skep.model.swarm.service_stop import is_barred, with_stop
from skep.model.swarm.service_update import STORED_LOGIN, Login, safe_update
from skep.ports import Clock, Engine

STOP_POLL_S = 0.1
STOP_POLLS = 100


async def send_update(
    manager: Engine,
    live: Service,
    spec: JsonObject,
    login: Login = STORED_LOGIN,
    *,
    may_rerun: bool = False,
    tasks: Sequence[Task] | None = None,
) -> bool:
    """Update a service to this spec, and send `login` if that restarts nothing more.

    Returns False if nothing was sent.

    Without `may_rerun`, which is for the user's own changes, an update that could run a job again is not sent.
    `tasks` saves a request if the caller has just listed them. Raises ConflictError if `live` is out of date.
    """
    if tasks is None:
        tasks = await manager.tasks({"service": [live.id]})
    update = safe_update(live, tasks, spec, login, may_rerun=may_rerun)
    if update is not None:
        await manager.update_service(live.id, live.version, update.spec, update.login)
    return update is not None


async def send_removal(manager: Engine, live: Service, clock: Clock) -> None:
    """Remove a service. A job is stopped first, because Engine 20.10 lets the tasks of a removed job run on."""
    for poll in range(STOP_POLLS):
        tasks = await manager.tasks({"service": [live.id]}) if is_job(live.spec) else ()
        if not any(_may_run(task, live) for task in tasks):
            await manager.remove_service(live.id)
            return
        if poll == 0:
            await send_update(manager, live, with_stop(live.spec), may_rerun=True, tasks=tasks)
        await clock.sleep(STOP_POLL_S)
    raise UnavailableError(f"Swarm has not stopped the job {live.name}")


def _may_run(task: Task, before_stop: Service) -> bool:
    """Whether a task runs, or may still start.

    The stop begins another run of the job. Its tasks wait for a node for ever, so they do not count.
    """
    is_later = (task.job_iteration or 0) > (before_stop.job_iteration or 0)
    is_wanted = task.desired_state in WANTED_STATES and task.state not in EXITED_STATES
    return is_wanted and not is_later and not is_barred(before_stop, task)
