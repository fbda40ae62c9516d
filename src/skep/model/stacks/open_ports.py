"""The ports that services publish on a Swarm, as plans and `skep doctor` list them."""

from collections.abc import Iterable, Iterator
from itertools import groupby
from typing import NamedTuple

from skep.model.json import Json, JsonObject, list_at, number_at, value_at

PROXY_PORTS = (80, 443)
"""The TCP ports on which a site's proxy answers."""


class OpenPort(NamedTuple):
    """A published port of a service. `number` is 0 if the Swarm chooses it."""

    service: str
    protocol: str
    number: int


def open_ports(body: JsonObject) -> Iterator[OpenPort]:
    """The ports that a service spec publishes."""
    closed = shadowed_ports(body)
    ports = (_open_port(body, port) for port in list_at(body, "EndpointSpec", "Ports"))
    return (port for port in ports if port not in closed)


def shadowed_ports(body: JsonObject) -> set[OpenPort]:
    """The ports that stay closed, because Docker publishes only the last `mode: host` port of each target."""
    by_target: dict[tuple[int, str], list[OpenPort]] = {}
    for entry in filter(_is_on_host, list_at(body, "EndpointSpec", "Ports")):
        port = _open_port(body, entry)
        by_target.setdefault((number_at(entry, "TargetPort"), port.protocol), []).append(port)
    published = {*mesh_ports(body), *(ports[-1] for ports in by_target.values())}
    return {port for ports in by_target.values() for port in ports} - published


def mesh_ports(body: JsonObject) -> Iterator[OpenPort]:
    """The ports that a service spec publishes through the routing mesh, which hides the visitors' addresses."""
    ports = list_at(body, "EndpointSpec", "Ports")
    return (_open_port(body, port) for port in ports if not _is_on_host(port))


def _is_on_host(port: Json) -> bool:
    return str(value_at(port, "PublishMode")).lower() == "host"


def _open_port(body: JsonObject, port: Json) -> OpenPort:
    protocol = str(value_at(port, "Protocol") or "tcp").lower()
    return OpenPort(str(body.get("Name")), protocol, number_at(port, "PublishedPort"))


def forward_advice(stack: str, service: str, port: int | str) -> str:
    """The sentence that names the way to a port of a container without publishing it."""
    return f"To connect from your computer, run `skep forward {stack} {service} {port}`"


def ports_text(ports: Iterable[OpenPort]) -> str:
    """All ports by service, such as `25, 9000-9010/udp of mail; 222 of git`."""
    by_service = groupby(sorted(set(ports)), key=lambda port: port.service)
    return "; ".join(f"{', '.join(map(_range_text, _ranges(own)))} of {service}" for service, own in by_service)


def _ranges(ports: Iterable[OpenPort]) -> list[list[OpenPort]]:
    """Split sorted ports into runs of consecutive numbers."""
    ranges: list[list[OpenPort]] = []
    for port in ports:
        if ranges and port.number > 1 and ranges[-1][-1] == port._replace(number=port.number - 1):
            ranges[-1].append(port)
        else:
            ranges.append([port])
    return ranges


def _range_text(ports: list[OpenPort]) -> str:
    first = ports[0]
    if not first.number:
        return f"a random {first.protocol.upper()} port"
    numbers = f"{first.number}-{ports[-1].number}" if len(ports) > 1 else str(first.number)
    return numbers if first.protocol == "tcp" else f"{numbers}/{first.protocol}"
