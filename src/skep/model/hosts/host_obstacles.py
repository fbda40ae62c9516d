"""The things on a host that would keep it out of a Swarm, or keep a service off it: Docker's settings, and ports."""

from collections.abc import Collection, Iterator
from dataclasses import dataclass


@dataclass(frozen=True, slots=True, order=True)
class HostPort:
    """A port of a host. The number is 0 in a protocol without ports."""

    number: int
    protocol: str = "tcp"

    def __str__(self) -> str:
        return f"{self.number}/{self.protocol}" if self.number else self.protocol.upper()


@dataclass(frozen=True, slots=True)
class Listener:
    """The holder of a port. `name` is that of a container or a program, or empty for the kernel.

    service: the Swarm service to which the container belongs, or "".
    """

    port: HostPort
    name: str
    is_container: bool = False
    service: str = ""
    is_loopback: bool = False


@dataclass(frozen=True, slots=True)
class HostObstacles:
    """The settings of a host's Docker that a Swarm refuses, and its listeners, except Docker's own.

    ipv4_rules, ipv6_rules: the output of `iptables-save` and `ip6tables-save`.
    other_firewall: the name of an active firewall whose rules those do not show, or "".
    offered_engine: the version of the distribution's Docker. Empty if the host has Docker, or apt offers none.
    """

    settings: tuple[str, ...] = ()
    listeners: tuple[Listener, ...] = ()
    ipv4_rules: str = ""
    ipv6_rules: str = ""
    other_firewall: str = ""
    offered_engine: str = ""


def setting_faults(settings: Collection[str]) -> Iterator[str]:
    """The reason why a host with these refused settings cannot join a Swarm, if it has any."""
    if settings:
        yield (
            f"Docker refuses to join a Swarm with {' and '.join(settings)}. Remove that from /etc/docker/daemon.json "
            "or from dockerd's flags, and restart Docker if it runs. Its containers may stop"
        )
