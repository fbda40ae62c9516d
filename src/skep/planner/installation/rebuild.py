"""Chooses the backup and the node for each volume that a rebuild must fill.

A rebuild, `skep install --restore`, brings an installation's data back to a new Swarm. A `Fill` is one of its restores:
of a stack's newest data, which `planner/stack_backups/newest.py` combines from a *set* and later dumps, or of a single
volume's snapshot. `rebuild_text.py` words the plan.
"""

import math
from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace

from skep.model.docker.engine import Node
from skep.model.docker.images import is_of_tag
from skep.model.errors import RefusedError
from skep.model.formats.durations import time_text
from skep.model.installation.rebuild import Fill
from skep.model.restic.backup_sets import BackupSet
from skep.model.restic.restic import Listing, Snapshot, SnapshotKind
from skep.model.spec import StackSpec, WorkloadSpec
from skep.model.volumes.volumes import backup_policies, volumes_on, with_volumes
from skep.planner.render.constraints import constraint_parts, explain_unmet, is_open, node_meets
from skep.planner.stack_backups import newest
from skep.planner.stack_backups.choice import is_taken_by, sets_of
from skep.planner.volume_backups.clocks import future_text, is_future
from skep.planner.volume_backups.database_files import SavedFiles, files_in_set, files_in_snapshot
from skep.planner.volume_backups.members import members_of, services_of
from skep.planner.volume_backups.records import mounted
from skep.planner.volumes.pins import linked, pinned_by, stack_mates, stack_rank, unmet_constraints

# --- The folder alone


@dataclass(frozen=True, slots=True)
class Cover:
    """A volume that a policy in `stack` backs up. With `is_own` the volume has its own policy, and is in no set."""

    volume: str
    stack: str
    repository: str
    is_own: bool


def covers_of(stacks: Sequence[StackSpec], workloads: Sequence[WorkloadSpec]) -> list[Cover]:
    """List the backed-up volumes of the stacks. A volume that several stacks write can appear several times."""
    found = []
    for stack in stacks:
        own = backup_policies([*services_of(stack.name, workloads).values()])
        found += [Cover(volume, stack.name, policy.to, True) for volume, policy in sorted(own.items())]
        if policy := stack.contents.backup:
            members = members_of(stack.name, policy, workloads, {}).members
            found += [Cover(member.volume, stack.name, policy.to, False) for member in members]
    return found


def old_hosts(workloads: Sequence[WorkloadSpec], nodes: Sequence[Node]) -> Iterator[str]:
    """Warnings of the constraints that name a host, but none of these."""
    for workload in workloads:
        for constraint in workload.constraints:
            key, operator, _ = constraint_parts(constraint)
            names_host = operator == "==" and key.lower() in ("node.hostname", "node.ip", "node.id")
            if names_host and not any(node_meets(constraint, node) for node in nodes):
                effect = f"{workload.name} cannot start, because no host meets {constraint}"
                yield f"Warning: change the {_for_new_hosts(nodes)}. Otherwise {effect}"


def _for_new_hosts(nodes: Sequence[Node]) -> str:
    return f"stack file for the new hosts: {', '.join(sorted(node.name for node in nodes))}"


def without_data(volumes: Collection[str]) -> str:
    """The advice on how to go on without a backup that cannot be had."""
    return f"To start without this data, add {' '.join(f'--start-empty {volume}' for volume in sorted(volumes))}"


# --- The repositories and the nodes


@dataclass(frozen=True, slots=True)
class RebuildFacts:
    """The facts about a new Swarm. Nodes go by their IDs.

    missing: the policies of the volumes that no node has whole. `listings` has their repositories.
    holders: the nodes of the volumes that exist. `partial` are those of incomplete copies, or of bare pins.
    begun: the earlier choices whose restores may have started. They stay, unless `at_s` chooses anew.
    at_s: backups after this wall time do not count, unless it is 0.
    now_s: the wall time. A later backup is taken only with `at_s`.
    """

    cluster: str
    workloads: Sequence[WorkloadSpec]
    nodes: Sequence[Node]
    missing: Sequence[Cover] = ()
    listings: Mapping[str, Listing] = field(default_factory=dict)
    holders: Mapping[str, Collection[str]] = field(default_factory=dict)
    partial: Mapping[str, Collection[str]] = field(default_factory=dict)
    begun: Sequence[Fill] = ()
    at_s: float = 0.0
    now_s: float = math.inf


def merged(findings: RebuildFacts, parts: Iterable[RebuildFacts]) -> RebuildFacts:
    """Add the volumes and listings that were found for single stacks."""
    for part in parts:
        findings = replace(
            findings,
            missing=[*dict.fromkeys((*findings.missing, *part.missing))],
            listings={**findings.listings, **part.listings},
            holders={**findings.holders, **part.holders},
            partial={**findings.partial, **part.partial},
        )
    return findings


def choose_backups(findings: RebuildFacts) -> dict[str, Fill]:
    """The backup of each missing volume that has one, without a node."""
    sources = {cover.volume: _choose_backup(findings, cover.volume) for cover in findings.missing}
    return {volume: source for volume, source in sources.items() if source}


def choose_fills(findings: RebuildFacts) -> list[Fill]:
    """Choose the restores. Raises RefusedError with a line for each volume that has no backup or no node."""
    found = choose_backups(findings)
    nodes, faults = _places(findings, found)
    faults += _future_faults(findings, found.values())
    faults += _lost_dump_faults(findings, found)
    faults += _shrinkage_faults(findings, found)
    if lacking := {cover.volume for cover in findings.missing}.difference(found):
        faults += [_no_backup(findings, cover) for cover in findings.missing if cover.volume in lacking]
        faults.append(without_data(lacking))
    if faults:
        raise RefusedError("\n".join(dict.fromkeys(faults)))
    by_backup = {source.id: source for source in found.values()}
    return [
        replace(fill, nodes={volume: nodes[volume] for volume in found if found[volume].id == id})
        for id, fill in by_backup.items()
    ]


def _future_faults(findings: RebuildFacts, fills: Iterable[Fill]) -> Iterator[str]:
    """Refuse each backup from the future that no user has chosen, now or in an earlier run."""
    begun = {fill.id for fill in findings.begun}
    for fill in fills:
        if not findings.at_s and fill.id not in begun and is_future(fill.time_s, findings.now_s):
            yield (
                f"{future_text(f'stack {fill.stack}', fill.time_s, findings.now_s)}. Add --at {time_text(fill.time_s)} "
                f"for that one, or --at {time_text(findings.now_s)} to leave it out"
            )


def _lost_dump_faults(findings: RebuildFacts, found: Mapping[str, Fill]) -> Iterator[str]:
    """Refuse to go back to older data because a dump is gone: one that a seal names, or an earlier run's choice."""
    begun = {volume: fill for fill in findings.begun for volume in fill.nodes if not findings.at_s}
    for volume, fill in found.items():
        earlier = begun.get(volume)
        if fill.backup is None or fill == earlier:
            continue
        listing = findings.listings[fill.repository]
        if refusal := newest.lost_dump_refusal(listing, fill.backup, findings.at_s, is_rebuild=True):
            yield refusal
        elif earlier and _has_dump(earlier, volume) and time_of(fill, volume) < time_of(earlier, volume):
            advice = newest.older_advice([fill.backup.ref], is_rebuild=True)
            yield f"the dump of {volume} that an earlier run chose, of {time_text(earlier.time_s)}, is gone. {advice}"


def _shrinkage_faults(findings: RebuildFacts, found: Mapping[str, Fill]) -> Iterator[str]:
    """Refuse each shrunk dump that no user has chosen. Someone may have emptied the database before the loss."""
    begun = {fill.id for fill in findings.begun}
    for volume, fill in found.items():
        if fill.backup and not findings.at_s and fill.id not in begun:
            listing = findings.listings[fill.repository]
            for warning in newest.shrinkage_warnings(listing, fill.backup, [volume], is_rebuild=True):
                yield f"{warning}. For the newest data all the same, add --at {time_text(findings.now_s)}"


def _has_dump(fill: Fill, volume: str) -> bool:
    return fill.backup is not None and any(part.volume == volume and part.is_dump for part in fill.backup.parts)


def time_of(fill: Fill, volume: str) -> float:
    """The wall time of the data that a volume gets. A dump may be newer than the files of its fill."""
    backup = fill.backup
    if backup is None:
        return fill.time_s
    return next(backup.source_of(part).time_s for part in backup.parts if part.volume == volume)


def require_same(fills: Sequence[Fill], running: Mapping[str, tuple[str, str]]) -> None:
    """Raise RefusedError if another backup than the chosen one is being restored: a deploy would accept its result.

    `running` has, by volume, that backup's ID and the command that cancels its restore.
    """
    chosen = {volume: fill.id for fill in fills for volume in fill.nodes}
    if cancels := sorted({cancel for volume, (id, cancel) in running.items() if chosen.get(volume, id) != id}):
        raise RefusedError(f"another backup is still being restored. Wait for it, or run {' and '.join(cancels)}")


def check_versions(
    fills: Sequence[Fill], findings: RebuildFacts, images: Mapping[str, str], *, any_version: bool
) -> list[str]:
    """Raise RefusedError for a database's files that its image may not read. With `any_version`, return warnings.

    `images` has the digests that the services get from their sets, by name.
    """
    saved = ((fill, files) for fill in fills for files in _saved_files(fill, findings, images))
    found = [(fill, files) for fill, files in saved if not files.are_readable]
    if found and not any_version:
        raise RefusedError("\n".join(_version_refusal(mismatch, fill, findings) for fill, mismatch in found))
    return [mismatch.text for _, mismatch in found]


def _saved_files(fill: Fill, findings: RebuildFacts, images: Mapping[str, str]) -> Iterator[SavedFiles]:
    if fill.backup:
        files = {part.volume for part in fill.backup.parts if part.volume in fill.nodes and not part.is_dump}
        return files_in_set(fill.backup, files, findings.workloads, images)
    [volume] = fill.nodes
    return files_in_snapshot(volume, fill.id, findings.listings.values(), findings.workloads, images)


def _version_refusal(mismatch: SavedFiles, fill: Fill, findings: RebuildFacts) -> str:
    """Word a mismatch, with the command that rebuilds from the last dump of its volume."""
    listing = findings.listings[fill.repository]
    for backup in reversed(newest.usable_backups(listing, findings.cluster, fill.stack)):
        has_dump = any(part.volume == mismatch.volume and part.is_dump for part in backup.parts)
        if has_dump and not newest.data_up_to(listing, backup).dumps_only:
            refusal = mismatch.refusal(backup.time_s, f"skep install --restore --at {time_text(backup.time_s)}")
            return f"{refusal}. {newest.ALL_STACKS}"
    return mismatch.refusal()


def _choose_backup(findings: RebuildFacts, volume: str) -> Fill | None:
    """Choose a volume's backup: the one whose restore has begun, or else the newest.

    Both sets and single snapshots count, since a policy may have changed its kind. But a member of a set prefers the
    set, which matches the stack's other volumes. Dumps without any set match nothing, and get no such preference.
    """
    covers = [cover for cover in findings.missing if cover.volume == volume]
    earlier = (fill for fill in findings.begun if any(cover.stack == fill.stack for cover in covers))
    if begun := [fill for fill in earlier if volume in fill.nodes and not findings.at_s and _exists(findings, fill)]:
        return begun[0]
    sets = []
    singles: list[Fill] = []
    for cover in covers:
        backup = newest.newest_data(findings.listings[cover.repository], findings.cluster, cover.stack, findings.at_s)
        if backup and any(part.volume == volume for part in backup.parts):
            sets.append(Fill(cover.stack, cover.repository, backup.id, backup.time_s, backup))
        snapshots = volume_snapshots(findings, cover.repository, volume)
        singles += (Fill(cover.stack, cover.repository, snapshot.id, snapshot.time_s) for snapshot in snapshots)
    has_set = any(fill.backup and not fill.backup.dumps_only for fill in sets)
    candidates = sets if has_set and not covers[0].is_own else (sets + singles)
    return max(candidates, key=lambda fill: time_of(fill, volume), default=None)


def volume_snapshots(findings: RebuildFacts, repository: str, volume: str) -> list[Snapshot]:
    """The backups of a single volume that count, oldest first."""
    wanted = (findings.cluster, volume, SnapshotKind.BACKUP)
    listed = findings.listings[repository].snapshots
    in_time = (snapshot for snapshot in listed if is_taken_by(snapshot, findings.at_s))
    return [snapshot for snapshot in in_time if (snapshot.cluster, snapshot.volume, snapshot.kind) == wanted]


def _exists(findings: RebuildFacts, fill: Fill) -> bool:
    """Whether the backup of an earlier choice is still whole in its repository."""
    listing = findings.listings.get(fill.repository, Listing(()))
    snapshots = {snapshot.id for snapshot in listing.snapshots}
    if fill.backup is None:
        return fill.id in snapshots
    whole = {backup.id for backup in listing.sets if backup.is_whole}
    return all(
        part.snapshot in snapshots if part.is_dump else fill.backup.source_of(part).id in whole
        for part in fill.backup.parts
    )


def _no_backup(findings: RebuildFacts, cover: Cover) -> str:
    """Say why a volume has no backup to restore."""
    listing = findings.listings[cover.repository]
    cluster = findings.cluster
    if cluster not in (clusters := {snapshot.cluster for snapshot in listing.snapshots}):
        others = f", only of {', '.join(sorted(clusters))}" if clusters else ""
        return f"repository {cover.repository} has no backup of cluster {cluster}{others}. Check its address"
    sets = () if cover.is_own else sets_of(listing, cluster, cover.stack)
    sets = [backup for backup in sets if is_taken_by(backup, findings.at_s)]
    when = f" up to {time_text(findings.at_s)}" if findings.at_s else ""
    why = f": {sets[-1].fault or 'the last backup of its stack lacks it'}" if sets else ""
    lack = f"repository {cover.repository} has no usable backup of volume {cover.volume}{when}"
    if renamed := _unknown_to_folder(findings, cover):
        return (
            f"{lack}, but has one of {', '.join(renamed)}, which the folder lacks. After a rename, check out the "
            "folder as it was at the backup"
        )
    return f"{lack}{why}"


def _unknown_to_folder(findings: RebuildFacts, cover: Cover) -> list[str]:
    """The backed-up volumes that a volume without a backup may have been: of its stack, or else of a missing one."""
    listing = findings.listings[cover.repository]
    stacks = sorted({backup.stack for backup in (*listing.sets, *listing.dumps) if backup.cluster == findings.cluster})
    absent = [stack for stack in stacks if not services_of(stack, findings.workloads)]
    in_folder = {volume for workload in findings.workloads for volume in mounted(workload)}
    found: list[str] = []
    for stack in [cover.stack] if cover.stack in stacks else absent:
        if backup := newest.newest_data(listing, findings.cluster, stack, findings.at_s):
            found += (part.volume for part in backup.parts if part.volume not in in_folder)
    return found


def _places(findings: RebuildFacts, sources: Mapping[str, Fill]) -> tuple[dict[str, str], list[str]]:
    """The node of each volume, and the faults. Volumes that share a service share a node."""
    places: dict[str, str] = {}
    faults = []
    for volume in sources:
        if volume in places:
            continue
        together, users = linked(volume, findings.workloads)
        fitting = [
            node
            for node in findings.nodes
            if is_open(node) and not any(unmet_constraints(user, node) for user in users)
        ]
        kept = sorted(together.intersection(findings.holders))
        if beside := [node for node in fitting if all(node.id in findings.holders[other] for other in kept)]:
            own = {other: sources[other] for other in together if other in sources}
            places |= dict.fromkeys(own, _best_node(findings, own, beside, places).id)
        elif fitting:
            faults.append(f"volume {volume} must be beside {', '.join(kept)}, where its services cannot run")
        else:
            why = explain_unmet([constraint for user in users for constraint in user.constraints], findings.nodes)
            names = ", ".join(user.name for user in users)
            advice = f"Change its {_for_new_hosts(findings.nodes)}"
            faults.append(f"{names} cannot get its data: {why or 'no node is active'}. {advice}")
    return places, faults


def _best_node(
    findings: RebuildFacts, sources: Mapping[str, Fill], nodes: Sequence[Node], places: Mapping[str, str]
) -> Node:
    """Choose the node for volumes that belong together. `places` has the nodes that others have got so far.

    A node on which a copy has begun comes first, then the host of the same name as before, at which DNS may point,
    then the one that is best for their stack, and then the one with the fewest volumes.
    """
    partial = {id for volume in sources for id in findings.partial.get(volume, ())}
    begun = partial or {fill.nodes[volume] for volume, fill in sources.items() if volume in fill.nodes}
    parts = (part for fill in sources.values() if fill.backup for part in fill.backup.parts)
    former = {part.node for part in parts if part.volume in sources}

    mates = stack_mates(sources, findings.workloads)

    def rank(node: Node) -> tuple[object, ...]:
        volumes = {*volumes_on(node), *(volume for volume, id in places.items() if id == node.id)}
        for_stack = stack_rank(with_volumes(node, volumes), mates, {})
        return node.id not in begun, node.name not in former, for_stack, len(volumes), node.role == "manager", node.name

    return min(nodes, key=rank)


def found_nodes(findings: RebuildFacts) -> Iterator[tuple[str, Node]]:
    """The existing volumes that their deploys would pin, each with its only node."""
    for volume, ids in findings.holders.items():
        users = linked(volume, findings.workloads)[1]
        nodes = [node for node in findings.nodes if node.id in ids]
        is_single = len(nodes) == 1 and any(volume in pinned_by(user) for user in users)
        if is_single and not any(unmet_constraints(user, nodes[0]) for user in users):
            yield volume, nodes[0]


def recorded_images(sets: Sequence[BackupSet], workloads: Sequence[WorkloadSpec]) -> dict[str, str]:
    """By workload, the digest that its set has recorded for the tag that its file names."""
    recorded = {name: image for backup in sets for name, image in backup.images.items()}
    pairs = ((workload, recorded.get(workload.name, "")) for workload in workloads if "@" not in workload.image)
    return {workload.name: image for workload, image in pairs if "@" in image and is_of_tag(image, workload.image)}


def awaited_volumes(stack: str, workloads: Sequence[WorkloadSpec]) -> set[str]:
    """The stack's volumes, and those whose node decides theirs."""
    own = {volume for workload in services_of(stack, workloads).values() for volume in mounted(workload)}
    return own.union(*(linked(volume, workloads)[0] for volume in own))
