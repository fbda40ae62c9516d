"""Builds the part that keeps builds on all nodes."""

from skep.controller.builds.keeper import BuildKeeper
from skep.controller.features.core import Core, Feature
from skep.controller.loop.supervisor import Supervisor


class BuildFeature(Feature):
    """The background work for the core's `builds`."""

    def __init__(self, core: Core) -> None:
        self._keeper = BuildKeeper(core.builds, core.publish)

    async def begin(self, *, is_restored: bool) -> None:
        await self._keeper.begin()

    def start(self, supervisor: Supervisor) -> None:
        self._keeper.start()
