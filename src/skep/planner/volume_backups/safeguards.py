"""The checks that keep a transfer from losing data. `steps.py` decides what follows from each.

A check that returns text gives the reason why the transfer must fail or wait, and "" if it may go on.
"""

from collections.abc import Collection, Iterable, Sequence

from skep.model.restic.restic import Listing, SnapshotKind, Space
from skep.model.volume_backups.transfers import StoredTransfer, TransferItem, TransferKind, TransferStep
from skep.planner.volume_backups.observation import TransferObservation, names_of, watched_nodes
from skep.planner.volume_backups.orders import BACKUPS, EXCLUSIVE, RESTORES
from skep.planner.volume_backups.reports import subject_of

# --- The data on the target


def writes_live_copy(stored: StoredTransfer, item: TransferItem) -> bool:
    """Whether the transfer writes to the very copy that the volume's services use.

    A move, or a restore to another node, does not: it leaves that copy as it is.
    """
    return stored.transfer.kind is TransferKind.RESTORE and item.home_id in ("", stored.target_of(item)[0])


def is_worth_saving(stored: StoredTransfer, item: TransferItem) -> bool:
    """Whether data on the target could matter. The remains of an interrupted move do not: no service has used them."""
    return writes_live_copy(stored, item) or not item.was_partial


def needs_saving(stored: StoredTransfer, space: Space) -> bool:
    """Whether the volume that was measured on the target needs a snapshot before it is overwritten.

    A stack's volume is saved even if it is empty, since the others can only be undone together with it.
    """
    saves_stack = bool(stored.transfer.stack) and TransferStep.SAVE in stored.steps
    return space.exists and (not space.is_empty or saves_stack)


def unexpected_data(stored: StoredTransfer, volume: str, space: Space) -> str:
    """Why a stack's volume must not be filled after all, or "".

    It had no data at the time of the plan, so nobody has agreed to the loss of what it has now.
    """
    item = stored.item_of(volume)
    would_go_unsaved = bool(stored.transfer.stack) and not item.must_save and TransferStep.SAVE not in stored.steps
    has_data = space.exists and not space.is_empty
    if has_data and (item.loads_in_place or would_go_unsaved):
        return f"volume {volume} on {item.target} has got data since the plan. It is untouched"
    return ""


def earlier_writer(stored: StoredTransfer, others: Sequence[StoredTransfer], items: Iterable[TransferItem]) -> str:
    """Why the targets of these items must not be written, saved or pinned yet, or "".

    A job that was given up may still write to a target, for as long as its node is cut off. It may belong to this
    transfer or to one of the `others`, and stays among the `spent` jobs until its end is certain.
    """
    targets = {item.volume: stored.target_of(item) for item in items}
    in_cluster = (owner for owner in (stored, *others) if owner.transfer.cluster == stored.transfer.cluster)
    for job in (job for owner in in_cluster for job in owner.spent):
        may_write = job.step in RESTORES and not job.is_sealed  # a sealed job can never run again
        if may_write and job.volume in targets:
            target_id, target = targets[job.volume]
            if job.node == target_id:
                return f"waiting until job {job.name} on {target} has certainly ended"
    return ""


# --- Nodes, pins and services


def node_trouble(observed: TransferObservation, id: str, name: str) -> str:
    """Why the node takes no containers, or ""."""
    why = observed.nodes.get(id, "has left the Swarm")
    return f"node {name} {why}" if why else ""


def unmanaged_refusal(observed: TransferObservation) -> str:
    """Why skep cannot stop everything that uses the volumes, or ""."""
    names = names_of(user for user in observed.users if user.is_active and not user.is_managed)
    return f"skep does not manage {names}, and cannot stop it for the copy. Stop it, or adopt it" if names else ""


def stop_obstacle(stored: StoredTransfer, observed: TransferObservation) -> str:
    """Why the copy cannot succeed, or "". There is then no point in stopping the services, or keeping them stopped."""
    return node_obstacle(stored, observed) or unmanaged_refusal(observed)


def node_obstacle(stored: StoredTransfer, observed: TransferObservation) -> str:
    """Why the nodes of the plan can no longer make the copy, or ""."""
    for id, name in watched_nodes(stored).items():
        if trouble := node_trouble(observed, id, name):
            return trouble
    return _placement_change(stored, observed)


def _placement_change(stored: StoredTransfer, observed: TransferObservation) -> str:
    """How the volumes or their services no longer fit the nodes of the plan, or ""."""
    if observed.strays and stored.transfer.kind is not TransferKind.RESTORE:
        volume, node = min(observed.strays.items())
        return f"a service of volume {volume} has started on node {node} meanwhile, without its data"
    for item in stored.items:
        expected_id = item.home_id or stored.target_of(item)[0]
        if observed.pins.get(item.volume, "") not in ("", expected_id):
            return f"volume {item.volume} was pinned to another node meanwhile"
    return observed.placement_fault


def why_copy_is_invalid(stored: StoredTransfer, observed: TransferObservation, term: int) -> str:
    """Why the copy that is being made cannot count, or "". `term` changes with each new leader."""
    if stored.transfer.is_of_old_copy:
        return old_copy_in_use(stored, observed)
    if change := _placement_change(stored, observed):
        return change
    if not stored.is_halted:  # the services are meant to run
        return ""
    running = names_of(user for user in observed.users if user.is_active and not user.is_bystander)
    # A service that came and went between two observations has left a task behind.
    if running or has_new_tasks(stored, observed):
        return f"{running or 'a service'} was started during the copy, and may have written to the volume"
    # A plain Engine starts a container again under the same ID, so only unbroken observation proves the stop.
    if not stored.on_swarm and stored.transfer.step is TransferStep.BACKUP and term != stored.term:
        return "the server restarted during the copy, so skep has not seen its containers stay stopped"
    return ""


def old_copy_in_use(stored: StoredTransfer, observed: TransferObservation) -> str:
    """Why an old copy may still change, or "". A node that was only cut off returns with its containers running."""
    names = names_of(observed.users)
    node = stored.transfer.source
    return f"{names} still runs on the old copy on node {node}. Try again once it has stopped" if names else ""


def has_new_tasks(stored: StoredTransfer, observed: TransferObservation) -> bool:
    """Whether the volumes' users have got a task or container since the transfer last stored their IDs."""
    return not set(observed.task_ids) <= set(stored.task_ids)


# --- The repository


def repository_conflict(
    stored: StoredTransfer, others: Sequence[StoredTransfer], being_created: Collection[str]
) -> str:
    """Why the transfer must wait for its repository, or "".

    Backups share restic's lock, and the EXCLUSIVE steps need it alone. Transfers queue here instead of at the lock, so
    that no job waits for it while services are stopped.
    """
    repository = stored.transfer.repository
    if repository in being_created:
        return f"waiting until repository {repository} is created"
    step = stored.transfer.step
    will_lock_in_stop = step is TransferStep.WAIT and _will_keep(stored)
    needs_it_alone = step in EXCLUSIVE or will_lock_in_stop
    for other in (other for other in others if other.transfer.repository == repository):
        has_it_alone = other.transfer.step in EXCLUSIVE and bool(other.jobs)
        # The other's services stay stopped until it has had the exclusive lock, so it goes first, unless this
        # transfer's services are stopped too.
        has_reserved_it = other.is_halted and _will_keep(other) and not stored.is_halted
        if has_it_alone or has_reserved_it or (needs_it_alone and _needs_shared_lock(other)):
            return f"waiting for {subject_of(other.transfer)} in repository {repository}"
    return ""


def abandoned_drafts(
    listing: Listing, cluster: str, volumes: Collection[str], unfinished: Iterable[StoredTransfer]
) -> list[str]:
    """The IDs of the drafts of these volumes that their transfers have failed to discard.

    `unfinished` are the transfers as of after the listing. Each may need a draft whose ID it has yet to learn.
    """
    idle = set(volumes).difference(item.volume for stored in unfinished for item in stored.items)
    own = (found for found in listing.snapshots if (found.cluster, found.origin) == (cluster, listing.origin))
    drafts = (found for found in own if found.kind is SnapshotKind.DRAFT and not found.part_of)
    return [draft.id for draft in drafts if draft.volume in idle]


def _needs_shared_lock(stored: StoredTransfer) -> bool:
    """Whether the transfer is taking a snapshot, or has stopped its services in order to take one."""
    step = stored.transfer.step
    is_saving = any(job.step in BACKUPS for job in stored.jobs)
    up_to_snapshot = (TransferStep.STOP, TransferStep.COMPARE, TransferStep.BACKUP)
    is_stopped_for_snapshot = bool(stored.deadline_s) and step in up_to_snapshot
    will_save = TransferStep.SAVE in stored.remaining_steps and any(item.must_save for item in stored.items)
    return is_saving or is_stopped_for_snapshot or (stored.is_halted and will_save)


def _will_keep(stored: StoredTransfer) -> bool:
    """Whether the transfer has yet to confirm a snapshot of the data that it overwrites. That is an exclusive step."""
    return TransferStep.KEEP in stored.remaining_steps and any(item.must_save for item in stored.items)
