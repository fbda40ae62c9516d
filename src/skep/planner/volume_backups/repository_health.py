"""Concludes from the outcome of any job that a repository is damaged, or was emptied. Times are wall times.

restic gives each repository an ID when it creates it. skep stores the ID that it has seen at each address. If a job
finds another one there, or none, the earlier backups are lost, and no volume may count on them.
"""

import hashlib
from dataclasses import replace
from typing import TypeVar

from skep.model.restic.restic import Cause, Repository
from skep.model.restic.upkeep import Chore, Loss, Setback, UpkeepRecord
from skep.model.stack_backups.stack_transfers import StoredStackTransfers
from skep.model.volume_backups.transfers import StoredTransfers

_Document = TypeVar("_Document", StoredTransfers, StoredStackTransfers)

UNKNOWN_ID = "unknown"
"""Stands for the ID of a repository that has backups from before skep stored IDs."""


def with_damage(record: UpkeepRecord, message: str, now_s: float) -> UpkeepRecord:
    """Note that a job has found the repository damaged, as if a check had failed.

    That puts the next check off for a day (see `upkeep.retry_s`). Its lock would hold up restores and repairs.
    """
    if record.is_damaged:
        return record
    others = (setback for setback in record.setbacks if setback.chore is not Chore.CHECK)
    setback = Setback(Chore.CHECK, "", Cause.DAMAGED, message, now_s, now_s)
    return replace(record, is_damaged=True, setbacks=(*others, setback))


def address_of(repository: Repository, cluster: str, node: str, *, is_plain: bool) -> str:
    """A digest of the place that a job on this node reaches, or "" if that depends on a node that is not named.

    A folder may differ on each node. A network or a secret URL may differ in each Swarm, and on each plain Engine.
    """
    is_per_cluster = bool(repository.network or not repository.url)
    is_per_node = bool(repository.folder) or (is_per_cluster and is_plain)
    if is_per_node and not node:
        return ""
    sources = sorted((*repository.secrets.items(), *repository.files.items()))
    # A secret URL is known only by the secret or file that has it.
    url = repository.url or [source for variable, source in sources if variable.startswith("RESTIC_REPOSITORY")]
    place = (url, repository.network, cluster if is_per_cluster else "", node if is_per_node else "")
    return hashlib.sha256(repr(place).encode()).hexdigest()[:16]


def lost_id(record: UpkeepRecord, address: str, found_id: str, *, has_backups: bool) -> str:
    """The ID of the repository that is no longer at this address, or "" if nothing is lost.

    found_id: the ID that a job has found there, or "" if there is no repository.
    has_backups: the store knows of backups that went to this address.
    """
    if not record.ids and has_backups and not found_id:
        return UNKNOWN_ID
    known_id = record.ids.get(address, "")
    return "" if known_id == found_id else known_id


def with_id(record: UpkeepRecord, address: str, found_id: str, lost: str, now_s: float) -> UpkeepRecord:
    """Store the ID that was found at an address, and the loss of the repository with the ID `lost`, if any.

    A loss ends if its repository is back, like a folder that is mounted again.
    """
    if not (found_id or lost):
        return record
    losses = {place: loss for place, loss in record.losses.items() if (place, loss.id) != (address, found_id)}
    if lost:
        losses[address] = Loss(lost, now_s)
    return replace(record, ids={**record.ids, address: found_id}, losses=losses)


def with_loss(document: _Document, found_id: str, lost: str) -> _Document:
    """Note in the document of a volume or stack that its last backup is lost with its repository, or is back.

    That backup went to the address where a job has found `found_id`. `lost` is the result of `lost_id`.
    """
    if not document.lost_with:
        return replace(document, lost_with=lost)
    return replace(document, lost_with="") if document.lost_with == found_id else document
