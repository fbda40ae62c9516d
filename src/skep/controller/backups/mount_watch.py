"""Reports the named volumes whose files really lie in an anonymous volume, before a crash or release loses them."""

import math
from collections.abc import Callable, Sequence
from contextlib import suppress

from skep.controller.clusters.registry import ClusterRegistry
from skep.controller.loop.alarm import Alarm
from skep.controller.node_facts.mounts import RealMounts
from skep.controller.volume_pins import Pins
from skep.model.errors import NotReadyError, UnavailableError
from skep.model.overview import ProblemView
from skep.planner.volumes.real_mounts import LiveContainer, UnsavedFiles, covered_problem, is_kept
from skep.ports import Clock

LIST_S = 30.0
"""The pause between two listings of the containers."""

FIRST_S = 20.0
"""The delay of the first listing. Groups have listed their machines by then, and a reported problem is still open."""


class MountWatch:
    """A leader task that lists the containers, and has a job look for files in the anonymous volumes of doubtful ones.

    The jobs for a container become rarer with its age, until they are `interval_s` apart. With an interval of 0 or
    without the job's image, this starts no job, and only follows what commands have found.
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
        self._found: dict[str, list[UnsavedFiles]] = {}
        self._jobs: dict[str, dict[str, tuple[float, float]]] = {}
        """By cluster and container, the monotonic times of its first and its next job."""
        self._first_s = clock.monotonic_s() + FIRST_S
        mounts.listeners.append(self.alarm.ring)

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
        problems = (covered_problem(cluster, files) for cluster, found in self._found.items() for files in found)
        self._publish("mounts", [*{problem.id: problem for problem in problems}.values()])
        return self._clock.wall_s() + LIST_S if self._interval_s or any(self._found.values()) else math.inf

    async def _look(self, cluster: str) -> list[UnsavedFiles]:
        """Find the files in one cluster that lie in an anonymous volume instead of their named one."""
        services = {spec.name for spec in await self._pins.declared(cluster) if any(map(is_kept, spec.mounts))}
        report = await self._mounts.look(cluster, services, wanted=lambda container, mounts: False)  # without jobs
        due = self._take_due(cluster, self._mounts.doubtful(report.containers)) if self._interval_s else set()
        if due and await self._mounts.facts.has_image(cluster):
            report = await self._mounts.look(cluster, services, wanted=lambda container, mounts: container.id in due)
        # A service keeps its problem while it has no container.
        absent = services.difference(container.service.name for container in report.containers)
        kept = [files for files in self._found[cluster] if files.service in absent]
        return [*kept, *(files for files in report.files if files.covered)]

    def _take_due(self, cluster: str, containers: Sequence[LiveContainer]) -> set[str]:
        """Return the IDs of the containers whose job is due, and schedule their next one."""
        before = self._jobs.get(cluster, {})
        now_s = self._clock.monotonic_s()
        jobs = {container.id: before.get(container.id, (now_s, now_s)) for container in containers}
        self._jobs[cluster] = jobs
        due = {id: first_s for id, (first_s, next_s) in jobs.items() if next_s <= now_s}
        for id, first_s in due.items():
            pause_s = min(self._interval_s, max(LIST_S, now_s - first_s))
            jobs[id] = (first_s, now_s + pause_s)
        return set(due)
