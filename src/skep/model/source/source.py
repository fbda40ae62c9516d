"""The source: the branch of a git repository that delivers an installation's stacks.

Times are wall times, or 0. The docstrings of views become OpenAPI descriptions, so they use the JSON field names.
"""

from collections.abc import Mapping
from dataclasses import dataclass, field
from enum import StrEnum

from skep.model.remarks import Remarked
from skep.model.source.commit import CommitInfo
from skep.model.views.views import PlanView
from skep.model.volumes.volumes import VolumeSwap

IMAGE_WAIT_S = 1800.0
"""A stack waits this long for a missing image, since a push often comes before its build."""

EARLIER_MAX = 20
"""The number of earlier commits whose IDs are remembered."""


@dataclass(frozen=True, slots=True)
class SourceOptions:
    """The settings of the source.

    `url` is shown to viewers, so it has no login. `path` is the folder in the repository, or empty for its root.
    """

    url: str
    branch: str = "main"
    path: str = ""
    interval_s: float = 120.0
    prune: bool = False


class SourceState(StrEnum):
    """The state of the source as a whole.

    `synced`: skep has seen each stack of the commit succeed. `failed`: only a commit or a user changes that.

    `syncing` includes the retries of stacks. `unreachable`: the last poll has failed, and is retried.
    """

    SYNCING = "syncing"
    SYNCED = "synced"
    FAILED = "failed"
    UNREACHABLE = "unreachable"
    PAUSED = "paused"


class SyncState(StrEnum):
    """The state of a stack in the source. `waiting`: for an image or the cluster, and retried.

    `by-hand`: the commit's version has succeeded, and a user has changed or removed the stack since.
    The last three are no longer in the commit. `orphaned` stays since pruning is off, and `held` since it is unsafe.
    """

    PENDING = "pending"
    WAITING = "waiting"
    DEPLOYING = "deploying"
    SYNCED = "synced"
    FAILED = "failed"
    BY_HAND = "by-hand"
    REMOVING = "removing"
    ORPHANED = "orphaned"
    HELD = "held"


@dataclass(frozen=True, slots=True)
class SourcePause:
    """A pause of the source. Deploys that have begun go on."""

    who: str
    why: str
    since_s: float


@dataclass(frozen=True, slots=True)
class SourceStackView:
    """A stack of the source. `commit` is the one that last changed it. `detail` explains the `state`.

    `warnings` are those about its files in the newest commit, such as keys that are ignored.
    """

    name: str
    state: SyncState
    commit: str
    detail: str = ""
    warnings: tuple[str, ...] = ()


@dataclass(frozen=True, slots=True)
class SourceView:
    """The status of the git branch from which an installation deploys.

    `state` is that of the newest `commit` that skep has read, which is null at first. `detail` explains the state.

    After a request to sync, the state is `syncing` until the branch has been read again.
    `earlier` are the IDs of the last 20 commits that skep read before it, newest first.
    `hasSynced`: the source has taken over the stacks, so `skep install` deploys none.
    `needsInstall` names the commit's files that only `skep install` can deliver, and that differ from its last run.
    `polledAtSeconds` is the time of this leader's last successful poll.
    """

    url: str
    branch: str
    path: str
    interval_s: float
    prune: bool
    state: SourceState
    detail: str = ""
    commit: CommitInfo | None = None
    earlier: tuple[str, ...] = ()
    stacks: tuple[SourceStackView, ...] = ()
    paused: SourcePause | None = None
    has_synced: bool = False
    needs_install: tuple[str, ...] = ()
    polled_at_s: float = 0.0


class SyncAction(StrEnum):
    """The action that a sync would take on a stack.

    `keep`: the stack differs from the commit, and stays. `fail`: its deploy or removal would not start now.
    """

    DEPLOY = "deploy"
    REMOVE = "remove"
    UNCHANGED = "unchanged"
    KEEP = "keep"
    FAIL = "fail"


@dataclass(frozen=True, slots=True)
class SourceStackPlan(Remarked):
    """The effect of a sync on a stack. `faults` explain `fail`.

    `plan` is null unless the stack is deployed or removed, or its deploy is blocked by a risk.
    """

    name: str
    action: SyncAction
    plan: PlanView | None = None
    faults: tuple[str, ...] = ()


@dataclass(frozen=True, slots=True)
class SourcePlanView(Remarked):
    """The effects of a sync of `commit`. `hold` is the reason why none of them would happen, or empty."""

    branch: str
    commit: CommitInfo
    stacks: tuple[SourceStackPlan, ...] = ()
    hold: str = ""
    needs_install: tuple[str, ...] = ()


# --- The stored state


@dataclass(frozen=True, slots=True)
class StackSync:
    """The stored progress of one stack towards its version in `commit`.

    mark: the keyed hash of that version. Empty if the commit lacks the stack, or the stack is unreadable.
    generation: of the stack when the commit came, or 0. A later change by hand wins over a commit that waits.
    is_sent: the stack has had this content. is_by_hand: a user has changed the stack since the commit.
    since_s: the start of the wait for an image, for the URLs once it is sent, or for the end of its removal.
    uid: of the stack that the source has deployed. No other one is pruned.
    undone: the commit that skep has rolled back, until the next deploy.
    commits: of the versions in the stack's history, by the hash of their contents.
    heirs: the new stacks that may be this removed one under another name, and have yet to succeed.
    warnings: those of the stack reader about its files in the newest commit.
    """

    state: SyncState
    commit: CommitInfo
    mark: str = ""
    detail: str = ""
    generation: int = 0
    is_sent: bool = False
    is_by_hand: bool = False
    since_s: float = 0.0
    uid: str = ""
    undone: str = ""
    commits: Mapping[str, str] = field(default_factory=dict)
    heirs: tuple[str, ...] = ()
    warnings: tuple[str, ...] = ()


@dataclass(frozen=True, slots=True)
class SourceRecord:
    """The stored state of the source, from which the next leader continues.

    With a `refusal` or `held` removals, the `stacks` are those of earlier commits.

    requests, served: count users' requests for a poll, and those that a poll has followed.
    retries: a user has asked to try the failed stacks again.
    outage: the error of the last poll. Polls have failed since `outage_s`.
    swap: the volumes that the branch has dropped, and the empty ones in their place. Their stacks are blocked.
    reached_s: the `committed_s` of the last commit that was not refused.
    """

    commit: CommitInfo | None = None
    earlier: tuple[str, ...] = ()
    refusal: str = ""
    held: tuple[str, ...] = ()
    stacks: Mapping[str, StackSync] = field(default_factory=dict)
    has_synced: bool = False
    needs_install: tuple[str, ...] = ()
    paused: SourcePause | None = None
    requests: int = 0
    served: int = 0
    retries: bool = False
    outage: str = ""
    outage_s: float = 0.0
    swap: VolumeSwap = field(default_factory=VolumeSwap)
    reached_s: float = 0.0
