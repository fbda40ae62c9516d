"""Reads everything that admission and the plan need to know about a stack and its cluster. Changes nothing."""

from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass, field, replace

from skep.controller.clusters.registry import ClusterRegistry
from skep.controller.clusters.static import StaticClusters
from skep.controller.clusters.topology import Topology, unplaced
from skep.controller.off_loop import compute_off_loop
from skep.controller.stacks.objects import StackObjects, contents_of, take_inventory
from skep.controller.state.specs import SpecCatalog
from skep.controller.state.stack_history import current_deploy, stack_of
from skep.controller.state.stack_workloads import is_kept, workloads_of
from skep.controller.workloads.backend import CONTAINER_CLUSTERS
from skep.model.docker.engine import ClusterKind, ClusterSnapshot, Container, Service
from skep.model.domains.held_requests import closed_carrier, without_carriers
from skep.model.errors import NotReadyError, RefusedError, UnavailableError
from skep.model.json import JsonObject
from skep.model.spec import Kind, Spec, StackSpec, WorkloadSpec
from skep.model.stack import NAMESPACE_LABEL, StackContents, StackService
from skep.model.state import Deploy, ServiceImage
from skep.model.suggest import SiteKind
from skep.planner.render.docker_limits import endpoint_refusal
from skep.planner.render.service_spec import CONTROLLER_LABEL, WORKLOAD_LABEL
from skep.planner.stacks.compose_rules import changes_rules
from skep.planner.stacks.objects import Inventory, references
from skep.ports import Engine, ObjectDriver
from skep.specs.canonical import to_json
from skep.specs.stack_service import workload_of
from skep.store.documents import SpecDocument, spec_of


@dataclass(frozen=True, slots=True)
class StackSurvey:
    """A stack in a request, and the current state around it.

    spec, workloads: they refer to the chosen versions of configs and secrets.
    before: the stored or freed stack.
    stored: the workloads on all clusters, by name. `local` names those on this cluster.
    reserved: the stack that declares each service name, for all other stacks. Its workload may not exist yet.
    other_stacks: the cluster's other stacks, as they are stored.
    neighbours: the request's other specs for this cluster.
    manager, services, network_ids: set only on a reachable Swarm. The inventory lacks the Swarm's ID of `host`.
    unreachable: the reason why the inventory and the services are unknown, if they are.
    rollback: set if the request is a rollback.
    is_repeat: the request retries or resumes a stored deploy.
    abandoned_jobs, dropped: as in `Deploy`.
    site: the way in which the stack is deployed, which advice must fit.
    closed_routes: the spec of their carrier, if the Swarm has one.
    is_rehearsal: as in `Installed`.
    """

    spec: StackSpec
    controller: str
    cluster: ClusterSnapshot
    before: SpecDocument | None
    stored: Mapping[str, SpecDocument]
    local: frozenset[str]
    reserved: Mapping[str, str]
    other_stacks: Sequence[StackSpec]
    neighbours: Sequence[Spec]
    inventory: Inventory
    workloads: Sequence[WorkloadSpec] = ()
    driver: ObjectDriver | None = None
    manager: Engine | None = None
    services: Mapping[str, Service] = field(default_factory=dict)
    network_ids: Mapping[str, str] = field(default_factory=dict)
    containers: Sequence[Container] = ()
    unreachable: str = ""
    rollback: Deploy | None = None
    is_repeat: bool = False
    abandoned_jobs: tuple[str, ...] = ()
    dropped: tuple[str, ...] = ()
    site: SiteKind = SiteKind.PLAIN
    closed_routes: JsonObject | None = None
    is_rehearsal: bool = False

    def leaves(self, name: str) -> bool:
        """Whether the service is one of the `abandoned_jobs`."""
        return name.removeprefix(f"{self.spec.name}_") in self.abandoned_jobs

    def restored_image(self, name: str) -> ServiceImage | None:
        """The image that a rollback pins the service to, if any."""
        images = self.rollback.images if self.rollback else ()
        return next((one for one in images if f"{self.spec.name}_{one.service}" == name), None)

    def earlier_contents(self) -> StackContents:
        """The stack's contents before the request. They are empty for a new stack."""
        before = self.before
        return stack_of(before.spec).contents if before and not (before.removed or before.fault) else StackContents()

    def removes(self, orphan: str) -> bool:
        """Whether the request removes a service that is in no file."""
        if self.rollback is None:
            return self.spec.prune or orphan.removeprefix(f"{self.spec.name}_") in self.dropped
        own = self.own_workload(orphan)
        return bool(own and own.owner and own.owner.created_in > self.rollback.restores)

    def pruned(self) -> list[str]:
        """The names of the services that the request removes."""
        return [name for name in self.orphans() if self.removes(name)]

    def making_way(self) -> list[str]:
        """The removed services whose domains, ports and volumes others may take. That outage needs `prune`."""
        return self.pruned() if self.spec.prune or self.rollback else []

    def just_left(self, staying: Collection[str]) -> list[str]:
        """The orphans that the previous generation declared, or was still to remove, apart from the `staying` ones."""
        unremoved = current_deploy(self.before).dropped if self.before else ()
        previous = {*(service.name for service in self.earlier_contents().services), *unremoved}
        own = (name for name in self.orphans() if self.own_workload(name) and name not in staying)
        return [name for name in own if name.removeprefix(f"{self.spec.name}_") in previous]

    def kept(self) -> list[str]:
        """The names of the services that a rollback leaves as they are, or of the abandoned jobs."""
        stored = (self.own_workload(one.name) for one in self.workloads if self.rollback or self.leaves(one.name))
        return [one.key.name for one in stored if one and self.before and is_kept(one, self.before)]

    def own_workload(self, name: str) -> SpecDocument | None:
        """The stack's workload of this name, unless it is being deleted."""
        found = self.stored.get(name)
        return found if found and found.owner and found.owner.stack == self.spec.name and not found.removed else None

    def deployed(self) -> list[WorkloadSpec]:
        """The stack's workloads before the request."""
        specs = (spec_of(one.spec) for name, one in self.stored.items() if self.own_workload(name) and not one.fault)
        return [spec for spec in specs if isinstance(spec, WorkloadSpec)]

    def stored_workloads(self) -> list[WorkloadSpec]:
        """The cluster's workloads before the request."""
        documents = (self.stored[name] for name in sorted(self.local & self.stored.keys()))
        specs = (spec_of(document.spec) for document in documents if not (document.removed or document.fault))
        return [spec for spec in specs if isinstance(spec, WorkloadSpec)]

    def unmanaged(self) -> list[WorkloadSpec]:
        """The stack's running services that skep does not manage yet, as workloads."""
        stack = self.spec.name
        names = (*(one.name for one in self.workloads), *self.orphans())
        live = (self.services[name] for name in names if name in self.services and not self.own_workload(name))
        return [workload_of(StackService(one.name.removeprefix(f"{stack}_"), one.spec), stack, "") for one in live]

    def changes_rules(self) -> bool:
        """Whether the request adds `x-skep.compose` to running services or removes it, and changes a value."""
        return changes_rules(self.workloads, self.deployed())

    def new_workloads(self) -> list[WorkloadSpec]:
        """The services that the request starts for the first time."""
        return [one for one in self.workloads if not self.own_workload(one.name) and one.name not in self.services]

    def orphans(self) -> list[str]:
        """The names of the stack's services that are in no file."""
        unmanaged = {
            name
            for name, service in self.services.items()
            if service.labels.get(NAMESPACE_LABEL) == self.spec.name
            and service.labels.get(CONTROLLER_LABEL, self.controller) == self.controller
            and service.labels.get(WORKLOAD_LABEL, name) not in self.stored
        }
        return sorted({*filter(self.own_workload, self.stored), *unmanaged} - {one.name for one in self.workloads})


@dataclass(frozen=True, slots=True)
class Surveyor:
    """Surveys the stacks of requests. `request` always holds all specs that are applied together."""

    catalog: SpecCatalog
    topology: Topology
    clusters: ClusterRegistry
    static: StaticClusters
    objects: StackObjects
    controller: str
    is_rehearsal: bool = False

    async def locate(self, spec: StackSpec, request: Sequence[Spec]) -> str:
        """Return the stack's cluster. Raises RefusedError if there is none, or if the stack runs on another one."""
        world = await self._world(request)
        cluster = next(place.cluster for place in self.topology.places(world) if place.key == spec.key)
        if spec.cluster not in ("", cluster):
            raise RefusedError(
                f"cannot move stack {spec.name} from cluster {cluster} to {spec.cluster}. Remove the stack and wait "
                "until it is gone, or use another stack name"
            )
        names = self.topology.names(world)
        if not cluster and names:
            raise RefusedError(f"there are several clusters ({', '.join(names)}). Choose one with --cluster")
        if why := unplaced(cluster, names):
            raise RefusedError(why)
        return cluster

    async def _world(self, request: Sequence[Spec]) -> list[SpecDocument]:
        """Return the stored documents as they would be after the request."""
        sent = {spec.key: SpecDocument(spec.key, "", 0, False, to_json(spec), ()) for spec in request}
        return list(({document.key: document for document in await self.catalog.list()} | sent).values())

    async def survey(self, spec: StackSpec, cluster: str, request: Sequence[Spec]) -> StackSurvey:
        """Read the stack's surroundings. An unreachable cluster raises no error, and sets `unreachable`.

        Raises RefusedError if the cluster's endpoints cannot run anything.
        """
        formed = ClusterSnapshot(cluster, ClusterKind.SWARM, ())
        snapshot = await self.static.snapshot(cluster) if self.static.has(cluster) else formed
        if why := endpoint_refusal(snapshot.kind, cluster, snapshot.engines):
            raise RefusedError(why)
        local = {place.key for place in self.topology.places(await self._world(request)) if place.cluster == cluster}
        documents = await self.catalog.list(Kind.STACK)
        others = {one.key: stack_of(one.spec) for one in documents if one.key != spec.key and not one.removed}
        before = await self.catalog.before(spec.key)
        survey = StackSurvey(
            spec,
            self.controller,
            snapshot,
            before=before,
            stored={document.key.name: document for document in await self.catalog.list(Kind.WORKLOAD)},
            local=frozenset(key.name for key in local if key.kind is Kind.WORKLOAD),
            reserved={
                f"{key.name}_{service.name}": key.name
                for key, other in others.items()
                for service in other.contents.services
            },
            other_stacks=[other for key, other in others.items() if key in local],
            neighbours=[other for other in request if other.key != spec.key and other.key in local],
            inventory=Inventory(spec.name),
            site=self.catalog.site_of(before),
            is_rehearsal=self.is_rehearsal,
        )
        try:
            if cluster not in await self.clusters.names():
                raise NotReadyError(f"cluster {cluster} is formed by the groups in these files")
            async with self.objects.driver(cluster, spec.name) as driver:
                manager = None if snapshot.kind in CONTAINER_CLUSTERS else await self.clusters.manager(cluster)
                listed = await manager.services() if manager else []
                services = {service.name: service for service in without_carriers(listed)}
                closed = carrier.spec if (carrier := closed_carrier(listed)) else None
                inventory = await take_inventory(driver, spec.name)
                live = replace(survey, inventory=inventory, driver=driver, manager=manager, services=services)
                if manager:
                    live = replace(live, network_ids=await manager.network_ids(), closed_routes=closed)
                live = await self._with_versions(live)
                needs_containers = manager is None or live.new_workloads()
                return replace(live, containers=await driver.containers()) if needs_containers else live
        except (NotReadyError, UnavailableError) as error:
            return await self._with_versions(replace(survey, unreachable=str(error)))

    async def _with_versions(self, survey: StackSurvey) -> StackSurvey:
        """Choose the version of each config and secret, and derive the workloads that refer to them.

        Among equal versions, one in use is preferred. Only a live spec counts for that: it saves a restart.
        """
        history = contents_of(survey.before.history) if survey.before else []
        inventory = survey.inventory
        if survey.manager:
            running = {ref for service in survey.services.values() for ref in references(service.spec)}
            inventory = replace(inventory, users={ref: who for ref, who in inventory.users.items() if ref in running})
        spec = await self.objects.with_versions(survey.spec, history, survey.driver, inventory)
        workloads = await compute_off_loop([spec], lambda: workloads_of(spec, survey.cluster.name))
        return replace(survey, spec=spec, workloads=workloads)
