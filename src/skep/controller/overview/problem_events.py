"""Chooses the events for problems that appear, change hands or are resolved. Time is an argument."""

import math
from collections.abc import Iterable, Mapping
from dataclasses import dataclass

from skep.model.overview import Attention, ProblemView
from skep.planner.object_problems import listing

SETTLE_S = 5.0
"""A change is reported once it has lasted this long, so a brief or flapping problem causes no events."""

BURST, WINDOW_S = 20, 60.0
"""At most BURST changes in a window get their own events. The others wait, or are summarised if they are many."""

ROUTINE = frozenset(
    {
        "Pending",
        "Updating",
        "Removing",
        "Running",
        "Held",
        "NotReady",
        "WaitingForQuorum",
        "Repairing",
        "RolledBack",
        "Paused",
        "NodeDraining",
        "NodeDrained",
        "NodePaused",
    }
)
"""Ordinary work and users' own commands have other events. They are reported only if they come to need a user."""

_REASONS = {
    Attention.NEEDS_YOU: "NeedsYou",
    Attention.UNDER_WAY: "UnderWay",
    Attention.ON_PURPOSE: "OnPurpose",
    None: "Resolved",
}


@dataclass(frozen=True, slots=True)
class ProblemEvent:
    """An entry for the event log."""

    key: str
    reason: str
    message: str


class ProblemEvents:
    """Remembers the problems that were reported."""

    def __init__(self) -> None:
        self._reported: dict[str, tuple[str, ProblemView]] = {}
        self._pending: dict[str, float] = {}
        self._window_s, self._left = -math.inf, BURST

    @property
    def pending(self) -> bool:
        """Whether a change waits to be reported."""
        return bool(self._pending)

    def due(self, problems: Mapping[str, ProblemView], groups: Mapping[str, str], now_s: float) -> list[ProblemEvent]:
        """Return the events to record now. `groups` maps the IDs of nodes to their groups."""
        changed = [id for id, problem in problems.items() if self._is_news(problem)]
        merged = _merged(problems.values())
        changed += [id for id in self._reported if id not in problems and id not in merged]
        self._pending = {id: self._pending.get(id, now_s) for id in changed}
        settled = [id for id, since_s in self._pending.items() if now_s - since_s >= SETTLE_S]
        if now_s - self._window_s >= WINDOW_S:
            self._window_s, self._left = now_s, BURST
        if not self._left:
            return []
        events = [self._report(id, problems.get(id), groups) for id in settled]
        single, rest = events[: self._left], events[self._left :]
        self._left -= len(single)
        return single + _summaries(rest)

    def _is_news(self, problem: ProblemView) -> bool:
        if problem.id in self._reported:
            return problem.attention is not self._reported[problem.id][1].attention
        return problem.attention is Attention.NEEDS_YOU or problem.reason not in ROUTINE

    def _report(self, id: str, problem: ProblemView | None, groups: Mapping[str, str]) -> ProblemEvent:
        del self._pending[id]
        if problem is None:
            key, last = self._reported.pop(id)
            return ProblemEvent(key, _REASONS[None], f"resolved: {_node_prefix(last)}{last.cause}")
        key = _key(problem, groups)
        self._reported[id] = key, problem
        return ProblemEvent(key, _REASONS[problem.attention], _message(problem))


def _merged(problems: Iterable[ProblemView]) -> set[str]:
    """Return the IDs that problems would have if a wider one did not cover them. They are not resolved."""
    wider = [problem for problem in problems if problem.kind != "workload"]
    return {f"node/{id}" for p in wider for id in p.nodes} | {f"workload/{name}" for p in wider for name in p.services}


def _key(problem: ProblemView, groups: Mapping[str, str]) -> str:
    if problem.kind != "node":
        return f"{problem.kind}/{problem.name}"
    group = groups.get(problem.subject)
    return f"group/{group}" if group else f"cluster/{problem.cluster}"


def _node_prefix(problem: ProblemView) -> str:
    return f"{problem.name}: " if problem.kind == "node" else ""


def _message(problem: ProblemView) -> str:
    parts = [_node_prefix(problem) + problem.cause + (f": {problem.error}" if problem.error else "")]
    if problem.services and problem.kind != "workload":
        parts.append(f"affects {listing(list(problem.services))}")
    if problem.attention is Attention.NEEDS_YOU:
        parts.append(f"try `{problem.command}`")
    elif problem.next:
        parts.append(f"next: {problem.next}")
    return "; ".join(parts)


def _summaries(events: list[ProblemEvent]) -> list[ProblemEvent]:
    """Keep the first event of each reason, and count the others in its message."""
    summaries = []
    for reason in _REASONS.values():
        if alike := [event for event in events if event.reason == reason]:
            more = f"this and {len(alike) - 1} more problems (see `skep status`): " if alike[1:] else ""
            summaries.append(ProblemEvent(alike[0].key, reason, more + alike[0].message))
    return summaries
