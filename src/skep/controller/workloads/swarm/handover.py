"""Keeps a new container from writing to data before the old one has ended.

Swarm waits for an old task for a minute at most. It does not wait at all in a job mode, or for a task that an earlier
update has stopped. A *handover* therefore bars the service from all nodes, waits for its tasks to end, and only then
sends the update. The bar is in the service's spec, so it also holds while skep is down.

A replica that crashes as it starts gets a handover too, if it updates start-first. Swarm would otherwise restart the
old task with the new spec, beside its successor. Both would then run the migrations in their command.

A barred replica keeps a pending task. The update replaces that task, so Swarm monitors it like any release. If Swarm
rolls it back, the bar returns too, and skep lifts it.
"""

from collections.abc import Sequence
from dataclasses import replace

from skep.controller.workloads.swarm.status import place_of
from skep.controller.workloads.swarm.stops import unended
from skep.controller.workloads.swarm.undo import SERVED_LABEL, undo_spec
from skep.model.docker.engine import (
    ALIVE_STATES,
    EXITED_STATES,
    WANTED_STATES,
    Node,
    Service,
    Task,
    constraints_of,
    is_global,
    is_job,
)
from skep.model.errors import NotReadyError
from skep.model.json import JsonObject, number_at, object_at, value_at
from skep.model.swarm.service_drain import UNDONE_LABEL, written_mounts
from skep.model.swarm.service_stop import SAFE_GRACE_S, is_stopped, wants_tasks, with_bar, without_bar
from skep.model.swarm.service_update import replaces_tasks
from skep.model.volumes.volumes import is_single
from skep.planner.render.constraints import node_meets
from skep.planner.render.service_spec import NANOSECONDS, modes_differ
from skep.ports import Engine
from skep.service_updates import send_update

STILL_STOPPING = "its old container is still stopping, and the new one could write to the same data"


async def make_way(manager: Engine, live: Service, tasks: Sequence[Task], spec: JsonObject, *, may_rerun: bool) -> None:
    """Prepare the update to `spec`. Raises NotReadyError while it could start a second writer.

    The caller's action is then retried, so a newer spec or a stop never has to wait.
    """
    left = unended(live, tasks)
    is_crashing = _starts_first(spec) and _is_crashing(live, tasks)
    if not left or modes_differ(live.spec, spec) or not (is_crashing or _writes_alone(replace(live, spec=spec), tasks)):
        return
    needs_bar = is_crashing or (_may_outlast_wait(live) and _writes(live) and len(_wanted_places(tasks)) <= 1)
    if not (needs_bar or is_stopped(live.spec) or _is_between_containers(tasks)):
        return
    nodes = {node.id: node for node in await manager.nodes() if node.state != "down"}
    alive = [task for task in left if task.node_id in nodes and task.state in ALIVE_STATES]
    wanted = [task for task in alive if task.desired_state in WANTED_STATES]
    is_leaving = bool(alive) and (is_stopped(live.spec) or _is_between_containers(alive))
    is_replaced = is_leaving or any(_replaces(live, spec, nodes[task.node_id]) for task in wanted)
    if needs_bar and is_replaced and (wanted or not is_stopped(live.spec)):
        is_leaving |= await send_update(manager, live, _barred(live, spec), may_rerun=may_rerun, tasks=tasks)
    if is_leaving:
        raise NotReadyError(STILL_STOPPING)


def is_overtaken(live: Service, tasks: Sequence[Task]) -> bool:
    """Whether Swarm is replacing a slow writer without a bar: for a drain, or for another tool."""
    is_open = value_at(live.spec, "Mode", "Replicated", "Replicas") == 1 and not is_stopped(live.spec)
    return is_open and _may_outlast_wait(live) and _writes_alone(live, tasks) and _is_between_containers(tasks)


def has_failed(live: Service) -> bool:
    """Whether a release was undone, and the earlier template is still barred."""
    return is_stopped(live.spec) and (live.update_state.startswith("rollback") or UNDONE_LABEL in live.labels)


async def repair(manager: Engine, live: Service, why: str) -> None:
    """Bar a service that `is_overtaken`, or start the earlier template of one that `has_failed` for this reason."""
    tasks = await manager.tasks({"service": [live.id]})
    await make_way(manager, live, tasks, without_bar(live.spec), may_rerun=True)
    if has_failed(live):
        await give_up(manager, live, why)


def is_waiting(live: Service) -> bool:
    """Whether the service is barred, and has a pending replica. A user's stop leaves none."""
    return is_stopped(live.spec) and wants_tasks(live.spec)


async def give_up(manager: Engine, live: Service, why: str) -> None:
    """Start the barred template again, and record why the release has failed."""
    spec = undo_spec(live.spec, without_bar(live.spec), why, stops_first=True)
    await send_update(manager, live, spec, may_rerun=True)


def _is_crashing(live: Service, tasks: Sequence[Task]) -> bool:
    """Whether the only replica has exited, and serves nobody. So a bar costs no request."""
    has_exited = any(task.state in EXITED_STATES for task in tasks)
    return has_exited and is_single(live.spec) and not is_job(live.spec) and not any(task.runs for task in tasks)


def _writes(service: Service) -> bool:
    return any(mount.get("Source") for mount in written_mounts(service))


def _writes_alone(service: Service, tasks: Sequence[Task]) -> bool:
    """Whether the service has one replica, which writes data and is not meant to run beside its successor."""
    has_one = len(_wanted_places(tasks)) <= 1 if is_global(service.spec) else is_single(service.spec)
    return has_one and _writes(service) and not _starts_first(service.spec)


def _wanted_places(tasks: Sequence[Task]) -> set[tuple[int, str]]:
    return {place_of(task) for task in tasks if task.desired_state in WANTED_STATES}


def _starts_first(spec: JsonObject) -> bool:
    return value_at(spec, "UpdateConfig", "Order") == "start-first"


def _may_outlast_wait(service: Service) -> bool:
    """Whether Swarm may start a task's successor before the task has ended."""
    grace_s = number_at(service.spec, "TaskTemplate", "ContainerSpec", "StopGracePeriod") / NANOSECONDS
    return grace_s > SAFE_GRACE_S or is_job(service.spec)


def _is_between_containers(tasks: Sequence[Task]) -> bool:
    """Whether containers run, and all of them were told to stop."""
    running = [task for task in tasks if task.state in ("starting", "running")]
    return bool(running) and not any(task.desired_state in WANTED_STATES for task in running)


def _replaces(live: Service, spec: JsonObject, node: Node) -> bool:
    """Whether the update replaces the task on this node."""
    added = set(constraints_of(spec)).difference(constraints_of(live.spec))
    is_evicted = not all(node_meets(constraint, node) for constraint in added)
    return is_evicted or is_job(live.spec) or replaces_tasks(live.spec, spec)


def _barred(live: Service, spec: JsonObject) -> JsonObject:
    """The spec for the wait. A release keeps the old template for Swarm's rollback. An undo has no way back."""
    labels = object_at(spec, "Labels")
    if UNDONE_LABEL in labels:
        return with_bar(spec)
    barred = dict(with_bar(live.spec))
    if SERVED_LABEL in labels:  # no running task shows it later
        barred["Labels"] = {**live.labels, SERVED_LABEL: labels[SERVED_LABEL]}
    if _starts_first(barred):
        barred["UpdateConfig"] = {**object_at(barred, "UpdateConfig"), "Order": "stop-first"}
    return barred
