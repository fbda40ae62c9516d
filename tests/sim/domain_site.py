"""A simulated proxy, and a service `shop_web` whose version decides how it behaves behind it.

The version `deaf` never listens, and `crashN` exits after N seconds. All others work.
"""

from typing import Any

import yaml

from skep.installation.proxy_stack import proxy_stack
from skep.model.docker.engine import Task
from skep.model.docker.images import unaliased
from tests.fakes.swarm import SimSwarm
from tests.sim.controller import Simulation

DOMAIN = "shop.test"

PROXY_FILE: dict[str, Any] = {
    "services": {"traefik": {"image": "web:1", "networks": ["proxy"], "ports": ["443:443"]}},
    "networks": {"proxy": {"name": "proxy"}},
}

HOLDING_PROXY = yaml.safe_load(proxy_stack("ops@example.org").replace("traefik:v3.7", "web:1"))
"""The file that `skep init --https` writes, with an image that the simulation has."""


def web(version: str, **keys: Any) -> dict[str, Any]:
    """The service, as in a stack file."""
    return {"image": f"shop:{version}", "x-skep": {"domain": DOMAIN, "port": 80}, **keys}


class DomainSite:
    """Makes the fake probes respond as the proxy would for the running containers.

    is_proxy_late: it also sends requests to the containers that were told to stop.
    """

    url = f"https://{DOMAIN}/"
    is_proxy_late = False

    def __init__(self, sim: Simulation) -> None:
        self.sim = sim
        sim.url_probes.sites[self.url] = self._status
        sim.url_probes.is_up = lambda address: bool(self._running("proxy_traefik"))
        sim.url_probes.dns[DOMAIN] = "192.0.2.1"
        for number, version in enumerate(("1", "2", "deaf", "crash8", "crash11", "crash1")):
            digest = f"sha256:{number:064}"
            sim.world.registry[f"shop:{version}"] = digest
            for node in self.swarm.nodes.values():
                node.host.images[f"shop:{version}"] = digest

    @property
    def swarm(self) -> SimSwarm:
        return self.sim.world.swarms()[0]

    def _running(self, name: str) -> list[Task]:
        service = self.swarm.services.find(name)
        own = (task for task in self.swarm.services.tasks() if service and task.service_id == service.id)
        return [task for task in own if task.runs or (self.is_proxy_late and task.state == "running")]

    def versions(self) -> set[str]:
        return {_version(task) for task in self._running("shop_web")}

    def _status(self) -> int:
        if "deaf" in map(_version, self._running("proxy_traefik")):
            return 503
        return 200 if self.versions() - {"deaf"} else 502

    async def crash_containers(self) -> None:
        """End each container of a crashing version when it is due. Runs until it is cancelled."""
        while True:
            await self.sim.clock.sleep(0.5)
            for task in self._running("shop_web"):
                name, _, after_s = _version(task).partition("crash")
                if not name and self.sim.clock.wall_s() - task.since_s >= float(after_s):
                    self.swarm.services.end("shop_web", task.slot, 3)


def _version(task: Task) -> str:
    return unaliased(task.image).partition("@")[0].rpartition(":")[2]
