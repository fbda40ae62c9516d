"""Reports everything in a spec that plugins or Docker would reject, with file, line and path."""

import asyncio
from collections.abc import Awaitable, Mapping, Sequence

from skep.controller.admission.orphans import Elsewhere, all_here
from skep.controller.clusters.static import StaticClusters
from skep.controller.clusters.topology import Topology
from skep.controller.state.specs import SpecCatalog
from skep.model.docker.engine import ClusterKind
from skep.model.errors import Fault, InvalidError, NotFoundError
from skep.model.spec import GroupSpec, Key, Kind, Spec, WorkloadSpec
from skep.model.state import Role
from skep.planner.render.docker_limits import faults_on
from skep.ports import ChecksLogicalIds, Joins, LendsHosts, Plugins, can
from skep.specs.canonical import to_json
from skep.specs.group import host_group_faults
from skep.specs.hidden_values import HiddenValues
from skep.specs.parse import ParsedSpec
from skep.store.documents import SpecDocument


class ClusterKinds:
    """Finds the kind of each workload's cluster, from the stored specs and those being applied."""

    def __init__(self, catalog: SpecCatalog, topology: Topology, static: StaticClusters) -> None:
        self._catalog = catalog
        self._topology = topology
        self._static = static

    async def kinds(self, specs: Sequence[Spec]) -> Mapping[Key, ClusterKind]:
        """Return the cluster kind of each workload in `specs`, or UNKNOWN if it cannot be determined yet."""
        if all(spec.key.kind is Kind.GROUP for spec in specs):
            return {}
        groups = {d.key: d for d in await self._catalog.list(Kind.GROUP)}
        sent = {s.key: SpecDocument(s.key, "", 0, False, to_json(s), ()) for s in specs}
        documents = tuple({**groups, **sent}.values())
        formed = self._topology.formed(documents)
        places = [p for p in self._topology.places(documents) if p.key.kind is Kind.WORKLOAD]
        return {p.key: await self._kind(p.cluster, formed) for p in places}

    async def _kind(self, cluster: str, formed: frozenset[str]) -> ClusterKind:
        if not self._static.has(cluster):
            return ClusterKind.SWARM if cluster in formed else ClusterKind.UNKNOWN
        known = self._static.known(cluster).kind
        return (await self._static.snapshot(cluster)).kind if known is ClusterKind.UNKNOWN else known


class Validator:
    """Validates groups with their plugins, and workloads against Docker's limits."""

    def __init__(
        self, plugins: Plugins, cluster_kinds: ClusterKinds | None = None, elsewhere: Elsewhere = all_here
    ) -> None:
        """Without `cluster_kinds`, only the limits common to all cluster kinds are checked."""
        self._plugins = plugins
        self._cluster_kinds = cluster_kinds
        self._elsewhere = elsewhere

    async def check(self, parsed: Sequence[ParsedSpec], before: Sequence[Fault] = ()) -> None:
        """Raise InvalidError with the faults in `before` and those of all specs. A missing plugin is a fault."""
        faults: list[Fault] = []
        kinds = await self._cluster_kinds.kinds([source.spec for source in parsed]) if self._cluster_kinds else {}
        for source in parsed:
            if isinstance(source.spec, GroupSpec):
                faults += await self._group(source, source.spec)
            elif isinstance(source.spec, WorkloadSpec):
                refused = faults_on(kinds.get(source.spec.key, ClusterKind.UNKNOWN), source.spec)
                faults += [self._placed(source, fault) for fault in refused]
            # Large properties are slow to validate, so yield between specs.
            await asyncio.sleep(0)
        if before or faults:
            raise InvalidError([*before, *faults])

    async def _group(self, parsed: ParsedSpec, spec: GroupSpec) -> list[Fault]:
        """Validate with the flavor, then with the instance plugin, even if the first fails (infrakit-compat.md 1.3)."""
        faults = [
            *await self._ask(parsed, "Properties.Flavor", self._flavor(spec)),
            *await self._ask(parsed, "Properties.Instance", self._instance(spec)),
        ]
        if self._has_hosts(spec):
            faults += [self._placed(parsed, fault) for fault in host_group_faults(spec)]
        elif spec.maintenance:
            faults.append(self._placed(parsed, Fault(_ONLY_FOR_HOSTS, "Properties.Maintenance")))
        if faults and (why := await self._elsewhere(spec)):
            faults.append(self._placed(parsed, Fault(f"the leader checked this with its own plugins, but {why}", "ID")))
        return faults

    async def _flavor(self, spec: GroupSpec) -> None:
        """Validate the flavor's properties. A group of hosts can use only a part of flavor-swarm."""
        flavor = self._plugins.flavor(spec.flavor.plugin)
        if not self._has_hosts(spec):
            await flavor.validate(spec.flavor.properties, spec.allocation)
            return
        membership = flavor.membership(spec.flavor.properties) if can(flavor, Joins) else None
        if membership is None:
            raise NotFoundError(f"{spec.instance.plugin} works only with flavor-swarm")
        faults = [Fault(_NOT_FOR_HOSTS, name) for name in membership.init_fields]
        if membership.role is Role.MANAGER and not spec.allocation.count:
            faults.append(Fault("a Swarm needs a manager: list at least one address in LogicalIDs", "Allocation"))
        if faults:
            raise InvalidError(faults)

    def _has_hosts(self, spec: GroupSpec) -> bool:
        try:
            return can(self._plugins.instance(spec.instance.plugin), LendsHosts)
        except NotFoundError:
            return False

    async def _instance(self, spec: GroupSpec) -> None:
        plugin = self._plugins.instance(spec.instance.plugin)
        await plugin.validate(spec.instance.properties)
        if spec.allocation.logical_ids and can(plugin, ChecksLogicalIds):
            await plugin.check_ids(spec.instance.properties, spec.allocation.logical_ids)

    async def _ask(self, parsed: ParsedSpec, path: str, answer: Awaitable[None]) -> list[Fault]:
        """Await a plugin's validation of the field `path`, and return its faults without the spec's secret values."""
        hidden = HiddenValues.of(parsed.spec).named_secret
        try:
            with hidden.removed_from_errors():
                await answer
        except NotFoundError as error:
            return [self._placed(parsed, Fault(str(error), f"{path}.Plugin"))]
        except InvalidError as error:
            faults = (Fault(hidden.removed_from(fault.message), fault.path) for fault in error.faults)
            return [self._placed(parsed, _below(path, fault)) for fault in faults]
        return []

    def _placed(self, parsed: ParsedSpec, fault: Fault) -> Fault:
        """Add the file and the line to a fault."""
        return Fault(fault.message, fault.path, parsed.file, parsed.line_of(fault.path))


_ONLY_FOR_HOSTS = "works only with instance-ssh: skep updates its own machines by replacing them"
_NOT_FOR_HOSTS = "has no effect on hosts: use flavor-swarm with only Type, Cluster and NodeLabels"


def _below(path: str, fault: Fault) -> Fault:
    """Make the path of a plugin's fault absolute. `Allocation` is relative to the group, not to the plugin."""
    if fault.path.startswith("Allocation"):
        return Fault(fault.message, f"Properties.{fault.path}")
    return Fault(fault.message, ".".join(p for p in (path, "Properties", fault.path) if p))
