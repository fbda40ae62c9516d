"""Judges the managers' list of nodes: the quorum, stale nodes, and the versions of the Engine."""

import re
from collections import Counter
from collections.abc import Iterator, Sequence

from skep.model.docker.engine import Node
from skep.model.doctor.doctor import Check, CheckResult, Finding
from skep.model.hosts.hosts import cuts_open_requests, loses_names
from skep.model.swarm.nodes import serves
from skep.planner.doctor.node_checks import on_node
from skep.planner.explain.object_problems import listing
from skep.planner.quorum import majority


def swarm_findings(nodes: Sequence[Node]) -> list[Finding]:
    """The findings `quorum`, `nodes` and `versions`, and the warning of `names`."""
    return [_quorum(nodes), *(_presence(node, nodes) for node in nodes), *_versions(nodes), *_forgetful(nodes)]


def _quorum(nodes: Sequence[Node]) -> Finding:
    """Judge how many managers may fail.

    One manager is a choice. Two are a mistake, because the loss of either one stops the Swarm.
    """
    managers = [node for node in nodes if node.reachability]
    lost = sorted(node.name for node in managers if node.reachability != "reachable")
    spare = len(managers) - len(lost) - majority(len(managers))
    if lost:
        risk = f"{spare} more may fail" if spare > 0 else "one more failure stops the Swarm"
        detail = f"{len(lost)} of {len(managers)} managers cannot be reached ({listing(lost)}), and {risk}"
        result = CheckResult.WARNING if spare > 0 else CheckResult.FAILED
        return Finding(Check.QUORUM, result, detail, "start each lost manager, or demote and replace it")
    if len(managers) == 1:
        return Finding(Check.QUORUM, CheckResult.OK, "1 manager and no spare: it takes 3 to survive a failure")
    if not spare:
        return Finding(Check.QUORUM, CheckResult.WARNING, "2 managers, and neither may fail", "add a third manager")
    return Finding(Check.QUORUM, CheckResult.OK, f"{len(managers)} managers, of which {spare} may fail")


def _presence(node: Node, nodes: Sequence[Node]) -> Finding:
    """Judge whether a node is ready, down, or a stale entry of a machine that has joined again."""
    if node.state == "ready":
        return on_node(Check.NODES, node, CheckResult.OK, "ready")
    demotion = f"`docker node demote {node.id}` and " if node.role == "manager" else ""
    removal = f"remove it with {demotion}`docker node rm {node.id}`"
    if any(other.hostname == node.hostname and other.created_s > node.created_s and serves(other) for other in nodes):
        detail = "stale: a node of this name has joined since"
        return on_node(Check.NODES, node, CheckResult.WARNING, detail, f"if that is the same machine, {removal}")
    detail = "down, and still in the Swarm" if node.state == "down" else "has not reported to the leader"
    return on_node(Check.NODES, node, CheckResult.WARNING, detail, f"start its machine, or {removal}")


def _forgetful(nodes: Sequence[Node]) -> Iterator[Finding]:
    """Warn of Engines that lose the names of services. No probe would notice, because a new container's name works."""
    names = sorted(node.name for node in nodes if node.state == "ready" and loses_names(node.engine_version))
    if names and len(nodes) > 1:
        detail = f"after a short link failure, the Engine of {listing(names)} can lose the names of running services"
        if any(cuts_open_requests(node.engine_version) for node in nodes):
            detail += ". Before 29.1.5, it also cuts the requests that are open when a release stops their container"
        advice = (
            "upgrade Docker to 29.9 or newer. If the distribution lacks that, change to Docker's own packages, as in "
            "docs/hosts.md. To bring a name back, run `skep restart STACK SERVICE`"
        )
        yield Finding(Check.NAMES, CheckResult.WARNING, detail, advice)


def _versions(nodes: Sequence[Node]) -> Iterator[Finding]:
    """Compare the nodes' major versions of the Engine. The others differ during each round of updates."""
    ready = [node for node in nodes if node.state == "ready"]
    majors = {node.id: int(found[0]) for node in ready if (found := re.match(r"[0-9]+", node.engine_version))}
    newest = max(majors.values(), default=0)
    counts = Counter(majors.values())
    for node in ready:
        if node.id not in majors:
            advice = "run `docker version` on the node"
            yield on_node(Check.VERSIONS, node, CheckResult.UNKNOWN, "it reports no Engine version", advice)
        elif majors[node.id] < newest:
            detail = f"Engine {node.engine_version}, but version {newest} on {counts[newest]} of {len(ready)} nodes"
            yield on_node(Check.VERSIONS, node, CheckResult.WARNING, detail, "upgrade Docker on this node")
        else:
            yield on_node(Check.VERSIONS, node, CheckResult.OK, f"Engine {node.engine_version}")
