"""Builds the parts that probe the URLs of services, and keep their history."""

from skep.controller.domain_histories import DomainHistories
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
        self.histories = DomainHistories(
            core.store, core.catalog, core.observations, core.stack_records, core.pins.transfers, clock
        )
        self.urls.on_probe.append(self.histories.note)

    async def begin(self, *, is_restored: bool) -> None:
        await self.urls.begin()
        await self.histories.load()

    def start(self, supervisor: Supervisor) -> None:
        supervisor.start(URLS, self.urls.run)
        self.histories.start(supervisor)
