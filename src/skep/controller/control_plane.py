"""Builds the controller's parts, and runs them for one term of leadership.

A request to change an object goes to `commands/`, which stores the spec and wakes the object's worker in `loop/`. The
worker's reconciler acts through a backend in `groups/` or `workloads/`. `status/` answers from the last reconcile.

All I/O goes through ports, so the simulation runs this same code. Rule numbers in this package, such as W2 or N15,
refer to docs/reference/semantics.md.
"""

import asyncio
import random
from collections.abc import Awaitable, Callable, Mapping
from dataclasses import dataclass, field
from functools import partial
from typing import Protocol

from skep import __version__
from skep.controller.admission.checks import Checks
from skep.controller.admission.conflicts import ConflictCheck
from skep.controller.admission.preview import EffectPredictor, Preview
from skep.controller.admission.subnet_checks import SubnetChecks
from skep.controller.admission.swarm_safety import SafetyCheck
from skep.controller.admission.validation import ClusterKinds, Validator
from skep.controller.admission.volume_checks import VolumeChecks
from skep.controller.alerts.alerts import Alerts
from skep.controller.alerts.courier import CourierParts
from skep.controller.alerts.results import Results
from skep.controller.automation.backup_schedules import BackupSchedules
from skep.controller.automation.doctor_schedules import DoctorSchedules
from skep.controller.automation.maintenance_schedules import MaintenanceSchedules
from skep.controller.automation.run_schedules import RunSchedules
from skep.controller.automation.scheduler import Scheduler, Schedules
from skep.controller.backups.driver import Driver
from skep.controller.backups.guard import TransferGuard, hold_of_run
from skep.controller.backups.places import Places
from skep.controller.backups.policies import Policies
from skep.controller.backups.problems import BackupProblems
from skep.controller.backups.restic_jobs import ResticJobs
from skep.controller.backups.transfers import Transfers
from skep.controller.backups.upkeep import Upkeep
from skep.controller.clusters.event_watch import EventWatch
from skep.controller.clusters.registry import ClusterRegistry
from skep.controller.clusters.static import StaticClusters
from skep.controller.clusters.topology import Topology
from skep.controller.commands.clusters import ClusterCommands
from skep.controller.commands.commands import Commands
from skep.controller.commands.dry_runs import DryRuns
from skep.controller.commands.intake import Intake
from skep.controller.commands.lifecycle import Lifecycle
from skep.controller.commands.writer import SpecWriter
from skep.controller.disks.disks import DiskParts, Disks
from skep.controller.disks.gauge import Gauge
from skep.controller.disks.needs import StoredNeeds
from skep.controller.disks.sweeps import Sweeps
from skep.controller.doctor.doctor import Doctor
from skep.controller.doctor.records import CheckupRecords
from skep.controller.groups.backend import GroupBackend
from skep.controller.groups.data_guard import DataGuard
from skep.controller.groups.homes import GroupHomes
from skep.controller.groups.hosts.backend import HostBackend, HostGroups
from skep.controller.groups.hosts.group import HostParts
from skep.controller.groups.hosts.roster import Roster
from skep.controller.groups.machine_reach import MachineReach
from skep.controller.groups.move_advice import MoveAdviser
from skep.controller.kinds.group import GroupKind
from skep.controller.kinds.handler import KindHandler
from skep.controller.kinds.members import KindParts
from skep.controller.kinds.stack import StackKind
from skep.controller.kinds.workload import WorkloadKind
from skep.controller.loop.backend import Backend, DrainScope
from skep.controller.loop.late_calls import LateCalls
from skep.controller.loop.observations import Observations
from skep.controller.loop.reconciler import Actions
from skep.controller.loop.wakeups import Wakeups
from skep.controller.loop.worker import KeyReconciler, WorkerPool
from skep.controller.maintenance.problems import MaintenanceProblems
from skep.controller.maintenance.records import MaintenanceRecords
from skep.controller.maintenance.rounds import Rounds
from skep.controller.maintenance.sight import MaintenanceParts
from skep.controller.node_facts.facts import NodeFacts
from skep.controller.node_facts.probes import Probes
from skep.controller.operations.data_drains import DataDrains
from skep.controller.operations.drain_queue import DrainQueue
from skep.controller.operations.exec_sessions import ExecSessions
from skep.controller.operations.logs.connections import LogConnections
from skep.controller.operations.logs.run_logs import RunLogs
from skep.controller.operations.logs.stream import WorkloadLogs
from skep.controller.operations.node_engines import NodeEngines, Replicas
from skep.controller.operations.nodes import Nodes
from skep.controller.operations.volumes import Volumes
from skep.controller.repository.events import EventLog
from skep.controller.repository.records import RecordRepository
from skep.controller.repository.specs import SpecCatalog
from skep.controller.runs.copies import Copies
from skep.controller.runs.guard import RunGuard
from skep.controller.runs.jobs import Jobs
from skep.controller.runs.problems import RunProblems
from skep.controller.runs.records import RunRecords
from skep.controller.runs.runs import Runs
from skep.controller.stacks.images import StackImages
from skep.controller.stacks.object_drivers import ObjectDrivers
from skep.controller.stacks.objects import StackObjects
from skep.controller.stacks.service_changes import ServiceChanges
from skep.controller.stacks.survey import Surveyor
from skep.controller.status.overview.readers import Sources
from skep.controller.status.schedule_views import ScheduleViews
from skep.controller.status.status import Status
from skep.controller.volume_pins import Pins
from skep.controller.workloads.backend import WorkloadBackend
from skep.controller.workloads.containers.adoption import Adoptions
from skep.controller.workloads.containers.backend import ContainerBackend
from skep.controller.workloads.containers.inventory import CLASSIC_AGE_S
from skep.controller.workloads.ownership import OwnerProbes
from skep.controller.workloads.swarm.actuator import Timers
from skep.controller.workloads.swarm.backend import MarkOfLogin, ServiceBackend, no_logins
from skep.controller.workloads.swarm.group_images import GroupImages
from skep.controller.workloads.swarm.group_readiness import GroupReadiness
from skep.controller.workloads.swarm.memory_kills import MemoryKills
from skep.controller.workloads.swarm.stack_services import ClientLogins, RecentImages, StackServices
from skep.model.alerts import Message, Receiver, ReceiverAnswer
from skep.model.errors import NotFoundError, RefusedError
from skep.model.images import ImageName
from skep.model.leadership import Host
from skep.model.restic import HELPER_IMAGE, Repository
from skep.model.spec import Key, Kind
from skep.model.state import Limits
from skep.model.views import (
    Info,
)
from skep.planner.draft import BURST_MAX
from skep.ports import (
    Clock,
    Engines,
    Fence,
    HostControl,
    InstancePlugin,
    MachineLogins,
    Plugins,
    Secrets,
    Senders,
    Store,
    no_fence,
)
from skep.store.documents import SpecDocument, spec_of


@dataclass(frozen=True, slots=True)
class Options:
    """Settings of the control plane. `settings/definitions.py` explains the defaults.

    call_limit: concurrent calls to one engine.
    burst: concurrent creates or destroys in a group whose machines run elsewhere and join no Swarm (W8).
    classic_age_s: maximum age of a classic Swarm manager's cache.
    own_machine: logical ID of the machine that skep runs on.
    host: this server, if it shares its store with others.
    overview: keep the overview up to date, and record its problems as events. Alerts need it.
    doctor: the schedules of checkups, by cluster.
    helper_images: the images of skep's own containers, besides `backup_image`.
    """

    controller: str = "skep"
    resync_s: float = 30.0
    poll_s: float = 10.0
    drain_wait_s: float = 600.0
    history: int = 10
    events_kept: int = 1000
    call_limit: int = 4
    burst: int = BURST_MAX
    classic_age_s: float = CLASSIC_AGE_S
    own_machine: str = ""
    host: Host | None = None
    overview: bool = True
    receivers: tuple[Receiver, ...] = ()
    repositories: Mapping[str, Repository] = field(default_factory=dict)
    backup_image: str = HELPER_IMAGE
    doctor: Mapping[str, str] = field(default_factory=dict)
    disk_check_s: float = 0.0
    clean_images: frozenset[str] = frozenset()
    helper_images: tuple[str, ...] = ()
    limits: Limits = field(default_factory=Limits)


async def _no_engine(which: ImageName) -> str:
    raise NotFoundError("this server has no engine to build images on")


@dataclass(frozen=True, slots=True)
class Server:
    """The process that runs the control plane, as the API shows it.

    name, store: the server's name and its store's URL, for `skep leader`.
    build_image: builds an image on the local engine, and returns its name.
    """

    info: Info = field(default_factory=lambda: Info("skep", __version__, "", "", 0))
    name: str = ""
    store: str = ""
    build_image: Callable[[ImageName], Awaitable[str]] = _no_engine


class _NoSenders:
    """For a control plane without receivers."""

    async def send(self, receiver: Receiver, message: Message) -> ReceiverAnswer:
        return await self.ping(receiver)

    async def ping(self, receiver: Receiver) -> ReceiverAnswer:
        return ReceiverAnswer(False, "this program sends no alerts")


@dataclass(frozen=True, slots=True)
class Dependencies:
    """The external dependencies of the control plane.

    watched: instance plugins whose event streams wake groups.
    static: clusters defined in the settings.
    clusters: static clusters, and clusters formed by manager groups.
    mark_of_login: detects a new login of this host to an image's registry.
    node_endpoints: the setting `node_endpoint`, by cluster.
    fence: checked before each action.
    logins: without them, only instance plugins that know endpoints can form a Swarm.
    shared_volumes: the clusters whose volumes lie on a shared file system, and need no pins.
    host_control: without it, no host can be maintained.
    """

    store: Store
    clock: Clock
    rng: random.Random
    plugins: Plugins
    watched: Mapping[str, InstancePlugin]
    secrets: Secrets
    engines: Engines
    static: StaticClusters
    clusters: ClusterRegistry
    wakeups: Wakeups
    mark_of_login: MarkOfLogin = no_logins
    node_endpoints: Mapping[str, str] = field(default_factory=dict)
    fence: Fence = no_fence
    logins: MachineLogins | None = None
    shared_volumes: frozenset[str] = frozenset()
    server: Server = field(default_factory=Server)
    senders: Senders = field(default_factory=_NoSenders)
    host_control: HostControl | None = None


class LeaderTask(Protocol):
    """Background work that only the leader does. It is cancelled when the term ends, and its failure ends the term."""

    async def run(self) -> None: ...


class ControlPlane:
    """One skep controller. Its public attributes are the parts that serve requests."""

    def __init__(self, world: Dependencies, options: Options) -> None:
        self._world, self._options, self.server = world, options, world.server
        self._kinds: dict[Kind, KindHandler] = {}
        self._build_state(world, options)
        self._build_operations(world, options)
        self._build_volumes(world, options)
        self.doctor = self._doctor(world, options)
        self.disks = self._disks(world, options)
        self.maintenance = self._maintenance(world)
        self._build_commands(world)
        self.alerts = self._alerts(world, options)
        self._leader_tasks: dict[str, LeaderTask] = {
            **({"late calls": self._late_calls} if options.host else {}),
            **({"overview": self.status.monitor} if options.overview else {}),
            "hosts": self._hosts,
            "drains": self._drain_queue,
            **({"alerts": self.alerts} if options.overview else {}),
            "runs": self.runs.runner,
            "schedules": self._scheduler(RunSchedules(self.catalog, self.runs, self.status)),
            "transfers": self._transfer_driver,
            **self._backup_tasks(world),
            "data drains": self._data_drains,
            "probes": self.node_facts.probes,
            "checkups": self._scheduler(DoctorSchedules(self.doctor)),
            **({"disks": self.disks} if options.disk_check_s else {}),
            **self._maintenance_tasks(world),
        }
        """They start in this order, on which the seeds of the simulation depend."""

    # --- Building

    def _build_state(self, world: Dependencies, options: Options) -> None:
        """The stored objects, and where they live."""
        self.catalog = catalog = SpecCatalog(world.store, options.history)
        self.event_log = EventLog(world.store, world.clock, options.events_kept)
        self.observations = observations = Observations(catalog, world.wakeups, world.clock, world.fence)
        self.ready = observations.ready
        self._topology = topology = Topology(world.plugins, world.clusters.standing, observations.made_in)
        world.clusters.attach(self._formed_clusters, lambda group: observations.made_in(Key(Kind.GROUP, group)))
        self._homes = GroupHomes(world.store, world.plugins, options.host, catalog, topology)
        world.clusters.elsewhere = self._homes.of_cluster
        roster = Roster(world.store, catalog, world.clusters)
        parts = HostParts(
            roster, world.clusters, world.engines, self.event_log, world.clock, world.rng, world.wakeups.wake
        )
        self._hosts = HostGroups(catalog, topology, parts)
        self._late_calls = LateCalls(world.store, world.clock)
        self._group_images = GroupImages(catalog, topology, world.plugins, observations)
        self._owner_probes = OwnerProbes(world.clock, options.controller, self._managed_uids)
        self.client_logins = ClientLogins()

    def _build_operations(self, world: Dependencies, options: Options) -> None:
        """The parts that run beside the reconcile loop: runs, status, logs, shells and drains."""
        store, clusters, static, clock = world.store, world.clusters, world.static, world.clock
        catalog, observations, event_log = self.catalog, self.observations, self.event_log
        endpoints, roster = world.node_endpoints, self._hosts.parts.roster
        self._reach = (
            MachineReach(world.plugins, world.engines, world.logins, endpoints, clock) if world.logins else None
        )
        self.replicas = Replicas(catalog, clusters, observations)
        self.node_engines = engines = NodeEngines(
            catalog, world.plugins, static, world.engines, endpoints, roster, observations, self._reach
        )
        self.pins = Pins(
            store, catalog, clusters, event_log, engines.if_known, engines.machine_of, world.shared_volumes
        )
        self._run_records, name = RunRecords(store, observations), options.controller
        copies = Copies(catalog, observations, clusters, static, self.pins, self.client_logins, clock, name)
        self._jobs, hold = Jobs(clusters, static, name), partial(hold_of_run, self.pins.transfers, catalog)
        self.runs = Runs(self._run_records, copies, self._jobs, hold, event_log)
        probes = Probes(store, self._jobs, observations, clock)
        self.node_facts = NodeFacts(self._jobs, probes, self._group_images, options.backup_image, clock)
        sources = Sources(clusters, static, engines.of_node, clock, options.resync_s)
        self.schedules = ScheduleViews(catalog, self.runs, clock)
        self.status = Status(
            store,
            catalog,
            observations,
            self._kinds,
            event_log,
            sources,
            world.engines,
            world.secrets,
            world.wakeups,
            self.schedules,
        )
        connections = LogConnections(engines.of_replica, clusters.manager)
        self.logs = WorkloadLogs(self.replicas, connections, clock)
        self.run_logs = RunLogs(self.runs, connections, clock)
        self.exec = ExecSessions(self.replicas, engines, event_log, clock, world.rng)
        self._drain_queue = DrainQueue(
            store, clusters, event_log, clock, world.rng, self._drain_scope, self.pins, observations
        )
        world.wakeups.listeners.append(self._drain_queue.cluster_changed)

    def _build_volumes(self, world: Dependencies, options: Options) -> None:
        """The parts that list, pin, back up, restore and move volumes, and the requests about nodes."""
        clusters, clock, pins, engine_of = world.clusters, world.clock, self.pins, self.node_engines.if_known
        observations, event_log = self.observations, self.event_log
        places = Places(
            self.catalog, observations, clusters, world.static, pins, self._run_records, self._node_id, engine_of
        )
        self.restic_jobs = jobs = ResticJobs(self._jobs, options.repositories, options.backup_image, clock)
        self._transfer_driver = Driver(pins.transfers, places, jobs, event_log, clock, world.wakeups.wake)
        self.transfers = Transfers(places, jobs, event_log, clock, world.rng)
        queue, groups_on, publish = self._drain_queue, self._groups_on, self.status.monitor.set_problems
        self._data_drains = DataDrains(
            world.store, clusters, pins, self.transfers, queue, groups_on, observations, event_log, clock, publish
        )
        self.nodes = Nodes(clusters, world.static, queue, self._data_drains, groups_on, observations, clock)
        self.volumes = Volumes(pins, self.nodes, clusters, engine_of, event_log, clock, observations, places)

    def _build_commands(self, world: Dependencies) -> None:
        """The parts that change specs."""
        catalog, observations, event_log, clock = self.catalog, self.observations, self.event_log, world.clock
        checks, predictor = self._checks(world), EffectPredictor(self._topology, observations, self._hosts)
        preview = Preview(catalog, observations, predictor)
        parts = KindParts(
            catalog, event_log, observations, checks, predictor, preview, self.nodes, self._late_calls, clock, world.rng
        )
        self._kinds[Kind.GROUP] = GroupKind(parts, self._group_backend, self._homes, self._hosts)
        self._kinds[Kind.WORKLOAD] = WorkloadKind(parts, self._workload_backend)
        self._kinds[Kind.STACK] = stacks = self._stack_kind(world, parts)
        self.stacks, self.service_changes = stacks.requests, ServiceChanges(catalog)
        intake = Intake(self._kinds, checks, self._hosts)
        writer = SpecWriter(catalog, event_log, observations, predictor, clock, world.rng, self.status.spec_changed)
        self.commands = Commands(intake, writer, self._homes, self.volumes)
        self.lifecycle = Lifecycle(self._kinds, writer, self.runs)
        self.dry_runs = DryRuns(intake, writer, self._homes, preview, self.lifecycle)
        self.clusters = ClusterCommands(
            catalog,
            world.clusters,
            world.static,
            world.engines,
            world.node_endpoints,
            self._hosts,
            self.nodes,
            self.commands,
            self.status,
            observations,
            event_log,
            world.wakeups,
        )

    def _doctor(self, world: Dependencies, options: Options) -> Doctor:
        records = CheckupRecords(world.store, options.doctor, self.observations, self.status.monitor.set_problems)
        return Doctor(self.node_facts, records, self.pins, world.clock)

    def _disks(self, world: Dependencies, options: Options) -> Disks:
        needs = StoredNeeds(self.catalog, self.observations, (options.backup_image, *options.helper_images))
        sweeps, gauge = Sweeps(world.clusters, world.static, self.node_engines, needs), Gauge(self.node_facts)
        publish, login_for = self.status.monitor.set_problems, self.client_logins.for_image
        parts = DiskParts(sweeps, gauge, world.store, self.event_log, world.clock, publish, login_for)
        return Disks(parts, options.disk_check_s, options.clean_images)

    def _maintenance(self, world: Dependencies) -> Rounds:
        parts = MaintenanceParts(
            self.catalog,
            self.observations,
            world.clusters,
            world.engines,
            self.node_engines,
            world.host_control,
            self._drain_queue,
            self.pins.transfers,
            GroupReadiness(self._topology, self.observations, world.clock),
            self._drain_scope,
            self.node_facts.overlay_of,
            self.node_facts.has_image,
            world.clock,
            world.rng,
        )
        records = MaintenanceRecords(world.store, self.observations, self.event_log)
        return Rounds(records, parts, self.nodes, self._hosts, self.event_log)

    def _maintenance_tasks(self, world: Dependencies) -> dict[str, LeaderTask]:
        rounds, publish = self.maintenance, self.status.monitor.set_problems
        schedules = MaintenanceSchedules(self.catalog, self._hosts, rounds, world.clock)
        return {
            "maintenance": rounds.driver,
            "maintenance problems": MaintenanceProblems(rounds.records, world.clusters, world.clock, publish),
            "maintenance schedules": self._scheduler(schedules),
            "scheduled maintenance": schedules,
        }

    def _scheduler(self, schedules: Schedules) -> Scheduler:
        return Scheduler(self._world.store, schedules, self.observations, self._world.clock)

    def _backup_tasks(self, world: Dependencies) -> dict[str, LeaderTask]:
        """The tasks that follow the volumes' backup policies."""
        store, clock, records, monitor = world.store, world.clock, self.pins.transfers, self.status.monitor
        policies, jobs, publish = Policies(self.catalog, self._topology), self.restic_jobs, monitor.set_problems
        problems = BackupProblems(store, policies, records, clock, publish)
        monitor.last_backups = problems.last_good
        return {
            "backup schedules": self._scheduler(BackupSchedules(policies, self.transfers)),
            "backup problems": problems,
            "upkeep": Upkeep(store, policies, records, jobs, self.event_log, self.observations, clock, publish),
        }

    def _alerts(self, world: Dependencies, options: Options) -> Alerts:
        results, monitor, events = Results(self.catalog, self.observations), self.status.monitor, self.event_log
        parts = CourierParts(world.store, world.clock, world.senders, monitor, events, results, options.controller)
        return Alerts(options.receivers, parts)

    def _checks(self, world: Dependencies) -> Checks:
        catalog, topology, elsewhere = self.catalog, self._topology, self._homes.elsewhere
        plugins, clusters, static = world.plugins, world.clusters, world.static
        return Checks(
            catalog,
            Validator(plugins, ClusterKinds(catalog, topology, static), elsewhere),
            ConflictCheck(catalog, topology, plugins, static),
            SafetyCheck(catalog, topology, plugins, clusters, static, self.observations, elsewhere, self._reach),
            VolumeChecks(catalog, topology, clusters, static, self.pins, self._options.repositories, world.clock),
            SubnetChecks(catalog, topology, clusters, static),
        )

    def _stack_kind(self, world: Dependencies, parts: KindParts) -> StackKind:
        catalog, clusters, static = self.catalog, world.clusters, world.static
        drivers = ObjectDrivers(clusters, static, self.node_engines.if_known)
        objects = StackObjects(catalog, drivers, world.secrets, self.event_log)
        surveyor = Surveyor(catalog, self._topology, clusters, static, objects, self._options.controller)
        images = StackImages(self.observations, self.client_logins, RecentImages(world.clock, self._group_images))
        return StackKind(parts, surveyor, images, self.status, self.logs)

    def _group_backend(self, term: int) -> Backend:
        world, options = self._world, self._options
        machines = GroupBackend(
            self._topology,
            world.plugins,
            world.clusters,
            self._homes,
            world.clock,
            options.limits,
            options.drain_wait_s,
            options.poll_s,
            options.burst,
            options.own_machine,
            self._group_images.still_needed,
            self._reach,
        )
        groups = HostBackend(self._hosts, machines, options.limits, options.drain_wait_s, options.poll_s)
        adviser = MoveAdviser(self.pins, world.clusters, self.observations)
        return DataGuard(groups, self.pins, world.clusters, world.clock, adviser)

    def _workload_backend(self, term: int) -> Backend:
        world, options = self._world, self._options
        name, limits = options.controller, options.limits
        groups = GroupReadiness(self._topology, self.observations, world.clock, self._group_images, world.wakeups.wake)
        timers = Timers()
        stack_services = StackServices(
            world.clusters,
            world.secrets,
            world.clock,
            world.rng,
            world.mark_of_login,
            self.client_logins,
            self.catalog,
            timers,
        )
        services = ServiceBackend(
            self._topology,
            world.clusters,
            world.secrets,
            world.clock,
            world.rng,
            name,
            limits,
            groups,
            stack_services.prepare,
            timers,
            world.mark_of_login,
            self._owner_probes,
            self.logs.keep_canary,
            self._group_images,
            MemoryKills(self.node_engines.of_node),
            self.pins,
        )
        containers = ContainerBackend(
            world.static,
            Adoptions(world.store, term, self._owner_probes),
            world.secrets,
            name,
            limits,
            options.call_limit,
            options.classic_age_s,
        )
        workloads = WorkloadBackend(self._topology, world.static, services, containers)
        problems = RunProblems(self._run_records, self.status.monitor.set_problems)
        guarded = TransferGuard(workloads, self.pins.transfers, self._topology, world.clock, world.wakeups.wake)
        return RunGuard(guarded, self._run_records, self.runs.runner, problems)

    async def _node_id(self, name: str, cluster: str) -> str:
        return (await self.nodes.find_alive(name, cluster)).id

    async def _formed_clusters(self) -> frozenset[str]:
        return self._topology.formed(await self.catalog.list(Kind.GROUP))

    async def _managed_uids(self) -> frozenset[str]:
        """The UIDs of all managed objects, including predecessors that are still being deleted."""
        return frozenset(uid for d in await self.catalog.list() for uid in (d.uid, *d.lives))

    async def _groups_on(self, cluster: str) -> tuple[Key, ...]:
        places = self._topology.places(await self.catalog.list(Kind.GROUP))
        return tuple(place.key for place in places if place.cluster == cluster and place.role is not None)

    async def _drain_scope(self, cluster: str) -> DrainScope:
        return DrainScope(cluster, await self._groups_on(cluster), self._options.drain_wait_s)

    # --- Running

    def is_ready(self) -> bool:
        """Whether this is the active controller, which holds the current term."""
        return self.observations.is_ready()

    async def run(self, holder: str) -> None:
        """Acquire a leadership term and reconcile until cancelled.

        Raises StaleTermError if another controller takes over, and RefusedError if the settings and a stored manager
        group define the same cluster.
        """
        await self._check_cluster_names()
        records, documents = await self._begin_term(await self._world.store.acquire(holder))
        try:
            async with asyncio.TaskGroup() as group:
                self._start_workers(group, records)
                for name, task in self._leader_tasks.items():
                    group.create_task(task.run(), name=name)
                for kind in self._kinds.values():
                    await kind.resume_work(documents)
                self.ready.set()
        finally:
            self.ready.clear()
            self._world.wakeups.detach()

    async def stand_by(self) -> None:
        """Answer queries from the store without reconciling, as a follower does. Use this instead of `run`."""
        self.observations.is_standing_by = True
        await self._world.clusters.begin(0)
        self._reconcilers(asyncio.TaskGroup(), RecordRepository(self._world.store, self._world.clock, 0))
        await self.catalog.load()

    async def _check_cluster_names(self) -> None:
        groups = await self.catalog.list(Kind.GROUP)
        of_machines = [document for document in groups if not self._topology.lender(spec_of(document.spec))]
        both = sorted(self._topology.formed(of_machines) & set(self._world.static.names()))
        if both:
            raise RefusedError(
                f"cluster {both[0]} is defined both in the settings and by a manager group. Rename the cluster in the "
                "settings"
            )

    async def _begin_term(self, term: int) -> tuple[RecordRepository, tuple[SpecDocument, ...]]:
        """Load everything that must be known before the first reconcile."""
        await self._world.clusters.begin(term)
        self._hosts.parts.roster.term = self.pins.term = self.pins.transfers.term = term
        await self._homes.begin()
        await self.event_log.load()
        self.alerts.begin()
        self.exec.end_interrupted()
        records = RecordRepository(self._world.store, self._world.clock, term, self.status.cache.changed)
        documents = await self.catalog.take_over()
        keys = [document.key for document in documents]
        is_restored, is_shared = await records.is_just_restored(), self._options.host is not None
        await self._transfer_driver.begin(is_restored=is_restored, is_shared=is_shared)
        await records.recall(set(keys))
        self.status.monitor.begin(keys)
        await self._drain_queue.begin()
        await self._data_drains.begin(is_restored=is_restored)
        await self.maintenance.driver.begin(is_restored=is_restored)
        await self._run_records.load()
        await self.node_facts.probes.begin()
        await self.doctor.records.begin(term)
        if self._options.host:
            await self._late_calls.begin(documents, records)
        return records, documents

    def _reconcilers(self, group: asyncio.TaskGroup, records: RecordRepository) -> dict[Kind, KeyReconciler]:
        self.observations.begin(records)
        actions = Actions(group, self._world.clock, self._world.wakeups.wake, self._world.fence)
        return {kind: handler.reconciler(records, actions) for kind, handler in self._kinds.items()}

    def _start_workers(self, group: asyncio.TaskGroup, records: RecordRepository) -> None:
        """Start the workers of each kind, and the event streams that wake them."""
        world, options, views = self._world, self._options, self.status.cache
        pools = {
            kind: WorkerPool(kind, one, self.catalog, world.clock, world.rng, options.resync_s, views, records.made_in)
            for kind, one in self._reconcilers(group, records).items()
        }
        world.wakeups.attach(
            lambda key: pools[key.kind].wake(key), self.observations.keys_on, pools[Kind.WORKLOAD].wake_together
        )
        watch = EventWatch(
            world.wakeups, world.clusters, world.static, world.clock, options.controller, self._owner_probes.hear
        )
        for kind, pool in pools.items():
            group.create_task(pool.run(), name=f"controller {kind}")
        group.create_task(watch.run(world.watched, pools[Kind.GROUP].wake_all), name="watch")
