"""Tests the overlay of each host that has joined. A node is Ready even if it cannot reach the other nodes' containers.

The host's record says that the test is owed, so a new leader makes up for it. While skep encrypts its overlays, each
host also owes one test of those, including the first host, and those that joined earlier.
"""

import math
from collections import Counter
from collections.abc import Callable, Sequence
from dataclasses import replace

from skep.controller.groups.hosts.group import HostParts
from skep.controller.loop.alarm import Alarm
from skep.controller.loop.supervisor import Supervisor
from skep.controller.node_facts.facts import NodeFacts
from skep.model.doctor.doctor import Check, CheckResult, Finding
from skep.model.hosts.hosts import HostRecord
from skep.model.spec import Key, Kind
from skep.model.views.overview import ProblemView
from skep.planner.doctor.output import absence
from skep.planner.doctor.problems import join_problem

TITLE = "tests of new hosts"
"""The name of this work in problems."""

TOGETHER_S = 5.0
"""Hosts that join within this time share a test."""

RETEST_S = 120.0

ATTEMPTS = 3
"""A test that gives no result this often is given up."""

_NO_IMAGE = Finding(Check.OVERLAY, CheckResult.UNKNOWN, "the image of the setting backup_image is not available")
_NOT_MADE = Finding(Check.OVERLAY, CheckResult.UNKNOWN, "it is down or drained, or the test could not start")


class JoinTests:
    """Tests the overlay network of new hosts, and repeats a failed test until it passes.

    It runs on the leader, and calls no engine unless a host is untested. `publish` replaces the problems of a source in
    the overview.
    """

    def __init__(
        self,
        hosts: HostParts,
        facts: NodeFacts,
        supervisor: Supervisor,
        publish: Callable[[str, Sequence[ProblemView]], None],
    ) -> None:
        self._hosts = hosts
        self._facts = facts
        self._supervisor = supervisor
        self._publish = publish
        self._clock = hosts.clock
        self._alarm = Alarm(hosts.clock)
        self._due_s: dict[str, float] = {}
        """The monotonic time of each node's next test."""
        self._attempts = Counter[str]()
        self._results: dict[str, Finding] = {}
        """The result of each node's last turn, since `repeat`."""
        hosts.roster.listeners.append(self._alarm.ring)

    def start(self) -> None:
        self._supervisor.repeat(TITLE, self._step, self._alarm)

    def repeat(self) -> None:
        """Forget the results, and make the tests that are still owed at once."""
        self._results.clear()
        self._due_s.clear()
        self._alarm.ring()

    async def results(self, cluster: str) -> list[Finding] | None:
        """The findings of the hosts that have not passed. None while a host awaits its turn."""
        hosts = (await self._hosts.roster.of(cluster)).values()
        if any(self._owes_test(host) and host.node_id not in self._results for host in hosts):
            return None
        found = ((host, self._results.get(host.node_id)) for host in hosts)
        return [replace(one, node=host.address) for host, one in found if one and one.result is not CheckResult.OK]

    def _owes_test(self, host: HostRecord) -> bool:
        return host.is_untested or (self._facts.encrypts and bool(host.node_id) and not host.is_encryption_tested)

    async def report(self) -> dict[str, list[HostRecord]]:
        """Publish the stored faults. Returns the untested hosts by cluster."""
        untested = {}
        problems = []
        for cluster in sorted(await self._hosts.clusters.names()):
            if hosts := list(filter(self._owes_test, (await self._hosts.roster.of(cluster)).values())):
                untested[cluster] = hosts
            if faults := [host.overlay_fault for host in hosts if host.overlay_fault]:
                problems.append(join_problem(cluster, faults, RETEST_S))
        self._publish(TITLE, problems)
        return untested

    async def _step(self) -> float:
        """Run the tests that are due, and return the wall time of the next one.

        An unreachable cluster does not keep the others from their tests.
        """
        untested = await self.report()
        now_s = self._clock.monotonic_s()
        ids = (host.node_id for hosts in untested.values() for host in hosts)
        self._due_s = {id: self._due_s.get(id, now_s + TOGETHER_S) for id in ids}
        for cluster in {*filter(None, self._supervisor.failing(TITLE))} - untested.keys():
            self._supervisor.forget(TITLE, cluster)
        for cluster, hosts in untested.items():
            if any(self._due_s[host.node_id] <= now_s for host in hosts):
                results = {host.node_id: host.overlay_fault or _NOT_MADE for host in hosts}
                with self._supervisor.guard(TITLE, cluster):
                    results |= await self._test(cluster, hosts)
                self._results |= results
                self._due_s |= {host.node_id: self._clock.monotonic_s() + RETEST_S for host in hosts}
        next_due_s = min(self._due_s.values(), default=math.inf)
        return self._clock.wall_s() + next_due_s - self._clock.monotonic_s()

    async def _test(self, cluster: str, hosts: Sequence[HostRecord]) -> dict[str, Finding]:
        """Test these hosts of one cluster, and store the results. Returns them by node ID.

        A node that is drained or down gets its test later. A Swarm's only node needs none.
        """
        nodes = await self._hosts.read_nodes(cluster)
        able = {id for id, node in nodes.items() if not absence(node)}
        ready = {host.node_id: host for host in hosts if host.node_id in able and not host.leaving}
        if len(nodes) == 1:
            for host in (host for host in ready.values() if host.is_untested):
                await self._store(cluster, host, None, has_peer=False)
            return dict.fromkeys(nodes, Finding(Check.OVERLAY, CheckResult.OK, "it is the only node"))
        if not ready or len(able) < 2:
            return {}
        can_probe = await self._facts.has_image(cluster)
        found = await self._facts.overlays_of(cluster, ready) if can_probe else dict.fromkeys(ready, _NO_IMAGE)
        for id, finding in found.items():
            await self._judge(cluster, ready[id], finding)
        return found

    async def _judge(self, cluster: str, host: HostRecord, finding: Finding) -> None:
        """Store a test's result, or give up after ATTEMPTS without one. Only a test that passes ends a known fault."""
        self._attempts[host.node_id] += 1
        if finding.result in (CheckResult.OK, CheckResult.FAILED):
            await self._store(cluster, host, finding if finding.result.fails else None)
        elif self._attempts[host.node_id] >= ATTEMPTS and not host.overlay_fault:
            text = f"the overlay of host {host.address} was not tested: {finding.detail}. Run `skep doctor {cluster}`"
            await self._hosts.events.announce(str(Key(Kind.GROUP, host.group)), "OverlayNotTested", text)
            await self._store(cluster, host, None)

    async def _store(self, cluster: str, host: HostRecord, fault: Finding | None, *, has_peer: bool = True) -> None:
        """Record the host as tested. With a `fault`, it stays untested, so that the test is repeated."""

        def tested(now: HostRecord | None) -> HostRecord | None:
            if now is None or now.node_id != host.node_id:
                return now
            was_encrypted = self._facts.encrypts and has_peer and fault is None
            return replace(now, is_untested=fault is not None, overlay_fault=fault, is_encryption_tested=was_encrypted)

        await self._hosts.roster.update(cluster, host.address, tested)
