"""The commands of a control plane that does not run, on a store of its own, with the plugins of the simulated world."""

from collections.abc import Sequence
from random import Random

from skep.controller.clusters.registry import ClusterRegistry
from skep.controller.clusters.static import StaticClusters
from skep.controller.control_plane import ControlPlane
from skep.controller.features.dependencies import Dependencies, Options
from skep.controller.loop.wakeups import Wakeups
from skep.controller.state.records import RecordRepository
from skep.model.docker.engine import StaticCluster
from skep.model.spec import Key
from skep.model.state import Record
from skep.model.views.views import Caller
from skep.plugins.flavors.swarm import SwarmFlavor
from skep.plugins.flavors.vanilla import VanillaFlavor
from skep.plugins.registry import PluginRegistry
from skep.specs.parse import SourceFile
from skep.store.memory import MemoryStore
from tests.sim.controller import PlainSecrets, texts
from tests.sim.loop import SimClock
from tests.sim.world import World


class Desk:
    """`woken` are the keys that were woken, in order. Tests play the loop, through `records` and `failed`."""

    def __init__(self, static: Sequence[str] = ()) -> None:
        """`static` are the clusters of the settings."""
        self.store, clock, wakeups = MemoryStore(), SimClock(), Wakeups()
        self.world = world = World(clock, Random(1))
        named = [StaticCluster(name, (f"sim://{name}",)) for name in static]
        book = StaticClusters(named, world.engines, clock, lambda name: None)
        self.clusters = clusters = ClusterRegistry(self.store, world.engines, clock, lambda name: None, book)
        flavors = {
            "flavor-swarm": SwarmFlavor(clusters, world.engines, clock),
            "flavor-vanilla": VanillaFlavor(),
        }
        self.plugins = plugins = PluginRegistry({"instance-sim": world.instances}, flavors)
        ports = Dependencies(
            self.store, clock, Random(1), plugins, {}, PlainSecrets(), world.engines, book, clusters, wakeups
        )
        self.plane = plane = ControlPlane(ports, Options(events_kept=100))
        self.commands, self.catalog, self.event_log = plane.commands, plane.catalog, plane.event_log
        self.topology, self.hosts = plane.clusters.hosts.topology, plane.clusters.hosts
        self.woken: list[Key] = []
        self.failed: set[Key] = set()
        self.records: dict[Key, Record] = {}
        wakeups.attach(self.woken.append, lambda cluster: ())
        plane.observations.begin(RecordRepository(self.store, clock, 0))
        plane.observations.record, plane.observations.awaits_apply = self._record, self.failed.__contains__

    async def _record(self, key: Key) -> Record:
        return self.records.get(key, Record(key))

    async def apply(self, *documents: object) -> list[tuple[str, str, int]]:
        changes = await self.commands.apply([file(*documents)], Caller("ann"))
        return [(c.key, c.change, c.generation) for c in changes]


def file(*documents: object) -> SourceFile:
    return SourceFile("file", texts(documents))
