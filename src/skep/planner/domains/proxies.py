"""Finds the proxies through which visitors reach a Swarm's domains.

A proxy service is any lasting service that publishes TCP port 443, whoever deployed it and whatever its image.
A proxy is its running task on one node. It serves the services with which it shares a network.
"""

from dataclasses import dataclass

from skep.model.docker.engine import Service, is_job
from skep.model.domains.domains import ROUTER_HEADER
from skep.model.json import JsonObject, list_at, number_at, object_at
from skep.model.stack import NAMESPACE_LABEL
from skep.model.swarm.nodes import address_of, serves
from skep.planner.domains.certificates import CertificateSource, certificate_sources
from skep.planner.volumes.sites import SwarmData

HTTP_PORT = 80
HTTPS_PORT = 443


@dataclass(frozen=True, slots=True)
class Proxy:
    """The running task of the proxy service `service` on a live node. `node` is that node's name.

    is_in_mesh: its port is in the routing mesh, so every other node passes requests on to it.
    certificate_sources: empty if its settings do not show them.
    stack: the stack of its service, if it has one.
    """

    service: str
    task_id: str
    node_id: str
    node: str
    address: str
    is_in_mesh: bool = False
    certificate_sources: frozenset[CertificateSource] = frozenset()
    stack: str = ""


def is_proxy(service: Service) -> bool:
    """Whether the service publishes the port of HTTPS, in host mode or in the routing mesh."""
    return is_proxy_spec(service.spec)


def is_proxy_spec(spec: JsonObject) -> bool:
    """Like `is_proxy`, for a service that may not exist yet."""
    return not is_job(spec) and bool(_publish_modes(spec))


def proxy_services(swarm: SwarmData, routed: str = "") -> list[Service]:
    """The proxy services, running or not. With `routed`, only those that share a network with that service."""
    target = next((service for service in swarm.services if service.name == routed), None)
    found = filter(is_proxy, swarm.services)
    return [proxy for proxy in found if target is None or not _networks(proxy).isdisjoint(_networks(target))]


def proxies_of(swarm: SwarmData, routed: str = "") -> tuple[Proxy, ...]:
    """The proxies on live nodes, one for each node, sorted by its name. `routed` is as in `proxy_services`.

    `swarm` needs the tasks of the proxy services only.
    """
    found: dict[str, Proxy] = {}
    for service in proxy_services(swarm, routed):
        is_in_mesh = "host" not in _publish_modes(service.spec)
        sources = certificate_sources(service.spec)
        stack = service.labels.get(NAMESPACE_LABEL, "")
        for task in swarm.tasks_of(service):
            node = swarm.node(task.node_id)
            if task.runs and node and serves(node):
                found[node.id] = Proxy(
                    service.name, task.id, node.id, node.name, address_of(node), is_in_mesh, sources, stack
                )
    return tuple(sorted(found.values(), key=lambda proxy: (proxy.node, proxy.node_id)))


def has_domain(service: Service) -> bool:
    """Whether the service has the router of an `x-skep.domain`."""
    return any(label.endswith(ROUTER_HEADER) for label in service.labels)


def proxy_networks(swarm: SwarmData, routed: str) -> set[str]:
    """The IDs of all networks of the proxies that serve the service `routed`."""
    return {network for proxy in proxy_services(swarm, routed) for network in _networks(proxy)}


def _publish_modes(spec: JsonObject) -> set[str]:
    """The modes in which the service publishes the port of HTTPS."""
    ports = map(object_at, list_at(spec, "EndpointSpec", "Ports"))
    return {
        str(port.get("PublishMode") or "ingress")
        for port in ports
        if number_at(port, "PublishedPort") == HTTPS_PORT and (port.get("Protocol") or "tcp") == "tcp"
    }


def _networks(service: Service) -> set[str]:
    """The IDs of the service's networks. Old clients write them beside the task template."""
    attachments = list_at(service.spec, "TaskTemplate", "Networks") or list_at(service.spec, "Networks")
    return {str(object_at(attachment).get("Target")) for attachment in attachments}
