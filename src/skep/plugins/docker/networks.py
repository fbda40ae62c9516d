"""Allocates subnets and addresses for `docker` machines, and manages their networks."""

import asyncio
import hashlib
import ipaddress
from collections.abc import Callable, Collection, Iterable, Sequence
from dataclasses import dataclass
from ipaddress import IPv4Address, IPv4Network

from skep.model.docker.engine import Network
from skep.model.errors import ConflictError, Fault, RejectedError
from skep.model.json import JsonObject
from skep.plugins.docker.machine import CONTROLLER_LABEL, WantedNetwork, machine_of
from skep.ports import Engine

DEFAULT_SUBNETS = tuple(IPv4Network((0x0AD50000 + index * 256, 24)) for index in range(256))
"""Default subnets, from 10.213.0.0/24 up. Swarm takes its overlay subnets from the start of 10.0.0.0/8."""

ROUTES_FILE = "/proc/net/route"


@dataclass(frozen=True, slots=True)
class Route:
    """A route of the host, which a new subnet must not overlap."""

    interface: str
    subnet: IPv4Network


def read_routes(text: str) -> list[Route]:
    """Parse /proc/net/route, which uses little-endian hexadecimal. Skip the default route."""
    rows = (line.split() for line in text.splitlines()[1:])
    routes = [Route(row[0], _network(row[1], row[7])) for row in rows if len(row) >= 8]
    return [route for route in routes if route.subnet.prefixlen > 0]


def _network(destination: str, mask: str) -> IPv4Network:
    address = IPv4Address(int.from_bytes(bytes.fromhex(destination), "little"))
    return IPv4Network((address, int(mask, 16).bit_count()), strict=False)


def overlap(subnet: IPv4Network, name: str, networks: Sequence[Network], routes: Iterable[Route]) -> str:
    """Describe the network or route that `subnet` overlaps, or return "". The network `name` may already have it."""
    for network in networks:
        for other in subnets_of(network):
            if other.overlaps(subnet) and not (network.name == name and other == subnet):
                return f"overlaps {other} of the docker network {network.name!r}"
    bridges = {f"br-{network.id[:12]}" for network in networks} | {"docker0"}
    for route in routes:
        if route.interface not in bridges and route.subnet.overlaps(subnet):
            return f"overlaps the route to {route.subnet} through {route.interface}"
    return ""


def subnets_of(network: Network) -> list[IPv4Network]:
    """A network's IPv4 subnets."""
    parsed = (ipaddress.ip_network(text, strict=False) for text in network.subnets)
    return [subnet for subnet in parsed if isinstance(subnet, IPv4Network)]


def free_subnet(name: str, networks: Sequence[Network], routes: Sequence[Route]) -> IPv4Network:
    """Return the first unused default subnet."""
    for subnet in DEFAULT_SUBNETS:
        if not overlap(subnet, name, networks, routes):
            return subnet
    raise RejectedError(f"no subnet is free for the network {name!r}: set Network.Subnet")


def network_body(name: str, subnet: IPv4Network, controller: str) -> JsonObject:
    """Build the create request. The engine allocates from the subnet's lower half, and skep from the upper half."""
    lower = next(subnet.subnets(prefixlen_diff=1))
    return {
        "Name": name,
        "Driver": "bridge",
        "Labels": {CONTROLLER_LABEL: controller},
        "IPAM": {"Driver": "default", "Config": [{"Subnet": str(subnet), "IPRange": str(lower)}]},
    }


def as_address(text: str | None) -> IPv4Address | None:
    """Parse a logical ID as an IPv4 address, or return None."""
    try:
        return IPv4Address(text or "")
    except ValueError:
        return None


def check_address(address: IPv4Address, subnet: IPv4Network) -> None:
    """Raise RejectedError if a machine in this subnet cannot use the address."""
    if why := misplaced(address, subnet):
        raise RejectedError(f"the logical ID {address} {why}")


def misplaced(address: IPv4Address, subnet: IPv4Network) -> str:
    """Return why a machine in this subnet cannot use the address, or ""."""
    if address not in subnet:
        return f"is not in the network's subnet {subnet}"
    if address in (subnet.network_address, subnet.broadcast_address, subnet.network_address + 1):
        return f"is the network, gateway or broadcast address of {subnet}"
    return ""


def choose_address(name: str, subnet: IPv4Network, taken: Collection[str]) -> str:
    """Hash the machine's name to an address in the upper half. If it is taken, use the next free one."""
    first = int(subnet.network_address) + subnet.num_addresses // 2
    count = subnet.num_addresses // 2 - 1  # without the broadcast address
    start = int.from_bytes(hashlib.sha256(name.encode()).digest()[:8], "big") % count
    candidates = (str(IPv4Address(first + (start + step) % count)) for step in range(count))
    for candidate in candidates:
        if candidate not in taken:
            return candidate
    raise RejectedError(f"no address is left in the upper half of {subnet}: give the network a larger Subnet")


class Networks:
    """Creates networks on the host's engine, and removes each with its last machine.

    Hold `lock` from checking a network until the machine's volume records its use.
    """

    def __init__(self, engine: Engine, controller: str, routes: Callable[[], Sequence[Route]]) -> None:
        self._engine = engine
        self._controller = controller
        self._routes = routes
        self.lock = asyncio.Lock()

    async def faults(self, wanted: WantedNetwork) -> list[Fault]:
        """Return the subnet's conflicts with existing networks and routes."""
        if wanted.subnet is None:
            return []
        networks = await self._engine.networks()
        known = [subnet for item in networks if item.name == wanted.name for subnet in subnets_of(item)]
        if known and wanted.subnet not in known:
            message = (
                f"the docker network {wanted.name!r} has the subnet {known[0]}: use that subnet or another network"
            )
            return [Fault(message, "Network.Subnet")]
        taken = overlap(wanted.subnet, wanted.name, networks, self._routes())
        return [Fault(f"{wanted.subnet} {taken}: choose another", "Network.Subnet")] if taken else []

    async def misplaced(self, wanted: WantedNetwork, logical_ids: Sequence[str]) -> list[Fault]:
        """Check logical IDs that are addresses. All pass while the subnet is unknown: another group may set it."""
        subnet = wanted.subnet or await self._known_subnet(wanted.name)
        if subnet is None:
            return []
        faults = []
        for index, logical_id in enumerate(logical_ids):
            address = as_address(logical_id)
            if address is None:
                continue
            if why := misplaced(address, subnet):
                faults.append(Fault(f"{address} {why}", f"Allocation.LogicalIDs[{index}]"))
        return faults

    async def _known_subnet(self, name: str) -> IPv4Network | None:
        subnets = [subnet for item in await self._engine.networks() if item.name == name for subnet in subnets_of(item)]
        return subnets[0] if subnets else None

    async def ensure(self, wanted: WantedNetwork) -> IPv4Network:
        """Create the network if needed, and return its subnet. Raise RejectedError on a subnet conflict."""
        networks = await self._engine.networks()
        if existing := [network for network in networks if network.name == wanted.name]:
            return _usable(existing[0], wanted)
        subnet = wanted.subnet or free_subnet(wanted.name, networks, self._routes())
        if taken := overlap(subnet, wanted.name, networks, self._routes()):
            raise RejectedError(f"the subnet {subnet} of the network {wanted.name!r} {taken}: choose another")
        try:
            await self._engine.create_network(network_body(wanted.name, subnet, self._controller))
        except ConflictError:
            return await self.ensure(wanted)  # created concurrently
        return subnet

    async def address(self, network: str, subnet: IPv4Network, machine: str, tried: set[str]) -> str:
        """Return a free address outside `tried`, for a machine without a fixed address."""
        return choose_address(machine, subnet, tried | await self._taken(network, machine))

    async def _taken(self, network: str, machine: str) -> set[str]:
        """Return the addresses in use or reserved by stopped machines."""
        attached = {
            address for item in await self._engine.networks() if item.name == network for address in item.addresses
        }
        records = [machine_of(volume.labels) for volume in await self._engine.volumes({CONTROLLER_LABEL: ""})]
        reserved = {item.address for item in records if item and item.network == network and item.name != machine}
        return attached | reserved

    async def remove_unused(self, name: str, but_for: str) -> None:
        """Remove this controller's network if no machine other than `but_for` uses it."""
        records = [
            machine_of(volume.labels) for volume in await self._engine.volumes({CONTROLLER_LABEL: self._controller})
        ]
        if any(machine and machine.network == name and machine.name != but_for for machine in records):
            return
        for network in await self._engine.networks():
            if network.name == name and network.labels.get(CONTROLLER_LABEL) == self._controller:
                await self._remove(network)

    async def remove_all(self) -> list[str]:
        """Remove this controller's unused networks, and return their names."""
        ours = [item for item in await self._engine.networks() if item.labels.get(CONTROLLER_LABEL) == self._controller]
        return [network.name for network in ours if await self._remove(network)]

    async def _remove(self, network: Network) -> bool:
        """Remove a network. Return False if a foreign container still uses it."""
        try:
            await self._engine.remove_network(network.id)
        except ConflictError:
            return False
        return True


def clash(one: WantedNetwork, other: WantedNetwork) -> str:
    """Return why the two networks conflict, or ""."""
    if one.subnet is None or other.subnet is None:
        return ""
    if one.name == other.name:
        message = f"the network {one.name} can't have the subnets {one.subnet} and {other.subnet}"
        return message if one.subnet != other.subnet else ""
    message = f"the subnet {one.subnet} of the network {one.name} overlaps {other.subnet} of the network {other.name}"
    return message if one.subnet.overlaps(other.subnet) else ""


def _usable(network: Network, wanted: WantedNetwork) -> IPv4Network:
    """Return an existing network's subnet. Raise RejectedError if it differs from the spec."""
    subnets = subnets_of(network)
    if not subnets:
        raise RejectedError(f"the network {network.name!r} has no IPv4 subnet: machines need fixed addresses")
    if wanted.subnet is not None and wanted.subnet not in subnets:
        raise RejectedError(
            f"the network {network.name!r} already exists with the subnet {subnets[0]}, not {wanted.subnet}: "
            "use the existing subnet or another network"
        )
    return subnets[0]
