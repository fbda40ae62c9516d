"""Refuses a spec that conflicts with other objects: by name, address or port."""

from collections.abc import Iterable, Iterator, Mapping, Sequence
from contextlib import suppress

from skep.controller.clusters.static import StaticClusters
from skep.controller.clusters.topology import Topology
from skep.controller.state.specs import SpecCatalog
from skep.controller.state.workload_index import name_term, port_terms
from skep.model.docker.engine import ClusterKind
from skep.model.errors import InvalidError, NotFoundError, RefusedError, SkepError, UnavailableError
from skep.model.spec import GroupSpec, Key, Kind, Spec, WorkloadSpec
from skep.model.state import Role
from skep.ports import ChecksGroupConflicts, HoldsAddresses, LendsHosts, Plugins, can
from skep.specs.canonical import to_json
from skep.specs.endpoints import is_address
from skep.store.documents import SpecDocument, spec_of


class ConflictCheck:
    """Compares new specs with stored ones. Ignores existing conflicts and objects that are being deleted."""

    def __init__(self, catalog: SpecCatalog, topology: Topology, plugins: Plugins, static: StaticClusters) -> None:
        self._catalog = catalog
        self._topology = topology
        self._plugins = plugins
        self._static = static

    async def refuse(self, specs: Sequence[Spec]) -> None:
        """Raise RefusedError with one line for each conflict."""
        stored = [document for document in await self._catalog.list(Kind.GROUP) if not document.removed]
        workloads = [spec for spec in specs if isinstance(spec, WorkloadSpec)]
        if any(map(self._may_be_swarm, self._clusters(specs, stored).values())):
            terms = [term for spec in workloads for term in (name_term(spec.name), *port_terms(spec))]
            stored += [document for document in await self._catalog.workloads_with(terms) if not document.removed]
        groups = [spec for spec in specs if isinstance(spec, GroupSpec)]
        conflicts = [
            *self._of_groups(groups, stored),
            *await self._of_machines(groups, stored),
            *await self._of_workloads(workloads, specs, stored),
            *await self._of_ports(workloads, specs, stored),
        ]
        if conflicts:
            raise RefusedError("\n".join(conflicts))

    def _may_be_swarm(self, cluster: str) -> bool:
        """Whether the cluster is not known to consist of containers alone. Workloads conflict only on a Swarm."""
        is_static = self._static.has(cluster)
        return not is_static or self._static.known(cluster).kind not in (ClusterKind.ENGINE, ClusterKind.CLASSIC)

    def _of_groups(self, specs: Sequence[GroupSpec], stored: Sequence[SpecDocument]) -> Iterator[str]:
        """Compare each new group spec with the other stored groups, and with the request's earlier specs."""
        if not specs:
            return
        before = {spec.key: spec for spec in _groups(stored)}
        applied = {spec.key for spec in specs}
        others = {key: spec for key, spec in before.items() if key not in applied}
        # Stored groups go first, so that a conflict is blamed on the new group.
        for spec in sorted(specs, key=lambda group: group.key not in before):
            for other in others.values():
                why = self._group_conflict(spec, other)
                if why and not self._already_conflict(before, spec.key, other.key):
                    yield f"group {spec.id} conflicts with group {other.id}: {why}"
            others[spec.key] = spec

    async def _of_machines(self, specs: Sequence[GroupSpec], stored: Sequence[SpecDocument]) -> list[str]:
        """Check addresses that no spec lists: their group has a Size, was freed, or belongs to a lost state."""
        if not specs:
            return []
        before = {spec.id: spec.allocation for spec in _groups(stored)}
        after = before | {spec.id: spec.allocation for spec in specs}
        # These groups give up every address that their specs do not name.
        yielding = {id for id, allocation in after.items() if allocation.logical_ids or not allocation.count}
        yielding |= {d.key.name for d in await self._catalog.list(Kind.GROUP) if d.removed}
        conflicts = []
        for spec in specs:
            known = set(before[spec.id].logical_ids if spec.id in before else ())
            new = [id for id in spec.allocation.logical_ids if id not in known and is_address(id)]
            holders = await self._holders(spec) if new else {}
            conflicts += [
                f"group {spec.id} cannot use the address {address}: a machine of group {holders[address]} has it. Use "
                f"the ID {holders[address]} to update that group, or choose other LogicalIDs"
                for address in new
                if address in holders and holders[address] not in yielding
            ]
        return conflicts

    async def _holders(self, spec: GroupSpec) -> Mapping[str, str]:
        """The group of each address in use; empty if the plugin can't tell."""
        try:
            plugin = self._plugins.instance(spec.instance.plugin)
            return await plugin.addresses(spec.instance.properties) if can(plugin, HoldsAddresses) else {}
        except (NotFoundError, InvalidError, UnavailableError):
            return {}

    def _already_conflict(self, before: Mapping[Key, GroupSpec], one: Key, other: Key) -> bool:
        """Whether both are stored and clash already."""
        return one in before and other in before and bool(self._group_conflict(before[one], before[other]))

    def _group_conflict(self, one: GroupSpec, other: GroupSpec) -> str:
        """Return why the two groups cannot both exist, or ""."""
        if one.id.casefold() == other.id.casefold():
            return f"their IDs differ only in case. Use the ID {other.id} to update that group, or choose another ID"
        if self._are_managers_of_one_swarm(one, other):
            return f"both hold the managers of one cluster. List all hosts in group {other.id}, or set another Cluster"
        if not self._is_same_plugin(one, other):
            return ""
        taken = {*one.allocation.logical_ids} & {*other.allocation.logical_ids}
        addresses = sorted(filter(is_address, taken))
        if plugin := self._topology.lender(one):
            return self._shared_hosts(plugin, one, other, addresses)
        if not addresses:
            return self._clash(one, other)
        return (
            f"both use the addresses {', '.join(addresses)}. Use the ID {other.id} to update that group, or choose "
            "other LogicalIDs"
        )

    def _are_managers_of_one_swarm(self, one: GroupSpec, other: GroupSpec) -> bool:
        if not (self._topology.lender(one) or self._topology.lender(other)):
            return False
        first, second = (self._topology.place_of(spec, ()) for spec in (one, other))
        return first.role is second.role is Role.MANAGER and first.cluster == second.cluster

    def _shared_hosts(self, plugin: LendsHosts, one: GroupSpec, other: GroupSpec, addresses: Sequence[str]) -> str:
        """Return a message if both groups list the same hosts, or "".

        Two sites may use the same private address, if their clusters and their names for SSH differ.
        """
        clusters = {self._topology.place_of(spec, ()).cluster for spec in (one, other)}
        shared = [
            address
            for address in addresses
            if len(clusters) == 1
            or "" in clusters
            or len({plugin.host(spec.instance.properties, address).endpoint for spec in (one, other)}) == 1
        ]
        advice = "To move a host, apply both groups together"
        return f"both list the hosts {', '.join(shared)}. {advice}" if shared else ""

    def _clash(self, one: GroupSpec, other: GroupSpec) -> str:
        """Return the conflict that the instance plugin reports, if any."""
        try:
            plugin = self._plugins.instance(one.instance.plugin)
            return (
                plugin.clash(one.instance.properties, other.instance.properties)
                if can(plugin, ChecksGroupConflicts)
                else ""
            )
        except (NotFoundError, InvalidError):
            return ""

    def _is_same_plugin(self, one: GroupSpec, other: GroupSpec) -> bool:
        """Whether both groups use the same instance plugin. Its name may be written with or without its prefix."""
        if one.instance.plugin == other.instance.plugin:
            return True
        try:
            return self._plugins.instance(one.instance.plugin) is self._plugins.instance(other.instance.plugin)
        except NotFoundError:
            return False

    async def _of_workloads(
        self, specs: Sequence[WorkloadSpec], applied: Sequence[Spec], stored: Sequence[SpecDocument]
    ) -> list[str]:
        """Find names that differ only in case. They conflict on a Swarm, but not on plain Engines."""
        names: dict[str, list[str]] = {spec.name.casefold(): [] for spec in specs}
        alike = [d.key.name for d in stored if d.key.name.casefold() in names and d.key.kind is Kind.WORKLOAD]
        known = set(alike)
        new = dict.fromkeys(spec.name for spec in specs if spec.name not in known)
        for name in (*alike, *new):
            names[name.casefold()].append(name)
        twins = [(first, name) for first, *others in names.values() for name in others if name in new]
        if not twins:
            return []
        places = self._clusters(applied, stored)
        return [
            f"workload {name} conflicts with workload {first}: cluster {places[name]} is a Swarm, which ignores case "
            f"in names. Use the name {first} to update that workload, or choose another name"
            for first, name in twins
            if places[name] == places[first] and await self._is_swarm(places[name])
        ]

    async def _of_ports(
        self, specs: Sequence[WorkloadSpec], applied: Sequence[Spec], stored: Sequence[SpecDocument]
    ) -> list[str]:
        """Find ports published twice on a Swarm. Services can share a port only if all use host mode."""
        publishing = [spec for spec in specs if published_ports(spec)]
        if not publishing:
            return []
        before = {spec.name: published_ports(spec) for spec in publishing_workloads(stored)}
        after = {**before, **{spec.name: published_ports(spec) for spec in specs}}
        users: dict[str, list[str]] = {}
        for name, ports in after.items():
            for port in ports:
                users.setdefault(port, []).append(name)
        if all(len(users[port]) == 1 for spec in publishing for port in after[spec.name]):
            return []
        places = self._clusters(applied, stored)
        conflicts: dict[tuple[str, frozenset[str]], str] = {}
        for spec in publishing:
            for port in after[spec.name]:
                for other in users[port]:
                    pair = frozenset({spec.name, other})
                    if len(pair) == 1 or (port, pair) in conflicts or places[spec.name] != places[other]:
                        continue
                    is_new = is_port_taken(port, pair, after) and not is_port_taken(port, pair, before)
                    if is_new and await self._is_swarm(places[spec.name]):
                        conflicts[port, pair] = (
                            f"workload {spec.name} conflicts with workload {other}: both publish port {port} on the "
                            f"Swarm {places[spec.name]}; choose another port"
                        )
        return list(conflicts.values())

    def _clusters(self, applied: Sequence[Spec], stored: Sequence[SpecDocument]) -> Mapping[str, str]:
        """Return the cluster of each workload after the apply."""
        world = {document.key: document for document in stored}
        world |= {s.key: SpecDocument(s.key, "", 0, False, to_json(s), ()) for s in applied}
        return {
            place.key.name: place.cluster
            for place in self._topology.places(_in_order(world))
            if place.key.kind is Kind.WORKLOAD
        }

    async def _is_swarm(self, cluster: str) -> bool:
        """Whether the cluster is a Swarm. Groups form those that the settings do not define, always as Swarms."""
        if not cluster:
            return False
        if not self._static.has(cluster):
            return True
        return (await self._static.snapshot(cluster)).kind is ClusterKind.SWARM


def _groups(documents: Iterable[SpecDocument]) -> Iterator[GroupSpec]:
    return (spec for spec in _read(d for d in documents if d.key.kind == "group") if isinstance(spec, GroupSpec))


def publishing_workloads(documents: Iterable[SpecDocument]) -> Iterator[WorkloadSpec]:
    """Return the workloads that may publish a port, without parsing the others."""
    found = _read(d for d in documents if d.key.kind == "workload" and b'"Published' in d.spec)
    return (spec for spec in found if isinstance(spec, WorkloadSpec))


def _read(documents: Iterable[SpecDocument]) -> Iterator[Spec]:
    """Parse the specs, skipping unreadable ones."""
    for document in documents:
        with suppress(SkepError):
            yield spec_of(document.spec)


def published_ports(spec: WorkloadSpec) -> Mapping[str, str]:
    """The mode of each port that the spec names."""
    return {f"{port.published}/{port.protocol}": port.mode for port in spec.ports if port.published}


def is_port_taken(port: str, names: Iterable[str], published: Mapping[str, Mapping[str, str]]) -> bool:
    """Whether all these workloads publish the port, at least one in ingress mode."""
    modes = [published.get(name, {}).get(port, "") for name in names]
    return all(modes) and "ingress" in modes


def _in_order(world: Mapping[Key, SpecDocument]) -> list[SpecDocument]:
    return [world[key] for key in sorted(world, key=str)]
