"""A simulated Swarm of three managers for SwarmDriver, and connections to it that count calls and inject faults."""

import asyncio
from collections import Counter
from collections.abc import Callable, Mapping, Sequence
from contextlib import suppress
from copy import copy
from random import Random
from typing import TypeVar

from skep.model.errors import SkepError, UnavailableError
from skep.model.json import JsonObject
from skep.model.stacks.stack_objects import ClusterObject, DataKind, ObjectKind
from skep.store.replicated import ReplicatedStore
from skep.store.swarm import Position, SwarmDriver
from skep.system.clock import SystemClock
from tests.fakes.host import Host
from tests.fakes.kernel import Faults, Kernel, Timings
from tests.fakes.store_driver import Fault
from tests.fakes.swarm import SimSwarm
from tests.fakes.swarm_objects import SimObjects

T = TypeVar("T")

KEY = bytes(range(32))
HELD_S = 20.0
"""A manager holds a call for so long while it cannot reach a quorum."""


class StoreSwarm:
    """The configs of a Swarm. `calls` counts the calls of all servers, and `written` the bytes that they send.

    `silent`: the managers that hold every call.
    """

    def __init__(self) -> None:
        kernel = Kernel(SystemClock(), Random(0), Faults(), Timings())
        self.objects = SimSwarm(kernel, Host("founder", "10.0.0.1", kernel), "10.0.0.1").objects
        self.calls: Counter[str] = Counter()
        self.written = 0
        self.silent: set[int] = set()
        self.deposed: dict[int, SimObjects] = {}

    def store(self, link: "Link | None" = None, name: str = "skep", key: bytes = KEY) -> ReplicatedStore[Position]:
        """One server's store."""
        link = link or Link()
        return ReplicatedStore(SwarmDriver([Manager(self, number, link) for number in range(3)], name, key))

    def backup(self) -> SimObjects:
        """A copy of the configs. Assign it to `objects` to restore it."""
        objects = copy(self.objects)
        objects.all, objects.contents = dict(objects.all), dict(objects.contents)
        return objects

    def depose(self, manager: int) -> None:
        """The manager keeps answering reads from the present state, and can no longer write."""
        self.deposed[manager] = self.backup()

    def segments(self) -> list[ClusterObject]:
        return [one for one in self.objects.listed("config") if one.name.startswith("skep-segment-")]


class Link:
    """One server's way to the managers. `choose` picks the fault of a call, and `delay_s` its time on the way.

    Calls are named `read`, `list`, `create`, `update` and `remove`. A delayed call arrives after `late_s`.
    """

    def __init__(self) -> None:
        self.choose: Callable[[str], Fault | None] = lambda call: None
        self.delay_s: Callable[[str], float] = lambda call: 0.0
        self.late_s = 30.0


class Manager:
    """The part of ports.Engine that SwarmDriver uses."""

    def __init__(self, swarm: StoreSwarm, number: int, link: Link) -> None:
        self._swarm, self._number, self._link = swarm, number, link
        self.endpoint = f"sim://manager-{number}"

    async def config(self, config: str) -> ClusterObject:
        return await self._call("read", lambda objects: objects.config(config))

    async def cluster_objects(self, kind: ObjectKind) -> Sequence[ClusterObject]:
        return await self._call("list", lambda objects: objects.listed(kind))

    async def create_data(self, kind: DataKind, body: JsonObject, content: bytes) -> str:
        self._swarm.written += len(content)
        return await self._call("create", lambda objects: objects.create(kind, body, content))

    async def set_data_labels(self, data: ClusterObject, labels: Mapping[str, str]) -> None:
        self._swarm.written += sum(map(len, labels.values()))
        await self._call("update", lambda objects: objects.set_labels(data, labels))

    async def remove_data(self, data: ClusterObject) -> None:
        await self._call("remove", lambda objects: objects.remove(data.kind, data.id))

    async def _call(self, call: str, work: Callable[[SimObjects], T]) -> T:
        swarm, fault = self._swarm, self._link.choose(call)
        swarm.calls[call] += 1
        await asyncio.sleep(self._link.delay_s(call))
        if self._number in swarm.silent or (self._number in swarm.deposed and call not in ("read", "list")):
            await asyncio.sleep(HELD_S)
            raise UnavailableError(f"{self.endpoint}: context deadline exceeded")
        if fault == "delayed":
            asyncio.get_running_loop().call_later(self._link.late_s, self._unheard, work)
        elif fault == "unanswered":
            self._unheard(work)
        if fault is not None:
            raise UnavailableError(f"{self.endpoint}: connection reset")
        result = work(swarm.deposed.get(self._number, swarm.objects))
        await asyncio.sleep(self._link.delay_s(call))
        return result

    def _unheard(self, work: Callable[[SimObjects], object]) -> None:
        with suppress(SkepError):
            work(self._swarm.objects)
