"""Words the second plan of a rebuild: the backups that `rebuild.py` has chosen, and those that stay behind."""

from collections.abc import Collection, Iterator

from skep.model.builds.builds import readable
from skep.model.databases.databases import KNOWN_RECIPES
from skep.model.databases.servers.record import ALL_ACCOUNTS
from skep.model.docker.images import is_of_tag
from skep.model.formats.durations import age_text, time_text
from skep.model.formats.sizes import size_text
from skep.model.installation.rebuild import Fill
from skep.model.restic.backup_sets import BackupSet
from skep.model.restic.restic import SnapshotKind
from skep.planner.installation.rebuild import RebuildFacts, time_of, volume_snapshots
from skep.planner.stack_backups import newest
from skep.planner.stack_backups.choice import is_taken_by, passed_over
from skep.planner.volume_backups.members import services_of
from skep.planner.volume_backups.reports import ID_SHOWN


def fill_lines(fill: Fill, findings: RebuildFacts) -> Iterator[str]:
    """Each backup that the fill reads, with its age, and a line for each of its volumes. The newest comes first."""
    names = {node.id: node.name for node in findings.nodes}
    backup = fill.backup
    if backup is None:
        yield _heading(fill, "snapshot", fill.id, fill.time_s, findings.now_s)
        yield from (f"  {volume}: to node {names[id]}" for volume, id in fill.nodes.items())
        return
    parts = [part for part in backup.parts if part.volume in fill.nodes]
    for source in sorted({*map(backup.source_of, parts)}, key=lambda source: -source.time_s):
        yield _heading(fill, "backup", source.id, source.time_s, findings.now_s)
        for part in (part for part in parts if backup.source_of(part) == source):
            what = f"{'dump' if part.is_dump else 'files'}, {size_text(part.size_bytes)}, from {part.node}"
            yield f"  {part.volume} ({what}): to node {names[fill.nodes[part.volume]]}"


def _heading(fill: Fill, noun: str, id: str, time_s: float, now_s: float) -> str:
    age = age_text(max(0.0, now_s - time_s))
    backup = f"{noun} {id[:ID_SHOWN]} of {time_text(time_s)}"
    return f"stack/{fill.stack}: {backup}, {age} old, from repository {fill.repository}"


def fill_warnings(fill: Fill, findings: RebuildFacts) -> Iterator[str]:
    """The reasons why the data may differ from the user's expectation."""
    begun_s = {volume: time_of(begun, volume) for begun in findings.begun for volume in begun.nodes}
    changed = [volume for volume in fill.nodes if volume in begun_s and begun_s[volume] != time_of(fill, volume)]
    if changed and not findings.at_s:
        yield f"the backup that an earlier run chose for {', '.join(changed)} is gone, so it takes the newest"
    if fill.backup:
        yield from _data_warnings(fill, fill.backup, findings)
        yield from _image_warnings(fill.backup, findings)
        return
    [volume] = fill.nodes
    if len({snapshot.origin for snapshot in volume_snapshots(findings, fill.repository, volume)}) > 1:
        yield f"several Swarms named {findings.cluster} have backed up volume {volume}. This takes the newest"


def _data_warnings(fill: Fill, backup: BackupSet, findings: RebuildFacts) -> Iterator[str]:
    listing = findings.listings[fill.repository]
    yield from newest.shrinkage_warnings(listing, backup, fill.nodes, is_rebuild=True)
    yield from newest.two_times_warnings(backup, fill.nodes)
    yield from passed_over(listing, backup, findings.at_s, is_rebuild=True)
    yield from newest.newer_data_warnings(listing, backup, is_rebuild=True)
    for volume in fill.nodes:
        singles = volume_snapshots(findings, fill.repository, volume)
        if singles and singles[-1].time_s > time_of(fill, volume):
            yield (
                f"volume {volume} has a newer backup of its own, of {time_text(singles[-1].time_s)}, which may not "
                f"match its stack. After `skep resume`, `skep volume history {volume}` lists it"
            )
    for part in (part for part in backup.parts if part.volume in fill.nodes and part.recipe in KNOWN_RECIPES):
        if (note := KNOWN_RECIPES[part.recipe].accounts_note) != ALL_ACCOUNTS:
            yield note.format(service=part.dumped_by)
    if kept := [part.volume for part in backup.parts if part.volume in findings.holders]:
        yield f"the backup of stack {fill.stack} does not fill {', '.join(kept)}, so its volumes may not match"


def _image_warnings(backup: BackupSet, findings: RebuildFacts) -> Iterator[str]:
    for workload in services_of(backup.stack, findings.workloads).values():
        image = backup.images.get(workload.name, workload.image)
        if image != workload.image and not is_of_tag(image, workload.image):
            before = readable(image.partition("@")[0])
            yield f"{workload.name} ran {before} at the backup, and starts with {readable(workload.image)}"


def kept_lines(findings: RebuildFacts) -> Iterator[str]:
    """Name the volumes that exist."""
    for volume, ids in findings.holders.items():
        names = ", ".join(node.name for node in findings.nodes if node.id in ids)
        yield f"Volume {volume} is on {names} already, and stays as it is."


def left_behind(findings: RebuildFacts, covered: Collection[str]) -> Iterator[str]:
    """Name the data that has a backup, and no place in the folder. `covered` are the folder's volumes with a policy.

    It may have been removed on purpose, or deployed by hand. Or the folder is an old checkout.
    """
    cluster = findings.cluster
    for listing in findings.listings.values():
        times_s = {
            snapshot.volume: snapshot.time_s
            for snapshot in listing.snapshots
            if (snapshot.cluster, snapshot.kind) == (cluster, SnapshotKind.BACKUP)
            and is_taken_by(snapshot, findings.at_s)
        }
        for stack in sorted({backup.stack for backup in (*listing.sets, *listing.dumps)}):
            backup = newest.newest_data(listing, cluster, stack, findings.at_s)
            if backup and services_of(stack, findings.workloads):
                times_s |= {part.volume: backup.source_of(part).time_s for part in backup.parts}
            elif backup:
                yield f"stack {stack}: it has backups up to {time_text(backup.time_s)}, but is not in the folder"
        for volume in sorted(times_s.keys() - {*covered}):
            yield (
                f"volume {volume}: it has a backup of {time_text(times_s[volume])}, but no stack of the folder has "
                "it with a backup policy. If you need it, check out the folder as it was at the backup"
            )
