"""Reads a service's `ports` and builds its endpoint spec."""

import ipaddress
import re

from skep.model.json import JsonObject
from skep.specs.compose import scalars
from skep.specs.compose.bodies import omit_empty, renamed
from skep.specs.compose.report import VALUES, Place, Report
from skep.specs.compose.shapes import Context, Section, choice, either, list_of, needless, record, scalar, text
from skep.specs.compose.yaml_tree import Node

PROTOCOLS = ("tcp", "udp", "sctp")
STABLE_SORT_MAX = 12
"""Go's sort, which Docker uses, keeps equal entries in order only in a list this short, or in a sorted one."""

_RANGE = re.compile(r"([0-9]{1,9})(?:-([0-9]{1,9}))?")
_FIELDS = {"protocol": "Protocol", "target": "TargetPort", "published": "PublishedPort", "mode": "PublishMode"}


def read_ports(node: Node, place: Place, context: Context) -> list[Section]:
    """One section for each port, with ranges expanded."""
    entries = list_of(either(_short, _long))(node, place, context)
    seen = set()
    items = node.value if isinstance(node.value, list) else []
    for index, item in enumerate(items):
        if isinstance(item.value, str) and not item.invalid:
            spelling = (item.value, item.plain and item.value.isdigit())  # Docker tells 80 from "80"
            if spelling in seen and not context.report.as_compose:
                context.report.error(place.child(index, item.line), "duplicate port; remove it")
            seen.add(spelling)
    ports = [port for entry in entries for port in entry]
    return list({repr(port): port for port in ports}.values()) if context.report.as_compose else ports


def endpoint_spec(service: Section, report: Report) -> JsonObject:
    """The `EndpointSpec` of a service."""
    written = service.get("ports", [])
    ports = sorted(written, key=lambda port: port["published"])
    has_ties = len({port["published"] for port in ports}) < len(ports)
    if len(ports) > STABLE_SORT_MAX and ports != written and has_ties:
        report.differs(
            service.at("ports"),
            "entries with the same published port keep their order",
            "may swap them unless you list the ports in ascending order",
        )
    mode = service.section("deploy").get("endpoint_mode", "").lower()
    return omit_empty(Mode=mode, Ports=[renamed(port, _FIELDS) for port in ports])


def _range(written: str) -> range:
    match = _RANGE.fullmatch(written)
    if match is None:
        raise ValueError("must look like 80, 8080:80, 9000-9010:9000-9010 or 127.0.0.1:53:53/udp")
    ports = range(scalars.port(match[1]), scalars.port(match[2] or match[1]) + 1)
    if not ports:
        raise ValueError("a port range must start with its lowest port")
    return ports


def _published(written: str) -> range:
    return _range(written or "0")


def _host_ip(written: str) -> str:
    """The address to listen on. Empty means all addresses."""
    try:
        address = ipaddress.ip_address(written.strip("[]") or "0.0.0.0")
    except ValueError:
        raise ValueError("the host address must be an IP address such as 127.0.0.1 or [::1]") from None
    return "" if address.is_unspecified else str(address)


def _short(node: Node, place: Place, context: Context) -> list[Section]:
    """Read the short form `[[ADDRESS:]PUBLISHED:]TARGET[/PROTOCOL]`, in which ports may be ranges."""
    address, host_part, container_part = ["", "", *text(node, place, context).rsplit(":", 2)][-3:]
    target_part, _, protocol = container_part.lower().partition("/")
    if protocol and protocol not in PROTOCOLS:
        raise ValueError("the protocol must be tcp, udp or sctp")
    targets = _range(target_part)
    published = _published(host_part)
    context.report.count(VALUES, len(targets) + len(published), place)
    if len(targets) == 1 or not host_part:
        mapped = [(target, port) for target in targets for port in published]
    elif len(targets) == len(published):
        mapped = list(zip(targets, published, strict=True))
    else:
        raise ValueError("both port ranges must have the same length")
    mapped.sort(key=lambda pair: str(pair[0]))  # Docker sorts them as text
    shared = {"protocol": protocol or "tcp", "mode": "ingress", "host_ip": _host_ip(address)}
    return [Section(place, target=target, published=port, **shared) for target, port in mapped]


_LONG = record(
    {
        "target": scalar(scalars.port),
        "published": scalar(_published),
        "protocol": choice(*PROTOCOLS, checked_by_engine=True),
        "mode": choice("ingress", "host", checked_by_engine=True),
        "host_ip": scalar(_host_ip),
        "name": needless("it only documents the port"),
        "app_protocol": needless("it only documents the port"),
    }
)


def _long(node: Node, place: Place, context: Context) -> list[Section]:
    """Read the long form of a port, with one section for each published port of a range."""
    port = _LONG(node, place, context)
    if "target" not in port.places:
        context.report.warn(place, "has no target, so it reaches no port of the container")
    published = port.pop("published", [0])
    context.report.count(VALUES, 2 * len(published), place)
    ports = [Section(place, published=number, **port) for number in published]
    for entry in ports:
        entry.places = port.places  # they tell a written `mode` from that of the short form
    return ports
