"""A simulated DigitalOcean whose droplets are containers with a real sshd, and run their user data.

As a program, this is `infrakit-instance-cloud` with all its requests sent to that simulation.
"""

import contextlib
import ipaddress
import itertools
import os
import subprocess
import sys
import threading
from collections.abc import Iterator, Mapping, Sequence
from concurrent.futures import Future, ThreadPoolExecutor
from dataclasses import dataclass
from multiprocessing.connection import Client, Listener
from typing import Any
from unittest.mock import patch

import requests

from skep.infrakit.programs import instance_cloud
from tests.e2e.infrakit_programs import ROOT
from tests.e2e.waiting import WITHIN_S, eventually
from tests.engines.ssh_hosts import FIRST_ADDRESS, SshHost, SshHosts
from tests.fakes.clouds.cloud import SECRET, ApiError, Machine
from tests.fakes.clouds.digitalocean import DigitalOcean

VPC_ID = "5a4981aa-9653-4bd1-bef5-d6bff52042e4"
OUTPUT = "/var/log/cloud-init-output.log"


@dataclass(frozen=True)
class Firewall:
    """Guards the droplets with `tag`. Each rule has a `protocol`, `ports` and an `address`, as doctl takes them."""

    tag: str
    inbound: Sequence[Mapping[str, str]]

    def commands(self) -> Iterator[str]:
        """They filter before the droplet's own rules, which Docker changes."""
        append = "iptables -t mangle -A PREROUTING -i eth+"
        yield f"{append} -m conntrack --ctstate ESTABLISHED,RELATED -j ACCEPT"
        for rule in self.inbound:
            yield f"{append} -p {rule['protocol']} --dport {rule['ports']} -s {rule['address']} -j ACCEPT"
        yield f"{append} -j DROP"


class Droplets(DigitalOcean):
    """A droplet has its public and its anchor address on eth0, and its private address on eth1.

    A new droplet gets the lowest free addresses, and a new host key.
    """

    def __init__(self, network: SshHosts, vpc_range: str, firewall: Firewall) -> None:
        super().__init__(network.folder)
        self.network, self.vpc, self._firewall = network, ipaddress.ip_network(vpc_range), firewall
        self.vpc_name = f"{network.name}-vpc"
        self.threads = ThreadPoolExecutor()
        self._boots: dict[str, Future[SshHost]] = {}

    def host(self, machine: Machine) -> SshHost:
        """Waits until the droplet has begun to run its user data."""
        return self._boots[machine.id].result(WITHIN_S)

    def outputs(self) -> str:
        """The end of each droplet's output, for a failure's message."""
        hosts = map(self.host, list(self.machines.values()))
        return "\n".join(f"--- {host.name}\n{host.call(f'tail {OUTPUT}').stdout}" for host in hosts)

    def add(self, machine: Machine, id: str = "") -> Machine:
        if machine.more.get("vpc_uuid") != VPC_ID:
            raise ApiError(422, "unprocessable_entity", "this account has no such VPC")
        taken = {one.private_ip for one in self.machines.values()}
        number = next(n for n in itertools.count(FIRST_ADDRESS) if str(self.vpc[n]) not in taken)
        super().add(machine, id)
        machine.public_ip, machine.private_ip = f"{self.network.subnet}.{number}", str(self.vpc[number])
        self._boots[machine.id] = self.threads.submit(self._boot, machine, f"10.19.0.{number}/16")
        return machine

    def delete(self, id: str) -> None:
        self.host(self.machine(id)).remove()
        super().delete(id)

    def _boot(self, machine: Machine, anchor: str) -> SshHost:
        engine, host = self.network.engine, self.network.boot(machine.name, machine.public_ip, machine.key)
        engine.docker("network", "connect", f"--ip={machine.private_ip}", self.vpc_name, host.container)
        if self._firewall.tag in machine.tags:
            pid = engine.docker("inspect", "--format={{.State.Pid}}", host.container)
            engine.inside("nsenter", "--net", f"--target={pid}", "sh", "-ec", "\n".join(self._firewall.commands()))
        host.run(f"ip address add {anchor} dev eth0")
        script = self.folder / f"{machine.id}.user-data"
        script.touch(0o700)
        script.write_text(machine.user_data)
        engine.docker("cp", str(script), f"{host.container}:/root/user-data")
        engine.docker(
            "exec", "--detach", host.container, "sh", "-c", f"cd /; env -u HOME /root/user-data >{OUTPUT} 2>&1"
        )
        return host

    def answer(self, listener: Listener) -> None:
        """Serve the program's requests, until a client sends None."""
        while True:
            with contextlib.suppress(EOFError, ConnectionError), listener.accept() as connection:
                if (request := connection.recv()) is None:
                    return
                connection.send(self._send(request))


@contextlib.contextmanager
def droplets(network: SshHosts, vpc_range: str, firewall: Firewall) -> Iterator[Droplets]:
    """An account without droplets, and its plugin in the home of the network's user."""
    cloud, api = Droplets(network, vpc_range, firewall), str(network.folder / "api.sock")
    network.image()
    with contextlib.ExitStack() as stack:
        network.engine.docker("network", "create", "--internal", f"--subnet={vpc_range}", cloud.vpc_name)
        stack.callback(network.engine.docker, "network", "rm", cloud.vpc_name)
        stack.callback(lambda: [cloud.delete(id) for id in list(cloud.machines)])
        stack.enter_context(cloud.threads)
        server = threading.Thread(target=cloud.answer, args=[stack.enter_context(Listener(api, backlog=16))])
        server.start()
        stack.callback(server.join)
        stack.callback(lambda: Client(api).send(None))
        environ = {name: value for name, value in os.environ.items() if not name.startswith(("SKEP_", "INFRAKIT_"))}
        command = [*network.enter, sys.executable, "-m", __name__, api]
        plugin = stack.enter_context(
            subprocess.Popen(command, cwd=ROOT, env=environ | {"SKEP_CLOUD_DIGITALOCEAN_KEY": SECRET})
        )
        stack.callback(plugin.terminate)
        socket = network.home / ".infrakit" / "plugins" / "instance-cloud"
        eventually(lambda: (plugin.poll(), socket.exists()), (None, True))
        yield cloud


def _run_plugin(api: str) -> None:
    def send(_: requests.Session, request: requests.PreparedRequest, **__: Any) -> Any:
        request.hooks = {}
        with Client(api) as connection:
            connection.send(request)
            return connection.recv()

    with patch.object(requests.Session, "send", send):
        instance_cloud.main([])


if __name__ == "__main__":
    _run_plugin(sys.argv[1])
