"""What the store knows about the upkeep of a repository: retention, pruning and checks. Times are wall times."""

from collections.abc import Mapping
from dataclasses import dataclass, field
from enum import StrEnum

from skep.model.backup_policy import Keep
from skep.model.restic import Cause


class Chore(StrEnum):
    """The kinds of upkeep."""

    RETAIN = "retain"
    PRUNE = "prune"
    CHECK = "check"


@dataclass(frozen=True, slots=True)
class Setback:
    """A chore that has failed `count` times in a row, first at `since_s` and last at `at_s`.

    subject: the `subject_of` the volume or stack whose retention has failed, or else empty. `keep` was its rule.
    """

    chore: Chore
    subject: str
    cause: Cause
    message: str
    since_s: float
    at_s: float
    count: int = 1
    keep: Keep | None = None


@dataclass(frozen=True, slots=True)
class Loss:
    """The repository with this ID was found missing at `at_s`."""

    id: str
    at_s: float


@dataclass(frozen=True, slots=True)
class DeclaredKeep:
    """The retention of a volume, in the stack or workload with the key `owner`. Without a volume, of its sets."""

    owner: str
    volume: str
    keep: Keep


@dataclass(frozen=True, slots=True)
class UpkeepRecord:
    """The upkeep of the repository `name`.

    checked_s: the last check that passed, or else when the repository came into use.
    retained: by subject, the ID of the backup after which its retention last ran.
    has_garbage: a retention has run since the last prune.
    is_damaged: a job has found errors, and no check of all data has passed since.
    jobs: the number of jobs that have ended.
    ids, losses: by the digest of an address, restic's ID of the repository there or "", and the last one that vanished.
    restored_keeps: those of a store that was found restored at `restored_s`, which no user has deployed since.
    needs_check: the store was restored since the last check, and may have forgotten damage.
    """

    name: str
    checked_s: float
    pruned_s: float = 0.0
    retained: Mapping[str, str] = field(default_factory=dict)
    has_garbage: bool = False
    is_damaged: bool = False
    setbacks: tuple[Setback, ...] = ()
    jobs: int = 0
    ids: Mapping[str, str] = field(default_factory=dict)
    losses: Mapping[str, Loss] = field(default_factory=dict)
    restored_keeps: tuple[DeclaredKeep, ...] = ()
    restored_s: float = 0.0
    needs_check: bool = False

    def setback(self, chore: Chore, subject: str = "") -> Setback | None:
        return next((one for one in self.setbacks if (one.chore, one.subject) == (chore, subject)), None)
