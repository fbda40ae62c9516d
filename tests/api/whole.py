"""A real core over the simulated world in real time, as the front of a server."""

import asyncio
from collections.abc import Mapping
from dataclasses import replace
from operator import attrgetter
from random import Random
from typing import Any

from skep import __version__
from skep.controller.control_plane import ControlPlane
from skep.model.docker.engine import StaticCluster
from skep.model.views.views import Caller, Info
from skep.specs.parse import SourceFile
from tests.api.front_double import FIRST_TERM, SERVER
from tests.sim.controller import Life, Simulation, managers, texts, workload
from tests.sim.loop import SimClock
from tests.sim.world import World

FARM = StaticCluster("farm", ("sim://farm",))


class WholeFront:
    """Everything that a core can do; `start` and `stop` are called on the server's loop."""

    server, observations = replace(SERVER, info=Info("skep", __version__, "", "/var/lib/skep", 1)), FIRST_TERM
    installed = installation = encryption = source = None
    lacks_receiver = False

    def __init__(self, *, overview: bool = False) -> None:
        self._life: Life | None = None
        self._overview = overview

    async def lacks_heartbeat(self) -> bool:
        return False

    async def start(self) -> None:
        """It runs, with a group of one manager and a workload on an engine of the settings."""
        clock, random = SimClock(), Random(1)
        world = World(clock, random)
        world.host_images.update({"web:1": "sha256:1"})
        world.add_engine("farm", "web:1")
        self._life = Simulation(world, random, clock, static=(FARM,), overview=self._overview).begin()
        await self._life.ready()
        documents = (managers(), {**workload("web", 2), "Cluster": "farm"})
        await self._life.core.commands.apply([SourceFile("start", texts(documents))], Caller("test"))

    async def stop(self) -> None:
        if self._life is not None:
            await self._life.kill()

    def is_ready(self) -> bool:
        return self._life is not None and self.core.is_ready()

    def second_names(self) -> Mapping[str, str]:
        return self.core.second_names() if self._life else {}

    @property
    def core(self) -> ControlPlane:
        assert self._life is not None
        return self._life.core

    async def started(self) -> ControlPlane:
        return self.core

    def __getattr__(self, part: str) -> Any:
        return _Part(self, part)


class _Part:
    """The API takes its parts before the core exists."""

    def __init__(self, front: WholeFront, name: str) -> None:
        self._front, self._name = front, name

    def __getattr__(self, name: str) -> "_Part":
        return _Part(self._front, f"{self._name}.{name}")

    async def __call__(self, *arguments: Any, **named: Any) -> Any:
        return await attrgetter(self._name)(await self._front.started())(*arguments, **named)


class LateFront(WholeFront):
    """One that starts with the first request, where nobody else can reach the server's loop; it ends with that."""

    def __init__(self) -> None:
        super().__init__()
        self._starting: asyncio.Task[None] | None = None

    async def started(self) -> ControlPlane:
        self._starting = self._starting or asyncio.create_task(self.start())
        await asyncio.shield(self._starting)
        return self.core
