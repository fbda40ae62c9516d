"""Reads the live table of each host's firewall. `planner/doctor/firewall_checks.py` decides."""

import asyncio
from collections.abc import Mapping, Sequence

from skep.controller.groups.hosts.group import HostParts
from skep.controller.installation.servers import InstalledServers
from skep.controller.loop.alarm import Alarm
from skep.controller.status.overview.monitor import Monitor
from skep.model.docker.engine import Node
from skep.model.doctor.doctor import CheckResult, Finding
from skep.model.errors import SkepError
from skep.model.hosts.hosts import HostRecord
from skep.model.views.overview import ProblemView
from skep.planner.doctor.firewall_checks import (
    NOT_LOADED,
    FirewallVerdict,
    firewall_problem,
    judge_table,
    unread_table,
)
from skep.planner.explain.installed_problems import is_installing
from skep.ports import HostControl

FIREWALLS = "the hosts' firewalls"
"""The name of this work."""

# The pause between two looks: usually, and while a new leader has yet to list the nodes.
LOOK_S = 60.0
FIRST_LOOK_S = 3.0


class Firewalls:
    """The leader's task that reports a table that is missing, or lacks a node. Only `skep install` changes tables."""

    def __init__(
        self,
        cluster: str,
        servers: InstalledServers,
        hosts: HostParts,
        control: HostControl | None,
        monitor: Monitor,
    ) -> None:
        self._cluster = cluster
        self._servers = servers
        self._hosts = hosts
        self._control = control
        self._monitor = monitor
        self.alarm = Alarm(hosts.clock)

    async def findings(self, nodes: Sequence[Node]) -> list[Finding]:
        """Read the tables for a checkup."""
        self.alarm.ring()
        return [verdict.finding for verdict in await self._verdicts({node.id: node for node in nodes})]

    async def step(self) -> float:
        """Read the tables, and update their problems. Returns the wall time of the next look."""
        clock = self._hosts.clock
        nodes = self._hosts.nodes.get(self._cluster, {})
        verdicts = await self._verdicts(nodes)
        may_be_removed = is_installing(await self._servers.expected(), clock.wall_s())
        problems = (self._problem(verdict, may_be_removed=may_be_removed) for verdict in verdicts)
        self._monitor.set_problems(FIREWALLS, list(filter(None, problems)))
        return clock.wall_s() + (LOOK_S if nodes else FIRST_LOOK_S)

    def _problem(self, verdict: FirewallVerdict, *, may_be_removed: bool) -> ProblemView | None:
        """A host's problem. Neither a failed login nor the start of an install ends a known one."""
        if verdict.finding.result is CheckResult.OK:
            return None
        problem = firewall_problem(self._cluster, verdict)
        is_unclear = not verdict.reason or (may_be_removed and verdict.reason == NOT_LOADED)
        return self._monitor.previous(problem) if is_unclear else problem

    async def _verdicts(self, nodes: Mapping[str, Node]) -> list[FirewallVerdict]:
        """Judge each host's table. With the firewall off, only a table that a skipped host has kept counts."""
        if self._control is None:
            return []
        is_on = (await self._servers.expected()).firewall
        records = (await self._hosts.roster.of(self._cluster)).values()
        members = [host for host in records if host.node_id in nodes and not host.leaving]
        asked = [host for host in members if is_on or self._has_unit(host)]
        verdicts = await asyncio.gather(*(_judge(self._control, host, nodes) for host in asked))
        return [verdict for verdict in verdicts if is_on or verdict.reason != NOT_LOADED]

    def _has_unit(self, host: HostRecord) -> bool:
        facts = self._hosts.logins.last(host.endpoint).facts
        return facts is not None and facts.has_firewall


async def _judge(control: HostControl, host: HostRecord, nodes: Mapping[str, Node]) -> FirewallVerdict:
    node = nodes[host.node_id]
    try:
        return judge_table(host.address, node, await control.firewall(host.endpoint), nodes.values())
    except SkepError as error:
        return unread_table(host.address, node, str(error))
