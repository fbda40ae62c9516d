"""Repeats the check `forwarding` on all hosts each minute, over SSH. It starts no container.

A firewall's restart can erase Docker's rules. Nodes and replicas then stay healthy, so nothing else would notice.
"""

import asyncio
import math
from collections.abc import Callable, Sequence
from dataclasses import replace

from skep.controller.doctor.records import CheckupRecords
from skep.controller.groups.hosts.group import HostParts
from skep.controller.loop.alarm import Alarm
from skep.controller.loop.supervisor import Supervisor
from skep.model.doctor.doctor import Check, CheckResult, CheckupRecord, Finding
from skep.model.errors import SkepError
from skep.model.hosts.hosts import HostRecord
from skep.model.swarm.nodes import is_maintained
from skep.model.views.overview import ProblemView
from skep.planner.doctor.network_checks import judge_forwarding
from skep.planner.doctor.problems import watched_problem
from skep.ports import HostControl

TITLE = "checks of the hosts' forwarding"
"""The name of this work in problems."""

LOOK_S = 60.0

GRACE_S = 30.0
"""A fault counts once it is seen again after this time. A Docker that starts has no rules yet."""


class ForwardingWatch:
    """The leader's task that reports hosts whose containers are cut off. It repairs nothing.

    `publish` replaces the problems of a source in the overview. `previous` returns a problem's last state, if any.
    """

    def __init__(
        self,
        hosts: HostParts,
        control: HostControl,
        records: CheckupRecords,
        publish: Callable[[str, Sequence[ProblemView]], None],
        previous: Callable[[ProblemView], ProblemView | None],
    ) -> None:
        self._hosts = hosts
        self._control = control
        self._records = records
        self._publish = publish
        self._previous = previous
        self._clock = hosts.clock
        self._alarm = Alarm(hosts.clock)
        self._failing_since_s: dict[str, float] = {}
        """The monotonic time at which each node's present fault was first seen."""
        hosts.roster.listeners.append(self._alarm.ring)

    def start(self, supervisor: Supervisor) -> None:
        supervisor.repeat(TITLE, self._step, self._alarm)

    async def _step(self) -> float:
        """Check all hosts, and return the wall time of the next look."""
        members: list[tuple[str, HostRecord]] = []
        for cluster in sorted(await self._hosts.clusters.names()):
            hosts = (await self._hosts.roster.of(cluster)).values()
            members += ((cluster, host) for host in hosts if host.node_id and not host.leaving)
        findings = await asyncio.gather(*(self._check(cluster, host) for cluster, host in members))
        now_s = self._clock.monotonic_s()
        failing = (finding.node_id for finding in findings if finding.result is CheckResult.FAILED)
        self._failing_since_s = {id: self._failing_since_s.get(id, now_s) for id in failing}
        problems = []
        for (cluster, _), finding in zip(members, findings, strict=True):
            if finding.result is CheckResult.OK:
                await self._end_stored_fault(cluster, finding.node_id)
            elif problem := self._problem(cluster, finding, now_s):
                problems.append(problem)
        self._publish(TITLE, problems)
        return self._clock.wall_s() + LOOK_S if members else math.inf

    async def _check(self, cluster: str, host: HostRecord) -> Finding:
        """Check one host, unless it is down or under maintenance. A round makes this check itself."""
        node = self._hosts.nodes.get(cluster, {}).get(host.node_id)
        name = node.name if node else host.address
        unknown = Finding(Check.FORWARDING, CheckResult.UNKNOWN, "", node=name, node_id=host.node_id)
        if node and (node.state == "down" or is_maintained(node)):
            return unknown
        try:
            result, detail, advice = judge_forwarding(await self._control.forwarding(host.endpoint))
        except SkepError:  # the host's group reports a failed login, and a stopped Docker
            return unknown
        return replace(unknown, result=result, detail=detail, advice=advice)

    def _problem(self, cluster: str, finding: Finding, now_s: float) -> ProblemView | None:
        """The problem of a check that has not passed. Neither a failed login nor a new leader ends a known one."""
        if finding.result is CheckResult.NOT_CHECKED:
            return None
        problem = watched_problem(cluster, finding)
        has_lasted = now_s - self._failing_since_s.get(finding.node_id, now_s) >= GRACE_S
        return problem if has_lasted else self._previous(problem)

    async def _end_stored_fault(self, cluster: str, node_id: str) -> None:
        """Drop a checkup's finding of this fault, which would otherwise stay until the next checkup."""

        def is_ended(finding: Finding) -> bool:
            return finding.check is Check.FORWARDING and finding.node_id == node_id

        def without(record: CheckupRecord) -> CheckupRecord:
            return replace(record, findings=tuple(finding for finding in record.findings if not is_ended(finding)))

        if cluster in self._records.schedules and any(map(is_ended, (await self._records.get(cluster)).findings)):
            await self._records.update(cluster, without)
