"""Looks for the backups of a new volume before its first use. `planner/volumes/first_use.py` decides.

After the loss of a Swarm, its services would otherwise start on empty volumes although their data is in a repository.
"""

import asyncio
from collections.abc import Sequence
from dataclasses import replace

from skep.controller.backups.cluster_volumes import ClusterVolumes
from skep.controller.backups.restic_jobs import ResticJobs
from skep.controller.loop.keyed_tasks import KeyedTasks
from skep.controller.loop.supervisor import Supervisor
from skep.model.backup_policy import full_name
from skep.model.backup_sets import BackupSet
from skep.model.engine import Node
from skep.model.restic import JobState, ListSnapshots, Order, Repository
from skep.model.transfers import BackupSearch
from skep.planner.volumes.first_use import (
    NewVolume,
    empty_start,
    known_search,
    search_of,
    unread,
    unread_warning,
    without_error,
)
from skep.system.logs import log

SEARCH_S = 120.0
"""The time limit of a search, for which a new node must pull restic's image. A refused connection fails much sooner."""


class BackupSearches:
    """Lists the snapshots of new volumes.

    A deploy's search runs in the background, and its result is stored. That of `skep volume pin` is neither.
    """

    def __init__(self, cluster_volumes: ClusterVolumes, jobs: ResticJobs, supervisor: Supervisor) -> None:
        self._cluster_volumes = cluster_volumes
        self._records = cluster_volumes.pins.transfers
        self._jobs = jobs
        self._tasks = KeyedTasks(supervisor, "searches for backups", self._step)

    def start(self, new: NewVolume) -> None:
        """Begin a search in the background, unless the volume has one running."""
        self._tasks.start(full_name(new.cluster, new.volume), new)

    async def _step(self, new: NewVolume) -> None:
        search = await self._search(new)
        if search.error:
            log.warning("cannot look for the backups of a new volume", volume=new.volume, error=search.error)
        await self._records.change(
            new.cluster, new.volume, lambda document: replace(document, search=known_search(new, document) or search)
        )
        self._cluster_volumes.clusters.announce(new.cluster)

    async def _search(self, new: NewVolume) -> BackupSearch:
        if known := known_search(new, self._records.document(new.cluster, new.volume)):
            return known
        outcome = await self._jobs.listing(
            new.cluster, new.node.id, new.repository, ListSnapshots(new.volume), SEARCH_S
        )
        return search_of(new, outcome)

    async def note(self, _: Repository, order: Order, state: JobState) -> None:
        """End the warnings of failed searches after a stack's backup. Its volumes may have had no transfer."""
        if not isinstance(state.outcome, BackupSet):
            return
        for part in state.outcome.parts:
            if unread_warning(self._records.document(order.cluster, part.volume)):
                await self._records.change(order.cluster, part.volume, without_error)
                self._cluster_volumes.clusters.announce(order.cluster)

    async def before_pin(self, cluster: str, volumes: Sequence[str], node: Node) -> tuple[list[str], list[str]]:
        """Search for backups of new volumes that a user is about to pin. Returns the losses and the notes for the plan.

        A volume that no workload declares yet has no policy, so it is looked for in every repository.
        """
        specs = await self._cluster_volumes.specs(cluster)
        origin = (await self._cluster_volumes.clusters.state(cluster)).id
        policies = await self._cluster_volumes.pins.policies(cluster, specs)
        declared = {mount.source for spec in specs for mount in spec.mounts}
        asked = [
            NewVolume(cluster, volume, repository, node, origin)
            for volume in volumes
            for repository in self._jobs.repositories
            if volume not in declared or (volume in policies and policies[volume].to == repository)
        ]
        found = list(zip(asked, await asyncio.gather(*map(self._search, asked)), strict=True))
        losses = [empty_start(new, search) for new, search in found if search.snapshot_s]
        return losses, [unread(new.volume, search) for new, search in found if search.error]
