"""Takes a host out of its group: frees it, demotes it, or lets it leave. Its Docker, images and volumes always stay."""

from collections.abc import Awaitable, Callable
from contextlib import suppress
from dataclasses import replace

from skep.controller.groups.hosts.group import HostGroup, HostParts
from skep.model.docker.engine import Node
from skep.model.errors import RejectedError, UnavailableError
from skep.model.hosts.hosts import HostRecord
from skep.model.plan import HostChange
from skep.model.state import Entry, Phase, Role
from skep.model.swarm.nodes import drain_of
from skep.planner.hosts import HostsObservation
from skep.planner.quorum import may_remove_unreachable
from skep.ports import Advance


class _ListedAgainError(Exception):
    """A group lists the host again, and its node still exists."""


class Leaving:
    """One host on its way out. Every step may be repeated.

    is_listed: whether some group of the cluster lists the host now.
    ends: the whole Swarm is being dissolved, so nothing is drained.
    """

    def __init__(
        self,
        group: HostGroup,
        parts: HostParts,
        entry: Entry,
        is_listed: Callable[[], Awaitable[bool]],
        drain_wait_s: float,
        *,
        ends: bool,
    ) -> None:
        self._group = group
        self._parts = parts
        self._entry = entry
        self._address = entry.member
        self._is_listed = is_listed
        self._drain_wait_s = drain_wait_s
        self._ends = ends
        self._cluster = group.cluster
        self._swarm = parts.swarm(group.cluster)

    async def run(self, advance: Advance) -> None:
        """Carry out the entry's change. If it is rejected, or the host is listed again, the host stays in its group."""
        change = self._entry.host
        record = await self._update(lambda own: None if change is HostChange.FREE else replace(own, leaving=True))
        if change is HostChange.FREE or (record and record.group != self._group.spec.id):
            return
        await self._parts.roster.publish(self._cluster)
        try:
            if change is HostChange.FORGET:
                await self._forget(advance)
            elif record and change is HostChange.DEMOTE:
                await self._demote(advance)
            elif record:
                await self._leave(record, advance)
        except (RejectedError, _ListedAgainError) as error:
            await self._update(lambda own: replace(own, leaving=False))
            if isinstance(error, RejectedError):
                raise

    async def _update(self, change: Callable[[HostRecord], HostRecord | None]) -> HostRecord | None:
        """Change the host's record, unless another group has taken it."""

        def if_own(record: HostRecord | None) -> HostRecord | None:
            return change(record) if record and record.group == self._group.spec.id else record

        return await self._parts.roster.update(self._cluster, self._address, if_own)

    async def _observe(self) -> HostsObservation:
        return await self._parts.observe(self._group, {}, await self._parts.read_nodes(self._cluster))

    async def _removable_node(self) -> Node | None:
        """The host's node. The planner counts only the group's managers, so the quorum is checked here again."""
        observed = await self._observe()
        node = observed.node_of(self._address)
        voters = [n for n in (observed.nodes or {}).values() if n.reachability]
        others = sum(voter.reachability == "reachable" and voter is not node for voter in voters)
        if node and node.reachability and not may_remove_unreachable(others, len(voters)):
            raise RejectedError(
                f"without {self._address}, only {others} of {len(voters) - 1} managers would be reachable. Bring the "
                "others back, or remove them first"
            )
        return node

    async def _demote(self, advance: Advance) -> None:
        """Make a manager a worker. It keeps its node and its tasks, and the group that lists it takes it from here."""
        if node := await self._removable_node():
            await self._swarm.demote(node, advance)
        await self._update(lambda own: replace(own, role=Role.WORKER, leaving=False))
        self._parts.clusters.announce(self._cluster)

    async def _forget(self, advance: Advance) -> None:
        """Remove the node that the host once was. Only then may the host join again (N6)."""
        observed = await self._observe()
        if not observed.has_lost_node(self._address):
            raise RejectedError(f"the node of {self._address} is kept: the last login does not show that it is lost")
        if node := observed.node_of(self._address):
            await self._swarm.remove(node, self._drain_wait_s, advance, dead=True)
        await self._update(lambda _: None)

    async def _leave(self, record: HostRecord, advance: Advance) -> None:
        """Drain, demote and remove the node, then let the host leave. A dead host does not hold up its removal."""
        parts = self._parts
        node_id = record.node_id
        if not node_id:  # it may have joined just before a crash, and only a login can tell
            with suppress(RejectedError):
                await parts.logins.facts(self._group.plugin, record.endpoint, age_max_s=0)
        is_formed = bool(node_id or await parts.swarm_id(self._cluster))
        if is_formed and not self._ends and (node := await self._removable_node()):
            node_id = node.id
            await self._update(lambda own: replace(own, node_id=node.id))
            await self._remove(node, advance)
        elif not node_id and (self._ends or await parts.founder(self._cluster) == self._address):
            facts = parts.logins.last(record.endpoint).facts
            node_id = facts.node_id if facts else ""
        await advance(Phase.LEAVE)
        await self._leave_on_host(record, node_id)
        await self._update(lambda _: None)

    async def _remove(self, node: Node, advance: Advance) -> None:
        """Drain and remove the node. If it stays after all, it takes tasks again."""

        async def unless_listed(phase: Phase) -> None:
            if await self._is_listed():
                raise _ListedAgainError
            await advance(phase)

        try:
            await self._swarm.remove(node, self._drain_wait_s, unless_listed, dead=False)
        except (RejectedError, _ListedAgainError):
            if node.availability == "active" or (self._entry.phase is not Phase.BEGUN and drain_of(node) is None):
                await self._swarm.update(node, lambda now: now.availability == "active", availability="active")
                await self._swarm.moves.end(node)
            raise

    async def _leave_on_host(self, record: HostRecord, node_id: str) -> None:
        """Leave only as this node, or after an unfinished join. Any other Swarm is not skep's."""
        engine = self._parts.engines.engine(record.endpoint)
        facts = self._parts.logins.last(record.endpoint).facts
        if not node_id and facts is not None and facts.outside_swarms:
            return
        try:
            info = await engine.info()
            is_joining = not node_id and info.swarm_state in ("pending", "error")
            is_this_node = info.swarm_state != "inactive" and node_id and info.node_id in ("", node_id)
            if is_joining or is_this_node:
                await engine.leave_swarm()
        except (RejectedError, UnavailableError) as error:
            self._parts.events.say(
                self._group.spec.key,
                "HostNotReached",
                f"host {self._address} is no longer in the group, but may still hold the Swarm's state. Run "
                f"`docker swarm leave --force` on it: {error}",
            )
        self._parts.logins.forget(record.endpoint)
