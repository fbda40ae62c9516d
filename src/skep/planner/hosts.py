"""Decides about groups of hosts, which skep does not own.

A host is never started, replaced or destroyed. It joins or leaves its Swarm, and changes its role or labels in place.
`observe` turns a group's records, nodes and logins into members. The steps below plan with these.
"""

from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass, replace
from ipaddress import IPv4Network, IPv6Network, ip_address, ip_network

from skep.model.docker.engine import Node, Service
from skep.model.errors import RejectedError
from skep.model.hosts.host_obstacles import setting_faults
from skep.model.hosts.hosts import HostFacts, HostRecord, HostSpec, Install
from skep.model.json import list_at
from skep.model.machine import MemberHealth, node_health
from skep.model.plan import REMOVALS, Action, ActionKind, HostChange, NoteKind, Reason
from skep.model.state import HEALTH, Desired, Health, Life, Member, Observed, Role
from skep.model.swarm.nodes import address_of, disowned, is_maintained, label_drift, relabelled, serves
from skep.model.swarm.spec_time import spec_ms_of
from skep.model.views.views import EffectView
from skep.planner.data_blocks import holds_data
from skep.planner.members import first_to_go, health_known
from skep.planner.plan_builder import PlanBuilder
from skep.planner.render.constraints import node_meets

LISTED = "listed"
"""The fingerprint of every host that its group lists. No change of a spec makes a host outdated."""

CLOCK_OFF_MAX_S = 30.0
"""A Swarm's certificates and join tokens fail between hosts whose clocks are further apart."""

_MESH_VPNS = IPv4Network("100.64.0.0/10")
"""The range from which Tailscale and similar VPNs take their addresses."""

_USUAL_PREFIX = {4: 24, 6: 64}
"""The prefix of most subnets, by IP version."""

_NODE_REMOVED = "its node was removed from the Swarm. Run `docker swarm leave --force` on it, and skep joins it again"
_SECOND_COPY = "it manages a second copy of the Swarm, from before the recovery. Run `docker swarm leave --force` on it"


# --- Faults of a host


def host_faults(host: HostSpec, facts: HostFacts) -> Iterator[str]:
    """Yield the reasons why a host cannot join a Swarm, whatever the other hosts are like."""
    if facts.sudo_error:
        yield f"its user cannot become root without a password ({facts.sudo_error}). Allow it in sudoers, or use root"
    elif facts.has_docker and facts.engine is None:
        yield f"Docker is installed, but does not respond: {facts.engine_error}"
    if not facts.has_docker and host.install is Install.NONE:
        yield "Docker is not installed. Install it, or set Install: distribution"
    elif not facts.has_docker and not facts.installable:
        yield (
            f"skep installs Docker only on Debian and Ubuntu, and this is {facts.system}. Install Docker yourself, "
            "and set Install: none"
        )
    if not facts.in_swarm:
        yield from setting_faults(facts.refused_settings)
    if str(ip_address(host.address)) not in facts.addresses:
        yield (
            f"{facts.hostname} does not have this address; it has {', '.join(facts.addresses) or 'none'}. List the "
            "address that the other hosts reach it at, and put the name for SSH into Hosts"
        )
    if abs(facts.ahead_s) > CLOCK_OFF_MAX_S:
        way = "ahead of" if facts.ahead_s > 0 else "behind"
        yield f"its clock is {abs(facts.ahead_s):.0f} s {way} the clock of skep's server. Synchronise both with NTP"


def data_path_of(host: HostFacts, managers: Mapping[str, HostFacts]) -> str:
    """The address for a joining host's overlay traffic, or "" if it needs no separate one.

    `managers` go by their listed addresses. Raises RejectedError if the host has several addresses in their network
    for that traffic, or neither an address there nor a route to it.
    """
    separate = {listed: facts for listed, facts in managers.items() if facts.data_path not in ("", listed)}
    subnets = (subnet for listed, manager in separate.items() for subnet in _data_subnets(listed, manager))
    matches = [[address for address in host.addresses if ip_address(address) in subnet] for subnet in subnets]
    for inside in matches:
        if len(inside) == 1:
            return inside[0]
    paths = [ip_address(manager.data_path) for manager in separate.values()]
    is_routed = all(path.is_global or any(path in route for route in host.routes) for path in paths)
    if any(matches) or not is_routed:
        raise RejectedError(
            f"the managers send overlay traffic from {', '.join(map(str, paths))}, and skep cannot tell the address of "
            f"{host.hostname} in that network. Connect the host to it, or join it yourself with "
            "`docker swarm join --data-path-addr`"
        )
    return ""


def _data_subnets(listed: str, manager: HostFacts) -> list[IPv4Network | IPv6Network]:
    """The subnets that have a manager's data path but not its listed address, smallest first.

    Some VPNs route each peer alone, and the facts have no routes of IPv6. Then the usual subnet stands in.
    """
    path = ip_address(manager.data_path)
    routes = [route for route in manager.routes if path in route and route.num_addresses > 1]
    if subnets := [route for route in routes if ip_address(listed) not in route]:
        return sorted(subnets, key=lambda subnet: subnet.num_addresses)
    usual = _MESH_VPNS if path in _MESH_VPNS else ip_network((path, _USUAL_PREFIX[path.version]), strict=False)
    return [] if ip_address(listed) in usual else [usual]


def in_another_swarm(address: str, cluster: str) -> str:
    """The refusal of a host whose node the cluster does not know."""
    return (
        f"{address} is in a Swarm that is not cluster {cluster}. If that Swarm can do without it, run "
        "`docker swarm leave --force` on the host"
    )


def evicted(node: Node, role: Role, labels: Mapping[str, str], services: Iterable[Service]) -> Iterator[str]:
    """Name the `services` whose constraints the node meets now, but not with this role and these labels."""
    after = replace(node, role=role.value, labels=relabelled(node, labels))
    for service in services:
        constraints = map(str, list_at(service.spec, "TaskTemplate", "Placement", "Constraints"))
        if broken := [
            constraint
            for constraint in constraints
            if node_meets(constraint, node) and not node_meets(constraint, after)
        ]:
            yield f"{service.name} ({', '.join(broken)})"


# --- Members


@dataclass(frozen=True, slots=True)
class HostsObservation:
    """The knowledge about one group of hosts. The mappings are by address.

    listed: the group that lists each host of the cluster.
    records: those of the whole cluster.
    facts, errors: the result of each host's last login, if it has one.
    nodes: by ID; None if the Swarm is not formed, or is `unreachable` for the given reason.
    """

    group: str
    role: Role
    labels: Mapping[str, str]
    listed: Mapping[str, str]
    records: Mapping[str, HostRecord]
    facts: Mapping[str, HostFacts]
    errors: Mapping[str, str]
    nodes: Mapping[str, Node] | None
    unreachable: str = ""

    def node_of(self, address: str) -> Node | None:
        """The host's node. Only a Raft member is matched by its address, since workers behind NAT share theirs."""
        record = self.records.get(address)
        facts = self.facts.get(address)
        nodes = self.nodes or {}
        if record and record.node_id:
            return nodes.get(record.node_id)
        voter = next((node for node in nodes.values() if node.reachability and address_of(node) == address), None)
        return nodes.get(facts.node_id if facts else "") or voter

    def has_lost_node(self, address: str) -> bool:
        """Whether a login has shown that the host no longer is its node: it was rebuilt, or has left the Swarm.

        A host under maintenance may look so while its Docker is upgraded or starts.
        """
        record = self.records.get(address)
        facts = self.facts.get(address)
        node = self.node_of(address)
        recorded_id = record.node_id if record else ""
        node_id = node.id if node else recorded_id
        if self.nodes is None or facts is None or not node_id:
            return False
        if node and (serves(node) or is_maintained(node)):
            return False
        if not facts.has_docker:
            return record is None or facts.machine_id != record.machine_id
        return facts.outside_swarms or facts.node_id not in ("", node_id)

    def holder(self, address: str) -> str:
        """The group that acts on the host next: the one that has it, until it is free to move to another."""
        record = self.records.get(address)
        wanting = self.listed.get(address, "")
        if record is None:
            return wanting
        return wanting if wanting and record.is_free_to_move else record.group


def observe(observed: HostsObservation) -> Observed:
    """Return the group's members. A listed host that is no member has to join, or to be promoted."""
    addresses = sorted({*observed.listed, *observed.records})
    own = [address for address in addresses if observed.holder(address) == observed.group]
    promotable = frozenset(address for address in own if _is_promotable(observed, address))
    members = tuple(filter(None, (_member(observed, address) for address in own if address not in promotable)))
    awaited = (a for a in addresses if observed.listed.get(a) == observed.group != observed.holder(a))
    no_login = [f"{m.id}: {observed.errors[m.id]}" for m in members if m.healthy and m.id in observed.errors]
    return Observed(
        members,
        silent=frozenset({HEALTH} if observed.unreachable else ()),
        why=observed.unreachable,
        promotable=promotable,
        awaited=tuple((address, observed.holder(address)) for address in awaited),
        logins_failed="; ".join(no_login),
        promoted_by_hand=", ".join(m.id for m in members if m.votes and observed.role is Role.WORKER and not m.foreign),
    )


def _is_promotable(observed: HostsObservation, address: str) -> bool:
    """Whether a managers' group lists the host, which is still a worker of the Swarm."""
    if (
        observed.role is not Role.MANAGER
        or observed.listed.get(address) != observed.group
        or observed.has_lost_node(address)
    ):
        return False
    record = observed.records.get(address)
    node = observed.node_of(address)
    if node is None:
        return record is not None and record.role is Role.WORKER and bool(record.node_id) and observed.nodes is None
    return node.role == "worker" and not node.reachability and not (record and record.leaving)


def _member(observed: HostsObservation, address: str) -> Member | None:
    """The host as a member; None if it is listed and has yet to join."""
    record = observed.records.get(address)
    facts = observed.facts.get(address)
    node = observed.node_of(address)
    wanting = observed.listed.get(address, "")
    is_listed = wanting == observed.group
    has_joined = record is not None and bool(record.node_id)
    may_be_node = observed.nodes is None and facts is not None and facts.in_swarm
    if is_listed and not (has_joined or node or may_be_node):
        return None
    node = disowned(node, observed.labels) if node and record is None else node
    health = _health(observed, address, node, has_joined=has_joined)
    is_lost = observed.has_lost_node(address)
    return Member(
        id=address,
        slot=address,
        fingerprint=LISTED if is_listed else "",
        life=Life.GONE if is_lost else Life.RUNNING,
        health=health.health,
        request=record.request if record else "",
        created_s=node.created_s if node else 0.0,
        drift=label_drift(node, observed.labels) if node and is_listed and not is_lost else (),
        leader=health.leader,
        running=int(health.health is Health.HEALTHY),
        foreign=is_listed and not (record and has_joined and record.role is observed.role),
        detail="it came back empty, or has left the Swarm" if is_lost else health.detail,
        votes=bool(node and node.reachability),
        node=health.node,
        moves_to="" if is_listed else wanting,
        spec_ms=spec_ms_of(node.labels) if node and is_listed else 0,
    )


def _health(observed: HostsObservation, address: str, node: Node | None, *, has_joined: bool) -> MemberHealth:
    """The health of a host.

    The Swarm decides, so that a slow or failed login never makes a host unhealthy. The login adds a cause.
    """
    if node is not None:
        health = node_health(observed.role, node)
    elif observed.nodes is not None and has_joined:
        health = MemberHealth(Health.UNHEALTHY, detail=_NODE_REMOVED)
    else:
        health = MemberHealth(Health.UNKNOWN, detail="" if has_joined else "has not joined")
    if health.health is Health.HEALTHY:
        return health
    facts = observed.facts.get(address)
    cause = observed.errors.get(address) or (_engine_trouble(facts) if facts else "")
    if health.dropped and facts and facts.engine and facts.engine.control and node and facts.node_id == node.id:
        cause = _SECOND_COPY
    return replace(health, detail="; ".join(filter(None, (health.detail, cause))) or observed.unreachable)


def _engine_trouble(facts: HostFacts) -> str:
    if facts.engine is None:
        return f"Docker does not respond: {facts.engine_error}" if facts.has_docker else "Docker is not installed"
    return "its Swarm is locked: run `docker swarm unlock` on it" if facts.engine.swarm_state == "locked" else ""


# --- Steps of the planner


def remove_failed(builder: PlanBuilder) -> None:
    """Remove unlisted hosts that are not healthy. A dead manager must go before another one may join."""
    _remove_unlisted(builder, healthy=False)


def add_missing(builder: PlanBuilder) -> None:
    """Let the listed hosts join that are no members yet."""
    census = builder.census
    desired = census.desired
    awaited = dict(census.observed.awaited)
    taken = {m.slot for m in census.observed.members} | {e.slot for e in census.ledger.entries}
    for slot in (slot for slot in desired.slots or () if slot not in taken):
        if slot in awaited:
            builder.note(NoteKind.HELD, slot, f"group {awaited[slot]} hands it over first")
        elif desired.hold:
            builder.note_block()
        else:
            builder.create(slot, Reason.MISSING)


def remove_healthy(builder: PlanBuilder) -> None:
    """Remove the other unlisted hosts once all new ones have joined, so that capacity and quorum never dip."""
    census = builder.census
    present = {m.slot for m in census.staying if m.id not in census.busy} | dict(census.observed.awaited).keys()
    if missing := [slot for slot in census.desired.slots or () if slot not in present]:
        for member in (
            m for m in builder.untouched() if m.healthy and m.fingerprint != LISTED and not builder.holds(m)
        ):
            builder.note(NoteKind.HELD, member.id, f"new hosts join first: {', '.join(missing)}")
        return
    _remove_unlisted(builder, healthy=True)


def _remove_unlisted(builder: PlanBuilder, *, healthy: bool) -> None:
    census = builder.census
    unlisted = [
        m for m in builder.untouched() if m.fingerprint != LISTED and not builder.holds(m) and m.healthy is healthy
    ]
    if not health_known(census.observed):
        return
    for member in first_to_go(census, unlisted):
        if census.desired.hold_drain and member.node and member.health is Health.UNKNOWN:
            builder.note(
                NoteKind.HELD, member.id, census.desired.hold_drain
            )  # after an election, all nodes are unknown
        else:
            builder.remove(member, Reason.SURPLUS, limit=census.desired.limits.parallel)


def note_down(builder: PlanBuilder) -> None:
    """Note the listed hosts that have failed. Only their owner can bring them back."""
    for member in builder.untouched():
        if member.health is Health.UNHEALTHY and member.fingerprint == LISTED:
            builder.note(NoteKind.HOST_DOWN, member.id, member.detail)


def name_changes(builder: PlanBuilder) -> None:
    """Say of each action what it means for a host. Runs last."""
    desired = builder.census.desired
    observed = builder.census.observed
    builder.actions[:] = [replace(action, host=_change_of(action, desired, observed)) for action in builder.actions]


def _change_of(action: Action, desired: Desired, observed: Observed) -> HostChange:
    if action.kind in REMOVALS:
        return _departure(desired, next(m for m in observed.members if m.id == action.member))
    if action.kind is ActionKind.CREATE:
        return HostChange.PROMOTE if action.slot in observed.promotable else HostChange.JOIN
    return HostChange.ADOPT if action.kind is ActionKind.ADOPT else HostChange.RELABEL


def _departure(desired: Desired, member: Member) -> HostChange:
    """The way in which a host leaves its group."""
    if desired.frees:
        return HostChange.FREE
    if member.life is Life.GONE:
        return HostChange.FORGET
    is_demoted = member.moves_to and desired.role is Role.MANAGER and member.node is not None
    return HostChange.DEMOTE if is_demoted else HostChange.LEAVE


# --- Total effect of a change

NODE = "node"


def host_effects(desired: Desired, observed: Observed) -> tuple[EffectView, ...]:
    """The total effect on a group's hosts. No effect deletes a disk."""
    found: dict[str, list[str]] = {}
    present = {m.slot for m in observed.members} | dict(observed.awaited).keys()
    for slot in (slot for slot in desired.slots or () if slot not in present):
        found.setdefault(HostChange.PROMOTE if slot in observed.promotable else HostChange.JOIN, []).append(slot)
    for member in observed.members:
        for effect in _effects_on(desired, member):
            found.setdefault(effect, []).append(member.id)
    order = (*HostChange, "keep")
    return tuple(
        EffectView(str(effect), NODE, len(found[effect]), members=() if effect == "keep" else tuple(found[effect]))
        for effect in order
        if effect in found
    )


def held_hosts(desired: Desired, observed: Observed) -> list[Member]:
    """The hosts that would leave the Swarm, if they held no pinned data."""
    return [m for m in observed.members if m.fingerprint != LISTED and holds_data(desired, m)]


def _effects_on(desired: Desired, member: Member) -> tuple[str, ...]:
    """The effects that the desired state has on one host."""
    if member.fingerprint != LISTED and not holds_data(desired, member):
        change = _departure(desired, member)
        return (HostChange.LEAVE if change is HostChange.FORGET else change,)
    if member.life is Life.GONE:
        return (HostChange.JOIN,)
    changes = []
    if member.foreign:
        changes.append(HostChange.ADOPT)
    if member.drift:
        changes.append(HostChange.RELABEL)
    return tuple(changes) or ("keep",)
