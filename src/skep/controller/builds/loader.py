"""Loads the current builds that no node has from their stack's repository, onto one node. The others get copies."""

from collections.abc import Collection, Sequence
from functools import partial

from skep.controller.builds.archives import BuildArchives
from skep.controller.builds.builds import Builds
from skep.model.builds.builds import readable
from skep.model.docker.engine import Node
from skep.model.errors import RejectedError, SkepError, StaleTermError
from skep.planner.builds import BuildOrigin, Spread, after_failure
from skep.planner.explain.object_problems import listing as joined
from skep.planner.volume_backups.saved_builds import snapshots_of

LOADS = "loads of builds"
"""The name of this work in problems."""


class BuildLoader:
    """Runs at most one load for each stack, so that the trouble of one delays no other."""

    def __init__(self, builds: Builds, archives: BuildArchives) -> None:
        self._builds = builds
        self._parts = builds.parts
        self._archives = archives
        self._running: set[BuildOrigin] = set()

    def start(self, spread: Spread, current: Collection[str]) -> None:
        """Start the loads that are due, and forget the failures of the builds that are back."""
        failures = self._builds.load_failures
        for build in [*filter(spread.holders, failures)]:
            del failures[build]
        now_s = self._parts.clock.monotonic_s()
        lost = [build for build in sorted(current) if build in spread.saved and not spread.holders(build)]
        due = [build for build in lost if build not in failures or failures[build].next_s <= now_s]
        for origin in dict.fromkeys(spread.saved[build] for build in due):
            if origin not in self._running:
                builds = [build for build in due if spread.saved[build] == origin]
                self._running.add(origin)
                self._builds.loading.update(builds)
                self._parts.supervisor.spawn(f"{LOADS} {origin.stack}", partial(self._attempt, spread, origin, builds))

    async def _attempt(self, spread: Spread, origin: BuildOrigin, builds: Sequence[str]) -> None:
        """Load once, and note the result."""
        supervisor = self._parts.supervisor
        failures = self._builds.load_failures
        with supervisor.guard(LOADS, origin.stack) as attempt:
            await self._load_on_any_node(spread, origin, builds)
            await self._builds.look(spread.cluster, 0.0)
        now_s = self._parts.clock.monotonic_s()
        if attempt.error:
            failures |= {build: after_failure(failures.get(build), attempt.error, now_s) for build in builds}
        self._builds.loading.difference_update(builds)
        self._running.remove(origin)
        self._builds.wake()
        with supervisor.guard(LOADS, origin.stack):
            await self._archives.sweep(spread.cluster, spread.answering)
        supervisor.forget(LOADS, origin.stack)  # the problem of the build reports a failure

    async def _load_on_any_node(self, spread: Spread, origin: BuildOrigin, builds: Sequence[str]) -> None:
        """Try the nodes in turn, since not all may reach the repository. Raises the first error."""
        errors: list[SkepError] = []
        lacking = set(builds)
        for node in spread.for_jobs():
            try:
                return await self._load(spread.cluster, node, origin, lacking)
            except StaleTermError:
                raise
            except SkepError as error:
                errors.append(error)
        raise errors[0] if errors else RejectedError("no node is ready to run restic")

    async def _load(self, cluster: str, node: Node, origin: BuildOrigin, lacking: set[str]) -> None:
        """Load each build from its newest snapshot that works, and remove it from `lacking`."""
        listing = await self._archives.listing(cluster, node, origin.repository, origin.stack)
        errors = []
        for saved in snapshots_of(listing, origin.stack, node.architecture):
            if lacking.isdisjoint(saved.images):
                continue
            try:
                async with self._builds.room.for_archive(cluster, node, saved.images[0]):
                    await self._archives.load(cluster, node, origin.repository, saved)
            except RejectedError as error:
                errors.append(error)
                await self._archives.sweep(cluster, [node])
                continue
            lacking.difference_update(saved.images)
            names = joined([*map(readable, saved.images)])
            text = f"loaded {names} from repository {origin.repository} on node {node.name}"
            await self._parts.event_log.announce(f"cluster/{cluster}", "BuildLoaded", text)
        if lacking:
            raise errors[0] if errors else RejectedError(f"it has no such build for {node.architecture}")
