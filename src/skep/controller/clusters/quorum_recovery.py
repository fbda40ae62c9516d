"""Recovers a Swarm that has lost its quorum, from one surviving manager (semantics.md 4.8)."""

import asyncio
from collections.abc import Sequence
from dataclasses import dataclass

from skep.controller.clusters.registry import ClusterRegistry
from skep.model.engine import EngineInfo
from skep.model.errors import NotFoundError, NotReadyError, RefusedError, SkepError, did_you_mean
from skep.model.state import ClusterManager
from skep.planner.quorum import majority
from skep.ports import Engines
from skep.system.logs import log

ANSWER_S = 25.0
"""Timeout for probing a manager. Without a leader, it blocks requests for up to 20 s."""


@dataclass(frozen=True, slots=True)
class Asked:
    """A probed manager. `info` is None if it is unreachable."""

    name: str
    endpoint: str
    info: EngineInfo | None

    @property
    def leads(self) -> bool:
        return self.info is not None and self.info.control

    @property
    def is_left(self) -> bool:
        """Whether it is a manager without a leader. After a restart it stays pending until there is one."""
        return self.info is not None and self.info.swarm_state in ("active", "pending") and bool(self.info.error)

    def told(self) -> str:
        if self.info is None:
            return f"{self.name} is unreachable"
        return f"{self.name} is locked" if self.info.swarm_state == "locked" else f"{self.name} is not a manager"


@dataclass(frozen=True, slots=True)
class Survivor:
    """The manager to recover from. `managers` is the number that the Swarm had."""

    name: str
    endpoint: str
    managers: int


class Recovery:
    """Finds a surviving manager and recovers the Swarm from it. Caches nothing."""

    def __init__(self, clusters: ClusterRegistry, engines: Engines) -> None:
        self._clusters, self._engines = clusters, engines

    async def survivor(self, cluster: str, wanted: str) -> Survivor:
        """Return the manager `wanted`, or the only survivor. RefusedError if recovery is impossible or needless."""
        names = await self._clusters.names()
        if cluster not in names:
            hint = did_you_mean(cluster, names) or f"; known: {', '.join(names) or 'none'}"
            raise NotFoundError(f"there is no cluster {cluster}{hint}")
        if why := await self._clusters.elsewhere(cluster):
            raise RefusedError(f"cannot recover cluster {cluster} from this server: {why}")
        try:
            state = await self._clusters.state(cluster)
        except NotReadyError as error:
            raise RefusedError(f"there is nothing to recover: {error}") from error
        return choose(cluster, await asyncio.gather(*map(self._ask, state.managers)), wanted)

    async def _ask(self, manager: ClusterManager) -> Asked:
        info = None
        try:
            async with asyncio.timeout(ANSWER_S):
                info = await self._engines.engine(manager.endpoint).info()
        except (TimeoutError, SkepError) as error:
            log.info("a manager is unreachable", manager=manager.name, reason=str(error))
        return Asked(manager.name, manager.endpoint, info)

    async def recover_from(self, cluster: str, survivor: Survivor) -> None:
        """Make the survivor the Swarm's only manager."""
        log.warning("recovering the Swarm from one manager", cluster=cluster, manager=survivor.name)
        try:
            await self._engines.engine(survivor.endpoint).recover_swarm()
        finally:
            self._clusters.doubt(cluster)


def choose(cluster: str, asked: Sequence[Asked], wanted: str) -> Survivor:
    """Choose the survivor. Docker does not report whose log is newest, so the user must choose among several."""
    if leading := [one.name for one in asked if one.leads]:
        raise RefusedError(
            f"there is nothing to recover: cluster {cluster} has a leader, {leading[0]}. If the other managers have "
            "just failed, try again in 20 s"
        )
    left = [one for one in asked if one.is_left]
    if not left:
        told = "; ".join(one.told() for one in asked) or "it has none"
        raise RefusedError(
            f"cluster {cluster} has no surviving manager to recover from: {told}. Start a manager's machine with its "
            "disk. If it is locked, run `docker swarm unlock`"
        )
    managers = max(one.info.managers for one in left if one.info is not None)
    if len(left) >= majority(managers):
        raise RefusedError(
            f"{len(left)} of {managers} managers of cluster {cluster} respond. This majority should elect a leader "
            "within 20 s. If it does not, check the network between them"
        )
    names = ", ".join(one.name for one in left)
    if not wanted and len(left) > 1:
        raise RefusedError(
            f"several managers of cluster {cluster} are left: {names}. Use --from to choose the one that lost contact "
            "with the others last"
        )
    for one in left:
        if wanted in ("", one.name):
            return Survivor(one.name, one.endpoint, managers)
    raise RefusedError(f"{wanted} is not a surviving manager of cluster {cluster}. Choose one of: {names}")
