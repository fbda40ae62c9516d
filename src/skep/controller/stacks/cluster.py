"""Prepares a stack's cluster for its workloads, and cleans up after them."""

from collections.abc import Sequence
from contextlib import suppress

from skep.controller.clusters.registry import ClusterRegistry
from skep.controller.clusters.static import StaticClusters
from skep.controller.clusters.topology import Topology, unplaced
from skep.controller.loop.cohorts import Cohort
from skep.controller.loop.reconciler import backup_block
from skep.controller.stacks.changed_volumes import ChangedVolumes, earlier_settings
from skep.controller.stacks.object_drivers import ObjectDrivers
from skep.controller.stacks.objects import Ensured, StackObjects, contents_of, take_inventory
from skep.controller.stacks.resync import ClusterListing
from skep.controller.state.records import RecordRepository
from skep.controller.state.specs import SpecCatalog
from skep.controller.state.stack_history import current_deploy, stack_of
from skep.controller.workloads.backend import CONTAINER_CLUSTERS
from skep.controller.workloads.swarm.actuator import until_stopped
from skep.controller.workloads.swarm.stack_removals import UNDECIDED, declared_names, has_newer_service, surviving
from skep.model.docker.engine import Service
from skep.model.errors import ConflictError, NotFoundError, NotReadyError, UnavailableError
from skep.model.spec import Key, Kind
from skep.model.stack import NAMESPACE_LABEL
from skep.model.stacks.stack_objects import ClusterObject
from skep.model.state import Record
from skep.model.swarm.service_drain import written_mounts
from skep.planner.explain.messages import DEPLOYED_ELSEWHERE
from skep.planner.render.service_spec import CONTROLLER_LABEL, WORKLOAD_LABEL
from skep.planner.stacks.deploy import ClusterFacts
from skep.planner.stacks.objects import owned
from skep.ports import Clock, Engines, ObjectDriver, Store
from skep.service_updates import send_removal
from skep.store.documents import SpecDocument


class StackClusters:
    """Locates stacks, prepares their clusters, and cleans up after them."""

    def __init__(
        self,
        catalog: SpecCatalog,
        topology: Topology,
        clusters: ClusterRegistry,
        static: StaticClusters,
        objects: StackObjects,
        controller: str,
    ) -> None:
        self._catalog = catalog
        self._topology = topology
        self._clusters = clusters
        self._static = static
        self.objects = objects
        self._controller = controller

    async def locate(self, document: SpecDocument, record: Record) -> str:
        """The stack's cluster, or "" if that is ambiguous. A deployed stack stays where it is."""
        return record.made_in or self._topology.cluster_of(document, await self._catalog.list(Kind.GROUP))

    def is_static(self, cluster: str) -> bool:
        return self._static.has(cluster)

    async def prepare(self, document: SpecDocument, cluster: str, record: Record, *, has_run: bool) -> ClusterFacts:
        """Create the missing networks, configs and secrets, and list the unmanaged services.

        An unreachable cluster does not hold a deletion here: the workloads wait for it themselves.
        Once another tool has deployed the stack, its objects are left alone until the next deploy. So are those of
        a stack that `has_run` and has no service left: Docker removes them next.
        """
        conditions = record.conditions if record.observed_generation == document.generation else ()
        is_left_alone = document.removed or any(one.reason == DEPLOYED_ELSEWHERE for one in conditions)
        try:
            if why := unplaced(cluster, await self._clusters.names()):
                raise NotReadyError(why)
            labelled = await self._labelled(document.key.name, cluster)
            is_deploying = not current_deploy(document).succeeded
            # A service that is newer than the store shows that the store was restored from a backup.
            if is_deploying and await has_newer_service(self._catalog, document, labelled):
                return ClusterFacts(backup_block(document.key), is_outrun=True)
            if has_run and not (is_left_alone or surviving(document, labelled)):
                return ClusterFacts(UNDECIDED)
            ensured = Ensured()
            volumes = ChangedVolumes(originals=record.volume_originals)
            if not is_left_alone:
                ensured = await self.objects.ensure(stack_of(document.spec), cluster, is_deploying=is_deploying)
                volumes = await self._changed_volumes(document, cluster, record)
            unmanaged = await self._unmanaged(document, labelled)
        except (NotReadyError, UnavailableError) as error:
            return ClusterFacts(hold="" if document.removed else str(error))
        return ClusterFacts(
            object_error="; ".join(problem.message for problem in ensured.problems),
            needs_deploy=any(problem.needs_deploy for problem in ensured.problems),
            unmanaged=tuple(sorted(service.name for service in unmanaged)),
            unapplied=(*ensured.differing, *volumes.plans),
            volume_originals=volumes.originals,
        )

    async def _changed_volumes(self, document: SpecDocument, cluster: str, record: Record) -> ChangedVolumes:
        spec = stack_of(document.spec)
        earlier = {}
        if not current_deploy(document).succeeded:
            earlier = earlier_settings(document.history[1:], await self._labelled(spec.name, cluster))
        async with self.objects.driver(cluster, spec.name) as driver:
            return await self.objects.changed_volumes(spec, driver, earlier, record.volume_originals)

    async def is_unchanged(self, document: SpecDocument, cluster: str, facts: ClusterFacts, cohort: Cohort) -> bool:
        """Whether `prepare` would do nothing and return `facts` again, judging by the cohort's shared listing."""

        async def read() -> ClusterListing:
            async with self.objects.driver(cluster, document.key.name) as driver:
                return ClusterListing.of(await driver.objects(), await self._services(cluster, {}))

        try:
            listing = await cohort.once(("stacks", cluster), read)
        except (NotReadyError, UnavailableError):
            return False
        stack = document.key.name
        unmanaged = await self._unmanaged(document, listing.services.get(stack, ()))
        is_same = facts == ClusterFacts(unmanaged=tuple(sorted(service.name for service in unmanaged)))
        return is_same and listing.is_in_order(stack, contents_of(document.history))

    async def _labelled(self, stack: str, cluster: str) -> list[Service]:
        """List the services that have the stack's label, whoever created them."""
        return await self._services(cluster, {"label": [f"{NAMESPACE_LABEL}={stack}"]})

    async def has_service(self, cluster: str, name: str) -> bool:
        return any(service.name == name for service in await self._services(cluster, {"name": [name]}))

    async def _services(self, cluster: str, filters: dict[str, list[str]]) -> list[Service]:
        """List a Swarm's services. Other kinds of clusters have none."""
        if self._static.has(cluster) and (await self._static.snapshot(cluster)).kind in CONTAINER_CLUSTERS:
            return []
        try:
            manager = await self._clusters.manager(cluster)
            return list(await manager.services(filters))
        except UnavailableError:
            self._clusters.doubt(cluster)
            raise

    async def unmanaged(self, document: SpecDocument, cluster: str) -> list[Service]:
        """The services with the stack's label that it does not declare, and that no workload or other skep manages."""
        return await self._unmanaged(document, await self._labelled(document.key.name, cluster))

    async def _unmanaged(self, document: SpecDocument, labelled: Sequence[Service]) -> list[Service]:
        declared = declared_names(document)
        return [
            service
            for service in labelled
            if service.name not in declared
            and service.labels.get(CONTROLLER_LABEL, self._controller) == self._controller
            and not await self._catalog.get(Key(Kind.WORKLOAD, service.labels.get(WORKLOAD_LABEL, service.name)))
        ]

    async def remove_service(self, cluster: str, service: Service, clock: Clock) -> None:
        """Remove an unmanaged service. If it writes data, wait until it has stopped: a new one may take that over."""
        manager = await self._clusters.manager(cluster)
        with suppress(NotFoundError):
            await send_removal(manager, service, clock)
        if written_mounts(service):
            await until_stopped(manager, service.name, clock)

    async def remove_objects(self, document: SpecDocument, cluster: str, record: Record) -> str:
        """Remove the networks, configs and secrets of a deleted stack. Returns the reason to retry, if any.

        They stay if services that skep must not remove still belong to the stack.
        """
        places = self._topology.places(await self._catalog.list(Kind.GROUP))
        if not record.made_static and self._clusters.is_deleted(cluster, places):
            return ""
        key = document.key
        try:
            if record.settled and (missed := await self.unmanaged(document, cluster)):
                return f"service {missed[0].name} is not removed yet"
            remaining = () if await self._labelled(key.name, cluster) else await self.objects.remove(key, cluster)
        except (NotReadyError, UnavailableError) as error:
            remaining = (str(error),) if record.made_in else ()
        return f"{'; '.join(remaining)}. To stop waiting, run `skep stack free {key.name}`" if remaining else ""


# --- skep down

RELEASE_S = 120
"""Time allowed for the containers of removed services to stop and release their networks."""


async def remove_all_objects(store: Store, static: StaticClusters, engines: Engines, clock: Clock) -> tuple[str, ...]:
    """Remove the networks, configs and secrets of the stacks on static clusters, while no controller runs.

    Objects that other services still use stay. Returns a description of each removed object.
    """
    drivers = ObjectDrivers(ClusterRegistry(store, engines, clock, lambda name: None, static), static)
    records = RecordRepository(store, clock, term=0)
    removed = []
    for document in await SpecCatalog(store, history=0).list(Kind.STACK):
        stack = document.key.name
        cluster = (await records.peek(document.key)).made_in
        if static.has(cluster):
            driver = await drivers.of(cluster, stack)
            inventory = await take_inventory(driver, stack)
            for found in owned(inventory, contents_of(document.history)):
                if not inventory.users.get(found.ref):
                    await _remove_when_released(driver, found, clock)
                    removed.append(f"{found.kind} {found.name} on cluster {cluster}")
    return tuple(removed)


async def _remove_when_released(driver: ObjectDriver, found: ClusterObject, clock: Clock) -> None:
    """Remove an object, and keep trying for RELEASE_S while containers use it."""
    for _ in range(RELEASE_S):
        with suppress(ConflictError):
            await driver.remove(found)
            return
        await clock.sleep(1)
    raise ConflictError(f"a container still uses {found.kind} {found.name}. Remove it, and run `skep down` again")
