"""What the tasks of a service say."""

import re
from collections import Counter
from collections.abc import Collection, Iterable, Mapping, Sequence
from dataclasses import dataclass, replace

from skep.model.engine import BY_ITSELF, LIVE, Node, Service, Task
from skep.model.plan import NoteKind
from skep.model.spec import WorkloadSpec
from skep.planner.constraints import is_open, may_run
from skep.planner.restarts import CRASH_LOOP_ENDS
from skep.planner.service_spec import has_health_check

# --- What is wrong with a Swarm service, by the errors of its tasks, in the terms in which containers are told of
# (semantics.md W30, W32, W52).

FAILED = frozenset({"failed", "rejected"})

_NO_IMAGE = re.compile(r"No such image|pull access denied|manifest (for|unknown)|error pulling image", re.IGNORECASE)
"""How engines say of a task that its image could not be had."""

_ORDER = (NoteKind.IMAGE_PULL_FAILED, NoteKind.UNPLACEABLE, NoteKind.CRASH_LOOPING)


@dataclass(frozen=True, slots=True)
class Trouble:
    """`text`: an error, empty where there is none; `kind`: what it means, where it goes on."""

    kind: NoteKind | None
    text: str


def kind_of(text: str) -> NoteKind | None:
    """What an error means that does not go on any more."""
    return NoteKind.IMAGE_PULL_FAILED if _NO_IMAGE.search(text) else None


def trouble_of(places: Mapping[tuple[int, str], Sequence[Task]], wall_s: float, window_s: float) -> Trouble:
    """What befalls most replicas, or did not long ago. `places` are the tasks of each, the oldest first, of no older
    template; what failed longer ago than `window_s` is no part of a crash loop."""
    now = [found for found in (_of_replica(tasks, wall_s, window_s) for tasks in places.values()) if found.kind]
    if now:
        kinds = Counter(found.kind for found in now)
        worst = max(_ORDER, key=lambda kind: (kinds[kind], -_ORDER.index(kind)))
        return _most([found for found in now if found.kind is worst])
    errors = [t.error for tasks in places.values() for t in tasks if t.error and t.state in FAILED]
    return _most([Trouble(None, error) for error in errors])


def _of_replica(tasks: Sequence[Task], wall_s: float, window_s: float) -> Trouble:
    """The clock of a node may be ahead, and ours be set back."""
    last, failed = tasks[-1], [t for t in tasks if t.state in FAILED and abs(wall_s - t.since_s) < window_s]
    if last.state == "pending" and last.error:
        return Trouble(NoteKind.UNPLACEABLE, last.error)
    if not failed:
        return Trouble(None, "")
    if last.state != "running" and _NO_IMAGE.search(failed[-1].error):
        return Trouble(NoteKind.IMAGE_PULL_FAILED, failed[-1].error)
    return Trouble(NoteKind.CRASH_LOOPING if len(failed) >= CRASH_LOOP_ENDS else None, failed[-1].error)


def _most(found: Sequence[Trouble]) -> Trouble:
    """The most frequent; none of none."""
    return Counter(found).most_common(1)[0][0] if found else Trouble(None, "")


# --- What the tasks of a Swarm service say of it: how many run, of which template, and how those of a job ended.

ENDED = frozenset({"complete", "shutdown", "failed", "rejected", "remove", "orphaned"})
"""States of tasks of which nothing runs any more."""

UNDONE = frozenset({"paused", "rollback_started", "rollback_paused", "rollback_completed"})
"""Update states in which SwarmKit has stopped or undone a revision."""

_CULPRIT = re.compile(r"termination of task (\w+)")
"""In what SwarmKit says then."""

Place = tuple[int, str]
Last = Mapping[Place, Task]

EXITED = "exited with code 0"
EXITED_UNHEALTHY = "exited with code 0, or was stopped because its health check failed"

INTERVAL_S, RETRIES = 30.0, 3
"""Docker's own, of a health check that names none."""

STOPPED = "the Swarm stopped it, as when its node is drained, is down or was removed"


@dataclass(frozen=True, slots=True)
class Counted:
    """A service's tasks as numbers, each as in model.state.Member. `is_through`: they are as its spec wants them, what
    the Swarm itself says of its update left out. `trouble`: what befalls most of those that do not come to run.
    `stranded`: replicas are missing that did not end by themselves: moves from node to node used up their tries.
    `doubled`: several tasks of the newest template run for one replica."""

    running: int
    wanted: int
    updated: int
    completed: int
    failed: int
    is_through: bool
    trouble: Trouble
    stranded: bool = False
    doubled: bool = False


def asks_for_nodes(spec: WorkloadSpec, service: Service, tasks: Sequence[Task]) -> bool:
    """Whether what becomes of it can be told only by the nodes that the Swarm has."""
    if service.update_state in UNDONE or any(map(_is_stopping, tasks)):
        return True
    if spec.mode == "global" and (not tasks or spec.restart.attempts_max):
        return True
    return spec.restart.once and any(map(_is_stopped, tasks))


def counted(
    spec: WorkloadSpec, service: Service, tasks: Sequence[Task], nodes: Sequence[Node], wall_s: float = 0.0
) -> Counted:
    """`tasks` are all that the Swarm remembers of this service, `nodes` all that it has, where they are asked for."""
    tasks = _of_this_run(service, tasks, nodes) if spec.mode == "global" and spec.restart.once else tasks
    last = _last(tasks)
    live = {place_of(t) for t in tasks if t.desired_state in LIVE}
    over = [t for place, t in last.items() if place not in live and t.desired_state == "shutdown"]
    given_up = _given_up(spec, [t for t in over if _is_of_newest(service, t)], len(live), nodes)
    stranded = spec.mode != "global" and any(t.state not in BY_ITSELF for t in given_up)
    running, wanted = sum(t.runs for t in tasks), _wanted(spec, tasks, nodes, len(given_up))
    has_older = any(t.runs and _is_older(service, t, last[place_of(t)]) for t in tasks)
    is_left = any(
        place_of(t) not in live or not _starts_first(service) for t in running_on(tasks, nodes) if _is_stopping(t)
    )
    ended = _ended(service, last.values(), nodes) if spec.restart.once else Counter()
    trouble = _trouble(spec, service, tasks, wall_s)
    return Counted(
        running=running,
        wanted=wanted,
        updated=sum(t.runs and _is_updated(service, t) for t in tasks),
        completed=min(ended["complete"], wanted),
        failed=ended.total() - ended["complete"] if spec.restart.once else 0 if stranded else len(given_up),
        is_through=ended["complete"] >= wanted
        if spec.restart.once
        else running == wanted and not (has_older or is_left),
        trouble=trouble if trouble.text or not ended["shutdown"] else Trouble(None, STOPPED),
        stranded=stranded,
        doubled=_is_doubled(t for t in tasks if t.runs and _is_of_newest(service, t)),
    )


def is_interrupted(service: Service, tasks: Sequence[Task], nodes: Sequence[Node]) -> bool:
    """Whether the Swarm stopped or undid its last update for a task whose node was drained, is down or was removed: a
    Swarm takes that for a failure of the new template as well."""
    culprit = _culprit(service, tasks) if service.update_state in UNDONE else None
    return culprit is not None and bool(culprit.node_id) and culprit.node_id not in {n.id for n in nodes if is_open(n)}


def _culprit(service: Service, tasks: Sequence[Task]) -> Task | None:
    """The task for which the Swarm stopped or undid the last update."""
    told = _CULPRIT.search(service.update_message)
    return next((t for t in tasks if told and t.id == told[1]), None)


def running_on(tasks: Sequence[Task], nodes: Sequence[Node]) -> Sequence[Task]:
    """Tasks whose containers run, whether they shall or not, on nodes that will tell of their end."""
    heard = {n.id for n in nodes if n.state != "down"}
    return [t for t in tasks if t.state in ("starting", "running") and t.node_id in heard]


def _is_stopping(task: Task) -> bool:
    """Whether it is to run no more, and does as long as `StopGrace` lets it."""
    return task.state in ("starting", "running") and task.desired_state not in LIVE


def _starts_first(service: Service) -> bool:
    """Whether old tasks serve until their successors do, and may end when they like."""
    config = service.spec.get("UpdateConfig")
    return isinstance(config, Mapping) and config.get("Order") == "start-first"


def _is_doubled(running: Iterable[Task]) -> bool:
    return any(number > 1 for number in Counter(map(place_of, running)).values())


def _is_of_newest(service: Service, task: Task) -> bool:
    """W50: whether it is none that the newest template replaces. A moment passes between an update and its begin, in
    which the Swarm says nothing of it."""
    if not service.template or service.update_state == "completed":
        return True
    return task.template in ("", service.template)


def _is_older(service: Service, task: Task, last: Task) -> bool:
    """Whether it is one that the newest template replaces, told also by the `last` of its replica. A Swarm that lets
    tasks fail (FailureAction continue, or a ratio) says that it is through while old ones serve for new ones that never
    came to run."""
    return not _is_of_newest(service, task) or last.template == service.template != task.template


def _is_updated(service: Service, task: Task) -> bool:
    """W46. The template tells the old ones before the update begins, and the time where it is not the template that
    changed, but the ports."""
    return _is_of_newest(service, task) and task.created_s >= service.update_began_s


def _wanted(spec: WorkloadSpec, tasks: Sequence[Task], nodes: Sequence[Node], given_up: int) -> int:
    """Replicas asked for; of a global service as many as there are nodes that shall run one: while a task that ended
    waits to be made anew, the next one of its node is there already, and only ready, unless it is `given_up`.

    Its first tasks come a moment after the service: nothing of nothing would pass for done. Where no node fits, one
    that serves wants none until there is such a node, and a job has not been done.
    """
    if spec.mode == "global" and not tasks:
        return max(int(spec.restart.once), sum(may_run(spec, n) for n in nodes))
    if spec.mode == "global" and spec.restart.once:
        return max(1, len({t.node_id for t in tasks}))
    if spec.mode == "global":
        return given_up + len({t.node_id for t in tasks if t.desired_state in LIVE})
    return spec.count


def _given_up(spec: WorkloadSpec, over: Sequence[Task], live: int, nodes: Sequence[Node]) -> Sequence[Task]:
    """W38: those that are `over` for having used up their tries: they are wanted no more, and have no successor, which
    comes in one step with that otherwise. A Swarm counts moves from node to node, too.

    What scaling down left behind may look like that, until others are in all places that are wanted; a node that shall
    run none has none to give up.
    """
    if spec.restart.once or not spec.restart.attempts_max:
        return ()
    if spec.mode == "global":
        fit = {n.id for n in nodes if may_run(spec, n)}
        return [t for t in over if t.node_id in fit]
    return over[: max(0, spec.count - live)]


def _last(tasks: Sequence[Task]) -> Last:
    """The newest task of each replica; beside it, one of before may serve while it is started first."""
    return {place_of(t): t for t in sorted(tasks, key=lambda t: t.created_s)}


def place_of(task: Task) -> Place:
    """A replica's slot; a global service has one on each node."""
    return (task.slot, "" if task.slot else task.node_id)


def _of_this_run(service: Service, tasks: Sequence[Task], nodes: Sequence[Node]) -> Sequence[Task]:
    """Without what was left undone by an earlier run of a global job, on nodes that have no part in this one."""
    shut = {t.node_id for t in tasks if _is_stopped(t)} - {n.id for n in nodes if is_open(n)}
    return [t for t in tasks if t.node_id not in shut or not service.template or t.template in ("", service.template)]


def _ended(service: Service, last: Iterable[Task], nodes: Sequence[Node]) -> Counter[str]:
    """How the last task of each slot ended, of a job that Swarm does not try again: `complete`, `failed`, or `shutdown`
    by the Swarm. What the newest template is to do anew has not ended, and what scaling down takes does not count."""
    heard = {n.id for n in nodes if n.state != "down"}
    done = (t for t in last if _is_of_newest(service, t) and t.desired_state != "remove")
    return Counter(filter(None, (_end(t, heard) for t in done)))


def _end(task: Task, heard: Collection[str]) -> str:
    """Empty for a task that shall run, or that is being stopped by a node which will say how that went. One that is
    down, or was removed, says no more."""
    if task.state == "complete":
        return "complete"
    if not _is_stopped(task) or (task.state not in ENDED and task.node_id in heard):
        return ""
    return "failed" if task.state in ("failed", "rejected") else "shutdown"


def _is_stopped(task: Task) -> bool:
    """Whether Swarm wants it to run no more, and it has not completed."""
    return task.desired_state not in LIVE and task.state != "complete"


def _trouble(spec: WorkloadSpec, service: Service, tasks: Sequence[Task], wall_s: float) -> Trouble:
    """Of the newest release alone, also where the Swarm has gone back from it."""
    told: dict[Place, list[Task]] = {}
    newest = _template_of_release(service, tasks)
    for task in sorted(tasks, key=lambda t: t.created_s):
        # A template that comes back has tasks from its earlier time.
        is_past = service.update_state == "updating" and task.state in ENDED and task.since_s < service.update_began_s
        if task.template in ("", newest) and not is_past:
            told.setdefault(place_of(task), []).append(_with_reason(spec, task))
    return trouble_of(told, wall_s, spec.restart.window_s)


def _template_of_release(service: Service, tasks: Sequence[Task]) -> str:
    """That of the service, unless the Swarm has undone its last update: then that of the task it did so for, or else of
    the newest task of another template."""
    if service.update_state not in UNDONE or service.update_state == "paused":
        return service.template
    others = [t for t in tasks if t.template not in ("", service.template)]
    culprit = _culprit(service, others) or max(others, key=lambda t: t.created_s, default=None)
    return culprit.template if culprit else service.template


def _with_reason(spec: WorkloadSpec, task: Task) -> Task:
    """A task that exits with 0 has failed, unless it is of a job."""
    is_failure = task.state == "complete" and not spec.restart.once
    return replace(task, state="failed", error=error_of(spec, task)) if is_failure else task


def error_of(spec: WorkloadSpec, task: Task) -> str:
    """The Swarm names no error for a task that exits with 0, nor where it stopped that one for its health check and the
    program took it well."""
    if task.error or task.state != "complete" or spec.restart.once:
        return task.error
    return EXITED_UNHEALTHY if _may_be_unhealthy(spec, task) else EXITED


def _may_be_unhealthy(spec: WorkloadSpec, task: Task) -> bool:
    """Whether it was there for as long as a health check needs to fail so often that the task is stopped."""
    check = spec.health_check
    if check is None or not has_health_check(spec):
        return False
    return task.since_s - task.created_s >= (check.interval_s or INTERVAL_S) * (check.retries or RETRIES)
