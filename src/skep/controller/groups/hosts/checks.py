"""Checks all hosts of a request before anything is stored, and reports every fault at once.

A fault refuses only a host that is being added. For any other it is a warning, so a dead host can always be removed.
"""

import asyncio
from collections import Counter, defaultdict
from collections.abc import Collection, Iterator, Mapping, Sequence
from dataclasses import dataclass

from skep.controller.clusters.topology import unplaced
from skep.controller.groups.hosts.backend import HostGroups
from skep.controller.groups.hosts.group import LIST_S, HostGroup, listed_by
from skep.controller.groups.hosts.network_notes import exposure_notes, overlap_notes, pool_notes
from skep.model.docker.engine import Node
from skep.model.errors import Fault, InvalidError, SkepError
from skep.model.hosts.hosts import HostFacts, HostRecord, HostSpec
from skep.model.remarks import Remark, as_notes, as_warnings
from skep.model.spec import Key
from skep.model.state import Role
from skep.model.swarm.nodes import address_of, disowned, label_drift
from skep.planner.explain.object_problems import listing
from skep.planner.hosts import evicted, host_faults, in_another_swarm
from skep.planner.quorum import count_warnings
from skep.ports import Engine
from skep.specs.parse import ParsedSpec

LOGIN_S = 45.0
"""Time for all logins, which run at once. It exceeds ssh's own timeout, so that users see its error."""

KNOWN_DEAD_S = 1.0
"""Time for a member whose last login has failed. A plan then shows that failure instead of waiting for the next."""


@dataclass(frozen=True, slots=True)
class _Checked:
    """A host of the request, with the result of its login. Without `facts`, `error` says why."""

    group: HostGroup
    host: HostSpec
    is_added: bool
    facts: HostFacts | None
    error: str


@dataclass(frozen=True, slots=True)
class _Swarm:
    """The Swarm that a cluster's hosts join. `nodes` is None if it does not exist yet, or if `error` is set."""

    name: str
    records: Mapping[str, HostRecord]
    id: str = ""
    nodes: Mapping[str, Node] | None = None
    error: str = ""
    manager: Engine | None = None


class HostChecks:
    """Logs in to the hosts of a request. Changes nothing."""

    def __init__(self, groups: HostGroups) -> None:
        self._groups = groups
        self._parts = groups.parts

    async def check(self, parsed: Sequence[ParsedSpec], *, adopt: bool) -> Mapping[Key, tuple[Remark, ...]]:
        """Return the notes for each group. Raises InvalidError with all faults."""
        sources = {source.spec.key: source for source in parsed if self._groups.topology.lender(source.spec)}
        if not sources:
            return {}
        await self._groups.forget_unused()
        documents = await self._groups.stored(source.spec for source in parsed)
        after = self._groups.among(documents)
        before = self._groups.among(await self._groups.stored())
        groups = [after[key] for key in sources]
        checked = await self._log_in(groups, before)
        faults: list[Fault] = []
        warnings: defaultdict[Key, list[str]] = defaultdict(list)
        notes: dict[Key, list[Remark]] = {}
        for name in dict.fromkeys(group.cluster for group in groups):
            own = [entry for entry in checked if entry.group.cluster == name]
            swarm = await self._swarm(name, own)
            for group in (group for group in groups if group.cluster == name):
                why = unplaced(name, self._groups.topology.names(documents)) or await self._misnamed(group, swarm, own)
                if why:
                    faults.append(_fault(sources[group.spec.key], "Properties.Flavor.Properties", why))
                warnings[group.spec.key] += [
                    *_group_warnings(group, own, swarm, adopt=adopt),
                    *self._in_settings(group, swarm),
                    *_fixed_pool(group, before.get(group.spec.key), swarm),
                ]
                networks = await self._network_notes(group, own, swarm, listed_by(after.values(), name))
                notes[group.spec.key] = [*networks, *as_notes(_installs(group, checked))]
            for entry in own:
                key = entry.group.spec.key
                index = list(entry.group.hosts).index(entry.host.address)
                found = list(_faults_of(entry, own, swarm, adopt=adopt))
                place = f"Properties.Allocation.LogicalIDs[{index}]"
                if entry.is_added:
                    faults += [_fault(sources[key], place, text) for text in found]
                else:
                    warnings[key] += found
                warnings[key] += await _evictions(entry, swarm)
        if faults:
            raise InvalidError(faults)
        return {key: (*as_warnings(warnings[key]), *notes[key]) for key in sources}

    async def _network_notes(
        self, group: HostGroup, checked: Sequence[_Checked], swarm: _Swarm, listed: Collection[str]
    ) -> list[Remark]:
        hosts = {entry.host.address: entry.facts for entry in checked if entry.facts}
        own = {address: facts for address, facts in hosts.items() if address in group.hosts}
        notes = [*exposure_notes(own, [*listed, *map(address_of, (swarm.nodes or {}).values())])]
        if swarm.manager:
            added = {address: facts for address, facts in own.items() if address not in swarm.records}
            notes += await overlap_notes(swarm.manager, added)
        elif group.role is Role.MANAGER and not swarm.error:
            notes += pool_notes(self._parts.address_pool(group, listed), hosts)
        return notes

    async def _log_in(self, groups: Sequence[HostGroup], before: Mapping[Key, HostGroup]) -> list[_Checked]:
        logins = self._parts.logins

        async def log_in(group: HostGroup, host: HostSpec) -> _Checked:
            is_added = group.spec.key not in before or host.address not in before[group.spec.key].hosts
            is_known_dead = not is_added and bool(logins.last(host.endpoint).error)
            running = logins.refresh(group.plugin, host.endpoint, 0.0)
            _, late = await asyncio.wait(filter(None, [running]), timeout=KNOWN_DEAD_S if is_known_dead else LOGIN_S)
            last = logins.last(host.endpoint)
            if late and not is_known_dead:
                return _Checked(group, host, is_added, None, f"no response within {LOGIN_S:g} s")
            return _Checked(group, host, is_added, last.facts, last.error or "it is being set up")

        return await asyncio.gather(*(log_in(group, host) for group in groups for host in group.hosts.values()))

    async def _swarm(self, name: str, checked: Sequence[_Checked]) -> _Swarm:
        """Find the cluster's Swarm. If skep knows none, it is the one that most of the listed managers lead."""
        parts = self._parts
        records = await parts.roster.of(name)
        known = await parts.swarm_id(name) if name else ""
        leading = {
            entry.host.endpoint: entry.facts.engine.cluster_id
            for entry in checked
            if entry.group.role is Role.MANAGER and entry.facts and entry.facts.engine and entry.facts.engine.control
        }
        id = known or next((found for found, _ in Counter(leading.values()).most_common(1)), "")
        if not id and not parts.clusters.is_static(name):
            parts.nodes.pop(name, None)
            return _Swarm(name, records)
        try:
            async with asyncio.timeout(LIST_S):
                if known or parts.clusters.is_static(name):
                    nodes = await parts.read_nodes(name)
                    return _Swarm(name, records, id, nodes, manager=await parts.clusters.manager(name))
                manager = parts.engines.engine(next(endpoint for endpoint, found in leading.items() if found == id))
                nodes = {node.id: node for node in await manager.nodes()}
                parts.nodes[name] = nodes
                return _Swarm(name, records, id, nodes, manager=manager)
        except (SkepError, TimeoutError) as error:
            return _Swarm(name, records, id, error=str(error) or f"no response within {LIST_S:g} s")

    def _in_settings(self, group: HostGroup, swarm: _Swarm) -> Iterator[str]:
        """Warn if managers leave whose endpoints the settings may depend on."""
        going = [a for a, record in swarm.records.items() if record.role is Role.MANAGER and a not in group.hosts]
        if going and group.role is Role.MANAGER and self._parts.clusters.is_in_settings(swarm.name):
            yield (
                f"make sure that cluster {swarm.name} has other endpoints in the settings than {listing(going)}. A "
                "store in swarm:// needs them, and so does the cluster once you free this group"
            )

    async def _misnamed(self, group: HostGroup, swarm: _Swarm, checked: Sequence[_Checked]) -> str:
        """Return why a new group of managers cannot have its cluster's name, or "".

        New managers may take a cluster that exists only if they are its managers. A Swarm has only one name.
        """
        if group.role is not Role.MANAGER or any(record.role is Role.MANAGER for record in swarm.records.values()):
            return ""
        if swarm.id:
            for other in await self._parts.clusters.names():
                if other != swarm.name and await self._parts.swarm_id(other) == swarm.id:
                    return f"the Swarm of these hosts is cluster {other}: set Cluster: {other}"
        listed = (entry.facts.node_id for entry in checked if entry.facts and entry.group is group)
        nodes = [(swarm.nodes or {}).get(id) for id in listed]
        if not (swarm.id or swarm.error) or any(node and node.reachability for node in nodes):
            return ""
        why = swarm.error or "none of these hosts is one of its managers"
        return (
            f"cluster {swarm.name} exists already, and the group cannot take it over: {why}. To form a new Swarm, set "
            "another Cluster"
        )


def _fault(source: ParsedSpec, path: str, message: str) -> Fault:
    return Fault(message, path, source.file, source.line_of(path))


def _faults_of(entry: _Checked, checked: Sequence[_Checked], swarm: _Swarm, *, adopt: bool) -> Iterator[str]:
    address = entry.host.address
    facts = entry.facts
    if facts is None:
        yield f"{address}: {entry.error}"
        return
    yield from (f"{address}: {fault}" for fault in host_faults(entry.host, facts))
    if namesakes := _namesakes(entry, facts, checked, swarm):
        yield (
            f"{address} has the host name {facts.hostname}, like {listing(namesakes)}. Give it its own with "
            "`hostnamectl set-hostname`"
        )
    if facts.in_swarm and (why := _membership_fault(entry, facts, swarm, adopt=adopt)):
        yield why


def _namesakes(entry: _Checked, facts: HostFacts, checked: Sequence[_Checked], swarm: _Swarm) -> list[str]:
    """The other hosts and nodes with this host's name. Nodes that are down may be its own earlier ones."""
    listed = {other.facts.node_id for other in checked if other.facts}
    hosts = [o.host.address for o in checked if o is not entry and o.facts and o.facts.hostname == facts.hostname]
    nodes = (n for n in (swarm.nodes or {}).values() if n.id not in listed and n.state != "down")
    addresses = (address_of(node) for node in nodes if node.hostname == facts.hostname)
    return [*hosts, *(address for address in addresses if address != entry.host.address)]


def _membership_fault(entry: _Checked, facts: HostFacts, swarm: _Swarm, *, adopt: bool) -> str:
    """Return why a host that is in a Swarm already cannot be listed, or ""."""
    address = entry.host.address
    record = swarm.records.get(entry.host.address)
    if record is not None and (record.node_id in ("", facts.node_id) or not facts.node_id):
        return ""
    if swarm.error:
        return f"{address} is in a Swarm, and skep cannot tell whether that is cluster {swarm.name}: {swarm.error}"
    node = (swarm.nodes or {}).get(facts.node_id)
    if node is None:
        trouble = facts.engine.error if facts.engine else ""
        return in_another_swarm(address, swarm.name) + (f". Its engine says: {trouble}" if trouble else "")
    if node.role == "manager" and entry.group.role is Role.WORKER:
        return f"{address} is a manager. List it in the managers' group; to demote it, move it afterwards"
    if entry.is_added and not adopt:
        return f"{address} is a node of a running Swarm. To take it over without a restart, add --adopt"
    return ""


async def _evictions(entry: _Checked, swarm: _Swarm) -> list[str]:
    """Warn of the containers that the host's new role or labels drive off its node."""
    group = entry.group
    address = entry.host.address
    record = swarm.records.get(entry.host.address)
    reported_id = entry.facts.node_id if entry.facts else ""
    node = (swarm.nodes or {}).get(record.node_id if record else reported_id)
    if swarm.manager is None or node is None:
        return []
    node = node if record else disowned(node, group.labels)
    role = group.role if entry.is_added else Role(node.role)
    if role == node.role and not label_drift(node, group.labels):
        return []
    try:
        running = {task.service_id for task in await swarm.manager.tasks({"node": [node.id]}) if task.runs}
        services = [service for service in await swarm.manager.services() if service.id in running]
    except SkepError as error:
        return [f"{address}: cannot tell whether its new role or labels stop containers: {error}"]
    names = ", ".join(evicted(node, role, group.labels, services))
    return [f"{address}: its new role or labels stop the containers of {names} there"] if names else []


def _fixed_pool(group: HostGroup, before: HostGroup | None, swarm: _Swarm) -> Iterator[str]:
    if swarm.id and group.address_pool not in ("", before.address_pool if before else ""):
        yield f"AddressPool changes nothing: cluster {swarm.name} keeps the pool with which it was founded"


def _installs(group: HostGroup, checked: Sequence[_Checked]) -> Iterator[str]:
    bare = [
        entry.host
        for entry in checked
        if entry.group is group and entry.is_added and entry.facts and not entry.facts.has_docker
    ]
    if bare:
        yield f"skep installs Docker on {listing([host.address for host in bare])} (Install: {bare[0].install})"


def _group_warnings(group: HostGroup, checked: Sequence[_Checked], swarm: _Swarm, *, adopt: bool) -> Iterator[str]:
    """Warn of cloned hosts, a poor number of managers, and nodes that an adoption leaves out."""
    machines: defaultdict[str, list[_Checked]] = defaultdict(list)
    for entry in checked:
        machines[entry.facts.machine_id if entry.facts else ""].append(entry)
    for twins in (found for id, found in machines.items() if id and len(found) > 1 and found[0].group is group):
        addresses = [entry.host.address for entry in twins]
        yield (
            "give each host its own ID with `systemd-machine-id-setup`: "
            f"{listing(addresses)} have the same /etc/machine-id, as clones of one disk do"
        )
    if group.role is not Role.MANAGER:
        return
    yield from count_warnings(len(group.hosts))
    managed = {entry.facts.node_id for entry in checked if entry.facts} | {r.node_id for r in swarm.records.values()}
    others = sorted(n.name for n in (swarm.nodes or {}).values() if n.id not in managed)
    if adopt and others:
        yield f"these files do not list the nodes {listing(others)}, which stay as they are"
