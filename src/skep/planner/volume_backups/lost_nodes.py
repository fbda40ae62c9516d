"""The advice for volumes whose node is gone: the ages of their backups, and the commands that restore them.

A *set* is a complete backup of a stack. Later backups may have saved only its dumps. The command then names the newest
dump, and its restore adds the files of the set: see `planner/stack_backups/newest.py`.

If the stack has volumes that are not lost, the command names the services of the lost ones. So the others keep their
newer writes.

Each command names its backup: once the stack runs again, the newest one is a copy of the restored data.
"""

from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass, replace

from skep.model import suggest
from skep.model.formats.durations import age_limit_text
from skep.model.spec import WorkloadSpec
from skep.model.stack_backups.stack_transfers import SavedDump, StackTransfer
from skep.model.state import VolumeTrouble
from skep.model.views.overview import ProblemView
from skep.model.volume_backups.transfers import Transfer, TransferKind, TransferState
from skep.model.volumes.volumes import kept_volumes
from skep.planner.explain.object_problems import NAMES_SHOWN, listing
from skep.planner.volume_backups.clocks import age_s
from skep.planner.volume_backups.members import services_of
from skep.planner.volume_backups.reports import ID_SHOWN

BRING_BACK = "Bring the node back if you can."


@dataclass(frozen=True, slots=True)
class ClusterBackups:
    """A cluster's last good backup by volume, its newer dumps, and the volumes that are being restored.

    `specs` are its workloads with mounts.
    """

    good: Mapping[str, Transfer]
    newer_dumps: Sequence[SavedDump]
    restoring: Collection[str]
    specs: Sequence[WorkloadSpec] = ()


def advised_node(
    problem: ProblemView,
    volumes: Sequence[str],
    waiting: Sequence[VolumeTrouble],
    backups: ClusterBackups,
    now_s: float,
) -> ProblemView:
    """The problem of a node that is down, with the advice for its `volumes`.

    If another node can take its waiting services, the replacement of a host is advised only after their restore.
    """
    own = [trouble for trouble in waiting if not {*trouble.stranded}.isdisjoint(volumes)]
    if problem.reason == "HostDown" and own and all(trouble.spare_node for trouble in own):
        is_untouched = {*volumes}.isdisjoint(backups.restoring)
        problem = replace(problem, advice=f"{BRING_BACK} Nothing is lost then." if is_untouched else BRING_BACK)
    return _advised(problem, volumes, waiting, backups, now_s, _unsaved(own, backups))


def advised_wait(
    problem: ProblemView,
    trouble: VolumeTrouble,
    waiting: Sequence[VolumeTrouble],
    backups: ClusterBackups,
    now_s: float,
) -> ProblemView:
    """The problem of a waiting service. Its advice covers its whole stack, for which it may be shown alone."""
    mates = [trouble, *(other for other in waiting if trouble.stack and other.stack == trouble.stack)]
    volumes = [*dict.fromkeys(volume for mate in mates for volume in mate.stranded)]
    return _advised(problem, volumes, [trouble, *waiting], backups, now_s, [trouble, *_unsaved(mates, backups)])


def _unsaved(waiting: Sequence[VolumeTrouble], backups: ClusterBackups) -> list[VolumeTrouble]:
    """The waits that no restore would end."""
    saved = {*backups.good, *(dump.volume for dump in backups.newer_dumps)}
    return [trouble for trouble in waiting if not saved.issuperset(trouble.stranded)]


def _advised(
    problem: ProblemView,
    volumes: Sequence[str],
    waiting: Sequence[VolumeTrouble],
    backups: ClusterBackups,
    now_s: float,
    last_resorts: Sequence[VolumeTrouble],
) -> ProblemView:
    """Add the restores and the last resorts. A running restore is not advised again."""
    left = [volume for volume in volumes if volume not in backups.restoring]
    if running := [volume for volume in volumes if volume in backups.restoring]:
        wait = f"Wait for the restore of {listing(running)}."
        problem = replace(problem, advice=f"{wait} {problem.advice}".strip() if left else wait)
    problem = with_backups(problem, left, backups.good, now_s, waiting, backups.newer_dumps, backups.specs)
    ways = dict.fromkeys(trouble.last_resort for trouble in last_resorts if {*trouble.stranded}.isdisjoint(running))
    return replace(problem, advice=" ".join([problem.advice, *ways]).strip())


def part_backups(backup: StackTransfer) -> list[Transfer]:
    """Present a stack's last good backup as a backup of each of its volumes. Their `snapshot` is the ID of its set."""
    bare = Transfer(backup.id, TransferKind.BACKUP, "", backup.cluster, backup.repository, TransferState.SUCCEEDED)
    timed = replace(bare, stack=backup.stack, snapshot=backup.set_id, created_s=backup.set_s, ended_s=backup.ended_s)
    return [replace(timed, volume=part.volume, source_id=part.node_id) for part in backup.parts]


def with_backups(
    problem: ProblemView,
    volumes: Sequence[str],
    good: Mapping[str, Transfer],
    now_s: float,
    waiting: Sequence[VolumeTrouble] = (),
    newer_dumps: Sequence[SavedDump] = (),
    specs: Sequence[WorkloadSpec] = (),
) -> ProblemView:
    """Add to the advice how old the last backups of these volumes are, and how to restore them.

    `waiting` are the troubles of the services that wait for such volumes, and know a node for them.
    """
    complete = [volume for volume in volumes if volume in good]
    dumps = [dump for dump in newer_dumps if dump.volume in volumes and _is_newest(dump, good)]
    times_s = {volume: good[volume].created_s for volume in complete}
    times_s |= {dump.volume: dump.set_s for dump in dumps}
    sentences = [problem.advice] if problem.advice else []
    if times_s:
        joining = [dump for dump in dumps if any(_joins(dump, good[volume]) for volume in complete)]
        apart = [dump for dump in dumps if dump not in joining]
        unplaced = [dump for dump in apart if dump.volume not in good]
        newest = {volume: _up_to(joining, good[volume]) for volume in complete}
        first = restore_commands(volumes, newest, waiting, specs)
        first += _load_commands(unplaced, waiting, needs_node=True)
        sentences.append(_ages_sentence(times_s, now_s))
        sentences.append(f"To restore elsewhere, and lose newer writes: {_quoted(first)}.")
        if later := _load_commands([dump for dump in apart if dump not in unplaced], waiting, needs_node=False):
            sentences.append(f"Then load the newer dump at once: {_quoted(later)}.")
        if any(not trouble.spare_node for trouble in waiting if {*trouble.stranded}.intersection(times_s)):
            sentences.append("No other node fits its services yet: add one, or change their constraints.")
    if unsaved := [volume for volume in volumes if volume not in times_s]:
        sentences.append(f"skep knows of no backup of {listing(unsaved)}.")
    return replace(problem, advice=" ".join(sentences))


def _is_newest(dump: SavedDump, good: Mapping[str, Transfer]) -> bool:
    """Whether a dump has newer data than the last good backup of its volume."""
    backup = good.get(dump.volume)
    return backup is None or backup.stack == dump.stack or backup.created_s < dump.set_s


def _joins(dump: SavedDump, backup: Transfer) -> bool:
    """Whether one restore can read both. A backup by hand may have gone to another repository than the dump."""
    return (dump.stack, dump.repository) == (backup.stack, backup.repository)


def _up_to(dumps: Sequence[SavedDump], backup: Transfer) -> Transfer:
    """The backup under the ID of the newest dump that joins it, if any."""
    newest = max((dump for dump in dumps if _joins(dump, backup)), key=lambda dump: dump.set_s, default=None)
    return replace(backup, snapshot=newest.set_id) if newest else backup


def _age_words(time_s: float, now_s: float) -> str:
    seconds = age_s(time_s, now_s)
    return "dated in the future" if seconds is None else f"{age_limit_text(seconds)} old"


def _ages_sentence(times_s: Mapping[str, float], now_s: float) -> str:
    volumes: dict[str, list[str]] = {}
    for volume, time_s in times_s.items():
        volumes.setdefault(_age_words(time_s, now_s), []).append(volume)
    ages = [f"{listing(names)} is {age}" for age, names in volumes.items()]
    more = "; see `skep volume ls` for the others" if len(ages) > NAMES_SHOWN else ""
    return f"The last backup of {', of '.join(ages[:NAMES_SHOWN])}{more}."


# --- Commands


def restore_commands(
    lost: Sequence[str],
    good: Mapping[str, Transfer],
    waiting: Sequence[VolumeTrouble],
    specs: Sequence[WorkloadSpec] = (),
) -> list[str]:
    """The commands that restore the `good` backups of the lost volumes elsewhere.

    A set's volumes get one command for their stack, which comes first and alone can load a dump. The other volumes
    of a service follow its first.
    """
    commands: dict[str | tuple[str, ...], str] = {}
    for volume in sorted((volume for volume in lost if volume in good), key=lambda volume: not good[volume].stack):
        backup = good[volume]
        trouble = _trouble_of(volume, backup.stack, waiting)
        node = _spare_node(trouble)
        options = _options(backup.repository, backup.snapshot, node)
        if not backup.stack:
            restore = suggest.restore_volume(volume)
            commands.setdefault(trouble.stranded if trouble else (volume,), f"{restore} {options}")
            continue
        services = services_of((trouble and trouble.stack) or backup.stack, specs)
        has_others = any(not {*kept_volumes(spec)} <= {*lost} for spec in services.values())
        in_set = [other for other in lost if other in good and good[other].stack == backup.stack]
        writers = _writers(services, in_set, lost) if has_others else {}
        if has_others and not any(volume in written for written in writers.values()):
            commands[(volume,)] = suggest.restore_volume(volume, repository=backup.repository, node=node, wait=True)
        else:
            restore = _stack_command(backup.stack, trouble, [*writers])
            commands.setdefault(restore, f"{restore} {options}")
    return [*commands.values()]


def _writers(
    services: Mapping[str, WorkloadSpec], volumes: Collection[str], lost: Collection[str]
) -> dict[str, set[str]]:
    """The services that write any of these volumes, and only lost ones. Each has the volumes that it writes."""
    written = {name: {*kept_volumes(spec, written=True)} for name, spec in services.items()}
    return {name: own for name, own in written.items() if own <= {*lost} and not own.isdisjoint(volumes)}


def _load_commands(dumps: Sequence[SavedDump], waiting: Sequence[VolumeTrouble], *, needs_node: bool) -> list[str]:
    """A command for each backup among these dumps. It `needs_node` unless an earlier one has placed its volumes."""
    commands = []
    for set_id, dump in {dump.set_id: dump for dump in dumps}.items():
        services = [other.service for other in dumps if other.set_id == set_id]
        trouble = _trouble_of(dump.volume, dump.stack, waiting)
        options = _options(dump.repository, set_id, _spare_node(trouble) if needs_node else "")
        commands.append(f"{_stack_command(dump.stack, trouble, services)} {options}")
    return commands


def _trouble_of(volume: str, stack: str, waiting: Sequence[VolumeTrouble]) -> VolumeTrouble | None:
    users = [trouble for trouble in waiting if volume in trouble.stranded]
    owners = [user for user in users if user.stack == stack]  # another stack may only share the volume
    return next(iter(owners or users), None)


def _spare_node(trouble: VolumeTrouble | None) -> str:
    return (trouble and trouble.spare_node) or "NODE"


def _stack_command(source: str, trouble: VolumeTrouble | None, services: Sequence[str] = ()) -> str:
    stack = (trouble and trouble.stack) or source  # they differ after a rename
    return suggest.restore_stack(stack, services, source_stack="" if stack == source else source)


def _options(repository: str, backup_id: str, node: str) -> str:
    node_option = f" --node {node}" if node else ""
    return f"--from {repository}{node_option} --at {backup_id[:ID_SHOWN]} --wait"


def _quoted(commands: Sequence[str]) -> str:
    return " and ".join(f"`{command}`" for command in commands)
