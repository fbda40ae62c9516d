"""The only place that updates a Swarm service. `model/service_update.py` has the rules."""

from collections.abc import Sequence

from skep.model.engine import Service, Task
from skep.model.json import JsonObject
from skep.model.service_update import STORED_LOGIN, Login, guarded
from skep.ports import Engine


async def send_update(
    manager: Engine,
    live: Service,
    spec: JsonObject,
    login: Login = STORED_LOGIN,
    *,
    may_rerun: bool = False,
    tasks: Sequence[Task] | None = None,
) -> bool:
    """Give a service this spec, and `login` if that restarts nothing more. Returns False if nothing was sent.

    Without `may_rerun`, which is for the user's own changes, an update that could run a job again is not sent.
    `tasks` saves a request if the caller has just listed them. Raises ConflictError if `live` is out of date.
    """
    tasks = await manager.tasks({"service": [live.id]}) if tasks is None else tasks
    update = guarded(live, tasks, spec, login, may_rerun=may_rerun)
    if update is not None:
        await manager.update_service(live.id, live.version, update.spec, update.login)
    return update is not None
