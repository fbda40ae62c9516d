"""The stored record of a repository's upkeep: retention, pruning and checks. Times are wall times."""

from collections.abc import Mapping
from dataclasses import dataclass, field
from enum import StrEnum

from skep.model.backup_policy import Keep
from skep.model.restic.restic import Cause


class Chore(StrEnum):
    """A kind of upkeep: forget old backups, delete the data that no snapshot needs, or verify the repository."""

    RETAIN = "retain"
    THIN = "thin"
    """A retention that forgets only frequent backups."""
    PRUNE = "prune"
    CHECK = "check"
    KEY = "key"
    """A look at the repository's job key. It has no setbacks."""


@dataclass(frozen=True, slots=True)
class Setback:
    """The failures of a chore: `count` in a row, the first at `since_s` and the last at `at_s`.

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
    """The loss of a repository: the one with restic's ID `id` was found missing at `at_s`."""

    id: str
    at_s: float


@dataclass(frozen=True, slots=True)
class DeclaredKeep:
    """A `keep` rule, as the stack or workload with the key `owner` declares it for a volume.

    Without a volume, it is the rule for the backups of the whole stack.
    """

    owner: str
    volume: str
    keep: Keep


@dataclass(frozen=True, slots=True)
class UpkeepRecord:
    """The upkeep of the repository `name`.

    checked_s: the last check that passed, or else when the repository came into use.
    retained: by subject, the ID of the backup after which its retention last ran.
    thinned_s: by subject, the end of the frequent backup after which those were last thinned out.
    has_garbage: a retention has run since the last prune.
    is_damaged: a job has found errors, and no check of all data has passed since.
    jobs: the number of jobs that have ended.
    ids, losses: by the digest of an address, restic's ID of the repository there or "", and the last one that vanished.
    restored_keeps: the rules in a store that was found restored at `restored_s`, which no user has deployed since.
        They may be outdated, so they remove no backup.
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
    thinned_s: Mapping[str, float] = field(default_factory=dict)

    def setback(self, chore: Chore, subject: str = "") -> Setback | None:
        """The failures of this chore, if its last attempt has failed."""
        return next((failed for failed in self.setbacks if (failed.chore, failed.subject) == (chore, subject)), None)
