"""Decides what an update of a Swarm service may carry, so that it restarts no task and runs no job by accident.

The rules follow SwarmKit's IsTaskDirty. The registry login is part of a task's template, but the API does not show it:

- A new login alone replaces every task that does not run, such as a completed one.
- A new placement alone replaces only the tasks whose nodes it excludes.
- A task that differs in both is replaced, even if they changed months apart.
- A service in a job mode runs again after any update.

`skep.service_updates` sends the result.
"""

from collections.abc import Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, field

from skep.model.docker.engine import Service, Task, is_global
from skep.model.json import Json, JsonObject, object_at, value_at
from skep.model.swarm.service_drain import excluded_nodes, is_updating

LOGIN_LABEL = "skep.login"
"""The service label with a keyed hash of this host's login, as last sent."""

CLIENT_LOGIN_LABEL = "skep.client-login"
"""The service label with a keyed hash of the last login that a client sent for it."""

RENEWED_LABEL = "skep.login-after"
"""The service label with the creation time of the newest task with an earlier login, by the Swarm's clock."""

LOGIN_LABELS = (LOGIN_LABEL, CLIENT_LOGIN_LABEL, RENEWED_LABEL)

_ENGINE_DEFAULTS = {"Runtime": "container", "Isolation": "default", "Mode": "vip"}


@dataclass(frozen=True, slots=True)
class Login:
    """The newest login for a service's image.

    value: a value of X-Registry-Auth, None for this host's login, or "" for the one that the Swarm has stored.
    marks: the labels that identify it.
    is_urgent: a pull has failed, so sending it is worth a restart.
    """

    value: str | None = field(default="", repr=False)
    marks: Mapping[str, str] = field(default_factory=dict)
    is_urgent: bool = False

    def is_new_to(self, service: Service) -> bool:
        return any(service.labels.get(label) != mark for label, mark in self.marks.items())


STORED_LOGIN = Login()


@dataclass(frozen=True, slots=True)
class Update:
    """An update to send. `login` is as in `Login.value`."""

    spec: JsonObject = field(repr=False)
    login: str | None = field(repr=False)


def safe_update(
    live: Service, tasks: Sequence[Task], spec: JsonObject, login: Login, *, may_rerun: bool
) -> Update | None:
    """The update that gives `live` this spec, or None if that could run a job again and `may_rerun` is not set."""
    is_job = live.job_iteration is not None
    changes_placement = _differ(live.spec, spec, "TaskTemplate", "Placement")
    replaces = is_job or replaces_tasks(live.spec, spec)
    touches_tasks = replaces or changes_placement or _differ(live.spec, spec, "Mode")
    if not may_rerun and touches_tasks and (is_job or has_ended(live, tasks)):
        return None
    labels = {name: value for name, value in object_at(spec, "Labels").items() if name not in LOGIN_LABELS}
    labels |= {name: live.labels[name] for name in LOGIN_LABELS if name in live.labels}
    # A new login together with a new placement would replace all tasks. Only a failed pull is worth that.
    may_renew = login.is_urgent or not changes_placement
    sends_login = replaces or (wants_renewal(live, tasks, login) and may_renew)
    if not sends_login:
        return Update({**spec, "Labels": labels}, "")
    if tasks and login.is_new_to(live):
        labels[RENEWED_LABEL] = repr(max(task.created_s for task in tasks))
    return Update({**spec, "Labels": {**labels, **login.marks}}, login.value)


def wants_renewal(service: Service, tasks: Sequence[Task], login: Login) -> bool:
    """Whether to send a newer login by itself: if that replaces no task now or later, or else after a failed pull.

    A task that may complete would run again afterwards, and the end of a drain changes the placement again.
    """
    if not login.is_new_to(service) or is_updating(service) or has_completed(service, tasks):
        return False
    is_current = all((t.template, t.placement) == (service.template, service.placement) for t in tasks if t.runs)
    return login.is_urgent or (is_current and not may_complete(service) and not excluded_nodes(service.spec))


def may_disturb(service: Service, node: str) -> bool:
    """Whether `disturbs_others` can be true, so that the tasks are worth listing. A move that has begun goes on."""
    return node not in excluded_nodes(service.spec) and (RENEWED_LABEL in service.labels or may_complete(service))


def disturbs_others(service: Service, tasks: Sequence[Task], node: str) -> bool:
    """Whether keeping the service off a node would replace a replica elsewhere, or run a completed one again."""
    last = last_tasks(service, tasks) if may_disturb(service, node) else ()
    if may_complete(service) and any(task.state == "complete" and task.node_id == node for task in last):
        return True
    return any(task.node_id != node for task in with_earlier_login(service, last))


def with_earlier_login(service: Service, tasks: Sequence[Task]) -> Sequence[Task]:
    """The tasks from before the service's last new login. Any change of placement replaces them."""
    with suppress(KeyError, ValueError):
        renewed_s = float(service.labels[RENEWED_LABEL])
        return [task for task in tasks if task.created_s <= renewed_s]
    return ()


def has_completed(service: Service, tasks: Sequence[Task]) -> bool:
    """Whether all replicas have exited with code 0, and stay stopped."""
    last = last_tasks(service, tasks) if may_complete(service) else ()
    return bool(last) and all(task.state == "complete" for task in last)


def has_ended(service: Service, tasks: Sequence[Task]) -> bool:
    """Whether all replicas have completed, failed or been stopped, and Swarm starts none again."""
    last = last_tasks(service, tasks) if may_complete(service) else ()
    return bool(last) and all(task.state == "complete" or task.desired_state == "shutdown" for task in last)


def may_complete(service: Service) -> bool:
    """Whether a task that exits with code 0 stays stopped."""
    condition = value_at(service.spec, "TaskTemplate", "RestartPolicy", "Condition")
    return condition in ("none", "on-failure") or service.job_iteration is not None


def last_tasks(service: Service, tasks: Sequence[Task]) -> Sequence[Task]:
    """The newest task of each replica of the current run, except for replicas that were scaled away."""
    by_node = is_global(service.spec)
    run = sorted((t for t in tasks if t.job_iteration == service.job_iteration), key=lambda t: t.created_s)
    last = {task.node_id if by_node else task.slot: task for task in run}
    return [task for task in last.values() if task.desired_state != "remove"]


def replaces_tasks(live: JsonObject, spec: JsonObject) -> bool:
    """Whether the Swarm replaces all tasks for this change, wherever they run."""
    old = {**object_at(live, "TaskTemplate"), "Placement": None}
    new = {**object_at(spec, "TaskTemplate"), "Placement": None}
    return _normalised(old) != _normalised(new) or _differ(live, spec, "EndpointSpec")


def _differ(live: JsonObject, spec: JsonObject, *path: str) -> bool:
    return _normalised(value_at(live, *path)) != _normalised(value_at(spec, *path))


def _normalised(value: Json) -> Json:
    """The value without the empty parts and defaults that the engine drops or adds."""
    if isinstance(value, Mapping):
        parts = {name: _normalised(part) for name, part in value.items() if part != _ENGINE_DEFAULTS.get(name)}
        return {name: part for name, part in parts.items() if part} or None
    return [_normalised(item) for item in value] if isinstance(value, list | tuple) else value
