"""The control plane: wires the controller's parts together and answers the API's requests.

A request to change an object goes to `commands.py`, which stores the spec and wakes the object's worker (`worker.py`).
The worker calls the reconciler (`reconciler.py`), which acts through a backend (`backend.py`). Status requests are
answered from the last reconcile (`views.py`).

All I/O goes through ports, so the simulation runs this same code. Rule numbers in this package, such as W2 or N15,
refer to docs/reference/semantics.md.
"""

import asyncio
import random
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field, replace
from typing import TYPE_CHECKING

from skep.controller.admission.conflicts import ConflictCheck
from skep.controller.admission.preview import EffectPredictor, Preview, with_origin
from skep.controller.admission.safety import SafetyCheck
from skep.controller.admission.validation import ClusterKinds, Validator
from skep.controller.admission.volume_checks import VolumeChecks, with_notes
from skep.controller.aside import aside
from skep.controller.clusters.event_watch import EventWatch, Wakeups
from skep.controller.clusters.quorum_recovery import Recovery
from skep.controller.clusters.registry import ClusterRegistry
from skep.controller.clusters.static import StaticClusters
from skep.controller.clusters.topology import Topology
from skep.controller.commands.commands import Commands
from skep.controller.groups.backend import GroupBackend
from skep.controller.groups.data_guard import DataGuard
from skep.controller.groups.homes import GroupHomes
from skep.controller.groups.hosts.backend import HostBackend, HostGroups
from skep.controller.groups.hosts.export import export
from skep.controller.groups.hosts.group import HostParts
from skep.controller.groups.hosts.roster import Roster
from skep.controller.groups.machine_reach import MachineReach
from skep.controller.loop.backend import Backend, DrainScope
from skep.controller.loop.late_calls import LateCalls
from skep.controller.loop.reconciler import Actions, LastReconcile, Reconciler
from skep.controller.loop.worker import KeyReconciler, LazyReconciler, WorkerPool
from skep.controller.operations.drain_queue import DrainQueue
from skep.controller.operations.exec_sessions import ExecSessions
from skep.controller.operations.logs.connections import LogConnections
from skep.controller.operations.logs.stream import MergedLog, SavedLog, WorkloadLogs
from skep.controller.operations.node_engines import NodeEngines, Replicas
from skep.controller.operations.nodes import Nodes
from skep.controller.operations.volumes import Volumes
from skep.controller.repository.events import EventLog
from skep.controller.repository.records import RecordRepository
from skep.controller.repository.revisions import attribution, complete_generations, shown_spec
from skep.controller.repository.specs import SpecCatalog
from skep.controller.stacks.image_checks import ImageChecks
from skep.controller.stacks.object_drivers import ObjectDrivers
from skep.controller.stacks.objects import StackObjects
from skep.controller.status.history_views import history_view
from skep.controller.status.overview.monitor import Monitor
from skep.controller.status.overview.readers import Sources
from skep.controller.status.overview.replicas import ObjectState
from skep.controller.status.replica_views import Now
from skep.controller.status.views import (
    ViewCache,
    after_losses,
    described,
    formed_view,
    key_view,
    static_view,
    with_error,
)
from skep.controller.volume_pins import Pins
from skep.controller.workloads.backend import WorkloadBackend
from skep.controller.workloads.containers.adoption import Adoptions
from skep.controller.workloads.containers.backend import ContainerBackend
from skep.controller.workloads.containers.inventory import CLASSIC_AGE_S
from skep.controller.workloads.ownership import OwnerProbes
from skep.controller.workloads.swarm.backend import MarkOfLogin, ServiceBackend, no_logins
from skep.controller.workloads.swarm.group_images import GroupImages
from skep.controller.workloads.swarm.group_readiness import GroupReadiness, KeyState
from skep.controller.workloads.swarm.memory_kills import MemoryKills
from skep.controller.workloads.swarm.stack_services import ClientLogins, RecentImages, StackServices, is_taken_over
from skep.model.errors import NotReadyError, RefusedError, UnavailableError
from skep.model.exec import ExecRequest, ExecResult
from skep.model.leadership import Host
from skep.model.logs import LogOptions
from skep.model.overview import Overview, ProblemView
from skep.model.phrases import UNOBSERVED
from skep.model.plan import NoteKind
from skep.model.spec import GroupSpec, Key, Kind, StackSpec
from skep.model.state import ClusterState, Event, Limits, Record, Role
from skep.model.views import (
    PLAIN,
    ApplyOptions,
    ChangeView,
    ClusterView,
    DryRun,
    ExportView,
    KeyView,
    Listed,
    NodeChangeView,
    NodeListView,
    PlanView,
    RecoveryView,
    RevisionView,
    UnmanagedStackView,
)
from skep.planner.draft import BURST_MAX
from skep.ports import Attach, Clock, Engines, Fence, InstancePlugin, MachineLogins, Plugins, Secrets, Store, no_fence
from skep.specs.canonical import to_json
from skep.specs.parse import SourceFile
from skep.store.documents import SpecDocument, spec_of

if TYPE_CHECKING:
    from contextlib import AbstractAsyncContextManager

    from skep.controller.commands.dry_runs import DryRuns
    from skep.controller.stacks.reconciler import StackReconciler
    from skep.controller.stacks.requests import StackRequests

FRESH_S = 1.0
"""A request for fresh status triggers a reconcile if the last observation is older than this."""


TOGETHER_MIN = 20
"""A request for the fresh status of this many objects lists whole engines, instead of each object."""


@dataclass(frozen=True, slots=True)
class Options:
    """Settings of the control plane. `settings/definitions.py` explains the defaults.

    call_limit: concurrent calls to one engine.
    burst: concurrent creates or destroys in a group whose machines run elsewhere and join no Swarm (W8).
    classic_age_s: maximum age of a classic Swarm manager's cache.
    own_machine: logical ID of the machine that skep runs on.
    host: this server, if it shares its store with others.
    overview: keep the overview up to date, and record its problems as events.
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
    limits: Limits = field(default_factory=Limits)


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


def _reach_of(world: Dependencies) -> MachineReach | None:
    templates = world.node_endpoints
    return MachineReach(world.plugins, world.engines, world.logins, templates, world.clock) if world.logins else None


class ControlPlane:
    """One skep controller. `run` reconciles; the other public methods serve requests."""

    def __init__(self, world: Dependencies, options: Options) -> None:
        self._world, self._options = world, options
        self._topology = Topology(world.plugins, world.clusters.standing, self._made_in)
        self._catalog = SpecCatalog(world.store, options.history)
        self._event_log = EventLog(world.store, world.clock, options.events_kept)
        self._homes = homes = GroupHomes(world.store, world.plugins, options.host, self._catalog, self._topology)
        world.clusters.elsewhere = homes.of_cluster
        self._late_calls = LateCalls(world.store, world.clock)
        self._reach = _reach_of(world)
        self._safety = SafetyCheck(
            self._catalog,
            self._topology,
            world.plugins,
            world.clusters,
            world.static,
            self._record,
            homes.elsewhere,
            self._reach,
        )
        roster = Roster(world.store, self._catalog, world.clusters)
        parts = HostParts(
            roster, world.clusters, world.engines, self._event_log, world.clock, world.rng, world.wakeups.wake
        )
        self._hosts = HostGroups(self._catalog, self._topology, parts)
        self._effects = EffectPredictor(self._topology, self._seen, self._record, self._hosts)
        drivers = ObjectDrivers(world.clusters, world.static, lambda *node: self.node_engines.if_known(*node))  # noqa: PLW0108 - made later
        self._stack_objects = StackObjects(self._catalog, drivers, world.secrets, self._event_log)
        world.clusters.attach(self._formed_clusters, lambda group: self._made_in(Key(Kind.GROUP, group)))
        self._group_images = GroupImages(self._catalog, self._topology, world.plugins, self._record)
        self.client_logins, self._recent_images = ClientLogins(), RecentImages(world.clock, self._group_images)
        self._owner_probes = OwnerProbes(world.clock, options.controller, self._managed_uids)
        self._reconcilers: dict[Kind, Reconciler] = {}
        self._records: RecordRepository | None = None
        self._view_cache = ViewCache(self._view_for_cache, world.wakeups.wake)
        self._stack_reconciler: StackReconciler | None = None
        self.ready, self._is_standing_by = asyncio.Event(), False
        self._known_versions: set[tuple[str, int]] = set()
        self._create_operations(world, options)
        self._commands = self._new_commands()

    def _create_operations(self, world: Dependencies, options: Options) -> None:
        """The parts that run beside the reconcile loop: the overview, logs, shells and drains."""
        self.replicas = Replicas(self._catalog, world.clusters, self._seen_fresh)
        self.node_engines = NodeEngines(
            self._catalog,
            world.plugins,
            world.static,
            world.engines,
            world.node_endpoints,
            self._hosts.parts.roster,
            self._seen,
            self._seen_fresh,
            self._reach,
        )
        engine_of, machine_of = self.node_engines.if_known, self.node_engines.machine_of
        self.pins = Pins(
            world.store, self._catalog, world.clusters, self._event_log, engine_of, machine_of, world.shared_volumes
        )
        sources = Sources(world.clusters, world.static, self.node_engines.of_node, world.clock, options.resync_s)
        self._monitor = Monitor(
            sources, self._view_cache.changes, self._event_log, self._object_state, self._seen, world.wakeups.wake
        )
        world.wakeups.listeners.append(self._monitor.cluster_changed)
        log_connections = LogConnections(self.node_engines.of_replica, world.clusters.manager)
        self._logs = WorkloadLogs(self.replicas, log_connections, world.clock)
        self._exec = ExecSessions(self.replicas, self.node_engines, self._event_log, world.clock, world.rng)
        self._drain_queue = DrainQueue(
            world.store, world.clusters, self._event_log, world.clock, world.rng, self._drain_scope, self.pins
        )
        world.wakeups.listeners.append(self._drain_queue.cluster_changed)
        self._nodes = Nodes(
            world.clusters, world.static, self._drain_queue, self._groups_on, self.standing, world.clock
        )
        self.volumes = Volumes(
            self.pins, self._nodes, world.clusters, engine_of, self._event_log, world.clock, self._require_records
        )

    def _new_commands(self) -> Commands:
        world, elsewhere = self._world, self._homes.elsewhere
        return Commands(
            self._catalog,
            self._topology,
            Validator(world.plugins, ClusterKinds(self._catalog, self._topology, world.static), elsewhere),
            self._event_log,
            world.clock,
            lambda: f"{world.rng.getrandbits(64):016x}",
            self._spec_changed,
            self._awaits_apply,
            self._safety,
            ConflictCheck(self._catalog, self._topology, world.plugins, world.static),
            self._effects,
            self._hosts,
            self._stack_requests,
            VolumeChecks(self._catalog, self._topology, world.clusters, world.static, self.pins),
            ImageChecks(lambda spec: self._reconciler(Kind.WORKLOAD).look_up(spec), self._stack_requests),
        )

    async def run(self, holder: str) -> None:
        """Acquire a leadership term and reconcile until cancelled.

        Raises StaleTermError if another controller takes over, and RefusedError if the settings and a stored manager
        group define the same cluster.
        """
        await self._check_cluster_names()
        term = await self._world.store.acquire(holder)
        await self._world.clusters.begin(term)
        self._hosts.parts.roster.term = self.pins.term = term
        await self._homes.begin()
        await self._event_log.load()
        self._exec.end_interrupted()
        records = RecordRepository(self._world.store, self._world.clock, term, self._view_cache.changed)
        documents = await self._catalog.take_over()
        keys = [document.key for document in documents]
        await records.recall(set(keys))
        drain_marks = await self._drain_queue.marks()
        if self._options.host:
            await self._late_calls.begin(documents, records)
        self._records = records
        try:
            async with asyncio.TaskGroup() as group:
                if self._options.host:
                    group.create_task(self._late_calls.expire(), name="late calls")
                self._start_workers(group, records)
                if self._options.overview:
                    group.create_task(self._monitor.run(keys, self._world.store), name="overview")
                group.create_task(self._hosts.run(), name="hosts")
                self._drain_queue.start(group, term, self._reconciler(Kind.GROUP).drains, drain_marks)
                for stack in sorted({Key(Kind.STACK, d.owner.stack) for d in documents if d.owner} - set(keys)):
                    await self._stacks().free_workloads(stack)
                self.ready.set()
        finally:
            self.ready.clear()
            self._world.wakeups.detach()

    async def stand_by(self) -> None:
        """Answer queries from the store without reconciling, as a follower does. Use this instead of `run`."""
        self._is_standing_by = True
        await self._world.clusters.begin(0)
        self._records = RecordRepository(self._world.store, self._world.clock, 0)
        self._create_reconcilers(asyncio.TaskGroup(), self._records)
        await self._catalog.load()

    async def _catch_up(self) -> None:
        """On a follower, invalidate the views and summaries of the objects that the leader has written since."""
        if not self._is_standing_by:
            return
        store = self._world.store
        await self._world.clusters.begin(0)
        versions = {(one.key, one.version) for prefix in ("spec/", "record/") for one in await store.list(prefix)}
        changed = {Key.parse(path.partition("/")[2]) for path, _ in versions ^ self._known_versions}
        for document in await self._catalog.list() if changed else ():  # stacks and their workloads show each other
            if document.key.kind is Kind.STACK or (document.owner and Key(Kind.STACK, document.owner.stack) in changed):
                changed.add(document.key)
        keys = sorted(changed, key=str)
        self._monitor.expect(keys)
        for key in keys:
            self._view_cache.gone(key)
        self._known_versions = versions

    async def _check_cluster_names(self) -> None:
        groups = await self._catalog.list(Kind.GROUP)
        of_machines = [document for document in groups if not self._topology.lender(spec_of(document.spec))]
        both = sorted(self._topology.formed(of_machines) & set(self._world.static.names()))
        if both:
            raise RefusedError(
                f"cluster {both[0]} is defined both in the settings and by a manager group. Rename the cluster in the "
                "settings"
            )

    async def _formed_clusters(self) -> frozenset[str]:
        """Return the clusters that manager groups form."""
        return self._topology.formed(await self._catalog.list(Kind.GROUP))

    async def _managed_uids(self) -> frozenset[str]:
        """Return the UIDs of all managed objects, including predecessors that are still being deleted."""
        return frozenset(uid for d in await self._catalog.list() for uid in (d.uid, *d.lives))

    def _made_in(self, key: Key) -> str:
        return self._require_records().made_in(key)

    def _start_workers(self, group: asyncio.TaskGroup, records: RecordRepository) -> None:
        """Start a reconciler and its workers for each kind, and the event streams that wake them."""
        world, options = self._world, self._options
        self._create_reconcilers(group, records)
        reconcilers: dict[Kind, KeyReconciler] = {**self._reconcilers, Kind.STACK: LazyReconciler(self._stacks)}
        controllers = {
            kind: WorkerPool(
                kind, one, self._catalog, world.clock, world.rng, options.resync_s, self._view_cache, records.made_in
            )
            for kind, one in reconcilers.items()
        }
        world.wakeups.attach(
            lambda key: controllers[key.kind].wake(key), self._keys_on, controllers[Kind.WORKLOAD].wake_together
        )
        watch = EventWatch(
            world.wakeups, world.clusters, world.static, world.clock, options.controller, self._owner_probes.hear
        )
        for kind, controller in controllers.items():
            group.create_task(controller.run(), name=f"controller {kind}")
        group.create_task(watch.run(world.watched, controllers[Kind.GROUP].wake_all), name="watch")

    def _create_reconcilers(self, group: asyncio.TaskGroup, records: RecordRepository) -> None:
        world = self._world
        actions = Actions(group, world.clock, world.wakeups.wake, world.fence)
        for kind, backend in self._backends(records.term).items():
            self._reconcilers[kind] = Reconciler(
                backend, self._catalog, records, self._event_log, actions, world.clock, world.rng, self._late_calls.hold
            )
        self._stack_reconciler = None

    def _new_stack_reconciler(self, records: RecordRepository) -> "StackReconciler":
        from skep.controller.stacks.cluster import StackClusters  # noqa: PLC0415 - not needed at start-up
        from skep.controller.stacks.reconciler import StackReconciler, WorkloadAccess  # noqa: PLC0415

        world, name = self._world, self._options.controller
        clusters = StackClusters(self._catalog, self._topology, world.clusters, world.static, self._stack_objects, name)
        workloads = WorkloadAccess(
            self._views_of,
            self._spec_changed,
            self._logs.keep_last_failure,
            lambda document: self._stack_requests().check_rollback(document),
        )
        return StackReconciler(
            self._catalog, records, self._event_log, clusters, workloads, world.clock, world.rng, self._late_calls.hold
        )

    def _backends(self, term: int) -> dict[Kind, Backend]:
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
            self._group_images.pinned_builds,
            self._reach,
        )
        groups = HostBackend(self._hosts, machines, options.limits, options.drain_wait_s, options.poll_s)
        return {
            Kind.GROUP: DataGuard(groups, self.pins, world.clusters, world.clock),
            Kind.WORKLOAD: self._workload_backend(term),
        }

    def _workload_backend(self, term: int) -> Backend:
        world, options = self._world, self._options
        name, limits = options.controller, options.limits
        groups = GroupReadiness(
            self._topology, self.standing, world.clock, self._is_draining, self._group_images, world.wakeups.wake
        )
        stack_services = StackServices(
            world.clusters,
            world.secrets,
            world.clock,
            world.rng,
            world.mark_of_login,
            self.client_logins,
            self._catalog,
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
            world.mark_of_login,
            self._owner_probes,
            self._logs.keep_canary,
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
        return WorkloadBackend(self._topology, world.static, services, containers)

    def _spec_changed(self, key: Key) -> None:
        self._view_cache.changes.add(key)
        self._world.wakeups.wake(key)

    def _keys_on(self, cluster: str) -> tuple[Key, ...]:
        return tuple(key for reconciler in self._reconcilers.values() for key in reconciler.keys_on(cluster))

    def is_ready(self) -> bool:
        return self.ready.is_set()

    # --- Commands

    async def apply(
        self, files: Sequence[SourceFile], who: str, options: ApplyOptions = PLAIN
    ) -> tuple[ChangeView, ...]:
        """Store the specs. The next reconcile flushes the events, so the caller waits for only one disk write."""
        return await self._after_changes(await self._commands.apply(files, who, options))

    async def _after_changes(self, changes: tuple[ChangeView, ...]) -> tuple[ChangeView, ...]:
        """Reset unreadable records, which block their objects until the next change. Say where groups live."""
        for change in changes:
            if self._records is not None and change.change != "unchanged":
                await self._records.mend(Key.parse(change.key))
        return tuple([await self._noted(change) for change in changes])

    async def plan(self, files: Sequence[SourceFile], options: ApplyOptions = PLAIN) -> tuple[PlanView, ...]:
        """Return the changes that `apply` would make, without storing anything."""
        existing = {document.key: document for document in await self._catalog.list()}
        parsed, surveys = await self._commands.admit(files, options, looks_up=True)
        specs, warnings = [one.spec for one in parsed], await self._commands.check_hosts(parsed, options)
        await self._refresh(*(spec.key for spec in specs if spec.key in existing))
        preview = Preview(self._catalog, self._reconciler, self._effects, self._awaits_apply)
        others = iter(await preview.plan([spec for spec in specs if not isinstance(spec, StackSpec)], options))
        plans = [
            await self._stack_requests().plan(surveys[spec.key], options) if spec.key in surveys else next(others)
            for spec in specs
        ]
        plans = [await self._homes.planned(plan, spec) for plan, spec in zip(plans, specs, strict=True)]
        plans = [replace(plan, notes=(*warnings.get(Key.parse(plan.key), ()), *plan.notes)) for plan in plans]
        of_data = await self._commands.data_notes(specs, surveys)
        return tuple(
            with_origin(with_notes(plan, of_data), one, existing.get(one.spec.key))
            for plan, one in zip(plans, parsed, strict=True)
        )

    async def dry_run(self, key: Key, request: DryRun) -> tuple[PlanView, ...]:
        await self._catalog.require(key)
        await self._refresh(key)
        if request.command == "scale":
            await self._refuse_scaling_if_taken_over(key)
        return await self._dry_runs().plan(key, request)

    async def available_commands(self, key: Key) -> tuple[str, ...]:
        return await self._dry_runs().available(key)

    def _dry_runs(self) -> "DryRuns":
        from skep.controller.commands.dry_runs import DryRuns  # noqa: PLC0415 - not needed at start-up

        catalog, effects, awaits_apply = self._catalog, self._effects, self._awaits_apply
        preview = Preview(catalog, self._reconciler, effects, awaits_apply)
        return DryRuns(
            catalog, self._commands, preview, effects, self._record, self.view, awaits_apply, self._stack_requests
        )

    def _stack_requests(self) -> "StackRequests":
        from skep.controller.stacks import images, preview, requests, survey  # noqa: PLC0415 - not needed at start-up

        world, catalog, objects = self._world, self._catalog, self._stack_objects
        workloads = self._reconciler(Kind.WORKLOAD)
        lookups = images.StackImages(workloads, self._record, self.client_logins, self._recent_images)
        return requests.StackRequests(
            catalog,
            survey.Surveyor(catalog, self._topology, world.clusters, world.static, objects, self._options.controller),
            objects,
            preview.ServicePreview(catalog, self._effects, workloads, self._record, lookups),
            self._redeploy_reasons,
        )

    async def check(self, files: Sequence[SourceFile]) -> tuple[str, ...]:
        """Validate the files and return the keys that they define. Services that could be adopted are no fault."""
        return tuple(str(p.spec.key) for p in await self._commands.read(files, ApplyOptions(adopt=True)))

    async def delete(
        self,
        files: Sequence[SourceFile],
        who: str,
        cascade: bool,
        why: str = "",
        if_generation: int | None = None,
        *,
        dissolve: bool = False,
    ) -> tuple[ChangeView, ...]:
        return await self._after_changes(
            await self._commands.delete(files, who, cascade, why, if_generation, dissolve=dissolve)
        )

    async def remove(
        self,
        key: Key,
        who: str,
        cascade: bool,
        *,
        again: bool = False,
        why: str = "",
        if_generation: int | None = None,
        dissolve: bool = False,
    ) -> tuple[ChangeView, ...]:
        return await self._after_changes(
            await self._commands.remove(
                key, who, cascade, again=again, why=why, if_generation=if_generation, dissolve=dissolve
            )
        )

    async def take(self, spec: GroupSpec, who: str, *, pretend: bool) -> None:
        """Store a group that its plugins have already validated. With `pretend`, only run the admission checks.

        Failed actions are retried at once, even if the spec is unchanged (W38, F5).
        """
        if pretend:
            await self._commands.admit_commit(spec)
            return
        has_failed = any(failure.count for failure in (await self._record(spec.key)).ledger.failures)
        await self._commands.take(spec, who, again=has_failed)
        await self._event_log.flush()

    async def free(self, key: Key, who: str, why: str = "", if_generation: int | None = None) -> ChangeView:
        abandoned = await self._homes.formed_elsewhere(key)
        hosts = await self._hosts.place_of(key)
        change = await self._commands.free(key, who, why, if_generation)
        if hosts:
            await self._hosts.release(hosts)
        if abandoned:  # its managers are out of reach, so the group must be able to form a new Swarm
            await self._world.clusters.forget(abandoned)
        if self._records is not None:
            await self._records.let_go(key)
            if key.kind is Kind.STACK:
                await self._stacks().free_workloads(key)
        await self._event_log.flush()
        return change

    async def retry(self, key: Key, who: str, why: str = "", if_generation: int | None = None) -> ChangeView:
        return (await self._after_changes((await self._commands.retry(key, who, why, if_generation),)))[0]

    async def scale(
        self, key: Key, count: int, who: str, why: str = "", if_generation: int | None = None
    ) -> ChangeView:
        await self._refuse_scaling_if_taken_over(key)
        return await self._noted(await self._commands.scale(key, count, who, why, if_generation))

    async def _noted(self, change: ChangeView) -> ChangeView:
        """Add where a group lives, or why a workload is on hold. Such a workload gets no new containers."""
        key = Key.parse(change.key)
        seen = self._seen(key) if change.change == "configured" else None
        if seen is None or not seen.desired.blocked:
            return await self._homes.noted(change)
        effects = tuple(one for one in change.effects if one.effect == "remove")
        return replace(change, effects=effects, notes=(f"on hold: {seen.desired.hold}",))

    async def _refuse_scaling_if_taken_over(self, key: Key) -> None:
        document = await self._catalog.get(key)
        if document and document.owner and is_taken_over(document, await self._record(key)):
            raise RefusedError(
                f"cannot scale {key}: another tool has deployed it, and scaling would undo that deploy. Run "
                f"`skep stack deploy -c FILE {document.owner.stack}` first, or use `docker service scale`"
            )

    async def rollback(
        self, key: Key, to: int | None, who: str, why: str = "", if_generation: int | None = None
    ) -> ChangeView:
        complete = complete_generations(await self._record(key))
        return await self._commands.rollback(key, to, who, why, if_generation, complete)

    async def pause(self, key: Key, who: str, why: str = "", if_generation: int | None = None) -> ChangeView:
        change = await self._commands.pause(key, await self._record(key), who, why, if_generation)
        for one in await self._workloads_of(key):
            record = await self._record(one.key)
            if not one.removed and record.settled != one.generation:  # its rollout is under way
                await self._commands.pause(one.key, record, who, why)
        await self._event_log.flush()
        return change

    async def resume(self, key: Key, who: str, why: str = "", if_generation: int | None = None) -> ChangeView:
        await self._commands.require_generation(key, if_generation)
        for one in await self._workloads_of(key):
            await self._commands.resume(one.key, who, why)
        change = await self._commands.resume(key, who, why, if_generation)
        await self._event_log.flush()
        return change

    async def exec(self, name: str, request: ExecRequest, who: str, attach: Attach) -> ExecResult:
        return await self._exec.run(name, request, who, attach)

    # --- Queries

    async def document(self, key: Key) -> SpecDocument | None:
        return await self._catalog.get(key)

    async def documents(self, kind: Kind) -> tuple[SpecDocument, ...]:
        return await self._catalog.list(kind)

    async def standing(self, key: Key) -> KeyState:
        reconciler = self._reconciler(key.kind)
        return KeyState(reconciler.seen(key), await self._record(key), reconciler.trouble(key))

    async def summary(self, key: Key) -> KeyView:
        """Return the fresh status of a group or workload, without the details that `view` adds."""
        document = await self._catalog.require(key)
        await self._refresh(key)
        return await self._key_view(document)

    def hold(self, key: Key) -> "AbstractAsyncContextManager[None]":
        """Return the lock that keeps a group or workload from being reconciled."""
        return self._reconciler(key.kind).hold(key)

    def _reconciler(self, kind: Kind) -> Reconciler:
        """Return the reconciler of a kind. Raises UnavailableError during startup."""
        if kind not in self._reconcilers:
            raise UnavailableError("skep is starting; try again in a moment")
        return self._reconcilers[kind]

    def _stacks(self) -> "StackReconciler":
        if self._stack_reconciler is None:
            self._stack_reconciler = self._new_stack_reconciler(self._require_records())
        return self._stack_reconciler

    async def _workloads_of(self, key: Key) -> list[SpecDocument]:
        """Return the workloads of a stack. Other kinds have none."""
        return list((await self._stacks().owned.of(key.name)).values()) if key.kind is Kind.STACK else []

    async def _redeploy_reasons(self, spec: StackSpec) -> tuple[str, ...]:
        """Return the reasons to deploy a stack again although `spec` is its stored spec."""
        document = await self._catalog.get(spec.key)
        if document is None or document.removed or document.spec != to_json(spec):
            return ()
        await self._refresh(spec.key)
        return await self._stacks().redeploy_reasons(document)

    async def views(self, kind: Kind | None = None, fresh: bool = False) -> tuple[KeyView, ...]:
        return _with_ages(await self.listed(kind, fresh))

    async def _views_of(self, documents: Sequence[SpecDocument]) -> tuple[KeyView, ...]:
        return _with_ages(await self._listed(documents))

    async def listed(self, kind: Kind | None = None, fresh: bool = False) -> Listed:
        """Return the objects' cached views. With `fresh`, reconcile stale objects first."""
        await self._catch_up()
        documents = await self._catalog.list(kind)
        if fresh:
            await self._refresh(*(d.key for d in documents))
        return await self._listed(documents)

    async def _listed(self, documents: Sequence[SpecDocument]) -> Listed:
        listed = await self._view_cache.listed(documents, self._world.clock.monotonic_s())
        losses = self._reconciler(Kind.GROUP).recent_losses() if documents else {}
        return replace(listed, views=[after_losses(view, losses) for view in listed.views]) if losses else listed

    async def _view_for_cache(self, document: SpecDocument) -> tuple[KeyView, float | None]:
        if document.key.kind is Kind.STACK:
            view = await self._stacks().view(document)
            return view, self._world.clock.monotonic_s() - view.observed_age_s
        seen = self._reconciler(document.key.kind).seen(document.key)
        return await self._key_view(document), seen.at_s if seen else None

    async def _key_view(self, document: SpecDocument) -> KeyView:
        reconciler, key = self._reconciler(document.key.kind), document.key
        record = await self._record(key)
        view = key_view(document, record, reconciler.seen(key), self._now(), reconciler.trouble(key))
        return with_error(view, UNOBSERVED, self._now()) if self._is_standing_by and not document.fault else view

    async def view(self, key: Key) -> KeyView:
        """Return the fresh, detailed status of one object."""
        await self._catch_up()
        document = await self._catalog.require(key)
        await self._refresh(key)
        if key.kind is Kind.STACK:
            return await self._stacks().view(await self._catalog.require(key))
        seen, record = self._reconciler(key.kind).seen(key), await self._record(key)
        view = after_losses(await self._key_view(document), self._reconciler(Kind.GROUP).recent_losses())
        return await self._nodes.with_machines(await described(view, seen, record, self._now()))

    def _seen(self, key: Key) -> LastReconcile | None:
        """Return the result of the last reconcile, or None before the first."""
        return self._reconcilers[key.kind].seen(key) if key.kind in self._reconcilers else None

    async def _seen_fresh(self, key: Key) -> LastReconcile | None:
        await self._refresh(key)
        return self._seen(key)

    def _awaits_apply(self, key: Key) -> bool:
        """Whether the key waits for the user: its release failed, or it differs from a restored backup."""
        seen = self._seen(key)
        if seen is None:
            return False
        return seen.differs_from_backup or any(n.kind is NoteKind.REVISION_FAILED for n in seen.plan.notes)

    def _now(self) -> Now:
        return Now(self._world.clock.monotonic_s(), self._world.clock.wall_s())

    async def _record(self, key: Key) -> Record:
        return await self._require_records().glance(key)

    def _require_records(self) -> RecordRepository:
        """Return the record store. Raises UnavailableError during startup."""
        if self._records is None:
            raise UnavailableError("skep is starting; try again in a moment")
        return self._records

    async def _refresh(self, *keys: Key) -> None:
        """Reconcile the keys whose observations are stale, and wait up to FRESH_S for the results."""
        if not self.is_ready():
            return
        clock = self._world.clock
        services = [one.key for key in keys if key.kind is Kind.STACK for one in await self._workloads_of(key)]
        old = [key for key in (*keys, *services) if key.kind is not Kind.STACK and self._age_s(key) > FRESH_S]
        if len(old) >= TOGETHER_MIN:
            self._world.wakeups.wake_together(old)
        else:
            for key in old:
                self._world.wakeups.wake(key)
        asked_s = clock.monotonic_s()
        while old and clock.monotonic_s() - asked_s < FRESH_S:
            await clock.sleep(0.01)
            old = [key for key in old if self._age_s(key) > FRESH_S]

    def _age_s(self, key: Key) -> float:
        seen = self._reconciler(key.kind).seen(key)
        return self._world.clock.monotonic_s() - seen.at_s if seen else float("inf")

    async def history(self, key: Key, hidden: bool = False) -> tuple[RevisionView, ...]:
        document, record = await self._catalog.require(key), await self._record(key)
        hide, values = self._world.secrets.keyed_hash if hidden else None, self._catalog.hidden_values(key)
        return await aside([one.spec for one in document.history], lambda: history_view(document, record, hide, values))

    async def spec(self, key: Key, hidden: bool = False) -> str:
        spec = (await self._catalog.sound(key)).spec
        hide, values = self._world.secrets.keyed_hash if hidden else None, self._catalog.hidden_values(key)
        return await aside([spec], lambda: shown_spec(spec, hide, values))

    async def logs(
        self, name: str, options: LogOptions, cursor: str = "", failed: bool = False
    ) -> MergedLog | SavedLog:
        return await self._logs.open(name, options, cursor, failed)

    async def stack_logs(self, name: str, workloads: Sequence[str], options: LogOptions, cursor: str = "") -> MergedLog:
        async def deployed() -> list[str]:
            await self._catalog.require(Key(Kind.STACK, name))
            owned = [d.key.name for d in await self._catalog.list(Kind.WORKLOAD) if d.owner and d.owner.stack == name]
            return [one for one in owned if one in workloads or not workloads]

        return await self._logs.open_several(deployed, options, cursor)

    async def events(self, since: int, wait_s: float, key: str = "") -> tuple[Event, ...]:
        """Return the events after `since`, optionally of one key. Waits up to `wait_s` for the first."""
        clock = self._world.clock
        deadline_s = clock.monotonic_s() + wait_s
        while not (found := await self._events_since(since, key)) and clock.monotonic_s() < deadline_s:
            since = max(since, self._event_log.newest)  # search each event only once
            await clock.sleep(0.1)
        return found

    async def _events_since(self, since: int, key: str) -> tuple[Event, ...]:
        if self._is_standing_by:
            await self._event_log.load()
        return self._event_log.since(since, key)

    # --- Overview

    async def overview(self, since: str = "", wait_s: float = 0.0) -> Overview:
        self._require_records()
        await self._catch_up()
        return await self._monitor.overview(since, wait_s)

    async def problems(self) -> tuple[ProblemView, ...]:
        await self._catch_up()
        return await self._monitor.problems()

    async def _object_state(self, key: Key) -> ObjectState | None:
        document = await self._catalog.get(key)
        if document is None:
            return None
        listed = await self._view_cache.listed([document], self._world.clock.monotonic_s())
        stack = await self._catalog.get(Key(Kind.STACK, document.owner.stack)) if document.owner else None
        return ObjectState(document, await self._record(key), self._seen(key), listed.views[0], stack)

    # --- Nodes

    async def unmanaged_stacks(self) -> tuple[UnmanagedStackView, ...]:
        return await self._stack_requests().surveyor.unmanaged_stacks()

    async def nodes(self, cluster: str = "") -> NodeListView:
        return await self._nodes.list(cluster)

    async def drain(
        self, node: str, cluster: str, who: str, why: str = "", *, force: bool = False, dry_run: bool = False
    ) -> NodeChangeView:
        self._require_records()
        return await self._nodes.drain(node, cluster, who, why, force=force, dry_run=dry_run)

    async def activate(
        self, node: str, cluster: str, who: str, why: str = "", *, dry_run: bool = False
    ) -> NodeChangeView:
        self._require_records()
        return await self._nodes.activate(node, cluster, who, why, dry_run=dry_run)

    def _is_draining(self, cluster: str) -> bool:
        return cluster in self._reconciler(Kind.GROUP).drains.requested

    async def _groups_on(self, cluster: str) -> tuple[Key, ...]:
        places = self._topology.places(await self._catalog.list(Kind.GROUP))
        return tuple(place.key for place in places if place.cluster == cluster and place.role is not None)

    async def _drain_scope(self, cluster: str) -> DrainScope:
        return DrainScope(cluster, await self._groups_on(cluster), self._options.drain_wait_s)

    # --- Clusters

    async def clusters(self) -> tuple[ClusterView, ...]:
        await self._catch_up()
        names = await self._world.clusters.names()
        return tuple(await asyncio.gather(*(self._cluster_view(name) for name in names)))

    async def recover(self, cluster: str, manager: str, who: str, why: str = "", *, confirmed: bool) -> RecoveryView:
        """Recover a Swarm's quorum. Unavailable during startup, when another controller may still be acting."""
        self._require_records()
        recovery = Recovery(self._world.clusters, self._world.engines)
        survivor = await recovery.survivor(cluster, manager)
        places = self._topology.places(await self._catalog.list(Kind.GROUP))
        group = next((str(p.key) for p in places if p.cluster == cluster and p.role is Role.MANAGER), "")
        if confirmed:
            await recovery.recover_from(cluster, survivor)
            message = f"cluster {cluster} was recovered from manager {survivor.name} {attribution(who, why)}"
            self._event_log.say(group or f"cluster/{cluster}", "Recovered", message)
            await self._event_log.flush()
            self._world.wakeups.cluster_changed(cluster)
        return RecoveryView(cluster, survivor.name, survivor.managers, group, confirmed)

    async def accept_swarm(self, cluster: str, swarm_id: str, who: str, why: str = "") -> ClusterView:
        """Run the cluster's objects on another Swarm. Stacks are deployed again, so that `depends_on` holds."""
        records = self._require_records()
        await self._world.clusters.accept(cluster, swarm_id)
        self._event_log.report(f"cluster/{cluster}", "Accepted", f"Swarm {swarm_id} {attribution(who, why)}")
        for stack in await self._catalog.list(Kind.STACK):
            if records.made_in(stack.key) == cluster and not (stack.removed or stack.fault):
                await self._commands.retry(stack.key, who, why or f"cluster {cluster} is a new Swarm")
        await self._event_log.flush()
        self._world.wakeups.cluster_changed(cluster)
        return await self._cluster_view(cluster)

    async def export_cluster(self, name: str) -> ExportView:
        world = self._world
        groups = {node.id: node.group for node in (await self._nodes.list(name)).nodes}
        nodes = await (await world.clusters.manager(name)).nodes()
        engines = world.static.known(name).engines if world.static.defines(name) else ()
        endpoints = {engine.node_id: engine.endpoint for engine in engines}
        template = world.node_endpoints.get(name, "")
        documents = await self._catalog.list(Kind.GROUP)
        hosts = self._hosts.among(documents)
        places = [p for p in self._topology.places(documents) if p.key in hosts or p.role is Role.MANAGER]
        existing = {p.role: p.key.name for p in places if p.cluster == name and p.role}
        return ExportView(name, export(name, nodes, groups, existing, endpoints, template))

    async def _cluster_view(self, name: str) -> ClusterView:
        world = self._world
        if world.static.has(name):
            return static_view(await world.static.sight(name))
        try:
            state = await world.clusters.state(name)
        except NotReadyError:
            state = ClusterState(name)
        return await formed_view(state, world.engines)


def _with_ages(listed: Listed) -> tuple[KeyView, ...]:
    aged = zip(listed.views, listed.ages_s, strict=True)
    return tuple(replace(view, observed_age_s=age_s) for view, age_s in aged)
