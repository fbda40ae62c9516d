"""Rewrites a Swarm service's spec so that it runs no task, without changing its template.

A stopped service has a constraint that no node meets. That stops global services and jobs, which have no count, and
keeps other tools from starting a task by scaling. Like a drain's, the constraint is no part of a workload's spec.
"""

from skep.model.docker.engine import Service, Task, constraints_of, with_constraints
from skep.model.json import JsonObject, value_at

NO_NODE = "node.id==skep.stopped"

SAFE_GRACE_S = 50.0
"""The longest grace period that Swarm waits out. It starts a successor after 60 s, and a stop needs time to arrive."""


def is_stopped(service: JsonObject) -> bool:
    """Whether skep has stopped the service with this spec."""
    return NO_NODE in constraints_of(service)


def is_barred(service: Service, task: Task) -> bool:
    """Whether the task was made under the service's stop, and so never gets a node."""
    return is_stopped(service.spec) and task.placement == service.placement


def wants_tasks(service: JsonObject) -> bool:
    """Whether the spec is not fully stopped: it lacks the constraint, or still asks for replicas."""
    return not is_stopped(service) or bool(value_at(service, "Mode", "Replicated", "Replicas"))


def with_bar(service: JsonObject) -> JsonObject:
    """The spec whose tasks fit no node. It keeps its count."""
    return with_constraints(service, [*constraints_of(without_bar(service)), NO_NODE])


def without_bar(service: JsonObject) -> JsonObject:
    """Undo `with_bar`."""
    if not is_stopped(service):
        return service
    return with_constraints(service, [constraint for constraint in constraints_of(service) if constraint != NO_NODE])


def with_stop(service: JsonObject) -> JsonObject:
    """The spec that runs no task."""
    return _with_count(with_bar(service), 0)


def without_stop(service: JsonObject, count: int) -> JsonObject:
    """The spec as it would be if it were not stopped. A replicated service gets `count` replicas."""
    return _with_count(without_bar(service), count) if is_stopped(service) else service


def _with_count(service: JsonObject, count: int) -> JsonObject:
    is_replicated = value_at(service, "Mode", "Replicated") is not None
    return {**service, "Mode": {"Replicated": {"Replicas": count}}} if is_replicated else service
