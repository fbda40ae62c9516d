"""Lists the controller's features, and runs them for one term of leadership.

A request to change an object goes to `commands/`, which stores the spec and wakes the object's worker in `loop/`. The
worker's reconciler acts through a backend in `groups/` or `workloads/`. `status/` answers from the last reconcile.

All I/O goes through ports, so the simulation runs this same code. Rule numbers in this package, such as W2 or N15,
refer to docs/reference/semantics.md.
"""

import asyncio
from functools import partial

from skep.controller.clusters.event_watch import EventWatch
from skep.controller.features.alerts import AlertFeature
from skep.controller.features.backups import BackupFeature
from skep.controller.features.core import Core, Feature
from skep.controller.features.dependencies import Dependencies, Options, Server
from skep.controller.features.doctor import DoctorFeature
from skep.controller.features.drains import DrainFeature
from skep.controller.features.installation import InstallationFeature
from skep.controller.features.maintenance import MaintenanceFeature
from skep.controller.features.objects import Objects
from skep.controller.features.pause import PauseFeature
from skep.controller.features.sets import SetFeature
from skep.controller.features.source import SourceFeature
from skep.controller.features.urls import UrlFeature
from skep.controller.loop.reconciler import Actions
from skep.controller.loop.worker import KeyReconciler, WorkerPool
from skep.controller.repository.records import RecordRepository
from skep.controller.source.observation import StackObserver
from skep.controller.source.source import Source
from skep.controller.stacks.before_release import ReleaseBackups
from skep.controller.stacks.deliveries import Deliveries
from skep.model.errors import RefusedError
from skep.model.spec import Kind
from skep.store.documents import SpecDocument, spec_of


class ControlPlane:
    """One skep controller. Its public attributes are the parts that serve requests."""

    def __init__(self, world: Dependencies, options: Options) -> None:
        self._world = world
        self._options = options
        core = Core(world, options)
        self._core = core
        backups = BackupFeature(core, self._node_id)
        sets = SetFeature(core, backups)
        drains = DrainFeature(core, backups)
        checkups = DoctorFeature(core, backups)
        urls = UrlFeature(core)
        maintenance = MaintenanceFeature(core, drains, urls.urls)
        alerts = AlertFeature(core)
        objects = Objects(core, drains)
        self._objects = objects
        releases = ReleaseBackups(objects.stacks, backups.policies, sets.transfers, core.pins.transfers, core.clock)
        objects.stack_gates.extend((releases.gate, sets.transfers.gate))
        objects.commands.on_applied.append(backups.restored_keeps.confirm)
        self._features: tuple[Feature, ...] = (core, alerts, backups, drains, checkups, maintenance, urls, sets)
        """They start in this order, on which the seeds of the simulation depend."""
        self.site_pause = PauseFeature(core)
        self._features += (self.site_pause,)
        own = options.installed
        self.installed = own
        self.installation = InstallationFeature(core, backups, sets, own) if own else None
        if self.installation:
            self._features += (self.installation,)
            objects.stack_gates.insert(0, self.installation.gate)

        self.server: Server = world.server
        self.catalog = core.catalog
        self.event_log = core.event_log
        self.status = core.status
        self.observations = core.observations
        self.ready = core.observations.ready
        self.replicas = core.replicas
        self.node_engines = core.node_engines
        self.node_facts = core.node_facts
        self.logs = core.logs
        self.exec = core.exec
        self.client_logins = core.client_logins
        self.pins = core.pins
        self.runs = core.runs
        self.run_logs = core.run_logs
        self.schedules = core.schedules
        self.previous_logs = core.previous_logs
        self.second_names = core.status.second_names
        self.transfers = backups.transfers
        self.restic_jobs = backups.jobs
        self.sets = sets.transfers
        self.nodes = drains.nodes
        self.volumes = drains.volumes
        self.doctor = checkups.doctor
        self.disks = checkups.disks
        self.maintenance = maintenance.rounds
        self.alerts = alerts.alerts
        self.urls = urls.urls
        self.commands = objects.commands
        self.dry_runs = objects.dry_runs
        self.lifecycle = objects.lifecycle
        self.stacks = objects.stacks
        self.service_changes = objects.service_changes
        self.clusters = objects.clusters
        self.deliveries = Deliveries(core.catalog, core.observations, backups.restored_keeps)
        self.source = self._add_source()

    def _add_source(self) -> Source | None:
        if not (self.installation and self._options.source):
            return None
        observer = StackObserver(self.deliveries, self.status, self.urls)
        feature = SourceFeature(self._core, self._objects, self.installation.servers, observer)
        self._features += (feature,)
        return feature.source

    async def _node_id(self, name: str, cluster: str) -> str:
        return (await self.nodes.find_alive(name, cluster)).id

    def is_ready(self) -> bool:
        """Whether this is the active controller, which holds the current term."""
        return self.observations.is_ready()

    async def run(self, holder: str) -> None:
        """Acquire a leadership term and reconcile until cancelled.

        Raises StaleTermError if another controller takes over, and RefusedError if the settings and a stored manager
        group define the same cluster.
        """
        await self._check_cluster_names()
        records, documents = await self._begin_term(await self._core.store.acquire(holder))
        try:
            async with self._core.supervisor.term() as group:
                self._start_workers(group, records)
                for feature in self._features:
                    feature.start(self._core.supervisor)
                for kind in self._core.kinds.values():
                    await kind.resume_work(documents)
                self.ready.set()
        finally:
            self.ready.clear()
            self._world.wakeups.detach()

    async def stand_by(self) -> None:
        """Answer queries from the store without reconciling, as a follower does. Use this instead of `run`."""
        self.observations.is_standing_by = True
        await self._world.clusters.begin(0)
        self._reconcilers(asyncio.TaskGroup(), RecordRepository(self._core.store, self._world.clock, 0))
        await self.catalog.load()

    async def _check_cluster_names(self) -> None:
        groups = await self.catalog.list(Kind.GROUP)
        of_machines = [document for document in groups if not self._core.topology.lender(spec_of(document.spec))]
        both = sorted(self._core.topology.formed(of_machines) & set(self._world.static.names()))
        if both:
            raise RefusedError(
                f"cluster {both[0]} is defined both in the settings and by a manager group. Rename the cluster in the "
                "settings"
            )

    async def _begin_term(self, term: int) -> tuple[RecordRepository, tuple[SpecDocument, ...]]:
        """Load everything that must be known before the first reconcile."""
        await self._world.clusters.begin(term)
        await self._core.homes.begin()
        await self.event_log.load()
        self.alerts.begin()
        self.exec.end_interrupted()
        records = RecordRepository(self._core.store, self._world.clock, term, self.status.cache.changed)
        documents = await self.catalog.take_over()
        keys = [document.key for document in documents]
        is_restored = await records.is_just_restored()
        for feature in self._features:
            await feature.begin(is_restored=is_restored)
        await records.recall(set(keys))
        await self._core.identities.begin(records.known())
        self.status.monitor.begin(keys)
        if self._options.host:
            await self._objects.late_calls.begin(documents, records)
        return records, documents

    def _reconcilers(self, group: asyncio.TaskGroup, records: RecordRepository) -> dict[Kind, KeyReconciler]:
        self.observations.begin(records)
        actions = Actions(group, self._world.clock, self._world.wakeups.wake, self._world.fence)
        return {kind: handler.reconciler(records, actions) for kind, handler in self._core.kinds.items()}

    def _start_workers(self, group: asyncio.TaskGroup, records: RecordRepository) -> None:
        """Start the workers of each kind, and the event streams that wake them."""
        world = self._world
        options = self._options
        views = self.status.cache
        pools = {
            kind: WorkerPool(kind, one, self.catalog, world.clock, world.rng, options.resync_s, views, records.made_in)
            for kind, one in self._reconcilers(group, records).items()
        }
        world.wakeups.attach(
            lambda key: pools[key.kind].wake(key), self.observations.keys_on, pools[Kind.WORKLOAD].wake_together
        )
        supervisor = self._core.supervisor
        hear = self._objects.owner_probes.hear
        watch = EventWatch(world.wakeups, world.clusters, world.static, world.clock, options.controller, hear)
        for kind, pool in pools.items():
            supervisor.start(f"{kind}s", pool.run)
        supervisor.start("event streams", partial(watch.run, world.watched, pools[Kind.GROUP].wake_all))
        if options.host:
            supervisor.start("late calls", self._objects.late_calls.run)
