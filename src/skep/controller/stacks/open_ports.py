"""Reports the private ports that stacks have open on a Swarm. `planner/stacks/private_ports.py` has the rules."""

import math
from collections import defaultdict
from collections.abc import Callable, Sequence

from skep.controller.clusters.static import StaticClusters
from skep.controller.clusters.topology import Topology
from skep.controller.loop.alarm import Alarm
from skep.controller.state.specs import SpecCatalog
from skep.controller.state.stack_history import stack_of
from skep.model.docker.engine import ClusterKind
from skep.model.spec import Key, Kind, WorkloadSpec
from skep.model.views.overview import ProblemView
from skep.planner.stacks.private_ports import private_port_problems, private_ports_of
from skep.ports import Clock
from skep.store.documents import SpecDocument, spec_of

OPEN_PORTS = "the search for open ports"
"""The name of this work."""

PAUSE_S = 2.0
"""The changes of specs within this time share one search."""

LOOK_S = 60.0
"""The pause between searches while a private port is on a cluster of the settings, whose kind can change."""


class OpenPorts:
    """The leader's task that judges the stored services of all stacks, also those that have left their files."""

    def __init__(
        self,
        catalog: SpecCatalog,
        topology: Topology,
        static: StaticClusters,
        clock: Clock,
        publish: Callable[[str, Sequence[ProblemView]], None],
    ) -> None:
        self._catalog = catalog
        self._topology = topology
        self._static = static
        self._clock = clock
        self._publish = publish
        self.alarm = Alarm(clock)
        catalog.listeners.append(self._follow)

    def _follow(self, key: Key, document: SpecDocument | None) -> None:
        if key.kind is not Kind.WORKLOAD or (document and document.owner):
            self.alarm.ring()

    async def step(self) -> float:
        """Update the problems, and return the wall time of the next search."""
        documents = [one for one in await self._catalog.list() if not (one.removed or one.fault)]
        services = defaultdict(list)
        for document in documents:
            if document.owner and isinstance(spec := spec_of(document.spec), WorkloadSpec):
                services[document.owner.stack].append(spec)
        problems: list[ProblemView] = []
        next_s = math.inf
        for stack in (one for one in documents if one.key.kind is Kind.STACK):
            name = stack.key.name
            if not (ports := private_ports_of(services[name], stack_of(stack.spec).contents)):
                continue
            cluster = self._topology.cluster_of(stack, await self._catalog.list(Kind.GROUP))
            if self._static.has(cluster):
                next_s = self._clock.wall_s() + LOOK_S
                if self._static.known(cluster).kind is not ClusterKind.SWARM:
                    continue
            problems += private_port_problems(name, cluster, ports, self._catalog.site_of(stack))
        self._publish(OPEN_PORTS, problems)
        await self._clock.sleep(PAUSE_S)
        return next_s
