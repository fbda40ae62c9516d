"""Explains a freeze that would take too long, and how to shorten it."""

import math
from collections.abc import Iterable, Sequence

from skep.model.formats.durations import duration_text
from skep.model.formats.sizes import size_text
from skep.model.volume_backups.freezes import LongFreeze, staging_max_s
from skep.model.volume_backups.transfers import StoredTransfer
from skep.planner.volume_backups.members import Member

# A host copies about so many bytes in the time in which it links a file, creates a folder, or creates a file's copy.
# These follow from the speeds in `system/ssh/freeze.sh`.
BYTES_PER_LINK = 2048
BYTES_PER_FOLDER = 11_400
BYTES_PER_COPY = 20_480


def is_too_long(freeze: LongFreeze, *, is_frequent: bool) -> bool:
    """Whether a host refuses this freeze."""
    return freeze.seconds > staging_max_s(is_frequent=is_frequent)


def _costliest_count(freeze: LongFreeze) -> str:
    """Name the files or folders whose number costs the most, or return "" if the copied data costs more than all."""
    costs = {
        f"for the {freeze.file_count:,} files": freeze.file_count * BYTES_PER_LINK,
        f"for the {freeze.folder_count:,} folders": freeze.folder_count * BYTES_PER_FOLDER,
        f"to copy {freeze.copied_count:,} files": freeze.copied_count * BYTES_PER_COPY,
    }
    return max(costs, key=costs.__getitem__) if sum(costs.values()) > freeze.copied_bytes else ""


def cause_text(freeze: LongFreeze) -> str:
    """Say how long the freeze would take, and its main cause."""
    duration = f"a freeze would take about {duration_text(math.ceil(freeze.seconds))}"
    if count := _costliest_count(freeze):
        return f"{duration}, {count} of volume {freeze.volume}"
    file = f"the busy file {freeze.file} ({size_text(freeze.size_bytes)})"
    if 2 * freeze.size_bytes > freeze.copied_bytes:
        return f"{duration}, to copy {file} of volume {freeze.volume}"
    example = f", such as {file}" if freeze.file else ""
    return f"{duration}, to copy {size_text(freeze.copied_bytes)} of volume {freeze.volume}{example}"


def remedy_text(freeze: LongFreeze | None) -> str:
    """Say how the backup can do without that freeze. A dump replaces all files of its volume."""
    if freeze and _costliest_count(freeze):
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
