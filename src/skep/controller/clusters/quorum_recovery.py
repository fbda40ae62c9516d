"""Recovers a Swarm that has lost its quorum, from one surviving manager (semantics.md 4.8)."""

import asyncio
from collections.abc import Sequence
from dataclasses import dataclass

from skep.controller.clusters.registry import ClusterRegistry
from skep.controller.clusters.static import StaticClusters, ask_info
from skep.model.docker.engine import EngineInfo
from skep.model.errors import NotFoundError, NotReadyError, RefusedError, RejectedError, SkepError, did_you_mean
from skep.model.state import ClusterManager
from skep.planner.explain.swarm_outage import ManagerFault, SwarmOutage, failure_of
from skep.planner.quorum import majority
from skep.ports import Engines
from skep.system.logs import log

ANSWER_S = 25.0
"""Timeout for probing a manager. Without a leader, it blocks requests for up to 20 s."""

TEST_NETWORK = "skep-recovery-test"
TEST_ATTEMPTS = 3


@dataclass(frozen=True, slots=True)
class Asked:
    """A probed manager, with its info or the error of the call."""

    name: str
    endpoint: str
    answer: EngineInfo | SkepError


@dataclass(frozen=True, slots=True)
class Survivor:
    """The manager to recover from. `managers` is the number that the Swarm had."""

    name: str
    endpoint: str
    managers: int


class Recovery:
    """Finds a surviving manager and recovers the Swarm from it. Caches nothing."""

    def __init__(self, clusters: ClusterRegistry, static: StaticClusters, engines: Engines) -> None:
        self._clusters = clusters
        self._static = static
        self._engines = engines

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
        managers = state.managers
        if self._static.has(cluster):  # its state omits those that were too slow for the last probe
            managers = tuple(ClusterManager(e.source, e.endpoint) for e in self._static.known(cluster).engines)
        asked = await asyncio.gather(*map(self._ask, managers))
        failures = [failure for manager in asked if (failure := failure_of(manager.name, manager.answer, state.id))]
        return choose(await self._clusters.outage_of(state, failures), asked, wanted)

    async def _ask(self, manager: ClusterManager) -> Asked:
        return Asked(manager.name, manager.endpoint, await ask_info(self._engines, manager.endpoint, ANSWER_S))

    async def recover_from(self, cluster: str, survivor: Survivor) -> None:
        """Make the survivor the Swarm's only manager."""
        log.warning("recovering the Swarm from one manager", cluster=cluster, manager=survivor.name)
        try:
            await self._engines.engine(survivor.endpoint).recover_swarm()
        finally:
            self._clusters.doubt(cluster)

    async def check_networking(self, cluster: str, survivor: Survivor) -> None:
        """Create and remove an overlay network on the survivor.

        Raises RejectedError if Docker has lost its overlay networks in the recovery (semantics.md 4.8).
        """
        engine = self._engines.engine(survivor.endpoint)
        cause = ""
        for _ in range(TEST_ATTEMPTS):
            try:
                await engine.remove_network(TEST_NETWORK)  # an attempt without a response may have left it
                await engine.remove_network(await engine.create_network({"Name": TEST_NETWORK, "Driver": "overlay"}))
                return
            except SkepError as error:
                cause = str(error)
        raise RejectedError(
            f"the Swarm {cluster} was recovered, but {survivor.name} may start no container on an overlay network: "
            f"{cause}\nRestart Docker on {survivor.name}. Do not repeat the recovery."
        )


def choose(outage: SwarmOutage, asked: Sequence[Asked], wanted: str) -> Survivor:
    """Choose the survivor. Docker does not report whose log is newest, so the user must choose among several."""
    cluster = outage.cluster
    faults = {failure.name: failure.fault for failure in outage.failures}
    if leading := [manager.name for manager in asked if manager.name not in faults]:
        raise RefusedError(
            f"there is nothing to recover: cluster {cluster} has a leader, {leading[0]}. If the other managers have "
            "just failed, try again in 20 s"
        )
    left = [manager for manager in asked if faults[manager.name] is ManagerFault.NO_LEADER]
    if not left:
        raise RefusedError(f"found no manager to recover cluster {cluster} from: {outage.details}. {outage.advice}")
    managers = max(manager.answer.managers for manager in left if isinstance(manager.answer, EngineInfo))
    if len(left) >= majority(managers):
        raise RefusedError(
            f"{len(left)} of {managers} managers of cluster {cluster} respond. This majority should elect a leader "
            "within 20 s. If it does not, check the network between them"
        )
    names = ", ".join(manager.name for manager in left)
    if not wanted and len(left) > 1:
        raise RefusedError(
            f"several managers of cluster {cluster} are left: {names}. Use --from to choose the one that lost contact "
            "with the others last"
        )
    for manager in left:
        if wanted in ("", manager.name):
            return Survivor(manager.name, manager.endpoint, managers)
    raise RefusedError(f"{wanted} is not a surviving manager of cluster {cluster}. Choose one of: {names}")
