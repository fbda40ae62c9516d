"""Reads the counters of requests inside each proxy's container, because no other container reaches their port."""

import asyncio
import math
from collections.abc import Mapping
from dataclasses import dataclass, field, replace

from skep.controller.operations.node_engines import NodeEngines, task_replica
from skep.controller.operations.outputs import output_of
from skep.model.docker.engine import Task
from skep.model.errors import SkepError, StaleTermError
from skep.planner.domains.proxies import Proxy, proxies_of
from skep.planner.requests.counters import (
    COUNTERS_COMMAND,
    Counters,
    added,
    counts_requests,
    growth,
    parse_counters,
    reloads_in,
)
from skep.planner.requests.reports import NO_COUNTERS, NO_PROXY, NOT_YET, REPLACED
from skep.planner.volumes.sites import SwarmData
from skep.ports import Clock
from skep.system.logs import log

READ_S = 15.0
"""The time for one proxy."""

READINGS_MAX = 8
"""The most readings at once."""

OUTPUT_BYTES_MAX = 16 * 1024 * 1024
"""That is room for about 3,000 combinations of router, method and status."""


@dataclass(frozen=True, slots=True)
class Reading:
    """A proxy's `counters`, and their `growth` since the reading before. `cause` says why that is unknown.

    `reloads` changes whenever the proxy's routes do.
    """

    counters: Counters | None = None
    growth: Counters | None = None
    cause: str = ""
    reloads: str = ""


@dataclass(frozen=True, slots=True)
class SwarmReading:
    """The readings of a Swarm's proxies at a wall time, by task. `has_lost_proxy`: one has ended since the last."""

    at_s: float = math.inf
    swarm: SwarmData | None = None
    proxies: Mapping[str, Reading] = field(default_factory=dict)
    has_lost_proxy: bool = False

    def growths(self, service: str) -> list[Counters]:
        """The known growths of the proxies that serve this service."""
        return [reading.growth for reading in self._serving(service) if reading.growth is not None]

    def cause(self, service: str) -> str:
        """Why some requests to the service are not counted, or ""."""
        readings = self._serving(service)
        if not readings:
            return NO_PROXY
        return next((reading.cause for reading in readings if reading.cause), REPLACED if self.has_lost_proxy else "")

    def _serving(self, service: str) -> list[Reading]:
        proxies = proxies_of(self.swarm, service) if self.swarm else ()
        return [self.proxies.get(proxy.task_id, Reading(cause=REPLACED)) for proxy in proxies]


class ProxyCounters:
    """Runs `wget` in each proxy whose settings turn the counters on."""

    def __init__(self, engines: NodeEngines, clock: Clock) -> None:
        self._engines = engines
        self._clock = clock
        self._slots = asyncio.Semaphore(READINGS_MAX)

    async def read(self, cluster: str, swarm: SwarmData, before: SwarmReading) -> SwarmReading:
        """Read all proxies. A first reading is only the baseline, unless its task is newer than `before`."""
        at_s = self._clock.wall_s()
        proxies = {proxy.task_id: proxy for proxy in proxies_of(swarm)}
        readings = await asyncio.gather(*(self._read(cluster, swarm, proxy, before) for proxy in proxies.values()))
        has_lost_proxy = not before.proxies.keys() <= proxies.keys()
        return SwarmReading(at_s, swarm, dict(zip(proxies, readings, strict=True)), has_lost_proxy)

    async def _read(self, cluster: str, swarm: SwarmData, proxy: Proxy, before: SwarmReading) -> Reading:
        service = next(service for service in swarm.services if service.name == proxy.service)
        if not counts_requests(service.spec):
            return Reading(cause=NO_COUNTERS)
        task = next(task for task in swarm.tasks_of(service) if task.id == proxy.task_id)
        unread = Reading({}) if task.created_s > before.at_s else Reading()
        last = before.proxies.get(task.id, unread)
        reading = _after(last, await self._counters(cluster, swarm, proxy, task))
        if reading.counters is None or reading.reloads == last.reloads:
            return reading
        # Traefik gives the counters of a removed router once more, and then deletes them. If the router returns within
        # the minute, as with the next release, they start at 0. Only a second reading shows which ones are deleted.
        second = _after(reading, await self._counters(cluster, swarm, proxy, task))
        if second.growth is None:
            return reading
        if reading.growth is None:
            return replace(second, growth=None, cause=reading.cause)
        return replace(second, growth=added(reading.growth, second.growth))

    async def _counters(self, cluster: str, swarm: SwarmData, proxy: Proxy, task: Task) -> Reading:
        """One reading, without its growth."""
        unreadable = Reading(cause=f"skep cannot read the counters of the proxy on {proxy.node} with wget")
        replica = task_replica(proxy.service, cluster, task, swarm.node(task.node_id))
        try:
            async with self._slots, asyncio.timeout(READ_S):
                text = await output_of(self._engines, replica, COUNTERS_COMMAND, OUTPUT_BYTES_MAX, must_succeed=True)
        except StaleTermError:
            raise
        except (SkepError, TimeoutError) as error:
            log.debug("cannot read a proxy's counters", replica=replica.name, error=type(error).__name__)
            return unreadable
        counters = parse_counters(text)
        return unreadable if counters is None else Reading(counters, reloads=reloads_in(text))


def _after(last: Reading, reading: Reading) -> Reading:
    """The reading with its growth since the last one."""
    if reading.counters is None:
        return reading
    if last.counters is None:
        return replace(reading, cause=NOT_YET)
    return replace(reading, growth=growth(last.counters, reading.counters))
