"""Rewrites a Swarm service's spec so that it runs no task, without changing its template.

A stopped service has a constraint that no node meets. That stops global services and jobs, which have no count, and
keeps other tools from starting a task by scaling. Like a drain's, the constraint is no part of a workload's spec.
"""

from skep.model.engine import Service, Task, constraints_of, with_constraints
from skep.model.json import JsonObject, value_at

NO_NODE = "node.id==skep.stopped"


def is_stopped(service: JsonObject) -> bool:
    """Whether skep has stopped the service with this spec."""
    return NO_NODE in constraints_of(service)


def is_barred(service: Service, task: Task) -> bool:
    """Whether the task was made under the service's stop, and so never gets a node."""
    return is_stopped(service.spec) and task.placement == service.placement


def wants_tasks(service: JsonObject) -> bool:
    """Whether the spec is not fully stopped: it lacks the constraint, or still asks for replicas."""
    return not is_stopped(service) or bool(value_at(service, "Mode", "Replicated", "Replicas"))


def with_stop(service: JsonObject) -> JsonObject:
    """The spec that runs no task."""
    return _with_constraints_and_count(service, [*constraints_of(without_stop(service, 0)), NO_NODE], 0)


def without_stop(service: JsonObject, count: int) -> JsonObject:
    """The spec as it would be if it were not stopped. A replicated service gets `count` replicas."""
    if not is_stopped(service):
        return service
    return _with_constraints_and_count(
        service, [constraint for constraint in constraints_of(service) if constraint != NO_NODE], count
    )


def _with_constraints_and_count(service: JsonObject, constraints: list[str], count: int) -> JsonObject:
    is_replicated = value_at(service, "Mode", "Replicated") is not None
    mode: JsonObject = {"Mode": {"Replicated": {"Replicas": count}}} if is_replicated else {}
    return {**with_constraints(service, constraints), **mode}
