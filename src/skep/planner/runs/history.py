"""Names new runs, chooses the ones that are kept, and finds those that must not write a volume together."""

import hashlib
import re
from collections import Counter
from collections.abc import Collection, Iterable, Iterator
from dataclasses import replace
from datetime import UTC, datetime
from itertools import count

from skep.model.runs.runs import TIMEOUT_S, Run, RunRequest, RunState, Stage, StoredRun, StoredRuns
from skep.model.spec import WorkloadSpec
from skep.planner.explain.object_problems import listing
from skep.planner.volumes.checks import writer_of
from skep.planner.volumes.pins import pinned_by

NAME_MAX = 63
"""Swarm's limit for the name of a service."""

KEPT = {RunState.SUCCEEDED: 3, RunState.FAILED: 1, RunState.CANCELLED: 1, RunState.MISSED: 3, RunState.SKIPPED: 3}
"""The ended runs that are kept: of the workload's own command, and as many of users' commands."""

READING_S = 60.0
"""A run that a user has started is kept at least this long, so that its result and output can be read."""

ACTIVE_MAX = 50
"""The most active runs of one workload. They share one document in the store."""

PROGRAM_MAX = 100

# --- New runs


def name_of(workload: str, at_s: float, number: int = 0) -> str:
    """The name of a run: `report-20260102-023000` for a due time, in UTC. A user's run also has a `number`."""
    suffix = f"-{datetime.fromtimestamp(at_s, UTC):%Y%m%d-%H%M%S}"
    if number:
        suffix += f"-{number}"
    if len(workload + suffix) <= NAME_MAX:
        return workload + suffix
    suffix = f"-{hashlib.sha256(workload.encode()).hexdigest()[:8]}{suffix}"
    return re.sub(r"[-_.]+$", "", workload[: NAME_MAX - len(suffix)]) + suffix


def new_run(
    request: RunRequest, spec: WorkloadSpec, runs: StoredRuns, now_s: float, shared: Collection[str] = ()
) -> StoredRun:
    """The run that a request asks for.

    A user's command gets one container, whatever the workload's mode, and may write the `shared` volumes beside others.
    """
    alone = pinned_by(spec) if spec.count <= 1 else ()
    exclusive = tuple(volume for volume in alone if not (request.command and volume in shared))
    numbered = (name_of(spec.name, now_s, number) for number in count(1))
    run = Run(
        name_of(spec.name, request.due_s) if request.due_s else next(n for n in numbered if not runs.named(n)),
        spec.name,
        RunState.STARTING,
        who=request.who,
        why=request.why,
        program=_program(request.command[0]) if request.command else "",
        due_s=request.due_s,
        created_s=now_s,
    )
    replicas = 0 if spec.mode == "global" else request.replicas or spec.replicas_per_run
    return StoredRun(
        run,
        command=request.command,
        timeout_s=request.timeout_s or (TIMEOUT_S if request.command else spec.timeout_s),
        replicas=1 if request.command else replicas,
        volumes=() if request.share_volumes else exclusive,
        replaces_entrypoint=request.replaces_entrypoint,
    )


def _program(word: str) -> str:
    """The name of the program in the first word of a user's command.

    A user may have quoted the whole command as one word. Only its start is kept, since the rest may be secret.
    """
    return re.split(r"[\s=]", word, maxsplit=1)[0][:PROGRAM_MAX] or '""'


def passed_over(workload: str, state: RunState, due_s: float, message: str, times: int, now_s: float) -> StoredRun:
    """The record of due times that get no job."""
    run = Run(name_of(workload, due_s), workload, state, due_s=due_s, count=times, created_s=now_s, ended_s=now_s)
    return StoredRun(replace(run, message=message), Stage.CLOSED)


def with_run(runs: StoredRuns, new: StoredRun) -> StoredRuns:
    """Add a run, unless its due time has been dealt with."""
    if runs.named(new.run.name) or 0 < new.run.due_s <= runs.last_due_s:
        return runs
    return replace(runs, runs=(new, *runs.runs), last_due_s=max(runs.last_due_s, new.run.due_s))


def rewound(runs: StoredRuns, to_s: float) -> StoredRuns:
    """Move the times after `to_s` back to it. Runs that have ended in the future would outlast all later ones."""
    moved = (replace(stored, run=replace(stored.run, ended_s=min(stored.run.ended_s, to_s))) for stored in runs.runs)
    last_due_s = min(runs.last_due_s, to_s)
    suspended_s = min(runs.suspended_s, to_s)
    return replace(runs, runs=tuple(moved), last_due_s=last_due_s, suspended_s=suspended_s)


def limit_refusal(runs: StoredRuns) -> str:
    """Why the workload can have no further run, or ""."""
    is_full = sum(stored.run.state.is_active for stored in runs.runs) >= ACTIVE_MAX
    return f"{ACTIVE_MAX} runs of {runs.workload} are active, which is the limit" if is_full else ""


def overlap_refusal(new: StoredRun, spec: WorkloadSpec, runs: StoredRuns) -> str:
    """Why a user may not start the workload's own command now, or ""."""
    if new.run.program or spec.overlap == "allow" or not runs.history.active:
        return ""
    return f"run {runs.history.active[0].name} has not ended. Wait for it, or run `skep job cancel {spec.name}`"


# --- Kept runs


def surplus(runs: StoredRuns) -> dict[str, float]:
    """The runs that are not kept, each with the wall time from which it may be removed."""
    seen: Counter[tuple[bool, RunState]] = Counter()
    found = {}
    for stored in sorted(
        (stored for stored in runs.runs if not stored.run.state.is_active), key=lambda stored: -stored.run.result_s
    ):
        run = stored.run
        kind = (bool(stored.run.program), stored.run.state)
        seen[kind] += 1
        if seen[kind] > KEPT[run.state] and not claimed_volumes(stored):
            found[run.name] = 0.0 if run.due_s else run.ended_s + READING_S
    return found


def unresolved_failure(runs: Iterable[Run]) -> Run | None:
    """The failed run of the workload's own command that no success has followed."""
    results = [run for run in runs if not run.program and run.state in (RunState.SUCCEEDED, RunState.FAILED)]
    last = max(results, key=lambda run: run.result_s, default=None)
    return last if last and last.state is RunState.FAILED else None


# --- Two writers on one volume


def claimed_volumes(stored: StoredRun) -> tuple[str, ...]:
    """The volumes that the run may be writing, or is about to."""
    return () if stored.stage is Stage.CLOSED else stored.volumes


def earlier_writers(new: StoredRun, others: Iterable[StoredRun]) -> Iterator[str]:
    """The runs that keep this one from its volumes."""
    run = new.run
    for other in (other for other in others if other.run.name != run.name and _are_rivals(new, other)):
        is_earlier = other.stage is not Stage.NEW or (other.run.created_s, other.run.name) < (run.created_s, run.name)
        is_near = not (run.cluster and other.run.cluster) or run.cluster == other.run.cluster
        if is_earlier and is_near and set(new.volumes).intersection(claimed_volumes(other)):
            yield f"run {other.run.name}"


def _are_rivals(new: StoredRun, other: StoredRun) -> bool:
    """Whether two runs must not write a volume at the same time.

    A file may give a volume to several jobs, and a schedule decides about its own overlaps.
    """
    if new.run.program or other.run.program:
        return True
    return new.run.workload == other.run.workload and (not new.run.due_s or other.verdict is not None)


def sharing_refusal(new: StoredRun, writers: Collection[str]) -> str:
    """Why the run must not start beside these writers of its volumes, or ""."""
    if not writers:
        return ""
    can_exec = new.run.program and new.run.workload in writers
    inside = f"To use the running container, run `skep exec {new.run.workload} -- COMMAND`. " if can_exec else ""
    return (
        f"the run would write to volume {listing(list(new.volumes))} while {listing(sorted(writers))} still does, "
        f"which can destroy the data. {inside}If the programs can share the volume, use --share-volumes. If the run "
        "needs it alone, stop the other writer first, as with `skep workload stop`"
    )


def awaited_run(spec: WorkloadSpec, runs: Iterable[StoredRun]) -> str:
    """Why the workload must not start yet, or "". A file may give a volume to a job and to another service."""
    for stored in runs:
        is_rival = bool(stored.run.program) or stored.run.workload == spec.name
        if is_rival and (both := sorted(writer_of(spec).sources.intersection(claimed_volumes(stored)))):
            return f"waiting until run {stored.run.name} has ended, because it writes to volume {listing(both)}"
    return ""
