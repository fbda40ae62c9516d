"""Chooses the set, one backup of a stack, that a restore or drill reads.

A set is *whole* if skep can read its seal and none of its parts is missing. Its *origin* is the ID of the Swarm that
took it: a rebuilt cluster keeps its name, and gets a new origin.
"""

from dataclasses import replace

from skep.model.errors import NotFoundError, RefusedError
from skep.model.formats.durations import time_text
from skep.model.formats.sizes import size_text
from skep.model.restic.backup_sets import BackupSet
from skep.model.restic.restic import Listing, Snapshot
from skep.planner.volume_backups.choices import CHOICES_SHOWN, choice_refusal
from skep.planner.volume_backups.clocks import future_refusal, is_future
from skep.planner.volume_backups.reports import ID_SHOWN, last_scheduled_notes


def sets_of(listing: Listing, cluster: str, stack: str) -> list[BackupSet]:
    """The stack's sets under this cluster's name, whole or not, oldest first."""
    return [backup for backup in listing.sets if (backup.cluster, backup.stack) == (cluster, stack)]


def dumps_of(listing: Listing, cluster: str, stack: str, at_s: float = 0.0) -> list[BackupSet]:
    """The stack's backups that have only dumps, up to `at_s` if given, oldest first."""
    own = (backup for backup in listing.dumps if (backup.cluster, backup.stack) == (cluster, stack))
    return [backup for backup in own if is_taken_by(backup, at_s)]


def last_backup_s(found: Listing, cluster: str, stack: str) -> float:
    """The wall time of the stack's newest set or dump in a listing, from any Swarm, or 0."""
    backups = (*sets_of(found, cluster, stack), *dumps_of(found, cluster, stack))
    return max((backup.time_s for backup in backups), default=0.0)


def newer_dump_notes(listing: Listing, chosen: BackupSet, at_s: float = 0.0) -> list[str]:
    """Name the last dump of each service, if it is newer than the chosen set, and the command that loads it."""
    newer = (dumps for dumps in dumps_of(listing, chosen.cluster, chosen.stack, at_s) if dumps.time_s > chosen.time_s)
    last_by_service = {service: dumps for dumps in newer for service in dumps.dumped_services}
    return [
        f"{chosen.stack}_{service} has a newer dump, of {time_text(dumps.time_s)}, without the files of that time. "
        f"To load it afterwards, run {command_for(replace(dumps, selected=(service,)))}"
        for service, dumps in last_by_service.items()
        if not chosen.selected or service in chosen.selected
    ]


def newest_set(listing: Listing, cluster: str, stack: str, at_s: float = 0.0) -> BackupSet | None:
    """The newest whole set, up to `at_s` if given. Those of an earlier Swarm count only if this one has none."""
    whole = [backup for backup in sets_of(listing, cluster, stack) if backup.is_whole and is_taken_by(backup, at_s)]
    of_this_swarm = [backup for backup in whole if backup.origin == listing.origin]
    candidates = of_this_swarm or whole
    return candidates[-1] if candidates else None


def chosen_set(
    listing: Listing, cluster: str, stack: str, repository: str, *, at_s: float = 0.0, id: str = ""
) -> BackupSet:
    """The whole set whose ID starts with `id`, or else `newest_set`. NotFoundError or RefusedError if there is none."""
    every = [backup for backup in listing.sets if backup.stack == stack]
    missing = f"repository {repository} has no backup {f'{id} ' if id else ''}of stack {stack}"
    if id:
        named = [backup for backup in every if backup.id.startswith(id)]
        if len(named) > 1:
            raise RefusedError(f"{len(named)} backups start with {id}. Give more of the ID")
        if not named:
            if dumps := [backup for backup in listing.dumps if backup.stack == stack and backup.id.startswith(id)]:
                raise RefusedError(_only_dumps(dumps[-1]))
            raise NotFoundError(f"{missing}: see `skep stack backups {stack}`")
        return _require_whole(named[0])
    own = sets_of(listing, cluster, stack)
    if in_time := [backup for backup in own if is_taken_by(backup, at_s)]:
        return _require_whole(newest_set(listing, cluster, stack, at_s) or in_time[-1])
    if dumps := dumps_of(listing, cluster, stack, at_s):
        until = f" up to {time_text(at_s)}" if at_s else ""
        lack = f"repository {repository} has no complete backup of stack {stack}{until}"
        raise NotFoundError(f"{lack}: {_only_dumps(dumps[-1])}")
    if own:
        raise NotFoundError(f"{missing} up to {time_text(at_s)}. The oldest is of {time_text(own[0].time_s)}")
    if foreign := [backup for backup in every if backup.is_whole]:
        way = f"For the newest of cluster {foreign[-1].cluster}, run {command_for(foreign[-1])}"
        raise NotFoundError(f"{missing} of cluster {cluster}. {way}")
    raise NotFoundError(missing)


def passed_over(listing: Listing, chosen: BackupSet, at_s: float = 0.0, *, is_rebuild: bool = False) -> list[str]:
    """Warnings for a set that was not chosen by its ID: newer broken ones, and the last of each earlier Swarm."""
    others = [backup for backup in sets_of(listing, chosen.cluster, chosen.stack) if is_taken_by(backup, at_s)]
    broken = [unusable_text(backup) for backup in others if backup.time_s > chosen.oldest_s and not backup.is_whole]
    if listing.unread:
        broken.append(f"{listing.unread_text}, so a newer backup may exist")
    last_by_origin = {backup.origin: backup for backup in others if backup.is_whole}
    used = {chosen.source_of(part).id for part in chosen.parts}
    return broken + [
        f"this skips the backups of stack {last.stack} from before cluster {last.cluster} was rebuilt, or from a "
        f"namesake. Their last is of {time_text(last.time_s)} and has {size_text(last.size_bytes)}, against "
        f"{size_text(chosen.size_bytes)}. To take it, run {command_for(last, is_rebuild=is_rebuild)}"
        for origin, last in last_by_origin.items()
        if origin not in (chosen.origin, listing.origin) and last.id not in used
    ]


def require_past(listing: Listing, newest: BackupSet, now_s: float) -> None:
    """Raise RefusedError if the newest set is from the future. Only a user can tell which clock is wrong."""
    if is_future(newest.time_s, now_s):
        own = (backup for backup in sets_of(listing, newest.cluster, newest.stack) if backup.origin == newest.origin)
        whole = [backup for backup in own if backup.is_whole]
        raise future_refusal(f"stack {newest.stack}", whole, now_s, f"skep stack backups {newest.stack}")


def refusal_without_at(listing: Listing, newest: BackupSet, now_s: float, *, is_lost: bool = False) -> RefusedError:
    """The refusal of a restore that may not take the newest set unasked. For a lost host, a dump is a choice too."""
    stack = newest.stack
    choices = [backup for backup in sets_of(listing, newest.cluster, stack) if backup.is_whole]
    dumps = []
    if is_lost and not newest.selected:
        choices += dumps_of(listing, newest.cluster, stack)
    elif not newest.selected:  # the sets of a selection include the dumps
        dumps = _dump_choices(listing, newest)
    own = (backup for backup in choices if backup.origin == newest.origin)
    download = f"To get one file back and replace nothing, run `skep stack download {stack} SERVICE:PATH TARGET`"
    return choice_refusal(f"stack {stack}", own, now_s, f"skep stack backups {stack}", [download, *dumps])


def _dump_choices(listing: Listing, newest: BackupSet) -> list[str]:
    """Offer the last backups that have only dumps and are newer than the newest set, the newest first."""
    newer = [dumps for dumps in dumps_of(listing, newest.cluster, newest.stack) if dumps.time_s > newest.time_s]
    shown = reversed(newer[-CHOICES_SHOWN:])
    return [f"For only the dumps of {time_text(dumps.time_s)}, run {command_for(dumps)}" for dumps in shown]


def for_drill(listing: Listing, last_set_id: str, now_s: float) -> Listing:
    """Leave the sets from the future out of a drill's listing, unless there are no others.

    A schedule cannot ask which clock is wrong. The set that skep has taken last is the newest whatever its date.
    """
    sets = tuple(backup for backup in listing.sets if backup.id == last_set_id or not is_future(backup.time_s, now_s))
    return replace(listing, sets=sets or listing.sets)


def unscheduled_notes(listing: Listing, newest: BackupSet) -> list[str]:
    """Name the last scheduled set if the newest is another."""
    own = (backup for backup in sets_of(listing, newest.cluster, newest.stack) if backup.origin == newest.origin)
    return last_scheduled_notes(newest, (backup for backup in own if backup.is_whole))


def is_taken_by(backup: BackupSet | Snapshot, at_s: float) -> bool:
    """Whether it was taken up to the wall time `at_s`, or that is 0. Users give whole seconds, so fractions are cut."""
    return not at_s or int(backup.time_s) <= at_s


def _require_whole(backup: BackupSet) -> BackupSet:
    if not backup.is_whole:
        raise RefusedError(unusable_text(backup))
    return backup


def unusable_text(backup: BackupSet) -> str:
    """Say why a set that is not whole cannot be restored."""
    return f"the backup of stack {backup.stack} of {time_text(backup.time_s)} cannot be restored: {backup.fault}"


def _only_dumps(backup: BackupSet) -> str:
    return f"backup {backup.id[:ID_SHOWN]} has only dumps. To restore those, run {command_for(backup)}"


def command_for(backup: BackupSet, *, is_rebuild: bool = False) -> str:
    """The command that restores this very backup, in backticks."""
    if is_rebuild:
        return f"`skep install --restore --at {time_text(backup.time_s)}`"
    return f"`{backup.restore_command(backup.id[:ID_SHOWN])}`"
