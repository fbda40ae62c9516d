"""The real control plane on one large cluster of cheap engines, and the work that it does there."""

import asyncio
import contextlib
import json
from collections import Counter
from collections.abc import AsyncIterator, Sequence
from dataclasses import replace
from random import Random

from skep.controller.clusters.registry import ClusterRegistry
from skep.controller.clusters.static import StaticClusters
from skep.controller.control_plane import ControlPlane
from skep.controller.features.dependencies import Dependencies, Options
from skep.controller.loop.wakeups import Wakeups
from skep.model.docker.engine import StaticCluster
from skep.model.spec import Key, Kind
from skep.model.views.views import Caller
from skep.planner.render.service_spec import STATE_LABEL
from skep.plugins.registry import PluginRegistry
from skep.ports import Versioned
from skep.specs.parse import SourceFile
from skep.store.documents import SpecDocument, decode, encode, record_path, spec_path
from skep.store.memory import MemoryStore
from tests.fakes.cheap_engines import CheapEngine, CheapEngines, CheapSwarm
from tests.sim.loop import SimClock

REPLICAS = 3
RESYNC_S = 3600.0
"""Long, so that no resync falls into another measurement."""

SETTLE_S = 30.0
"""A change is over by then, and no engine is due for another probe."""


def name_of(number: int) -> str:
    return f"w{number:06}"


class CountedStore(MemoryStore):
    """Counts `writes`, and the documents that it returns as `read`."""

    def __init__(self, usage: Counter[str]) -> None:
        super().__init__()
        self._usage = usage

    async def get(self, key: str) -> Versioned | None:
        self._usage["read"] += 1
        return await super().get(key)

    async def list(self, prefix: str) -> Sequence[Versioned]:
        found = await super().list(prefix)
        self._usage["read"] += len(found)
        return found

    async def put(self, key: str, value: bytes, *, version: int | None = None, term: int | None = None) -> int:
        self._usage["writes"] += 1
        return await super().put(key, value, version=version, term=term)

    async def delete(self, key: str, *, version: int | None = None, term: int | None = None) -> None:
        self._usage["writes"] += 1
        await super().delete(key, version=version, term=term)


class _SameHash:
    """Gives all workloads the same fingerprint, so that they can be copied from the first."""

    def keyed_hash(self, value: str) -> str:
        return "0" * 64


class LargeCluster:
    """A Swarm or plain Engines with `nodes` nodes. `calls` counts the engines' work, and `stored` the store's."""

    def __init__(self, nodes: int, *, swarm: bool) -> None:
        self.clock, self.calls, self.stored = SimClock(), Counter[str](), Counter[str]()
        self.swarm = CheapSwarm("sim://manager", self.clock, self.calls, nodes) if swarm else None
        plain = (CheapEngine(f"sim://e{number}", self.clock, self.calls) for number in range(nodes))
        self.engines = [self.swarm] if self.swarm else list(plain)
        self.store = CountedStore(self.stored)
        self.places: dict[str, tuple[CheapEngine, str]] = {}
        """The engine and ID of one container of each copied workload."""

    @contextlib.asynccontextmanager
    async def running(self) -> AsyncIterator[ControlPlane]:
        """A new controller, as in a new term."""
        wakeups, engines, clock = Wakeups(), CheapEngines(self.engines), self.clock
        static = StaticClusters([StaticCluster("large", tuple(engines.all))], engines, clock, wakeups.cluster_changed)
        clusters = ClusterRegistry(self.store, engines, clock, wakeups.cluster_changed, static)
        plugins, secrets = PluginRegistry({}, {}), _SameHash()
        world = Dependencies(self.store, clock, Random(1), plugins, {}, secrets, engines, static, clusters, wakeups)
        core = ControlPlane(world, Options(resync_s=RESYNC_S))
        task = asyncio.create_task(core.run("large"))
        try:
            await core.ready.wait()
            yield core
        finally:
            task.cancel()
            with contextlib.suppress(asyncio.CancelledError):
                await task

    async def fill(self, workloads: int) -> None:
        """Let a controller converge one workload, and copy its documents and members for the others."""
        async with self.running() as core:
            await apply(core, 0, **({"Secrets": ["token"]} if self.swarm else {}))
            await self.clock.sleep(SETTLE_S)
        first = Key(Kind.WORKLOAD, name_of(0))
        spec, record = await self.store.get(spec_path(first)), await self.store.get(record_path(first))
        assert spec is not None
        assert record is not None
        document = decode(SpecDocument, spec.value)
        containers = [container for engine in self.engines for container in engine.held.values()]
        for number in range(1, workloads):
            key = Key(Kind.WORKLOAD, name := name_of(number))
            text = document.spec.replace(first.name.encode(), name.encode())
            copy = replace(document, key=key, spec=text, history=(replace(document.history[0], spec=text),))
            await self.store.put(spec_path(key), encode(copy))
            await self.store.put(record_path(key), record.value.replace(first.name.encode(), name.encode()))
            if self.swarm:
                self.swarm.add_service(
                    json.loads(json.dumps(self.swarm.named[first.name].spec).replace(first.name, name))
                )
            for place, one in enumerate(containers, number * REPLICAS):
                labels = {label: value.replace(first.name, name) for label, value in one.labels.items()}
                engine = self.engines[place % len(self.engines)]
                id = engine.add(replace(one, name=one.name.replace(first.name, name), labels=labels))
                self.places[name] = engine, id

    def kill(self, number: int, *, event: bool = True) -> None:
        """End one container of a copied workload."""
        if self.swarm:
            self.swarm.fail_task(name_of(number))
        else:
            engine, id = self.places[name_of(number)]
            engine.change(id, "die" if event else "", state="exited", exit_code=1)

    def replicas(self) -> Counter[str]:
        """The running containers of each workload, as the engines see them."""
        if self.swarm:
            return Counter(task.service_id for tasks in self.swarm.tasks_of.values() for task in tasks if task.runs)
        running = (c for engine in self.engines for c in engine.held.values() if c.state == "running")
        return Counter(container.labels[STATE_LABEL] for container in running)


async def apply(core: ControlPlane, number: int, **more: object) -> None:
    spec = {"Name": name_of(number), "Image": "web:1", "Count": REPLICAS, **more}
    await core.commands.apply([SourceFile("large", json.dumps(spec))], Caller("large"))


async def delete(core: ControlPlane, number: int) -> None:
    await core.commands.delete(Key(Kind.WORKLOAD, name_of(number)), Caller("large"))
