"""Judges the way from visitors to the domains: the number of proxies, the loss of a host, and allow-lists over IPv6."""

import re
from collections import defaultdict
from collections.abc import Iterator, Sequence
from contextlib import suppress
from ipaddress import ip_address, ip_network
from urllib.parse import urlsplit

from skep.model.docker.engine import Service
from skep.model.doctor.doctor import Check, CheckResult, Finding, HostNetwork
from skep.model.json import list_at
from skep.model.spec import WorkloadSpec
from skep.model.swarm.nodes import serves
from skep.model.volumes.volumes import pins_of
from skep.planner.doctor.network_checks import Reports, public
from skep.planner.domains.proxies import proxies_of, proxy_services
from skep.planner.explain.object_problems import listing
from skep.planner.volumes.checks import data_mounts
from skep.planner.volumes.sites import SwarmData

PROXIES_MAX = 3
"""Let's Encrypt issues five certificates a week for one name. Three proxies leave two for replaced hosts."""

MANAGERS_MIN = 3
"""With fewer managers, the loss of one stops the Swarm."""

_ALLOW_LIST = re.compile(r"traefik\.(?:http|tcp)\.middlewares\.([^.]+)\.ip(?:allow|white)list\.sourcerange", re.I)


def domain_findings(swarm: SwarmData, workloads: Sequence[WorkloadSpec], reports: Reports) -> Iterator[Finding]:
    """The findings `proxies`, `domains` and `ipv6`. A Swarm without a proxy service has none."""
    if proxy_services(swarm):
        yield _proxies(swarm)
        yield from _survival(swarm, workloads)
        yield from _ipv6(swarm, reports)


def _has_spare_manager(swarm: SwarmData) -> bool:
    return sum(node.role == "manager" for node in swarm.nodes) >= MANAGERS_MIN


# --- The number of proxies


def _proxies(swarm: SwarmData) -> Finding:
    proxies = proxies_of(swarm)
    services = proxy_services(swarm)
    if not proxies:
        detail = f"no replica of {listing([service.name for service in services])} runs"
        return Finding(Check.PROXIES, CheckResult.WARNING, detail, "`skep status` says why")
    detail = f"{len(proxies)} {'proxy' if len(proxies) == 1 else 'proxies'}, on {listing([p.node for p in proxies])}"
    ordering = {service.name for service in services if _orders_certificates(service)}
    if sum(proxy.service in ordering for proxy in proxies) > PROXIES_MAX:
        detail += ": each orders its own certificates, and Let's Encrypt issues five a week for one name"
        advice = f"keep the proxy on {PROXIES_MAX} managers, with a constraint such as node.hostname!=NAME"
        return Finding(Check.PROXIES, CheckResult.WARNING, detail, advice)
    if len(proxies) == 1 and _has_spare_manager(swarm):
        detail += ": its domains are down while that host is"
        advice = "`skep init --https EMAIL` prints a stack file with a proxy on every manager, as in docs/domains.md"
        return Finding(Check.PROXIES, CheckResult.WARNING, detail, advice)
    return Finding(Check.PROXIES, CheckResult.OK, detail)


def _orders_certificates(service: Service) -> bool:
    """Whether it is a Traefik whose flags or variables set up ACME."""
    words = (list_at(service.spec, "TaskTemplate", "ContainerSpec", key) for key in ("Command", "Args", "Env"))
    return any(re.search(r"certificatesresolvers\S+acme", str(word), re.I) for part in words for word in part)


# --- The loss of a host


def _survival(swarm: SwarmData, workloads: Sequence[WorkloadSpec]) -> Iterator[Finding]:
    """One finding for all domains. A site with fewer than three managers has made its choice, and gets no warning."""
    services = {service.name: service for service in swarm.services}
    by_lack: defaultdict[str, list[str]] = defaultdict(list)
    for workload in workloads:
        if workload.name in services and (names := _names(swarm, workload)):
            by_lack[_lack(swarm, workload, services[workload.name])] += names
    if not by_lack:
        return
    if not _has_spare_manager(swarm):
        detail = f"none is sure to survive the loss of a host: that takes {MANAGERS_MIN} managers"
        yield Finding(Check.DOMAINS, CheckResult.OK, detail)
    elif lacks := [f"{', '.join(sorted({*names}))} ({lack})" for lack, names in sorted(by_lack.items()) if lack]:
        detail = f"the loss of one host can stop {'; '.join(lacks)}"
        advice = "a domain needs several proxies, and replicas without a volume on two nodes"
        yield Finding(Check.DOMAINS, CheckResult.WARNING, detail, advice)
    else:
        detail = "each has proxies and replicas on several hosts; its address and its database are not checked"
        yield Finding(Check.DOMAINS, CheckResult.OK, detail)


def _names(swarm: SwarmData, workload: WorkloadSpec) -> Sequence[str]:
    """The workload's domains, or else the host of its URL if a proxy can reach it."""
    if workload.stack is None:
        return ()
    options = workload.stack.options
    host = urlsplit(options.url).hostname
    return options.domains or ([host] if host and proxy_services(swarm, workload.name) else [])


def _lack(swarm: SwarmData, workload: WorkloadSpec, service: Service) -> str:
    """The first reason why the service may not answer after the loss of one host, or ""."""
    if data_mounts(workload) or pins_of(service.spec):
        return "a volume"
    nodes = (swarm.node(task.node_id) for task in swarm.tasks_of(service) if task.runs)
    if len({node.id for node in nodes if node and serves(node)}) < 2:
        return "no replica on a second node"
    return "no second proxy" if len(proxies_of(swarm, service.name)) < 2 else ""


# --- Visitors over IPv6


def _ipv6(swarm: SwarmData, reports: Reports) -> Iterator[Finding]:
    """The finding about proxies on hosts with a public IPv6 address, if there are any.

    Docker relays such a connection over IPv4, from the gateway of the network `docker_gwbridge`.
    """
    gateways = {
        report.gateway
        for proxy in proxies_of(swarm)
        if not proxy.is_in_mesh
        and isinstance(report := reports.get(proxy.node_id), HostNetwork)
        and report.gateway
        and any(":" in address for address in public(report.addresses))
    }
    if not gateways:
        return
    detail = f"every visitor over IPv6 has the address {' or '.join(sorted(gateways))}"
    lists = sorted({name for service in swarm.services for name in _lists_with(service, gateways)})
    if lists:
        detail = f"the allow-list {', '.join(lists)} lets everybody in: {detail}"
        advice = "narrow its sourceRange to your own networks, so that it leaves that address out"
        yield Finding(Check.IPV6, CheckResult.WARNING, detail, advice)
    else:
        yield Finding(Check.IPV6, CheckResult.OK, f"{detail}, and no allow-list in Traefik's labels has it")


def _lists_with(service: Service, addresses: set[str]) -> Iterator[str]:
    """The names of the allow-lists in the service's labels that have one of the addresses."""
    for label, ranges in service.labels.items():
        if found := _ALLOW_LIST.match(label):
            for text in ranges.split(","):
                with suppress(ValueError):
                    if any(ip_address(address) in ip_network(text.strip(), strict=False) for address in addresses):
                        yield found[1]
