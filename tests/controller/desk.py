"""An intake on a store of its own, with the plugins of the simulated world."""

from collections.abc import Sequence
from random import Random

from skep.controller.admission.conflicts import ConflictCheck
from skep.controller.admission.preview import EffectPredictor
from skep.controller.admission.safety import SafetyCheck
from skep.controller.admission.validation import ClusterKinds, Validator
from skep.controller.clusters.registry import ClusterRegistry
from skep.controller.clusters.static import StaticClusters
from skep.controller.clusters.topology import Topology
from skep.controller.commands.commands import Commands
from skep.controller.groups.hosts.backend import HostGroups
from skep.controller.groups.hosts.group import HostParts
from skep.controller.groups.hosts.roster import Roster
from skep.controller.repository.events import EventLog
from skep.controller.repository.specs import SpecCatalog
from skep.model.engine import StaticCluster
from skep.model.spec import Key
from skep.model.state import Record
from skep.plugins.flavors.swarm import SwarmFlavor
from skep.plugins.flavors.vanilla import VanillaFlavor
from skep.plugins.registry import PluginRegistry
from skep.specs.parse import SourceFile
from skep.store.memory import MemoryStore
from tests.sim.controller import texts
from tests.sim.loop import SimClock
from tests.sim.world import World


class Desk:
    """`woken` are the keys that were woken, in order."""

    def __init__(self, static: Sequence[str] = ()) -> None:
        """`static` are the clusters of the settings."""
        self.store, clock = MemoryStore(), SimClock()
        self.world = world = World(clock, Random(1))
        named = [StaticCluster(name, (f"sim://{name}",)) for name in static]
        book = StaticClusters(named, world.engines, clock, lambda name: None)
        self.clusters = clusters = ClusterRegistry(self.store, world.engines, clock, lambda name: None, book)
        flavors = {
            "flavor-swarm": SwarmFlavor(clusters, world.engines, clock),
            "flavor-vanilla": VanillaFlavor(),
        }
        self.plugins = plugins = PluginRegistry({"instance-sim": world.instances}, flavors)
        self.woken: list[Key] = []
        self.topology = Topology(plugins, clusters.standing)
        self.catalog = SpecCatalog(self.store, 10)
        self.event_log = event_log = EventLog(self.store, clock, 100)
        uids = iter(range(1000))
        validator = Validator(plugins, ClusterKinds(self.catalog, self.topology, book))
        self.failed: set[Key] = set()
        parts = HostParts(
            Roster(self.store, self.catalog, clusters),
            clusters,
            world.engines,
            event_log,
            clock,
            Random(1),
            self.woken.append,
        )
        self.hosts = hosts = HostGroups(self.catalog, self.topology, parts)
        self.commands = Commands(
            self.catalog,
            self.topology,
            validator,
            event_log,
            clock,
            lambda: f"uid-{next(uids)}",
            self.woken.append,
            self.failed.__contains__,
            SafetyCheck(self.catalog, self.topology, plugins, clusters, book, self._record),
            ConflictCheck(self.catalog, self.topology, plugins, book),
            EffectPredictor(self.topology, lambda key: None, self._record, hosts),
            hosts,
        )

    async def _record(self, key: Key) -> Record:
        """Nothing is ever under way here."""
        return Record(key)

    async def apply(self, *documents: object) -> list[tuple[str, str, int]]:
        changes = await self.commands.apply([file(*documents)], "ann")
        return [(c.key, c.change, c.generation) for c in changes]


def file(*documents: object) -> SourceFile:
    return SourceFile("file", texts(documents))
