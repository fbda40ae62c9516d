"""Follows each stack from its commit to the end of its deploy, and notices later changes by hand.

A `StackSync` is the stored progress of one stack, and a `StackState` is that stack as the server has it now. A *mark*
identifies a stack's content, and a *maker* is the stack that declares a network, config or secret.
"""

from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass, replace
from enum import Enum, auto

from skep.model.domains.urls import ANSWER_S
from skep.model.errors import shortened
from skep.model.formats.durations import duration_text
from skep.model.source.source import IMAGE_WAIT_S, StackSync, SyncState
from skep.model.spec import StackSpec
from skep.model.stacks.delivery import DeliveryView
from skep.planner.stacks.delivery import Verdict, awaited_first, judge, needs_of, waves

DETAIL_MAX = 1000
"""The most characters of a stack's stored errors. A plan has all of them."""

REMOVAL_S = 300.0
"""A removal that takes longer needs a user. It waits without end for a network that another stack uses."""

_DOUBTS = {
    Verdict.INCOMPLETE: "parts of it are missing from the Swarm",
    Verdict.RESTORED: "its state was restored from a backup, and no sync has deployed it since",
}

DUE = frozenset({SyncState.PENDING, SyncState.WAITING})
BUSY = DUE | {SyncState.DEPLOYING, SyncState.REMOVING}
GONE = frozenset({SyncState.REMOVING, SyncState.ORPHANED, SyncState.HELD})
"""The states of a stack that the commit no longer has."""


@dataclass(frozen=True, slots=True)
class StackState:
    """A stack as the server has it. The default is one that does not exist. Nor does one that is being deleted.

    versions: the hashes of the contents in its history. `delivered` is that of its `delivery`.
    changed_in: the generation in which a request gave it the present contents, or 0.
    undone: the failure for which skep has rolled back the delivery.
    reasons: those of its conditions. failure: why it needs a user, or what its deletion waits for.
    silent_urls: describes the URLs that have yet to answer. remark: a limit of its success.
    """

    uid: str = ""
    generation: int = 0
    delivery: DeliveryView | None = None
    versions: Collection[str] = ()
    delivered: str = ""
    changed_in: int = 0
    undone: str = ""
    reasons: Collection[str] = ()
    failure: str = ""
    is_rolled_out: bool = False
    silent_urls: str = ""
    remark: str = ""

    @property
    def exists(self) -> bool:
        return self.generation > 0

    def verdict(self, mark: str) -> Verdict:
        """Compare the stack with the content that has this mark. A rollback by skep is no change by hand."""
        verdict = judge(mark, self.delivery, self.reasons)
        return Verdict.UNCONFIRMED if self.undone and verdict is not Verdict.CHANGED else verdict


ABSENT = StackState()

Syncs = Mapping[str, StackSync]
StackStates = Mapping[str, StackState]


def moved(sync: StackSync, state: SyncState, detail: str = "") -> StackSync:
    """The stack in another state."""
    return replace(sync, state=state, detail=shortened(detail, DETAIL_MAX))


# --- Starts


class Obstacle(Enum):
    """The reason why a deploy cannot start."""

    CLUSTER = auto()
    IMAGE = auto()
    FAULT = auto()


@dataclass(frozen=True, slots=True)
class Blocked:
    """A deploy or removal that has changed nothing."""

    obstacle: Obstacle
    faults: tuple[str, ...]


def next_requests(syncs: Syncs, states: StackStates, specs: Sequence[StackSpec]) -> list[tuple[str, ...]]:
    """The due stacks that wait for no maker of their networks, configs or secrets. A failed maker holds back none."""
    needs = needs_of(specs, (state.delivery for state in states.values()))
    first = awaited_first(specs)
    due = {name for name in needs if syncs[name].state in DUE}

    def is_awaited(maker: str) -> bool:
        if syncs[maker].state is SyncState.WAITING:
            return not states.get(maker, ABSENT).exists
        return maker in due or (syncs[maker].state is SyncState.DEPLOYING and maker in first)

    requests = (request for wave in waves({name: needs[name] for name in due}) for request in wave)
    return [request for request in requests if not any(map(is_awaited, needs[request[0]] - {*request}))]


def next_removals(syncs: Syncs, states: StackStates) -> list[str]:
    """The due removals that wait for no new stack."""
    due = (name for name, sync in syncs.items() if sync.state is SyncState.REMOVING and not sync.heirs)
    return [name for name in due if states[name].exists]


def attempted(sync: StackSync, blocked: Blocked | None, now_s: float) -> StackSync:
    """The stack after an attempt to deploy or remove it."""
    detail = "; ".join(blocked.faults) if blocked else ""
    if sync.state is SyncState.REMOVING:
        return moved(sync, SyncState.HELD if blocked and blocked.obstacle is Obstacle.FAULT else sync.state, detail)
    if blocked is None:
        return _sent(sync)
    if blocked.obstacle is Obstacle.IMAGE:
        sync = replace(sync, since_s=sync.since_s or now_s)
        if now_s - sync.since_s >= IMAGE_WAIT_S:
            return moved(sync, SyncState.FAILED, f"after {duration_text(IMAGE_WAIT_S)}: {detail}")
    return moved(sync, SyncState.FAILED if blocked.obstacle is Obstacle.FAULT else SyncState.WAITING, detail)


def _sent(sync: StackSync) -> StackSync:
    return replace(moved(sync, SyncState.DEPLOYING), is_sent=True, since_s=0.0)


def is_refused(sync: StackSync) -> bool:
    """Whether the stack has failed before its deploy, and no user has stepped in."""
    return sync.state is SyncState.FAILED and not (sync.is_sent or sync.is_by_hand)


def reconsidered(syncs: Syncs) -> Syncs:
    """Check the refused stacks again, after a change around them. It may have freed a port, or made a network."""
    return {
        name: moved(sync, SyncState.PENDING) if is_refused(sync) and sync.mark else sync for name, sync in syncs.items()
    }


# --- Results


def followed(syncs: Syncs, states: StackStates, now_s: float) -> Syncs:
    """Catch up with the stacks on the server. One that the commit lacks is forgotten once a user deploys it anew."""
    seen = {name: states.get(name, ABSENT) for name in syncs}
    is_rolling = any(sync.state is SyncState.DEPLOYING and not seen[name].is_rolled_out for name, sync in syncs.items())
    after = {}
    for name, sync in syncs.items():
        stack = seen[name]
        if sync.state not in GONE:
            after[name] = _followed(sync, stack, now_s, is_rolling)
        elif sync.uid == stack.uid and stack.changed_in <= sync.generation:
            after[name] = _leaving(sync, stack, now_s)
    done = (name for name in syncs if name not in after or after[name].state is SyncState.SYNCED)
    return reconsidered(after) if any(syncs[name].state in BUSY | GONE for name in done) else after


def _followed(sync: StackSync, stack: StackState, now_s: float, is_rolling: bool) -> StackSync:
    """The sync of a stack that the commit has, after a look at the stack. `is_rolling`: any stack is rolling out."""
    verdict = stack.verdict(sync.mark)
    sync = replace(sync, undone=sync.undone if stack.undone else "")
    if not sync.is_sent:
        if verdict is Verdict.CHANGED or stack.generation <= sync.generation:
            is_overtaken = stack.changed_in > sync.generation or (sync.generation and not stack.exists)
            return _by_hand(sync, stack, has_succeeded=False) if is_overtaken and sync.mark else sync
        sync = _sent(sync)  # the leader has died before it could note that
    if verdict is Verdict.CHANGED:
        return _by_hand(sync, stack, has_succeeded=sync.state in (SyncState.SYNCED, SyncState.BY_HAND))
    commits = {version: commit for version, commit in sync.commits.items() if version in stack.versions}
    sync = replace(sync, uid=stack.uid, commits=commits | {stack.delivered: sync.commit.id}, is_by_hand=False)
    match verdict:
        case Verdict.REPLACED | Verdict.ABANDONED:
            return _by_hand(sync, stack, has_succeeded=verdict is Verdict.REPLACED)
        case Verdict.INCOMPLETE | Verdict.RESTORED:
            return moved(sync, SyncState.FAILED, _DOUBTS[verdict])
        case Verdict.UNCONFIRMED:
            return _rolled_back(sync, stack) if stack.undone else _awaited(sync, stack, now_s, is_rolling)
    return moved(sync, SyncState.SYNCED, stack.remark)


def _leaving(sync: StackSync, stack: StackState, now_s: float) -> StackSync:
    """The sync of a stack that the commit lacks. It is held if its removal takes too long."""
    if stack.exists or sync.state is not SyncState.REMOVING:
        return sync
    sync = replace(sync, since_s=sync.since_s or now_s, heirs=())
    detail = ": ".join(filter(None, (f"its removal has not ended within {duration_text(REMOVAL_S)}", stack.failure)))
    return moved(sync, SyncState.HELD, detail) if now_s - sync.since_s >= REMOVAL_S else sync


def _by_hand(sync: StackSync, stack: StackState, *, has_succeeded: bool) -> StackSync:
    """The sync of a stack that was changed by hand. The change stays, but does not turn the commit into a success."""
    change = f" ({stack.delivery.replaced})" if stack.delivery and stack.delivery.replaced else ""
    detail = f"{'changed' if stack.exists else 'removed'} by hand{change}"
    sync = replace(sync, is_by_hand=True)
    if has_succeeded:
        return moved(sync, SyncState.BY_HAND, detail)
    return moved(sync, SyncState.FAILED, f"{detail}, before the commit's version had succeeded")


def _rolled_back(sync: StackSync, stack: StackState) -> StackSync:
    """The sync of a stack whose deploy skep is rolling back, or has rolled back.

    The failure is final once the rollback has ended, because only then do the services match each other.
    """
    sync = replace(sync, undone=sync.commit.id)
    if stack.failure:
        return moved(sync, SyncState.FAILED, f"{stack.undone}. After the rollback: {stack.failure}")
    if stack.is_rolled_out or sync.state is SyncState.FAILED:
        return moved(sync, SyncState.FAILED, f"rolled back, because {stack.undone}")
    return moved(sync, SyncState.DEPLOYING, f"rolling back, because {stack.undone}")


def _awaited(sync: StackSync, stack: StackState, now_s: float, is_rolling: bool) -> StackSync:
    """The sync of a stack whose deploy is unconfirmed: it waits for the rollout, and then for the URLs.

    The time for the URLs starts after all rollouts, since one of them may be the proxy's.
    """
    if stack.failure:
        return moved(sync, SyncState.FAILED, stack.failure)
    if not stack.is_rolled_out:
        return _sent(sync)
    if not stack.silent_urls:
        return moved(sync, SyncState.SYNCED, stack.remark)
    sync = replace(sync, since_s=0.0 if is_rolling and sync.state in BUSY else sync.since_s or now_s)
    if sync.since_s and now_s - sync.since_s >= ANSWER_S:
        detail = f"rolled out, but {stack.silent_urls} did not answer within {duration_text(ANSWER_S)}"
        return moved(sync, SyncState.FAILED, f"{detail}. Nothing was rolled back")
    return moved(sync, SyncState.DEPLOYING, f"waiting for {stack.silent_urls}")
