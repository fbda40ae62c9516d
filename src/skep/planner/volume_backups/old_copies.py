"""Plans the backup of an old copy, and reports the old copies that need one.

If services leave a copy without a move, as by a restore after the death of its node, only that copy has their last
writes. Its backup stops nothing, and is read back, because the copy is deleted next. The snapshot counts as replaced
data: retention leaves it alone, and a restore takes it only by its ID.

The data that a swap has set aside, and could not save, is saved in the same way.
"""

from collections import defaultdict
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import replace

from skep.model.backup_policy import full_name
from skep.model.docker.engine import Node
from skep.model.errors import NotFoundError, RefusedError
from skep.model.formats.durations import time_text
from skep.model.spec import WorkloadSpec
from skep.model.views.overview import Attention, ProblemView
from skep.model.volume_backups.transfers import (
    CopyReader,
    OldCopy,
    StoredTransfer,
    StoredTransfers,
    Transfer,
    TransferItem,
    TransferPlanView,
    TransferStep,
)
from skep.model.volumes.volumes import volumes_on
from skep.planner.explain.object_problems import listing
from skep.planner.volume_backups import swaps
from skep.planner.volume_backups.database_files import database_of
from skep.planner.volume_backups.problems import VOLUME
from skep.planner.volume_backups.records import old_copies_by_node, with_present_id, without_old_copy
from skep.planner.volume_backups.reports import describe_step
from skep.planner.volume_backups.routes import why_closed
from skep.planner.volumes.changes import VolumeSurvey, is_live_copy
from skep.planner.volumes.databases import server_volumes
from skep.planner.volumes.pins import VolumePresence

_FILES_FOLDER = "/copy"


# --- The backup


def item_of(survey: VolumeSurvey, volume: str, node: Node, known: OldCopy | None, seen: VolumePresence) -> TransferItem:
    """The item for a node's old copy, of which skep may have no record. Raises RefusedError or NotFoundError."""
    name = node.name
    if is_live_copy(survey, survey.site(volume), node):
        raise RefusedError(f"the copy on node {name} is the one in use. To back it up, leave out --node")
    _require_open(node)
    if node.id in seen.lacks:
        way = f". To forget its copy, run `skep volume rm {volume} --node {name} --yes`" if known else ""
        raise NotFoundError(f"node {name} has no volume {volume}{way}")
    if known and not known.is_whole:
        raise RefusedError(f"the copy of volume {volume} on node {name} is incomplete, from an interrupted transfer")
    return TransferItem(volume, node.id, name, must_save=True, image=known.image if known else "")


def aside_item(transfers: Iterable[StoredTransfer], cluster: str, volume: str, node: Node) -> TransferItem | None:
    """The item for the oldest unsaved data that a swap has set aside on the node, if there is any."""
    for stored, item in swaps.left_aside(transfers):
        if (stored.transfer.cluster, item.volume, item.home_id) == (cluster, volume, node.id):
            _require_open(node)
            old = TransferItem(volume, node.id, node.name, must_save=True, image=item.image, twin=item.twin)
            return replace(old, aside=item.aside, is_aside=True)
    return None


def _require_open(node: Node) -> None:
    if why := why_closed(node):
        way = "Bring it back first" if node.state == "down" else f"Run `skep activate {node.name}` first"
        raise RefusedError(f"node {node.name} {why}, and takes no job. {way}")


def reader_of(item: TransferItem, specs: Sequence[WorkloadSpec], shell_image: str) -> CopyReader:
    """The container that opens the copy: its database's server, or else a shell. An application would act on it."""
    spec = database_of(item.volume, specs)
    if spec is None or item.volume not in server_volumes(spec):
        return CopyReader(shell_image, _FILES_FOLDER)
    mount = next(mount for mount in spec.mounts if mount.source == item.volume)
    pgdata = dict(spec.env).get("PGDATA") or ""
    return CopyReader(item.image or spec.image, mount.target, mount.subpath, spec.name, spec.user, pgdata)


def new_transfer(bare: Transfer, item: TransferItem, reader: CopyReader) -> StoredTransfer:
    """Build the first state of an old copy's backup."""
    transfer = replace(bare, source=item.home, source_id=item.home_id, is_of_old_copy=True, reader=reader)
    transfer = replace(transfer, message=describe_step(transfer))
    stored = StoredTransfer(
        transfer, (item,), steps=(TransferStep.SAVE, TransferStep.READ_BACK), since_s=bare.created_s
    )
    return replace(stored, is_swap=True, staged_on=(item.home_id,)) if item.aside else stored


def plan_view(stored: StoredTransfer) -> TransferPlanView:
    """The plan of an old copy's backup."""
    transfer = stored.transfer
    aside = stored.items[0].aside
    copy = f"the replaced data in volume {aside}" if aside else f"the old copy of volume {transfer.volume}"
    save = f"save {copy} on {transfer.source} to repository {transfer.repository}"
    return TransferPlanView(
        transfer.kind,
        transfer.volume,
        transfer.cluster,
        transfer.repository,
        transfer.volumes,
        transfer.source,
        steps=(save, "read it back"),
        notes=("the snapshot is restored only by its ID, and no `keep` removes it",),
    )


def can_still_be_saved(document: StoredTransfers, transfers: Iterable[StoredTransfer], node: Node) -> bool:
    """Whether the node has an unsaved copy or aside of the volume, and is not down. `transfers` are unfinished."""
    holders = {copy.node_id for copy in document.old_copies if copy.is_unsaved}
    holders.update(item.home_id for _, item in swaps.left_aside(transfers) if item.volume == document.volume)
    return node.state != "down" and node.id in holders


# --- Machines that join again


def rejoined_nodes(document: StoredTransfers, nodes: Sequence[Node]) -> list[Node]:
    """The new nodes that have the name of a node with an unsaved copy."""
    copies = old_copies_by_node(document, nodes)
    ids = {id for id, copy in copies.items() if copy.is_unsaved and copy.node_id != id}
    return [node for node in nodes if node.id in ids]


def after_rejoin(document: StoredTransfers, nodes: Sequence[Node], node: Node, seen: VolumePresence) -> StoredTransfers:
    """Record an old copy under one of the `rejoined_nodes`, or forget it if that has no such copy.

    The new node may only be a namesake. So the record is not forgotten while its own node is still listed.
    """
    if seen.errors or node not in rejoined_nodes(document, nodes):
        return document
    if node.id not in seen.lacks and document.volume not in volumes_on(node):
        return with_present_id(document, nodes, node.id)
    former_id = old_copies_by_node(document, nodes)[node.id].node_id
    return document if any(other.id == former_id for other in nodes) else without_old_copy(document, former_id)


# --- Problems


def copy_problems(cluster: str, volume: str, copies: Iterable[OldCopy], nodes: Sequence[Node]) -> Iterator[ProblemView]:
    """A problem for each unsaved copy whose node is still among the Swarm's `nodes`."""
    for copy in copies:
        if copy.is_unsaved:
            yield from (_unsaved(cluster, volume, copy, node) for node in nodes if node.id == copy.node_id)


def _unsaved(cluster: str, volume: str, copy: OldCopy, node: Node) -> ProblemView:
    save = f"skep volume backup {volume} --node {node.name} --wait"
    saving = f"`{save}`, which then prints how to read its rows or files beside the live ones"
    order = "If a restore has left replaced data on that node, the command saves that first"
    delete = f"skep volume rm {volume} --node {node.name} --yes"
    advice = f"Save it with {saving}. {order}. Or delete the old copy with `{delete}`."
    if node.state == "down":
        advice = f"If the node returns, save it with {saving}. This problem also ends if the node leaves the Swarm."
    cause = f"its old copy on node {node.name} may have writes that no backup has"
    problem = _copy_problem(cluster, volume, node.id, cause, copy.since_s)
    return replace(problem, advice=advice, command="skep volume ls")


def aside_problems(transfers: Iterable[StoredTransfer]) -> Iterator[ProblemView]:
    """A problem for each volume whose old data a swap has left unsaved. `transfers` are the unfinished ones."""
    earlier: defaultdict[tuple[str, str, str], list[str]] = defaultdict(list)
    for stored, item in swaps.left_aside(transfers):
        restore = stored.transfer
        before = earlier[restore.cluster, item.volume, item.home_id]
        data = f"the data that the restore of {time_text(restore.created_s)} has replaced"
        cause = f"{data} is only on the disk of node {item.home}"
        advice = f"{_to_save(item, before)}. Or delete it with `docker volume rm {item.aside}` there."
        problem = _copy_problem(restore.cluster, item.volume, item.aside, cause, restore.ended_s)
        yield replace(problem, advice=advice, command=f"skep volume history {item.volume}")
        before.append(item.aside)


def _to_save(item: TransferItem, before: Sequence[str]) -> str:
    """Say how to save an aside. The command takes the node's oldest one, so it first saves those `before` it."""
    command = swaps.save_command(item)
    if not before:
        return f"Save it with `{command}`"
    return f"To save it, run `{command}` {len(before) + 1} times. It saves the older data in {listing(before)} first"


def _copy_problem(cluster: str, volume: str, place: str, cause: str, since_s: float) -> ProblemView:
    """The problem of an unsaved copy, without its advice. `place` tells the copies of one volume apart."""
    subject = full_name(cluster, volume)
    return ProblemView(
        id=f"{VOLUME}/{subject}/Copy/{place}",
        attention=Attention.NEEDS_YOU,
        kind=VOLUME,
        subject=subject,
        name=volume,
        reason="UnsavedCopy",
        cause=cause,
        cluster=cluster,
        since_s=since_s,
    )
