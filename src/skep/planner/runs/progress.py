"""Reads the state of a job from its tasks or containers, and decides when its run has ended.

A *part* is one task or container of the job. A *verdict* is the outcome of a part or of the run.
"""

from collections.abc import Sequence
from dataclasses import replace

from skep.model.docker.engine import WANTED_STATES, Container, Node, Service, Task
from skep.model.docker.images import unaliased
from skep.model.docker.swarm_errors import (
    NODE_DIED_CODE,
    START_ATTEMPTS,
    exit_code,
    is_failed_start,
    is_gone,
    is_node_fault,
    is_start_race,
)
from skep.model.formats.durations import duration_text
from skep.model.json import number_at
from skep.model.phrases import OUT_OF_MEMORY
from skep.model.runs.runs import JobPart, Run, RunFailure, RunState, Stage, StoredRun, Verdict

START_S = 600.0
"""The longest wait for a cluster, a volume or a node. A run with a shorter timeout waits only that long."""

LATE_S = 3600.0
"""A run that no server has started within this time is not started any more."""

SILENT_S = 60.0
"""A plain Engine that does not respond for this long counts as down."""

SUCCESS = Verdict(RunState.SUCCEEDED, exit_code=0)


def failure(kind: RunFailure, message: str, code: int | None = None) -> Verdict:
    """The verdict on a run that has failed."""
    return Verdict(RunState.FAILED, kind, message, code)


# --- Containers


def false_starts(service: Service, tasks: Sequence[Task]) -> list[Task]:
    """The tasks that do not count, because they get another attempt. That would also repeat a job's other replicas."""
    if number_at(service.spec, "Mode", "Replicated", "Replicas") != 1:
        return []
    raced = (task for task in tasks if is_start_race(task.error))
    return sorted(raced, key=lambda task: task.created_s)[: START_ATTEMPTS - 1]


def task_parts(tasks: Sequence[Task], nodes: Sequence[Node]) -> list[JobPart]:
    """The parts of a job's service. The tasks of its final spec, from `copies.sealed`, are left out."""
    by_id = {node.id: node for node in nodes}
    own = sorted((task for task in tasks if task.run), key=lambda task: (task.slot, task.node_id, task.created_s))
    return [_task_part(task, by_id.get(task.node_id)) for task in own]


def _task_part(task: Task, node: Node | None) -> JobPart:
    name = node.name if node else task.node_id
    end = _task_end(task, node, name)
    is_on_its_way = task.state in ("assigned", "accepted", "preparing", "ready", "starting", "running")
    return JobPart(
        node_name=name,
        image=unaliased(task.image),
        is_placed=task.state not in ("new", "pending"),
        has_started=task.state == "running" or (end is not None and end.exit_code is not None),
        may_run=is_on_its_way and node is not None,
        end=end,
        detail=task.error if end is None else "",
        task=task,
        node=node,
    )


def _task_end(task: Task, node: Node | None, name: str) -> Verdict | None:
    """The verdict on a task; None while it has not ended.

    Swarm shows a task as running for as long as its node is down.
    """
    if task.state == "complete":
        return SUCCESS
    if task.state == "failed" and (code := exit_code(task.error)) is not None:
        return exited(code)
    if (task.state == "rejected" and not is_node_fault(task.error)) or is_failed_start(task.error):
        return failure(RunFailure.NOT_STARTED, task.error)
    if task.node_id and (node is None or node.state == "down"):
        return failure(RunFailure.NODE_DOWN, f"node {name} {'is down' if node else 'has left the Swarm'}")
    if task.state in ("failed", "rejected", "shutdown", "orphaned") or task.desired_state not in WANTED_STATES:
        is_drained = node is not None and node.availability == "drain"
        error = f"Docker on node {name} has restarted, as in a reboot" if is_gone(task.error) else task.error
        why = f"node {name} was drained" if is_drained else error or "Swarm stopped its container"
        return failure(RunFailure.INTERRUPTED, why)
    return None


def container_part(container: Container, engine: str, node_name: str, engine_started_s: float) -> JobPart:
    """A part on a plain Engine. Many programs exit with code 0 when their engine shuts down."""
    end = None
    if container.state in ("exited", "dead"):
        end = exited(container.exit_code, container.oom_killed) if container.exit_code else SUCCESS
        if end is SUCCESS and (container.exit_code is None or container.created_s < int(engine_started_s)):
            end = failure(RunFailure.INTERRUPTED, f"the outcome is unknown, because Docker on {node_name} restarted")
    has_started = container.state != "created"
    may_run = has_started and end is None
    return JobPart(node_name, container.image, True, has_started, may_run, end, container=container, engine=engine)


def exited(code: int, out_of_memory: bool | None = False) -> Verdict:
    """The end of a process whose exit code is not 0."""
    restart = ", which Docker also reports after a restart of its node" if code == NODE_DIED_CODE else ""
    why = f": {OUT_OF_MEMORY}" if out_of_memory else restart
    return failure(RunFailure.EXITED, f"exited with code {code}{why}", code)


def is_stopping(parts: Sequence[JobPart]) -> bool:
    """Whether a container still runs on a node that can report its end."""
    return any(part.may_run and not (part.node and part.node.state == "down") for part in parts)


# --- Runs


def created(stored: StoredRun, now_s: float) -> StoredRun:
    """The run once its job exists. The deadline counts from here, so that a restart of skep takes no time from it."""
    run = replace(stored.run, deadline_s=now_s + stored.timeout_s, message="")
    return replace(stored, run=run, stage=Stage.CREATED, command=())


def too_late(stored: StoredRun, now_s: float) -> Verdict | None:
    """The verdict on a run whose server stopped before it had created the job. A user has given up much sooner."""
    run = stored.run
    if now_s - run.created_s < (LATE_S if run.due_s else START_S):
        return None
    message = "the server stopped before it had started the run"
    return Verdict(RunState.MISSED, message=message) if run.due_s else failure(RunFailure.NOT_STARTED, message)


def observed(stored: StoredRun, parts: Sequence[JobPart] | None, now_s: float) -> StoredRun:
    """The run after an observation of its job. `parts` is None if the job no longer exists."""
    if stored.verdict is not None:
        return stored
    verdict = _verdict(stored, parts, now_s)
    stored = replace(stored, run=_updated(stored.run, parts or (), now_s), verdict=verdict)
    if parts and all(part.end and not part.may_run for part in parts) and verdict:
        stored = replace(stored, volumes=())  # so that the next command may follow at once
    if verdict and not is_stopping(parts or ()):
        return ended(stored, now_s, parts or ())
    return stored


def _updated(run: Run, parts: Sequence[JobPart], now_s: float) -> Run:
    """The run with the nodes, image and start time of its parts."""
    nodes = ", ".join(dict.fromkeys(part.node_name for part in parts if part.node_name))
    run = replace(run, node=nodes or run.node, image=parts[0].image if parts else run.image, message=_waits(parts))
    if run.state is RunState.STARTING and any(part.has_started for part in parts):
        times = [p.task.created_s if p.end else p.task.since_s for p in parts if p.task and p.has_started]
        times += [part.container.created_s for part in parts if part.container]
        return replace(run, state=RunState.RUNNING, started_s=_within(min(times, default=0.0), run.created_s, now_s))
    return run


def _within(reported_s: float, earliest_s: float, now_s: float) -> float:
    """A time that an engine has reported, which is exact also after an outage of skep. But its clock may be wrong."""
    return reported_s if earliest_s <= reported_s <= now_s else now_s


def _waits(parts: Sequence[JobPart]) -> str:
    return next((part.detail for part in parts if part.detail), "")


def _verdict(stored: StoredRun, parts: Sequence[JobPart] | None, now_s: float) -> Verdict | None:
    """The verdict on a run; None while it goes on.

    All containers run to their end, even if one has failed. A result counts also if it is seen too late.
    """
    run = stored.run
    if parts is None or (run.state is RunState.RUNNING and len(parts) < max(1, stored.replicas)):
        return failure(RunFailure.INTERRUPTED, "its job was removed outside skep, or with its node")
    failed = next((_of_node(part, len(parts)) for part in parts if part.end not in (None, SUCCESS)), None)
    if len(parts) >= max(1, stored.replicas) and all(part.end for part in parts):
        return failed or SUCCESS
    is_waiting = not parts or not all(part.is_placed for part in parts)
    start_timeout_s = min(START_S, stored.timeout_s)
    job_created_s = run.deadline_s - stored.timeout_s
    if is_waiting and now_s >= job_created_s + start_timeout_s:
        why = f": {_waits(parts)}" if _waits(parts) else ""
        return failure(RunFailure.NOT_STARTED, f"no node took it within {duration_text(start_timeout_s)}{why}")
    if now_s >= run.deadline_s:
        return failed or failure(RunFailure.TIMED_OUT, f"did not end within {duration_text(stored.timeout_s)}")
    return None


def _of_node(part: JobPart, parts: int) -> Verdict | None:
    """The verdict on a part. If the job has several `parts`, a failed exit names its node."""
    is_unnamed = parts > 1 and part.end is not None and part.end.failure is RunFailure.EXITED
    return replace(part.end, message=f"{part.end.message} on {part.node_name}") if part.end and is_unnamed else part.end


def verdict_in_outage(stored: StoredRun, error: str, silent_s: float, now_s: float) -> Verdict | None:
    """The verdict on a run whose steps have failed for `silent_s`. A Swarm runs its job also without a quorum."""
    if stored.stage is Stage.NEW:
        is_over = silent_s >= min(START_S, max(SILENT_S, stored.timeout_s))
        return failure(RunFailure.NOT_STARTED, error) if is_over else None
    if silent_s >= SILENT_S and stored.engines:
        return failure(RunFailure.NODE_DOWN, f"its engine is unreachable: {error}")
    if silent_s >= SILENT_S and now_s >= stored.run.deadline_s:
        return failure(RunFailure.TIMED_OUT, f"its outcome is unknown at its deadline: {error}")
    return None


def ended(stored: StoredRun, now_s: float, parts: Sequence[JobPart] = ()) -> StoredRun:
    """The run with its verdict as its result."""
    run = stored.run
    verdict = stored.verdict
    if verdict is None or not run.state.is_active:
        return stored
    exits = [part.task.since_s for part in parts if part.task and verdict.exit_code is not None]
    ended_s = _within(max(exits, default=now_s), run.started_s or run.created_s, now_s)
    run = replace(run, state=verdict.state, failure=verdict.failure, exit_code=verdict.exit_code)
    return replace(stored, run=replace(run, ended_s=ended_s, message=verdict.message), command=())
