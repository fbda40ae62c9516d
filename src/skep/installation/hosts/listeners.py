"""Finds the holder of each port of a host, in the output of `ss` and `docker ps`."""

import re
from collections.abc import Iterator, Mapping
from dataclasses import dataclass

from skep.model.hosts.host_obstacles import HostPort, Listener

_SOCKET = re.compile(
    r'^(?P<protocol>tcp|udp) +\S+ +\d+ +\d+ +(?P<address>\S+):(?P<port>\d+) +\S+(?: +users:\(\("(?P<program>.*?)",'
    r"pid=(?P<pid>\d+))?",
    re.MULTILINE,
)
_PUBLISHED = re.compile(r"(?P<address>\S+):(?P<first>\d+)(?:-(?P<last>\d+))?->[\d-]+/(?P<protocol>\w+)")
_CGROUP = re.compile(r"^/proc/(\d+)/cgroup:(\w+)", re.MULTILINE)

_DOCKER = ("dockerd", "docker-proxy")
"""These programs hold the Swarm's own ports, and those of containers, which `docker ps` names better."""


@dataclass(frozen=True, slots=True)
class _Container:
    """A running container. `ports` is the column of `docker ps`."""

    name: str
    service: str
    ports: str


def read_listeners(sockets: str, cgroups: str, containers: str) -> tuple[Listener, ...]:
    """Combine the outputs of the script `OBSTACLES`. A program in a container on the host's network counts as that."""
    rows = (line.split(";") for line in containers.splitlines())
    by_id = {row[0]: _Container(*row[1:]) for row in rows if len(row) == 4}
    by_pid = {pid: by_id[id] for pid, id in _CGROUP.findall(cgroups) if id in by_id}
    published = (listener for container in by_id.values() for listener in _published(container))
    return tuple(dict.fromkeys((*published, *_programs(sockets, by_pid))))


def _published(container: _Container) -> Iterator[Listener]:
    for found in _PUBLISHED.finditer(container.ports):
        for number in range(int(found["first"]), int(found["last"] or found["first"]) + 1):
            yield _of_container(HostPort(number, found["protocol"]), container, found["address"])


def _programs(sockets: str, by_pid: Mapping[str, _Container]) -> Iterator[Listener]:
    for found in _SOCKET.finditer(sockets):
        port = HostPort(int(found["port"]), found["protocol"])
        if container := by_pid.get(found["pid"]):
            yield _of_container(port, container, found["address"])
        elif found["program"] not in _DOCKER:
            yield Listener(port, found["program"] or "", is_loopback=_is_loopback(found["address"]))


def _of_container(port: HostPort, container: _Container, address: str) -> Listener:
    is_loopback = _is_loopback(address)
    return Listener(port, container.name, is_container=True, service=container.service, is_loopback=is_loopback)


def _is_loopback(address: str) -> bool:
    return address.startswith(("127.", "[::ffff:127.")) or address in ("[::1]", "::1")
