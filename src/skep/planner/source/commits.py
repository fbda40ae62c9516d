"""Turns a commit into work for each stack. `progress.py` follows that work.

A stack's *mark* identifies its content, so a commit that changes only `blog` deploys only `blog`. Content that has
failed is not tried again with each later commit, but only on request.

With `prune`, a stack that the commit lacks is removed. Two rules keep a mistake from taking the site down:

- If a commit removes more than half of the source's stacks, as after a bad merge, the whole commit is blocked.
- A new stack may be the removed one under another name, and is then called its *heir*. If `shop` goes and `store`
  comes, `shop` keeps serving until `store` has succeeded.
"""

from collections.abc import Mapping, Sequence
from dataclasses import replace

from skep.model.defaults import SWITCH_COMMAND
from skep.model.errors import shortened
from skep.model.folder import MARKER_FILE
from skep.model.source.commit import Commit, CommitInfo, CommitRefusedError, CommitStack
from skep.model.source.source import EARLIER_MAX, SourceRecord, StackSync, SyncState
from skep.planner.source.progress import (
    ABSENT,
    BUSY,
    DETAIL_MAX,
    GONE,
    StackState,
    StackStates,
    Syncs,
    moved,
    reconsidered,
)

WARNINGS_MAX = 20
"""The most warnings that are stored for a stack. All stacks share one document in the store."""

_BEGUN = (SyncState.WAITING, SyncState.DEPLOYING)
"""The states of a deploy that has begun. `pending` is none: each commit gives it to stacks refused long ago."""


def refused(record: SourceRecord, error: CommitRefusedError) -> SourceRecord:
    """The record after a commit that says nothing about the stacks."""
    refusal = shortened("; ".join(map(str, error.faults)), DETAIL_MAX)
    return replace(_at(record, error.info), refusal=refusal, held=(), needs_install=())


def defaults_refusal(commit: Commit, installed: str) -> str:
    """Why a commit with other defaults than the `installed` ones is blocked, or "". They could restart any stack."""
    if commit.defaults.name == installed:
        return ""
    if commit.defaults.name:
        advice = f"Pull the branch, and run `{SWITCH_COMMAND}`, whose plan names each restart"
        return (
            f"{MARKER_FILE} switches to the defaults of {commit.defaults.name}, which only an install may do. {advice}"
        )
    return f"{MARKER_FILE} lacks the installed defaults of {installed}. Push the file that `{SWITCH_COMMAND}` writes"


def older_refusal(record: SourceRecord, commit: Commit) -> str:
    """Why a commit is blocked that is older than the last accepted one, or "". The git server may have been restored.

    The copy has no history, and polls skip commits, so only the times tell. A sync counts as consent only if it was
    requested after the refusal.
    """
    is_wanted = record.retries and record.commit == commit.info
    if commit.committed_s >= record.reached_s or is_wanted:
        return ""
    return (
        "the branch has gone back to an older commit, as after a restore of the git server. Push the missing "
        "commits. To deploy this one, run `skep source sync`"
    )


def accepted(
    record: SourceRecord, commit: Commit, states: StackStates, setup: Mapping[str, str], *, prune: bool
) -> SourceRecord:
    """The record with the work of a commit. `setup` has the digests of the last install. Repeats change nothing."""
    held = _held_removals(record, commit, states) if prune else ()
    needs_install = tuple(sorted(file for file, digest in setup.items() if commit.setup.get(file) != digest))
    after = replace(_at(record, commit.info), refusal="", held=held, needs_install=needs_install, has_synced=True)
    after = replace(after, reached_s=commit.committed_s)
    if held:
        return after
    syncs = assigned(record.stacks, commit, states, prune=prune, retries=record.retries)
    is_news = (record.commit, record.needs_install) != (commit.info, needs_install)
    return replace(after, stacks=reconsidered(syncs) if is_news else syncs)


def _at(record: SourceRecord, commit: CommitInfo) -> SourceRecord:
    """The record at this commit. The previous one joins the earlier commits."""
    known = (record.commit.id, *record.earlier) if record.commit else ()
    return replace(
        record, commit=commit, earlier=tuple(id for id in known if id != commit.id)[:EARLIER_MAX], retries=False
    )


def _own(syncs: Syncs, states: StackStates) -> set[str]:
    """The stacks that the source has deployed."""
    return {name for name in syncs.keys() & states if syncs[name].uid == states[name].uid}


def _held_removals(record: SourceRecord, commit: Commit, states: StackStates) -> tuple[str, ...]:
    """The removals, if they are more than half of the stacks. Removing one of them by hand releases no other."""
    decided = {name for name, sync in record.stacks.items() if sync.state in (SyncState.REMOVING, SyncState.HELD)}
    own = {name for name in _own(record.stacks, states) - decided if states[name].exists}
    removed = own - {*commit.stacks, *commit.unreadable}
    is_held = 2 * len(removed) > len(own) or (record.held and record.commit == commit.info)
    return tuple(sorted(removed)) if is_held else ()


def assigned(syncs: Syncs, commit: Commit, states: StackStates, *, prune: bool, retries: bool) -> Syncs:
    """The work for the commit's stacks, and for those that it has removed."""
    after = {}
    unknown = StackSync(SyncState.PENDING, commit.info)
    for name in sorted({*commit.stacks, *commit.unreadable, *_own(syncs, states)}):
        old = syncs.get(name, unknown)
        stack = states.get(name, ABSENT)
        new = replace(unknown, generation=stack.generation, uid=old.uid, undone=old.undone, commits=old.commits)
        if name in commit.stacks:
            new = replace(new, mark=commit.stacks[name].mark)
            # An ignored key changes no mark, so the warnings follow each commit.
            after[name] = replace(_declared(old, new, stack, retries), warnings=_warnings(commit.stacks[name]))
        elif name in commit.unreadable:
            new = moved(new, SyncState.FAILED, "; ".join(map(str, commit.unreadable[name])))
            after[name] = old if (old.mark, old.detail) == (new.mark, new.detail) else new
        else:
            after[name] = _removed(old if old.state in GONE else replace(new, undone=""), prune, retries)
    leaving = (name for name, sync in after.items() if sync.state is SyncState.REMOVING and states[name].exists)
    return after | {name: _with_heirs(after[name], after, commit.info) for name in leaving}


def _warnings(stack: CommitStack) -> tuple[str, ...]:
    """The reader's warnings about a stack, as many as the record has room for."""
    texts = [shortened(str(warning), DETAIL_MAX) for warning in stack.warnings[:WARNINGS_MAX]]
    if more := len(stack.warnings) - len(texts):
        texts.append(f"{stack.file} has {more} more, which `skep source plan` shows")
    return tuple(texts)


def _declared(old: StackSync, new: StackSync, stack: StackState, retries: bool) -> StackSync:
    """The sync of a stack that the commit has. `old` stays if its content is unchanged.

    Content that has failed is deployed again only on request, even if a later commit still has it.
    """
    deploys = stack.verdict(new.mark).deploys
    if old.mark == new.mark:
        is_replaced = old.state is SyncState.BY_HAND and stack.exists
        if not (retries and deploys) or is_replaced:
            return old
        new = replace(new, commit=old.commit)
    state = SyncState.PENDING if deploys else SyncState.DEPLOYING  # `followed` finds the result of the earlier deploy
    return replace(new, state=state, is_sent=not deploys)


def _removed(sync: StackSync, prune: bool, retries: bool) -> StackSync:
    """The sync of a stack that the commit no longer has."""
    if not prune:
        detail = "no longer in the source, and stays because prune is off"
        return moved(replace(sync, heirs=()), SyncState.ORPHANED, detail)
    is_decided = sync.state is SyncState.REMOVING or (sync.state is SyncState.HELD and not (retries or sync.heirs))
    return sync if is_decided else moved(sync, SyncState.REMOVING)


def _with_heirs(removed: StackSync, syncs: Syncs, commit: CommitInfo) -> StackSync:
    """The sync of a removed stack, with the new stacks that its removal waits for.

    A new stack may be a renamed one, so the old one serves until that has succeeded, also over later commits.
    """
    unfinished = {name: sync for name, sync in syncs.items() if sync.state in (BUSY - GONE) | {SyncState.FAILED}}
    heirs = tuple(
        name
        for name, sync in unfinished.items()
        if name in removed.heirs or (not sync.generation and (sync.commit == commit or sync.state in _BEGUN))
    )
    failed = [name for name in heirs if syncs[name].state is SyncState.FAILED]
    return replace(moved(removed, SyncState.HELD, heirs_text(failed)) if failed else removed, heirs=heirs)


def heirs_text(failed: Sequence[str]) -> str:
    """Why a removed stack stays."""
    return (
        f"no longer in the source, and stays until its possible successor has succeeded: {', '.join(failed)}. "
        "If that needs its ports or volumes, remove it with `skep stack rm`"
    )
