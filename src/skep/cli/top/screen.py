"""The stack of open pages. Turns keys into navigation and commands, and the state into a frame."""

import sys
from collections.abc import Iterable
from dataclasses import dataclass

from skep.cli.terminal.output import plain
from skep.cli.top.pages import ChoicePage, DetailPage, EventsPage, HelpPage, OverviewPage, Page, candidates
from skep.cli.top.state import Overview, State, Subject
from skep.cli.top.text import AMBER, BOLD, GREEN, GREY, SELECTED, Line, elapsed, fit, flow, spread, width_of, wrap

ALIASES = {"j": "down", "k": "up", "g": "home", "G": "end", " ": "pagedown", "c-f": "pagedown", "c-b": "pageup"}


@dataclass(frozen=True)
class Action:
    """A request to leave the screen: quit, or the logs, the output of a job's latest run, or the shell of `target`."""

    name: str
    target: str = ""


class Screen:
    """The open pages, the search prompt and the footer.

    Keys apply to the last frame, so they act on what the user saw.
    """

    def __init__(self) -> None:
        self._pages: list[Page] = [OverviewPage()]
        self._state = State(Overview(), 0.0)
        self._size = (80, 24)
        self._filled: tuple[Page, str] | None = None
        self._typing = False
        self._notice = ""

    @property
    def page(self) -> Page:
        return self._pages[-1]

    @property
    def shows_time(self) -> bool:
        """Whether the frame changes as time passes."""
        state = self._state
        return bool(state.outage or self.page.subject or self._pages[0].panes[0].rows or state.overview.scheduled)

    def frame(self, state: State, width: int, height: int) -> list[Line]:
        """Exactly `height` lines of `width` columns."""
        self._state = state
        self._size = (width, height)
        self._filled = (self.page, self.page.query)
        status = [(GREEN, "●"), (GREY, " Live")] if width >= 50 and not state.outage else []
        head = [spread(self.page.title(state.overview), status, width)]
        banner = _outage_banner(state, width)[: max(1, height // 6)] if state.outage else []
        room = max(1, height - len(banner) - 2)
        body = self.page.lines(state, width, room)[:room]
        lines = [*head, *body, *([] for _ in range(room - len(body)))]
        if state.outage:
            lines = [[(f"{style} {GREY}", text) for style, text in line] for line in lines]
        return [fit(line, width) for line in [*banner, *lines, self._footer(width)][:height]]

    def _footer(self, width: int) -> Line:
        if self._notice:
            return [(f"{AMBER} {BOLD}", self._notice)]
        query = self.page.query
        if self._typing:
            hints = _hints(("Enter keep", "Esc clear"), width) if width - len(query) > 30 else []
            return spread([(BOLD, "/"), ("", query[-max(1, width - 2) :]), (SELECTED, " ")], hints, width)
        keys = [hint for hint in self.page.hints if not (self._state.outage and hint.split()[0] in {"l", "s"})]
        if query:
            keys = ["Esc clear", *(hint for hint in keys if hint.split()[0] != "Esc")]
        left = [(SELECTED, f"/{query}"), ("", "  ")] if query else []
        right = _hints(("? help", "q quit"), width)
        return spread(left + _hints(keys, width - width_of(left + right) - 2), right, width)

    def press(self, key: str) -> Action | None:
        """Handle a character, or a key name such as `enter` or `c-u`."""
        self._notice = ""
        page = self.page
        if not self._typing and self._filled != (page, page.query):
            self.frame(self._state, *self._size)  # the user has typed ahead of the screen
        if key == "c-c" or (key == "q" and not self._typing):
            return Action("quit")
        if key == "escape":
            self._back()
        elif self._typing:
            self._edit(key)
        elif key == "/":
            self._typing = True
        elif key in {"?", "e"}:
            self._toggle(HelpPage() if key == "?" else EventsPage())
        elif key == "enter" and isinstance(page, ChoicePage):
            return self._run(page.action)
        elif key in {"enter", "d"}:
            self._describe()
        elif key in {"l", "s"}:
            return self._run("logs" if key == "l" else "shell")
        else:
            page.move(ALIASES.get(key, key))
        return None

    def paste(self, text: str) -> None:
        """Pasted text goes into the search, and is never taken for keys."""
        self._typing = True
        self.page.query += plain(text)

    def _back(self) -> None:
        if self._typing or self.page.query:
            self._typing = False
            self.page.query = ""
        elif len(self._pages) > 1:
            self._pages.pop()

    def _toggle(self, page: Page) -> None:
        if type(self.page) is type(page):
            self._pages.pop()
        else:
            self._pages.append(page)

    def _edit(self, key: str) -> None:
        page = self.page
        if key == "enter":
            self._typing = False
        elif key == "backspace":
            page.query = page.query[:-1]
        elif key == "c-w":
            page.query = page.query[: page.query.rstrip().rfind(" ") + 1]
        elif key == "c-u":
            page.query = ""
        elif len(key) == 1 and key.isprintable():
            page.query += key
        else:
            page.move(key)

    def _selection(self) -> tuple[Subject, str] | None:
        """The selected subject and its name."""
        page = self.page
        overview = self._state.overview
        kind = page.focus.kind
        id = page.focus.selected
        if not id or kind in {"event", "text"}:
            return (page.subject, page.name) if isinstance(page, DetailPage) else None
        if kind == "problem":
            problem = overview.problems[id]
            return (problem["kind"], problem["subject"]), problem["name"]
        return (kind, id), overview.nodes[id]["name"] if kind == "node" else id

    def _describe(self) -> None:
        """Open the detail page of the selection.

        A replica leads from its workload to its node, and from its node to its workload.
        """
        if (selection := self._selection()) is None:
            return
        subject, name = selection
        if subject[0] == "replica":
            replica = self._state.overview.replicas[name]
            node = self._state.overview.nodes.get(replica["node"])
            subject = ("workload", replica["service"])
            name = replica["service"]
            if subject == self.page.subject and node:
                subject = ("node", node["id"])
                name = node["name"]
        if subject != self.page.subject:
            self._pages.append(DetailPage(subject, name))

    def _run(self, action: str) -> Action | None:
        """The action for the selection's logs or shell. None after showing a notice or a choice of replicas instead."""
        selection = self._selection()
        if self._state.outage or selection is None:
            outage = f"{self._state.stale_cause or 'The server is unreachable'}."
            self._notice = outage if self._state.outage else "Select a service or a node first."
            return None
        (kind, id), name = selection
        if kind == "replica" or (kind, action) == ("workload", "logs"):
            if isinstance(self.page, ChoicePage):
                self._pages.pop()
            is_job = kind == "workload" and id in self._state.overview.scheduled
            return Action("output" if is_job else action, id)
        replicas = candidates(self._state.overview, (kind, id), action)
        if len(replicas) == 1 and kind == "workload":
            return Action(action, replicas[0]["id"])
        if not replicas:
            self._notice = f"The {kind} {name} has no running replica."
        elif not isinstance(self.page, ChoicePage):
            self._pages.append(ChoicePage((kind, id), name, action))
        return None


def complete_frame(state: State, width: int) -> list[Line]:
    """The whole overview, with as many lines as it needs and no selection."""
    page = OverviewPage(complete=True)
    lines = [*wrap(page.title(state.overview), width), *page.lines(state, width, sys.maxsize)]
    return [[(style.removesuffix("reverse"), text) for style, text in line] for line in lines]


def _outage_banner(state: State, width: int) -> list[Line]:
    cause = state.stale_cause or "No connection"
    remedy = "Waiting" if state.stale_cause else "Reconnecting"
    text = f"{cause}. This screen is {elapsed(state.age_s)} old. {remedy}…"
    return [[(f"{AMBER} {SELECTED}", text.ljust(width))], *wrap([("", state.outage)], width)]


def _hints(hints: Iterable[str], width: int) -> Line:
    """As many hints as fit. The help page lists all keys."""
    parts = (hint.partition(" ") for hint in hints)
    return flow(([(BOLD, key), (GREY, f" {text}")] for key, _, text in parts), width, "  ")[0]
