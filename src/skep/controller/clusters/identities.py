"""Gives each Swarm one name, by its ID.

A store in `swarm://` needs a cluster in the settings, which is often the Swarm that a group has formed under another
name. Such a second name is only an alias while nothing uses it. Otherwise it stays a cluster, and is a problem.
"""

import asyncio
import math
from collections.abc import Callable, Collection, Sequence
from contextlib import suppress

from skep.controller.clusters.registry import ClusterRegistry
from skep.controller.clusters.static import TRUST_S, StaticClusters
from skep.controller.loop.observations import Observations
from skep.model.docker.engine import ClusterKind
from skep.model.errors import NotReadyError, RefusedError
from skep.model.maintenance import Maintenance
from skep.model.state import Record
from skep.model.views.overview import ProblemView
from skep.planner.explain.second_names import second_name_problem, second_names
from skep.ports import Clock, Store
from skep.store.documents import MAINTENANCE_PATH, decode, pin_path
from skep.system.logs import log


class Identities:
    """Finds the clusters that are the same Swarm, and hides or reports their second names.

    `configured` are the clusters with settings that act by their name, such as a schedule of checkups.
    """

    def __init__(
        self,
        store: Store,
        clusters: ClusterRegistry,
        static: StaticClusters,
        observations: Observations,
        configured: Collection[str],
        clock: Clock,
        publish: Callable[[str, Sequence[ProblemView]], None],
    ) -> None:
        self._store = store
        self._clusters = clusters
        self._static = static
        self._observations = observations
        self._configured = configured
        self._clock = clock
        self._publish = publish

    async def begin(self, records: Collection[Record]) -> None:
        """Compare the stored IDs at the start, so that no reconcile sees a second name.

        Earlier releases kept the ID of a Swarm that was left. A cluster with only plain containers is no such Swarm.
        """
        for name in filter(self._static.swarm_id, self._static.names()):
            kinds = {record.made_on for record in records if record.made_in == name} - {""}
            if kinds == {ClusterKind.ENGINE}:
                await self._clusters.forget_swarm(name)
        await self._compare(lambda: records)

    async def update(self) -> float:
        """Compare the IDs again, and return the wall time of the next update.

        The hidden names are probed too, since their endpoints may have changed.
        """
        static = self._static
        if len(self._clusters.existing_names()) + len(static.second_names) > 1:
            await asyncio.gather(*map(static.snapshot, static.second_names), *map(self._id, static.names()))
        found = await self._compare(self._observations.records().known)
        return self._clock.wall_s() + TRUST_S if found else math.inf

    async def _id(self, name: str) -> str:
        try:
            return (await self._clusters.state(name)).id
        except NotReadyError:
            return ""

    async def _compare(self, records: Callable[[], Collection[Record]]) -> bool:
        """Hide or report the second names. Returns whether there are any."""
        static = self._static
        declared = {name: static.swarm_id(name) for name in static.declared() if not static.other_swarm(name)}
        groups = sorted(self._clusters.existing_names().difference(static.declared())) if any(declared.values()) else ()
        formed = {name: await self._id(name) for name in groups}
        used = await self._used(declared, records()) if second_names(formed, declared, ()) else set()
        found = second_names(formed, declared, used)
        problems = [second_name_problem(name, first) for name, first in found.items() if name in used]
        self._publish("second names", problems)
        before = static.second_names
        static.second_names = {name: found[name] for name in sorted(found.keys() - used)}
        for name, first in sorted(before.items() ^ static.second_names.items()):
            if name not in before:
                log.info("a cluster of the settings is a Swarm that has a name already", cluster=name, name=first)
            for changed in (name, first, ""):  # "" wakes the objects that could not choose among several clusters
                self._clusters.announce(changed)
        return bool(found)

    async def _used(self, names: Collection[str], records: Collection[Record]) -> set[str]:
        """The names that cannot be hidden, because members, settings, volume pins or maintenance depend on them."""
        used = {record.made_in for record in records}.union(self._configured)
        return {name for name in names if name in used or await self._has_pins_or_round(name)}

    async def _has_pins_or_round(self, name: str) -> bool:
        with suppress(RefusedError):
            stored = await self._store.get(MAINTENANCE_PATH + name)
            if stored and (last := decode(Maintenance, stored.value).last) and last.round.is_open:
                return True
        return bool(await self._store.list(pin_path(name)))
