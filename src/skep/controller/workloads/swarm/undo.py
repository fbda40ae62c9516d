"""Detects failed releases of a Swarm service, and builds the spec that undoes them.

A paused update keeps the failed template. Swarm uses it for every replacement, and the next update stops more old
replicas. skep therefore restores the last fully rolled-out template, and stores the reason in a label.
"""

from collections import Counter, defaultdict
from collections.abc import Collection, Mapping, Sequence

from skep.controller.workloads.swarm.status import UNDONE, place_of
from skep.model.docker.engine import EXITED_STATES, WANTED_STATES, Service, Task
from skep.model.docker.swarm_errors import is_own_exit
from skep.model.json import Json, JsonObject, object_at, value_at
from skep.model.spec import Rolling
from skep.model.swarm.service_drain import UNDONE_LABEL
from skep.planner.render.service_spec import FIELDS_LABEL, modes_differ, tolerates_failures
from skep.ports import Clock, Engine

SERVED_LABEL = "skep.served"
"""Service label: the template that all replicas ran when a newer one was sent."""

REASON_MAX = 500
"""Maximum length of the stored reason, in characters."""

RESTORED_WITHIN_S = 60.0
"""How long a new release waits for the replicas that the previous release took down."""

STARTED_WITHIN_S = 600.0
"""How long a replica may take to start, including its pull and its health check's StartPeriod."""

_STARTING = frozenset({"assigned", "accepted", "preparing", "ready", "starting"})

POLL_S = 0.5


def is_failing(service: Service, tasks: Sequence[Task]) -> bool:
    """Whether a task of the newest template failed during an unfinished rollout."""
    failed = any(t.template == service.template and t.state in EXITED_STATES for t in tasks)
    return failed and (service.update_state in UNDONE | {"updating"} or bool(_older(service, tasks)))


def crashes_late(service: Service, tasks: Sequence[Task], updating: Rolling) -> bool:
    """Whether a new task crashed while old ones are still to be replaced.

    The Swarm watches a task for 5 s only, and would go on to replace them all. A spec that tolerates failures, or sets
    that time, is left to the Swarm.
    """
    if tolerates_failures(updating) or updating.min_ready_s is not None or updating.monitor_s:
        return False
    made = [t for t in tasks if t.template == service.template and t.created_s >= service.update_began_s]
    is_rolling = service.update_state == "updating" and bool(_older(service, tasks))
    return is_rolling and any(is_own_exit(t.error) for t in made)


def unmonitored(service: Service, tasks: Sequence[Task], accepted_s: float) -> Sequence[Task]:
    """The tasks of a release that had no replica to replace. Swarm runs no update then, and reports no failure."""
    if service.update_state or _older(service, tasks):
        return ()
    return [t for t in tasks if t.template == service.template and t.created_s >= accepted_s]


def fails_to_start(service: Service, tasks: Sequence[Task], new: Sequence[Task]) -> bool:
    """Whether one of the `new` tasks failed early, and no replica runs without having failed."""
    failed = any(t.state in EXITED_STATES and t.since_s - t.created_s < STARTED_WITHIN_S for t in new)
    return failed and not serves_in_part(service, tasks)


def is_stalled(service: Service, tasks: Sequence[Task]) -> bool:
    """Whether an update can't start a replica, and another update on top of it would stop one more old replica.

    A task that fits no node, pulls its image or waits for its health check has not failed. The Swarm begins each update
    with any replica, without counting the replicas that the previous update stopped.
    """
    made = (service.template, service.placement)
    newest = [t for t in tasks if t.desired_state in WANTED_STATES and (t.template, t.placement) == made]
    serving = {place_of(t) for t in tasks if t.runs}
    if service.update_state != "updating" or not serving:
        return False
    if any(t.runs for t in newest):
        stopped = {place_of(t) for t in tasks if (t.template, t.placement) != made} - serving
        return any(t.state == "pending" and t.error and place_of(t) in stopped for t in newest)
    return any(place_of(t) not in serving or (t.state == "pending" and t.error) for t in newest)


def is_mixed(service: Service, tasks: Sequence[Task]) -> bool:
    """Whether a replica has a running old task and a waiting new one. Resending the template would stop the old one."""
    return any(
        any(t.runs and t.template != service.template for t in place)
        and any(t.desired_state in WANTED_STATES and not t.runs and t.template == service.template for t in place)
        for place in _places(tasks)
    )


def _places(tasks: Sequence[Task]) -> Collection[Sequence[Task]]:
    """The tasks of each replica."""
    places = defaultdict[tuple[int, str], list[Task]](list)
    for task in tasks:
        places[place_of(task)].append(task)
    return places.values()


def template_serving(service: Service, tasks: Sequence[Task]) -> str:
    """The service's template if its rollout is complete and a replica runs, otherwise empty."""
    is_over = service.update_state in ("", "completed") and not _older(service, tasks)
    return service.template if is_over and any(t.runs for t in tasks) else ""


def template_before(service: Service, tasks: Sequence[Task], known: Mapping[str, JsonObject]) -> str:
    """The last fully rolled-out template, or else the most common old one. Empty if `known` has neither."""
    served = service.labels.get(SERVED_LABEL, "")
    if not _older(service, tasks) and any(t.runs and t.created_s < service.update_began_s for t in tasks):
        served = service.template  # The update only moves replicas for a drain, so the label is out of date.
    if served in known:
        then, now = (object_at(spec, "TaskTemplate", "Placement") for spec in (known[served], service.spec))
        return served if served != service.template or then != now else ""
    running = Counter(t.template for t in _older(service, tasks) if t.template in known)
    return running.most_common(1)[0][0] if running else ""


def _older(service: Service, tasks: Sequence[Task]) -> list[Task]:
    """Return the running tasks of earlier templates."""
    return [t for t in tasks if t.runs and t.template not in ("", service.template)]


def serves_in_part(service: Service, tasks: Sequence[Task]) -> bool:
    """Whether some replica runs the newest template and has never failed with it."""
    newest = [[t for t in place if t.template == service.template] for place in _places(tasks)]
    return any(any(t.runs for t in place) and not any(t.state in EXITED_STATES for t in place) for place in newest)


def undo_spec(
    live: JsonObject, before: JsonObject, why: str, *, stops_first: bool, one_by_one: bool = False
) -> dict[str, Json]:
    """The spec `before` a release, with the count and labels of `live`. Its update never pauses.

    `stops_first`: no new replica works. If one exited beside its replacement, Swarm would run the replica twice.
    `one_by_one`: replicas are already down, and Swarm may stop running ones before it restores those.
    """
    pace = {k: v for k, v in object_at(live, "UpdateConfig").items() if k in ("Parallelism", "Order")}
    if stops_first:
        pace["Order"] = "stop-first"
    elif one_by_one and pace.get("Order") == "stop-first":
        pace["Parallelism"] = 1
    labels = {name: value for name, value in object_at(live, "Labels").items() if name != FIELDS_LABEL}
    if fields := object_at(before, "Labels").get(FIELDS_LABEL):  # it describes the template
        labels[FIELDS_LABEL] = fields
    return {
        **before,
        "Mode": (before if modes_differ(live, before) else live)["Mode"],
        "Labels": {**labels, UNDONE_LABEL: why[:REASON_MAX]},
        "UpdateConfig": {**pace, "FailureAction": "continue"},
    }


async def until_restored(engine: Engine, service: Service, clock: Clock) -> None:
    """Wait until an undone service runs all its replicas, so that the losses of failed releases do not add up."""
    began_s = clock.monotonic_s()
    while (waited_s := clock.monotonic_s() - began_s) < STARTED_WITHIN_S:
        found = next((s for s in await engine.services({"name": [service.name]}) if s.id == service.id), None)
        if found is None or UNDONE_LABEL not in found.labels:
            return
        tasks = await engine.tasks({"service": [service.id]})
        if is_restored(found, tasks) or (waited_s >= RESTORED_WITHIN_S and not _is_starting(found, tasks)):
            return
        await clock.sleep(POLL_S)


def is_restored(service: Service, tasks: Sequence[Task]) -> bool:
    """Whether all replicas run the service's template."""
    live = [t for t in tasks if t.desired_state in WANTED_STATES]
    return all(t.runs and t.template in ("", service.template) for t in live) and _has_all(service, live)


def _is_starting(service: Service, tasks: Sequence[Task]) -> bool:
    """Whether restored replicas are starting, and none has failed."""
    made = [t for t in tasks if t.template == service.template and t.created_s >= service.update_began_s]
    return any(t.state in _STARTING for t in made) and not any(t.state in EXITED_STATES for t in made)


def _has_all(service: Service, tasks: Sequence[Task]) -> bool:
    """Whether every replica has a task. For a global service, only Swarm knows the count."""
    if "Replicated" not in object_at(service.spec, "Mode"):
        return service.update_state == "completed" or (not service.update_state and bool(tasks))
    replicas = value_at(service.spec, "Mode", "Replicated", "Replicas")
    return len(tasks) >= (replicas if isinstance(replicas, int) else 0)
