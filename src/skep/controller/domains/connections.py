"""Lets the proxies of a service try to connect to it. `planner/domains/connections.py` says why."""

import asyncio
from dataclasses import dataclass

from skep.controller.domains.proxies import Proxies
from skep.controller.operations.node_engines import NodeEngines, task_replica
from skep.controller.operations.outputs import output_of
from skep.model.errors import SkepError, StaleTermError
from skep.planner.domains.connections import connect_command, has_connected
from skep.planner.domains.proxies import Proxy, proxies_of
from skep.planner.volumes.sites import SwarmData
from skep.system.logs import log

CONNECT_S = 5.0
"""The time for one proxy."""

_OUTPUT_BYTES_MAX = 1024


@dataclass(frozen=True, slots=True)
class Connections:
    """Runs `nc` in the proxies' containers."""

    proxies: Proxies
    engines: NodeEngines

    async def test(self, cluster: str, service: str, name: str, port: int) -> dict[str, bool]:
        """Whether each of the service's proxies can connect to `name`, by node. One that cannot tell is left out."""
        swarm = await self.proxies.swarm(cluster)
        if swarm is None:
            return {}
        proxies = proxies_of(swarm, service)
        command = connect_command(name, port)
        results = await asyncio.gather(*(self._connect(cluster, swarm, proxy, command) for proxy in proxies))
        return {proxy.node: result for proxy, result in zip(proxies, results, strict=True) if result is not None}

    async def _connect(self, cluster: str, swarm: SwarmData, proxy: Proxy, command: tuple[str, ...]) -> bool | None:
        task = next(task for task in swarm.tasks if task.id == proxy.task_id)
        replica = task_replica(proxy.service, cluster, task, swarm.node(task.node_id))
        try:
            async with asyncio.timeout(CONNECT_S):
                output = await output_of(self.engines, replica, command, _OUTPUT_BYTES_MAX, must_succeed=False)
        except StaleTermError:
            raise
        except (SkepError, TimeoutError) as error:
            log.debug("cannot test a proxy's connection", replica=replica.name, error=type(error).__name__)
            return None
        return has_connected(output)
