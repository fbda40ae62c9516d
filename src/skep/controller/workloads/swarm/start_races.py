"""Keeps a start that Docker fails by chance from failing a release.

Docker now and then cannot start a container that has secrets or configs (moby#48783). Such a task has *raced*, and its
program never ran. Swarm counts it as any other failure, which has three outcomes:

- Swarm starts the replica again, and goes on. skep only has to overlook the task.
- Swarm starts the replica again, but pauses the update or rolls it back. An update that changes only a label clears
  that state. Swarm then resumes a paused update, and skep sends a release that was rolled back like a new one.
- Swarm leaves the replica down, as it does with a migration. skep forces new tasks, unless any has begun.

The label counts skep's repeats. Swarm's task history is too short for that, and a new leader must not start over.
"""

from collections import Counter
from collections.abc import Callable, Sequence
from dataclasses import replace
from enum import Enum, auto

from skep.controller.workloads.swarm.status import UNDONE, current_run, place_of
from skep.controller.workloads.swarm.undo import STARTED_WITHIN_S
from skep.controller.workloads.swarm.workload import ServiceWorkload
from skep.model.docker.engine import EXITED_STATES, WANTED_STATES, Service, Task
from skep.model.docker.swarm_errors import START_ATTEMPTS, is_start_race
from skep.model.errors import NotReadyError
from skep.model.json import JsonObject, object_at, value_at
from skep.model.state import Health, Observed
from skep.model.swarm.service_drain import UNDONE_LABEL, is_halted
from skep.model.swarm.service_stop import is_stopped
from skep.model.swarm.service_update import last_tasks, may_complete
from skep.planner.render.left_fields import is_scheduled
from skep.planner.render.service_spec import RACED, REPEATS_LABEL, monitor_s
from skep.planner.render.stack_service import update_spec


class Repair(Enum):
    """The ways in which skep continues after a race."""

    RESUME = auto()
    RELEASE_AGAIN = auto()
    START_AGAIN = auto()


def repair_of(workload: ServiceWorkload, live: Service, tasks: Sequence[Task], wall_s: float) -> Repair | None:
    """The repair that the last update needs. None if it needs none, or if its failure stands.

    An older race is left alone. It may have been reported, and nobody expects a migration to start days later.
    """
    made = _of_last_update(live, tasks)
    raced = _raced(made)
    if not any(abs(wall_s - task.since_s) < STARTED_WITHIN_S for task in raced) or not _may_repair(workload, live):
        return None
    others = [task for task in made if task not in raced]
    has_repeats_left = _repeats(workload, live) < START_ATTEMPTS - 1
    is_migration = workload.spec.restart.is_one_shot or workload.is_awaited
    if live.update_state.startswith("rollback"):
        # Swarm's rollback of a migration runs the earlier one, which another release would cut short.
        has_failed = any(task.state in EXITED_STATES for task in others)
        return Repair.RELEASE_AGAIN if has_repeats_left and not (is_migration or has_failed) else None
    if is_stopped(live.spec):
        return None
    if not others and not any(task.desired_state in WANTED_STATES for task in raced):
        # Swarm also rolls an update back if its task completes early. It would then run the same migration again.
        may_run_twice = is_migration and value_at(live.spec, "UpdateConfig", "FailureAction") == "rollback"
        return Repair.START_AGAIN if has_repeats_left and not (workload.completed_of or may_run_twice) else None
    # Resuming needs no limit: each time, one more replica has been replaced.
    is_replaced = all(_is_restarted(task, made) for task in raced)
    has_failed = any(_has_failed(live, task) for task in others)
    return Repair.RESUME if live.update_state == "paused" and is_replaced and not has_failed else None


def overlooked(service: Service, tasks: Sequence[Task], repair: Repair | None = None) -> Sequence[Task]:
    """The tasks, where those that have raced and get another attempt are no failures.

    They stay in the list. Without its raced task, a job would show the completion of its previous run.
    """
    if repair is None and service.update_state in UNDONE:
        return tasks
    changed = {}
    for task in _raced(tasks):
        if _is_restarted(task, tasks) or repair is Repair.RELEASE_AGAIN:
            changed[task.id] = replace(task, state="shutdown")
        elif repair is Repair.START_AGAIN and task.template == service.template:
            changed[task.id] = replace(task, state="new", desired_state="running")
    return [changed.get(task.id, task) for task in tasks]


def with_repair(observed: Observed) -> Observed:
    """The observation of a service that needs a repair."""
    members = (replace(one, drift=(*one.drift, RACED), health=Health.UNHEALTHY) for one in observed.members)
    return replace(observed, members=tuple(members))


def await_swarm(
    workload: ServiceWorkload,
    live: Service,
    tasks: Sequence[Task],
    repair: Repair,
    elapsed_s: Callable[[object], float],
) -> None:
    """Raise NotReadyError while the repair could take a replica down. `elapsed_s` tells how long a state has lasted.

    Swarm does not monitor the successor of a raced task. When it resumes, it stops that replica's old task at once.
    """
    if repair is Repair.RELEASE_AGAIN and not _is_rollback_over(live, tasks):
        raise NotReadyError(f"{RACED}: the release starts again after Swarm's rollback")
    if repair is not Repair.RESUME:
        return
    places = {place_of(task) for task in _raced(_of_last_update(live, tasks))}
    successors = [task for task in last_tasks(live, tasks) if place_of(task) in places and task.state != "complete"]
    running_s = elapsed_s({task.id for task in successors if task.runs})
    needed_s = monitor_s(workload.spec)
    if any(not task.runs or running_s < needed_s for task in successors):
        raise NotReadyError(f"{RACED}: the update resumes once the next container has run for {needed_s:g} s")


def _is_rollback_over(live: Service, tasks: Sequence[Task]) -> bool:
    """Whether Swarm's rollback has no replica left to start. It starts none while `handover.py` bars the spec."""
    is_starting = any(task.desired_state in WANTED_STATES and not task.runs for task in tasks)
    return is_stopped(live.spec) or not (is_starting or live.update_state == "rollback_started")


def repaired_spec(workload: ServiceWorkload, live: Service, repair: Repair) -> JsonObject:
    """The live spec with one more repeat in its label. A later rollback by Swarm restores that count."""
    count = f"{workload.owner.generation}:{_repeats(workload, live) + 1}"
    spec = {**live.spec, "Labels": {**object_at(live.spec, "Labels"), REPEATS_LABEL: count}}
    return update_spec(live.spec, spec, (), force=True) if repair is Repair.START_AGAIN else spec


def _repeats(workload: ServiceWorkload, live: Service) -> int:
    """The number of repairs in the workload's newest generation."""
    generation, _, count = live.labels.get(REPEATS_LABEL, "").partition(":")
    return int(count) if generation == str(workload.owner.generation) and count.isdecimal() else 0


def _may_repair(workload: ServiceWorkload, live: Service) -> bool:
    """Whether the service is skep's to update, and no undo, drain or scheduler is in charge of it."""
    is_taken = UNDONE_LABEL in live.labels or is_halted(live) or is_scheduled(live.spec)
    return workload.owner.owns(live) and not is_taken


def _of_last_update(live: Service, tasks: Sequence[Task]) -> Sequence[Task]:
    """The tasks that were created since the last update began, and the current ones that it has kept."""
    run = current_run(live, tasks)
    if live.update_state.startswith("rollback"):
        return [task for task in run if task.created_s >= live.update_began_s]
    kept = last_tasks(live, run)
    current = (task for task in run if task.template == live.template)
    return [task for task in current if task.created_s >= live.update_began_s or task in kept]


def _raced(tasks: Sequence[Task]) -> Sequence[Task]:
    """The tasks that have raced. A replica that has done so START_ATTEMPTS times does not fail by chance."""
    raced = [task for task in tasks if task.state == "failed" and is_start_race(task.error)]
    counts = Counter((place_of(task), task.template) for task in raced)
    return [task for task in raced if counts[place_of(task), task.template] < START_ATTEMPTS]


def _is_restarted(task: Task, tasks: Sequence[Task]) -> bool:
    """Whether the task has a successor, or Swarm has yet to decide about one."""
    has_successor = any(place_of(other) == place_of(task) and other.created_s > task.created_s for other in tasks)
    return has_successor or task.desired_state in WANTED_STATES


def _has_failed(live: Service, task: Task) -> bool:
    """Whether the task has exited although it should run. A server's completion has an error."""
    is_done = task.state == "complete" and may_complete(live) and not task.error
    return task.state in EXITED_STATES and not is_done
