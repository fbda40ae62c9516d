"""Leaves out the ports of a Compose file that were not meant for the internet, and notes those that are.

A Swarm opens a port on every address of every host, and a firewall such as ufw does not close it.
"""

from dataclasses import replace
from ipaddress import ip_address

from skep.model.databases.database_images import is_data_store
from skep.model.domains.domains import PROXY_NETWORK
from skep.model.stack import StackService
from skep.model.stacks.open_ports import PROXY_PORTS, OpenPort, forward_advice, ports_text
from skep.model.stacks.private_ports import private_ports
from skep.specs.compose.bodies import Namespace, is_external
from skep.specs.compose.shapes import EXTENSION, Section
from skep.specs.stack_service import workload_of

_OTHER_ADDRESS = (
    "a Swarm cannot keep a port to one address, and would open it on every address of every node. "
    "Remove the entry, or remove the address if everybody may reach the port"
)


def leave_out_ports(namespace: Namespace) -> None:
    """Remove those ports from the project in place, and note the ones that no domain replaces."""
    report = namespace.report
    closes_needless = _closes_needless(namespace)
    left_out: dict[OpenPort, Section] = {}
    for name, service in namespace.project.section("services").items():
        kept = []
        for port in service.get("ports", ()):
            if closes_needless and _is_needless(port, service) and _is_routed(port, service):
                continue
            if _is_on_loopback(port) or (closes_needless and _is_needless(port, service)):
                left_out[OpenPort(name, _protocol(port), port["published"] or port.get("target", 0))] = port
            elif port.get("host_ip"):
                report.error(port.place, _OTHER_ADDRESS)
            else:
                kept.append(port)
        if "ports" in service:
            service["ports"] = kept
    if left_out:
        _note(left_out, namespace)


def with_public_ports(service: StackService, written: Section, namespace: Namespace) -> StackService:
    """Note the ports that only a written `mode` makes public. Any other would change the stacks of unchanged files."""
    with_mode = {port.get("target") for port in written.get("ports", ()) if "mode" in port.places}
    if not with_mode:
        return service
    on_swarm = workload_of(replace(service, engine_only={}), namespace.stack, "")
    found = private_ports(on_swarm, leaves_out_databases=_closes_needless(namespace))
    public = {one.port.target for one in found} & with_mode
    return replace(service, options=replace(service.options, public_ports=tuple(sorted(public))))


def _closes_needless(namespace: Namespace) -> bool:
    return namespace.report.compose_defaults.closes_needless_ports and not _defines_proxy(namespace)


def _defines_proxy(namespace: Namespace) -> bool:
    networks = namespace.project.section("networks").items()
    return any(namespace.name(key, network) == PROXY_NETWORK and not is_external(network) for key, network in networks)


def _protocol(port: Section) -> str:
    return str(port.get("protocol") or "tcp").lower()


def _is_on_loopback(port: Section) -> bool:
    return bool(port.get("host_ip")) and ip_address(port["host_ip"]).is_loopback


def _is_needless(port: Section, service: Section) -> bool:
    """Whether the port belongs to a database, or the service's domain replaces it. A written `mode` keeps any port."""
    own = service.section(EXTENSION)
    if "mode" in port.places:
        return False
    if _protocol(port) != "tcp":
        return "domain" in own and _is_http3(port, service)
    if _is_database(service):
        return True
    return _is_routed(port, service) or ("domain" in own and port["published"] in PROXY_PORTS)


def _is_routed(port: Section, service: Section) -> bool:
    """Whether the service's domain leads to the same port of the container."""
    own = service.section(EXTENSION)
    return "domain" in own and _protocol(port) == "tcp" and port.get("target") == own.get("port")


def _is_database(service: Section) -> bool:
    return "database" in service.section(EXTENSION) or is_data_store(service.get("image", ""))


def _is_http3(port: Section, service: Section) -> bool:
    """Whether a web port for UDP repeats one for TCP. Alone, it may be that of a VPN."""
    over_tcp = (other["published"] for other in service["ports"] if _protocol(other) == "tcp")
    return port["published"] in PROXY_PORTS and port["published"] in over_tcp


def _note(left_out: dict[OpenPort, Section], namespace: Namespace) -> None:
    """List the ports. The example of a kept one avoids the proxy's ports, which would be refused."""
    first, entry = next(iter(left_out.items()))
    published = "PORT" if first.number in PROXY_PORTS else first.number
    protocol = "" if first.protocol == "tcp" else f", protocol: {first.protocol}"
    example = f"{{target: {entry.get('target', 'PORT')}, published: {published}{protocol}, mode: ingress}}"
    namespace.report.note(
        entry.place,
        f"ports left out, because a Swarm would open them to everybody: {ports_text(left_out)}. "
        f"Other services and an x-skep.domain do not need them. {_way_in(left_out, namespace)}"
        f"To keep one, write it like `{example}`",
    )


def _way_in(left_out: dict[OpenPort, Section], namespace: Namespace) -> str:
    """The sentence with `skep forward` for a database's port, or else one on loopback. Empty if there is neither."""
    services = namespace.project.section("services")
    over_tcp = [port for port in left_out if port.protocol == "tcp"]
    wanted = [port for port in over_tcp if _is_database(services[port.service])]
    wanted += (port for port in over_tcp if _is_on_loopback(left_out[port]))
    if not wanted:
        return ""
    target = left_out[wanted[0]].get("target", "PORT")
    return f"{forward_advice(namespace.stack, wanted[0].service, target)}. "
