"""Validates `depends_on`.

Docker accepts any list of names here and ignores it. A bad entry without a condition is therefore only a warning.
"""

from typing import Literal

from skep.model.errors import shortened
from skep.model.stack import Dependency
from skep.specs.compose.report import QUOTED_MAX, Report
from skep.specs.compose.shapes import Section

_CONDITIONS: dict[str, Literal["healthy", "completed"]] = {
    "service_healthy": "healthy",
    "service_completed_successfully": "completed",
}

_Graph = dict[str, dict[str, Section]]


def dependencies(project: Section, report: Report) -> dict[str, tuple[Dependency, ...]]:
    """The dependencies of each service. They name only services of the stack, and have no cycle."""
    services = project.section("services")
    graph = {name: _defined(services.section(name, "depends_on"), project, report) for name in sorted(services)}
    _break_cycles(graph, report)
    return {
        name: tuple(
            Dependency(target, _CONDITIONS.get(entry.get("condition", ""), "started"), entry.get("required", True))
            for target, entry in entries.items()
        )
        for name, entries in graph.items()
    }


def _defined(entries: Section, project: Section, report: Report) -> dict[str, Section]:
    """The entries of `depends_on` that name a service of the stack. The others are reported."""
    services = project.section("services")
    for name, entry in entries.items():
        if name in project.section("disabled"):
            advice = "set COMPOSE_PROFILES in .env" if report.is_folder else "add --profile"
            if entry.get("required", True) or not report.has_compose_key:  # the service has a warning of its own
                _reject(entry, f"service {entry.place.quote(name)} is in no active profile; {advice}", report)
        elif name not in services.places:
            _reject(entry, f"undefined service {entry.place.quote(name)}{report.suggest(name, services)}", report)
    return {name: entries[name] for name in sorted(entries) if name in services}


def _break_cycles(graph: _Graph, report: Report) -> None:
    """Search depth first, and remove each dependency that closes a cycle."""
    unvisited = {name: iter(list(entries)) for name, entries in graph.items()}
    for start in graph:
        trail = {start: None}
        while trail:
            current = next(reversed(trail))
            target = next(unvisited[current], None)
            if target is None:
                trail.popitem()
            elif target in trail:
                names = [*trail, target]
                cycle = shortened(" -> ".join(names[names.index(target) :]), QUOTED_MAX)
                _reject(graph[current].pop(target), f"dependency cycle {cycle}", report)
            else:
                trail[target] = None


def _reject(entry: Section, message: str, report: Report) -> None:
    """Report a bad entry: as an error if it is required and has a condition, otherwise as a warning."""
    if "condition" in entry and entry.get("required", True):
        report.error(entry.place, message)
    else:
        report.warn(entry.place, f"ignored: {message}")
