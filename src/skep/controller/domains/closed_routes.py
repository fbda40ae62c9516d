"""Keeps the Swarm service with the closed routes up to date. `planner/stacks/closed_routes.py` has the rules."""

import asyncio
from collections import defaultdict
from collections.abc import Sequence
from contextlib import suppress

from skep.controller.clusters.registry import NO_SWARM, ClusterRegistry
from skep.controller.clusters.static import StaticClusters
from skep.controller.domains.proxies import Proxies
from skep.controller.loop.keyed_tasks import KeyedTasks
from skep.controller.loop.observations import Observations
from skep.controller.loop.supervisor import Supervisor
from skep.controller.state.specs import SpecCatalog
from skep.controller.state.stack_history import stack_of
from skep.model.docker.engine import Service
from skep.model.domains.held_requests import closed_carrier
from skep.model.errors import NotFoundError
from skep.model.json import JsonObject
from skep.model.spec import Key, Kind
from skep.planner.stacks.closed_routes import closed_spec
from skep.planner.stacks.deploy import OPEN, Gated
from skep.planner.stacks.routes import reachable
from skep.service_updates import send_update
from skep.store.documents import SpecDocument

CLOSED_ROUTES = "the closed routes"
"""The name of this work in problems."""

LOOK_S = 30.0


class ClosedRoutes:
    """Closes the routes of a deploy before it begins, and follows the Swarms that have stacks with routers."""

    def __init__(
        self,
        clusters: ClusterRegistry,
        static: StaticClusters,
        proxies: Proxies,
        catalog: SpecCatalog,
        observations: Observations,
        supervisor: Supervisor,
    ) -> None:
        self._clusters = clusters
        self._static = static
        self._proxies = proxies
        self._observations = observations
        self._declared: dict[Key, Sequence[JsonObject]] = {}  # the services with routers, by their stack
        self._gated: dict[Key, int] = {}  # the last generation that has passed
        self._watched: set[str] = set()
        self._locks: defaultdict[str, asyncio.Lock] = defaultdict(asyncio.Lock)
        self._task = KeyedTasks(supervisor, CLOSED_ROUTES, self._step)
        catalog.listeners.append(self._follow)

    async def run(self) -> None:
        await self._observations.ready.wait()
        self._task.start("", None)

    async def gate(self, document: SpecDocument, cluster: str) -> Gated:
        """Implements `reconciler.Gate`. An error keeps the deploy from starting, and the reconciler tries again."""
        key = document.key
        if key in self._declared and self._gated.get(key) != document.generation and self._is_swarm(cluster):
            await self._update(cluster)
            self._gated[key] = document.generation
            self._task.start("", None)
        return OPEN

    def _follow(self, key: Key, document: SpecDocument | None) -> None:
        if key.kind is not Kind.STACK:
            return
        is_readable = document and not (document.removed or document.fault)
        services = stack_of(document.spec).contents.services if document and is_readable else ()
        if routed := [service.body for service in services if reachable(service.body, {}).routers]:
            self._declared[key] = routed
        else:
            self._declared.pop(key, None)
            self._gated.pop(key, None)
            self._task.wake("")

    async def _step(self, _: None) -> float | None:
        """Compare the proxies' last listing first, which the probes have usually made."""
        used = {self._observations.made_in(key) for key in self._declared} - {""}
        self._watched.update(filter(self._is_swarm, used))
        for cluster in sorted(self._watched):
            if (swarm := await self._proxies.swarm(cluster)) is None:
                continue
            live = closed_carrier(swarm.services)
            if _differs(live, self._wanted(cluster, swarm.services)):
                await self._update(cluster)
            if not (live or cluster in used):
                self._watched.remove(cluster)
        return LOOK_S if self._declared or self._watched else None

    def _is_swarm(self, cluster: str) -> bool:
        return not (self._static.has(cluster) and self._static.known(cluster).kind in NO_SWARM)

    def _wanted(self, cluster: str, services: Sequence[Service]) -> JsonObject | None:
        """The service for the Swarm as it is, and as its stacks are about to make it."""
        own = (specs for key, specs in self._declared.items() if self._observations.made_in(key) == cluster)
        live = closed_carrier(services)
        specs = [*(service.spec for service in services), *(spec for specs in own for spec in specs)]
        return closed_spec(specs, live.spec if live else None)

    async def _update(self, cluster: str) -> None:
        async with self._locks[cluster]:
            manager = await self._clusters.manager(cluster)
            services = await manager.services()
            live = closed_carrier(services)
            wanted = self._wanted(cluster, services)
            if live and wanted and _differs(live, wanted):
                await send_update(manager, live, {**live.spec, "Labels": wanted["Labels"]}, tasks=())
            elif live and not wanted:
                with suppress(NotFoundError):
                    await manager.remove_service(live.id)
            elif wanted and not live:
                await manager.create_service(wanted, "")


def _differs(live: Service | None, wanted: JsonObject | None) -> bool:
    return (live.labels if live else None) != (wanted["Labels"] if wanted else None)
