"""The sizes of a database's dumps, which show that it may have been emptied.

`planner/stack_backups/shrunk_dumps.py` decides.
"""

from dataclasses import dataclass

DUMP_SHRUNK = "DumpShrunk"
"""The reason of the problem."""


def has_shrunk(before_bytes: int, after_bytes: int) -> bool:
    """Whether a dump has less than half the size of an earlier one. Only dumps of one recipe compare."""
    return 2 * after_bytes < before_bytes


@dataclass(frozen=True, slots=True)
class SizedDump:
    """A saved dump, in the backup `set_id`, which began at the wall time `set_s`."""

    repository: str
    set_id: str
    set_s: float
    size_bytes: int


@dataclass(frozen=True, slots=True)
class Shrinkage:
    """A sharp fall in the size of a database's dumps.

    good: the last dump that had about the full size.
    previous: the dump just before `small`. It differs from `good` if the fall was spread over several backups.
    small: the first dump that had shrunk.
    is_routine: it resembles a recent fall, as when a job empties a table every night.
    has_recovered: the database has had about its full size again.
    is_restored: a restore has brought back the data from before it.
    """

    good: SizedDump
    previous: SizedDump
    small: SizedDump
    is_routine: bool = False
    has_recovered: bool = False
    is_restored: bool = False


@dataclass(frozen=True, slots=True)
class DumpSizes:
    """The recent dumps of the database in one volume. `service` is its short name.

    peak: the largest dump of about the last day, and since the last fall.
    good: the last dump that had about that size.
    last: the newest dump, or the one that a restore has loaded since.
    shrinkages: the falls of about the last week, oldest first.
    """

    cluster: str
    volume: str
    service: str
    recipe: str
    peak: SizedDump
    good: SizedDump
    last: SizedDump
    shrinkages: tuple[Shrinkage, ...] = ()
