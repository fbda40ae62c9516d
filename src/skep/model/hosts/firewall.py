"""The firewall: one nftables table on each host, which closes the cluster's own ports to all but its members."""

from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field
from ipaddress import IPv4Network, IPv6Network, collapse_addresses, ip_network
from typing import Final

MANAGER_PORT: Final = 2377
DATA_PORT: Final = 4789
PEER_PORT: Final = 7538
"""The port on which skep's servers call each other. No client uses it."""
GOSSIP_PORT: Final = 7946

TCP_PORTS: Final = frozenset({MANAGER_PORT, PEER_PORT, GOSSIP_PORT})

FIREWALL_UNIT: Final = "/etc/systemd/system/skep-firewall.service"

LASTING_RULES_ADVICE = 'see "Keep iptables rules after a reboot" in docs/hosts.md'


def iptables_command(ip_version: int) -> str:
    """The command that changes the rules of IPv4 or IPv6."""
    return "iptables" if ip_version == 4 else "ip6tables"


@dataclass(frozen=True, slots=True)
class FirewallOptions:
    """The settings `firewall` and `firewall_allow`.

    `is_on` is None in a folder that has neither, although skep creates machines whose addresses it cannot foresee.
    Only an emergency is installed like that, with the firewall off.
    """

    is_on: bool | None = None
    allowed: tuple[str, ...] = ()


@dataclass(frozen=True, slots=True)
class FirewallTable:
    """A table that drops packets to its ports, unless they come from its `sources`. Hosts store these fields.

    sources: subnets, as `merged` returns them.
    senders: the addresses from which each host sends, so that they are still known while that host is off.
    data_paths: the hosts' separate data-path addresses. A host counts them among its peers, which saves a second look.
    """

    sources: tuple[str, ...]
    tcp_ports: tuple[int, ...] = ()
    udp_ports: tuple[int, ...] = ()
    senders: Mapping[str, tuple[str, ...]] = field(default_factory=dict, compare=False)
    data_paths: tuple[str, ...] = field(default=(), compare=False)

    @property
    def ports_text(self) -> str:
        return ", ".join(map(str, sorted({*self.tcp_ports, *self.udp_ports})))

    def lacking(self, sources: Iterable[str]) -> list[str]:
        """The addresses and subnets that the table does not admit."""
        return [source for source in sources if merged((*self.sources, source)) != self.sources]


@dataclass(frozen=True, slots=True)
class HostFirewall:
    """The firewall of one host.

    live: the table in the kernel. It has no ports if its rules were edited.
    saved: the table that an install has last kept.
    loads_at_boot: the saved table's file and its unit are unedited, and the unit is enabled.
    has_files: the file or the unit exists, in any state.
    """

    live: FirewallTable | None = None
    saved: FirewallTable | None = None
    loads_at_boot: bool = False
    has_files: bool = False

    @property
    def exists(self) -> bool:
        return self.has_files or self.live is not None

    def keeps(self, table: FirewallTable) -> bool:
        """Whether the host has this table now, and after its next boot."""
        return self.live == self.saved == table and self.loads_at_boot


@dataclass(frozen=True, slots=True)
class SwarmTraffic:
    """The addresses and ports of a Swarm's own traffic, as one host knows them.

    senders: its Swarm and data-path addresses, and its source address towards each peer.
    nodes: the addresses of all nodes. Only a manager with a quorum knows them, and the overlays' `data_port`.
    data_path: its separate address for the overlays, if it has one.
    """

    senders: tuple[str, ...] = ()
    nodes: tuple[str, ...] = ()
    manager_ports: frozenset[int] = frozenset()
    data_port: int | None = None
    data_path: str = ""


def merged(sources: Iterable[str]) -> tuple[str, ...]:
    """The fewest subnets that have exactly these addresses and subnets. nft merges neighbours too."""
    subnets = [ip_network(source) for source in sources]
    ipv4 = collapse_addresses(subnet for subnet in subnets if isinstance(subnet, IPv4Network))
    ipv6 = collapse_addresses(subnet for subnet in subnets if isinstance(subnet, IPv6Network))
    return tuple(map(str, (*ipv4, *ipv6)))
