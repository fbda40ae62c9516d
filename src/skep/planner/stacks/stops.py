"""Orders the stops and starts of a stack's services by their `depends_on`."""

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import replace
from graphlib import TopologicalSorter

from skep.model.lifecycle import Stop
from skep.model.stack import Dependency
from skep.model.state import ConditionType
from skep.planner.stacks.deploy import ServiceFacts


def start_order(dependencies: Mapping[str, Sequence[Dependency]]) -> list[str]:
    """The services, each after those that it depends on."""
    graph = {name: [dependency.service for dependency in dependencies[name]] for name in sorted(dependencies)}
    return [name for name in TopologicalSorter(graph).static_order() if name in dependencies]


def across_jobs(dependencies: Mapping[str, Sequence[Dependency]]) -> dict[str, tuple[Dependency, ...]]:
    """Give each service the dependencies of the jobs that it awaits too, since a completed job delays nothing."""

    def all_of(name: str) -> Iterator[Dependency]:
        for dependency in dependencies.get(name, ()):
            yield dependency
            yield from all_of(dependency.service) if dependency.condition == "completed" else ()

    return {name: tuple(dict.fromkeys(all_of(name))) for name in dependencies}


def next_stops(services: Sequence[ServiceFacts], whole: Stop | None) -> Iterator[tuple[str, Stop | None]]:
    """The services whose turn has come, each with its next stop. None starts it.

    `whole` is the stop of the whole stack. It reaches the services that a crash has kept from getting it.
    """
    deployed = {service.name: service for service in services if service.view and not service.view.removed}
    if whole:
        missed = [name for name, service in deployed.items() if not (service.stop and service.stop.is_wanted)]
        for name in missed:
            yield name, whole if deployed[name].stop else replace(whole, phase="queued")
        if missed:
            return
    needs = across_jobs({service.name: service.depends_on for service in services})
    needed = {need.service for name, service in deployed.items() if _is_stopping(service) for need in needs[name]}
    for name, service in deployed.items():
        are_met = (_is_met(need, deployed[need.service]) for need in needs[name] if need.service in deployed)
        if service.stop and service.stop.phase == "queued" and name not in needed:
            yield name, replace(service.stop, phase="stopped")
        elif service.stop and service.stop.phase == "ending" and all(are_met):
            yield name, None


def _is_stopping(service: ServiceFacts) -> bool:
    return bool(service.stop and service.stop.is_wanted and service.view and not service.view.converged)


def _is_met(dependency: Dependency, service: ServiceFacts) -> bool:
    """Whether the dependency on `service` lets another service start. One that stays stopped is not waited for."""
    view = service.view
    if service.stop or view is None:
        return service.stop is None or service.stop.is_wanted
    has_failed = any(
        condition.type is ConditionType.PROGRESSING and not condition.status for condition in view.conditions
    )
    if has_failed and not dependency.required:
        return True
    if dependency.condition == "completed":
        return view.converged and view.completed >= view.desired
    is_started = dependency.condition == "started" and view.current > 0
    return is_started or view.converged or 0 < view.desired <= view.ready
