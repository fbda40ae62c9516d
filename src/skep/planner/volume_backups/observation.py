"""A transfer's observation of its cluster: the nodes, the pins, and the users of its volumes.

`controller/volume_backups/cluster_volumes.py` observes them, and `steps.py` decides from them.
"""

from collections.abc import Collection, Iterable, Mapping, Sequence
from dataclasses import dataclass, field

from skep.model.volume_backups.transfers import Dependant, StoredTransfer, TransferKind, TransferStep
from skep.planner.explain.object_problems import listing


@dataclass(frozen=True, slots=True)
class VolumeUser:
    """A service, run or container that mounts a volume of the transfer. A backup minds only those that write.

    is_managed: skep can stop it, or wait for its end.
    is_active: it has a container on the transfer's nodes, or is about to get one.
    is_up: it runs where the pin says.
    is_wanted: it should run all the time, apart from this transfer.
    is_busy: it is a job that runs, and would run again after a stop.
    is_releasing: the rollout of its newest spec has not succeeded, so a start would finish or repeat that.
    is_unsettled: its workload has not yet taken notice of the stop, or is being deleted. A removed service shows no
        tasks while its containers stop.
    is_bystander: it stops only because it depends on a user.
    is_starting: it has a container that is not healthy yet.
    has_given_up: its tasks have ended for good. It gets no stop and no start, since it may be a job that has failed.
    has_domain: it serves visitors.
    stack: the stack of its workload, if any.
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
    has_domain: bool = False
    stack: str = ""

    @property
    def may_run(self) -> bool:
        """Whether it is not yet certain to have stopped."""
        return self.is_active or self.is_unsettled


@dataclass(frozen=True, slots=True)
class TransferObservation:
    """The cluster as it concerns one transfer.

    task_ids: the IDs of the tasks or containers that the users have had on the transfer's nodes, also of ended ones.
    nodes: by ID, why a node takes no containers, or "". A node that has left the Swarm is missing.
    pins: by volume, the ID of the node that its pin names.
    labels: like `pins`, but only for the volumes whose node already carries the pin's label.
    strays: by volume, another node on which a service has run without the data.
    unconstrained: the services that lack the pin's constraint, so that Swarm may start them on any node.
    placement_fault: why the services could no longer follow their volumes to the target.
    dependants: the workloads that a stack's transfer stops because of `depends_on`. They are among the users.
    absent: the volumes that were new to their targets in the plan, if these nodes' engines still say so.
    killed: the services with a container that was seen to end by SIGKILL.
    """

    users: Sequence[VolumeUser] = ()
    task_ids: Collection[str] = ()
    nodes: Mapping[str, str] = field(default_factory=dict)
    pins: Mapping[str, str] = field(default_factory=dict)
    labels: Mapping[str, str] = field(default_factory=dict)
    strays: Mapping[str, str] = field(default_factory=dict)
    unconstrained: Sequence[str] = ()
    placement_fault: str = ""
    dependants: tuple[Dependant, ...] = ()
    absent: Collection[str] = ()
    killed: Collection[str] = ()


def names_of(users: Iterable[VolumeUser]) -> str:
    """The users' names for a message, or "" if there are none."""
    return listing(sorted(user.name for user in users))


def watched_nodes(stored: StoredTransfer) -> dict[str, str]:
    """The names of the nodes on which the transfer reads or writes, by ID."""
    is_restore = stored.transfer.kind is TransferKind.RESTORE  # it needs no source, so that may be gone
    sources = [] if is_restore else [(item.home_id, item.home) for item in stored.items]
    targets = map(stored.target_of, stored.items)
    return {id: name for id, name in (*sources, *targets) if id}


def will_start(stored: StoredTransfer) -> bool:
    """Whether the transfer will stop its services, or has yet to see them start again."""
    return TransferStep.START in stored.remaining_steps


def given_up(stored: StoredTransfer, observed: TransferObservation) -> list[str]:
    """The services whose tasks have ended for good, like a worker that exited when its database failed.

    The restore of a stack neither stops nor starts them. For any other transfer, the list is empty.
    """
    if not (stored.transfer.stack and stored.transfer.kind is TransferKind.RESTORE):
        return []
    return sorted(user.name for user in observed.users if user.is_wanted and user.has_given_up)


def stopped_services(stored: StoredTransfer, observed: TransferObservation) -> tuple[str, ...]:
    """The services that the transfer would stop now, and must then see running again."""
    if TransferStep.STOP not in stored.steps:
        return ()
    users = [user for user in observed.users if user.is_wanted]
    if stored.transfer.kind is TransferKind.BACKUP:  # it changes nothing, so a service that is down would stay down
        users = [user for user in users if user.is_up]
    return tuple(sorted({user.name for user in users}.difference(given_up(stored, observed))))


def guarded_volumes(stored: StoredTransfer) -> tuple[str, ...]:
    """The volumes whose users the transfer watches now.

    That is all of them, except in the backup of a stack. That copies the volumes that need a stop first, then the
    frozen ones, and then those with `while: running`. No workload uses an old copy, so its backup watches none.
    """
    if stored.transfer.is_of_old_copy:
        return ()
    if not (stored.transfer.stack and stored.transfer.kind is TransferKind.BACKUP):
        return stored.transfer.volumes
    if will_start(stored):
        return tuple(item.volume for item in stored.items if item.is_stopped)
    if TransferStep.COMPARE in stored.remaining_steps:
        return tuple(item.volume for item in stored.items if item.is_frozen)
    return tuple(item.volume for item in stored.items if item.is_running)
