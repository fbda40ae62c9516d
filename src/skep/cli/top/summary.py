"""Draws the verdict, the domains, the totals, problems and events."""

import time
from collections.abc import Collection, Sequence
from functools import lru_cache

from skep.cli.responses import (
    ClusterSummary,
    Event,
    ProblemView,
    ServiceSummary,
    UnmanagedStackView,
)
from skep.cli.terminal.output import display_width, localised, plain
from skep.cli.top.state import Overview, State
from skep.cli.top.symbols import HEADINGS, RESOURCES, SIGNS, ready_count
from skep.cli.top.text import (
    AMBER,
    BOLD,
    GREEN,
    GREY,
    RED,
    SELECTED,
    Line,
    beside,
    countdown,
    counted,
    elapsed,
    fit,
    flow,
    hang,
    join,
    spread,
    wrap,
)
from skep.cli.views import domain_lines
from skep.cli.views.domain_lines import all_of
from skep.installation.selection import site_command, with_site_commands

WIDE = 130
"""From this width on, the parts of a problem stand in columns."""
CAUSE_WIDTH_MAX = 90
HEADING_WIDTH = max(map(len, HEADINGS.values()))
SINCE_WIDTH = len("for 119 min")


def title(overview: Overview) -> Line:
    """The verdict on the domains, if there are any, and that on the services."""
    services = (BOLD, verdict(overview))
    if not overview.domains:
        return [services]
    style = f"{RED} {BOLD}" if overview.domains[0].is_down else BOLD
    return [(style, domain_lines.verdict(overview.domains)), ("", ". "), services]


@lru_cache(maxsize=1)
def domain_list(overview: Overview, width: int, height: int) -> list[Line]:
    """The domains in trouble with their notes, and then the names of the others, in at most `height` lines."""
    lines: list[Line] = []
    for domain in overview.domains:
        if not domain.is_well:
            mark = (RED, "✖ ") if domain.is_down else (AMBER, "! ") if domain.state == "answering" else (GREY, "? ")
            lines += hang([mark, (BOLD, plain(domain.name)), ("", " ")], [("", plain(domain.result))], width)
    notes: list[Line] = []
    for note in domain_lines.notes(overview.domains):
        indent = " " * (2 + len(note) - len(note.lstrip()))
        notes += hang([("", indent)], [("", note.lstrip())], width)
    well = flow(([(GREEN, "✓ "), ("", plain(domain.name))] for domain in overview.domains if domain.is_well), width)
    lines = _first(lines, max(2, height - len(notes) - bool(well))) + notes
    return _first(lines + well, height)


def _first(lines: list[Line], height: int) -> list[Line]:
    """The lines that fit. If some do not, the last line counts them."""
    if len(lines) <= height:
        return lines
    return [
        *lines[: height - 1],
        [(GREY, f"  and {len(lines) - height + 1} more lines: {site_command('skep status')}")],
    ]


@lru_cache(maxsize=1)
def verdict(overview: Overview) -> str:
    """One sentence about all services outside sandboxes."""
    services = [service for service in overview.services.values() if not service.get("inSandbox")]
    others = [
        service for service in services if not service.get("stopped") or service["ready"] or overview.is_stale(service)
    ]
    stopped = len(services) - len(others)
    if not stopped:
        return _verdict(overview, services)
    if others:
        return f"{_verdict(overview, others)}; {stopped} {'is' if stopped == 1 else 'are'} stopped"
    return f"{services[0]['id']} is stopped" if stopped == 1 else f"{all_of(stopped, 'service')} are stopped"


def _verdict(overview: Overview, services: Sequence[ServiceSummary]) -> str:
    unknown = sum(overview.is_stale(service) for service in services)
    short = sum(service["ready"] < service["desired"] and not overview.is_stale(service) for service in services)
    if len(services) == 1:
        name = services[0]["id"]
        text = f"The state of {name} is unknown" if unknown else f"{name} is {'not ' if short else ''}ready"
    elif short:
        text = f"{short} of {len(services)} services {'is' if short == 1 else 'are'} not ready"
        text += f", {unknown} unknown" if unknown else ""
    elif unknown:
        text = f"The state of {unknown} of {len(services)} services is unknown"
    elif services:
        text = f"{all_of(len(services), 'service')} are ready"
    else:
        text = "skep manages no services yet" if overview.unmanaged else "No services yet"
    if not short and not unknown and (urgent := urgent_count(overview)):
        return f"{text}, but {counted(urgent, 'problem')} {'needs' if urgent == 1 else 'need'} you"
    return text


def urgent_count(overview: Overview) -> int:
    """The number of problems that need the user."""
    return sum(problem["attention"] == "needs-you" for problem in overview.unresolved() if not problem.get("partOf"))


@lru_cache(maxsize=1)
def totals(overview: Overview) -> list[Line]:
    """The counts of replicas, nodes and managers, and the resources of the ready nodes."""
    parts: list[Line] = []
    if services := overview.services.values():
        up = sum(service["ready"] for service in services if not overview.is_stale(service))
        unknown = sum(service["desired"] for service in services if overview.is_stale(service))
        parts.append(_total("Replicas", up, sum(service["desired"] for service in services), unknown))
    known = [node for node in overview.nodes.values() if node["state"] != "unknown" and not overview.is_stale(node)]
    ready = [node for node in known if node["state"] == "ready"]
    if overview.nodes:
        parts.append(_total("Nodes", len(ready), len(overview.nodes), len(overview.nodes) - len(known)))
    if swarms := [cluster for cluster in overview.clusters.values() if cluster["managers"]]:
        parts.append(_manager_total(swarms))
    if sized := [node for node in ready if node["cpus"]]:
        parts += [[(GREY, f"{resource.label} "), *resource.summary(*sized)] for resource in RESOURCES]
    return parts


def _total(label: str, ready: int, wanted: int, unknown: int) -> Line:
    """A count such as `Nodes 2/3, 1 unknown`, or `Nodes unknown`."""
    if unknown and unknown == wanted:
        return [(GREY, f"{label} "), ("", "unknown")]
    return [(GREY, f"{label} "), ("", f"{ready}/{wanted}"), *([(GREY, f", {unknown} unknown")] if unknown else [])]


def _manager_total(swarms: Sequence[ClusterSummary]) -> Line:
    """The count of managers. If all are known, it adds how many may fail in the weakest Swarm."""
    reachable = sum(swarm["managersReachable"] for swarm in swarms if not swarm["stale"])
    unknown = sum(swarm["managers"] for swarm in swarms if swarm["stale"])
    line = _total("Managers", reachable, sum(swarm["managers"] for swarm in swarms), unknown)
    if unknown:
        return line
    weakest = min(swarms, key=lambda swarm: swarm["managersMayFail"])
    where = f" in {weakest['id']}" if len(swarms) > 1 else ""
    return [*line, (GREY, f", {weakest['managersMayFail'] or 'none'} may fail{where}")]


class ProblemList:
    """Draws problems as rows. Unless `complete`, errors and affected services take one line each.

    `given` is the advice that the screen shows elsewhere.
    """

    def __init__(
        self, state: State, problems: Sequence[ProblemView], width: int, complete: bool, given: Collection[str] = ()
    ) -> None:
        self._given = given
        self._advised = {problem["advice"]: problem for problem in reversed(problems)}
        self._state = state
        self._problems = problems
        self._width = width
        self._complete = complete
        self._name_width = min(36, max((display_width(problem["name"]) for problem in problems), default=0) + 8)

    def draw(self, row: int, selected: str) -> list[Line]:
        problem = self._problems[row]
        section = self._state.overview.section_of(problem)
        is_first = not row or self._state.overview.section_of(self._problems[row - 1]) != section
        has_heading = section in HEADINGS and is_first
        heading = [[(BOLD if section == "needs-you" else GREY, HEADINGS[section])]] if has_heading else []
        mark = [[(GREEN, "✓") if section == "resolved" else SIGNS[section]]]
        if self._width < 60:
            return heading + beside([(mark, 1), (self._body(problem, selected, self._width - 2), self._width - 2)])
        width = self._width - HEADING_WIDTH - 3
        return beside([(heading, HEADING_WIDTH), (mark, 1), (self._body(problem, selected, width), width)])

    def _body(self, problem: ProblemView, selected: str, width: int) -> list[Line]:
        """The problem without its heading and sign: in columns on a wide screen, otherwise as wrapped text."""
        count = ready_count(self._state.overview, (problem["kind"], problem["subject"]))
        name = [(SELECTED if selected else BOLD, problem["name"]), *([("", " "), count] if count[1] else [])]
        if self._state.overview.is_resolved(problem):
            name = fit(name, self._name_width) if self._width >= WIDE else name
            return [[*name, (GREEN, "  resolved: "), (GREY, with_site_commands(problem["cause"]))]]
        since = f"for {elapsed(self._state.now_s - problem['sinceSeconds'])}" if problem["sinceSeconds"] else ""
        cause = ("", localised(problem["cause"]))
        steps = self._steps(problem)
        if self._width < WIDE:
            if width < 40:
                lines = wrap([*name, ("", "  "), cause, (GREY, f" {since}")], width)
            else:
                lines = wrap([*name, ("", "  "), cause], width - SINCE_WIDTH - 1)
                lines[0] = spread(lines[0], [(GREY, since)], width)
            lines += self._notes(problem, width)
            if steps:
                lines += hang([(GREY, "→ ")], join(steps, ", "), width)
            return lines
        steps_width = width * 3 // 10
        cause_width = width - self._name_width - SINCE_WIDTH - steps_width - 6
        spare = max(0, cause_width - CAUSE_WIDTH_MAX)
        cause_width = cause_width - spare
        steps_width = steps_width + spare
        columns = [
            (wrap(name, self._name_width), self._name_width),
            (wrap([cause], cause_width) + self._notes(problem, cause_width), cause_width),
            ([[(GREY, since.rjust(SINCE_WIDTH))]], SINCE_WIDTH),
            ([line for step in steps for line in wrap(step, steps_width)], steps_width),
        ]
        return beside(columns, gap=2)

    def _steps(self, problem: ProblemView) -> list[Line]:
        """The next automatic steps. Without any, the user's command comes next."""
        steps = []
        for step, at_s, style, prefix in (
            (problem["next"], problem["nextAtSeconds"], "", ""),
            (problem["then"], problem["thenAtSeconds"], GREY, "then "),
        ):
            if step:
                is_timed = at_s and not self._state.outage
                when = [(f"{style} {BOLD}", f" {countdown(at_s, self._state.now_s)}")] if is_timed else []
                steps.append([(style, prefix + step), *when])
        if not steps and problem["command"] and not self._complete:
            return [[(GREY, "run: "), ("", site_command(problem["command"]))]]
        return steps

    def _advice(self, problem: ProblemView) -> str:
        """The problem's advice, unless the screen has it further up."""
        if not problem["advice"] or problem["advice"] in self._given:
            return ""
        first = self._advised[problem["advice"]]
        return problem["advice"] if first is problem else f"Same advice as for {first['name']}."

    def _notes(self, problem: ProblemView, width: int) -> list[Line]:
        overview = self._state.overview
        services = [id for id in problem["services"] if ("workload", id) != (problem["kind"], problem["subject"])]
        affected = ", ".join(f"{id} {ready_count(overview, ('workload', id))[1]}".rstrip() for id in services)
        label = f"affects {len(services)} services: " if len(services) > 3 else "affects "
        notes = [("", BOLD, problem.get("outage", "")), ("", GREY, problem["error"]), (label, GREY, affected)]
        notes += (("", GREY, plain(effect)) for effect in problem.get("effects", ()))
        if not self._complete:
            return [fit([(style, label + with_site_commands(text))], width) for label, style, text in notes if text]
        nodes = [overview.nodes[id]["name"] for id in problem["nodes"] if id in overview.nodes]
        notes += [
            ("on ", GREY, ", ".join(name for name in nodes if name != problem["name"])),
            ("", "", self._advice(problem)),
            ("run: ", BOLD, site_command(problem["command"])),
        ]
        return [line for label, style, text in notes if text for line in wrap([(GREY, label), (style, text)], width)]


def unmanaged_lines(stacks: Sequence[UnmanagedStackView], row: int, selected: str, width: int) -> list[Line]:
    """A stack that runs without skep, with the command that adopts it. The first one has the heading."""
    stack = stacks[row]
    heading = [] if row else wrap([(BOLD, "Not managed by skep"), (GREY, "  adopt a stack with its file")], width)
    name = [(SELECTED if selected else "", stack["name"]), (GREY, f" {counted(stack['services'], 'service')}")]
    label_width = min(width // 2, 14 + max(display_width(other["name"]) for other in stacks))
    return heading + hang([("", "  "), *fit(name, label_width)], [("", site_command(stack["command"]))], width)


def event_parts(event: Event, now_s: float, selected: bool = False) -> tuple[Line, Line]:
    """The time and key of an event, and its message. Events older than a day show their date."""
    when = time.strftime(
        "%H:%M:%S" if now_s - event["atSeconds"] < 86400 else "%b %d  ", time.localtime(event["atSeconds"])
    )
    label = [(SELECTED if selected else GREY, when), (GREY, f"  {event['key']:<18}  ")]
    message = [(GREY, f"{event['reason']}: "), ("", localised(event["message"]))]
    return label, message
