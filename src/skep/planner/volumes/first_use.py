"""Keeps a service from starting on an empty volume whose data is in a repository, as after the loss of a Swarm.

A repository that cannot be read may have the data too, so the service also waits for that.
`controller/volume_backups/searches.py` looks into the repository.
"""

from collections.abc import Sequence
from dataclasses import dataclass

from skep.model import suggest
from skep.model.docker.engine import Node
from skep.model.formats.durations import time_text
from skep.model.restic.backup_sets import BackupSet
from skep.model.restic.restic import Cause, JobFailure, Listing, Snapshot, SnapshotKind
from skep.model.volume_backups.transfers import BackupSearch, StoredTransfers
from skep.planner.volumes.pins import ServicePins, waiting


@dataclass(frozen=True, slots=True)
class NewVolume:
    """A volume that no node is known to have, and that would begin on `node`. `origin` is the ID of its Swarm."""

    cluster: str
    volume: str
    repository: str
    node: Node
    origin: str


def search_of(new: NewVolume, outcome: Listing | JobFailure) -> BackupSearch:
    """The volume's result in a listing of the whole repository. One that does not exist yet has no backups."""
    if isinstance(outcome, JobFailure):
        error = "" if outcome.cause is Cause.NO_REPOSITORY else outcome.message
        return BackupSearch(new.origin, new.repository, error=error)
    of_volume = (found for found in outcome.snapshots if found.volume == new.volume)
    own = [found for found in of_volume if found.cluster == new.cluster and not found.old_node]
    usable = [found for found in own if found.kind is not SnapshotKind.DRAFT]
    # A restore takes replaced data only by its ID, so such a snapshot must not decide on the advised command.
    restorable = (found for found in usable if found.kind is not SnapshotKind.REPLACED)
    backups = [(found.time_s, found.part_of.stack if found.part_of else "") for found in restorable]
    unreadable = (backup for backup in outcome.sets if not backup.is_readable)
    of_stacks = (backup for backup in (*unreadable, *outcome.dumps) if backup.cluster == new.cluster)
    backups += ((backup.time_s, backup.stack) for backup in of_stacks if _may_have(backup, new.volume, own))
    time_s, stack = max(backups, default=(max((found.time_s for found in usable), default=0.0), ""))
    error = outcome.unread_text if outcome.unread and not time_s else ""
    return BackupSearch(new.origin, new.repository, time_s, error, stack)


def _may_have(backup: BackupSet, volume: str, snapshots: Sequence[Snapshot]) -> bool:
    """Whether a set may have the volume with these snapshots. One that a later skep has sealed shows no parts."""
    if backup.is_readable:
        return any(part.volume == volume for part in backup.parts)
    return volume.startswith(f"{backup.stack}_") or any(found.part_of == backup.name for found in snapshots)


def known_search(new: NewVolume, document: StoredTransfers) -> BackupSearch | None:
    """The stored result, unless it is about another Swarm or repository."""
    search = document.search
    return search if search and search.origin == new.origin and search.repository in ("", new.repository) else None


def needs_search(known: BackupSearch | None) -> bool:
    """Whether the repository has yet to tell if it has backups of a volume."""
    return known is None or bool(known.error)


def held_pins(new: NewVolume, search: BackupSearch | None, kept: tuple[str, ...]) -> ServicePins:
    """The pins of a service that waits for the search, for its repository, or for a user's answer to the result."""
    volume = new.volume
    node = new.node.name
    if search is None:
        return ServicePins(kept, hold=f"looking for backups of the new volume {volume} in repository {new.repository}")
    start = "start all its new volumes empty" if kept[1:] else "start empty"
    if search.error:
        keep = "Fix the repository: skep tries again by itself"
    elif search.stack:
        keep = f"Restore its stack with `{suggest.restore_stack(search.stack, wait=True)}`"
    else:
        keep = f"Restore it with `{suggest.restore_volume(volume, repository=new.repository, node=node, wait=True)}`"
    trouble = waiting(
        empty_start(new, search),
        f"{keep}. Or {start}, which deletes nothing: `skep volume pin {volume} {node} --force`. "
        "Then repeat a deploy that has failed.",
    )
    return ServicePins(kept, trouble=trouble, hold=trouble.cause)


def empty_start(new: NewVolume, search: BackupSearch) -> str:
    """Say that a search has found snapshots, or has failed."""
    if search.error:
        return f"volume {new.volume} would start empty, and skep cannot tell whether it has backups: {search.error}"
    newest = time_text(search.snapshot_s)
    return f"volume {new.volume} would start empty, but repository {new.repository} has its data of {newest}"
