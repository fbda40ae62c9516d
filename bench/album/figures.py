"""The figures of `bench.builds`, their aims, and the table that compares a site's figures with the reference's."""

from collections.abc import Iterator
from dataclasses import dataclass, replace
from enum import StrEnum
from statistics import median

from bench.table import Row


class Figure(StrEnum):
    RELEASE = "release with backup and migration"
    RELEASE_CPU = "CPU of a release with a backup"
    MIGRATION = "release with a migration only"
    ROLLBACK = "rollback"
    ROLLBACK_END = "end of a rollback"
    VARIABLE = "deploy of a variable"
    BACKUP = "backup"
    RESTORE = "restore"
    OUTAGE = "outage of a restore"
    BACKUP_REQUESTS = "requests of a backup"
    BACKUP_JOBS = "jobs of a backup"
    RESTORE_JOBS = "jobs of a restore"
    STATUS = "status"
    INSTALL = "install that changes nothing"
    MEMORY = "highest peak of a server's memory"


AIMS = {
    Figure.RELEASE: 0.5,
    Figure.RELEASE_CPU: 0.5,
    Figure.MIGRATION: 0.6,
    Figure.VARIABLE: 0.3,
    Figure.ROLLBACK: 0.55,
    Figure.BACKUP: 0.6,
    Figure.STATUS: 0.7,
    Figure.INSTALL: 0.7,
}
"""Shares of the figures of skep 0.9.0, on one host and at size 1."""
NO_GROWTH = {Figure.OUTAGE: 1.05, Figure.MEMORY: 1.01}
"""The figures that must stay as the reference's, apart from their noise."""
OUTAGE_GROWTH_MAX = 1.5
"""The outage of a restore with more data, against that at size 1."""

_UNITS = {Figure.BACKUP_REQUESTS: "", Figure.BACKUP_JOBS: "", Figure.RESTORE_JOBS: "", Figure.MEMORY: "MB"}


@dataclass(frozen=True)
class Case:
    """A figure at a size of the data."""

    figure: Figure
    size: int

    def __str__(self) -> str:
        return f"{self.figure}, size {self.size}"


Figures = dict[Case, list[float]]


def compare(own: Figures, reference: Figures, host_count: int) -> Iterator[Row]:
    """The medians with their limits. `reference` is empty if there was none."""
    for case, values in own.items():
        row = Row(str(case), _UNITS.get(case.figure, "s"), median(values))
        yield replace(row, other=median(reference[case]), limit=_limit(case, host_count)) if reference else row
        small = replace(case, size=1)
        if case.figure is Figure.OUTAGE and case != small and small in own:
            yield replace(row, what=f"{case}, against size 1", other=median(own[small]), limit=OUTAGE_GROWTH_MAX)


def _limit(case: Case, host_count: int) -> float | None:
    if case.figure in NO_GROWTH:
        return NO_GROWTH[case.figure]
    if host_count > 1 or case.size > 1:
        return None
    return AIMS.get(case.figure)
