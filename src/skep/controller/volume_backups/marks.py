"""Keeps the facts about partial copies in the cluster, where a restore of skep's state cannot undo them.

They are *marks*: node labels that say whether the node's copy of a volume is whole. `planner/volume_backups/marks.py`
decides.
"""

import asyncio
from collections import defaultdict
from collections.abc import Iterable, Mapping
from functools import partial

from skep.controller.runs.jobs import Jobs
from skep.controller.volume_backups.restic_jobs import DISK
from skep.controller.volume_pins import Pins, change_marks
from skep.model.docker.engine import ClusterKind
from skep.model.restic.restic import VOLUME_LABEL
from skep.model.volume_backups.transfers import StoredTransfer, TransferKind
from skep.model.volumes.copy_marks import Mark, marks_on
from skep.planner.render.service_spec import CONTROLLER_LABEL
from skep.planner.volume_backups import marks
from skep.planner.volume_backups.records import mounted
from skep.planner.volumes.sites import SwarmData
from skep.ports import Clock


class Marks:
    """Writes the marks of transfers, and corrects the store from the marks and jobs that a cluster has.

    UnavailableError and NotReadyError mean that the cluster cannot be seen now.
    """

    def __init__(self, pins: Pins, jobs: Jobs, clock: Clock, *, has_repositories: bool) -> None:
        self._pins = pins
        self._jobs = jobs
        self._clock = clock
        self._has_repositories = has_repositories
        self.records = pins.transfers
        self._job_labels = {CONTROLLER_LABEL: jobs.controller, VOLUME_LABEL: ""}
        self._recalled: set[tuple[str, str]] = set()
        """The clusters and plain Engines that were read in this term. The engine is empty for a Swarm."""
        self._locks: defaultdict[tuple[str, str], asyncio.Lock] = defaultdict(asyncio.Lock)
        self._sent: dict[tuple[str, str], Mark] = {}
        """The last mark that was set, by node ID and volume."""

    async def set_due(self, stored: StoredTransfer) -> None:
        """Set the marks of this state of a transfer. Only a node with new ones costs a call."""
        cluster = stored.transfer.cluster
        if not stored.on_swarm or stored.transfer.kind is TransferKind.BACKUP:
            return
        unsent: defaultdict[str, dict[str, Mark]] = defaultdict(dict)
        for (node_id, volume), mark in marks.due_marks(stored, await self._pins.declared(cluster)).items():
            if self._sent.get((node_id, volume)) != mark:
                unsent[node_id][volume] = mark
        for node_id, due in unsent.items():
            if cluster in await self._jobs.clusters.names():
                changes = {volume: partial(marks.updated, mark) for volume, mark in due.items()}
                async with self._jobs.manager(cluster) as manager:
                    await change_marks(manager, node_id, changes)
                self._sent |= {(node_id, volume): mark for volume, mark in due.items()}

    async def recall(self, cluster: str) -> None:
        """Bring the store up to the cluster's marks and jobs. Call this before anything may use one of its volumes.

        A store goes back in time only between terms, so the cluster is read once in each.
        """
        if not self.records.is_leading or (cluster, "") in self._recalled:
            return
        for engine in await self._engines(cluster):
            async with self._locks[cluster, engine]:
                if (cluster, engine) not in self._recalled:
                    if engine:
                        await self._recall_engine(cluster, engine)
                    else:
                        await self._recall_swarm(cluster)
                    self._recalled.add((cluster, engine))

    async def _engines(self, cluster: str) -> list[str]:
        """The places that `recall` reads: the sources of the plain Engines that respond, or a single "" for a Swarm."""
        seen = await self._jobs.static.snapshot(cluster) if self._jobs.static.has(cluster) else None
        if seen and seen.kind in (ClusterKind.ENGINE, ClusterKind.CLASSIC):
            may_have_jobs = self._has_repositories and seen.kind is ClusterKind.ENGINE
            return [engine.source for engine in seen.engines if may_have_jobs and engine.answers]
        return [""] if cluster in await self._jobs.clusters.names() else []

    async def _recall_engine(self, cluster: str, engine: str) -> None:
        """Adopt the unknown jobs of a plain Engine. It has no marks."""
        containers = await self._jobs.static.engine(cluster, engine).containers(self._job_labels)
        await self._adopt_orphans(cluster, (container.labels for container in containers), engine)

    async def _recall_swarm(self, cluster: str) -> None:
        """Adopt a Swarm's unknown jobs, end the transfers that its marks show outdated, and correct the documents."""
        async with self._jobs.manager(cluster) as manager:
            data = SwarmData(await manager.nodes(), (), (), await self._pins.stored(cluster))
            volumes = sorted({volume for node in data.nodes for volume in marks_on(node)})
            labels = [f"{name}={value}" if value else name for name, value in self._job_labels.items()]
            services = await manager.services({"label": labels}) if volumes or self._has_repositories else ()
        await self._adopt_orphans(cluster, (service.labels for service in services))
        checked = partial(marks.unless_outdated, nodes=data.nodes, now_s=self._clock.wall_s())
        for stored in self.records.unfinished():
            if stored.transfer.cluster == cluster:
                await self.records.change_transfer(stored.transfer, checked)
        documents = (self.records.document(record.cluster, record.volume) for record in self.records.all())
        transfers = [stored for document in documents for stored in document.transfers]
        for volume in volumes:
            await self.records.change(cluster, volume, partial(marks.with_marks, data=data, transfers=transfers))

    async def adopt_swaps(self, cluster: str) -> bool:
        """Store each swap that has left volumes on a node, and that no transfer names. Returns whether all responded.

        Only the volumes of declared workloads count, because another skep may share the Swarm.
        """
        own = {volume for spec in await self._pins.declared(cluster) for volume in mounted(spec)}
        async with self._jobs.manager(cluster) as manager:
            nodes = await manager.nodes()
        before = self.records.unfinished()  # one of them may remove its volumes right after the listing
        listings = await asyncio.gather(*(self._pins.volumes_of(cluster, node) for node in nodes))
        for node, volumes in zip(nodes, listings, strict=True):
            names = () if isinstance(volumes, str) else volumes
            for item in marks.forgotten_swaps(node, names, (*before, *self.records.unfinished())):
                if item.volume in own:
                    adopted = partial(marks.with_forgotten_swap, item=item, now_s=self._clock.wall_s())
                    await self.records.change(cluster, item.volume, adopted)
        return not any(isinstance(volumes, str) and volumes for volumes in listings)

    async def _adopt_orphans(self, cluster: str, jobs: Iterable[Mapping[str, str]], engine: str = "") -> None:
        """Store each job that no transfer names, so that the driver stops it. `jobs` has the labels of each."""
        stored_jobs = (job for stored in self.records.unfinished() for job in (*stored.jobs, *stored.spent))
        known = {(job.name, job.volume) for job in stored_jobs}
        for job in (job for labels in jobs for job in marks.jobs_of(labels, engine)):
            if (job.name.removesuffix(DISK), job.volume) not in known:
                adopted = partial(marks.with_orphan, job=job, now_s=self._clock.wall_s(), on_swarm=not engine)
                await self.records.change(cluster, job.volume, adopted)
