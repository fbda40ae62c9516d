"""Evaluates placement constraints, in the same way for Swarm nodes and plain Engines."""

import re
from collections.abc import Iterable
from ipaddress import ip_address, ip_network

from skep.model.docker.engine import Node, architecture
from skep.model.spec import WorkloadSpec

ENGINE_LABEL = "engine.labels."
_NODE_LABEL = "node.labels."

_CONSTRAINT = re.compile(r"\s*(\S+?)\s*(==|!=)\s*(.*?)\s*")
ARCHITECTURE_KEY = "node.platform.arch"


def constraint_parts(constraint: str) -> tuple[str, str, str]:
    """Split a constraint into its key, operator and value."""
    match = _CONSTRAINT.fullmatch(constraint)
    return (match[1], match[2], match[3]) if match else (constraint, "==", "")


def is_met(constraint: str, value: str | None) -> bool:
    """Whether `value` (None if unset) meets the constraint.

    Ignores case like SwarmKit, and accepts every name of an architecture.
    """
    key, operator, wanted = constraint_parts(constraint)
    if value is not None and key.lower() == ARCHITECTURE_KEY:
        value = architecture(value)
        wanted = architecture(wanted)
    return (value is not None and value.lower() == wanted.lower()) == (operator == "==")


def may_run(spec: WorkloadSpec, node: Node) -> bool:
    """Whether a global service is sure to get a task on this node; False if a constraint cannot be evaluated."""
    return is_open(node) and all(node_meets(constraint, node) for constraint in spec.constraints)


def is_open(node: Node) -> bool:
    """Whether the node accepts new tasks."""
    return node.state != "down" and node.availability == "active"


def node_meets(constraint: str, node: Node) -> bool:
    """Whether the node meets the constraint; False if it cannot be evaluated."""
    key, _, _ = constraint_parts(constraint)
    facts = {
        "node.id": node.id,
        "node.hostname": node.hostname,
        "node.role": node.role,
        "node.platform.os": node.os_type,
        ARCHITECTURE_KEY: node.architecture,
    }
    lower = key.lower()
    if lower == "node.ip":
        return _has_address(constraint, node)
    if lower.startswith(_NODE_LABEL):
        return is_met(constraint, node.labels.get(key[len(_NODE_LABEL) :]))
    if lower.startswith(ENGINE_LABEL):
        return is_met(constraint, node.engine_labels.get(key[len(ENGINE_LABEL) :]))
    return bool(facts.get(lower)) and is_met(constraint, facts[lower])


def _has_address(constraint: str, node: Node) -> bool:
    """Whether the node meets a constraint on `node.ip`. SwarmKit takes an address or a network."""
    _, operator, wanted = constraint_parts(constraint)
    try:
        return (ip_address(node.addr) in ip_network(wanted, strict=False)) == (operator == "==")
    except ValueError:
        return False


def explain_unmet(constraints: Iterable[str], nodes: Iterable[Node]) -> str:
    """Name the constraints that exclude all available nodes, if any do."""
    checked = list(constraints)
    available = list(filter(is_open, nodes))
    if not checked or any(all(node_meets(constraint, node) for constraint in checked) for node in available):
        return ""
    unmet = [constraint for constraint in checked if not any(node_meets(constraint, node) for node in available)]
    return f"no available node meets {' or '.join(unmet) or ' and '.join(checked)}"
