"""The one rule that chooses a stack's data for a rebuild, and for the restore of a lost host.

Each database gets its newest saved state, and the other volumes come from the last whole set. For example, the set of
03:00 has a dump and the uploads, and the backup of 09:55 has only a dump. The database then gets 09:55, and the
uploads get 03:00. `ages.py` shows these very times as the loss.

The result is a *combined* backup: one `BackupSet` with the ID, time and images of its newest dump. Each of its parts
names the backup that it comes from. From there on, the restore is an ordinary one. `lost_hosts.py` applies the rule to
a user's request, and `planner/installation/rebuild.py` to a rebuild.
"""

from collections.abc import Collection, Iterator, Sequence
from dataclasses import replace

from skep.model.formats.durations import time_text
from skep.model.formats.sizes import size_text
from skep.model.restic.backup_sets import BackupRef, BackupSet
from skep.model.restic.restic import Listing
from skep.model.stack_backups.shrunk_dumps import has_shrunk
from skep.planner.explain.object_problems import listing as listed
from skep.planner.stack_backups.choice import dumps_of, is_taken_by, sets_of
from skep.planner.volume_backups.reports import ID_SHOWN
from skep.planner.volume_backups.retention import MANUAL_S

ALL_STACKS = "--at applies to all stacks that are not back yet"


def newest_data(listing: Listing, cluster: str, stack: str, at_s: float = 0.0) -> BackupSet | None:
    """The stack's newest data, up to `at_s` if given. That of an earlier Swarm counts only if this one has none."""
    in_time = [backup for backup in usable_backups(listing, cluster, stack) if is_taken_by(backup, at_s)]
    of_this_swarm = [backup for backup in in_time if backup.origin == listing.origin]
    candidates = of_this_swarm or in_time
    return data_up_to(listing, candidates[-1]) if candidates else None


def data_up_to(listing: Listing, last: BackupSet) -> BackupSet:
    """The data as it was saved when the usable backup `last` had ended. Without a whole set, it has only dumps.

    A rebuilt Swarm begins with the data of the lost one. So another Swarm's set is used until it has one of its own.
    """
    older = older_choices(listing, last)
    if not last.dumps_only:
        return replace(last, older=older)
    earlier = _before(listing, last)
    sets = [backup for backup in earlier if not backup.dumps_only]
    own_sets = [backup for backup in sets if backup.origin == last.origin]
    sources = (own_sets or sets)[-1:]
    origins = {last.origin, *(backup.origin for backup in sources)}
    since_s = sources[0].time_s if sources else 0.0
    sources += [dumps for dumps in earlier if dumps.dumps_only and dumps.time_s > since_s and dumps.origin in origins]
    # A later part takes the place of an earlier one, so a database never gets both its files and a dump.
    parts = {part.volume: replace(part, taken=backup.ref) for backup in (*sources, last) for part in backup.parts}
    return replace(last, parts=tuple(parts.values()), dumps_only=not sets, older=older)


def usable_backups(listing: Listing, cluster: str, stack: str) -> list[BackupSet]:
    """The whole sets and the other backups' dumps, oldest first. A set that has lost its files still has its dumps."""
    found = dumps_of(listing, cluster, stack)
    for backup in sets_of(listing, cluster, stack):
        dumps = tuple(part for part in backup.parts if part.is_dump and part.volume not in backup.missing)
        if backup.is_whole:
            found.append(backup)
        elif dumps:
            found.append(replace(backup, parts=dumps, missing=(), dumps_only=True))
    return sorted(found, key=lambda backup: backup.time_s)


def _before(listing: Listing, last: BackupSet) -> list[BackupSet]:
    return [backup for backup in usable_backups(listing, last.cluster, last.stack) if backup.time_s < last.time_s]


# --- Older choices. skep never goes back to older data by itself, so each refusal names the option that does.


def choices_before(listing: Listing, last: BackupSet) -> list[BackupSet]:
    """The backups to offer in place of `last`, oldest first.

    A dump from before the first whole set would come without any files. Another Swarm's backup may be a rehearsal's.
    """
    earlier = _before(listing, last)
    if any(backup.is_whole for backup in sets_of(listing, last.cluster, last.stack)):
        first_s = min((backup.time_s for backup in earlier if not backup.dumps_only), default=last.time_s)
        earlier = [backup for backup in earlier if backup.time_s >= first_s]
    return [backup for backup in earlier if backup.origin == last.origin] or earlier


def older_choices(listing: Listing, last: BackupSet) -> tuple[BackupRef, ...]:
    """The backup before `last`, and then the last whole set if that is another."""
    earlier = choices_before(listing, last)
    sets = [backup for backup in earlier if not backup.dumps_only]
    return tuple(dict.fromkeys(backup.ref for backup in (*earlier[-1:], *sets[-1:])))


def older_advice(older: Sequence[BackupRef], *, is_rebuild: bool) -> str:
    """The sentences that offer these `older_choices`, or "" if there are none."""
    subjects = ("To take the previous backup instead", "For the last complete one")
    choices = zip(subjects, older, strict=False)
    sentences = [f"{subject}, {choice_text(backup, is_rebuild=is_rebuild)}" for subject, backup in choices]
    return ". ".join([*sentences, ALL_STACKS] if sentences and is_rebuild else sentences)


def other_images_advice(listing: Listing, chosen: BackupSet, lacking: Collection[str] = ()) -> str:
    """Offer a rebuild from the last backup with other images, and with none of those `lacking`. "" if there is none."""
    for backup in reversed(choices_before(listing, chosen)):
        if backup.images != chosen.images and {*lacking}.isdisjoint(backup.images.values()):
            return f"For the last backup with other images, {choice_text(backup.ref, is_rebuild=True)}. {ALL_STACKS}"
    return ""


def choice_text(backup: BackupRef, *, is_rebuild: bool) -> str:
    """The end of a sentence that offers a backup. A rebuild has one `--at` for all stacks, and so takes no ID."""
    if is_rebuild:
        return f"add --at {time_text(backup.time_s)}"
    return f"use --at {backup.id[:ID_SHOWN]}, which is of {time_text(backup.time_s)}"


def lost_dump_refusal(listing: Listing, chosen: BackupSet, at_s: float, *, is_rebuild: bool) -> str:
    """The refusal of data that is older than a dump which a seal names, but which the repository has lost, or ""."""
    times_s = {part.volume: chosen.source_of(part).time_s for part in chosen.parts}
    for backup in reversed(sets_of(listing, chosen.cluster, chosen.stack)):
        lost = [part.volume for part in backup.parts if part.is_dump and part.volume in backup.missing]
        skipped = [volume for volume in lost if volume in times_s and times_s[volume] < backup.time_s]
        if skipped and backup.origin == chosen.origin and is_taken_by(backup, at_s):
            advice = older_advice(older_choices(listing, backup), is_rebuild=is_rebuild)
            return f"the repository has lost the dump of {listed(skipped)} of {time_text(backup.time_s)}. {advice}"
    return ""


# --- Warnings


def two_times_warnings(chosen: BackupSet, filled: Collection[str]) -> Iterator[str]:
    """Give the times of the `filled` volumes, if these come from several backups."""
    parts = [part for part in chosen.parts if part.volume in filled]
    if len({*map(chosen.source_of, parts)}) < 2:
        return
    dumps = ", ".join(
        f"the dump of {part.dumped_by} is of {time_text(chosen.source_of(part).time_s)}"
        for part in parts
        if part.is_dump
    )
    if files := [part for part in parts if not part.is_dump]:
        yield (
            f"{dumps}, but the files of {listed([part.volume for part in files])} are of "
            f"{time_text(chosen.source_of(files[0]).time_s)}. So the newest rows may lack their files"
        )
    else:
        yield f"{dumps}. So the databases may not match"


def newer_data_warnings(listing: Listing, chosen: BackupSet, *, is_rebuild: bool) -> Iterator[str]:
    """Name the newest data if that is newer. An ID may come from an old alert, and `--at` may be for another stack."""
    newest = newest_data(listing, chosen.cluster, chosen.stack)
    if newest and newest.time_s > chosen.time_s:
        yield f"stack {chosen.stack} has newer data. For that, {choice_text(newest.ref, is_rebuild=is_rebuild)}"


def shrinkage_warnings(
    listing: Listing, chosen: BackupSet, filled: Collection[str], *, is_rebuild: bool
) -> Iterator[str]:
    """Name the last larger dump of each of the `filled` volumes whose chosen dump has shrunk within a week.

    The dump just before it is not enough. With `every: 5m`, a dozen small dumps follow an accident within an hour.
    """
    recent = [backup for backup in _before(listing, chosen) if chosen.time_s - backup.time_s < MANUAL_S]
    earlier = [(backup, part) for backup in recent for part in backup.parts if part.is_dump]
    for new in (part for part in chosen.parts if part.is_dump and part.volume in filled):
        alike = ((backup, old) for backup, old in earlier if (old.volume, old.recipe) == (new.volume, new.recipe))
        if larger := [(backup, old) for backup, old in alike if has_shrunk(old.size_bytes, new.size_bytes)]:
            backup, old = larger[-1]
            warning = (
                f"{new.dumped_by} may have lost data before its dump: that has {size_text(new.size_bytes)}, and an "
                f"earlier one has {size_text(old.size_bytes)}. For the earlier one, "
                f"{choice_text(backup.ref, is_rebuild=is_rebuild)}"
            )
            yield f"{warning}. {ALL_STACKS}" if is_rebuild else warning
