"""Makes sure that the services and networks of probes are removed.

A mark is stored before the first one is created. After a crash, the next leader finds it and removes them.
"""

import asyncio
import math
from collections import defaultdict
from collections.abc import AsyncIterator, Mapping
from contextlib import asynccontextmanager, suppress

from skep.controller.loop.alarm import Alarm
from skep.controller.loop.supervisor import Supervisor
from skep.controller.repository.leader_store import LeaderStore
from skep.controller.runs.jobs import JobDriver, Jobs
from skep.model.doctor import PROBE_LABEL
from skep.model.errors import ConflictError
from skep.planner.render.service_spec import CONTROLLER_LABEL
from skep.planner.runs.progress import is_stopping
from skep.ports import Clock
from skep.store.documents import PROBES_PATH

PROBES = "the removal of probes"
"""The name of this work."""

LATE_S = 120.0
"""A request without a response, or one of the previous leader, may create a probe for this long."""

SWEEP_S = 15.0
"""The pause between two attempts to remove what a session has left."""

STOP_S = 20.0
POLL_S = 0.5
"""The wait for containers to stop, and for their network to be free."""


class Probes:
    """A leader task that calls no engine unless probes may be left."""

    def __init__(self, store: LeaderStore, jobs: Jobs, supervisor: Supervisor, clock: Clock) -> None:
        self._store = store
        self._jobs = jobs
        self._supervisor = supervisor
        self._clock = clock
        self._turns: defaultdict[str, asyncio.Lock] = defaultdict(asyncio.Lock)
        self._left: dict[str, float] = {}
        """The clusters that may have probes, each with the monotonic time until which more may appear."""
        self._alarm = Alarm(clock)

    def labels(self, name: str) -> Mapping[str, str]:
        """The labels of a probe's service or network."""
        return {**self._jobs.labels(name), PROBE_LABEL: "probe"}

    @asynccontextmanager
    async def turn(self, cluster: str) -> AsyncIterator[str]:
        """The block may create probes, whose names begin with the text that it gets. A Swarm has one turn at a time."""
        async with self._turns[cluster]:
            try:
                await self._store.put(PROBES_PATH + cluster, b"{}", term=self._store.term)
                yield f"skep-doctor-{int(self._clock.wall_s() * 1000):x}"
                # This fails if the term has ended. The sweep would then remove the probes of the next leader.
                await self._store.put(PROBES_PATH + cluster, b"{}", term=self._store.term)
            except BaseException:
                self._left[cluster] = self._clock.monotonic_s() + LATE_S
                self._alarm.ring()
                raise
            self._left.setdefault(cluster, -math.inf)
            try:
                await self._sweep(cluster)
            finally:
                self._alarm.ring()

    async def begin(self) -> None:
        """Find the marks of earlier terms."""
        marks = await self._store.list(PROBES_PATH)
        self._left = {one.key.removeprefix(PROBES_PATH): self._clock.monotonic_s() + LATE_S for one in marks}

    async def run(self) -> None:
        while True:
            for cluster in list(self._left):
                if not self._turns[cluster].locked():
                    async with self._turns[cluster]:
                        await self._sweep(cluster)
            await self._alarm.wait(self._clock.wall_s() + SWEEP_S if self._left else math.inf)

    async def _sweep(self, cluster: str) -> None:
        """The mark stays until a removal has succeeded after the last late request."""
        is_last = self._clock.monotonic_s() >= self._left.get(cluster, -math.inf)
        with self._supervisor.guard(PROBES, cluster):
            if cluster in await self._jobs.clusters.names():
                await self._remove_all(cluster)
            if is_last:
                await self._store.delete(PROBES_PATH + cluster, term=self._store.term)
                self._left.pop(cluster, None)

    async def _remove_all(self, cluster: str) -> None:
        own = {PROBE_LABEL: "probe", CONTROLLER_LABEL: self._jobs.controller}
        async with self._jobs.manager(cluster) as manager:
            services = await manager.services({"label": [*map("=".join, own.items())]})
            networks = [one for one in await manager.cluster_objects("network") if own.items() <= one.labels.items()]
            drivers = [self._jobs.named(cluster, one.name) for one in services]
            if networks:
                await self._stop(drivers)
            for driver in drivers:
                await driver.remove()
            until_s = self._clock.monotonic_s() + STOP_S
            while networks and self._clock.monotonic_s() < until_s:
                try:
                    await manager.remove_network(networks[-1].id)
                    networks.pop()
                except ConflictError:
                    await self._clock.sleep(POLL_S)
            for network in networks:
                await manager.remove_network(network.id)

    async def _stop(self, drivers: list[JobDriver]) -> None:
        """A node that still has a removed network refuses the next one that gets the same subnet."""
        with suppress(TimeoutError):
            async with asyncio.timeout(STOP_S):
                while drivers := [one for one in drivers if is_stopping(await one.stop())]:
                    await self._clock.sleep(POLL_S)
