"""Chooses the events for problems that appear, change hands or are resolved. Time is an argument."""

import math
from collections.abc import Iterable, Mapping
from dataclasses import dataclass, replace

from skep.model.phrases import LIVES_ELSEWHERE
from skep.model.views.overview import Attention, ProblemView
from skep.planner.domains.disruptions import awaits_domain
from skep.planner.explain.object_problems import listing
from skep.planner.explain.problems import is_same_cause
from skep.store.documents import ReportedProblems

SETTLE_S = 5.0
"""A change is reported once it has lasted this long, so a brief or flapping problem causes no events."""

REDISCOVERY_S = 60.0
"""After a restart, the server has this long to find a reported problem again before it counts as changed."""

# At most BURST changes in a window get their own events. The others wait, or are summarised if they are many.
BURST = 20
WINDOW_S = 60.0

ROUTINE = frozenset(
    {
        "Pending",
        "Preparing",
        "Updating",
        "Removing",
        "Running",
        "Held",
        "NotReady",
        "WaitingForQuorum",
        "Repairing",
        "RolledBack",
        "Restoring",
        "Paused",
        "Stopping",
        "Stopped",
        "NodeMovingData",
        "NodeDraining",
        "NodeDrained",
        "NodePaused",
        "NodeMaintained",
        "NodeLeftDrained",
        "Maintaining",
        "HostRebooting",
        "WaitingForMaintenance",
        "InterruptedByMaintenance",
    }
)
"""The reasons of ordinary work and of users' own commands.

These have other events, so they are reported only if they come to need a user.
"""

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
    """Remembers the problems that were reported, and turns lasting changes into events."""

    def __init__(self) -> None:
        self._reported: dict[str, tuple[str, ProblemView]] = {}  # by ID, each with the key of its event
        self._pending: dict[str, float] = {}  # the unreported changes, each with the time when it was first seen
        self._window_s = -math.inf
        self._left = BURST
        self._restored: dict[str, ProblemView] = {}  # the previous server's reports, until they are found again
        self._restored_s = 0.0

    def reported(self) -> ReportedProblems:
        return ReportedProblems(tuple(self._reported.values()))

    def restore(self, stored: ReportedProblems, now_s: float) -> None:
        """Continue with the problems that the previous server reported."""
        self._reported = {problem.id: (key, problem) for key, problem in stored.problems}
        self._restored = {problem.id: problem for _, problem in stored.problems}
        self._restored_s = now_s

    def before_restart(self, problem: ProblemView) -> ProblemView | None:
        """Return the previous server's report of this problem, until it has been found again."""
        before = self._restored.get(problem.id)
        return before if before and is_same_cause(problem, before) else None

    def end_blocks(self, groups: Iterable[str]) -> None:
        """Stop looking for the reported holds of `groups`. This server manages them, so it cannot find those again."""
        here = set(groups) if self._restored else ()
        self._restored = {
            id: problem
            for id, problem in self._restored.items()
            if LIVES_ELSEWHERE.find(problem.error).get("group") not in here
        }

    @property
    def pending(self) -> bool:
        """Whether a change waits to be reported."""
        return bool(self._pending or self._restored)

    def due(self, problems: Mapping[str, ProblemView], groups: Mapping[str, str], now_s: float) -> list[ProblemEvent]:
        """Return the events to record now. `groups` maps the IDs of nodes to their groups."""
        self._drop_rediscovered(problems, now_s)
        changed = [id for id, problem in problems.items() if self._is_news(problem)]
        merged = _merged(problems.values(), groups)
        outages = {problem.subject for problem in problems.values() if problem.kind == "cluster"}
        merged |= {id for id, (_, problem) in self._reported.items() if problem.cluster in outages}
        merged |= self._awaiting_domains(problems)
        changed += [id for id in self._reported if id not in problems and id not in merged]
        self._pending = {id: self._pending.get(id, now_s) for id in changed if id not in self._restored}
        settled = [id for id, since_s in self._pending.items() if now_s - since_s >= SETTLE_S]
        if now_s - self._window_s >= WINDOW_S:
            self._window_s = now_s
            self._left = BURST
        if not self._left:
            return []
        events = [self._report(id, problems.get(id), groups) for id in settled]
        single = events[: self._left]
        rest = events[self._left :]
        self._left -= len(single)
        return single + _summaries(rest)

    def _awaiting_domains(self, problems: Mapping[str, ProblemView]) -> set[str]:
        """The IDs of the reported problems that are not resolved while a domain is down."""
        dead = [problem for problem in problems.values() if problem.domains]
        others = (problem for _, problem in self._reported.values() if not problem.domains)
        return {one.id for one in others if awaits_domain(one.kind, one.cluster, one.since_s, dead)}

    def _drop_rediscovered(self, problems: Mapping[str, ProblemView], now_s: float) -> None:
        for id, before in list(self._restored.items()):
            found = problems.get(id)
            is_back = found and (found.attention, found.since_s) == (before.attention, before.since_s)
            if is_back or now_s - self._restored_s >= REDISCOVERY_S:
                del self._restored[id]

    def _is_news(self, problem: ProblemView) -> bool:
        if problem.id in self._reported:
            return problem.attention is not self._reported[problem.id][1].attention
        if self._restored and problem.reason == "SourceSilent":
            return False  # the first probe of an engine that was already reported may still be running
        return not _is_routine(problem)

    def _report(self, id: str, problem: ProblemView | None, groups: Mapping[str, str]) -> ProblemEvent:
        del self._pending[id]
        if problem is None:
            key, last = self._reported.pop(id)
            return ProblemEvent(key, _REASONS[None], _node_prefix(last) + last.cause)
        key = _key(problem, groups)
        self._reported[id] = key, problem
        return ProblemEvent(key, _REASONS[problem.attention], _message(problem))


def _is_routine(problem: ProblemView) -> bool:
    return problem.attention is not Attention.NEEDS_YOU and problem.reason in ROUTINE


def with_routine(problem: ProblemView) -> ProblemView:
    """Set the field `routine`, so that clients need no list of reasons."""
    return problem if problem.routine == _is_routine(problem) else replace(problem, routine=not problem.routine)


def _merged(problems: Iterable[ProblemView], groups: Mapping[str, str]) -> set[str]:
    """Return the IDs that problems would have if a wider one did not cover them. They are not resolved."""
    wider = [problem for problem in problems if problem.kind != "workload"]
    failed = [id for p in wider if p.attention is not Attention.ON_PURPOSE for id in p.nodes]
    return (
        {f"node/{id}" for p in wider for id in p.nodes}
        | {f"group/{groups[id]}" for id in failed if id in groups}
        | {f"workload/{name}" for p in wider for name in p.services}
    )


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
    if problem.attention is Attention.NEEDS_YOU and problem.command:
        parts.append(f"try `{problem.command}`")
    elif problem.next:
        parts.append(f"next: {problem.next}")
    return "; ".join(parts)


def _summaries(events: list[ProblemEvent]) -> list[ProblemEvent]:
    """Keep the first event of each reason, and count the others in its message."""
    summaries = []
    for reason in _REASONS.values():
        if alike := [event for event in events if event.reason == reason]:
            more = f"this and {len(alike) - 1} more problems (see `skep status`): " if len(alike) > 1 else ""
            summaries.append(ProblemEvent(alike[0].key, reason, more + alike[0].message))
    return summaries
