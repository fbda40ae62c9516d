"""The whole controller over the simulated world: the very core that serves users, on fake ports."""

import asyncio
import contextlib
import hashlib
import json
from collections import defaultdict
from collections.abc import AsyncIterator, Callable, Coroutine, Iterable
from dataclasses import dataclass, field
from random import Random
from typing import Any, TypeVar

from skep.controller.clusters.registry import ClusterRegistry
from skep.controller.clusters.static import StaticClusters
from skep.controller.control_plane import ControlPlane
from skep.controller.features.dependencies import Dependencies, Options, no_other_server
from skep.controller.installation.servers import AskServer
from skep.controller.loop.wakeups import Wakeups
from skep.controller.operations.logs.kept import KeptLogs
from skep.model.alerts import Receiver
from skep.model.docker.engine import StaticCluster
from skep.model.errors import StaleTermError
from skep.model.installation.installed import Installed
from skep.model.leadership import Host
from skep.model.restic.restic import Repository
from skep.model.source.source import SourceOptions
from skep.model.views.views import ApplyOptions, Caller, KeyView
from skep.plugins.flavors.combo import ComboFlavor
from skep.plugins.flavors.swarm import SwarmFlavor
from skep.plugins.flavors.vanilla import VanillaFlavor
from skep.plugins.registry import PluginRegistry
from skep.ports import Engines, FlavorPlugin, InstancePlugin, MachineLogins
from skep.specs.parse import SourceFile
from skep.store.memory import MemoryStore
from tests.fakes.host_control import System
from tests.fakes.kernel import Faults
from tests.fakes.senders import FakeSenders
from tests.fakes.source import FakeSource
from tests.fakes.url_probes import FakeUrlProbes
from tests.sim.faults import (
    Gate,
    GatedClock,
    GatedEngines,
    GatedStore,
    gated_freezer,
    gated_host_control,
    gated_instances,
    gated_swapper,
)
from tests.sim.loop import SimClock
from tests.sim.world import World, keeps_quorum, one_init

T = TypeVar("T")


class PlainSecrets:
    """Hashes without a key: the same in every run of a seed."""

    def keyed_hash(self, value: str) -> str:
        return hashlib.sha256(value.encode()).hexdigest()


class Life:
    """One controller process: a core, its task and its gate to the world."""

    def __init__(self, core: ControlPlane, gate: Gate) -> None:
        self.core, self.gate = core, gate
        self.task = asyncio.create_task(core.run("sim"), name="core")

    async def ready(self) -> bool:
        """Whether it came so far that it takes requests."""
        waiting = asyncio.create_task(self.core.ready.wait())
        dying = asyncio.create_task(self.gate.dead.wait())
        await asyncio.wait({self.task, waiting, dying}, return_when=asyncio.FIRST_COMPLETED)
        waiting.cancel()
        dying.cancel()
        return self.core.ready.is_set() and not self.gate.dead.is_set()

    async def unless_dead(self, request: Coroutine[Any, Any, T]) -> T | None:
        """The response to a request, or None if this life dies first."""
        asked = asyncio.create_task(request)
        await asyncio.wait([asked])
        return None if asked.cancelled() else asked.result()

    async def kill(self) -> None:
        """Nothing is said or finished. What had ended it before is raised, unless its term was over."""
        self.gate.die()
        self.task.cancel()
        try:
            await self.task
        except asyncio.CancelledError:
            return
        except BaseExceptionGroup as group:
            other = group.split(StaleTermError)[1]
            if other is not None:
                raise other from None


@dataclass
class Simulation:
    """A world and the store that outlives controllers. `core` is the one that runs now, if any.

    `static` are the clusters of the settings; a controller that begins reads them. `plugins` are those of the one that
    began last, `more` other instance plugins that it has. `overview` is off by default, because its reads would draw
    faults and so change the meaning of every seed.
    """

    world: World
    random: Random
    clock: SimClock
    store: MemoryStore = field(default_factory=MemoryStore)
    core: ControlPlane | None = None
    ending: set[str] = field(default_factory=set)
    static: tuple[StaticCluster, ...] = ()
    overview: bool = False
    more: dict[str, InstancePlugin] = field(default_factory=dict)
    plugins: PluginRegistry = field(default_factory=lambda: PluginRegistry({}, {}))
    make_engines: Callable[[World, Gate], Engines] = GatedEngines
    logins: MachineLogins | None = None
    node_endpoints: dict[str, str] = field(default_factory=dict)
    shared_volumes: frozenset[str] = frozenset()
    resync_s: float = Options().resync_s
    receivers: tuple[Receiver, ...] = ()
    repositories: dict[str, Repository] = field(default_factory=dict)
    doctor: dict[str, str] = field(default_factory=dict)
    disk_check_s: float = 0.0
    clean_images: frozenset[str] = frozenset()
    host: Host | None = None
    installed: Installed | None = None
    source: SourceOptions | None = None
    kept_logs: KeptLogs | None = None
    git: FakeSource = field(default_factory=FakeSource)
    ask_server: AskServer = no_other_server
    senders: FakeSenders = field(default_factory=FakeSenders)
    url_probes: FakeUrlProbes = field(default_factory=FakeUrlProbes)
    systems: defaultdict[str, System] = field(default_factory=lambda: defaultdict(System))

    def begin(self, crash_at: int = 0) -> Life:
        """A new controller process; it takes over the term of any other one."""
        gate = Gate(self.world, crash_at)
        return Life(self._build(gate), gate)

    async def follower(self) -> ControlPlane:
        """A control plane that only reads the store."""
        core = self._build(Gate(self.world, 0))
        await core.stand_by()
        return core

    def _build(self, gate: Gate) -> ControlPlane:
        wakeups, store, clock = Wakeups(), GatedStore(self.store, gate), GatedClock(self.clock, gate)
        engines, machines = self.make_engines(self.world, gate), gated_instances(self.world, gate)
        static = StaticClusters(self.static, engines, clock, wakeups.cluster_changed)
        clusters = ClusterRegistry(store, engines, self.clock, wakeups.cluster_changed, static)
        flavors: dict[str, FlavorPlugin] = {
            "flavor-swarm": SwarmFlavor(clusters, engines, clock, self.random),
            "flavor-vanilla": VanillaFlavor(),
        }
        instances: dict[str, InstancePlugin] = {"instance-sim": machines}
        flavors["flavor-combo"] = ComboFlavor(PluginRegistry(instances, flavors))
        self.plugins = PluginRegistry({**instances, **self.more}, flavors)
        ports = Dependencies(
            store=store,
            clock=clock,
            rng=self.random,
            plugins=self.plugins,
            watched=instances,
            secrets=PlainSecrets(),
            engines=engines,
            static=static,
            clusters=clusters,
            wakeups=wakeups,
            senders=self.senders,
            url_probes=self.url_probes,
            node_endpoints=self.node_endpoints,
            shared_volumes=self.shared_volumes,
            logins=self.logins,
            host_control=gated_host_control(self.world, self.systems, gate),
            freezer=gated_freezer(self.world, self.systems, gate),
            swapper=gated_swapper(self.world, self.systems, gate),
            mark_of_login=self._mark_of_login,
            ask_server=self.ask_server,
            kept_logs=self.kept_logs,
            source=self.git,
        )
        return ControlPlane(
            ports,
            Options(
                resync_s=self.resync_s,
                overview=self.overview,
                receivers=self.receivers,
                repositories=self.repositories,
                doctor=self.doctor,
                disk_check_s=self.disk_check_s,
                clean_images=self.clean_images,
                host=self.host,
                installed=self.installed,
                source=self.source,
            ),
        )

    async def _mark_of_login(self, image: str) -> str:
        return "".join(swarm.services.host_login for swarm in self.world.swarms())

    @contextlib.asynccontextmanager
    async def running(self) -> AsyncIterator[ControlPlane]:
        """A controller that runs inside the block; leaving it is a crash: nothing is said or finished."""
        life = self.begin()
        self.core = life.core
        try:
            await life.ready()
            yield life.core
        finally:
            self.core = None
            await life.kill()

    async def apply(self, *documents: object, losses: tuple[str, ...] = ()) -> None:
        assert self.core is not None
        options = ApplyOptions(accepted_losses=losses)
        await self.core.commands.apply([SourceFile("sim", texts(documents))], Caller("sim"), options)

    async def delete(self, *documents: dict[str, object], losses: tuple[str, ...] = ()) -> None:
        assert self.core is not None
        self.ending |= {str(d["ID"]) for d in documents if "ID" in d}
        await self.core.commands.delete_files(
            [SourceFile("sim", texts(documents))], Caller("sim", accepted_losses=losses)
        )

    async def views(self) -> tuple[KeyView, ...]:
        assert self.core is not None
        return await self.core.status.views()

    async def converged(self, within_s: float) -> None:
        """Every key is where it shall be, and nothing that was removed is left; AssertionError with the state."""
        await self.until(lambda views: all(v.converged for v in views), within_s)

    async def until(self, condition: Callable[[tuple[KeyView, ...]], bool], within_s: float) -> None:
        deadline_s = self.clock.monotonic_s() + within_s
        while not condition(views := await self.views()):
            if self.clock.monotonic_s() > deadline_s:
                raise AssertionError(f"not there after {within_s:.0f} s:\n" + self.describe(views))
            await self.clock.sleep(0.5)

    def describe(self, views: tuple[KeyView, ...]) -> str:
        lines = [f"{v.key} gen {v.generation}/{v.observed_generation} {v.ready}/{v.desired} {v}" for v in views]
        return "\n".join([*lines, *self.world.kernel.history[-40:]])


def texts(documents: Iterable[object]) -> str:
    """As one YAML stream."""
    return "\n---\n".join(json.dumps(document) for document in documents)


def simulation(seed: int, faults: Faults | None = None) -> Simulation:
    """A fresh world under watch: never two Swarms of one group, and no quorum lost by our hand."""
    random, clock = Random(seed), SimClock()
    world = World(clock, random, faults)
    world.host_images.update({"web:1": "sha256:1", "web:2": "sha256:2"})
    sim = Simulation(world, random, clock)
    world.watch(one_init(world))
    world.watch(keeps_quorum(world, lambda: sim.ending))
    return sim


def managers(count: int = 1, **properties: object) -> dict[str, object]:
    ids = [f"10.9.0.{10 + n}" for n in range(count)]
    return group("managers", {"LogicalIDs": ids}, "manager", **properties)


def workers(count: int, **properties: object) -> dict[str, object]:
    return group("workers", {"Size": count}, "worker", **properties)


def group(id: str, allocation: dict[str, object], type: str, **properties: object) -> dict[str, object]:
    return {
        "ID": id,
        "Properties": {
            "Allocation": allocation,
            "Images": ["web:1", "web:2"],
            "Instance": {"Plugin": "instance-sim", "Properties": properties},
            "Flavor": {"Plugin": "flavor-swarm", "Properties": {"Type": type}},
        },
    }


def workload(name: str = "web", count: int = 5, image: str = "web:1") -> dict[str, object]:
    return {"Name": name, "Image": image, "Count": count}
