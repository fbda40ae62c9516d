"""The pages of `skep top`. Each fills its panes from the state, and divides the screen among them."""

import re
import time
from abc import ABC, abstractmethod
from functools import lru_cache, partial

from skep.cli.responses import (
    Event,
    NodeSummary,
    ReplicaSummary,
)
from skep.cli.terminal.output import display_width
from skep.cli.top.grid import Fleet, Matrix, choose_grid
from skep.cli.top.pane import Pane
from skep.cli.top.state import DESCRIBED, HEALTHY, Overview, Search, State, Subject
from skep.cli.top.summary import ProblemList, domain_list, event_parts, title, totals, unmanaged_lines
from skep.cli.top.symbols import GLYPHS, HEADINGS, RESOURCES, SIGNS, SWARM_LEADER, disk_figures, glyph, ready_count
from skep.cli.top.text import BOLD, GREY, SELECTED, Line, beside, elapsed, fit, flow, hang, wrap

SHORT = 16
"""A page with fewer lines shows only the pane that has the focus."""


class Page(ABC):
    """A title above panes, one of which has the focus. `hints` lists the keys for the bottom line."""

    hints: tuple[str, ...] = ("Esc back", "j/k move", "/ find")
    subject: Subject | None = None

    def __init__(self, *panes: Pane) -> None:
        self.panes = panes
        self.focus = panes[0]
        self.query = ""

    @abstractmethod
    def title(self, overview: Overview) -> Line: ...

    @abstractmethod
    def lines(self, state: State, width: int, height: int) -> list[Line]: ...

    def move(self, key: str) -> None:
        """Handle a key that moves the selection."""
        direction = -1 if key in {"up", "pageup", "s-tab"} else 1
        filled = [pane for pane in self.panes if pane.rows or pane is self.focus]
        if key in {"tab", "s-tab"}:
            self.focus = filled[(filled.index(self.focus) + direction) % len(filled)]
        elif key == "home":
            self.focus.rewind()
        elif key == "end":
            self.focus.end()
        elif key in {"up", "down", "pageup", "pagedown"}:
            moved = self.focus.page(direction) if key.startswith("page") else self.focus.step(direction)
            if not moved:
                self._leave_pane(direction)

    def _leave_pane(self, direction: int) -> None:
        """Move the focus past the end of its pane. The first two panes stand above each other, and act as one list."""
        target = self.panes[:2][0 if direction < 0 else -1]
        if target.rows and target is not self.focus:
            self.focus = target
            if direction < 0:
                target.end()
            else:
                target.rewind()

    def _keep_focus(self) -> None:
        """Move the focus off an empty pane, if another has rows."""
        if not self.focus.rows:
            self.focus = next((pane for pane in self.panes if pane.rows), self.focus)

    def _framed(self, pane: Pane, width: int, height: int) -> list[Line]:
        """The pane's lines and the rule below them."""
        if not pane.rows or height <= 0:
            return []
        return [*pane.lines(height - 1, pane is self.focus), pane.rule(width)][:height]

    def _upper_height(self, height: int, lower_needs: int) -> int:
        """The height of the first pane: half of the lines, and all that the others do not need."""
        upper = self.panes[0]
        if height < SHORT and upper.height(height) + 1 + lower_needs > height:
            return height if self.focus is upper else 0
        return max((height + 1) // 2, height - lower_needs)

    def _nothing(self, text: str, width: int) -> list[Line]:
        return [[], *wrap([("", f"Nothing matches '{self.query}'." if self.query else text)], width), []]


class OverviewPage(Page):
    """Problems, services and nodes, and recent events if there is room. If `complete`, nothing is abbreviated."""

    hints = ("j/k move", "←/→ nodes", "Enter describe", "l logs", "s shell", "/ find", "e events")

    def __init__(self, complete: bool = False) -> None:
        self._problems = Pane("problem")
        self._services = Pane("workload")
        self._nodes = Pane("node")
        self._unmanaged = Pane("text")
        super().__init__(self._problems, self._services, self._nodes, self._unmanaged)
        self._complete = complete
        self._grid = choose_grid(Search(Overview(), ""), 0)

    def title(self, overview: Overview) -> Line:
        return title(overview)

    def move(self, key: str) -> None:
        if key == "right" and self.focus is not self._nodes and self._nodes.rows:
            self.focus = self._nodes
        elif key == "right":
            self._nodes.sideways(1)
        elif key == "left" and self.focus is self._nodes and not self._nodes.sideways(-1):
            self.focus = self._services
        else:
            super().move(key)

    def _leave_pane(self, direction: int) -> None:
        if direction < 0 or self.focus is not self._nodes or isinstance(self._grid, Matrix):
            super()._leave_pane(direction)

    def lines(self, state: State, width: int, height: int) -> list[Line]:
        self._fill(state, width, height)
        lines: list[Line] = []
        if height >= SHORT:
            lines += domain_list(state.overview, width, height // 3)
            lines += flow(totals(state.overview), width)
        if height >= SHORT and (height > 24 or not self._problems.rows):
            lines.append([(GREY, "─" * width)])
        room = height - len(lines)
        heights = self._services.height(room), self._nodes.height(room)
        needed = sum(heights) if isinstance(self._grid, Matrix) else max(heights)
        lines += self._framed(self._problems, width, self._upper_height(room, needed + 1))
        room = height - len(lines)
        shown = self._framed(self._unmanaged, width, self._unmanaged_height(room, needed + 1))
        lines += self._grid_lines(width, room - len(shown)) + shown
        if self.query:
            is_empty = not any(pane.rows for pane in self.panes)
        else:
            is_empty = not state.overview.services and not self._unmanaged.rows
        if is_empty:
            lines += self._nothing("Create groups and workloads with `skep apply -f FILE`.", width)
        room = height - len(lines) - 2
        if room >= 2 and (events := self._recent_events(state)[:room]):
            heading = f"Recent events that match '{self.query}'" if self.query else "Recent events"
            lines.append([(BOLD, heading), (GREY, time.strftime("  times in %Z"))])
            lines += [label + message for label, message in (event_parts(event, state.now_s) for event in events)]
        return lines

    def _recent_events(self, state: State) -> list[Event]:
        """The notable events, newest first. A search also finds the routine ones."""
        return [event for event in _events(state, self.query) if self.query or not event.get("isRoutine")]

    def _unmanaged_height(self, height: int, grid_needs: int) -> int:
        """The height of the pane of unmanaged stacks.

        The stacks get the lines that the grid leaves. With the focus, or without services, they get half or more.
        """
        is_wanted = self.focus is self._unmanaged or not self._services.rows
        return max(height - grid_needs, (height + 1) // 2 if is_wanted else 0)

    def _fill(self, state: State, width: int, height: int) -> None:
        """Fill the panes from the state. The grid is built again only for another overview, query or width."""
        grid = self._grid
        if (grid.search.overview, grid.search.query, grid.width) != (state.overview, self.query, width):
            grid = choose_grid(Search(state.overview, self.query), width)
            self._grid = grid
        recent = (problem for problem in grid.search.problems if state.overview.is_shown(problem, state.now_s))
        problems = [problem for problem in recent if not state.overview.is_premature(problem)]
        listed = {problem["id"] for problem in problems}
        problems = [problem for problem in problems if problem.get("partOf") not in listed]
        given = {domain.advice for domain in state.overview.domains}
        problem_list = ProblemList(state, problems, width, self._complete, given)
        self._problems.fill([(problem["id"],) for problem in problems], problem_list.draw)
        self._services.fill(grid.service_rows, partial(grid.draw_service, now_s=state.now_s))
        if isinstance(grid, Fleet):
            self._nodes.fill(grid.node_rows, partial(grid.draw_nodes, highlight=self._highlight(state.overview)))
        else:
            self._nodes.fill(grid.node_rows, partial(grid.draw_nodes, brief=height < 10))
        words = self.query.casefold().split()
        unmanaged = state.overview.unmanaged.values()
        stacks = [stack for stack in unmanaged if all(word in stack["id"].casefold() for word in words)]
        self._unmanaged.fill([(stack["id"],) for stack in stacks], partial(unmanaged_lines, stacks, width=width))
        self._keep_focus()
        if self.focus is not self._problems:
            self._problems.rewind()  # the first problems are the most urgent

    def _highlight(self, overview: Overview) -> str:
        """The selected service, or that of the selected problem, whose replicas stand out. Otherwise ""."""
        if self.focus is self._problems and (problem := overview.problems.get(self.focus.selected)):
            return problem["subject"] if problem["kind"] == "workload" else ""
        return self.focus.selected if self.focus is self._services else ""

    def _grid_lines(self, width: int, height: int) -> list[Line]:
        grid = self._grid
        if isinstance(grid, Fleet):
            panes = (self._services, grid.label_width), (self._nodes, grid.tiles_width)
            return beside([(self._framed(pane, size, height), size) for pane, size in panes], gap=3)
        has_focus = self.focus is self._nodes
        if height < self._nodes.height(height) + 2 and not has_focus:
            return self._framed(self._services, width, height)
        head = self._nodes.lines(height, has_focus)
        return head + self._framed(self._services, width, height - len(head))


class DetailPage(Page):
    """A workload, node, group or cluster: its problems in full, its description and its replicas."""

    hints: tuple[str, ...] = ("Esc back", "j/k move", "Tab replicas", "l logs", "s shell", "/ find")
    subject: Subject

    def __init__(self, subject: Subject, name: str) -> None:
        self._text = Pane("text")
        self._replicas = Pane("replica")
        super().__init__(self._text, self._replicas)
        self.subject = subject
        self.name = name
        self._table: _ReplicaTable | None = None

    def title(self, overview: Overview) -> Line:
        return [(GREY, f"{self.subject[0]} "), (BOLD, f"{self.name} "), ready_count(overview, self.subject)]

    def lines(self, state: State, width: int, height: int) -> list[Line]:
        self._text.fill_text([] if self.query else self._description(state, width))
        table = self._table
        if table is None or (table.overview, table.query) != (state.overview, self.query):
            table = _ReplicaTable(state.overview, self._listed(state.overview), self.query)
            self._table = table
        self._replicas.fill(table.rows, partial(table.draw, now_s=state.now_s, width=width))
        self._keep_focus()
        lines = [[(GREY, "─" * width)]] if height > SHORT else []
        needed = self._replicas.height(height) + 2 if table.rows else 0
        lines += self._framed(self._text, width, self._upper_height(height - len(lines), needed))
        if table.rows and height - len(lines) > 2:
            lines.append(table.header())
        lines += self._framed(self._replicas, width, height - len(lines))
        return lines if self.focus.rows else lines + self._nothing("There are no replicas.", width)

    def _listed(self, overview: Overview) -> list[ReplicaSummary]:
        return overview.replicas_of(self.subject)

    def _description(self, state: State, width: int) -> list[Line]:
        problems = state.overview.problems_of(self.subject)
        given = {domain.advice for domain in state.overview.domains if self.subject == ("workload", domain.service)}
        draw = ProblemList(state, problems, width, complete=True, given=given).draw
        lines = [line for row in range(len(problems)) for line in (*draw(row, ""), [])]
        kind, id = self.subject
        if kind == "node":
            return lines + _node_facts(state.overview.nodes.get(id), state.now_s, width)
        if kind == "workload" and (use := state.overview.uses.get(id)):
            for resource in RESOURCES:
                summary = resource.service_summary(state.overview.services[id], use)
                lines += hang([(GREY, f"{resource.label + ':':<12}")], summary, width)
        loading = ("Loading…",) if kind in DESCRIBED else ()
        return lines + _styled_description(state.descriptions.get(self.subject, loading), width)


@lru_cache(maxsize=1)
def _styled_description(texts: tuple[str, ...], width: int) -> list[Line]:
    """Wrap the output of `describe`, with grey labels and column names."""
    lines = []
    for text in texts:
        match = re.match(r"[A-Z][a-z ]{1,9}: +", text)
        label = match[0] if match else ""
        lines += hang([(GREY, label)], [(GREY if text.isupper() else "", text.removeprefix(label))], width)
    return lines


class ChoicePage(DetailPage):
    """Asks for the replica to use for an `action`: logs or shell."""

    hints = ("Esc back", "j/k move", "Enter choose", "/ find")

    def __init__(self, subject: Subject, name: str, action: str) -> None:
        super().__init__(subject, name)
        self.action = action

    def title(self, overview: Overview) -> Line:
        return [(BOLD, f"Choose a replica for the {self.action}  "), *super().title(overview)]

    def _listed(self, overview: Overview) -> list[ReplicaSummary]:
        return candidates(overview, self.subject, self.action)

    def _description(self, state: State, width: int) -> list[Line]:
        return []


def candidates(overview: Overview, subject: Subject, action: str) -> list[ReplicaSummary]:
    """The replicas that can serve an action. A shell needs a container that may be running."""
    excluded = {"dead", "missing", "waiting", "completed"} if action == "shell" else set()
    return [replica for replica in overview.replicas_of(subject) if replica["state"] not in excluded]


class _ReplicaTable:
    """The replicas that match a query, unhealthy ones first."""

    def __init__(self, overview: Overview, replicas: list[ReplicaSummary], query: str) -> None:
        self.overview = overview
        self.query = query
        nodes = {id: node["name"] for id, node in overview.nodes.items()}
        self._nodes = nodes
        for word in query.casefold().split():
            replicas = [
                replica
                for replica in replicas
                if word in f"{replica['id']} {replica['state']} {nodes.get(replica['node'], '')}".casefold()
            ]
        self._replicas = sorted(
            replicas,
            key=lambda replica: (replica["state"] in HEALTHY, replica["service"], len(replica["id"]), replica["id"]),
        )
        self.rows = [(replica["id"],) for replica in self._replicas]
        self._name_width = 2 + max([len("REPLICA"), *(display_width(id) for (id,) in self.rows)])
        self._node_width = 2 + max([len("NODE"), *map(display_width, nodes.values())])

    def header(self) -> Line:
        return [(GREY, f"{'REPLICA':<{self._name_width}}{'NODE':<{self._node_width}}STATE         SINCE  RESTARTS")]

    def draw(self, row: int, selected: str, now_s: float, width: int) -> list[Line]:
        replica = self._replicas[row]
        since = elapsed(now_s - replica["sinceSeconds"]) if replica["sinceSeconds"] else "-"
        line = [
            *fit([(SELECTED if selected else "", replica["id"])], self._name_width),
            *fit([("", self._nodes.get(replica["node"], "-"))], self._node_width),
            glyph(replica["state"]),
            ("", f" {replica['state']:<9} {since:>7}  {replica['restarts']:>8}  "),
        ]
        return hang(line, [(GREY, replica["error"])] if replica["error"] else [], width)


def _node_facts(node: NodeSummary | None, now_s: float, width: int) -> list[Line]:
    if node is None:
        return wrap([("", "This node no longer exists.")], width)
    texts = {
        "State": node["state"],
        "Availability": node["availability"],
        "Role": node["role"] + (f" ({SWARM_LEADER})" if node["leader"] else ""),
        "Address": node["address"],
        "Cluster": node["cluster"],
        "Group": node["group"],
        "Machine": node["machine"],
        "Node ID": node["nodeId"],
    }
    facts = {resource.label: resource.summary(node) for resource in RESOURCES if node[resource.total_key]}
    if disk := node.get("disk"):
        facts["Disk"] = [*disk_figures(node, width), (GREY, f", {elapsed(now_s - disk['measuredSeconds'])} ago")]
    facts |= {label: [("", text)] for label, text in texts.items() if text}
    return [line for label, fact in facts.items() for line in hang([(GREY, f"{label + ':':<14}")], fact, width)]


class EventsPage(Page):
    """Recent events in full, newest first."""

    def __init__(self) -> None:
        super().__init__(Pane("event"))

    def title(self, overview: Overview) -> Line:
        return [(BOLD, "Recent events"), (GREY, time.strftime("  times in %Z; `skep events` lists all"))]

    def lines(self, state: State, width: int, height: int) -> list[Line]:
        events = _events(state, self.query)
        self.focus.fill(
            [(str(event["seq"]),) for event in events],
            lambda row, selected: hang(*event_parts(events[row], state.now_s, bool(selected)), width),
        )
        return self._framed(self.focus, width, height) or self._nothing("There are no events.", width)


def _events(state: State, query: str) -> list[Event]:
    events = list(reversed(state.events))
    for word in query.casefold().split():
        events = [
            event for event in events if word in f"{event['key']} {event['reason']} {event['message']}".casefold()
        ]
    return events


KEYS = {
    "j k ↓ ↑": "Select the next or previous row",
    "→ ←": "Select a node, or return to the services",
    "PgDn PgUp": "Move by a page; g and G go to the first and last row",
    "Tab": "Go to the next part of the screen",
    "/": "Find by name, domain, image or node. All words must match.",
    "Enter d": "Describe the selection",
    "l": "Follow the logs, or those of a job's latest run",
    "s": "Open a shell in a replica",
    "e": "List recent events",
    "Esc": "Clear the search, or go back",
    "q Ctrl-C": "Quit",
}
MEANINGS = {
    "needs-you": "Waiting will not help, or has not helped for a long time",
    "under-way": "skep or the Swarm is working on it",
    "on-purpose": "A user drained, paused or stopped it",
}
FIGURES = {
    "1.5/4 22%": "1.5 of 4 cores are reserved, and containers use 22%",
    "38|22": "38% are reserved and 22% used; - means not measured",
    "≥90M/512M": "The busiest replica's use and limit; ≥ if some are not measured",
    "*": "The Swarm's leader. `skep leader` names skep's.",
}


class HelpPage(Page):
    """The keys and the legend."""

    def __init__(self) -> None:
        super().__init__(Pane("text"))

    def title(self, overview: Overview) -> Line:
        return [(BOLD, "Keys and legend")]

    def lines(self, state: State, width: int, height: int) -> list[Line]:
        entries = [([(BOLD, key)], text) for key, text in KEYS.items()]
        entries += [([], ""), *(([SIGNS[id], (BOLD, f" {HEADINGS[id]}")], text) for id, text in MEANINGS.items())]
        entries += [([("", figure)], text) for figure, text in FIGURES.items()]
        query = self.query.casefold()
        lines = [
            line
            for label, text in entries
            if query in text.casefold()
            for line in hang(fit(label, 14), [("", text)], width)
        ]
        states = (
            [shape, ("", " earlier release" if name == "old" else f" {name}")]
            for name, shape in reversed(GLYPHS.items())
        )
        self.focus.fill_text([*lines, [], *flow(states, width)])
        return self._framed(self.focus, width, height)
