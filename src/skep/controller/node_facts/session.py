"""Runs probe jobs on the nodes of one Swarm. `readings.py` follows each job, and `probes.py` removes them."""

import asyncio
from collections.abc import Awaitable, Callable, Collection, Iterable, Sequence
from dataclasses import dataclass
from typing import TypeVar

from skep.controller.node_facts.probes import Probes
from skep.controller.node_facts.readings import Parser, ProbeJob
from skep.controller.runs.jobs import Jobs
from skep.model.docker.engine import Node, Service, is_global
from skep.model.doctor.doctor import Finding, NodeReport, NoReport, Obstacle
from skep.model.errors import RejectedError
from skep.model.json import JsonObject
from skep.planner.doctor import requests, subnets
from skep.planner.doctor.output import absence
from skep.planner.doctor.overlay import NetworkKind, network_kinds, overlay_findings
from skep.planner.doctor.requests import Target
from skep.ports import Clock

T = TypeVar("T")

UPDATE_WAIT_S = 120.0
"""The longest wait for the update of a global service. Each stock proxy takes about 20 s."""

UPDATE_POLL_S = 2.0


@dataclass(frozen=True, slots=True)
class ProbeSession:
    """Creates probe jobs in one Swarm, and returns their results by node ID. `NodeFacts.session` opens it.

    The names of its jobs begin with `prefix`. `nodes` are all nodes of the Swarm. `encrypts`: skep encrypts its
    new overlay networks.
    """

    jobs: Jobs
    probes: Probes
    clock: Clock
    cluster: str
    prefix: str
    image: str
    nodes: Sequence[Node]
    encrypts: bool

    async def read(
        self, nodes: Sequence[Node], name: str, job: Callable[[Target], JsonObject], parse: Parser[T]
    ) -> dict[str, T | NoReport]:
        """Run a job on these nodes. No other job of the session may have this `name`."""
        target, reading = self._job(name, nodes)
        await reading.start(job(target))
        return {**absences(nodes), **await reading.results(parse)}

    async def reports(self, volumes: Collection[str]) -> dict[str, NodeReport | NoReport]:
        """The report of each node, which looks for copies of these volumes."""
        target, reading = self._job("nodes", self.nodes)
        await reading.start(requests.node_job(target, volumes))
        return {**absences(self.nodes), **await reading.reports()}

    async def overlays(self, nodes: Sequence[Node], grace_s: float) -> list[Finding]:
        """Test names and packets between these nodes, on each kind of network that is in use.

        If a node gains or loses a network, Swarm at once replaces its outdated tasks of global services, whatever
        their `update_config` says. That could stop all proxies together. So the test waits for such updates, before
        it creates its networks and before the session removes them. Beside one that does not end, it is not made.
        """
        unfinished = await self._await_global_updates(nodes)
        async with self.jobs.manager(self.cluster) as manager:
            networks = await manager.cluster_objects("network")
            services = await manager.services()
        kinds = network_kinds(subnets.live_usage(networks, services).in_use(), encrypts=self.encrypts)
        if unfinished:
            names = ", ".join(service.name for service in unfinished)
            why = NoReport(Obstacle.UPDATE, f"the test would force the unfinished update of {names} on all replicas")
            missing = {node.id: why for node in nodes} | absences(nodes)
            return [finding for kind in kinds for finding in overlay_findings(kind, nodes, missing, {})]
        free = subnets.probe_subnets(networks, len(nodes))
        findings = await gather_findings(
            self._overlay(f"overlay-{number}", nodes, kind, next(free, ""), grace_s)
            for number, kind in enumerate(kinds, 1)
        )
        await self._await_global_updates(nodes)
        return findings

    async def _await_global_updates(self, nodes: Sequence[Node]) -> list[Service]:
        """Wait for the updates that a test of these nodes would disturb. Returns those that are paused or too slow."""
        probed = {node.id for node in nodes if not absence(node)}
        if len(probed) < 2:
            return []
        until_s = self.clock.monotonic_s() + UPDATE_WAIT_S
        while True:
            unfinished = await self._global_updates(probed)
            is_paused = any(service.update_state in ("paused", "rollback_paused") for service in unfinished)
            if not unfinished or is_paused or self.clock.monotonic_s() >= until_s:
                return unfinished
            await self.clock.sleep(UPDATE_POLL_S)

    async def _global_updates(self, node_ids: Collection[str]) -> list[Service]:
        """The global services whose update has yet to replace a running task on one of these nodes."""
        found = []
        async with self.jobs.manager(self.cluster) as manager:
            for service in await manager.services():
                if _may_be_rolling_globally(service):
                    tasks = await manager.tasks({"service": [service.id]})
                    running = (task for task in tasks if task.runs and task.node_id in node_ids)
                    if any(task.template != service.template for task in running):
                        found.append(service)
        return found

    async def _overlay(
        self, name: str, nodes: Sequence[Node], kind: NetworkKind, subnet: str, grace_s: float
    ) -> list[Finding]:
        """Run the test on a temporary network of this kind."""
        target, reading = self._job(name, nodes)
        if len(target.nodes) < 2:
            alone = {node.id: NoReport(Obstacle.ABSENT, "no other node is active") for node in target.nodes}
            return [*overlay_findings(kind, nodes, alone | absences(nodes), {})]
        try:
            async with self.jobs.manager(self.cluster) as manager:
                network = await manager.create_network(requests.probe_network(target.name, target.labels, kind, subnet))
        except RejectedError as error:
            reading.give_up(f"the Swarm refuses the probe's network: {error}")
        else:
            await reading.start(requests.probe_job(target, network))
        seen = await reading.links(grace_s)
        return [*overlay_findings(kind, nodes, absences(nodes) | reading.missing, seen)]

    def _job(self, name: str, nodes: Sequence[Node]) -> tuple[Target, ProbeJob]:
        """Prepare a job for those of the nodes that can take it. This creates nothing yet."""
        name = f"{self.prefix}-{name}"
        able = {node.id: node for node in nodes if not absence(node)}
        others = [node for node in self.nodes if node.id not in able]
        target = Target(name, self.image, self.probes.labels(name), [*able.values()], others)
        return target, ProbeJob(self.jobs, self.cluster, target, self.clock)


def _may_be_rolling_globally(service: Service) -> bool:
    """Whether a global service may have outdated tasks. An update that Swarm has only just accepted has no state."""
    was_updated = bool(service.update_state or service.previous_spec)
    return is_global(service.spec) and was_updated and service.update_state not in ("completed", "rollback_completed")


def absences(nodes: Iterable[Node]) -> dict[str, NoReport]:
    """The reason for each of the nodes that can take no job, by node ID."""
    return {node.id: why for node in nodes if (why := absence(node))}


async def gather_findings(checks: Iterable[Awaitable[list[Finding]]]) -> list[Finding]:
    """Run the checks concurrently, and join their findings.

    After an error, the others are cancelled, so that none goes on to create a probe.
    """
    tasks = [asyncio.ensure_future(check) for check in checks]
    try:
        return [finding for findings in await asyncio.gather(*tasks) for finding in findings]
    finally:
        for task in tasks:
            task.cancel()
