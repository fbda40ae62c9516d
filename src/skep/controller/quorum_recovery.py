"""A Swarm that has lost the majority of its managers goes on from one that is left (semantics.md 4.8)."""

import asyncio
from collections.abc import Sequence
from dataclasses import dataclass

import structlog

from skep.controller.clusters import ClusterBook
from skep.model.engine import EngineInfo
from skep.model.errors import NotFoundError, NotReadyError, RefusedError, SkepError
from skep.model.state import ClusterManager
from skep.planner.quorum import majority
from skep.ports import Engines

log = structlog.get_logger()

ANSWER_S = 25.0
"""A manager whose leader is gone holds each question for up to 20 s."""


@dataclass(frozen=True, slots=True)
class Asked:
    """A manager, and what its engine says; None where that does not answer."""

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
            return f"{self.name} does not answer"
        return f"{self.name} is locked" if self.info.swarm_state == "locked" else f"{self.name} is not a manager"


@dataclass(frozen=True, slots=True)
class Survivor:
    """The manager that the Swarm goes on from. `managers`: how many there were."""

    name: str
    endpoint: str
    managers: int


class Recovery:
    """Asks each time anew: nothing is remembered of a Swarm that is lost."""

    def __init__(self, clusters: ClusterBook, engines: Engines) -> None:
        self._clusters, self._engines = clusters, engines

    async def survivor(self, cluster: str, wanted: str) -> Survivor:
        """The manager named `wanted`, or the only one that is left. RefusedError where there is none, or nothing to
        recover."""
        names = await self._clusters.names()
        if cluster not in names:
            raise NotFoundError(f"there is no cluster {cluster}; known: {', '.join(names) or 'none'}")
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
            log.info("a manager does not answer", manager=manager.name, reason=str(error))
        return Asked(manager.name, manager.endpoint, info)

    async def go_on_from(self, cluster: str, survivor: Survivor) -> None:
        """Its Swarm has this one manager from then on."""
        log.warning("recovering the Swarm from one manager", cluster=cluster, manager=survivor.name)
        try:
            await self._engines.engine(survivor.endpoint).recover_swarm()
        finally:
            self._clusters.doubt(cluster)


def choose(cluster: str, asked: Sequence[Asked], wanted: str) -> Survivor:
    """No API tells whose log is the newest: where several are left, the user names one."""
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
