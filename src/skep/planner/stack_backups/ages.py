"""Works out how much data a stack would lose with its hosts, from the ages of its last backups.

Users take an age as a promise, so it must never be too small:

- It counts from the start of a backup. One that ran from 03:00 to 03:40 may lack a row of 03:01, so at 04:00 it is an
  hour old.
- Of several volumes, the one with the oldest backup decides. Dumps and files each have their own age, because frequent
  backups may save only the dumps.
- Data without any backup has no age. It is listed as `unsaved`.
"""

from collections.abc import Collection, Iterable, Mapping, Sequence
from dataclasses import replace

from skep.model.stack_backups.stack_transfers import StackTransferRecord
from skep.model.unsaved import Find, FindState
from skep.model.views.volume_views import BackupAge, StackBackupAges
from skep.planner.volume_backups.clocks import age_s
from skep.planner.volume_backups.members import Exclusion, Membership

_NEVER_SAVED = (Exclusion.BIND, Exclusion.DRIVER, Exclusion.SCATTERED, Exclusion.TEMPLATE)


def saved_times_s(record: StackTransferRecord, cluster: str) -> dict[str, float]:
    """By volume, the start of the stack's last backup that has its files or its dump."""
    good = record.last_good
    of_set = {part.volume: good.set_s for part in good.parts} if good and good.cluster == cluster else {}
    return of_set | {dump.volume: dump.set_s for dump in record.newer_dumps if dump.cluster == cluster}


def backup_ages(
    stack: str,
    data: Membership,
    on_nodes: Collection[str],
    of_stack: Mapping[str, float],
    of_volumes: Mapping[str, float],
    now_s: float,
) -> StackBackupAges | None:
    """The ages of a stack's backups, or None if it keeps no data on its hosts.

    `of_stack` has its `saved_times_s`, and `of_volumes` the same for the backups of single volumes. A member goes by
    the former, since the restore of its stack takes it back that far. `on_nodes` comes from `data_on_nodes`.
    """
    members = [member.volume for member in data.members]
    singles = [mount.source for mount in data.outside if mount.reason is Exclusion.OWN_POLICY]
    others = [mount.source for mount in data.outside if mount.reason in _NEVER_SAVED and mount.source in on_nodes]
    if not (members or singles or others):
        return None
    times_s = {volume: of_volumes[volume] for volume in (*members, *singles) if volume in of_volumes}
    times_s |= {volume: of_stack[volume] for volume in members if volume in of_stack}
    dumped = {member.volume for member in data.members if member.dumped_by}
    return StackBackupAges(
        stack,
        dump=_oldest([time_s for volume, time_s in times_s.items() if volume in dumped], now_s),
        files=_oldest([time_s for volume, time_s in times_s.items() if volume not in dumped], now_s),
        unsaved=tuple(sorted({*members, *singles, *others}.difference(times_s))),
    )


def with_unsaved_data(ages: Iterable[StackBackupAges], finds: Iterable[Find]) -> list[StackBackupAges]:
    """The ages in the order of their stacks, with the data outside volumes among the data that has no backup."""
    by_stack = {of_stack.stack: of_stack for of_stack in ages}
    for find in finds:
        is_there = find.state is FindState.RUNNING or (find.state is FindState.KEPT and not find.is_given_up)
        if is_there and (stack := find.stack):
            known = by_stack.get(stack, StackBackupAges(stack))
            places = (f"{find.service}:{path}" for path in find.places)
            by_stack[stack] = replace(known, unsaved=tuple(sorted({*known.unsaved, *places})))
    return [by_stack[stack] for stack in sorted(by_stack)]


def _oldest(times_s: Sequence[float], now_s: float) -> BackupAge | None:
    """The age of the oldest backup. One from the future may be the oldest, so it comes first."""
    ages = (BackupAge(time_s, age_s(time_s, now_s)) for time_s in times_s)
    return min(ages, key=lambda age: (age.age_s is not None, age.time_s), default=None)
