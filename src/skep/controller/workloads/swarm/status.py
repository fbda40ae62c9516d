"""Derives the status of a Swarm service from its tasks: replica counts, job results and errors.

Swarm keeps the last few tasks of each replica. Here a replica is called a *place*: its slot, or its node in a global
service. Nothing in this module does I/O.
"""

import math
from collections import Counter
from collections.abc import Collection, Iterable, Mapping, Sequence
from dataclasses import dataclass, replace
from itertools import pairwise, takewhile

from skep.model.docker.engine import ENDED_STATES, EXITED_STATES, WANTED_STATES, Node, Service, Task
from skep.model.docker.swarm_errors import (
    NODE_DIED_CODE,
    blames_constraints,
    blames_host_port,
    exit_code,
    failed_task,
    is_failed_pull,
    is_failed_start,
    is_node_fault,
)
from skep.model.json import value_at
from skep.model.plan import Cause, NoteKind
from skep.model.spec import Restart, WorkloadSpec
from skep.model.state import Crash, Exit
from skep.model.swarm.service_drain import is_halted
from skep.planner.explain.object_problems import listing
from skep.planner.members import LASTING_MAX_S
from skep.planner.render.constraints import is_open, may_run
from skep.planner.render.service_spec import has_health_check, serves
from skep.planner.restarts import CRASH_LOOP_ENDS

# --- Task errors

FAILED = frozenset({"failed", "rejected"})

FULL_HISTORY = 4
"""The number of exits of a replica that Swarm keeps.

So many are a crash loop in any case: programs can exit with 255 too, which otherwise blames the node.
"""

NEW_EXIT_S = 60.0
"""An exit is reported within this time, unless no server leads."""

_ORDER = (NoteKind.IMAGE_PULL_FAILED, NoteKind.UNPLACEABLE, NoteKind.CRASH_LOOPING)
"""The kinds of lasting errors. Among equally common ones, the first is reported."""


@dataclass(frozen=True, slots=True)
class Trouble:
    """A task error. `text` is empty if there is none. `kind` is set while the problem persists.

    is_over: no replica is still waiting to run after this error.
    """

    kind: NoteKind | None
    text: str
    is_over: bool = False
    cause: Cause | None = None


def trouble_of(
    places: Mapping[tuple[int, str], Sequence[Task]],
    wall_s: float,
    window_s: float,
    vacated: Collection[tuple[int, str]] = (),
) -> Trouble:
    """The most common current or recent error (W30, W32, W52).

    `places` holds each replica's tasks of the newest template, oldest first. Only failures within `window_s` count
    towards a crash loop. The errors of `vacated` places, which need no replica any more, are over.
    """
    histories = (_since_recovery(tasks) for place, tasks in places.items() if place not in vacated)
    now = [found for found in (_replica_trouble(tasks, wall_s, window_s) for tasks in histories) if found.kind]
    if now:
        kinds = Counter(found.kind for found in now)
        worst = max(_ORDER, key=lambda kind: (kinds[kind], -_ORDER.index(kind)))
        return _most_common([found for found in now if found.kind is worst])
    down = [(error, tasks[-1]) for tasks in places.values() if (error := _error_since_last_run(tasks))]
    if retried := [error for error, last in down if last.desired_state in WANTED_STATES]:
        return _most_common([Trouble(None, error) for error in retried])
    earlier = (t.error for tasks in places.values() for t in tasks if t.error and t.state in FAILED)
    return _most_common([Trouble(None, error, is_over=True) for error in [error for error, _ in down] or earlier])


def _since_recovery(tasks: Sequence[Task]) -> Sequence[Task]:
    """A replica's tasks from the last one that stayed up until it was moved or lost its node."""
    if sum(exit_code(task.error) == NODE_DIED_CODE for task in tasks) >= FULL_HISTORY:
        return tasks
    start = 0
    ends_s = [
        *(successor.created_s for successor in tasks[1:]),
        tasks[-1].since_s if tasks[-1].state == "failed" else 0.0,
    ]
    for index, (task, end_s) in enumerate(zip(tasks, ends_s, strict=True)):
        was_well = task.state not in FAILED or is_node_fault(task.error)
        if was_well and end_s - task.created_s >= LASTING_MAX_S:
            start = index
    return tasks[start:]


def _error_since_last_run(tasks: Sequence[Task]) -> str:
    """The replica's newest error that no running or orderly ended task has followed. Its node's faults come last."""
    since = takewhile(lambda t: t.state != "running" and t.state not in ENDED_STATES - FAILED, reversed(tasks))
    errors = [t.error for t in since if t.error and t.state in FAILED]
    return min(errors, key=is_node_fault, default="")


def _replica_trouble(tasks: Sequence[Task], wall_s: float, window_s: float) -> Trouble:
    """The error of one replica. Ages are absolute values, because clocks can differ in either direction."""
    last = tasks[-1]
    failed = [t for t in tasks if t.state in FAILED and abs(wall_s - t.since_s) < window_s]
    if last.state == "pending" and last.error and not _awaits_own_port(tasks):
        return Trouble(NoteKind.UNPLACEABLE, last.error)
    if not failed or _has_outlived(last, failed[-1], wall_s):
        return Trouble(None, "")
    if last.state != "running" and is_failed_pull(failed[-1].error):
        return Trouble(NoteKind.IMAGE_PULL_FAILED, failed[-1].error)
    crashes = [task for task in failed if not (is_node_fault(task.error) or is_failed_pull(task.error))]
    exits = len(crashes) + sum(exit_code(task.error) == NODE_DIED_CODE for task in failed)
    if len(crashes) < CRASH_LOOP_ENDS and exits < FULL_HISTORY:
        return Trouble(None, failed[-1].error)
    crash = (crashes or failed)[-1]
    if crash.state == "rejected" or is_failed_start(crash.error):
        return Trouble(NoteKind.CRASH_LOOPING, f"container cannot be started: {crash.error}", cause=Cause.NOT_STARTED)
    return Trouble(NoteKind.CRASH_LOOPING, crash.error, cause=Cause.OUT_OF_MEMORY if crash.oom_killed else None)


def _awaits_own_port(tasks: Sequence[Task]) -> bool:
    """Whether a replica's last task waits for a host port that its predecessor is about to release.

    In an update, Swarm holds the new task at "ready" until the old one has stopped. A node that returns gets its
    global tasks before it has reported the end of the old ones.
    """
    last = tasks[-1]
    has_predecessor = any(_is_stopping(task) and task.node_id == last.node_id for task in tasks)
    return blames_host_port(last.error) and (last.desired_state == "ready" or has_predecessor)


def _has_outlived(task: Task, failed: Task, wall_s: float) -> bool:
    """Whether the task has run for long enough to end a crash loop, and twice as long as the one that `failed`."""
    lived_s = failed.since_s - failed.created_s
    return task.state == "running" and wall_s - task.since_s >= max(LASTING_MAX_S, 2 * lived_s)


def _last_crash(places: Iterable[Sequence[Task]], since_s: float, wall_s: float) -> Crash | None:
    """The newest exit of any replica after `since_s`, except for exits that a node caused."""
    failed = ((t, tasks[-1]) for tasks in places for t in tasks if t.state == "failed" and t.since_s >= since_s)
    crashes = [(task, last) for task, last in failed if not is_node_fault(task.error)]
    if not crashes:
        return None
    task, last = max(crashes, key=lambda pair: pair[0].since_s)
    is_over = last.desired_state not in WANTED_STATES or (last.runs and wall_s - last.since_s >= LASTING_MAX_S)
    return Crash(task.id, task.since_s - task.created_s, is_over)


def has_new_exit(tasks: Sequence[Task], wall_s: float) -> bool:
    """Whether an exit may still get its event, which needs the name of its node."""
    return any(task.state == "failed" and abs(wall_s - task.since_s) < NEW_EXIT_S for task in tasks)


def _exits(spec: WorkloadSpec, tasks: Sequence[Task], nodes: Sequence[Node]) -> list[Exit]:
    """The exits of one replica. Code 255 is blamed on its node, unless the task before it ended likewise."""
    repeats = {b.id for a, b in pairwise(tasks) if exit_code(a.error) == exit_code(b.error) == NODE_DIED_CODE}
    failed = (task for task in tasks if task.state in FAILED)
    return [_exit(spec, task, nodes) for task in failed if task.id in repeats or not is_node_fault(task.error)]


def _exit(spec: WorkloadSpec, task: Task, nodes: Sequence[Node]) -> Exit:
    """Describe one exit of a replica.

    Many workers exit with code 0 every few minutes, to be started afresh. Other errors may quote the spec.
    """
    is_clean = task.error in (EXITED, EXITED_UNHEALTHY)
    if not is_clean and exit_code(task.error) is None:
        return Exit(_replica_name(spec, task), task.since_s, 0.0, "", is_crash=False)
    lived_s = task.since_s - task.created_s - (spec.restart.delay_s or 0.0)
    is_crash = serves(spec) or not is_clean
    node = next((node.hostname for node in nodes if node.id == task.node_id), "")
    return Exit(_replica_name(spec, task), task.since_s, lived_s, task.error, is_crash, task.oom_killed, node)


def _replica_name(spec: WorkloadSpec, task: Task) -> str:
    return f"{spec.name}.{task.slot or task.node_id}"


def _most_common(found: Sequence[Trouble]) -> Trouble:
    """The most frequent error, or an empty one."""
    return Counter(found).most_common(1)[0][0] if found else Trouble(None, "")


# --- Task counts


UNDONE = frozenset({"paused", "rollback_started", "rollback_paused", "rollback_completed"})
"""Update states in which SwarmKit has stopped or undone a revision."""

Place = tuple[int, str]
"""Identifies a replica. See `place_of`."""

Last = Mapping[Place, Task]
"""The newest task of each replica."""

EXITED = "exited with code 0"
EXITED_UNHEALTHY = "exited with code 0, or was stopped because its health check failed"

# Docker's defaults for a health check.
INTERVAL_S = 30.0
RETRIES = 3

STOPPED = "the Swarm stopped it; its node may be drained, down or removed"
CUT_SHORT = "a restart of Docker on its node stopped it"


@dataclass(frozen=True, slots=True)
class TaskCounts:
    """Task counts of a service, named as in model.state.Member.

    is_through: the tasks match the spec, regardless of Swarm's update state.
    trouble: the most common error.
    stranded: replicas are missing because rescheduling used up their restart attempts, or Docker was restarted.
    doubled: a replica runs several tasks of the newest template.
    crash: the newest crash of the newest release.
    stopping: the tasks that were told to stop, and still run on a node that is not down.
    """

    running: int
    wanted: int
    updated: int
    completed: int
    failed: int
    is_through: bool
    trouble: Trouble
    stranded: bool = False
    doubled: bool = False
    crash: Crash | None = None
    exits: tuple[Exit, ...] = ()
    server_exit: str = ""
    stopping: int = 0


def needs_nodes(spec: WorkloadSpec, service: Service, tasks: Sequence[Task]) -> bool:
    """Whether the service's status depends on the node list."""
    if service.update_state in UNDONE or any(map(_is_stopping, tasks)):
        return True
    if spec.mode == "global" and (
        _awaits_tasks(spec, service, tasks)
        or spec.restart.attempts_max
        or (spec.restart.may_complete and not spec.restart.once)
    ):
        return True
    return spec.restart.once and any(map(_is_stopped, tasks))


def counted(
    spec: WorkloadSpec,
    service: Service,
    tasks: Sequence[Task],
    nodes: Sequence[Node],
    wall_s: float = 0.0,
    *,
    is_server: bool = False,
) -> TaskCounts:
    """Count a service's tasks, including exited ones. `nodes` is needed only if `needs_nodes` says so."""
    if spec.mode == "global" and spec.restart.once:
        tasks = _of_this_run(service, tasks, nodes)
    if service.job_iteration is not None and spec.mode == "replicated":
        tasks = [replace(t, slot=t.slot + 1) for t in tasks]  # The slots of a replicated job start at 0.
    last = _last(tasks)
    live = {place_of(t) for t in tasks if t.desired_state in WANTED_STATES}
    # The last tasks of the replicas that Swarm has not started again.
    over = [t for place, t in last.items() if place not in live and t.desired_state == "shutdown"]
    exited, given_up = _not_replaced(spec, [t for t in over if _is_current(service, t)], len(live), nodes)
    completed = 0 if is_server else len(exited)
    was_stopped = any(t.state not in EXITED_STATES for t in given_up)
    is_cut_short = any(t.interrupted for t in (over if spec.restart.once else given_up))
    may_restart = not spec.restart.once and spec.restart.policy != "none"
    stranded = may_restart and (is_cut_short or (was_stopped and spec.mode != "global"))
    running = sum(t.runs for t in tasks)
    wanted = _wanted(spec, service, tasks, nodes, len(exited) + len(given_up))
    has_older = any(t.runs and _is_outdated(service, t, last[place_of(t)]) for t in tasks)
    stopping = [t for t in running_on(tasks, nodes) if _is_stopping(t)]
    is_left = any(place_of(t) not in live or not _starts_first(service) for t in stopping)
    ended = _job_results(service, last.values(), nodes) if spec.restart.once else Counter()
    if spec.mode == "global" and service.job_iteration is not None:
        ended["failed"] += _over_limit(spec.restart, [t for t in tasks if place_of(t) in live])
    release = _release_tasks(spec, service, tasks)
    trouble = _release_trouble(spec, service, release, live, wanted, wall_s)
    server_exit = _server_exit(spec, exited) if is_server and exited else ""
    if server_exit and not (trouble.kind or given_up):
        trouble = Trouble(None, server_exit)
    if not trouble.text and (ended["shutdown"] or (was_stopped and spec.restart.policy == "none")):
        trouble = Trouble(None, CUT_SHORT if is_cut_short else STOPPED)
    if spec.restart.once:
        failed = ended.total() - ended["complete"]
        is_through = ended["complete"] >= wanted
    else:
        failed = 0 if stranded else len(given_up)
        is_through = running + completed == wanted and not (has_older or is_left)
    return TaskCounts(
        running=running,
        wanted=wanted,
        updated=sum(t.runs and _is_updated(service, t) for t in tasks),
        completed=min(ended["complete"] + completed, wanted),
        failed=failed,
        is_through=is_through,
        trouble=trouble,
        stranded=stranded,
        doubled=_is_doubled(t for t in tasks if t.runs and _is_current(service, t)),
        crash=_last_crash(release.values(), service.update_began_s, wall_s),
        exits=tuple(exit for history in release.values() for exit in _exits(spec, history, nodes)),
        server_exit=server_exit,
        stopping=len(stopping),
    )


def left_down(counts: TaskCounts) -> TaskCounts:
    """The counts of a job that skep does not start again, whose stranded replicas have therefore failed."""
    if not counts.stranded:
        return counts
    failed = max(1, counts.wanted - counts.running - counts.completed)
    trouble = counts.trouble if counts.trouble.text else Trouble(None, "a drain or a restart of Docker stopped it")
    return replace(counts, stranded=False, failed=failed, trouble=trouble)


def _release_trouble(
    spec: WorkloadSpec,
    service: Service,
    release: Mapping[Place, Sequence[Task]],
    live: set[Place],
    wanted: int,
    wall_s: float,
) -> Trouble:
    """The error of the newest release. Replicas that are no longer `live` count only if they explain a failure."""
    window_s = Restart().window_s if math.isinf(spec.restart.window_s) else spec.restart.window_s
    explains_failure = spec.restart.once or service.update_state in UNDONE or len(live) < wanted
    vacated = () if explains_failure else release.keys() - live
    return trouble_of(release, wall_s, window_s, vacated)


def _server_exit(spec: WorkloadSpec, exited: Sequence[Task]) -> str:
    return f"{listing(sorted(_replica_name(spec, task) for task in exited))} {exit_reason(spec, exited[-1])}"


def update_state(spec: WorkloadSpec, service: Service, tasks: Sequence[Task]) -> str:
    """The state of the last update, except for pauses that are not failed releases.

    Swarm also pauses if a drain halts its move, or if a replica that may complete does so early.
    """
    if is_halted(service):
        return "updating"
    if service.update_state != "paused" or not spec.restart.may_complete:
        return service.update_state
    culprit = _culprit(service, tasks)
    last = [t for t in _last(tasks).values() if t.desired_state != "remove"]
    is_done = culprit is not None and culprit.state == "complete" and all(_is_current(service, t) for t in last)
    return "completed" if is_done else "paused"


def is_interrupted(service: Service, tasks: Sequence[Task], nodes: Sequence[Node]) -> bool:
    """Whether the update failed only because a node was drained, down or removed. Swarm blames the template.

    A task that has exited by itself has failed the update, whatever became of its node afterwards.
    """
    culprit = _culprit(service, tasks) if service.update_state in UNDONE else None
    if culprit is None or (culprit.state in ("complete", "failed") and not is_node_fault(culprit.error)):
        return False
    return bool(culprit.node_id) and culprit.node_id not in {n.id for n in nodes if is_open(n)}


def is_miscounted(spec: WorkloadSpec, service: Service, tasks: Sequence[Task]) -> bool:
    """Whether Swarm keeps another number of replicas than its own spec has.

    It can miss the second of two quick updates, such as a repair of a scaling, and catches up only at the next one.
    """
    replicas = value_at(service.spec, "Mode", "Replicated", "Replicas")
    if not isinstance(replicas, int) or spec.restart.once or service.update_state not in ("", "completed"):
        return False
    kept = len({t.slot for t in tasks if t.desired_state in WANTED_STATES})
    return kept > replicas or (kept < replicas and not (spec.restart.may_complete or has_restart_limit(spec)))


def _culprit(service: Service, tasks: Sequence[Task]) -> Task | None:
    """The task that made Swarm pause or roll back the last update."""
    id = failed_task(service.update_message)
    return next((t for t in tasks if t.id == id), None)


def running_on(tasks: Sequence[Task], nodes: Sequence[Node]) -> Sequence[Task]:
    """Tasks with a running container, including stopping ones, on nodes that are not down."""
    reachable = {n.id for n in nodes if n.state != "down"}
    return [t for t in tasks if t.state in ("starting", "running") and t.node_id in reachable]


def _is_stopping(task: Task) -> bool:
    """Whether the task was told to stop and still runs."""
    return task.state in ("starting", "running") and task.desired_state not in WANTED_STATES


def _starts_first(service: Service) -> bool:
    """Whether updates start a new task before they stop the old one."""
    config = service.spec.get("UpdateConfig")
    return isinstance(config, Mapping) and config.get("Order") == "start-first"


def _is_doubled(running: Iterable[Task]) -> bool:
    return any(number > 1 for number in Counter(map(place_of, running)).values())


def _is_current(service: Service, task: Task) -> bool:
    """Whether the task is current. Compares templates, because Swarm reports a new update with a delay (W50)."""
    if not service.template or service.update_state == "completed":
        return True
    return task.template in ("", service.template)


def _is_outdated(service: Service, task: Task, last: Task) -> bool:
    """Whether the task is outdated. `last` is the newest task of its replica.

    If the spec tolerates failures, Swarm can report a completed update while old tasks still run.
    """
    return not _is_current(service, task) or (last.template == service.template and task.template != service.template)


def _is_updated(service: Service, task: Task) -> bool:
    """Whether the last update created the task. Also compares times, because ports are not in the template (W46)."""
    return _is_current(service, task) and task.created_s >= service.update_began_s


def _awaits_tasks(spec: WorkloadSpec, service: Service, tasks: Sequence[Task]) -> bool:
    """Whether Swarm has yet to create the tasks of a new service, or of one that a user has started."""
    return not any(spec.restart.once or t.desired_state in WANTED_STATES or _is_current(service, t) for t in tasks)


def _wanted(spec: WorkloadSpec, service: Service, tasks: Sequence[Task], nodes: Sequence[Node], given_up: int) -> int:
    """The desired replica count. A global service wants one for each node with a live or `given_up` task.

    Before its first task exists, the eligible nodes are counted, so that 0 of 0 does not look ready. A global job wants
    at least one.
    """
    if spec.mode == "global" and _awaits_tasks(spec, service, tasks):
        return max(int(spec.restart.once), sum(may_run(spec, n) for n in nodes))
    if spec.mode == "global" and spec.restart.once:
        return max(1, len({t.node_id for t in tasks}))
    if spec.mode == "global":
        return given_up + len({t.node_id for t in tasks if t.desired_state in WANTED_STATES})
    return spec.count


def _not_replaced(
    spec: WorkloadSpec, over: Sequence[Task], live: int, nodes: Sequence[Node]
) -> tuple[Sequence[Task], Sequence[Task]]:
    """The tasks in `over` that completed, and the tasks that used up their restart attempts (W38).

    Swarm counts rescheduling as an attempt. Tasks left by scaling down, or on ineligible nodes, do not count.
    """
    if spec.restart.once:
        return (), ()
    if spec.mode == "global":
        fit = {n.id for n in nodes if may_run(spec, n)}
        over = [t for t in over if t.node_id in fit]
    missing = len(over) if spec.mode == "global" else max(0, spec.count - live)
    failed = [t for t in over if t.state != "complete" or not spec.restart.may_complete]
    completed = [t for t in over if t.state == "complete" and spec.restart.may_complete][:missing]
    final = [t for t in failed if t.interrupted or has_restart_limit(spec)]
    return completed, final[: missing - len(completed)]


def _over_limit(restart: Restart, tasks: Sequence[Task]) -> int:
    """The number of replicas that failed more often than allowed. Swarm ignores the limit of a global job."""
    failures = Counter(place_of(t) for t in tasks if t.state in FAILED)
    return sum(0 < restart.attempts_max < count for count in failures.values())


def has_restart_limit(spec: WorkloadSpec) -> bool:
    """Whether Swarm may leave a failed replica stopped."""
    return bool(spec.restart.attempts_max) or spec.restart.policy in ("none", "never")


def shown_tasks(spec: WorkloadSpec, tasks: Sequence[Task]) -> tuple[Task, ...]:
    """The tasks for status views, which take slot 0 to mean one replica on each node.

    A replicated job uses that slot too, so its earlier attempts on other nodes are left out.
    """
    first = [t for t in tasks if not t.slot and spec.mode == "replicated"]
    newest = max(first, key=lambda t: t.created_s, default=None)
    return tuple(t for t in tasks if newest is None or t.slot or t.node_id == newest.node_id)


def current_run(service: Service, tasks: Sequence[Task]) -> Sequence[Task]:
    """In a job mode, only the tasks of the latest run."""
    return [t for t in tasks if t.job_iteration == service.job_iteration]


def _last(tasks: Sequence[Task]) -> Last:
    """The newest task of each replica."""
    return {place_of(t): t for t in sorted(tasks, key=lambda t: t.created_s)}


def place_of(task: Task) -> Place:
    """Identifies a replica: by slot, or by node for a global service."""
    return (task.slot, "" if task.slot else task.node_id)


def _of_this_run(service: Service, tasks: Sequence[Task], nodes: Sequence[Node]) -> Sequence[Task]:
    """The tasks of a global job, except those of earlier runs on nodes that are now unavailable."""
    shut = {t.node_id for t in tasks if _is_stopped(t)} - {n.id for n in nodes if is_open(n)}
    return [t for t in tasks if t.node_id not in shut or not service.template or t.template in ("", service.template)]


def _job_results(service: Service, last: Iterable[Task], nodes: Sequence[Node]) -> Counter[str]:
    """Count a job's results: `complete`, `failed` or `shutdown`. Outdated and scaled-down tasks do not count."""
    reachable = {n.id for n in nodes if n.state != "down"}
    done = (t for t in last if _is_current(service, t) and t.desired_state != "remove")
    return Counter(filter(None, (_job_result(t, reachable) for t in done)))


def _job_result(task: Task, reachable: Collection[str]) -> str:
    """A job task's result. Empty while it should run, or while a reachable node is stopping it."""
    if task.state == "complete":
        return "complete"
    if not _is_stopped(task) or (task.state not in ENDED_STATES and task.node_id in reachable):
        return ""
    return "failed" if task.state in ("failed", "rejected") else "shutdown"


def _is_stopped(task: Task) -> bool:
    """Whether Swarm stopped the task before it completed."""
    return task.desired_state not in WANTED_STATES and task.state != "complete"


def _release_tasks(spec: WorkloadSpec, service: Service, tasks: Sequence[Task]) -> Mapping[Place, Sequence[Task]]:
    """Each replica's tasks of the newest release, oldest first, even if Swarm has rolled it back."""
    told: dict[Place, list[Task]] = {}
    newest = _template_of_release(service, tasks)
    for task in sorted(tasks, key=lambda t: t.created_s):
        # A template that is applied again still has tasks from its earlier rollout.
        is_past = (
            service.update_state == "updating" and task.state in ENDED_STATES and task.since_s < service.update_began_s
        )
        if task.template in ("", newest) and not is_past:
            told.setdefault(place_of(task), []).append(_with_reason(spec, task))
    return told


def _template_of_release(service: Service, tasks: Sequence[Task]) -> str:
    """The newest release's template. After a rollback by Swarm, it is taken from the failed task."""
    if service.update_state not in UNDONE or service.update_state == "paused":
        return service.template
    others = [t for t in tasks if t.template not in ("", service.template)]
    culprit = _culprit(service, others) or max(others, key=lambda t: t.created_s, default=None)
    return culprit.template if culprit else service.template


def _with_reason(spec: WorkloadSpec, task: Task) -> Task:
    """Treat exit code 0 as a failure if replicas should always run, and name the constraints of an unplaced task."""
    if spec.constraints and blames_constraints(task.error):
        return replace(task, error=f"{task.error}; constraints: {', '.join(spec.constraints)}")
    is_failure = task.state == "complete" and not spec.restart.may_complete
    return replace(task, state="failed", error=error_of(spec, task)) if is_failure else task


def error_of(spec: WorkloadSpec, task: Task) -> str:
    """The task's error. Swarm reports none for exit code 0, even after a failed health check, so skep adds one."""
    if task.error or task.state != "complete" or spec.restart.may_complete:
        return task.error
    return exit_reason(spec, task)


def exit_reason(spec: WorkloadSpec, task: Task) -> str:
    """The error of a task that should not have exited with code 0."""
    return EXITED_UNHEALTHY if _may_be_unhealthy(spec, task) else EXITED


def _may_be_unhealthy(spec: WorkloadSpec, task: Task) -> bool:
    """Whether the task lived long enough to use up its health check's retries."""
    check = spec.health_check
    if check is None or not has_health_check(spec):
        return False
    return task.since_s - task.created_s >= (check.interval_s or INTERVAL_S) * (check.retries or RETRIES)
