"""Plans, actions and notes. Dry runs, execution and messages all use the same plan."""

from dataclasses import dataclass
from enum import Enum, StrEnum, auto

from skep.model.spec import Key


class Reason(StrEnum):
    """The reason for an action."""

    MISSING = "Missing"
    DEAD = "Dead"
    STOPPED = "Stopped"
    SURPLUS = "Surplus"
    UNHEALTHY = "Unhealthy"
    OUTDATED = "Outdated"
    SUPERSEDED = "Superseded"
    REMOVED = "Removed"
    DRIFTED = "Drifted"
    STOPPING = "Stopping"
    """A user has stopped the workload."""


class ActionKind(StrEnum):
    """The actions that can be taken on a member."""

    CREATE = "create"
    ADOPT = "adopt"
    START = "start"
    STOP = "stop"
    """Stop a container and keep it, or stop all tasks of a service."""
    UPDATE = "update"
    DRAIN = "drain"
    """Remove gracefully: drain, wait, demote, remove from the cluster, destroy."""
    DESTROY = "destroy"
    """Remove a member that is not running: remove from the cluster, destroy."""


REMOVALS = frozenset({ActionKind.DRAIN, ActionKind.DESTROY})


class HostChange(StrEnum):
    """The meaning of an action for a host, which skep does not own."""

    JOIN = "join"
    ADOPT = "adopt"
    PROMOTE = "promote"
    DEMOTE = "demote"
    RELABEL = "relabel"
    LEAVE = "leave"
    """Drain, demote and leave the Swarm."""
    FREE = "free"
    """Stop managing the host. It stays in its Swarm."""
    FORGET = "forget"
    """Remove the node that the host once was."""


@dataclass(frozen=True, slots=True)
class Action:
    """One action on a member, or on a slot to fill. `slot` is None for members without one.

    detail: the differences that an update fixes.
    source: the engine of a numbered member, otherwise empty.
    fingerprint: set if a creation uses the settled template instead of the desired one.
    host: set in a group of hosts.
    """

    kind: ActionKind
    reason: Reason
    slot: str | None = None
    member: str = ""
    detail: tuple[str, ...] = ()
    source: str = ""
    fingerprint: str = ""
    host: HostChange | None = None


class NoteKind(StrEnum):
    """The reasons why the planner leaves work undone. Notes become conditions."""

    HELD = "Held"
    WAITING_FOR_QUORUM = "WaitingForQuorum"
    ROLL_REFUSED = "RollRefused"
    PAUSED = "Paused"
    REVISION_FAILED = "RevisionFailed"
    REMEDIATION_RESTRICTED = "RemediationRestricted"
    SOURCE_SILENT = "SourceSilent"
    BACKING_OFF = "BackingOff"
    CRASH_LOOPING = "CrashLooping"
    RETRIES_EXHAUSTED = "RetriesExhausted"
    SERVER_EXITED = "ServerExited"
    UNPLACEABLE = "Unplaceable"
    PARTITION_SUSPECTED = "PartitionSuspected"
    IMAGE_PULL_FAILED = "ImagePullFailed"
    HOST_DOWN = "HostDown"
    HOLDS_DATA = "HoldsData"
    JOB_FAILED = "Failed"
    PROGRESS_DEADLINE_EXCEEDED = "ProgressDeadlineExceeded"


class Cause(Enum):
    """The causes of a crash loop that its output does not explain, and of a failed pull that no push fixes."""

    NOT_STARTED = auto()
    OUT_OF_MEMORY = auto()
    UNLISTED_IMAGE = auto()
    """This host has the image, but the groups do not copy it."""
    UNBUILT_IMAGE = auto()
    """The groups list the image, but this host lacks it."""
    LOST_BUILD = auto()
    """The service is pinned to a build that the node lacks."""
    PULL_LIMIT = auto()
    """The registry refuses more pulls for now."""
    PULL_FAULT = auto()
    """Nothing suggests that the registry lacks the image. It may be out of reach, or the node's disk may be full."""


@dataclass(frozen=True, slots=True)
class Note:
    """Work left undone. `subject` is a member, slot or source, or empty for the whole object. `detail` is for users.

    `retry_s` is the retry time on the planner's clock; 0 if unknown.
    """

    kind: NoteKind
    subject: str = ""
    detail: str = ""
    retry_s: float = 0.0
    cause: Cause | None = None


@dataclass(frozen=True, slots=True)
class Plan:
    """The actions of one reconcile, in order. Any prefix is safe to run.

    `recheck_after_s` is the delay until the next reconcile; None if only an event can change the plan.
    """

    key: Key
    generation: int
    actions: tuple[Action, ...] = ()
    notes: tuple[Note, ...] = ()
    recheck_after_s: float | None = None
