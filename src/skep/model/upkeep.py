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

    subject: the full name of the volume whose retention has failed, or else empty. `keep` was its rule.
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
class UpkeepRecord:
    """The upkeep of the repository `name`.

    checked_s: the last check that passed, or else when the repository came into use.
    retained: by a volume's full name, the ID of the backup after which its retention last ran.
    has_garbage: a retention has run since the last prune.
    is_damaged: a check has found errors, and no check of all data has passed since.
    jobs: the number of jobs that have ended.
    """

    name: str
    checked_s: float
    pruned_s: float = 0.0
    retained: Mapping[str, str] = field(default_factory=dict)
    has_garbage: bool = False
    is_damaged: bool = False
    setbacks: tuple[Setback, ...] = ()
    jobs: int = 0

    def setback(self, chore: Chore, subject: str = "") -> Setback | None:
        return next((one for one in self.setbacks if (one.chore, one.subject) == (chore, subject)), None)
