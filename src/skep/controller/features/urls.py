"""Builds the part that probes the URLs of services."""

from skep.controller.features.core import Core, Feature
from skep.controller.loop.supervisor import Supervisor
from skep.controller.urls import URLS, Urls


class UrlFeature(Feature):
    """The probes of services' URLs. A follower shows the results, but probes nothing."""

    def __init__(self, core: Core) -> None:
        probes = core.world.url_probes
        status = core.status
        self.urls = Urls(
            probes, core.store, core.catalog, core.observations, status, core.supervisor, core.clock, core.pause
        )

    async def begin(self, *, is_restored: bool) -> None:
        await self.urls.begin()

    def start(self, supervisor: Supervisor) -> None:
        supervisor.start(URLS, self.urls.run)
