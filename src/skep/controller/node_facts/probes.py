"""Makes sure that the temporary services and networks of probes are removed.

Before the first one is created, a key for the cluster is stored: its *mark*. After a crash, the next leader finds
the mark and removes them.
"""

import asyncio
import math
from collections import defaultdict
from collections.abc import AsyncIterator, Mapping
from contextlib import asynccontextmanager, suppress

from skep.controller.loop.alarm import Alarm
from skep.controller.loop.supervisor import Supervisor
from skep.controller.runs.jobs import JobDriver, Jobs
from skep.controller.state.leader_store import LeaderStore
from skep.model.doctor.doctor import PROBE_LABEL
from skep.model.errors import ConflictError
from skep.planner.render.service_spec import CONTROLLER_LABEL
from skep.planner.runs.progress import is_stopping
from skep.ports import Clock
from skep.store.documents import PROBES_PATH

PROBES = "the removal of probes"
"""The name of this work in problems."""

LATE_S = 120.0
"""A request without a response, or one of the previous leader, may create a probe for this long."""

SWEEP_S = 15.0
"""The pause between two attempts to remove what a session has left."""

STOP_S = 20.0
"""The longest wait for containers to stop, and again for their network to be free."""

POLL_S = 0.5


class Probes:
    """Lets one caller at a time create probes in a Swarm, and removes them afterwards.

    It runs on the leader, and calls no engine unless probes may be left.
    """

    def __init__(self, store: LeaderStore, jobs: Jobs, supervisor: Supervisor, clock: Clock) -> None:
        self._store = store
        self._jobs = jobs
        self._supervisor = supervisor
        self._clock = clock
        self._locks: defaultdict[str, asyncio.Lock] = defaultdict(asyncio.Lock)
        self._leftovers: dict[str, float] = {}
        """The clusters that may have probes, each with the monotonic time until which more may appear."""
        self._alarm = Alarm(clock)

    def labels(self, name: str) -> Mapping[str, str]:
        """The labels of a probe's service or network."""
        return {**self._jobs.labels(name), PROBE_LABEL: "probe"}

    @asynccontextmanager
    async def turn(self, cluster: str) -> AsyncIterator[str]:
        """Lock the Swarm for a block that creates probes, and yield the prefix for their names.

        They are removed after the block. After an error or a cancellation, `run` removes them in the background.
        """
        async with self._locks[cluster]:
            try:
                await self._store.put(PROBES_PATH + cluster, b"{}", term=self._store.term)
                yield f"skep-doctor-{int(self._clock.wall_s() * 1000):x}"
                # This fails if this server no longer leads. The sweep would then remove the probes of the next leader.
                await self._store.put(PROBES_PATH + cluster, b"{}", term=self._store.term)
            except BaseException:
                self._leftovers[cluster] = self._clock.monotonic_s() + LATE_S
                self._alarm.ring()
                raise
            self._leftovers.setdefault(cluster, -math.inf)
            try:
                await self._sweep(cluster)
            finally:
                self._alarm.ring()

    async def begin(self) -> None:
        """Find the marks that earlier leaders have left."""
        marks = await self._store.list(PROBES_PATH)
        self._leftovers = {mark.key.removeprefix(PROBES_PATH): self._clock.monotonic_s() + LATE_S for mark in marks}

    async def run(self) -> None:
        """Remove leftover probes every SWEEP_S, for as long as a cluster has a mark."""
        while True:
            for cluster in list(self._leftovers):
                if not self._locks[cluster].locked():
                    async with self._locks[cluster]:
                        await self._sweep(cluster)
            await self._alarm.wait(self._clock.wall_s() + SWEEP_S if self._leftovers else math.inf)

    async def _sweep(self, cluster: str) -> None:
        """Remove the cluster's probes. Its mark stays until a removal has succeeded after the last late request."""
        is_last = self._clock.monotonic_s() >= self._leftovers.get(cluster, -math.inf)
        with self._supervisor.guard(PROBES, cluster):
            if cluster in await self._jobs.clusters.names():
                await self._remove_all(cluster)
            if is_last:
                await self._store.delete(PROBES_PATH + cluster, term=self._store.term)
                self._leftovers.pop(cluster, None)

    async def _remove_all(self, cluster: str) -> None:
        own = {PROBE_LABEL: "probe", CONTROLLER_LABEL: self._jobs.controller}
        async with self._jobs.manager(cluster) as manager:
            services = await manager.services({"label": [*map("=".join, own.items())]})
            all_networks = await manager.cluster_objects("network")
            networks = [network for network in all_networks if own.items() <= network.labels.items()]
            drivers = [self._jobs.named(cluster, service.name) for service in services]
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
            for network in networks:  # the time is up, so a conflict is now an error
                await manager.remove_network(network.id)

    async def _stop(self, drivers: list[JobDriver]) -> None:
        """Stop the probes' containers before their networks go, and wait up to STOP_S for that.

        A node that still has a removed network refuses the next one that gets the same subnet.
        """
        with suppress(TimeoutError):
            async with asyncio.timeout(STOP_S):
                while drivers := [driver for driver in drivers if is_stopping(await driver.stop())]:
                    await self._clock.sleep(POLL_S)
