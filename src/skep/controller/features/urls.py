"""Builds the part that probes the URLs of services."""

from skep.controller.features.core import Core, Feature
from skep.controller.loop.supervisor import Supervisor
from skep.controller.operations.listeners import Listeners
from skep.controller.proxies import Proxies
from skep.controller.urls import URLS, Urls


class UrlFeature(Feature):
    """The probes of services' URLs. A follower shows the results, but probes nothing."""

    def __init__(self, core: Core) -> None:
        probes = core.world.url_probes
        proxies = Proxies(core.world.clusters, core.clock)
        clock = core.clock
        self.urls = Urls(
            probes,
            proxies,
            Listeners(core.world.clusters, core.node_engines, clock),
            core.store,
            core.catalog,
            core.observations,
            core.status,
            core.supervisor,
            clock,
            core.pause,
        )

    async def begin(self, *, is_restored: bool) -> None:
        await self.urls.begin()

    def start(self, supervisor: Supervisor) -> None:
        supervisor.start(URLS, self.urls.run)
