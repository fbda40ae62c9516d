"""Looks for the backups of new volumes before their first use. `planner/volumes/first_use.py` decides.

After the loss of a Swarm, its services would otherwise start on empty volumes although their data is in a repository.
One listing of a repository serves all volumes that ask for it within a short time, such as those of a first install.
"""

import asyncio
import math
from collections.abc import Sequence
from dataclasses import dataclass, field, replace

from skep.controller.loop.keyed_tasks import KeyedTasks
from skep.controller.loop.supervisor import Supervisor
from skep.controller.volume_backups.cluster_volumes import ClusterVolumes
from skep.controller.volume_backups.restic_jobs import ResticJobs
from skep.model.docker.engine import Node
from skep.model.restic.restic import JobFailure, Listing, ListSnapshots, Repository
from skep.model.volume_backups.transfers import BackupSearch, StoredTransfers
from skep.planner.volumes.first_use import NewVolume, empty_start, known_search, needs_search, search_of
from skep.ports import Clock
from skep.system.logs import log

SEARCH_S = 120.0
"""The time limit of a search, for which a new node must pull restic's image. A refused connection fails much sooner."""

FRESH_S = 60.0
"""How long a listing serves further volumes. Services that wait for each other by `depends_on` ask one by one."""

RETRY_S = 10.0
"""The least pause after a failed listing. Each reconcile of a waiting service asks again."""


@dataclass(slots=True)
class _Search:
    """The search of one Swarm in one repository. A folder may differ on each node, so each has its own.

    asked: the volumes that wait for a result, by name.
    outcome: of the last listing. It counts until the monotonic time `until_s`, and for the settings `repository`.
    """

    asked: dict[str, NewVolume] = field(default_factory=dict)
    outcome: Listing | JobFailure | None = None
    repository: Repository | None = None
    until_s: float = -math.inf


class BackupSearches:
    """Lists the snapshots of new volumes.

    A deploy's search runs in the background, and its result is stored. That of `skep volume pin` is neither.
    """

    def __init__(self, cluster_volumes: ClusterVolumes, jobs: ResticJobs, clock: Clock, supervisor: Supervisor) -> None:
        self._cluster_volumes = cluster_volumes
        self._records = cluster_volumes.pins.transfers
        self._jobs = jobs
        self._clock = clock
        self._tasks = KeyedTasks(supervisor, "searches for backups", self._step)

    def start(self, new: NewVolume) -> None:
        """Have a result stored for the volume, in the background."""
        repository = self._jobs.repositories.get(new.repository)
        place = new.node.id if repository and repository.folder else ""
        key = f"{new.cluster} {new.origin} {new.repository} {place}".rstrip()
        search = self._tasks.get(key) or _Search()
        search.asked[new.volume] = new
        self._tasks.start(key, search)
        self._tasks.wake(key)

    async def _step(self, search: _Search) -> float | None:
        """Answer the volumes that have asked. The task then keeps its listing for as long as that counts."""
        if search.asked:
            await self._answer(search)
        left_s = search.until_s - self._clock.monotonic_s()
        return left_s if left_s > 0 else None

    async def _answer(self, search: _Search) -> None:
        first = next(iter(search.asked.values()))
        outcome = await self._recent_outcome(search, first)
        has_news = False
        for new in [*search.asked.values()]:
            has_news |= await self._store(new, search_of(new, outcome))
            del search.asked[new.volume]
        if has_news:
            self._cluster_volumes.clusters.announce(first.cluster)

    async def _recent_outcome(self, search: _Search, new: NewVolume) -> Listing | JobFailure:
        repository = self._jobs.repositories.get(new.repository)
        if search.outcome and search.repository == repository and self._clock.monotonic_s() < search.until_s:
            return search.outcome
        search.outcome = await self._listing(new)
        search.repository = repository
        error = search_of(new, search.outcome).error
        search.until_s = self._clock.monotonic_s() + (RETRY_S if error else FRESH_S)
        if error:
            log.warning("cannot look for the backups of new volumes", repository=new.repository, error=error)
        return search.outcome

    async def _listing(self, new: NewVolume) -> Listing | JobFailure:
        """List the whole repository. restic reads each snapshot's file anyway, so a filter would save no request."""
        return await self._jobs.listing(new.cluster, new.node.id, new.repository, ListSnapshots(), SEARCH_S)

    async def _store(self, new: NewVolume, result: BackupSearch) -> bool:
        """Store a result, unless the question was settled meanwhile. Returns whether it is news."""

        def with_result(document: StoredTransfers) -> StoredTransfers:
            return replace(document, search=result) if needs_search(known_search(new, document)) else document

        before = self._records.document(new.cluster, new.volume)
        if with_result(before) == before:
            return False
        await self._records.change(new.cluster, new.volume, with_result)
        return True

    async def before_pin(self, cluster: str, volumes: Sequence[str], node: Node) -> list[str]:
        """Search for backups of new volumes that a user is about to pin. Returns the losses for the plan.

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
        known = [(new, known_search(new, self._records.document(cluster, new.volume))) for new in asked]
        unknown = {new.repository: new for new, search in known if search is None}
        outcomes = dict(zip(unknown, await asyncio.gather(*map(self._listing, unknown.values())), strict=True))
        found = ((new, search or search_of(new, outcomes[new.repository])) for new, search in known)
        return [empty_start(new, search) for new, search in found if search.blocks_service]
