"""The one place to ask about the real state of nodes, for plans, checkups, backups and maintenance.

A new reading is a job as in `planner/doctor/requests.py`, a parser as in `planner/doctor/output.py`, and a method like
`NodeFacts.disks`. `tests/fakes/probes.py` prints its lines in the simulation.
"""

from collections.abc import AsyncIterator, Callable, Collection
from contextlib import asynccontextmanager
from dataclasses import dataclass, replace
from typing import TypeVar

from skep.controller.node_facts.probes import Probes
from skep.controller.node_facts.readings import Parser
from skep.controller.node_facts.session import ProbeSession, absences
from skep.controller.runs.helper_image import HelperImage
from skep.controller.runs.jobs import Jobs
from skep.controller.workloads.swarm.group_images import GroupImages
from skep.model.disks.disks import NodeDisks
from skep.model.docker.engine import Node
from skep.model.docker.images import EXAMPLE_IMAGE, alias
from skep.model.doctor.doctor import CheckResult, Finding, HostNetwork, NoReport
from skep.model.errors import NotReadyError
from skep.model.json import JsonObject
from skep.model.restic.restic import HELPER_IMAGE
from skep.planner.doctor import output, requests
from skep.planner.doctor.network_checks import forwarding_finding
from skep.planner.doctor.requests import Target
from skep.ports import Clock, Engine

T = TypeVar("T")

REJOIN_GRACE_S = 60.0
"""The grace period in which a node that has just restarted finds the others, and hears of their containers."""

WITNESSES = 3
"""The number of other nodes in the overlay test of a node. One of them may have a fault of its own."""


@dataclass(frozen=True, slots=True)
class NodeFacts:
    """Answers questions about the nodes of a Swarm by running probes, which are temporary jobs, on them.

    UnavailableError and NotReadyError mean that no manager responds. `encrypts`: skep encrypts new overlay networks.
    """

    jobs: Jobs
    probes: Probes
    group_images: GroupImages
    image: HelperImage
    clock: Clock
    encrypts: bool

    # --- Readings

    async def disks(self, cluster: str, node_ids: Collection[str] | None = None) -> dict[str, NodeDisks | NoReport]:
        """The disks of these nodes, or of all, by node ID."""
        return await self.read(cluster, node_ids, "disks", requests.disk_job, output.disks)

    async def forwarding_fault(self, cluster: str, node_id: str) -> Finding | None:
        """The finding if the node is seen not to forward packets, or to have lost Docker's firewall rules."""
        reports = await self.read(cluster, [node_id], "network", requests.network_job, output.host_network)
        for node in await self._nodes(cluster):
            if isinstance(report := reports.get(node.id), HostNetwork):
                finding = forwarding_finding(node, report)
                return finding if finding.result.fails else None
        return None

    async def overlay_of(self, cluster: str, node_id: str) -> Finding:
        """Like `overlays_of`, for one node."""
        if finding := (await self.overlays_of(cluster, [node_id])).get(node_id):
            return finding
        raise NotReadyError(f"cluster {cluster} does not list node {node_id}")

    async def overlays_of(self, cluster: str, node_ids: Collection[str]) -> dict[str, Finding]:
        """Test names and packets between these nodes and a few others. Returns each one's worst finding by its ID."""
        async with self.session(cluster) as session:
            own = [node for node in session.nodes if node.id in node_ids]
            able = [node for node in session.nodes if not output.absence(node)]
            others = [node for node in able if node.id not in node_ids]
            found = await session.overlays([*own, *others[:WITNESSES]], REJOIN_GRACE_S) if own else []

        def worst_of(node: Node) -> Finding:
            findings = (finding for finding in found if finding.node_id == node.id)
            worst = min(findings, key=lambda finding: [*CheckResult].index(finding.result))
            # Only a node without any peer is excused from the test.
            has_peer = any(other is not node for other in able)
            if worst.result is CheckResult.NOT_CHECKED and has_peer:
                return replace(worst, result=CheckResult.UNKNOWN)
            return worst

        return {node.id: worst_of(node) for node in own}

    # --- Jobs

    async def read(
        self,
        cluster: str,
        node_ids: Collection[str] | None,
        name: str,
        job: Callable[[Target], JsonObject],
        parse: Parser[T],
    ) -> dict[str, T | NoReport]:
        """Run a job on these nodes, or on all. The result goes by node ID, and lacks those that have left the Swarm."""
        nodes = [node for node in await self._nodes(cluster) if node_ids is None or node.id in node_ids]
        if all(map(output.absence, nodes)):
            return {**absences(nodes)}
        async with self.session(cluster) as session:
            return await session.read(nodes, name, job, parse)

    @asynccontextmanager
    async def session(self, cluster: str) -> AsyncIterator[ProbeSession]:
        """Open a session for several jobs, and remove them afterwards.

        A Swarm has one session at a time, so the block must not ask for a reading: it would wait for itself.
        """
        async with self.probes.turn(cluster) as prefix:
            async with self.jobs.manager(cluster) as manager:
                image = await self._image(cluster, manager)
            nodes = await self._nodes(cluster)
            yield ProbeSession(self.jobs, self.probes, self.clock, cluster, prefix, image, nodes, self.encrypts)

    async def has_image(self, cluster: str) -> bool:
        """Whether the manager has the image of the probes, or its registry does. This creates nothing."""
        async with self.jobs.manager(cluster) as manager:
            image = await self._image(cluster, manager)
            return "@" in image or await manager.image(image) is not None

    async def image_of(self, cluster: str) -> str:
        """The image of the probes, as a node may have it already. A user waits, so no registry is asked."""
        async with self.jobs.manager(cluster) as manager:
            return await self._example(cluster, manager) or await self.image.last_known(cluster, manager)

    async def _nodes(self, cluster: str) -> list[Node]:
        async with self.jobs.manager(cluster) as manager:
            return sorted(await manager.nodes(), key=lambda node: node.id)

    async def _image(self, cluster: str, manager: Engine) -> str:
        return await self._example(cluster, manager) or await self.image.reference(cluster, manager)

    async def _example(self, cluster: str, manager: Engine) -> str:
        """The example's image if all nodes get it from their groups, or else "". The probes prefer it to the helper.

        The example's image is busybox too. Under its alias, no registry can supply another one.
        """
        copied = alias(EXAMPLE_IMAGE)
        has_example = self.image.name == HELPER_IMAGE and await manager.image(copied) is not None
        return copied if has_example and await self.group_images.reaches_all(cluster, EXAMPLE_IMAGE, manager) else ""
