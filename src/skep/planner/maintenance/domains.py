"""Predicts which domains a node's turn takes down, and finds the proxies that do not serve again after it."""

from collections.abc import Collection, Iterator, Sequence

from skep.model.docker.engine import Service
from skep.model.domains.urls import DomainView, UrlState, UrlView
from skep.model.json import list_at
from skep.model.maintenance import DomainOutage, NodeOutage, Route
from skep.model.stack import NAMESPACE_LABEL
from skep.planner.domains.proxies import is_proxy, proxies_of, proxy_services
from skep.planner.explain.object_problems import listing
from skep.planner.maintenance.checks import is_finite_job
from skep.planner.stacks.objects import references
from skep.planner.volumes.sites import SwarmData

# --- Plans


def domain_outages(
    node: str, outages: Sequence[NodeOutage], swarm: SwarmData, urls: Sequence[UrlView]
) -> Iterator[DomainOutage]:
    """Each reason why a domain is down in the turn of the node with this name, which has these `outages`."""
    services = {service.name: service for service in swarm.services if not is_finite_job(service)}
    down = {outage.service: outage for outage in outages if outage.service in services}
    for url in (url for url in urls if url.service in services):
        service = services[url.service]
        needed = [down[name] for name in sorted(down) if _may_need(service, services[name], swarm)]
        for domain in url.domains:
            if own := down.get(service.name):
                yield DomainOutage(domain.name, node, own.service, f"its service {own.service} {_absence(own)}")
            yield from _proxy_outages(domain, service, node, down, swarm)
            for outage in (outage for outage in needed if not outage.is_brief):
                detail = f"it may need {outage.service}, which {_absence(outage)}"
                yield DomainOutage(domain.name, node, outage.service, detail, is_certain=False)


def _proxy_outages(
    domain: DomainView, service: Service, node: str, down: dict[str, NodeOutage], swarm: SwarmData
) -> Iterator[DomainOutage]:
    """The outage for the lack of a proxy, if any. A service with only a `url` may be reached at a port of its own."""
    names = sorted(proxy.name for proxy in proxy_services(swarm, service.name) if proxy is not service)
    is_routed = bool(domain.proxies) or not list_at(service.spec, "EndpointSpec", "Ports")
    if names and all(name in down for name in names):
        detail = f"its only proxy, {names[0]}, {_absence(down[names[0]])}"
        yield DomainOutage(domain.name, node, names[0], detail, is_certain=is_routed)
    elif len(domain.proxies) > 1 and [proxy.node for proxy in domain.proxies if proxy.answers] == [node]:
        yield DomainOutage(domain.name, node, names[0] if names else "", "it answers through no other node's proxy")


def _absence(outage: NodeOutage) -> str:
    """The rest of a sentence that begins with the outage's service."""
    if outage.is_brief:
        return "stops before its replacement starts"
    if outage.leaves_data:
        return "starts elsewhere without its data"
    if outage.needs_force:
        return "stops, and may not start elsewhere"
    return "waits for its pinned volume until the node is back"


def _may_need(service: Service, other: Service, swarm: SwarmData) -> bool:
    """Whether `other` may be the service's database: it is in its stack, or on one of its networks without a proxy."""
    if other is service or is_proxy(other):
        return False
    stack = service.labels.get(NAMESPACE_LABEL)
    public = {network for proxy in proxy_services(swarm) for network in _networks(proxy)}
    shared = (_networks(service) & _networks(other)) - public
    return bool(shared) or (stack is not None and stack == other.labels.get(NAMESPACE_LABEL))


def _networks(service: Service) -> set[str]:
    return {name for kind, name in references(service.spec) if kind == "network"}


# --- Rounds


def working_routes(urls: Sequence[UrlView]) -> set[Route]:
    """The domains and proxies that answer together."""
    domains = (domain for url in urls for domain in url.domains)
    return {Route(domain.name, proxy.node) for domain in domains for proxy in domain.proxies if proxy.answers}


def route_fault(known: Collection[Route], urls: Sequence[UrlView], swarm: SwarmData, ignored: Collection[str]) -> str:
    """Name the `known` routes that no longer work although their node runs a proxy, or return "".

    A proxy runs before it has read its routes. A domain that is stopped, halted or removed is not awaited.
    """
    working = working_routes(urls)
    lost = []
    for url in urls:
        nodes = [proxy.node for proxy in proxies_of(swarm, url.service) if proxy.node_id not in ignored]
        for domain in filter(_is_awaited, url.domains):
            details = {proxy.node: proxy.detail for proxy in domain.proxies}
            routes = (Route(domain.name, node) for node in nodes)
            for route in (route for route in routes if route in known and route not in working):
                detail = details.get(route.node) or "not probed yet"
                lost.append(f"{route.domain} through the proxy on node {route.node} ({detail})")
    return f"{listing(lost)} no longer {'answer' if len(lost) > 1 else 'answers'}" if lost else ""


def _is_awaited(domain: DomainView) -> bool:
    if domain.state is UrlState.ANSWERING:
        return bool(domain.proxies)
    return domain.state in (UrlState.FAILING, UrlState.UNKNOWN)
