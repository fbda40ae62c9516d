"""Chooses the networks and the pairs of nodes to probe, and finds the node that is to blame for a fault.

The nodes form a ring, and a probe on each one pings some of the others by name. A pair passes three stages: the name
resolves, small packets pass, and full-size packets pass.
"""

from collections import defaultdict
from collections.abc import Collection, Iterator, Mapping, Sequence
from dataclasses import dataclass, replace

from skep.model.docker.engine import Node
from skep.model.doctor.doctor import Check, CheckResult, Finding, NoReport
from skep.model.doctor.encryption import is_encrypted
from skep.model.json import object_at
from skep.model.stacks.stack_objects import ClusterObject
from skep.planner.doctor.node_checks import on_node, unreported
from skep.planner.explain.object_problems import listing

PEERS = 8
"""The number of nodes that each probe pings. Up to 10 nodes, this covers every pair."""

ATTEMPTS = 2
"""A fault counts once this many attempts have failed after every probe has started."""

MTU_OPTION = "com.docker.network.driver.mtu"

DEFAULT_MTU = 1500
"""The MTU that Docker assumes of the nodes' own network. It subtracts the size of its headers."""

UNNAMED = -1
"""The `Reach.size` of a peer whose name does not resolve."""
SILENT = 0
"""The `Reach.size` of a peer that returns no packet."""


@dataclass(frozen=True, slots=True)
class NetworkKind:
    """The overlay networks `names`, whose packets are alike. `mtu` is their option, or 0."""

    is_encrypted: bool = False
    mtu: int = 0
    names: tuple[str, ...] = ()

    def __str__(self) -> str:
        words = "encrypted" if self.is_encrypted else "", f"MTU {self.mtu}" if self.mtu else ""
        return ", ".join(filter(None, words))


def network_kinds(networks: Collection[ClusterObject], *, encrypts: bool = False) -> list[NetworkKind]:
    """The kinds of these overlay networks, or else the default one. If skep `encrypts` new ones, one kind is so."""
    names: defaultdict[tuple[bool, int], list[str]] = defaultdict(list)
    for network in networks:
        options = object_at(network.spec, "Options")
        mtu = str(options.get(MTU_OPTION))
        names[is_encrypted(network.spec), int(mtu) if mtu.isdecimal() else 0].append(network.name)
    if encrypts and not any(is_so for is_so, _ in names):
        names[True, 0] = []
    return [NetworkKind(*key, tuple(sorted(names[key]))) for key in sorted(names)] or [NetworkKind()]


def offsets(nodes: int) -> list[int]:
    """The distances from a node to its peers in a ring of this many nodes. The first is 1, so no part stays apart."""
    return sorted({1 + number * (nodes - 1) // PEERS for number in range(PEERS)}) if nodes > 1 else []


def peers_of(ring: Sequence[Node]) -> dict[str, list[str]]:
    """The IDs of each node's peers, by its ID."""
    steps = offsets(len(ring))
    return {node.id: [ring[(at + step) % len(ring)].id for step in steps] for at, node in enumerate(ring)}


@dataclass(frozen=True, slots=True)
class Reach:
    """The largest packet that a peer has returned in some `attempts`: its `size`, or UNNAMED or SILENT."""

    size: int
    mtu: int
    attempts: int

    @property
    def is_whole(self) -> bool:
        return self.size == self.mtu


Reaches = Mapping[str, Mapping[str, Reach]]
"""The result of each probe with each peer, by the IDs of the probe's node and of its peer."""

Links = Mapping[tuple[str, str], Reach | None]
"""The result for each pair: the IDs of the probe's node and of its peer. None after too few attempts to tell."""


def links(peers: Mapping[str, Sequence[str]], running: Collection[str], first: Reaches, last: Reaches) -> Links:
    """The links between `running` probes. The attempts in `first` may have come before the peer had started."""
    found: dict[tuple[str, str], Reach | None] = {}
    for node, peer in ((one, other) for one in running for other in peers[one] if other in running):
        early = first.get(node, {}).get(peer)
        reach = last.get(node, {}).get(peer)
        is_told = reach and (reach.is_whole or reach.attempts >= (early.attempts if early else 0) + ATTEMPTS)
        found[node, peer] = reach if is_told else None
    return found


# --- Findings

_Ends = Mapping[str, Mapping[str, Reach]]
"""The worse direction of each pair, under both of its nodes."""


def overlay_findings(
    kind: NetworkKind, nodes: Sequence[Node], missing: Mapping[str, NoReport], seen: Links
) -> Iterator[Finding]:
    """The findings `names` and `overlay` of each node. Those that are `missing` have not probed."""
    names = {node.id: node.name for node in nodes}
    unsure = {id for pair in seen if not seen[pair] for id in pair}
    ends: defaultdict[str, dict[str, Reach]] = defaultdict(dict)
    for (one, other), reach in seen.items():
        if reach and reach.size <= ends[one].get(other, reach).size:
            ends[one][other] = reach
            ends[other][one] = reach
    named = _above(ends, UNNAMED)
    answering = _above(ends, SILENT)
    unnamed_peers = _blamed(ends, named)
    silent_peers = _blamed(named, answering)
    narrow_peers = _blamed(answering, _whole(answering))
    for node in nodes:
        if node.id in missing:
            found = [unreported(check, node, missing[node.id]) for check in (Check.NAMES, Check.OVERLAY)]
        else:
            unnamed = {names[id] for id in unnamed_peers[node.id]}
            silent = {names[id] for id in silent_peers[node.id]}
            narrow = {names[id]: ends[node.id][id] for id in narrow_peers[node.id]}
            is_sure = node.id not in unsure
            found = [
                _names(node, sorted(unnamed), is_sure and bool(ends[node.id])),
                _packets(kind, node, sorted(silent), narrow, is_sure and bool(answering.get(node.id))),
            ]
        yield from (replace(one, network=str(kind)) for one in found)


def _above(ends: _Ends, size: int) -> _Ends:
    """The pairs that pass packets larger than `size`."""
    return {node: {peer: reach for peer, reach in its.items() if reach.size > size} for node, its in ends.items()}


def _whole(ends: _Ends) -> _Ends:
    """The pairs that pass full-size packets."""
    return {node: {peer: reach for peer, reach in its.items() if reach.is_whole} for node, its in ends.items()}


def _blamed(tried: _Ends, passed: _Ends) -> Mapping[str, list[str]]:
    """The peers of the faults for which each node is blamed.

    A fault belongs to the end that fails with the larger share of its peers, or to both if the shares are equal.
    """
    share = {node: len(passed[node]) / len(its) for node, its in tried.items() if its}
    blamed = defaultdict(list)
    for node, its in tried.items():
        blamed[node] = [peer for peer in its if peer not in passed[node] and share[node] <= share[peer]]
    return blamed


_UNTESTED = "too few probes on other nodes responded", "fix the other findings, and check again"


def _names(node: Node, unnamed: list[str], is_tested: bool) -> Finding:
    if unnamed:
        detail = f"names do not resolve between it and {listing(unnamed)}"
        advice = "open TCP and UDP port 7946 between the nodes. If it is open, restart Docker on this node"
        return on_node(Check.NAMES, node, CheckResult.FAILED, detail, advice)
    if not is_tested:
        return on_node(Check.NAMES, node, CheckResult.UNKNOWN, *_UNTESTED)
    return on_node(Check.NAMES, node, CheckResult.OK, "names of containers on other nodes resolve")


def _packets(kind: NetworkKind, node: Node, silent: list[str], narrow: Mapping[str, Reach], is_tested: bool) -> Finding:
    if silent:
        advice = "open UDP port 4789, or the Swarm's own data path port, between the nodes"
        if kind.is_encrypted:
            advice = (
                "allow IP protocol 50 (ESP) and UDP port 4789 between the nodes, also in your provider's firewall. "
                "They need the kernel module esp4, and no Docker from 29.0 to 29.2.0"
            )
        detail = f"no packets pass between it and {listing(silent)}"
        return on_node(Check.OVERLAY, node, CheckResult.FAILED, detail, advice)
    if narrow:
        worst = min(narrow.values(), key=lambda reach: reach.size)
        detail = f"small packets pass between it and {listing(sorted(narrow))}, {worst.mtu} bytes do not"
        return on_node(Check.OVERLAY, node, CheckResult.FAILED, detail, _mtu_advice(kind, worst))
    if not is_tested:
        return on_node(Check.OVERLAY, node, CheckResult.UNKNOWN, *_UNTESTED)
    return on_node(Check.OVERLAY, node, CheckResult.OK, "small and full-size packets pass")


def _mtu_advice(kind: NetworkKind, worst: Reach) -> str:
    """Advise a larger MTU for the link, or an option for the networks that fits it.

    The option is rounded down, because some links pass a few bytes more than their MTU.
    """
    needed = kind.mtu or DEFAULT_MTU
    fitting = (needed - worst.mtu + worst.size) // 10 * 10
    networks = listing(list(kind.names)) if kind.names else "each overlay network"
    return (
        f"raise the MTU of the node's link to {needed}, or give {networks} `driver_opts: {{{MTU_OPTION}: {fitting}}}`, "
        "with the steps in docs/reference/stack-files.md"
    )
