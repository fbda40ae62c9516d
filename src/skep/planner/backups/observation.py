"""The volumes, nodes and workloads that a transfer watches. `controller/backups/places.py` observes them."""

from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass, field

from skep.model.transfers import Dependant, StoredTransfer, TransferKind, TransferStep


@dataclass(frozen=True, slots=True)
class User:
    """A service, run or container that mounts a volume of the transfer. A backup minds only those that write.

    is_active: it has a container on the transfer's nodes, or is about to get one.
    is_up: it runs where the pin says.
    is_wanted: it should run all the time, apart from this transfer.
    is_busy: it is a job that runs, and would run again after a stop.
    is_releasing: a start would finish or repeat a release.
    is_unsettled: its workload has not yet taken notice of the stop, or is being deleted. A removed service shows no
        tasks while its containers stop.
    is_bystander: it stops only because it depends on a user.
    is_starting: it has a container that is not healthy yet.
    has_given_up: its tasks have ended for good. It gets no stop and no start, since it may be a job that has failed.
    """

    name: str
    is_managed: bool = True
    is_active: bool = False
    is_up: bool = False
    is_wanted: bool = False
    is_busy: bool = False
    is_releasing: bool = False
    is_unsettled: bool = False
    is_bystander: bool = False
    is_starting: bool = False
    has_given_up: bool = False


@dataclass(frozen=True, slots=True)
class TransferObservation:
    """The cluster as it concerns one transfer.

    marks: the tasks or containers that the users have had on the transfer's nodes.
    nodes: by ID, why a node takes no containers, or "". A node that has left the Swarm is missing.
    pins, labels: by volume, the node that its pin names, and the one that has its label.
    strays: by volume, another node on which a service has run without the data.
    loose: the services that lack the constraint.
    misfit: why the services could no longer follow their volumes to the target.
    dependants: those of a stack's transfer. They are among the users.
    is_blank: the targets' engines say that they have none of the volumes.
    """

    users: Sequence[User] = ()
    marks: Collection[str] = ()
    nodes: Mapping[str, str] = field(default_factory=dict)
    pins: Mapping[str, str] = field(default_factory=dict)
    labels: Mapping[str, str] = field(default_factory=dict)
    strays: Mapping[str, str] = field(default_factory=dict)
    loose: Sequence[str] = ()
    placement_fault: str = ""
    dependants: tuple[Dependant, ...] = ()
    is_blank: bool = False


def watched_nodes(stored: StoredTransfer) -> dict[str, str]:
    """The names of the nodes on which the transfer reads or writes, by ID."""
    sources = () if stored.transfer.kind is TransferKind.RESTORE else stored.items
    nodes = (*((cargo.home_id, cargo.home) for cargo in sources), *map(stored.target_of, stored.items))
    return {id: name for id, name in nodes if id}


def will_start(stored: StoredTransfer) -> bool:
    """Whether the transfer will stop its services, or has yet to see them start again."""
    return TransferStep.START in (stored.transfer.step, *stored.steps)


def given_up(stored: StoredTransfer, observed: TransferObservation) -> list[str]:
    """The services that the restore of a stack leaves as they are, like a worker that has ended with its database."""
    is_restore = stored.transfer.stack and stored.transfer.kind is TransferKind.RESTORE
    return sorted(user.name for user in observed.users if is_restore and user.is_wanted and user.has_given_up)


def stopped_services(stored: StoredTransfer, observed: TransferObservation) -> tuple[str, ...]:
    """The services that the transfer would stop now, and must then see running again."""
    wanted = (user for user in observed.users if TransferStep.STOP in stored.steps and user.is_wanted)
    names = {user.name for user in wanted if user.is_up or stored.transfer.kind is not TransferKind.BACKUP}
    return tuple(sorted(names.difference(given_up(stored, observed))))


def guarded_volumes(stored: StoredTransfer) -> tuple[str, ...]:
    """The volumes whose users matter now. The backup of a stack copies the stopped ones first, and then the others."""
    if not (stored.transfer.stack and stored.transfer.kind is TransferKind.BACKUP):
        return stored.transfer.volumes
    return tuple(cargo.volume for cargo in stored.items if cargo.is_running != will_start(stored))
