"""A fake host and a real one with systemd, behind the same few means of a test."""

import asyncio
from collections.abc import AsyncIterator, Mapping
from contextlib import asynccontextmanager
from dataclasses import replace
from pathlib import Path

from skep.installation.hosts.host import Host
from skep.installation.hosts.passphrases import Passphrases
from skep.installation.hosts.ssh_host import SILENCE_S, SshHost
from skep.installation.server_settings import read_settings
from skep.model.installation.installation import Membership, Setup, StoreKind, SwarmState
from skep.settings.installed import AGE_KEY_FILE
from skep.specs.endpoints import SshTarget
from skep.system.ssh.connections import Ssh
from tests.engines import ssh_hosts
from tests.engines.host_systems import INSTALL_DOCKER, System
from tests.engines.sshd import closing_ssh
from tests.fakes.installed_host import FakeHosts
from tests.installation.builds import archive
from tests.installation.folders import make_folder

FIRST = Setup("first", "usual", StoreKind.SQLITE)
SECOND = replace(FIRST, build="second")
EXITING = replace(FIRST, settings="exiting")
INVALID = replace(FIRST, settings="invalid")
KEYED = replace(FIRST, settings="keyed")
SHARED = replace(SECOND, store=StoreKind.SWARM)


def _age_key(setup: Setup) -> dict[str, bytes]:
    return {AGE_KEY_FILE: b"key"} if setup == KEYED else {}


class FakeBed:
    def __init__(self) -> None:
        self._network = FakeHosts(broken={EXITING.settings}, invalid={INVALID.settings})
        self.host = self._network.add("192.0.2.11", has_python=False)

    def connect(self) -> Host:
        return self.host

    async def prepare(self, setup: Setup) -> None:
        await self.host.upload(setup.build, Path())
        await self.host.prepare(setup, _age_key(setup))

    def process(self) -> object:
        return [name for _, name in self._network.changes if name in ("switch", "go_back", "move_store")]

    def found_swarm(self) -> str:
        self.host.change(has_docker=True, swarm=SwarmState(Membership.MANAGER, "id", has_quorum=True, stores=()))
        return "id"

    def cut_power(self) -> None:
        self.host.is_dead = True


class RealBed:
    def __init__(self, ssh: Ssh, machine: ssh_hosts.SshHost) -> None:
        self._ssh, self.machine = ssh, machine
        self.host = self.connect()
        secrets = make_folder(machine.network.home, managers=1)
        self._settings = read_settings(secrets.folder, secrets)

    def connect(self, user: str = "admin", silence_s: float = SILENCE_S) -> Host:
        """As another install does."""
        address = self.machine.address
        return SshHost(self._ssh, address, SshTarget(address, user), Passphrases(), silence_s)

    def files(self, setup: Setup) -> Mapping[str, bytes]:
        files = self._settings.server_files(self.machine.address, is_shared=setup.store is StoreKind.SWARM).files
        sshd_port = b'insecure_http = "127.0.0.1:22"\n'
        fault = {EXITING.settings: sshd_port, INVALID.settings: b"colour = 1\n"}.get(setup.settings, b"")
        return {**files, **_age_key(setup), "skep.toml": fault + files["skep.toml"]}

    async def prepare(self, setup: Setup) -> None:
        await self.host.upload(setup.build, await asyncio.to_thread(archive, self.machine.network.home))
        await self.host.prepare(setup, self.files(setup))

    def process(self) -> object:
        return self.machine.run("systemctl show skep --property InvocationID")

    def found_swarm(self) -> str:
        self.machine.run(f"command -v docker || {{ {INSTALL_DOCKER}; }}; systemctl start docker")
        self.machine.docker("swarm", "init", "--advertise-addr", self.machine.address)
        return self.machine.docker("info", "--format={{.Swarm.Cluster.ID}}")

    def cut_power(self) -> None:
        self.machine.stop()


@asynccontextmanager
async def real_bed(network: ssh_hosts.SshHosts, system: System) -> AsyncIterator[RealBed]:
    async with closing_ssh((*network.enter, "ssh")) as ssh:
        yield RealBed(ssh, *network.create(1, system))
