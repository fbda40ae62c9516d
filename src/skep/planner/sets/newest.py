"""The one rule that chooses a stack's data for a rebuild, and for the restore of a lost host.

Each database gets its newest saved state, and the other volumes come from the last whole set. For example, the set of
03:00 has a dump and the uploads, and the backup of 09:55 has only a dump. The database then gets 09:55, and the
uploads get 03:00. `ages.py` shows these very times as the loss.

The result is a *combined* backup: one `BackupSet` with the ID, time and images of its newest dump. Each of its parts
names the backup that it comes from. From there on, the restore is an ordinary one.
"""

from collections.abc import Collection, Iterator, Sequence
from dataclasses import replace

from skep.model.backup_sets import BackupRef, BackupSet
from skep.model.durations import time_text
from skep.model.errors import RefusedError
from skep.model.restic import Listing
from skep.model.sets import StackTransferRequest
from skep.model.shrunk_dumps import has_shrunk
from skep.model.sizes import size_text
from skep.planner.backups.reports import ID_SHOWN
from skep.planner.backups.retention import MANUAL_S
from skep.planner.explain.object_problems import listing as listed
from skep.planner.sets.choice import dumps_of, is_taken_by, passed_over, require_past, sets_of, unusable_text


def newest_data(listing: Listing, cluster: str, stack: str, at_s: float = 0.0) -> BackupSet | None:
    """The stack's newest data, up to `at_s` if given. That of an earlier Swarm counts only if this one has none."""
    in_time = [backup for backup in _usable(listing, cluster, stack) if is_taken_by(backup, at_s)]
    of_this_swarm = [backup for backup in in_time if backup.origin == listing.origin]
    candidates = of_this_swarm or in_time
    return data_up_to(listing, candidates[-1]) if candidates else None


def data_up_to(listing: Listing, last: BackupSet) -> BackupSet:
    """The data as it was saved when the backup `last` had ended. Without a whole set, it has only dumps.

    A rebuilt Swarm begins with the data of the lost one. So another Swarm's set is used until it has one of its own.
    """
    earlier = _before(listing, last)
    if not last.dumps_only:
        return replace(last, older=_older_choices(earlier))
    sets = [backup for backup in earlier if not backup.dumps_only]
    own_sets = [backup for backup in sets if backup.origin == last.origin]
    sources = (own_sets or sets)[-1:]
    origins = {last.origin, *(backup.origin for backup in sources)}
    since_s = sources[0].time_s if sources else 0.0
    sources += [dumps for dumps in earlier if dumps.dumps_only and dumps.time_s > since_s and dumps.origin in origins]
    # A later part takes the place of an earlier one, so a database never gets both its files and a dump.
    parts = {part.volume: replace(part, taken=backup.ref) for backup in (*sources, last) for part in backup.parts}
    older = _older_choices([backup for backup in earlier if backup.origin in origins])
    return replace(last, parts=tuple(parts.values()), dumps_only=not sets, older=older)


def data_for_lost_host(
    listing: Listing, cluster: str, request: StackTransferRequest, now_s: float
) -> tuple[BackupSet, list[str]] | None:
    """The data for the restore of a lost host, and its warnings. None leaves the refusal to `choice.chosen_set`.

    The ID of a whole set gives exactly that set. The ID of a dump gives the data up to that dump.
    """
    stack = request.source_stack or request.stack
    if request.set_id:
        named = _named(listing, stack, request.set_id)
        chosen = data_up_to(listing, named) if named else None
    else:
        chosen = newest_data(listing, cluster, stack, request.at_s)
    if chosen is None or (chosen.dumps_only and not request.selected):
        return None
    if request.set_id:
        warnings = [*newer_data_warnings(listing, chosen, is_rebuild=False), *_lost_files_warnings(listing, chosen)]
    else:
        if not request.at_s:
            require_past(listing, chosen, now_s)
        if refusal := lost_dump_refusal(listing, chosen, request.at_s, is_rebuild=False):
            raise RefusedError(refusal)
        warnings = passed_over(listing, chosen, request.at_s)
    return chosen, [*shrinkage_warnings(listing, chosen, is_rebuild=False), *warnings]


def _named(listing: Listing, stack: str, id: str) -> BackupSet | None:
    """The usable backup whose ID starts with `id`, if there is exactly one. It may be of another cluster."""
    clusters = {backup.cluster for backup in (*listing.sets, *listing.dumps)}
    usable = (backup for cluster in clusters for backup in _usable(listing, cluster, stack))
    named = [backup for backup in usable if backup.id.startswith(id)]
    return named[0] if len(named) == 1 else None


def _usable(listing: Listing, cluster: str, stack: str) -> list[BackupSet]:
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
    return [backup for backup in _usable(listing, last.cluster, last.stack) if backup.time_s < last.time_s]


def _older_choices(earlier: Sequence[BackupSet]) -> tuple[BackupRef, ...]:
    """The last of these backups, and then the last whole set if that is another."""
    sets = [backup for backup in earlier if not backup.dumps_only]
    return tuple(dict.fromkeys(backup.ref for backup in (*earlier[-1:], *sets[-1:])))


# --- Refusals. skep never goes back to older data by itself, so each of them names the option that does.


def lost_dump_refusal(listing: Listing, chosen: BackupSet, at_s: float, *, is_rebuild: bool) -> str:
    """The refusal of data that is older than a dump which a seal names, but which the repository has lost, or ""."""
    times_s = {part.volume: chosen.source_of(part).time_s for part in chosen.parts}
    for backup in reversed(sets_of(listing, chosen.cluster, chosen.stack)):
        lost = [part.volume for part in backup.parts if part.is_dump and part.volume in backup.missing]
        skipped = [volume for volume in lost if volume in times_s and times_s[volume] < backup.time_s]
        if skipped and backup.origin == chosen.origin and is_taken_by(backup, at_s):
            advice = older_advice(_older_choices(_before(listing, backup)), is_rebuild=is_rebuild)
            return f"the repository has lost the dump of {listed(skipped)} of {time_text(backup.time_s)}. {advice}"
    return ""


def older_advice(older: Sequence[BackupRef], *, is_rebuild: bool) -> str:
    """The sentences that offer the `older` choices of a backup, or "" if it has none."""
    subjects = ("For the backup before that", "For the last complete one")
    choices = zip(subjects, older, strict=False)
    return ". ".join(f"{subject}, {_choice_text(backup, is_rebuild=is_rebuild)}" for subject, backup in choices)


def other_images_advice(listing: Listing, chosen: BackupSet) -> str:
    """The sentence that offers a rebuild from the last backup with other images, or "" if there is none."""
    others = [backup for backup in _before(listing, chosen) if backup.images != chosen.images]
    return f"For the last backup with other images, {_choice_text(others[-1].ref, is_rebuild=True)}" if others else ""


def _choice_text(backup: BackupRef, *, is_rebuild: bool) -> str:
    """A rebuild has one `--at` for all stacks, and so takes no ID."""
    if is_rebuild:
        return f"add --at {time_text(backup.time_s)}"
    return f"use --at {backup.id[:ID_SHOWN]}, which is of {time_text(backup.time_s)}"


# --- Warnings


def two_times_warnings(chosen: BackupSet, filled: Collection[str]) -> Iterator[str]:
    """Give the time of each dump that is newer than the files, and the time of those, for the `filled` volumes."""
    parts = [part for part in chosen.parts if part.volume in filled]
    files = [part for part in parts if not part.is_dump]
    if not files:
        return
    whole = chosen.source_of(files[0])
    dumps = [
        f"{part.dumped_by} gets its dump of {time_text(chosen.source_of(part).time_s)}"
        for part in parts
        if chosen.source_of(part) != whole
    ]
    if dumps:
        yield (
            f"{', '.join(dumps)}, but the files of {listed([part.volume for part in files])} are of "
            f"{time_text(whole.time_s)}. So the newest rows may lack their files"
        )


def newer_data_warnings(listing: Listing, chosen: BackupSet, *, is_rebuild: bool) -> Iterator[str]:
    """Name the newest data if that is newer. An ID may come from an old alert, and a rebuild keeps its first choice."""
    newest = newest_data(listing, chosen.cluster, chosen.stack)
    if newest and newest.time_s > chosen.time_s:
        yield f"stack {chosen.stack} has newer data. For that, {_choice_text(newest.ref, is_rebuild=is_rebuild)}"


def _lost_files_warnings(listing: Listing, chosen: BackupSet) -> Iterator[str]:
    """Name the sets up to the chosen dump that are newer than its files, and cannot be restored."""
    for backup in sets_of(listing, chosen.cluster, chosen.stack):
        if chosen.oldest_s < backup.time_s <= chosen.time_s and not backup.is_whole:
            yield unusable_text(backup)


def shrinkage_warnings(listing: Listing, chosen: BackupSet, *, is_rebuild: bool) -> Iterator[str]:
    """Name the last larger dump of each database whose chosen dump has shrunk within a week.

    The dump just before it is not enough. With `every: 5m`, a dozen small dumps follow an accident within an hour.
    """
    recent = [backup for backup in _before(listing, chosen) if chosen.time_s - backup.time_s < MANUAL_S]
    earlier = [(backup, part) for backup in recent for part in backup.parts if part.is_dump]
    for new in (part for part in chosen.parts if part.is_dump):
        alike = ((backup, old) for backup, old in earlier if (old.volume, old.recipe) == (new.volume, new.recipe))
        if larger := [(backup, old) for backup, old in alike if has_shrunk(old.size_bytes, new.size_bytes)]:
            backup, old = larger[-1]
            yield (
                f"{new.dumped_by} may have lost data before its dump: that has {size_text(new.size_bytes)}, and an "
                f"earlier one has {size_text(old.size_bytes)}. For the earlier one, "
                f"{_choice_text(backup.ref, is_rebuild=is_rebuild)}"
            )
