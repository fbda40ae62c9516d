"""Reads at which addresses the replicas of a service listen. `planner/domains/listeners.py` judges them."""

import asyncio
from contextlib import suppress
from dataclasses import dataclass

from skep.controller.clusters.registry import ClusterRegistry
from skep.controller.operations.node_engines import NodeEngines, Replica, Replicas, task_replica
from skep.controller.operations.outputs import output_of
from skep.model.errors import SkepError, StaleTermError
from skep.model.spec import Key
from skep.planner.doctor.subnets import subnets_of
from skep.planner.domains.listeners import (
    SOCKETS_COMMAND,
    Address,
    is_closed,
    is_reachable,
    listening_addresses,
    unreachable_text,
)
from skep.planner.domains.proxies import proxy_networks
from skep.planner.volumes.sites import SwarmData
from skep.ports import Clock
from skep.system.logs import log

READ_S = 5.0
"""The time for the readings of one probe. Those that it leaves out are made by the next."""

READINGS_MAX = 4
"""The most readings at once."""

PAUSE_S = 5.0
"""The shortest pause between two readings of a container."""

PAUSE_SHARE = 0.25
"""Without a result, as in an image without `cat`, the pause grows to this share of the time since the first try."""

OUTPUT_BYTES_MAX = 4 * 1024 * 1024
"""That is room for 25,000 sockets. A container with more stays unjudged."""


@dataclass(slots=True)
class _Reading:
    """The knowledge of one port of a container. Times are monotonic. A reachable one is not read again.

    wrong: the addresses at which it listens, if no proxy can reach any of them.
    """

    replica: Replica
    port: int
    first_s: float
    due_s: float
    is_reachable: bool = False
    wrong: frozenset[Address] = frozenset()


class Listeners:
    """The sockets of the replicas of all services with a domain. A replica that cannot be read is not reported."""

    def __init__(self, clusters: ClusterRegistry, engines: NodeEngines, clock: Clock) -> None:
        self._clusters = clusters
        self._engines = engines
        self._clock = clock
        self._readings: dict[str, list[_Reading]] = {}
        self._slots = asyncio.Semaphore(READINGS_MAX)

    async def unreachable(self, cluster: str, swarm: SwarmData, service: str, port: int) -> str:
        """Name the replicas that listen on the port only where no proxy reaches them, or return ""."""
        now_s = self._clock.monotonic_s()
        known = {one.replica.id: one for one in self._readings.get(service, ()) if one.port == port}
        replicas = _running(cluster, swarm, service)
        readings = [known.get(replica.id) or _Reading(replica, port, now_s, now_s) for replica in replicas]
        self._readings[service] = readings
        if len(readings) < 2:
            return ""  # the probes themselves test a single replica
        due = [one for one in readings if not one.is_reachable and one.due_s <= now_s]
        networks = proxy_networks(swarm, service)
        with suppress(TimeoutError):
            async with asyncio.timeout(READ_S):
                await asyncio.gather(*(self._update(one, networks) for one in due))
        return unreachable_text({one.replica.name: one.wrong for one in readings if one.wrong}, len(readings))

    def forget(self, service: str) -> None:
        self._readings.pop(service, None)

    async def _update(self, reading: _Reading, networks: set[str]) -> None:
        """Read a container's sockets, and compare them with the proxies' networks."""
        async with self._slots:
            now_s = self._clock.monotonic_s()
            reading.due_s = now_s + max(PAUSE_S, 0.0 if reading.wrong else PAUSE_SHARE * (now_s - reading.first_s))
            try:
                addresses = listening_addresses(await _sockets(self._engines, reading.replica), reading.port)
                is_in_doubt = addresses and not is_reachable(addresses, ())
                subnets = await self._subnets(reading.replica.cluster, networks) if is_in_doubt else []
            except StaleTermError:
                raise
            except SkepError as error:
                log.debug("cannot read a replica's sockets", replica=reading.replica.name, error=type(error).__name__)
                return
        reading.is_reachable = is_reachable(addresses, subnets)
        reading.wrong = addresses if subnets and not reading.is_reachable else frozenset()

    async def _subnets(self, cluster: str, networks: set[str]) -> list[str]:
        manager = await self._clusters.manager(cluster)
        listed = await manager.cluster_objects("network")
        return [str(subnet) for one in listed if one.id in networks for subnet in subnets_of(one.spec, "Subnet")]


@dataclass(frozen=True, slots=True)
class StartingReplicas:
    """Tells whether the new containers of a workload have begun to listen."""

    replicas: Replicas
    engines: NodeEngines
    clock: Clock

    async def is_closed(self, key: Key, age_max_s: float) -> bool:
        """Whether a container of at most this age is seen to accept no connections. May raise TimeoutError."""
        for replica in await self.replicas.of_workload(key):
            if replica.running and self.clock.wall_s() - replica.created_s <= age_max_s:
                async with asyncio.timeout(READ_S):
                    if is_closed(await _sockets(self.engines, replica)):
                        return True
        return False


async def _sockets(engines: NodeEngines, replica: Replica) -> str:
    """The output of SOCKETS_COMMAND. Its exit code says nothing: a host without IPv6 lacks one of the files."""
    return await output_of(engines, replica, SOCKETS_COMMAND, OUTPUT_BYTES_MAX, must_succeed=False)


def _running(cluster: str, swarm: SwarmData, service: str) -> list[Replica]:
    """The replicas to which a proxy sends visitors."""
    tasks = (task for one in swarm.services if one.name == service for task in swarm.tasks_of(one) if task.runs)
    replicas = (task_replica(service, cluster, task, swarm.node(task.node_id)) for task in tasks)
    return [replica for replica in replicas if replica.running]
