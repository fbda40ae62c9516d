"""SSH hosts that can reboot, their Swarm as their own engines show it, and an observer that follows them."""

import threading
from collections import Counter
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

from skep.model.restic.restic import HELPER_IMAGE
from tests.e2e.hosts.test_own_hosts import groups
from tests.e2e.machine import ask
from tests.e2e.skep import Skep
from tests.engines.host_systems import WITH_DOCKER
from tests.engines.ssh_hosts import SshHost, SshHosts

CLUSTER = "prod"
SOCKETS = "hosts"
"""The folder in skep's state directory that has a link to each engine's socket."""
LOOK_S = 0.3


@dataclass
class Sightings:
    """`away`: each set of hosts that were out of the Swarm at once. `least`: the fewest running tasks of a service."""

    away: set[frozenset[str]] = field(default_factory=set)
    least: dict[str, int] = field(default_factory=dict)


@dataclass(frozen=True)
class Fleet:
    skep: Skep
    managers: list[SshHost]
    workers: list[SshHost]

    @property
    def hosts(self) -> list[SshHost]:
        return [*self.managers, *self.workers]

    @property
    def groups(self) -> str:
        return groups(self.managers, self.workers).replace("ID: managers", f"ID: {CLUSTER}")

    def socket(self, host: SshHost) -> Path:
        """The link leads through the host's first process, so it is renewed after a reboot."""
        link = self.skep.state / SOCKETS / host.name / "e.sock"
        if not link.exists():
            pid = self.skep.engine.docker("inspect", "--format={{.State.Pid}}", host.container)
            link.parent.mkdir(parents=True, exist_ok=True)
            (new := link.with_name(f"new-{threading.get_ident()}")).symlink_to(f"/proc/{pid}/root/run/docker.sock")
            new.replace(link)
        return link

    def ask(self, url: str, filters: dict[str, list[str]] | None = None) -> Any:
        """The first answer of a manager, or None."""
        answers = (ask(self.socket(host), url, filters) for host in self.managers)
        return next((answer for answer in answers if answer is not None), None)

    def nodes(self) -> dict[str, str]:
        """`ready active` and the like, by host."""
        return {
            _name(one): f"{one['Status']['State']} {one['Spec']['Availability']}" for one in self.ask("/nodes") or ()
        }

    def all_well(self, **others: str) -> dict[str, str]:
        """The expected result of `nodes`."""
        return {host.name: "ready active" for host in self.hosts} | others

    def leader(self) -> str:
        return next(_name(one) for one in self.ask("/nodes") if one.get("ManagerStatus", {}).get("Leader"))

    def replicas(self, service: str) -> Counter[str]:
        """The number of running tasks on each host."""
        names = {one["ID"]: _name(one) for one in self.ask("/nodes")}
        return Counter(names[task["NodeID"]] for task in self.ask("/tasks", {"service": [service]}) if _runs(task))

    @contextmanager
    def watched(self, *services: str) -> Iterator[Sightings]:
        seen, over = Sightings(), threading.Event()

        def watch() -> None:
            while not over.wait(LOOK_S):
                seen.away.add(frozenset(host.name for host in self.hosts if not self._is_in_swarm(host)))
                for service in services:
                    if (tasks := self.ask("/tasks", {"service": [service]})) is not None:
                        running = sum(map(_runs, tasks))
                        seen.least[service] = min(running, seen.least.get(service, running))

        thread = threading.Thread(target=watch, name="fleet")
        thread.start()
        try:
            yield seen
        finally:
            over.set()
            thread.join()

    def _is_in_swarm(self, host: SshHost) -> bool:
        info = ask(self.socket(host), "/info")
        return info is not None and info["Swarm"]["LocalNodeState"] == "active"


def _name(node: dict[str, Any]) -> str:
    return str(node["Description"]["Hostname"])


def _runs(task: dict[str, Any]) -> bool:
    return bool(task["Status"]["State"] == "running")


def form(network: SshHosts, skep: Skep, managers: int, workers: int) -> Fleet:
    """Boot hosts, and have skep join them. The examples' image stands in for that of skep's helpers."""
    network.engine.docker("tag", "skep/web:1", HELPER_IMAGE)
    network.hub.publish(HELPER_IMAGE)
    network.engine.docker("rmi", HELPER_IMAGE)
    hosts = network.create(managers + workers, WITH_DOCKER)
    fleet = Fleet(skep, hosts[:managers], hosts[managers:])
    for host in hosts:
        host.return_after_reboots()
        fleet.socket(host)
    skep.apply(fleet.groups)
    return fleet
