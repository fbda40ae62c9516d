"""Observes a group of hosts, and hands its actions to `joining.py` and `leaving.py`."""

import asyncio
from collections.abc import Awaitable, Callable, Mapping
from dataclasses import replace
from functools import partial

from skep.controller.groups.hosts.group import LIST_S, HostGroup, HostParts, endpoints_of
from skep.controller.groups.hosts.joining import Joining
from skep.controller.groups.hosts.leaving import Leaving
from skep.model.docker.engine import Node
from skep.model.errors import BugError, NotReadyError, UnavailableError
from skep.model.hosts.hosts import HostRecord
from skep.model.state import Desired, Entry, Member, Observed, Role
from skep.model.swarm.nodes import summary_of
from skep.model.swarm.spec_time import spec_ms_of, time_label
from skep.planner import hosts
from skep.planner.hosts import HostsObservation
from skep.ports import Advance

# The pauses between two logins to a healthy host, and to any other.
HEALTHY_PAUSE_S = 60.0
UNHEALTHY_PAUSE_S = 5.0


class HostActuator:
    """Observes and changes the hosts of one group. Implements ports.Actuator.

    listed: the group that lists each host of the cluster. `listed_now` reads that from the stored specs.
    adopts: the spec was applied with --adopt.
    ends: the whole Swarm is being dissolved.
    """

    def __init__(
        self,
        group: HostGroup,
        parts: HostParts,
        listed: Mapping[str, str],
        listed_now: Callable[[], Awaitable[Mapping[str, str]]],
        drain_wait_s: float,
        *,
        adopts: bool,
        ends: bool,
    ) -> None:
        self._group = group
        self._parts = parts
        self._listed = listed
        self._listed_now = listed_now
        self._drain_wait_s = drain_wait_s
        self._adopts = adopts
        self._ends = ends
        self._cluster = group.cluster
        self._is_dry_run = True
        self._labelling = asyncio.Lock()
        self._labelled: set[str] = set()

    async def prepare(self) -> None:
        """Store changed logins, and take in the workers that move to this group.

        A reconcile calls this before it observes. A dry run does not.
        """
        group = self._group
        roster = self._parts.roster
        now = await self._listed_now()
        self._is_dry_run = False
        others = {address: name for address, name in now.items() if name != group.spec.id}
        self._listed = others | dict.fromkeys(group.hosts, group.spec.id)
        for address, record in (await roster.of(self._cluster)).items():
            if self._as_listed(record) != record:
                await roster.update(self._cluster, address, self._as_listed)
        if group.role is Role.MANAGER:
            await roster.publish(self._cluster)

    def _as_listed(self, record: HostRecord | None) -> HostRecord | None:
        """Return a listed host's record with the spec's endpoint, and with this group if it is free to move."""
        host = self._group.hosts.get(record.address) if record else None
        if record is None or host is None:
            return record
        group = self._group.spec.id if record.is_free_to_move else record.group
        return replace(record, group=group, endpoint=host.endpoint)

    async def observe(self, desired: Desired) -> Observed:
        parts = self._parts
        nodes: Mapping[str, Node] | None = None
        unreachable = ""
        if not (desired.frees or self._ends):
            nodes, unreachable = await self._nodes()
        observation = await parts.observe(self._group, self._listed, nodes, unreachable)
        observed = hosts.observe(observation)
        endpoints = endpoints_of(self._group, observation.records)
        if not desired.removed:
            for member in observed.members:
                endpoint = endpoints[member.id]
                is_well = member.healthy and not parts.logins.last(endpoint).error
                pause_s = HEALTHY_PAUSE_S if is_well else UNHEALTHY_PAUSE_S
                parts.logins.refresh(self._group.plugin, endpoint, pause_s, partial(parts.wake, desired.key))
        if nodes is not None:
            return observed
        return replace(observed, members=tuple(self._with_last_node(m, observation) for m in observed.members))

    async def _nodes(self) -> tuple[Mapping[str, Node] | None, str]:
        """Return the nodes, or None and the reason. There is no reason before the Swarm is formed.

        The plan of an adoption uses the nodes that the checks have just read from a listed manager.
        """
        parts = self._parts
        try:
            async with asyncio.timeout(LIST_S):
                return await parts.read_nodes(self._cluster), ""
        except TimeoutError:
            parts.clusters.doubt(self._cluster)
            return None, f"the managers of {self._cluster} did not respond within {LIST_S:g} s"
        except (NotReadyError, UnavailableError) as error:
            has_joined = any(record.node_id for record in (await parts.roster.of(self._cluster)).values())
            if has_joined or await parts.swarm_id(self._cluster):
                return None, str(error)
            nodes = parts.nodes.get(self._cluster) if self._is_dry_run else None
            return nodes, ""

    def _with_last_node(self, member: Member, observation: HostsObservation) -> Member:
        record = observation.records.get(member.id)
        node = self._parts.nodes.get(self._cluster, {}).get(record.node_id if record else "")
        return replace(member, node=summary_of(node)) if node else member

    async def create(self, desired: Desired, entry: Entry, advance: Advance) -> None:
        await self._label_spec_time(desired)
        joining = Joining(self._group, self._parts, entry.slot or "", entry.request, adopts=self._adopts)
        await joining.join(advance, self._listed)

    async def adopt(self, desired: Desired, member: Member, advance: Advance) -> None:
        await Joining(self._group, self._parts, member.id, "", adopts=self._adopts).adopt()

    async def update(self, desired: Desired, member: Member, entry: Entry, advance: Advance) -> None:
        await self._label_spec_time(desired)
        if member.node and (node := self._parts.nodes.get(self._cluster, {}).get(member.node.id)):
            await self._parts.swarm(self._cluster).relabel(node, self._group.labels)

    async def remove(self, desired: Desired, member: Member, entry: Entry, advance: Advance) -> None:
        async def is_listed() -> bool:
            return entry.member in await self._listed_now()

        await self._label_spec_time(desired)
        await Leaving(self._group, self._parts, entry, is_listed, self._drain_wait_s, ends=self._ends).run(advance)

    async def _label_spec_time(self, desired: Desired) -> None:
        """Label the group's nodes with the spec's time, which reveals a store that has gone back in time.

        The host of the action alone would not do: it may leave.
        """

        def has_time(node: Node) -> bool:
            return spec_ms_of(node.labels) >= desired.spec_ms

        async with self._labelling:
            swarm = self._parts.swarm(self._cluster)
            label = time_label(desired.spec_ms)
            for address, record in (await self._parts.roster.of(self._cluster)).items():
                node = self._parts.nodes.get(self._cluster, {}).get(record.node_id)
                if node and address in self._group.hosts and address not in self._labelled and not has_time(node):
                    await swarm.update(node, has_time, labels=lambda now: {**now.labels, **label})
                    self._labelled.add(address)

    async def start(self, desired: Desired, member: Member) -> None:
        raise BugError("skep does not start hosts")

    async def stop(self, desired: Desired, member: Member) -> None:
        raise BugError("skep does not stop hosts")
