"""Refuses an install whose hosts could not join the Swarm, or could not open a port of the folder's stacks.

Only new needs count: those of a host that joins or changes its role, and ports that no service of skep publishes yet.
So a taken port never blocks the upgrade or the repair of a running site, and most installs ask no host.
"""

from collections import defaultdict
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass

from skep.model.hosts.host_obstacles import HostObstacles, HostPort, Listener, setting_faults
from skep.model.hosts.hosts import Install, loses_names
from skep.model.installation.installation import HostState, Membership
from skep.model.spec import WorkloadSpec
from skep.planner.installation.closed_ports import closed_port_refusals, new_traffic, unread_firewall_notes
from skep.planner.installation.survey import InstallationSurvey
from skep.planner.render.constraints import constraint_parts, is_met

_MANAGER_PORT = HostPort(2377)
_NODE_PORTS = (HostPort(7946), HostPort(7946, "udp"))
_OVERLAY_PORT = HostPort(4789, "udp")


@dataclass(frozen=True, slots=True)
class Claim:
    """A port that must be free on at least one of the `hosts`. Without a `service`, the Swarm itself needs it."""

    port: HostPort
    hosts: tuple[str, ...]
    service: str = ""
    is_ingress: bool = False


def port_claims(survey: InstallationSurvey, workloads: Sequence[WorkloadSpec]) -> list[Claim]:
    """The ports that this install begins to use. Each host that joins has a claim."""
    claims = [*_swarm_claims(survey), *(claim for spec in workloads for claim in _service_claims(survey, spec))]
    usable = set(survey.wanted.listed) - survey.skipped.keys()
    return [claim for claim in claims if claim.hosts and usable.issuperset(claim.hosts)]


def _swarm_claims(survey: InstallationSurvey) -> Iterator[Claim]:
    for host in survey.misplaced:
        ports = [*_NODE_PORTS] if _joins(host) else []
        if survey.founds:  # a running Swarm may use another port for its overlays
            ports.append(_OVERLAY_PORT)
        if survey.role_of(host.address) is Membership.MANAGER:
            ports.append(_MANAGER_PORT)
        yield from (Claim(port, (host.address,)) for port in ports)


def _joins(host: HostState) -> bool:
    return host.swarm.membership is Membership.NONE


def _service_claims(survey: InstallationSurvey, spec: WorkloadSpec) -> Iterator[Claim]:
    in_use = {port for host in survey.hosts for port in host.swarm.published}
    is_known = survey.founds or survey.has_quorum
    for published in (port for port in spec.ports if port.published):
        port = HostPort(published.published, published.protocol)
        is_new = is_known and port not in in_use
        hosts = [host for host in survey.listed if is_new or host in survey.misplaced]
        if published.mode == "ingress":
            opening = (host for host in hosts if is_new or _joins(host))
            yield from (Claim(port, (host.address,), spec.name, is_ingress=True) for host in opening)
        elif spec.mode == "global":
            yield from (Claim(port, (host.address,), spec.name) for host in hosts if _fits(survey, spec, host))
        elif is_new and spec.count:
            excluded = [host.address for host in survey.listed if _fits(survey, spec, host) is False]
            yield Claim(port, tuple(address for address in survey.wanted.listed if address not in excluded), spec.name)


def _fits(survey: InstallationSurvey, spec: WorkloadSpec, host: HostState) -> bool | None:
    """Whether the host will meet the service's constraints. None if that depends on more than its role and name."""
    facts = {"node.role": survey.role_of(host.address).value, "node.hostname": host.hostname}
    keys = {constraint: constraint_parts(constraint)[0].lower() for constraint in spec.constraints}
    if not all(is_met(constraint, facts[key]) for constraint, key in keys.items() if key in facts):
        return False
    return True if facts.keys() >= set(keys.values()) else None


def hosts_to_ask(survey: InstallationSurvey, claims: Sequence[Claim]) -> list[str]:
    """The hosts that begin to use a port, or to get traffic from another host."""
    claimed = {address for claim in claims for address in claim.hosts}
    return sorted(claimed.union(new_traffic(survey)))


def obstacle_notes(survey: InstallationSurvey, found: Mapping[str, HostObstacles]) -> Iterator[str]:
    """The warnings of the plan. A single host gets the one about Docker too, because a later change stops its site."""
    yield from unread_firewall_notes(survey, found)
    faulty = defaultdict(list)
    for address, obstacles in sorted(found.items()):
        if survey.wanted.docker_sources[address] is Install.DISTRIBUTION and loses_names(obstacles.offered_engine):
            faulty[obstacles.offered_engine].append(address)
    for version, hosts in faulty.items():
        yield (
            f"Warning: {', '.join(hosts)} would get the distribution's Docker {version}. With several hosts, that can "
            "lose the names of services after a short link failure. For Docker's own packages, set `Install: docker` "
            "in machines.yaml now. A later change restarts all containers."
        )


def obstacle_refusals(
    survey: InstallationSurvey, claims: Sequence[Claim], found: Mapping[str, HostObstacles]
) -> Iterator[str]:
    """The lines of all reasons. `found` has the obstacles of the `hosts_to_ask`."""
    yield from closed_port_refusals(survey, found)
    for host in survey.listed:
        if _joins(host) and host.address in found:
            yield from (f"{host.address}: {fault}" for fault in setting_faults(found[host.address].settings))
    taken: defaultdict[tuple[str, str, str], list[HostPort]] = defaultdict(list)
    for claim in claims:
        holders = {address: _holder(survey, claim, found[address]) for address in claim.hosts}
        if all(holders.values()):
            for address, holder in holders.items():
                taken[address, holder, claim.service].append(claim.port)
    for (address, holder, service), ports in taken.items():
        numbers = " and ".join(map(str, sorted(set(ports))))
        user = f"the service {service}" if service else "the Swarm"
        other_way = ", or change `ports` in the stack" if service else ""
        yield f"{address}: {user} needs port {numbers}, which {holder} has taken. Stop that for good{other_way}"


def _holder(survey: InstallationSurvey, claim: Claim, obstacles: HostObstacles) -> str:
    """Name the listener that is in the way of a claim, or return ""."""
    listener = next((listener for listener in obstacles.listeners if _blocks(survey, listener, claim)), None)
    if listener is None:
        return ""
    if listener.service:
        return f"the service {listener.service}"
    if listener.is_container:
        return f"the container {listener.name}"
    return f"the program {listener.name}" if listener.name else "the kernel"


def _blocks(survey: InstallationSurvey, listener: Listener, claim: Claim) -> bool:
    """Whether the listener is in the way. A service is not, if this install may replace it."""
    if listener.port != claim.port:
        return False
    if listener.service:
        is_same_stack = listener.service.partition("_")[0] == claim.service.partition("_")[0]
        return not survey.is_own and not is_same_stack
    if claim.port == _OVERLAY_PORT and not listener.name:  # VXLAN devices share their port
        return False
    return not (claim.is_ingress and listener.is_loopback)  # the routing mesh works beside a local name server
