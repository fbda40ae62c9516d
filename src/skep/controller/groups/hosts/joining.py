"""Brings a host into its Swarm: installs Docker, founds or joins, promotes, or adopts. Every step may be repeated."""

import asyncio
from collections.abc import Collection
from contextlib import suppress
from dataclasses import replace

from skep.controller.groups.hosts.group import HostGroup, HostParts
from skep.model.docker.engine import Node
from skep.model.errors import NotReadyError, RejectedError, SkepError, UnavailableError
from skep.model.hosts.hosts import HostFacts, HostRecord, HostSpec
from skep.model.machine import node_health
from skep.model.state import ClusterManager, Health, Phase, Role
from skep.model.swarm.nodes import disowned, serves
from skep.node_drain import MANAGERS
from skep.planner.hosts import data_path_of, host_faults, in_another_swarm
from skep.ports import Advance

SWARM_WAIT_S = 30.0
"""How long one attempt waits for the Swarm to form, and for a new node to become ready."""

POLL_S = 0.05

PORTS = (
    "The hosts' and the provider's firewalls must let the hosts reach each other on 2377/tcp, 7946/tcp, 7946/udp and "
    "4789/udp. The managers of an installation also need 7538/tcp"
)


class Joining:
    """One listed host on its way in. `request` is the ledger ID of the action. `adopts`: --adopt was given."""

    def __init__(self, group: HostGroup, parts: HostParts, address: str, request: str, *, adopts: bool) -> None:
        if address not in group.hosts:
            raise RejectedError(f"the group no longer lists {address}")
        self._group = group
        self._parts = parts
        self._host = group.hosts[address]
        self._request = request
        self._adopts = adopts
        self._cluster = group.cluster
        self._is_manager = group.role is Role.MANAGER
        self._swarm = parts.swarm(group.cluster)

    async def join(self, advance: Advance, listed: Collection[str]) -> None:
        """Install Docker while the Swarm forms, then found or join it. A worker in a managers' group is promoted.

        `listed` has the addresses of all hosts of the cluster.
        """
        facts = await self._checked(self._host)
        is_retry = await self._record() is not None
        if not facts.in_swarm:
            await self._claim()
        if not facts.has_docker:
            await advance(Phase.INSTALL)
            facts = await self._install()
        await advance(Phase.PREPARE)
        if not facts.in_swarm or (is_retry and await self._is_stuck(facts)):
            facts = await self._enter(facts, advance, listed)
        node = await self._node(facts)
        if self._is_manager and node.role == "worker" and not serves(node):
            raise RejectedError(f"cannot promote {self._host.address}: its node is {node.state}")
        await self._take(node, facts)
        if self._is_manager and node.role == "worker":
            await self._swarm.update(node, lambda now: now.role == "manager", role="manager")
        await self._swarm.wait_until(lambda: self._is_ready(node), SWARM_WAIT_S, POLL_S)
        await self._swarm.relabel(node, self._group.labels)

    async def adopt(self) -> None:
        """Record a host that is a node already. Nothing changes on the host."""
        facts = await self._parts.logins.facts(self._group.plugin, self._host.endpoint)
        if not facts.in_swarm:
            raise RejectedError(f"{self._host.address} is not in a Swarm")
        await self._take(await self._node(facts), facts)

    async def _checked(self, host: HostSpec) -> HostFacts:
        """Return the host's recent facts. Raises RejectedError if the login fails or the host is unsupported."""
        facts = await self._parts.logins.facts(self._group.plugin, host.endpoint)
        if faults := list(host_faults(host, facts)):
            raise RejectedError("; ".join(faults))
        return facts

    # --- The record

    async def _record(self) -> HostRecord | None:
        return (await self._parts.roster.of(self._cluster)).get(self._host.address)

    async def _claim(self, node_id: str = "", machine_id: str = "") -> None:
        """Store the host as a member of this group. A new node needs a test, unless its Swarm is being adopted."""
        group = self._group
        host = self._host
        swarm_id = await self._parts.swarm_id(self._cluster)
        record = HostRecord(host.address, group.spec.id, group.role, host.endpoint, self._request)
        record = replace(record, node_id=node_id, swarm_id=swarm_id, machine_id=machine_id)

        def claimed(before: HostRecord | None) -> HostRecord:
            if before and before.group != group.spec.id and not before.is_free_to_move:
                raise NotReadyError(f"group {before.group} has not handed {host.address} over yet")
            if before and before.node_id not in ("", node_id):
                raise RejectedError(f"the old node of {host.address} has to be removed first")
            if before and before.node_id:
                tested = replace(record, is_untested=before.is_untested, overlay_fault=before.overlay_fault)
                return replace(tested, is_encryption_tested=before.is_encryption_tested)
            return replace(record, is_untested=bool(node_id and (before or not self._adopts)))

        await self._parts.roster.update(self._cluster, host.address, claimed)

    async def _take(self, node: Node, facts: HostFacts) -> None:
        """Record the node as this group's.

        Labels that an earlier spec has set become the people's own, unless this spec has them too.
        """
        wanted = self._group.labels
        if await self._record() is None and disowned(node, wanted) != node:
            await self._swarm.update(
                node, lambda now: disowned(now, wanted) == now, labels=lambda now: disowned(now, wanted).labels
            )
        await self._claim(node.id, facts.machine_id)
        if self._is_manager and node.role == "manager":
            await self._parts.roster.publish(self._cluster)

    # --- Docker

    async def _install(self) -> HostFacts:
        """Install Docker, and return the facts after that.

        Managers join a running Swarm one at a time, so the first also installs Docker on those that wait.
        """
        plugin = self._group.plugin
        host = self._host
        records = await self._parts.roster.of(self._cluster)
        are_queued = self._is_manager and await self._parts.swarm_id(self._cluster)
        waiting = [other for other in self._group.hosts.values() if are_queued and other.address not in records]
        await asyncio.gather(plugin.install(host), *map(self._install_ahead, waiting))
        facts = await self._parts.logins.facts(plugin, host.endpoint, age_max_s=0)
        if facts.engine is None:
            raise RejectedError(f"Docker was installed on {host.address}, but does not respond: {facts.engine_error}")
        return facts

    async def _install_ahead(self, host: HostSpec) -> None:
        with suppress(SkepError):  # the host's own turn repeats this, and reports the error
            if not (await self._checked(host)).has_docker:
                await self._group.plugin.install(host)

    # --- The Swarm

    async def _is_stuck(self, facts: HostFacts) -> bool:
        """Whether skep's earlier join has not come through. Docker then refuses another one."""
        record = await self._record()
        if facts.engine is None or facts.engine.swarm_state not in ("pending", "error") or not record or record.node_id:
            return False
        return facts.node_id not in await self._parts.read_nodes(self._cluster)

    async def _enter(self, facts: HostFacts, advance: Advance, listed: Collection[str]) -> HostFacts:
        """Found or join the Swarm, and return the facts after that."""
        host = self._host
        logins = self._parts.logins
        engine = self._parts.engines.engine(host.endpoint)
        founds = await self._await_turn()
        await advance(Phase.JOIN)
        pool = self._parts.address_pool(self._group, listed) if founds else ""
        data_path = "" if founds else data_path_of(facts, await self._managers())
        # A login from before the join would make the new node look like one that the host has lost.
        logins.forget(host.endpoint)
        if facts.in_swarm:
            await engine.leave_swarm()
        if founds:
            await engine.init_swarm(host.address, pool)
        else:
            await self._join_swarm(data_path)
        return logins.note(host.endpoint, replace(facts, engine=await engine.info(), data_path=data_path))

    async def _managers(self) -> dict[str, HostFacts]:
        """The facts of the cluster's managers, by address. If none are known, logs in to the first that responds."""
        logins = self._parts.logins
        records = (await self._parts.roster.of(self._cluster)).values()
        managers = [record for record in records if record.role is Role.MANAGER and record.node_id]
        last = {record.address: logins.last(record.endpoint).facts for record in managers}
        if known := {address: facts for address, facts in last.items() if facts and facts.in_swarm}:
            return known
        for record in managers:
            with suppress(RejectedError):
                facts = await logins.facts(self._group.plugin, record.endpoint)
                if facts.in_swarm:
                    return {record.address: facts}
        return {}

    async def _await_turn(self) -> bool:
        """Return True if this host founds the Swarm, and False once there is one to join."""
        clock = self._parts.clock
        deadline_s = clock.monotonic_s() + SWARM_WAIT_S
        while await self._record() is not None:
            if await self._parts.swarm_id(self._cluster):
                return False
            if self._is_manager and await self._is_founder():
                return True
            if clock.monotonic_s() >= deadline_s:
                raise NotReadyError(f"cluster {self._cluster} is not formed yet")
            await clock.sleep(POLL_S)
        raise RejectedError(f"group {self._group.spec.id} was freed")

    async def _is_founder(self) -> bool:
        """Claim the right to found the Swarm, and return whether this host has it.

        The first manager that is ready founds the Swarm, if all others were seen outside of any Swarm (N9).
        """
        parts = self._parts
        address = self._host.address
        records = await parts.roster.of(self._cluster)
        if parts.clusters.is_static(self._cluster) or any(record.node_id for record in records.values()):
            return False
        for other in (host for host in self._group.hosts.values() if host.address not in records):
            try:
                facts = await parts.logins.facts(self._group.plugin, other.endpoint)
            except RejectedError as error:
                raise NotReadyError(f"manager {other.address} may be in a Swarm already: {error}") from error
            if not facts.outside_swarms:
                return False
        founder = await parts.founder(self._cluster)
        records = await parts.roster.of(self._cluster)
        if address not in records:
            return False
        state = await parts.clusters.claim_bootstrap(self._cluster, address, "" if founder in records else founder)
        return not state.id and state.bootstrap == address

    async def _join_swarm(self, data_path: str) -> None:
        """Join through a reachable manager, preferably the leader.

        The token goes from the manager's engine to the host's in the body of a request.
        """
        manager = await self._swarm.manager()
        host = self._host
        tokens, managers = await asyncio.gather(manager.join_tokens(), manager.nodes(MANAGERS))
        through = min((n for n in managers if n.reachability == "reachable"), key=lambda n: not n.leader, default=None)
        if through is None:
            raise NotReadyError(f"cluster {self._cluster} has no reachable manager to join")
        token = tokens.manager if self._is_manager else tokens.worker
        engine = self._parts.engines.engine(host.endpoint)
        try:
            await engine.join_swarm(host.address, through.manager_addr, token, data_path)
        except UnavailableError as error:
            raise UnavailableError(f"{error}. {PORTS}") from error

    async def _node(self, facts: HostFacts) -> Node:
        """Return the node of a host that is in a Swarm. The first manager makes its Swarm the cluster's."""
        parts = self._parts
        host = self._host
        info = facts.engine
        if info and info.control and self._is_manager and not await parts.swarm_id(self._cluster):
            founder = await parts.founder(self._cluster)
            if founder != host.address and (founder or not self._adopts):
                raise RejectedError(in_another_swarm(host.address, self._cluster))
            managers = (ClusterManager(host.address, host.endpoint),)
            await parts.clusters.register_hosts(self._cluster, managers, info.cluster_id)
            if await parts.swarm_id(self._cluster) == info.cluster_id:
                parts.clusters.trust(self._cluster, host.endpoint)
        if facts.node_id:
            manager = await self._swarm.manager()
            if nodes := await manager.nodes({"id": [facts.node_id]}):
                return nodes[0]
        if info and info.swarm_state == "pending":
            raise NotReadyError(f"{host.address} is still joining")
        raise RejectedError(in_another_swarm(host.address, self._cluster))

    async def _is_ready(self, node: Node) -> bool:
        now = await self._swarm.read(node)
        return now is not None and node_health(self._group.role, now).health is Health.HEALTHY
