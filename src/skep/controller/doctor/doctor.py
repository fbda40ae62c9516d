"""Examines a Swarm through one of its managers. `planner/doctor/` judges what is seen."""

import asyncio
from collections.abc import Awaitable, Collection, Iterable, Sequence
from dataclasses import dataclass, field, replace

from skep.controller.clusters.registry import NO_SWARM
from skep.controller.clusters.topology import unplaced
from skep.controller.doctor.probes import Probes
from skep.controller.doctor.readings import Reading
from skep.controller.doctor.records import CheckupRecords
from skep.controller.runs.helper_image import helper_reference
from skep.controller.runs.jobs import Jobs
from skep.controller.volume_pins import Pins
from skep.controller.workloads.swarm.group_images import GroupImages
from skep.model.disks import DiskUse
from skep.model.doctor import PROBE_LABEL, Check, CheckResult, Checkup, Finding, NodeReport, NoReport, Obstacle
from skep.model.engine import Node
from skep.model.errors import NotFoundError, NotReadyError, RefusedError, RejectedError
from skep.model.images import EXAMPLE_IMAGE, alias
from skep.model.restic import HELPER_IMAGE
from skep.model.stack_objects import ClusterObject
from skep.planner.backups.records import old_copies_by_node
from skep.planner.doctor import requests, subnets
from skep.planner.doctor.node_checks import Context, Home, node_findings
from skep.planner.doctor.output import absence
from skep.planner.doctor.overlay import NetworkKind, network_kinds, overlay_findings
from skep.planner.doctor.problems import beside_maintenance, open_findings
from skep.planner.doctor.requests import Target
from skep.planner.doctor.swarm_checks import swarm_findings
from skep.planner.volumes.sites import SwarmData, sites
from skep.ports import Clock, Engine

PATIENCE_S = 10.0
"""The time in which the nodes tell each other about a new container."""

RETURN_PATIENCE_S = 60.0
"""The same for a node that has just restarted, and must first find the others."""

WITNESSES = 3
"""The other nodes in the test of one node. One of them may have a fault of its own."""


@dataclass(frozen=True, slots=True)
class _Swarm:
    """A Swarm before its probes exist. `networks` are all that its manager lists."""

    cluster: str
    image: str
    data: SwarmData
    networks: Sequence[ClusterObject] = ()

    @property
    def usage(self) -> subnets.Usage:
        overlays = subnets.overlays(self.networks)
        users = {one.id: subnets.live_user(one, overlays) for one in self.data.services}
        return subnets.Usage(overlays, users, self.data.tasks, [node.id for node in self.data.nodes])


@dataclass(frozen=True, slots=True)
class Doctor:
    """`image` is the setting `backup_image`. UnavailableError and NotReadyError mean that no manager responds."""

    jobs: Jobs
    probes: Probes
    records: CheckupRecords
    pins: Pins
    group_images: GroupImages
    image: str
    clock: Clock
    _digests: dict[str, str] = field(default_factory=dict)

    async def examine(self, cluster: str) -> Checkup:
        """Make every check. With a schedule, this updates the problems."""
        await self._require_swarm(cluster)
        async with self.probes.turn(cluster) as prefix:
            swarm = await self._read(cluster)
            nodes, usage = swarm.data.nodes, swarm.usage
            found = [*swarm_findings(nodes), *subnets.subnet_findings(usage)]
            found += await _all([self._nodes(swarm, prefix), self._overlays(swarm, prefix, nodes, PATIENCE_S)])
            lasting = beside_maintenance(found, nodes)
            await self.records.update(cluster, lambda old: replace(old, findings=open_findings(old.findings, lasting)))
        found.sort(key=lambda one: ([*Check].index(one.check), one.network, one.node, one.node_id))
        return Checkup(cluster, self.clock.wall_s(), not any(one.result.fails for one in found), tuple(found))

    async def overlay_of(self, cluster: str, node_id: str) -> Finding:
        """The worst finding of the names and packets between this node and a few others."""
        async with self.probes.turn(cluster) as prefix:
            swarm = await self._read(cluster)
            if (node := swarm.data.node(node_id)) is None:
                raise NotReadyError(f"cluster {cluster} does not list node {node_id}")
            others = [one for one in swarm.data.nodes if one.id != node_id and not absence(one)]
            found = await self._overlays(swarm, prefix, [node, *others[:WITNESSES]], RETURN_PATIENCE_S)
        worst = min((one for one in found if one.node_id == node_id), key=lambda one: [*CheckResult].index(one.result))
        is_lost = worst.result is CheckResult.NOT_CHECKED and bool(others)
        return replace(worst, result=CheckResult.UNKNOWN) if is_lost else worst

    async def disks(self, cluster: str, node_ids: Collection[str] | None = None) -> dict[str, DiskUse | NoReport]:
        """The file system of the images on these nodes, or on all, by node ID."""
        async with self.jobs.manager(cluster) as manager:
            swarm = _Swarm(cluster, await self._image(cluster, manager), SwarmData(await manager.nodes(), (), (), {}))
        nodes = [node for node in swarm.data.nodes if node_ids is None or node.id in node_ids]
        found: dict[str, DiskUse | NoReport] = {**_absent(nodes)}
        if len(found) < len(nodes):
            async with self.probes.turn(cluster) as prefix:
                target, reading = self._job(swarm, f"{prefix}-disks", nodes)
                await reading.start(requests.disk_job(target))
                found |= await reading.disks()
        return found

    async def has_image(self, cluster: str) -> bool:
        """Whether the manager has the image of the probes, or its registry does. This creates nothing."""
        async with self.jobs.manager(cluster) as manager:
            image = await self._image(cluster, manager)
            return "@" in image or await manager.image(image) is not None

    # --- The managers

    async def _require_swarm(self, cluster: str) -> None:
        if why := unplaced(cluster, await self.jobs.clusters.names()):
            raise NotFoundError(why)
        if self.jobs.static.has(cluster) and (kind := (await self.jobs.static.sight(cluster)).kind) in NO_SWARM:
            raise RefusedError(f"cluster {cluster} is not a Swarm: {NO_SWARM[kind]}")
        await self.jobs.clusters.manager(cluster)

    async def _read(self, cluster: str) -> _Swarm:
        async with self.jobs.manager(cluster) as manager:
            data = await self.pins.read(cluster, manager)
            tasks = [*data.tasks, *await manager.tasks({"runtime": ["attachment"]})]
            services = [one for one in data.services if PROBE_LABEL not in one.labels]
            data = replace(data, nodes=sorted(data.nodes, key=lambda one: one.id), services=services, tasks=tasks)
            return _Swarm(cluster, await self._image(cluster, manager), data, await manager.cluster_objects("network"))

    async def _image(self, cluster: str, manager: Engine) -> str:
        """The example's image is busybox too. Under its alias, no registry can supply another one."""
        copied = alias(EXAMPLE_IMAGE)
        has_example = self.image == HELPER_IMAGE and await manager.image(copied) is not None
        if has_example and await self.group_images.reaches_all(cluster, EXAMPLE_IMAGE, manager):
            return copied
        image = self._digests.get(cluster) or await helper_reference(manager, self.image)
        if "@" in image:
            self._digests[cluster] = image
        return image

    # --- The nodes

    def _job(self, swarm: _Swarm, name: str, nodes: Sequence[Node]) -> tuple[Target, Reading]:
        """The job runs on those of the nodes that can take it."""
        able = {node.id: node for node in nodes if not absence(node)}
        others = [node for node in swarm.data.nodes if node.id not in able]
        target = Target(name, swarm.image, self.probes.labels(name), [*able.values()], others)
        return target, Reading(self.jobs, swarm.cluster, target, self.clock)

    async def _nodes(self, swarm: _Swarm, prefix: str) -> list[Finding]:
        nodes, homes = swarm.data.nodes, self._homes(swarm)
        target, reading = self._job(swarm, f"{prefix}-nodes", nodes)
        if target.nodes:
            await reading.start(requests.node_job(target, homes))
        reports: dict[str, NodeReport | NoReport] = {**_absent(nodes), **await reading.reports()}
        balanced = subnets.balanced_services(swarm.usage, swarm.data.services)
        context = Context(swarm.cluster, self.clock.wall_s(), homes, balanced)
        return [finding for node in nodes for finding in node_findings(node, reports[node.id], context)]

    def _homes(self, swarm: _Swarm) -> dict[str, Home]:
        """The volumes of which only one copy counts."""
        found = {}
        for site in sites(swarm.data) if swarm.cluster not in self.pins.shared else ():
            if site.pin and not site.pin.exempt and (site.pin.labelled or site.volume in swarm.data.pins):
                copies = old_copies_by_node(self.pins.transfers.document(swarm.cluster, site.volume), swarm.data.nodes)
                found[site.volume] = Home(site.pin.node_id, site.pin.node_name, frozenset(copies))
        return found

    # --- The overlay networks

    async def _overlays(self, swarm: _Swarm, prefix: str, nodes: Sequence[Node], patience_s: float) -> list[Finding]:
        free = subnets.probe_subnets(swarm.networks, len(nodes))
        return await _all(
            self._overlay(swarm, f"{prefix}-overlay-{number}", nodes, kind, next(free, ""), patience_s)
            for number, kind in enumerate(network_kinds(swarm.usage.in_use()), 1)
        )

    async def _overlay(
        self, swarm: _Swarm, name: str, nodes: Sequence[Node], kind: NetworkKind, subnet: str, patience_s: float
    ) -> list[Finding]:
        target, reading = self._job(swarm, name, nodes)
        if len(target.nodes) < 2:
            alone = {node.id: NoReport(Obstacle.ABSENT, "no other node is active") for node in target.nodes}
            return [*overlay_findings(kind, nodes, alone | _absent(nodes), {})]
        try:
            async with self.jobs.manager(swarm.cluster) as manager:
                network = await manager.create_network(requests.probe_network(name, target.labels, kind, subnet))
        except RejectedError as error:
            reading.give_up(f"the Swarm refuses the probe's network: {error}")
        else:
            await reading.start(requests.probe_job(target, network))
        seen = await reading.links(patience_s)
        return [*overlay_findings(kind, nodes, _absent(nodes) | reading.missing, seen)]


def _absent(nodes: Iterable[Node]) -> dict[str, NoReport]:
    return {node.id: why for node in nodes if (why := absence(node))}


async def _all(checks: Iterable[Awaitable[list[Finding]]]) -> list[Finding]:
    """Make the checks at once. After an error, none goes on to create a probe."""
    tasks = [asyncio.ensure_future(one) for one in checks]
    try:
        return [finding for some in await asyncio.gather(*tasks) for finding in some]
    finally:
        for task in tasks:
            task.cancel()
