"""Going back from a release that a Swarm could not carry out, so that what served before it serves on.

A Swarm that pauses an update keeps the new template: whatever dies or moves then is made of what has just failed, and
the next update stops what still serves beside a task that never ran. So the service gets the template back that all its
replicas ran last, and a label that tells why. The next release begins from there.
"""

import re
from collections import Counter, defaultdict
from collections.abc import Collection, Mapping, Sequence

from skep.controller.service_status import UNDONE, place_of
from skep.model.engine import BY_ITSELF, LIVE, Service, Task
from skep.model.errors import ConflictError
from skep.model.json import Json, JsonObject
from skep.model.service_drain import UNDONE_LABEL
from skep.model.spec import Rolling
from skep.ports import Clock, Engine

SERVED_LABEL = "skep.served"
"""On the service: the template that all its replicas ran when a newer one was sent."""

REASON_MAX = 500
"""Characters of a reason that are kept."""

BACK_WITHIN_S = 60.0
"""A new release waits so long for the replicas that the one before it has cost."""

STARTED_WITHIN_S = 600.0
"""And so long while they start: images are pulled, and health checks have a StartPeriod."""

_STARTING = frozenset({"assigned", "accepted", "preparing", "ready", "starting"})

POLL_S = 0.5

_CRASHED = re.compile(r"non-zero exit \((?!137|143|255)")
"""The program's own exit. The three codes also come from a container that was killed, or a node that restarted."""


def is_failing(service: Service, tasks: Sequence[Task]) -> bool:
    """Whether tasks of the newest template failed that has not taken the place of the one before."""
    failed = any(t.template == service.template and t.state in BY_ITSELF for t in tasks)
    return failed and (service.update_state in UNDONE | {"updating"} or bool(_older(service, tasks)))


def crashes_late(service: Service, tasks: Sequence[Task], updating: Rolling) -> bool:
    """Whether a new task crashed while old ones are still to be replaced. The Swarm watches a task for 5 s only, and
    would go on to replace them all. A spec that tolerates failures, or sets that time, is left to the Swarm."""
    if updating.failure_action == "continue" or updating.failure_ratio_max or updating.min_ready_s is not None:
        return False
    made = [t for t in tasks if t.template == service.template and t.created_s >= service.update_began_s]
    is_rolling = service.update_state == "updating" and bool(_older(service, tasks))
    return is_rolling and any(_CRASHED.search(t.error) for t in made)


def is_stalled(service: Service, tasks: Sequence[Task]) -> bool:
    """Whether an update can't start a replica, and another update on top of it would stop one more old replica.

    A task that fits no node, pulls its image or waits for its health check has not failed. The Swarm begins each update
    with any replica, without counting the replicas that the previous update stopped.
    """
    made = (service.template, service.placement)
    newest = [t for t in tasks if t.desired_state in LIVE and (t.template, t.placement) == made]
    serving = {place_of(t) for t in tasks if t.runs}
    if service.update_state != "updating" or not serving:
        return False
    if any(t.runs for t in newest):
        stopped = {place_of(t) for t in tasks if (t.template, t.placement) != made} - serving
        return any(t.state == "pending" and t.error and place_of(t) in stopped for t in newest)
    return any(place_of(t) not in serving or (t.state == "pending" and t.error) for t in newest)


def is_mixed(service: Service, tasks: Sequence[Task]) -> bool:
    """Whether a replica has a task that serves, and one of the newest template that does not run yet: another update to
    the same template would stop the former."""
    return any(
        any(t.runs and t.template != service.template for t in place)
        and any(t.desired_state in LIVE and not t.runs and t.template == service.template for t in place)
        for place in _places(tasks)
    )


def _places(tasks: Sequence[Task]) -> Collection[Sequence[Task]]:
    """The tasks of each replica."""
    places = defaultdict[tuple[int, str], list[Task]](list)
    for task in tasks:
        places[place_of(task)].append(task)
    return places.values()


def template_serving(service: Service, tasks: Sequence[Task]) -> str:
    """The service's template if its rollout is over and replicas run it, however many are wanted next; else empty."""
    is_over = service.update_state in ("", "completed") and not _older(service, tasks)
    return service.template if is_over and any(t.runs for t in tasks) else ""


def template_before(service: Service, tasks: Sequence[Task], known: Mapping[str, JsonObject]) -> str:
    """What all replicas ran last, or else what most of them run that are of no newer template; empty where nothing ever
    served, or nobody remembers it."""
    served = service.labels.get(SERVED_LABEL, "")
    if not _older(service, tasks) and any(t.runs and t.created_s < service.update_began_s for t in tasks):
        served = service.template  # The update only moves replicas, as before a drain: the label is an older one's.
    if served in known:
        is_other = served != service.template or _placement(known[served]) != _placement(service.spec)
        return served if is_other else ""
    running = Counter(t.template for t in _older(service, tasks) if t.template in known)
    return running.most_common(1)[0][0] if running else ""


def _placement(spec: JsonObject) -> Json:
    template = spec.get("TaskTemplate")
    return (template.get("Placement") or None) if isinstance(template, Mapping) else None


def _older(service: Service, tasks: Sequence[Task]) -> list[Task]:
    return [t for t in tasks if t.runs and t.template not in ("", service.template)]


def serves_in_part(service: Service, tasks: Sequence[Task]) -> bool:
    """Whether the newest template runs for replicas of which it has never failed."""
    newest = [[t for t in place if t.template == service.template] for place in _places(tasks)]
    return any(any(t.runs for t in place) and not any(t.state in BY_ITSELF for t in place) for place in newest)


def gone_back(live: JsonObject, before: JsonObject, why: str, *, stops_first: bool) -> dict[str, Json]:
    """The spec `before` a release, with the count and the labels of `live`. Nothing stops it on its way.

    `stops_first`: what the release has left serves nobody. A task of it that ended beside the one that takes its place
    would have a successor, and the replica would run twice.
    """
    labels, config = live.get("Labels"), live.get("UpdateConfig")
    pace = {k: v for k, v in config.items() if k in ("Parallelism", "Order")} if isinstance(config, Mapping) else {}
    return {
        **before,
        "Mode": live["Mode"],
        "Labels": {**(labels if isinstance(labels, Mapping) else {}), UNDONE_LABEL: why[:REASON_MAX]},
        "UpdateConfig": {**pace, "FailureAction": "continue", **({"Order": "stop-first"} if stops_first else {})},
    }


async def go_back(engine: Engine, service: Service, tasks: Sequence[Task], why: str) -> bool:
    """Give the service its earlier template again. False where there is none, or somebody changed it meanwhile."""
    known = await engine.earlier_specs(service.id)
    template = template_before(service, tasks, known)
    if not template:
        return False
    spec = gone_back(service.spec, known[template], why, stops_first=not serves_in_part(service, tasks))
    try:
        await engine.update_service(service.id, service.version, spec)
    except ConflictError:
        return False
    return True


async def until_back(engine: Engine, service: Service, clock: Clock) -> None:
    """Wait until all replicas of the earlier template run, so that releases which fail one after the other take away no
    more than one of them does."""
    began_s = clock.monotonic_s()
    while (waited_s := clock.monotonic_s() - began_s) < STARTED_WITHIN_S:
        found = next((s for s in await engine.services({"name": [service.name]}) if s.id == service.id), None)
        if found is None or UNDONE_LABEL not in found.labels:
            return
        tasks = await engine.tasks({"service": [service.id]})
        if is_back(found, tasks) or (waited_s >= BACK_WITHIN_S and not _is_starting(found, tasks)):
            return
        await clock.sleep(POLL_S)


def is_back(service: Service, tasks: Sequence[Task]) -> bool:
    """Whether all replicas run the template that the service has."""
    live = [t for t in tasks if t.desired_state in LIVE]
    return all(t.runs and t.template in ("", service.template) for t in live) and _has_all(service, live)


def _is_starting(service: Service, tasks: Sequence[Task]) -> bool:
    """Whether replicas of the earlier template start, and none has failed since it is there again."""
    made = [t for t in tasks if t.template == service.template and t.created_s >= service.update_began_s]
    return any(t.state in _STARTING for t in made) and not any(t.state in BY_ITSELF for t in made)


def _has_all(service: Service, tasks: Sequence[Task]) -> bool:
    """Of a global service the Swarm alone knows how many there shall be, and says so when it is through."""
    mode = service.spec.get("Mode")
    replicated = mode.get("Replicated") if isinstance(mode, Mapping) else None
    if not isinstance(replicated, Mapping):
        return service.update_state == "completed"
    replicas = replicated.get("Replicas")
    return len(tasks) >= (replicas if isinstance(replicas, int) else 0)
