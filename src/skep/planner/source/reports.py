"""Words the state of the source, its problems and its events."""

from collections.abc import Iterator
from dataclasses import replace

from skep.model.source.commit import CommitInfo
from skep.model.source.source import IMAGE_WAIT_S, SourceRecord, SourceState, StackSync, SyncState
from skep.model.suggest import INSTALL
from skep.model.views.overview import Attention, ProblemView
from skep.planner.explain.messages import EventText
from skep.planner.explain.object_problems import listing
from skep.planner.source.progress import BUSY, is_refused
from skep.planner.source.swaps import swap_advice, swap_text
from skep.planner.stacks.deploy import TOLERATED_S
from skep.planner.volumes.swaps import swap_cause, swapped_stacks

SOURCE = "source"
"""The kind of its problems and events. Their subject is the installation."""

OUTAGE_S = 900.0
"""Polls may fail this long before they need a user. The stacks run on meanwhile."""

_PUSH = "Push a correction, or run `skep source sync` to try again."


def title(commit: CommitInfo) -> str:
    """Name a commit: `commit 1a2b3c4d: Its subject`."""
    return ": ".join(filter(None, (_short(commit.id), commit.subject)))


def _short(commit: str) -> str:
    return f"commit {commit[:8]}"


def block_text(record: SourceRecord) -> str:
    """Why a commit changes nothing, or "" without held removals. A swap of volumes must be settled first."""
    held = record.held
    if held and record.swap.added:
        return swap_text(record.swap)
    way = "If that is intended, remove them with `skep stack rm`, and the rest of the commit follows"
    return f"the commit removes more than half of the source's stacks: {', '.join(held)}. {way}" if held else ""


def state_of(record: SourceRecord) -> tuple[SourceState, str]:
    """The state of the newest commit, and its explanation."""
    if record.paused:
        return SourceState.PAUSED, ": ".join(filter(None, (f"paused by {record.paused.who}", record.paused.why)))
    if record.requests != record.served or not (record.commit or record.outage):
        return SourceState.SYNCING, "reading the branch"
    if record.outage:
        return SourceState.UNREACHABLE, record.outage
    return _result(record)


def _result(record: SourceRecord) -> tuple[SourceState, str]:
    """The state of the newest commit, whatever the pauses and outages."""
    if record.refusal or record.held:
        return SourceState.FAILED, record.refusal or block_text(record)
    if busy := [name for name, sync in record.stacks.items() if sync.state in BUSY]:
        return SourceState.SYNCING, f"waiting for {listing(busy)}"
    if record.swap.added:
        return SourceState.FAILED, swap_text(record.swap)
    if failed := [name for name, sync in record.stacks.items() if sync.state in (SyncState.FAILED, SyncState.HELD)]:
        return SourceState.FAILED, f"{listing(failed)} did not succeed"
    return SourceState.SYNCED, ""


def events(before: SourceRecord, after: SourceRecord) -> Iterator[EventText]:
    """The events of a new commit, its new warnings and its success. Failures and pauses have those of problems."""
    if after.commit is None:
        return
    if is_new := after.commit != before.commit:
        yield EventText("CommitRead", f"{title(after.commit)} (by {after.commit.author})")
    for name, sync in after.stacks.items():
        known = before.stacks[name].warnings if name in before.stacks else ()
        yield from (EventText("CommitWarning", warning) for warning in sync.warnings if warning not in known)
    if _result(after)[0] is SourceState.SYNCED and (is_new or _result(before)[0] is not SourceState.SYNCED):
        yield EventText("CommitSynced", title(after.commit))


# --- Problems


def problems(site: str, record: SourceRecord, now_s: float) -> Iterator[ProblemView]:
    """The problems of the source, of its failed commits, and of its stacks.

    A failed deploy that was not rolled back has the problems of its stack, and none here.
    """
    yield from _own_problems(site, record, now_s)
    held = swapped_stacks(record.swap)  # one problem covers these
    record = replace(record, stacks={name: sync for name, sync in record.stacks.items() if name not in held})
    syncs = record.stacks.values()
    failed = {sync.commit.id for sync in syncs if is_refused(sync)} | {sync.undone for sync in syncs if sync.undone}
    yield from (_failure(site, record, commit) for commit in sorted(failed))
    is_active = not (record.paused or record.refusal or record.held)
    for name, sync in record.stacks.items():
        problem = _stack_problem(site, name, sync)
        if problem and (is_active or sync.state is not SyncState.WAITING):
            yield replace(problem, id=f"{problem.id}/{name}")


def traced_to_commit(site: str, record: SourceRecord, problem: ProblemView) -> ProblemView:
    """Merge a problem into the failure of the commit that has caused it, so that one commit sends one alert."""
    sync = record.stacks.get(problem.name) if problem.kind == "stack" else None
    if sync and sync.undone and problem.reason == "RollFailed":
        return _failure(site, record, sync.undone)
    if problem.reason in TOLERATED_S and problem.kind == "workload" and _is_deploying(record, problem.name):
        step = "the commit fails if this lasts"  # and is then the only alert
        return replace(problem, attention=Attention.UNDER_WAY, reason="CommitFailing", next=step, next_at_s=0.0)
    return problem


def _is_deploying(record: SourceRecord, service: str) -> bool:
    stacks = record.stacks.items()
    return any(sync.state is SyncState.DEPLOYING and service.startswith(f"{name}_") for name, sync in stacks)


def _problem(site: str, reason: str, cause: str, advice: str, command: str = "skep source status") -> ProblemView:
    id = f"{SOURCE}/{site}/{reason}"
    return ProblemView(id, Attention.NEEDS_YOU, SOURCE, site, site, reason, cause, advice=advice, command=command)


def _own_problems(site: str, record: SourceRecord, now_s: float) -> Iterator[ProblemView]:
    if record.paused:
        advice = "No push is deployed until you resume. `skep source plan` shows what would change."
        problem = _problem(site, "SourcePaused", state_of(record)[1], advice, "skep source resume")
        yield replace(problem, attention=Attention.ON_PURPOSE, since_s=record.paused.since_s)
    elif record.outage:
        advice = f"Check the git server. After a change of [source] or its credentials, run `{INSTALL}`."
        problem = _problem(site, "SourceUnreachable", "skep cannot read the branch, so no push is deployed", advice)
        attention = Attention.NEEDS_YOU if now_s - record.outage_s >= OUTAGE_S else Attention.UNDER_WAY
        yield replace(problem, attention=attention, error=record.outage, since_s=record.outage_s, next="skep retries")
    if record.swap.added:
        cause = f"a push is blocked, because {swap_cause(record.swap)}"
        yield _problem(site, "VolumeReplaced", cause, swap_advice(record.swap))
    hold = "" if record.swap.added else block_text(record)
    if record.commit and (error := record.refusal or hold):
        reason = "CommitHeld" if record.held else "CommitRefused"
        cause = f"{_short(record.commit.id)} changes no stack"
        problem = _problem(site, reason, cause, "Push a correction.")
        yield replace(problem, id=f"{problem.id}/{record.commit.id}", error=error)
    if record.needs_install:
        cause = f"the branch differs from the last install in {' and '.join(record.needs_install)}"
        advice = f"Pull the branch, and run `{INSTALL}`. If the installed version is the newer one, push that."
        yield _problem(site, "InstallNeeded", cause, advice, INSTALL)


def _failure(site: str, record: SourceRecord, commit: str) -> ProblemView:
    """One problem for all stacks in which a commit was refused or rolled back."""
    errors = {
        name: sync.detail if sync.commit.id == commit else "rolled back"
        for name, sync in record.stacks.items()
        if sync.undone == commit or (is_refused(sync) and sync.commit.id == commit)
    }
    first = next(iter(errors))
    logs = f"`skep stack logs {first}` may show the cause. " if record.stacks[first].undone == commit else ""
    problem = _problem(site, "CommitFailed", f"{_short(commit)} has failed for {listing([*errors])}", logs + _PUSH)
    return replace(problem, id=f"{problem.id}/{commit}", error=f"{first}: {errors[first]}")


def _stack_problem(site: str, name: str, sync: StackSync) -> ProblemView | None:
    commit = _short(sync.commit.id)
    remove = f"skep stack rm {name}"
    if sync.is_by_hand:
        advice = "That stays until a commit changes this stack."
        problem = _problem(site, "ChangedByHand", f"stack {name} was {sync.detail}", advice)
        return replace(problem, attention=Attention.ON_PURPOSE)
    match sync.state:
        case state if state is SyncState.ORPHANED or (state is SyncState.HELD and sync.heirs):  # an heir has the alert
            advice = "Remove the stack, or bring its folder back."
            problem = _problem(site, "NotInSource", f"stack {name} is {sync.detail}", advice, remove)
            return replace(problem, attention=Attention.ON_PURPOSE)
        case SyncState.HELD if not sync.since_s:  # a removal that has begun has the problems of its stack
            advice = "Save what you need, and remove the stack by hand. `skep source sync` checks again."
            problem = _problem(site, "PruneHeld", f"stack {name} stays, although {commit} removes it", advice, remove)
            return replace(problem, error=sync.detail)
        case SyncState.WAITING:
            problem = _problem(site, "CommitWaiting", f"stack {name} cannot get {commit} yet", "")
            problem = replace(problem, attention=Attention.UNDER_WAY, error=sync.detail, next="skep retries")
            last_s = sync.since_s + IMAGE_WAIT_S
            return replace(problem, then="the commit fails", then_at_s=last_s) if sync.since_s else problem
    return None
