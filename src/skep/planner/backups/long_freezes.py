"""Explains a freeze that would take too long, and how to shorten it."""

import math
from collections.abc import Iterable, Sequence

from skep.model.durations import duration_text
from skep.model.freezes import LongFreeze, staging_max_s
from skep.model.sizes import size_text
from skep.model.transfers import StoredTransfer
from skep.planner.backups.members import Member

BYTES_PER_LINK = 2048
"""A host copies about this much in the time in which it links one file."""


def is_too_long(freeze: LongFreeze, *, is_frequent: bool) -> bool:
    """Whether a host refuses this freeze."""
    return freeze.seconds > staging_max_s(is_frequent=is_frequent)


def _is_due_to_count(freeze: LongFreeze) -> bool:
    """Whether the number of files costs more than the changed data."""
    return not freeze.file or freeze.file_count * BYTES_PER_LINK > freeze.copied_bytes


def cause_text(freeze: LongFreeze) -> str:
    """Say how long the freeze would take, and for which file."""
    duration = f"a freeze would take about {duration_text(math.ceil(freeze.seconds))}"
    if _is_due_to_count(freeze):
        return f"{duration}, for the {freeze.file_count:,} files of volume {freeze.volume}"
    file = f"the busy file {freeze.file} ({size_text(freeze.size_bytes)})"
    if 2 * freeze.size_bytes > freeze.copied_bytes:
        return f"{duration}, to copy {file} of volume {freeze.volume}"
    return f"{duration}, to copy {size_text(freeze.copied_bytes)} of volume {freeze.volume}, such as {file}"


def remedy_text(freeze: LongFreeze | None) -> str:
    """Say how the backup can do without that freeze. A dump replaces all files of its volume."""
    if freeze and _is_due_to_count(freeze):
        return f"Give volume {freeze.volume} `while: running`, after moving any database out of it"
    return (
        "Give a database a volume of its own, and its service `x-skep.database` or `x-skep.dump`. "
        "Give a volume without a database `while: running`"
    )


def frequent_warnings(members: Sequence[Member], earlier: Iterable[StoredTransfer]) -> list[str]:
    """The warning of a plan with `every`, if the last estimate for these volumes was too long for a frequent backup."""
    ended = (stored for stored in earlier if stored.attempt and not stored.transfer.is_active)
    estimated = (stored.transfer for stored in ended if stored.transfer.long_freeze or not stored.outcome)
    last = max(estimated, key=lambda backup: backup.created_s, default=None)
    freeze = last.long_freeze if last else None
    if freeze is None or not any(member.volume == freeze.volume and member.while_ == "frozen" for member in members):
        return []
    saved = "only the dumps" if any(member.dumped_by for member in members) else "nothing"
    return [f"frequent backups are expected to save {saved}, because {cause_text(freeze)}. {remedy_text(freeze)}"]
