"""Simulated machines that skep reaches by address, as in a cloud: their plugin knows no endpoints."""

import asyncio
from collections.abc import Collection, Mapping, Sequence
from dataclasses import replace
from urllib.parse import urlsplit

from skep.model.errors import UnavailableError
from skep.model.json import RawJson
from skep.model.machine import ADDRESS_TAG, InstanceDescription, InstanceSpec
from skep.specs.endpoints import ssh_target
from tests.fakes.engine import FakeEngine
from tests.fakes.host import Host
from tests.fakes.instances import REQUEST_TAG, Machine
from tests.fakes.kernel import Faults
from tests.fakes.script import ScriptError, run_script
from tests.sim.controller import Simulation, simulation
from tests.sim.faults import Gate, GatedEngines
from tests.sim.world import World

ADDRESS_AFTER_S = 5.0


class Cloud:
    """An instance plugin whose `provision` returns before Init has run, and the logins to its machines.

    blocked: the addresses that skep cannot reach, or `*`. The machines still reach each other.
    broken: the groups whose Init fails after the login is set up, each with its output.
    host_keys: the machine that first answered under each name.
    """

    def __init__(self, world: World) -> None:
        self._world, self._machines = world, world.instances._machines
        self._inits: set[asyncio.Task[None]] = set()
        self.key, self.no_client, self.has_addresses = "ssh-ed25519 AAAA", "", True
        self.blocked: set[str] = set()
        self.broken: dict[str, str] = {}
        self.host_keys: dict[str, str] = {}
        self.created: list[Machine] = []

    async def validate(self, properties: RawJson) -> None:
        pass

    async def reports_addresses(self) -> bool:
        return self.has_addresses

    async def provision(self, spec: InstanceSpec) -> str:
        same = [
            machine
            for machine in self._machines.all.values()
            if machine.spec.tags[REQUEST_TAG] == spec.tags[REQUEST_TAG]
        ]
        if not same:
            self.created.append(self._machines.add(spec))
            self._inits.add(asyncio.create_task(self._run_init(self.created[-1])))
        return (same or self.created)[-1].id

    async def _run_init(self, machine: Machine) -> None:
        await machine.up.wait()
        try:
            if machine.group not in self.broken:
                await run_script(machine.host, machine.spec.init, self._machines.holder)
        except ScriptError:
            return

    async def destroy(self, instance: str) -> None:
        await self._world.instances.destroy(instance)

    async def describe(self, tags: Mapping[str, str]) -> Sequence[InstanceDescription]:
        return [self._with_address(one) for one in await self._world.instances.describe(tags)]

    def _with_address(self, one: InstanceDescription) -> InstanceDescription:
        machine = self._machines.all.get(one.id)
        if (
            not (machine and self.has_addresses)
            or self._machines.kernel.clock.wall_s() - one.created_s < ADDRESS_AFTER_S
        ):
            return one
        return replace(one, tags={**one.tags, ADDRESS_TAG: machine.host.address})

    def fault(self) -> str:
        return self.no_client

    def public_key(self) -> str:
        return self.key

    async def output_of(self, endpoint: str, script: str) -> str:
        return self.broken.get(self.connect(endpoint).group, "")

    async def forget_host_keys(self, prefix: str, kept: Collection[str]) -> None:
        self.host_keys = {
            name: id for name, id in self.host_keys.items() if name in kept or not name.startswith(prefix)
        }

    def connect(self, endpoint: str) -> Machine:
        """The machine that answers at an endpoint. Raises UnavailableError as the real client would."""
        address = urlsplit(endpoint).hostname
        machine = next((one for one in self._machines.all.values() if one.host.address == address), None)
        if machine is None or not machine.host.alive or {address, "*"} & self.blocked:
            raise UnavailableError(f"connect to host {address}: Connection timed out")
        if endpoint.startswith("ssh://"):
            if self.key not in machine.spec.init:
                raise UnavailableError(f"{address} denied the login")
            if self.host_keys.setdefault(ssh_target(endpoint).machine, machine.id) != machine.id:
                raise UnavailableError(f"the host key of {address} has changed")
        return machine


class _Engines(GatedEngines):
    def __init__(self, world: World, gate: Gate, cloud: Cloud) -> None:
        super().__init__(world, gate)
        self._cloud = cloud

    def engine(self, endpoint: str) -> FakeEngine:
        """Each call connects anew, because another machine may have taken the address."""
        engine = super().engine("sim://nowhere")
        reach = engine._reach

        async def connected() -> Host:
            engine._endpoint = f"sim://{self._cloud.connect(endpoint).id}"
            return await reach()

        engine._reach = connected  # type: ignore[method-assign]
        return engine


def in_a_cloud(seed: int = 1, faults: Faults | None = None) -> tuple[Simulation, Cloud]:
    """A simulation with the plugin `instance-cloud`."""
    sim = simulation(seed, faults)
    sim.more["instance-cloud"] = sim.logins = cloud = Cloud(sim.world)
    sim.make_engines = lambda world, gate: _Engines(world, gate, cloud)
    return sim, cloud
