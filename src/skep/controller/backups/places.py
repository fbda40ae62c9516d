"""Finds a volume's cluster and nodes, and observes its users, on a Swarm or on plain Engines."""

import asyncio
from collections.abc import Awaitable, Callable, Collection, Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, replace

from skep.controller.backups.marks import Marks
from skep.controller.backups.stops import Stops
from skep.controller.clusters.registry import ClusterRegistry
from skep.controller.clusters.static import StaticClusters
from skep.controller.clusters.topology import unplaced
from skep.controller.loop.observations import Observations
from skep.controller.repository.revisions import stopped_by
from skep.controller.repository.specs import SpecCatalog
from skep.controller.repository.stack_history import running_revisions
from skep.controller.runs.records import RunRecords
from skep.controller.volume_pins import LOOK_S, Pins, constrain
from skep.controller.workloads.swarm.group_readiness import is_newer
from skep.controller.workloads.swarm.stack_services import is_taken_over
from skep.controller.workloads.swarm.stops import needs_stop, unended
from skep.model.engine import ClusterKind, Container, EngineState, Node, Service
from skep.model.errors import NotFoundError, RefusedError, SkepError, UnavailableError
from skep.model.plan import ActionKind
from skep.model.restic import HELPER_LABEL
from skep.model.runs import RUN_LABEL
from skep.model.service_drain import is_settled
from skep.model.service_stop import is_stopped
from skep.model.service_update import has_completed
from skep.model.spec import Key, Kind, WorkloadSpec
from skep.model.stack import Dependency
from skep.model.transfers import Dependant, StoredTransfer, StoredTransfers, TransferKind, TransferRequest, TransferStep
from skep.model.volumes import local_volumes, volumes_on
from skep.planner.backups import plans, turns
from skep.planner.backups.observation import TransferObservation, User, guarded_volumes, watched_nodes, will_start
from skep.planner.backups.plans import EngineVolumes, Route
from skep.planner.backups.records import concerns, disturbs, keeps_stopped, mounted
from skep.planner.render.service_spec import WORKLOAD_LABEL, canary_name
from skep.planner.stacks.on_engine import with_restart
from skep.planner.volumes.changes import VolumeSurvey, survey_of, would_rerun
from skep.planner.volumes.sites import SwarmData, pin_to, site_of
from skep.ports import Engine
from skep.store.documents import SpecDocument, spec_of

TASK_LABEL = "com.docker.swarm.task.id"

_ENDED = ("created", "exited", "dead")


@dataclass(frozen=True, slots=True)
class _Declared:
    """A workload that a transfer concerns. Its `user` lacks what only the cluster can tell."""

    spec: WorkloadSpec
    user: User
    is_job: bool


@dataclass(frozen=True, slots=True)
class Places:
    """`find_node` takes a node's name and cluster, and returns its ID. `engine_of` returns its engine, if known."""

    catalog: SpecCatalog
    observations: Observations
    clusters: ClusterRegistry
    static: StaticClusters
    pins: Pins
    runs: RunRecords
    find_node: Callable[[str, str], Awaitable[str]]
    engine_of: Callable[[str, Node], Awaitable[Engine | None]]
    marks: Marks
    stops: Stops

    # --- Requests

    async def cluster_of(self, volume: str, named: str) -> str:
        """The named cluster, or the one that knows the volume, or the only one. This calls no engine."""
        names = await self.clusters.names()
        if named and named not in names:
            raise NotFoundError(unplaced(named, names))
        if named or len(names) == 1:
            return named or names[0]
        used = [one for one in names if await self.is_used(one, volume)]
        found = used or sorted(self.pins.transfers.clusters_of(volume).intersection(names))
        if len(found) > 1:
            raise RefusedError(f"the clusters {', '.join(found)} each have a volume {volume}. Add --cluster")
        if not found:
            advice = "Add --cluster, or see `skep volume ls`" if names else "There is no cluster yet"
            raise NotFoundError(f"skep knows no volume named {volume}. {advice}")
        return found[0]

    async def is_used(self, cluster: str, volume: str) -> bool:
        """Whether a workload of the cluster mounts the volume, or it has a pin there."""
        is_mounted = any(volume in mounted(one) for one in await self.specs(cluster))
        return is_mounted or volume in await self.pins.stored(cluster)

    async def specs(self, cluster: str) -> list[WorkloadSpec]:
        """The cluster's workloads with mounts. One that names no cluster belongs to that of its members."""
        declared = await self.pins.declared(cluster)
        return [one for one in declared if self.observations.made_in(one.key) in ("", cluster)]

    async def route(self, request: TransferRequest, cluster: str) -> Route:
        await self.marks.recall(cluster)
        if (engines := await self.engine_volumes(cluster)) is not None:
            return plans.route_on_engines(request, engines, await self.specs(cluster))
        return plans.route_on_swarm(request, *await self.survey(cluster, request.node))

    async def survey(self, cluster: str, node: str) -> tuple[VolumeSurvey, Node | None]:
        """A Swarm, and its node with this name, if any is given."""
        if cluster in self.pins.shared:
            raise RefusedError(f"the volumes of cluster {cluster} are on no node: its settings say shared_volumes")
        node_id = await self.find_node(node, cluster) if node else ""
        data = await self.read(cluster, None)
        if node_id and data.node(node_id) is None:
            raise NotFoundError(f"node {node} has just left the Swarm")
        return survey_of(data, await self.specs(cluster), await self.pins.sites(cluster, data)), data.node(node_id)

    def is_plain(self, cluster: str) -> bool:
        """Whether the cluster is known to consist of plain Engines."""
        return self.static.has(cluster) and self.static.known(cluster).kind is ClusterKind.ENGINE

    async def engine_volumes(self, cluster: str) -> Sequence[EngineVolumes] | None:
        """The volumes of each plain Engine, or None if the cluster is of another kind."""
        if not self.static.has(cluster) or (seen := await self.static.snapshot(cluster)).kind is not ClusterKind.ENGINE:
            return None
        return await asyncio.gather(*(self._volumes_of(cluster, one) for one in seen.engines))

    async def _volumes_of(self, cluster: str, engine: EngineState) -> EngineVolumes:
        found = EngineVolumes(engine.source, engine.hostname or engine.source)
        try:
            async with asyncio.timeout(LOOK_S):
                volumes = await self.static.engine(cluster, engine.source).volumes({})
        except (SkepError, TimeoutError) as error:
            return replace(found, error=str(error) or f"no response within {LOOK_S:g} s")
        return replace(found, volumes={one.name for one in volumes})

    async def read(self, cluster: str, volumes: Collection[str] | None, names: Collection[str] = ()) -> SwarmData:
        try:
            return await self.pins.read(cluster, await self.clusters.manager(cluster), volumes, names)
        except UnavailableError:
            self.clusters.doubt(cluster)
            raise

    async def pin(self, cluster: str, nodes: Mapping[str, str]) -> None:
        """Pin each volume to the node with this ID."""
        async with self.pins.lock(cluster):
            manager = await self.clusters.manager(cluster)
            known = {one.id: one for one in await manager.nodes()}
            for volume, id in nodes.items():
                if id in known:
                    await self.pins.change(cluster, manager, volume, pin_to(volume, known[id], labelled=True))

    async def constrain(self, cluster: str, volumes: Sequence[str]) -> None:
        """Give their services the constraints of these volumes, which must have their labels."""
        async with self.pins.lock(cluster):
            for service in _loose(await self.read(cluster, volumes), volumes):
                if is_settled(service):
                    await constrain(await self.clusters.manager(cluster), service, volumes)

    # --- Users

    async def observe(self, stored: StoredTransfer) -> TransferObservation:
        """The workloads are read first. Once one has taken notice of the stop, the cluster shows all that it did."""
        if stored.transfer.stack and stored.transfer.step in (TransferStep.QUEUED, TransferStep.WAIT):
            stored = replace(stored, dependants=await self._dependants(stored) if will_start(stored) else ())
        declared = await self._declared(stored)
        observed = await (self._on_swarm if stored.on_swarm else self._on_engine)(stored, declared)
        users = {name: one.user for name, one in declared.items()} | {one.name: one for one in observed.users}
        users |= {one.name: one for one in self._runs(stored, declared)}
        return replace(observed, users=tuple(users.values()), dependants=stored.dependants)

    async def _dependants(self, stored: StoredTransfer) -> tuple[Dependant, ...]:
        """A user of the volumes may belong to another stack."""
        users = await self._declared(replace(stored, dependants=()))
        graph: dict[str, tuple[Dependency, ...]] = {}
        for stack in sorted({user.spec.stack.stack for user in users.values() if user.spec.stack}):
            if (document := await self.catalog.get(Key(Kind.STACK, stack))) and not document.fault:
                graph.update(turns.graph_of(running_revisions(document)))
        return turns.dependants_of(users, graph)

    async def _declared(self, stored: StoredTransfer) -> dict[str, _Declared]:
        found = {}
        cluster = stored.transfer.cluster
        for document in await self.catalog.list(Kind.WORKLOAD):
            spec = spec_of(document.spec)
            if not (isinstance(spec, WorkloadSpec) and (spec.mounts or spec.stack) and concerns(stored, spec)):
                continue
            if (self.observations.made_in(document.key) or spec.cluster) in ("", cluster):
                user = await self._user(stored, document, spec)
                if user.is_managed or not user.is_bystander:
                    found[spec.name] = _Declared(spec, user, _is_job(stored, spec))
        return found

    async def _user(self, stored: StoredTransfer, document: SpecDocument, spec: WorkloadSpec) -> User:
        record = await self.observations.record(document.key)
        seen = self.observations.seen(document.key)
        is_foreign = bool(document.fault) or is_taken_over(document, record)
        has_replicas = not document.removed and (bool(spec.count) or spec.mode == "global")
        should_run = has_replicas and not stopped_by(document) and not is_foreign
        is_starting = any(one.kind is not ActionKind.STOP for one in record.ledger.entries)
        has_noticed = seen is not None and seen.desired.stopped and not is_starting
        is_job = _is_job(stored, spec) or bool(record.ledger.completed)
        is_held = any(keeps_stopped(volume, spec) for volume in self._damaged(stored))
        return User(
            spec.name,
            is_managed=not is_foreign,
            is_wanted=should_run and not is_job and not is_held,
            is_releasing=should_run and not is_job and record.begun > record.settled and is_newer(document, record),
            is_unsettled=document.removed or (has_replicas and not is_foreign and not has_noticed),
            is_bystander=not disturbs(stored, spec),
        )

    def _damaged(self, stored: StoredTransfer) -> list[StoredTransfers]:
        """The volumes on which no service starts, even after this transfer."""
        transfer = stored.transfer
        records = self.pins.transfers
        marked = [document for document in records.open(transfer.cluster) if document.damage]
        others = (document for document in marked if document.volume not in transfer.volumes)
        return marked if stored.outcome else [one for one in others if records.of(one.cluster, one.volume).damage]

    def _runs(self, stored: StoredTransfer, workloads: Collection[str]) -> Iterator[User]:
        """The runs that the transfer waits for. Later ones wait for it."""
        if stored.transfer.step not in (TransferStep.QUEUED, TransferStep.WAIT):
            return
        for runs in filter(None, map(self.runs.known, workloads)):
            earlier = (run for run in runs.history.runs if run.state.is_active and run.created_s <= stored.since_s)
            yield from (User(run.name, is_busy=True) for run in earlier)

    async def _on_swarm(self, stored: StoredTransfer, declared: Mapping[str, _Declared]) -> TransferObservation:
        transfer = stored.transfer
        nodes = watched_nodes(stored)
        volumes = transfer.volumes
        data = await self.read(transfer.cluster, transfer.volumes, declared)
        is_backup = transfer.kind is TransferKind.BACKUP
        guarded = {*guarded_volumes(stored)}
        services = [one for one in data.services if guarded.intersection(local_volumes(one.spec, written=is_backup))]
        found = [pin for volume in volumes if (pin := site_of(data, volume).pin)]
        pins = {pin.volume: pin.node_id for pin in found}
        alive = {node.id for node in data.nodes if transfer.stack and node.state != "down"}  # for the order of its stop
        users = [
            replace(_service_user(data, one, declared, {*nodes, *alive}, pins), is_bystander=False) for one in services
        ]
        others = (service for service in data.services if service.name in declared and service not in services)
        users += [_service_user(data, service, declared, alive, pins) for service in others if transfer.stack]
        if transfer.step in (TransferStep.QUEUED, TransferStep.WAIT):
            users += await self._strangers(stored, [one for one in data.nodes if one.id in nodes])
        changes = plans.node_changes(stored)
        specs = await self.specs(transfer.cluster) if changes else ()
        return TransferObservation(
            users,
            placement_fault=next(
                filter(None, (plans.late_placement_fault(change, data, specs) for change in changes)), ""
            ),
            is_blank=transfer.step is TransferStep.STOP and await self._is_blank(stored, data),
            marks={task.id for one in services for task in data.tasks_of(one) if task.node_id in nodes},
            nodes={one.id: plans.closed_why(one) for one in data.nodes},
            pins=pins,
            strays={pin.volume: pin.strayed_to for pin in found if pin.strayed_to},
            loose=[one.name for one in _loose(data, volumes)]
            if transfer.step in (TransferStep.QUEUED, TransferStep.CONSTRAIN)
            else (),
            labels={volume: one.id for one in data.nodes for volume in volumes_on(one) if pins.get(volume) == one.id},
        )

    async def _is_blank(self, stored: StoredTransfer, data: SwarmData) -> bool:
        for cargo in stored.items:
            node = data.node(cargo.target_id) if cargo.is_new else None
            if not (node and (await self.pins.look_for(stored.transfer.cluster, cargo.volume, [node])).lacks):
                return False
        return True

    async def _strangers(self, stored: StoredTransfer, nodes: Sequence[Node]) -> list[User]:
        """Containers that belong to no service. Only a node's own engine shows them, and a copy needs no way to it."""
        found: list[Container] = []
        for node in nodes if TransferStep.STOP in stored.steps else ():
            with suppress(SkepError, TimeoutError):
                async with asyncio.timeout(LOOK_S):
                    engine = await self.engine_of(stored.transfer.cluster, node)
                    found += _mounting(await engine.containers({}), stored) if engine else ()
        strangers = (one for one in found if TASK_LABEL not in one.labels and one.state not in _ENDED)
        return [User(f"container {one.name}", is_managed=False, is_active=True) for one in strangers]

    async def _on_engine(self, stored: StoredTransfer, declared: Mapping[str, _Declared]) -> TransferObservation:
        [source] = watched_nodes(stored)
        containers = _mounting(await self.static.engine(stored.transfer.cluster, source).containers({}), stored)
        users = {name: one.user for name, one in declared.items()}
        marks = set()
        for one in containers:
            name = one.labels.get(WORKLOAD_LABEL) or self._adopter(one, declared)
            runs = one.state not in _ENDED
            if RUN_LABEL in one.labels:
                users[one.name] = User(one.name, is_active=runs, is_busy=runs)
            elif name in declared:
                user = users[name]
                restart = with_restart(declared[name].spec).restart
                is_up = one.state == "running" and one.health in ("", "healthy")
                is_up = is_up or (
                    restart.is_one_shot and one.state == "exited" and stored.transfer.step is TransferStep.START
                )
                users[name] = replace(
                    user,
                    is_active=user.is_active or runs,
                    is_up=user.is_up or is_up,
                    is_busy=user.is_busy or (runs and restart.once),
                )
            elif name and await self.catalog.get(Key(Kind.WORKLOAD, name)):
                continue  # it only reads
            else:
                users[one.name] = User(f"container {one.name}", is_managed=False, is_active=runs, is_up=runs)
            marks.add(one.id)
        return TransferObservation(tuple(users.values()), marks, {source: ""})

    def _adopter(self, container: Container, workloads: Collection[str]) -> str:
        """The workload that has adopted a container, which therefore lacks skep's labels, or ""."""
        for name in workloads:
            seen = self.observations.seen(Key(Kind.WORKLOAD, name))
            if seen and any(one.id == container.id and not one.foreign for one in seen.observed.members):
                return name
        return ""


def _is_job(stored: StoredTransfer, spec: WorkloadSpec) -> bool:
    """A migration need not have the mode of a job. It is one if another service waits for it to complete."""
    needs = (need for dependant in stored.dependants for need in dependant.needs)
    return spec.restart.once or any((need.service, need.condition) == (spec.name, "completed") for need in needs)


def _loose(data: SwarmData, volumes: Sequence[str]) -> list[Service]:
    """The services that Swarm may start on another node. A job that has finished starts nowhere."""
    names = {name for volume in volumes for name in site_of(data, volume).unpinned}
    services = (one for one in data.services if one.name in names and RUN_LABEL not in one.labels)
    return [one for one in services if not would_rerun(data, one, volumes)]


def _mounting(containers: Sequence[Container], stored: StoredTransfer) -> list[Container]:
    users = (one for one in containers if any(volume.name in guarded_volumes(stored) for volume in one.volumes))
    return [one for one in users if HELPER_LABEL not in one.labels]


def _service_user(
    data: SwarmData,
    service: Service,
    declared: Mapping[str, _Declared],
    nodes: Collection[str],
    pins: Mapping[str, str],
) -> User:
    tasks = data.tasks_of(service)
    own = declared.get(service.name)
    left = [task for task in unended(service, tasks) if task.node_id in nodes or not task.node_id]
    homes = {pins[volume] for volume in local_volumes(service.spec, written=True) if volume in pins}
    is_up = any(task.runs and (not homes or task.node_id in homes) for task in tasks)
    is_job = RUN_LABEL in service.labels or (own is not None and own.is_job)
    is_managed = is_job or any(service.name == canary_name(name) for name in declared)
    user = own.user if own else User(service.name, is_managed=is_managed)
    return replace(
        user,
        is_active=bool(left),
        is_up=is_up,
        has_given_up=not (is_stopped(service.spec) or needs_stop(service, tasks, has_completed=False)),
        is_starting=any((task.state, task.desired_state) == ("starting", "running") for task in tasks),
        is_wanted=user.is_wanted and not has_completed(service, tasks),
        is_busy=is_job and any(task.node_id for task in left),
    )
