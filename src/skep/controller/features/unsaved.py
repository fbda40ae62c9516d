"""The background work for data outside volumes. The guard is in the core, since most commands need it."""

from skep.controller.features.core import Core, Feature
from skep.controller.loop.alarm import Alarm
from skep.controller.loop.supervisor import Supervisor
from skep.controller.unsaved.copies import FillCopies
from skep.controller.unsaved.fills import Fills
from skep.controller.unsaved.keeper import Keeper
from skep.controller.unsaved.last_searches import LastSearches
from skep.controller.unsaved.shutdown_lists import SHUTDOWN_LISTS, ShutdownLists
from skep.controller.unsaved.watch import UnsavedWatch
from skep.controller.workloads.swarm.held_requests import RequestHolds


class UnsavedFeature(Feature):
    """Searches containers for data, keeps those that end with any, and fills new volumes from them."""

    def __init__(self, core: Core, request_holds: RequestHolds) -> None:
        world = core.world
        self._records = core.unsaved
        self._clock = core.clock
        keeper = Keeper(core.unsaved, core.jobs, core.node_engines.if_known, core.clock)
        self._last_searches = LastSearches(core.finds, core.node_engines.if_known, core.clock)
        self._shutdown_lists = None
        if (installed := core.options.installed) and world.host_control:
            self._shutdown_lists = ShutdownLists(installed.name, core.unsaved, core.hosts.parts, world.host_control)
        is_searching = bool(core.options.disk_check_s)
        self._watch = UnsavedWatch(
            core.finds,
            keeper,
            self._shutdown_lists,
            world.clusters,
            core.clock,
            core.publish,
            is_searching=is_searching,
        )
        self.fills = Fills(
            core.unsaved,
            FillCopies(core.unsaved_guard.sources, core.node_facts, core.pins),
            keeper,
            core.catalog,
            request_holds,
            core.event_log,
            world.wakeups.wake,
            core.supervisor,
        )

    async def begin(self, *, is_restored: bool) -> None:
        if is_restored:
            await self.fills.distrust()

    def start(self, supervisor: Supervisor) -> None:
        supervisor.repeat("mounts", self._watch.search, Alarm(self._clock))
        supervisor.repeat("kept containers", self._watch.follow, self._watch.alarm)
        supervisor.repeat("the search of kept containers", self._last_searches.step, self._last_searches.alarm)
        if self._shutdown_lists:
            supervisor.repeat(SHUTDOWN_LISTS, self._shutdown_lists.step, self._shutdown_lists.alarm)
        self._records.documents.listeners.append(self.fills.resume)
        for cluster in self._records.documents.known:
            self.fills.take_over(cluster)
