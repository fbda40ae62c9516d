"""Reports the databases outside volumes, and the named volumes whose files really lie in an anonymous one.

No guard stops a crash from deleting such files, so a user must hear of them early.
"""

import math
from collections.abc import Callable, Collection, Sequence
from contextlib import suppress
from dataclasses import dataclass
from itertools import chain

from skep.controller.clusters.registry import ClusterRegistry
from skep.controller.loop.alarm import Alarm
from skep.controller.node_facts.mounts import RealMounts, every_layer, no_container
from skep.controller.volume_pins import Pins
from skep.model.errors import NotReadyError, UnavailableError
from skep.model.overview import ProblemView
from skep.planner.volumes.live_containers import LiveContainer, is_kept, unsaved_of
from skep.planner.volumes.real_mounts import Endangered, MountReport, UnsavedDatabases, is_problem, unsaved_problem
from skep.planner.volumes.sharing import second_writer_problems
from skep.ports import Clock

LIST_S = 30.0
"""The pause between two listings of the containers."""

FIRST_S = 20.0
"""The delay of the first listing. Groups have listed their machines by then, and a reported problem is still open."""

START_S = 30.0
"""The age of a container at the first search of its layer. Most programs have created their database by then."""

LAYER_INTERVAL_S = 3600.0
"""The longest pause between two searches of a layer."""

RESCUE_S = 3600.0
"""The time for which a database in an anonymous volume stays a problem after its container. Its rescue stops that."""

SUCCESSOR_S = 180.0
"""The same for one in a layer, which is gone by then. This lasts until the first search of a successor."""


@dataclass(frozen=True, slots=True)
class _Visits:
    """The monotonic times of the first and the next job for a container."""

    first_s: float
    next_s: float


class MountWatch:
    """A leader task that lists the containers, and has a job look into their anonymous volumes and layers.

    The jobs for a container become rarer with its age. They end up `interval_s` apart for an anonymous volume beside a
    named one, and otherwise LAYER_INTERVAL_S. With an interval of 0 or without the job's image, this starts no job, and
    only follows what commands have found.
    """

    def __init__(
        self,
        mounts: RealMounts,
        pins: Pins,
        clusters: ClusterRegistry,
        clock: Clock,
        publish: Callable[[str, Sequence[ProblemView]], None],
        interval_s: float,
    ) -> None:
        self._mounts = mounts
        self._pins = pins
        self._clusters = clusters
        self._clock = clock
        self._publish = publish
        self._interval_s = interval_s
        self.alarm = Alarm(clock)
        self._found: dict[str, list[Endangered]] = {}
        self._visits: dict[str, dict[str, _Visits]] = {}
        """By cluster and container."""
        self._confirmed_s: dict[str, float] = {}
        """By service, the monotonic time at which a running container last had its problem."""
        self._first_s = clock.monotonic_s() + FIRST_S
        mounts.listeners.append(self.alarm.ring)

    @property
    def databases(self) -> list[UnsavedDatabases]:
        """The databases that are reported now."""
        return [files for found in self._found.values() for files in found if isinstance(files, UnsavedDatabases)]

    async def step(self) -> float:
        """Look at each cluster, and publish the problems. Returns the wall time of the next step."""
        is_watching = bool(self._interval_s) or self._mounts.has_found_files or any(self._found.values())
        if not is_watching:
            return math.inf
        await self._clock.sleep(max(0.0, self._first_s - self._clock.monotonic_s()))
        self._found = {cluster: self._found.get(cluster, []) for cluster in await self._clusters.names()}
        for cluster in self._found:
            with suppress(UnavailableError, NotReadyError):  # a Swarm that does not respond keeps its problems
                self._found[cluster] = await self._look(cluster)
        problems = (unsaved_problem(cluster, files) for cluster, found in self._found.items() for files in found)
        writers = [second_writer_problems(cluster, await self._pins.workloads(cluster)) for cluster in self._found]
        self._publish("mounts", [*{problem.id: problem for problem in chain(problems, *writers)}.values()])
        return self._clock.wall_s() + LIST_S if self._interval_s or any(self._found.values()) else math.inf

    async def _look(self, cluster: str) -> list[Endangered]:
        """Find the files in one cluster that are a problem."""
        specs = await self._pins.workloads(cluster)
        services = {spec.name for spec in specs if unsaved_of(spec) != "ignore" or any(map(is_kept, spec.mounts))}
        report = await self._mounts.look(cluster, services, wanted=no_container, searched=no_container)
        due = self._take_due(cluster, report.containers) if self._interval_s else set()
        if due and await self._mounts.facts.has_image(cluster):
            report = await self._mounts.look(
                cluster, services, wanted=no_container, searched=lambda container: container.id in due
            )
        current = [files for files in report.files if is_problem(files)]
        self._confirmed_s |= {files.service: self._clock.monotonic_s() for files in current}
        unconfirmed = services.difference(files.service for files in current)
        earlier = (files for files in self._found[cluster] if files.service in unconfirmed)
        return [*(files for files in earlier if self._stays(files, report)), *current]

    def _stays(self, files: Endangered, report: MountReport) -> bool:
        """Whether an earlier find still stands for its service, because no container has shown anything newer.

        A service has no container in the middle of a rescue. And after a release, the problem must not end only to
        begin again with the first search.
        """
        containers = report.of(files.service).containers
        if not isinstance(files, UnsavedDatabases):
            return not containers
        limit_s = RESCUE_S if any(folder.anonymous for folder in files.folders) else SUCCESSOR_S
        if self._clock.monotonic_s() - self._confirmed_s[files.service] > limit_s:
            return False
        return not any(
            self._mounts.was_searched(container) or not every_layer(container) or files.are_volumes_in(container.mounts)
            for container in containers
        )

    def _take_due(self, cluster: str, containers: Sequence[LiveContainer]) -> set[str]:
        """Return the IDs of the containers to look at now, and schedule their next job.

        A job costs the same for one container as for all on its node. So it also takes the others there.
        """
        now_s = self._clock.monotonic_s()
        covering = self._mounts.doubtful(containers, lambda container, _: container.has_data, no_container)
        urgent = {container.id for container in covering}
        watched = [container for container in containers if container.id in urgent or self._has_started(container)]
        before = self._visits.get(cluster, {})
        visits = {container.id: before.get(container.id, _Visits(now_s, now_s)) for container in watched}
        hurried = self._take_hurried(containers)
        nodes = {container.node.id for container in watched if visits[container.id].next_s <= now_s}
        nodes |= {container.node.id for container in hurried}
        due = {container.id for container in watched if container.node.id in nodes}
        for id in due:
            longest_s = self._interval_s if id in urgent else max(self._interval_s, LAYER_INTERVAL_S)
            first_s = visits[id].first_s
            visits[id] = _Visits(first_s, now_s + min(longest_s, max(LIST_S, now_s - first_s)))
        self._visits[cluster] = visits
        return due | {container.id for container in hurried}

    def _has_started(self, container: LiveContainer) -> bool:
        """Whether its layer is to be searched. A host whose clock is ahead by more than START_S must not delay that."""
        return every_layer(container) and abs(self._clock.wall_s() - container.created_s) >= START_S

    def _take_hurried(self, containers: Collection[LiveContainer]) -> list[LiveContainer]:
        hurried = [container for container in containers if container.id in self._mounts.hurried]
        self._mounts.hurried.difference_update(container.id for container in hurried)
        return hurried
