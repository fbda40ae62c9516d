"""Lists the containers of plain Engines without waiting for slow ones, and shares whole listings among workloads."""

import asyncio
from collections.abc import Awaitable, Callable, Mapping, Sequence
from dataclasses import dataclass
from functools import partial

from skep.controller.clusters.static import PROBE_WAIT_S, StaticClusters
from skep.controller.loop import cohorts
from skep.model.docker.engine import Container
from skep.model.errors import SkepError
from skep.planner.render.service_spec import STATE_LABEL

LISTING_S = 10.0
"""Timeout of a listing, which can hang on one container's lock (moby#30883)."""

LISTED_AT_ONCE = 64
"""Concurrent listings of whole engines. With more, decoding the responses would use up PROBE_WAIT_S."""


class ListingCalls:
    """Runs listings on a cluster's engines, and records whether the engines respond.

    A late engine gets no second request meanwhile. If it does respond, it gets a longer timeout from then on, so that a
    slow engine does not stay unreachable forever.
    """

    def __init__(self, static: StaticClusters, cluster: str) -> None:
        self._static = static
        self._cluster = cluster
        self._late: dict[str, asyncio.Task[bool]] = {}
        self._slow: set[str] = set()
        """Engines whose listing took longer than PROBE_WAIT_S."""

    async def answers(self, source: str, listing: Callable[[], Awaitable[None]]) -> bool:
        """Run `listing` and return whether it ended in time. Earlier requests may be stale (W17)."""
        if source in self._late:
            return False
        asking = asyncio.create_task(self._ask(source, listing), name=f"list {self._cluster} {source}")
        try:
            await asyncio.wait({asking}, timeout=LISTING_S if source in self._slow else PROBE_WAIT_S)
        except asyncio.CancelledError:
            asking.cancel()
            raise
        if asking.done():
            return asking.result()
        self._slow.add(source)
        self._late[source] = asking
        asking.add_done_callback(lambda _: self._late.pop(source, None))  # cohorts may overlap
        return False

    async def _ask(self, source: str, listing: Callable[[], Awaitable[None]]) -> bool:
        """Run the listing for at most LISTING_S, and report to the cluster whether the engine has responded."""
        try:
            async with asyncio.timeout(LISTING_S):
                await listing()
        except (SkepError, TimeoutError) as error:
            self._slow.discard(source)
            reason = str(error) or f"no list of containers within {LISTING_S:.0f} s"
            self._static.doubt(self._cluster, source, reason)
            return False
        self._static.heard(self._cluster, source)
        return True


@dataclass(frozen=True, slots=True)
class WholeListing:
    """The containers of all workloads, by engine and workload. `silent`: the engines that did not respond in time."""

    containers: Mapping[str, Mapping[str, Sequence[Container]]]
    silent: frozenset[str] = frozenset()


NO_LISTING = WholeListing({})


class EngineListings:
    """Lists all workloads' containers with one call for each engine of a cluster, and updates their locations."""

    def __init__(self, static: StaticClusters, cluster: str) -> None:
        self._static = static
        self._cluster = cluster
        self._calls = ListingCalls(static, cluster)
        self._locations = static.locations(cluster)
        self._catching_up = asyncio.Lock()

    async def of_cohort(self, cohort: cohorts.Cohort) -> WholeListing:
        """The cohort's listing of all reachable engines."""

        async def listing() -> WholeListing:
            return await self._take([e.source for e in self._static.known(self._cluster).engines if e.answers])

        return await cohort.once((self._cluster, "containers"), listing)

    async def catch_up(self) -> frozenset[str]:
        """List the reachable engines whose locations are out of date. Returns the late and never listed ones."""
        locations = self._locations
        if not locations.due:
            return frozenset()
        async with self._catching_up:
            taken = await self._take(sorted(s for s in locations.due if self._static.answers(self._cluster, s)))
        return taken.silent | (locations.due - locations.listed)

    async def _take(self, sources: Sequence[str]) -> WholeListing:
        """List all workloads' containers on these engines, at most LISTED_AT_ONCE at a time."""
        containers: dict[str, Mapping[str, Sequence[Container]]] = {}
        silent: set[str] = set()
        waiting = iter(sources)

        async def listing(source: str) -> None:
            began = self._locations.tick()
            found: dict[str, list[Container]] = {}
            for container in await self._static.engine(self._cluster, source).containers({STATE_LABEL: ""}):
                found.setdefault(container.labels.get(STATE_LABEL, ""), []).append(container)
            self._locations.replace(source, found, began)
            containers[source] = found

        async def work() -> None:
            for source in waiting:
                if not await self._calls.answers(source, partial(listing, source)):
                    silent.add(source)

        await asyncio.gather(*(work() for _ in sources[:LISTED_AT_ONCE]))
        return WholeListing(containers, frozenset(silent))
