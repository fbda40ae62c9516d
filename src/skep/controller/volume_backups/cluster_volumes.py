"""Finds a volume's cluster and nodes, pins it, and observes its users, on a Swarm or on plain Engines.

A *user* is a service, run or container that mounts the volume. Each is judged from two sides: the store says what its
workload should do, and the cluster shows what it does.
"""

import asyncio
from collections.abc import Awaitable, Callable, Collection, Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, replace

from skep.controller.clusters.registry import ClusterRegistry
from skep.controller.clusters.static import StaticClusters
from skep.controller.clusters.topology import unplaced
from skep.controller.loop.observations import Observations
from skep.controller.node_facts.database_images import DatabaseImages
from skep.controller.runs.records import RunRecords
from skep.controller.state.revisions import stopped_by
from skep.controller.state.specs import SpecCatalog
from skep.controller.state.stack_history import running_revisions
from skep.controller.state.stack_workloads import is_left_job
from skep.controller.volume_backups.marks import Marks
from skep.controller.volume_backups.node_freezes import NodeFreezes
from skep.controller.volume_backups.node_swaps import NodeSwaps
from skep.controller.volume_backups.stop_checks import StopChecks
from skep.controller.volume_backups.undone_jobs import UndoneJobs
from skep.controller.volume_pins import LOOK_S, Pins, constrain
from skep.controller.workloads.swarm.early_stops import EarlyStops
from skep.controller.workloads.swarm.group_readiness import has_unsettled_template
from skep.controller.workloads.swarm.stack_services import is_taken_over
from skep.controller.workloads.swarm.stops import needs_stop, unended
from skep.model.docker.engine import KILLED_CODE, ClusterKind, Container, EngineState, Node, Service
from skep.model.errors import NotFoundError, RefusedError, SkepError, UnavailableError
from skep.model.plan import ActionKind
from skep.model.restic.restic import HELPER_LABEL
from skep.model.runs.runs import RUN_LABEL
from skep.model.spec import Key, Kind, WorkloadSpec
from skep.model.stack import Dependency
from skep.model.swarm.service_drain import is_settled
from skep.model.swarm.service_stop import is_stopped
from skep.model.swarm.service_update import has_completed
from skep.model.volume_backups.transfers import (
    Dependant,
    StoredTransfer,
    StoredTransfers,
    Transfer,
    TransferKind,
    TransferStep,
)
from skep.model.volumes.volumes import local_volumes, volumes_on
from skep.planner.render.service_spec import WORKLOAD_LABEL, canary_name
from skep.planner.stacks.on_engine import with_restart
from skep.planner.volume_backups import dependency_order, routes
from skep.planner.volume_backups.observation import (
    TransferObservation,
    VolumeUser,
    guarded_volumes,
    watched_nodes,
    will_start,
)
from skep.planner.volume_backups.records import concerns, disturbs, keeps_stopped, mounted
from skep.planner.volume_backups.routes import EngineVolumes
from skep.planner.volumes.changes import VolumeSurvey, survey_of, would_rerun
from skep.planner.volumes.databases import database_volumes
from skep.planner.volumes.sites import SwarmData, pin_to, site_of
from skep.ports import Engine
from skep.store.documents import SpecDocument, spec_of

TASK_LABEL = "com.docker.swarm.task.id"

_ENDED = ("created", "exited", "dead")
"""The states of a container in which it has no process."""


_BEFORE_STOP = (TransferStep.QUEUED, TransferStep.WAIT)
"""The steps in which a transfer is planned, or looks for all that its stop would affect."""


@dataclass(frozen=True, slots=True)
class _Declared:
    """A workload that a transfer concerns. Its `user` lacks what only the cluster can tell."""

    spec: WorkloadSpec
    user: VolumeUser
    is_job: bool


@dataclass(frozen=True, slots=True)
class ClusterVolumes:
    """Reads and changes the volumes of clusters, for the plans and the steps of transfers.

    find_node: takes a node's name and cluster, and returns its ID.
    engine_of: returns a node's own engine, if that is known.
    """

    catalog: SpecCatalog
    observations: Observations
    clusters: ClusterRegistry
    static: StaticClusters
    pins: Pins
    runs: RunRecords
    find_node: Callable[[str, str], Awaitable[str]]
    engine_of: Callable[[str, Node], Awaitable[Engine | None]]
    marks: Marks
    images: DatabaseImages
    stops: StopChecks
    freezes: NodeFreezes
    early_stops: EarlyStops
    swaps: NodeSwaps
    undone_jobs: UndoneJobs

    # --- Requests

    async def cluster_of(self, volume: str, named: str) -> str:
        """Find a volume's cluster: the named one, the one that knows it, or the only one. This calls no engine."""
        names = await self.clusters.names()
        if named and named not in names:
            raise NotFoundError(unplaced(named, names))
        if named or len(names) == 1:
            return named or names[0]
        used = [name for name in names if await self.is_used(name, volume)]
        found = used or sorted(self.pins.transfers.clusters_of(volume).intersection(names))
        if len(found) > 1:
            raise RefusedError(f"the clusters {', '.join(found)} each have a volume {volume}. Add --cluster")
        if not found:
            advice = "Add --cluster, or see `skep volume ls`" if names else "There is no cluster yet"
            raise NotFoundError(f"skep knows no volume named {volume}. {advice}")
        return found[0]

    async def is_used(self, cluster: str, volume: str) -> bool:
        """Whether a workload of the cluster mounts the volume, or it has a pin there."""
        is_mounted = any(volume in mounted(spec) for spec in await self.specs(cluster))
        return is_mounted or volume in await self.pins.stored(cluster)

    async def specs(self, cluster: str) -> list[WorkloadSpec]:
        """The cluster's workloads with mounts. One that names no cluster belongs to that of its members."""
        declared = await self.pins.declared(cluster)
        return [spec for spec in declared if self.observations.made_in(spec.key) in ("", cluster)]

    async def survey(self, cluster: str, node: str) -> tuple[VolumeSurvey, Node | None]:
        """Read where a Swarm's volumes are. Also returns its node with this name, if any is given."""
        if cluster in self.pins.shared:
            raise RefusedError(f"the volumes of cluster {cluster} are on no node: its settings say shared_volumes")
        node_id = await self.find_node(node, cluster) if node else ""
        data = await self.read(cluster, None)
        if node_id and data.node(node_id) is None:
            raise NotFoundError(f"node {node} has just left the Swarm")
        survey = survey_of(data, await self.specs(cluster), await self.pins.sites(cluster, data))
        records = {
            spec.name: await self.observations.record(spec.key) for spec in survey.specs if database_volumes(spec)
        }
        settled = {name: record.settled_image or record.settled_image_spec for name, record in records.items()}
        return replace(survey, settled_images=settled, restored=self.pins.transfers.restored(cluster)), data.node(
            node_id
        )

    def is_plain(self, cluster: str) -> bool:
        """Whether the cluster is known to consist of plain Engines."""
        return self.static.has(cluster) and self.static.known(cluster).kind is ClusterKind.ENGINE

    async def engine_volumes(self, cluster: str) -> Sequence[EngineVolumes] | None:
        """The volumes of each plain Engine, or None if the cluster is of another kind."""
        if not self.static.has(cluster):
            return None
        seen = await self.static.snapshot(cluster)
        if seen.kind is not ClusterKind.ENGINE:
            return None
        return await asyncio.gather(*(self._volumes_of(cluster, engine) for engine in seen.engines))

    async def _volumes_of(self, cluster: str, engine: EngineState) -> EngineVolumes:
        found = EngineVolumes(engine.source, engine.hostname or engine.source)
        try:
            async with asyncio.timeout(LOOK_S):
                volumes = await self.static.engine(cluster, engine.source).volumes({})
        except (SkepError, TimeoutError) as error:
            return replace(found, error=str(error) or f"no response within {LOOK_S:g} s")
        return replace(found, volumes={volume.name for volume in volumes})

    async def read(self, cluster: str, volumes: Collection[str] | None, names: Collection[str] = ()) -> SwarmData:
        """Read a Swarm. With `volumes`, only the tasks of their services, and of the services `names`, are listed."""
        try:
            return await self.pins.read(cluster, await self.clusters.manager(cluster), volumes, names)
        except UnavailableError:
            self.clusters.doubt(cluster)
            raise

    async def pin(self, cluster: str, nodes: Mapping[str, str]) -> None:
        """Pin each volume to the node with this ID."""
        async with self.pins.lock(cluster):
            manager = await self.clusters.manager(cluster)
            known = {node.id: node for node in await manager.nodes()}
            for volume, id in nodes.items():
                if id in known:
                    await self.pins.change(cluster, manager, volume, pin_to(volume, known[id], labelled=True))

    async def constrain(self, cluster: str, volumes: Sequence[str]) -> None:
        """Add the pins' constraints to the services of these volumes. The nodes must have the pins' labels already."""
        async with self.pins.lock(cluster):
            for service in _unconstrained(await self.read(cluster, volumes), volumes):
                if is_settled(service):
                    await constrain(await self.clusters.manager(cluster), service, volumes)

    # --- Users

    async def observe(self, stored: StoredTransfer) -> TransferObservation:
        """Observe the nodes, pins and users of a transfer's volumes.

        The workloads are read before the cluster. Once one has taken notice of the stop, the cluster therefore shows
        all that it did, and no start of it can be missed.
        """
        if stored.transfer.is_of_old_copy:
            return TransferObservation([*map(VolumeUser, await self._old_copy_users(stored.transfer))])
        if stored.transfer.stack and stored.transfer.step in _BEFORE_STOP:
            stored = replace(stored, dependants=await self._dependants(stored) if will_start(stored) else ())
        declared = await self._declared(stored)
        if stored.on_swarm:
            observed = await self._on_swarm(stored, declared)
        else:
            observed = await self._on_engine(stored, declared)
        users = {name: workload.user for name, workload in declared.items()}
        users |= {user.name: user for user in observed.users}
        users |= {run.name: run for run in self._runs(stored, declared)}
        return replace(observed, users=tuple(users.values()), dependants=stored.dependants)

    async def _old_copy_users(self, transfer: Transfer) -> set[str]:
        """The containers that run on an old copy. If its node's engine cannot tell, the services with a task there."""
        volume = transfer.volume
        data = await self.read(transfer.cluster, [volume])
        node = data.node(transfer.source_id)
        if node and (running := await self._running_on(transfer.cluster, node)) is not None:
            return {f"container {container.name}" for container in _mounting_containers(running, [volume])}
        tasks = ((service, task) for service in data.users(volume) for task in unended(service, data.tasks_of(service)))
        return {service.name for service, task in tasks if task.node_id == transfer.source_id}

    async def _running_on(self, cluster: str, node: Node) -> list[Container] | None:
        """The node's containers that have a process, or None if its engine is unknown or does not respond."""
        with suppress(SkepError, TimeoutError):
            async with asyncio.timeout(LOOK_S):
                if engine := await self.engine_of(cluster, node):
                    return [container for container in await engine.containers({}) if container.state not in _ENDED]
        return None

    async def _dependants(self, stored: StoredTransfer) -> tuple[Dependant, ...]:
        """The workloads that depend on the volumes' users. A user may belong to another stack, which counts too."""
        users = await self._declared(replace(stored, dependants=()))
        graph: dict[str, tuple[Dependency, ...]] = {}
        for stack in sorted({user.spec.stack.stack for user in users.values() if user.spec.stack}):
            if (document := await self.catalog.get(Key(Kind.STACK, stack))) and not document.fault:
                graph.update(dependency_order.graph_of(running_revisions(document)))
        return dependency_order.dependants_of(users, graph)

    async def _declared(self, stored: StoredTransfer) -> dict[str, _Declared]:
        """The workloads that the transfer concerns, by name, as the store knows them."""
        found = {}
        cluster = stored.transfer.cluster
        for document in await self.catalog.list(Kind.WORKLOAD):
            spec = spec_of(document.spec)
            if not (isinstance(spec, WorkloadSpec) and (spec.mounts or spec.stack) and concerns(stored, spec)):
                continue
            if (self.observations.made_in(document.key) or spec.cluster) in ("", cluster):
                user = await self._user(stored, document, spec)
                if user.is_managed or not user.is_bystander:
                    found[spec.name] = _Declared(spec, user, await self._runs_once(stored, document, spec))
        return found

    async def _user(self, stored: StoredTransfer, document: SpecDocument, spec: WorkloadSpec) -> VolumeUser:
        """Judge a workload from its spec and its last reconcile, without a look at the cluster."""
        record = await self.observations.record(document.key)
        seen = self.observations.seen(document.key)
        is_unmanaged = bool(document.fault) or is_taken_over(document, record)
        has_replicas = not document.removed and (bool(spec.count) or spec.mode == "global")
        should_run = has_replicas and not stopped_by(document) and not is_unmanaged
        is_starting = any(entry.kind is not ActionKind.STOP for entry in record.ledger.entries)
        has_noticed = seen is not None and seen.desired.stopped and not is_starting
        is_job = await self._runs_once(stored, document, spec) or bool(record.ledger.completed)
        has_damaged_volume = any(keeps_stopped(volume, spec) for volume in self._damaged(stored))
        return VolumeUser(
            spec.name,
            is_managed=not is_unmanaged,
            is_wanted=should_run and not is_job and not has_damaged_volume,
            is_releasing=should_run
            and not is_job
            and record.begun > record.settled
            and has_unsettled_template(document, record),
            is_unsettled=document.removed or (has_replicas and not is_unmanaged and not has_noticed),
            is_bystander=not disturbs(stored, spec),
            has_domain=bool(spec.stack and spec.stack.options.domains),
            stack=spec.stack.stack if spec.stack else "",
        )

    async def _runs_once(self, stored: StoredTransfer, document: SpecDocument, spec: WorkloadSpec) -> bool:
        """Like `_is_job`, also after a rollback, since which no service waits for the job."""
        stack = await self.catalog.get(Key(Kind.STACK, document.owner.stack)) if document.owner else None
        return _is_job(stored, spec) or is_left_job(document, stack)

    def _damaged(self, stored: StoredTransfer) -> list[StoredTransfers]:
        """The documents of the half-restored volumes on which no service starts, even after this transfer."""
        transfer = stored.transfer
        records = self.pins.transfers
        damaged = [document for document in records.open(transfer.cluster) if document.damage]
        if stored.outcome:  # a transfer that has failed fixes nothing
            return damaged
        others = (document for document in damaged if document.volume not in transfer.volumes)
        # `of` hides the damage that another active transfer may fix.
        return [document for document in others if records.of(document.cluster, document.volume).damage]

    def _runs(self, stored: StoredTransfer, workloads: Collection[str]) -> Iterator[VolumeUser]:
        """The runs that the transfer waits for. Later ones wait for it."""
        if stored.transfer.step not in _BEFORE_STOP:
            return
        for runs in filter(None, map(self.runs.known, workloads)):
            earlier = (run for run in runs.history.runs if run.state.is_active and run.created_s <= stored.since_s)
            yield from (VolumeUser(run.name, is_busy=True) for run in earlier)

    async def _on_swarm(self, stored: StoredTransfer, declared: Mapping[str, _Declared]) -> TransferObservation:
        """Observe a transfer's volumes in a Swarm."""
        transfer = stored.transfer
        nodes = watched_nodes(stored)
        data = await self.read(transfer.cluster, transfer.volumes, declared)
        data = replace(data, tasks=self.early_stops.with_ends(data.tasks))
        pins = [pin for volume in transfer.volumes if (pin := site_of(data, volume).pin)]
        homes = {pin.volume: pin.node_id for pin in pins}
        services = _mounting_services(stored, data)
        users = _service_users(stored, data, services, declared, homes)
        if transfer.step in _BEFORE_STOP:
            users += await self._unmanaged_containers(stored, [node for node in data.nodes if node.id in nodes])
        placement_fault = await self._placement_fault(stored, data)
        absent = await self._absent_volumes(stored, data) if transfer.step is TransferStep.STOP else ()
        task_ids = {task.id for service in services for task in data.tasks_of(service) if task.node_id in nodes}
        may_constrain = transfer.step in (TransferStep.QUEUED, TransferStep.CONSTRAIN)
        return TransferObservation(
            users,
            task_ids,
            nodes={node.id: routes.why_closed(node) for node in data.nodes},
            pins=homes,
            labels={name: node.id for node in data.nodes for name in volumes_on(node) if homes.get(name) == node.id},
            strays={pin.volume: pin.strayed_to for pin in pins if pin.strayed_to},
            unconstrained=[service.name for service in _unconstrained(data, transfer.volumes)] if may_constrain else (),
            placement_fault=placement_fault,
            absent=absent,
        )

    async def _placement_fault(self, stored: StoredTransfer, data: SwarmData) -> str:
        """Why services could no longer follow their volumes to a new node, or ""."""
        changes = routes.node_changes(stored)
        specs = await self.specs(stored.transfer.cluster) if changes else ()
        faults = (routes.late_placement_fault(change, data, specs) for change in changes)
        return next(filter(None, faults), "")

    async def _absent_volumes(self, stored: StoredTransfer, data: SwarmData) -> list[str]:
        """The volumes that were new to their targets in the plan, and that these nodes' engines still lack."""
        absent = []
        for item in stored.items:
            node = data.node(item.target_id) if item.is_new else None
            if node and (await self.pins.look_for(stored.transfer.cluster, item.volume, [node])).lacks:
                absent.append(item.volume)
        return absent

    async def _unmanaged_containers(self, stored: StoredTransfer, nodes: Sequence[Node]) -> list[VolumeUser]:
        """The running containers that mount the volumes and belong to no service, so that no stop would reach them.

        Only a node's own engine shows them. A copy needs no way to that engine, so a node without one is passed over.
        """
        if TransferStep.STOP not in stored.steps:
            return []
        running: list[Container] = []
        for node in nodes:
            running += await self._running_on(stored.transfer.cluster, node) or ()
        return [
            VolumeUser(f"container {container.name}", is_managed=False, is_active=True)
            for container in _mounting_containers(running, guarded_volumes(stored))
            if TASK_LABEL not in container.labels
        ]

    async def _on_engine(self, stored: StoredTransfer, declared: Mapping[str, _Declared]) -> TransferObservation:
        """Observe a transfer's volume on its plain Engine."""
        [source] = watched_nodes(stored)
        containers = _mounting_containers(
            await self.static.engine(stored.transfer.cluster, source).containers({}), guarded_volumes(stored)
        )
        users = {name: workload.user for name, workload in declared.items()}
        container_ids = set()
        killed = set()
        for container in containers:
            name = container.labels.get(WORKLOAD_LABEL) or self._adopter(container, declared)
            runs = container.state not in _ENDED
            if RUN_LABEL in container.labels:
                users[container.name] = VolumeUser(container.name, is_active=runs, is_busy=runs)
            elif name in declared:
                user = users[name]
                restart = with_restart(declared[name].spec).restart
                is_healthy = container.state == "running" and container.health in ("", "healthy")
                has_finished = restart.is_one_shot and container.state == "exited"
                is_up = is_healthy or (has_finished and stored.transfer.step is TransferStep.START)
                users[name] = replace(
                    user,
                    is_active=user.is_active or runs,
                    is_up=user.is_up or is_up,
                    is_busy=user.is_busy or (runs and restart.once),
                )
            elif name and await self.catalog.get(Key(Kind.WORKLOAD, name)):
                continue  # the transfer does not concern its workload, so it only reads
            else:
                users[container.name] = VolumeUser(
                    f"container {container.name}", is_managed=False, is_active=runs, is_up=runs
                )
            container_ids.add(container.id)
            if container.exit_code == KILLED_CODE:
                killed.add(name)
        return TransferObservation(tuple(users.values()), container_ids, {source: ""}, killed=killed)

    def _adopter(self, container: Container, workloads: Collection[str]) -> str:
        """The workload that has adopted a container, which therefore lacks skep's labels, or ""."""
        for name in workloads:
            seen = self.observations.seen(Key(Kind.WORKLOAD, name))
            if seen and any(member.id == container.id and not member.foreign for member in seen.observed.members):
                return name
        return ""


def _is_job(stored: StoredTransfer, spec: WorkloadSpec) -> bool:
    """Whether a workload runs once and ends.

    A migration need not have the mode of a job. It is one if another service waits for it to complete.
    """
    needs = (need for dependant in stored.dependants for need in dependant.needs)
    return spec.restart.once or any((need.service, need.condition) == (spec.name, "completed") for need in needs)


def _unconstrained(data: SwarmData, volumes: Sequence[str]) -> list[Service]:
    """The services that Swarm may start on another node. A job that has finished starts nowhere."""
    names = {name for volume in volumes for name in site_of(data, volume).unpinned}
    services = (service for service in data.services if service.name in names and RUN_LABEL not in service.labels)
    return [service for service in services if not would_rerun(data, service, volumes)]


def _mounting_containers(containers: Sequence[Container], volumes: Collection[str]) -> list[Container]:
    """The containers that mount any of these volumes, apart from skep's own restic jobs."""
    users = (container for container in containers if any(volume.name in volumes for volume in container.volumes))
    return [container for container in users if HELPER_LABEL not in container.labels]


def _mounting_services(stored: StoredTransfer, data: SwarmData) -> list[Service]:
    """The services that mount a volume whose users matter now. A backup minds only those that write."""
    guarded = {*guarded_volumes(stored)}
    is_backup = stored.transfer.kind is TransferKind.BACKUP
    return [
        service for service in data.services if guarded.intersection(local_volumes(service.spec, written=is_backup))
    ]


def _service_users(
    stored: StoredTransfer,
    data: SwarmData,
    mounting: Sequence[Service],
    declared: Mapping[str, _Declared],
    homes: Mapping[str, str],
) -> list[VolumeUser]:
    """The users for the services that mount the volumes, and in a stack also for those that only depend on them."""
    is_stack = bool(stored.transfer.stack)
    # For the order of a stack's stop, its tasks count on every node that is not down.
    live_nodes = {node.id for node in data.nodes if is_stack and node.state != "down"}
    nodes = {*watched_nodes(stored), *live_nodes}
    users = [replace(_service_user(data, service, declared, nodes, homes), is_bystander=False) for service in mounting]
    if is_stack:
        others = (service for service in data.services if service.name in declared and service not in mounting)
        users += [_service_user(data, service, declared, live_nodes, homes) for service in others]
    return users


def _service_user(
    data: SwarmData,
    service: Service,
    declared: Mapping[str, _Declared],
    nodes: Collection[str],
    pins: Mapping[str, str],
) -> VolumeUser:
    """Judge a service from its tasks on these `nodes`, and from its workload if it has one.

    `pins` has the ID of each volume's node.
    """
    tasks = data.tasks_of(service)
    workload = declared.get(service.name)
    unended_tasks = [task for task in unended(service, tasks) if task.node_id in nodes or not task.node_id]
    homes = {pins[volume] for volume in local_volumes(service.spec, written=True) if volume in pins}
    is_up = any(task.runs and (not homes or task.node_id in homes) for task in tasks)
    is_job = RUN_LABEL in service.labels or (workload is not None and workload.is_job)
    is_managed = is_job or any(service.name == canary_name(name) for name in declared)
    user = workload.user if workload else VolumeUser(service.name, is_managed=is_managed)
    return replace(
        user,
        is_active=bool(unended_tasks),
        is_up=is_up,
        has_given_up=not (is_stopped(service.spec) or needs_stop(service, tasks, has_completed=False)),
        is_starting=any((task.state, task.desired_state) == ("starting", "running") for task in tasks),
        is_wanted=user.is_wanted and not has_completed(service, tasks),
        is_busy=is_job and any(task.node_id for task in unended_tasks),
    )
