"""People's own hosts in the simulated world, and the plugin that lends them to a controller."""

import json
from collections.abc import Awaitable, Callable
from dataclasses import dataclass, field, replace

from skep.model.errors import SkepError, UnavailableError
from skep.model.hosts.hosts import HostFacts, HostSpec
from skep.model.json import RawJson
from skep.model.views.views import ApplyOptions, Caller, ChangeView, PlanView
from skep.plugins.ssh.instances import SshInstances
from skep.specs.parse import SourceFile
from tests.fakes.kernel import Faults
from tests.fakes.swarm import SimSwarm
from tests.sim.container_hosts import AloneHost
from tests.sim.controller import Simulation, simulation, texts
from tests.sim.loop import run

INSTALL_S = 20.0
A, B, C, D, E, F = (f"10.8.0.{n}" for n in range(1, 7))


@dataclass
class OwnHost:
    """`facts` are what a login shows, but for Docker. `login_error` makes logins fail."""

    engine: AloneHost
    facts: HostFacts
    is_on: bool = True
    login_s: float = 0.2
    login_error: str = ""


class SimHosts(SshInstances):
    """The real plugin's properties, on hosts that are named after their addresses."""

    def __init__(self, site: "Site") -> None:
        self._site, self._is_installed = site, False

    def host(self, properties: RawJson, address: str) -> HostSpec:
        name = json.loads(properties).get("Hosts", {}).get(address, address)
        return replace(super().host(properties, address), endpoint=f"ssh://{name}")

    async def _log_in(self, endpoint: str) -> OwnHost:
        host = self._site.hosts.get(endpoint.removeprefix("ssh://"))
        await self._site.sim.clock.sleep(host.login_s if host and host.is_on else 3)
        if host is None or not host.is_on or host.login_error:
            raise UnavailableError(host.login_error if host and host.is_on else "No route to host")
        return host

    async def examine(self, endpoint: str) -> HostFacts:
        facts = (await self._log_in(endpoint)).facts
        try:
            engine = self._site.sim.world.engines.engine(endpoint)
            return replace(facts, engine=await engine.info() if facts.has_docker else None)
        except SkepError as error:
            return replace(facts, engine_error=str(error))

    async def install(self, host: HostSpec) -> None:
        own = await self._log_in(host.endpoint)
        await self._site.sim.clock.sleep(INSTALL_S)
        self._site.sim.world.acts["install"] += not own.facts.has_docker
        own.facts = replace(own.facts, has_docker=True)
        own.engine.boot()


@dataclass
class Site:
    """Six hosts, and a controller that can reach them."""

    sim: Simulation
    hosts: dict[str, OwnHost] = field(default_factory=dict)
    founded: list[SimSwarm] = field(default_factory=list)

    def build(self, address: str, *, docker: bool) -> None:
        """An empty disk and a new machine ID."""
        if address in self.hosts:
            self.hosts[address].engine.halt()
        world = self.sim.world
        engine = world.alone[address] = AloneHost(address, address, world.kernel, behaviours=world.behaviours)
        engine.images["web:1"] = "sha256:1"
        if docker:
            engine.boot(first=True)
        facts = HostFacts(world.kernel.identity(), address, "Simulated", (address,), has_docker=docker)
        self.hosts[address] = OwnHost(engine, facts)

    def switch(self, address: str, *, on: bool) -> None:
        host = self.hosts[address]
        host.is_on = on
        host.engine.boot() if on else host.engine.halt()

    def change(self, address: str, **facts: object) -> None:
        self.hosts[address].facts = replace(self.hosts[address].facts, **facts)

    async def by_hand(self, managers: list[str], workers: list[str]) -> None:
        """Form a Swarm without skep."""
        first = self.sim.world.engines.engine(f"sim://{managers[0]}")
        await first.init_swarm(managers[0])
        tokens = await first.join_tokens()
        for address in (*managers[1:], *workers):
            token = tokens.manager if address in managers else tokens.worker
            await self.sim.world.engines.engine(f"sim://{address}").join_swarm(address, f"{managers[0]}:2377", token)

    @property
    def swarm(self) -> SimSwarm:
        return self.founded[0]

    def roles(self) -> dict[str, str]:
        """The role of each node, by address. A second node at an address shows as `twice`."""
        found: dict[str, str] = {}
        for node in self.swarm.nodes.values():
            found[node.addr] = "twice" if node.addr in found else "manager" if node.in_raft else "worker"
        return found

    def node_ids(self) -> dict[str, str]:
        return {node.addr: node.id for node in self.swarm.nodes.values()}

    def tasks(self) -> set[str]:
        web = self.swarm.services.find("web")
        return {task.id for task in web.tasks if task.state == "running"} if web else set()

    async def plan(self, *documents: object, adopt: bool = False) -> tuple[PlanView, ...]:
        assert self.sim.core
        return await self.sim.core.dry_runs.plan(
            [SourceFile("hosts.yaml", texts(documents))], ApplyOptions(adopt=adopt)
        )

    async def apply(
        self, *documents: object, adopt: bool = False, losses: tuple[str, ...] = ()
    ) -> tuple[ChangeView, ...]:
        assert self.sim.core
        options = ApplyOptions(adopt=adopt, accepted_losses=losses)
        return await self.sim.core.commands.apply([SourceFile("hosts.yaml", texts(documents))], Caller("ann"), options)

    def watch(self, what: str, by_us: bool) -> str | None:
        """No act of ours founds a second Swarm, takes the quorum away, or puts an address into Raft twice."""
        for host in self.hosts.values():
            if host.engine.swarm and host.engine.swarm not in self.founded:
                self.founded.append(host.engine.swarm)
                if by_us and len(self.founded) > 1:
                    return f"a second Swarm on {host.engine.name}"
        voters = [node.addr for node in self.swarm.raft()] if self.founded else []
        return "an address votes twice" if len(set(voters)) < len(voters) else None


def new_site(*, docker: bool, seed: int = 1, faults: Faults | None = None) -> Site:
    site = Site(simulation(seed, faults))
    for address in (A, B, C, D, E, F):
        site.build(address, docker=docker)
    site.sim.more["instance-ssh"] = SimHosts(site)
    site.sim.overview = True
    site.sim.world.watch(site.watch)
    return site


def on_hosts(body: Callable[[Site], Awaitable[None]], *, docker: bool = True) -> None:
    async def main() -> None:
        site = new_site(docker=docker)
        async with site.sim.running():
            await body(site)
        assert not site.sim.world.violations

    run(main)


def host_group(role: str, *addresses: str, instance: dict | None = None, **flavor: object) -> dict:
    return {
        "ID": f"{role}s",
        "Properties": {
            "Allocation": {"LogicalIDs": list(addresses)},
            "Instance": {"Plugin": "instance-ssh", "Properties": {"User": "admin", **(instance or {})}},
            "Flavor": {"Plugin": "flavor-swarm", "Properties": {"Type": role, **flavor}},
        },
    }


def managers(*addresses: str, **more: object) -> dict:
    return host_group("manager", *addresses, **more)


def workers(*addresses: str, **more: object) -> dict:
    return host_group("worker", *addresses, **more)
