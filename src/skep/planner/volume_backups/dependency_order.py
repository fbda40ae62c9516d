"""Orders the stop and the start of a stack's transfer by `depends_on`: dependants stop first, and start last.

A workload whose turn has not come is in the transfer's `queued`: it runs on during the stop, and stays stopped during
the start. The order also holds across a job or a stopped service, although that has nothing to stop or to start.

`planner/stacks/stops.py` orders a stop that a user asks for, by the same `depends_on` conditions. That stop is stored
with each workload, whereas a transfer's stop is stored only with the transfer.
"""

from collections.abc import Collection, Iterable, Mapping, Sequence
from dataclasses import replace
from graphlib import CycleError, TopologicalSorter

from skep.model.spec import StackSpec, WorkloadSpec
from skep.model.stack import Dependency
from skep.model.volume_backups.transfers import Dependant, StoredTransfer
from skep.planner.volume_backups.observation import TransferObservation, VolumeUser
from skep.planner.volumes.checks import writer_of

GRACE_S = 60.0
"""How long dependants wait for the health of a dependency that is optional, or need only have started.

They wait at all because Swarm resolves a service's name only once it is healthy, and it did resolve before the stop.
"""

Graph = Mapping[str, tuple[Dependency, ...]]
"""The dependencies of workloads. All names are those of workloads."""


def graph_of(revisions: Iterable[StackSpec]) -> Graph:
    """Join the dependencies of a stack's revisions that may be running. A revision that closes a cycle is left out."""
    graph: dict[str, tuple[Dependency, ...]] = {}
    for stack in revisions:
        joined = dict(graph)
        for service in stack.contents.services:
            name = f"{stack.name}_{service.name}"
            needs = (replace(need, service=f"{stack.name}_{need.service}") for need in service.depends_on)
            joined[name] = tuple(dict.fromkeys((*graph.get(name, ()), *needs)))
        try:
            TopologicalSorter({name: [need.service for need in needs] for name, needs in joined.items()}).prepare()
        except CycleError:
            continue
        graph = joined
    return graph


def dependants_of(names: Collection[str], graph: Graph) -> tuple[Dependant, ...]:
    """The workloads that depend on any of `names`, even indirectly. Each lists only its dependencies that stop."""
    stopped = set(names)
    while True:
        needing = {name for name, needs in graph.items() if any(need.service in stopped for need in needs)}
        if needing <= stopped:
            break
        stopped |= needing
    found = (Dependant(name, tuple(need for need in graph[name] if need.service in stopped)) for name in sorted(graph))
    return tuple(dependant for dependant in found if dependant.needs)


def stopped_for(volumes: Collection[str], specs: Sequence[WorkloadSpec], graph: Graph) -> list[str]:
    """The services that a stack's backup stops to read these volumes: their writers, and all that depend on one.

    A job or a service without replicas needs no stop itself, but its dependants do.
    """
    writers = {spec.name for spec in specs if writer_of(replace(spec, count=1)).sources.intersection(volumes)}
    affected = writers | {dependant.name for dependant in dependants_of(writers, graph)}
    services = (spec for spec in specs if not (spec.restart.once or spec.schedule))
    return sorted(spec.name for spec in services if spec.name in affected and (spec.count or spec.mode == "global"))


def needed_by(dependants: Iterable[Dependant]) -> tuple[str, ...]:
    """The names of the workloads that these depend on."""
    return tuple(sorted({need.service for dependant in dependants for need in dependant.needs}))


def in_start_order(names: Collection[str], dependants: Sequence[Dependant]) -> list[str]:
    """Sort workloads so that each comes after those that it needs."""
    graph = dict.fromkeys(sorted(names), ()) | {dependant.name: needed_by([dependant]) for dependant in dependants}
    return [name for name in TopologicalSorter(graph).static_order() if name in names]


def queued_at_stop(stored: StoredTransfer, observed: TransferObservation) -> tuple[str, ...]:
    """The workloads that run on when the stop begins."""
    return tuple(sorted({*needed_by(stored.dependants), *_awaiting_workers(stored, observed)}))


def _awaiting_workers(stored: StoredTransfer, observed: TransferObservation) -> set[str]:
    """The workloads with a domain, while a *worker* runs: a dependant without a domain, on which nothing depends.

    A worker may need long to finish its job, and visitors need not wait for that.
    """
    with_domain = {user.name for user in observed.users if user.has_domain}
    workers = {dependant.name for dependant in stored.dependants} - {*needed_by(stored.dependants)} - with_domain
    return with_domain if any(user.name in workers and user.may_run for user in observed.users) else set()


def queued_to_stop(stored: StoredTransfer, observed: TransferObservation) -> tuple[str, ...]:
    """The workloads that must go on running, because a worker, or a direct or indirect dependant, has not stopped.

    An idle workload, such as a completed job, leaves the queue at once. So it takes notice of the stop while its
    dependants are still stopping, and adds nothing to the outage.
    """
    running = {*stored.queued, *(user.name for user in observed.users if user.may_run)}
    idle = {user.name for user in observed.users if not (user.is_wanted or user.is_active)}
    needed = _all_needed_by(running, stored.dependants) | _awaiting_workers(stored, observed)
    return tuple(name for name in stored.queued if name in needed and name not in idle)


def _all_needed_by(names: Collection[str], dependants: Sequence[Dependant]) -> set[str]:
    """The workloads that any of `names` depends on, even indirectly."""
    needed: set[str] = set()
    while names:
        names = set(needed_by(dependant for dependant in dependants if dependant.name in names)) - needed
        needed.update(names)
    return needed


def queued_at_start(stored: StoredTransfer) -> tuple[str, ...]:
    """The dependants that stay stopped when the stop is lifted. Those whose turn to stop has not come just run on."""
    if not stored.is_halted:  # the start has begun already, and keeps its queue
        return stored.queued
    return tuple(dependant.name for dependant in stored.dependants if dependant.name not in stored.queued)


def awaited(stored: StoredTransfer, observed: TransferObservation, waited_s: float) -> dict[str, set[str]]:
    """The workloads that must stay stopped, each with the dependencies that it waits for.

    `waited_s` is the time since a workload last got its turn to start.
    """
    users = {user.name: user for user in observed.users}

    def is_met(need: Dependency) -> bool:
        user = users.get(need.service) or VolumeUser(need.service)
        has_yet_to_complete = need.condition == "completed" and user.is_busy
        if user.name in stored.queued or has_yet_to_complete:
            return False
        is_expected_back = user.is_wanted and user.name in stored.transfer.services
        if user.is_up or not is_expected_back:
            return True
        need_not_be_healthy = not need.required or (need.condition == "started" and user.is_starting)
        return need_not_be_healthy and waited_s >= GRACE_S

    waiting = (dependant for dependant in stored.dependants if dependant.name in stored.queued)
    unmet = {dependant.name: {need.service for need in dependant.needs if not is_met(need)} for dependant in waiting}
    return {name: services for name, services in unmet.items() if services}


def without_needs(dependants: Iterable[Dependant], names: Collection[str]) -> tuple[Dependant, ...]:
    """The dependants once they no longer wait for these workloads."""
    return tuple(
        replace(dependant, needs=tuple(need for need in dependant.needs if need.service not in names))
        for dependant in dependants
    )
