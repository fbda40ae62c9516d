"""Cleans a cluster on request, and watches its disks. `planner/disks/levels.py` decides."""

import asyncio
from collections import defaultdict
from collections.abc import Awaitable, Callable, Collection, Mapping, Sequence
from contextlib import aclosing, suppress
from dataclasses import dataclass, replace
from functools import partial

from skep.controller.disks.gauge import Gauge
from skep.controller.disks.sweeps import Registries, Site, Sweeps
from skep.controller.loop.supervisor import Supervisor
from skep.controller.repository.events import EventLog
from skep.controller.repository.leader_store import LeaderStore
from skep.controller.repository.revisions import attribution
from skep.model.cleaning import CleaningView, ImageView, NodeCleaningView
from skep.model.doctor import NoReport
from skep.model.errors import SkepError, StaleTermError
from skep.model.overview import DiskSummary, ProblemView
from skep.model.views import Caller
from skep.planner.disks import levels
from skep.planner.disks.images import node_view
from skep.planner.disks.levels import Cleaned, DiskState
from skep.ports import Clock
from skep.store.documents import PROBLEMS_PATH, ReportedProblems, decode
from skep.system.logs import log

NODES_AT_ONCE = 10

MEASURE_S = 600.0

FIRST_LOOK_S = 20.0
"""A user's cleaning waits no longer for the level before it. A full node may never start the job."""

SOON_S = 30.0
"""The delay of the first measurement if a disk may need it. Groups have listed their machines by then."""

DISKS = "disks"
"""The name of this work."""

_AUTOMATIC = Caller("skep", "the disk was nearly full")


@dataclass(frozen=True, slots=True)
class DiskParts:
    """`publish` replaces the problems of a source in the overview, and `show` the disks of a cluster.

    `login_for` is that of `Registries`.
    """

    sweeps: Sweeps
    gauge: Gauge
    store: LeaderStore
    event_log: EventLog
    clock: Clock
    publish: Callable[[str, Sequence[ProblemView]], None]
    login_for: Callable[[str], str | None]
    supervisor: Supervisor
    show: Callable[[str, Mapping[str, DiskSummary]], None]


class Disks:
    """Measures every `interval_s`, or never if that is 0. The clusters in `automatic` are cleaned when they need it."""

    def __init__(self, parts: DiskParts, interval_s: float, automatic: Collection[str]) -> None:
        self._parts = parts
        self._clock = parts.clock
        self._interval_s = interval_s
        self._automatic = automatic
        self._states: defaultdict[str, defaultdict[str, DiskState]] = defaultdict(lambda: defaultdict(DiskState))
        self._problems: Sequence[ProblemView] = ()
        self._turns: defaultdict[str, asyncio.Lock] = defaultdict(asyncio.Lock)

    # --- Requests

    async def clean(self, cluster: str, caller: Caller, *, dry_run: bool = False) -> CleaningView:
        """Remove all images that may go, however full the disks are. One node's failure does not stop the others."""
        sites = await self._parts.sweeps.sites(cluster)
        registries = Registries(self._parts.login_for)
        await self._parts.sweeps.stored.all()
        if dry_run:
            return CleaningView(cluster, True, await _each(sites, partial(self._plan, registries)))
        async with self._turns[cluster]:
            await self._measure(sites, FIRST_LOOK_S)
            views = await _each(sites, partial(self._clean, registries, caller))
            self._report(cluster, sites)
        return CleaningView(cluster, False, views)

    async def _plan(self, registries: Registries, site: Site) -> NodeCleaningView:
        view = await self._sweep(site, registries, _never, dry_run=True)
        return levels.with_disks(view, self._state(site).reading, None)

    # --- Cleaning

    async def _clean(self, registries: Registries, caller: Caller, site: Site) -> NodeCleaningView:
        """An automatic cleaning measures whenever it may have removed enough. Sizes overstate what a removal frees."""
        before = self._state(site).reading
        unmeasured: list[int] = []

        async def is_enough(removed: ImageView) -> bool:
            unmeasured.append(removed.size_bytes)
            if caller is not _AUTOMATIC or sum(unmeasured) < (levels.excess_bytes(self._state(site).reading) or 0):
                return False
            await self._measure([site])
            unmeasured.clear()
            return levels.excess_bytes(self._state(site).reading) is None

        view = await self._sweep(site, registries, is_enough)
        if unmeasured:
            await self._measure([site])
        state = self._state(site)
        view = levels.with_disks(view, before, state.reading)
        cleaned = Cleaned(view, self._clock.monotonic_s(), levels.percent_of(state.reading) or 0)
        self._states[site.cluster][site.id] = replace(state, cleaned=cleaned)
        if view.removed:
            text = f"{levels.cleaned_text(view)}, {attribution(caller.who, caller.why)}"
            await self._parts.event_log.announce(f"cluster/{site.cluster}", "Cleaned", text)
        return view

    async def _sweep(
        self,
        site: Site,
        registries: Registries,
        is_enough: Callable[[ImageView], Awaitable[bool]],
        *,
        dry_run: bool = False,
    ) -> NodeCleaningView:
        seen: list[ImageView] = []
        try:
            async with aclosing(self._parts.sweeps.sweep(site, registries, dry_run=dry_run)) as images:
                async for image in images:
                    seen.append(image)
                    if image.reason is None and await is_enough(image):
                        break
        except StaleTermError:
            raise
        except SkepError as error:
            return node_view(site.name, site.id, seen, str(error))
        return node_view(site.name, site.id, seen, "")

    # --- Measuring

    def _state(self, site: Site) -> DiskState:
        return self._states[site.cluster][site.id]

    async def _measure(self, sites: Sequence[Site], limit_s: float = MEASURE_S) -> None:
        """A job needs a mark in the store. If writes fail, that has a problem of its own, and is no node's fault."""
        failed_writes = self._parts.store.failed_writes
        for site, reading in zip(sites, await self._parts.gauge.measure(sites, limit_s), strict=True):
            if levels.percent_of(reading) is None and self._parts.store.failed_writes > failed_writes:
                continue
            state = replace(levels.with_reading(self._state(site), reading), read_s=self._clock.wall_s())
            self._states[site.cluster][site.id] = state
            if state.failures == 1 and isinstance(reading, NoReport):
                log.info("cannot measure a disk", cluster=site.cluster, node=site.name, reason=reading.message)

    # --- Watching

    async def run(self) -> None:
        """A start calls no engine: the first measurement waits too."""
        with suppress(SkepError):
            await self._restore()
        is_awaited = self._problems or self._automatic
        await self._clock.sleep(min(self._interval_s, SOON_S) if is_awaited else self._interval_s)
        while True:
            with self._parts.supervisor.guard(DISKS):
                names = await self._parts.sweeps.clusters.names()
                self._set([problem for problem in self._problems if problem.cluster in names])
                for gone in set(self._parts.supervisor.failing(DISKS)).difference(names):
                    self._parts.supervisor.forget(DISKS, gone)
                await asyncio.gather(*map(self._watch, names))
            await self._clock.sleep(self._interval_s)

    async def _watch(self, cluster: str) -> None:
        with self._parts.supervisor.guard(DISKS, cluster):
            async with self._turns[cluster]:
                await self._check(cluster)

    async def _check(self, cluster: str) -> None:
        sites = await self._parts.sweeps.sites(cluster)
        now_s = self._clock.monotonic_s()
        await self._measure(sites)
        if cluster in self._automatic:
            full = [one for one in sites if levels.needs_cleaning(self._state(one), now_s)]
            await _each(full, partial(self._clean, Registries(self._parts.login_for), _AUTOMATIC))
        self._report(cluster, sites)

    # --- Problems

    async def _restore(self) -> None:
        """The problems of the previous term stay until their nodes are measured again."""
        stored = await self._parts.store.get(PROBLEMS_PATH)
        reported = [problem for _, problem in decode(ReportedProblems, stored.value).problems] if stored else []
        self._set([one for one in reported if one.reason in (levels.NEARLY_FULL, levels.NOT_MEASURED)])
        for one in self._problems:
            if one.reason == levels.NEARLY_FULL:
                self._states[one.cluster][one.subject.removeprefix(f"{one.cluster}/")] = DiskState(is_full=True)

    def _report(self, cluster: str, sites: Sequence[Site]) -> None:
        """Replace the disks and problems of a cluster. Without periodic measurements, they would stay for ever."""
        if not self._interval_s:
            return
        before = {one.subject: one for one in self._problems if one.cluster == cluster}
        self._states[cluster] = defaultdict(DiskState, {site.id: self._state(site) for site in sites})
        disks = {f"{cluster}/{site.id}": disk for site in sites if (disk := levels.summary_of(self._state(site)))}
        self._parts.show(cluster, disks)
        now_s = self._clock.monotonic_s()
        is_automatic = cluster in self._automatic
        found = []
        for site in sites:
            blank = levels.node_problem(cluster, site.id, site.name)
            state = self._state(site)
            found.append(levels.disk_problem(blank, state, before.get(blank.subject), now_s, is_automatic=is_automatic))
        self._set([*(one for one in self._problems if one.cluster != cluster), *filter(None, found)])

    def _set(self, problems: Sequence[ProblemView]) -> None:
        self._problems = problems
        self._parts.publish("disks", problems)


async def _never(removed: ImageView) -> bool:
    return False


async def _each(
    sites: Sequence[Site], work: Callable[[Site], Awaitable[NodeCleaningView]]
) -> tuple[NodeCleaningView, ...]:
    limit = asyncio.Semaphore(NODES_AT_ONCE)

    async def limited(site: Site) -> NodeCleaningView:
        async with limit:
            return await work(site)

    return tuple(await asyncio.gather(*map(limited, sites)))
