"""Says which ports a stack opens on a Swarm, and what to do about ports that the site's proxy has."""

from collections.abc import Iterable

from skep.model.databases.database_images import is_data_store
from skep.model.domains.domains import LOST_ROUTES, PROXY_NETWORK
from skep.model.json import list_at, number_at
from skep.model.remarks import Remark
from skep.model.spec import StackSpec
from skep.model.stack import StackOrigin, StackService
from skep.model.stacks.open_ports import (
    PROXY_PORTS,
    OpenPort,
    forward_advice,
    mesh_ports,
    open_ports,
    ports_text,
    shadowed_ports,
)
from skep.planner.render.service_spec import image_of
from skep.planner.stacks.objects import declared

OPEN = "open to everybody who can reach the hosts"
OPEN_DATABASE = "a database is open to everybody, even behind ufw"
CLOSING_ADVICE = "the entry from `ports`, since other services need no published port"


def port_remarks(stack: StackSpec) -> list[Remark]:
    """A note on a stack's published ports, and warnings for open databases and for ports that stay closed.

    Each open port is named once.
    """
    services = stack.contents.services
    others = [service for service in services if not _is_database(service)]
    expected = proxy_ports([stack])
    published = (port for service in others for port in open_ports(service.body))
    listed = {port for port in published if (port.service, f"{port.number}/{port.protocol}") not in expected}
    in_mesh = {port for service in others for port in mesh_ports(service.body)}
    remarks = [Remark(_open_text(listed | in_mesh, in_mesh))] if listed or in_mesh else []
    if ports := [port for service in services for port in shadowed_ports(service.body)]:
        remarks.append(Remark.warning(_shadowed_text(ports)))
    databases = (service for service in services if _is_database(service) and any(open_ports(service.body)))
    return [*remarks, *(_database_warning(stack.name, service) for service in databases)]


def _open_text(ports: set[OpenPort], in_mesh: set[OpenPort]) -> str:
    text = f"ports {OPEN}: {ports_text(ports)}"
    if not in_mesh:
        return text
    start = "Every" if in_mesh == ports else "Unless a port has `mode: host`, every"
    return (
        f"{text}. {start} visitor seems to have a private address, and IPv6 may hang. "
        "For an allow-list or a mail server, give the port `mode: host`"
    )


def _shadowed_text(ports: Iterable[OpenPort]) -> str:
    return (
        "give each port its own `target`, or use `mode: ingress`. Docker publishes only one `mode: host` port for "
        f"each `target`, so these ports stay closed: {ports_text(ports)}"
    )


def _database_warning(stack: str, service: StackService) -> Remark:
    target = number_at(list_at(service.body, "EndpointSpec", "Ports")[0], "TargetPort")
    ports = ports_text(open_ports(service.body))
    advice = forward_advice(stack, service.name, target)
    return Remark.warning(f"remove {CLOSING_ADVICE}. Otherwise {OPEN_DATABASE}: {ports}. {advice}")


def _is_database(service: StackService) -> bool:
    return service.options.is_dumped or is_data_store(image_of(service.body))


def proxy_ports(stacks: Iterable[StackSpec]) -> set[tuple[str, str]]:
    """The web ports of the stack that defines the proxy's network, such as `80/tcp`, each after its service's name."""
    proxies = (stack for stack in stacks if ("network", PROXY_NETWORK) in declared(stack.contents))
    names = (str(service.body["Name"]) for stack in proxies for service in stack.contents.services)
    return {(name, f"{number}/tcp") for name in names for number in PROXY_PORTS}


def proxy_clash_text(origin: StackOrigin, stack: StackSpec, proxy: str) -> str:
    """The error for a service that publishes a web port of the site's proxy."""
    taken = f"ports 80 and 443 belong to the site's proxy, {proxy}"
    if origin.options.domains:
        return f"{taken}. Remove them from `ports`: the domain does not need them"
    is_left_out = origin.options.compose and stack.contents.defaults.closes_needless_ports
    return (
        f"{taken}. If {origin.service} is the project's own proxy, add `profiles: [off]` to it, and give the "
        f"application `x-skep: {{domain: NAME, port: PORT}}`. {LOST_ROUTES}. "
        f"If {origin.service} is the application, give it the domain"
        + ("" if is_left_out else ", in place of these ports")
    )
