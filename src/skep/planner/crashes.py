"""Counts the crashes of a Swarm service that runs well in between, and chooses those that get an event.

A crash loop ends once its replicas have stayed up for LASTING_MAX_S, so it misses crashes that are minutes apart.
Swarm keeps only a few exits of a replica, and none across a stop, so the count is stored in the workload's record.
"""

from collections.abc import Iterable, Sequence
from dataclasses import replace

from skep.model.state import Condition, ConditionType, CrashHistory, Desired, Exit, Observed
from skep.planner.members import LASTING_MAX_S

FREQUENT_CRASHES = "FrequentCrashes"

CRASHES_MIN = 5
"""This many crashes within WINDOW_S count as frequent.

Fewer are usual for a program that exits whenever a deploy or a backup stops its database.
"""
WINDOW_S = 3600.0
"""How long a crash counts."""

QUIET_S = 1800.0
"""The crashes have ended after this long without one: twice the longest even pace that reaches CRASHES_MIN."""

TOGETHER_S = 60.0
"""Crashes within this time have one cause, and count once."""

LOOP_EVENT_S = 600.0
"""A crash loop gets one event in this time, so that it does not displace all others."""


def count_crashes(
    history: CrashHistory, desired: Desired, observed: Observed, wall_s: float, *, is_expected: bool = False
) -> tuple[CrashHistory, list[Exit]]:
    """The history after an observation, and the new crashes to report. A changed spec starts a new count.

    With `is_expected`, new crashes are not counted: maintenance has stopped a service that this one may need.
    """
    if not observed.complete:
        return history, []
    if desired.fingerprint not in ("", history.fingerprint) and history.last:
        history = CrashHistory(desired.fingerprint, history.last)
    reported = []
    for exit in _exits(observed):
        if exit.is_crash and abs(wall_s - exit.at_s) < WINDOW_S and _is_news(exit, history.last):
            history = replace(history, fingerprint=desired.fingerprint, last=exit)
            if _has_lasted(exit) and not (desired.once or is_expected):
                history = _counted(history, exit)
            reported.append(exit)
    if history.is_frequent and history.last and abs(wall_s - history.last.at_s) >= QUIET_S:
        history = replace(history, times_s=(), is_frequent=False)
    return history, reported


def _exits(observed: Observed) -> Sequence[Exit]:
    return sorted((exit for member in observed.members for exit in member.exits), key=lambda exit: exit.at_s)


def _has_lasted(exit: Exit) -> bool:
    return exit.lived_s >= LASTING_MAX_S


def _is_news(exit: Exit, last: Exit | None) -> bool:
    """Whether a crash is reported, given the `last` one that was.

    A `last` crash far in the future is from before the clock was set back.
    """
    if last is None or last.at_s - exit.at_s > 2 * WINDOW_S:
        return True
    if exit.out_of_memory and not last.out_of_memory:
        return exit.at_s > last.at_s
    return exit.at_s - last.at_s >= (TOGETHER_S if _has_lasted(exit) else LOOP_EVENT_S)


def _counted(history: CrashHistory, crash: Exit) -> CrashHistory:
    """The history with this crash added, and those older than WINDOW_S dropped."""
    times_s = (*(at_s for at_s in history.times_s if 0 < crash.at_s - at_s < WINDOW_S), crash.at_s)
    return replace(history, times_s=times_s, is_frequent=history.is_frequent or len(times_s) >= CRASHES_MIN)


def crash_count(history: CrashHistory) -> str:
    """Describe the frequency: `5 crashes in an hour`."""
    return f"{len(history.times_s)} crashes in an hour"


def crash_conditions(history: CrashHistory, desired: Desired, before: Iterable[Condition]) -> tuple[Condition, ...]:
    """The condition of a service whose crashes are frequent, if it should run."""
    if not (history.is_frequent and history.last) or desired.stopped or desired.removed:
        return ()
    since_s = next((known.since_s for known in before if known.type is ConditionType.UNSTABLE), history.times_s[0])
    message = f"{crash_count(history)}: {history.last.error}"
    return (Condition(ConditionType.UNSTABLE, True, FREQUENT_CRASHES, message, since_s),)


def was_up_before_exit(observed: Observed, conditions: Iterable[Condition]) -> bool:
    """Whether the service ran well before its newest exit. A task that never gets healthy also lives for minutes."""
    if not (exits := _exits(observed)):
        return False
    outages = (known for known in conditions if known.type is ConditionType.AVAILABLE and not known.status)
    return _has_lasted(exits[-1]) and all(exits[-1].at_s - outage.since_s < LASTING_MAX_S / 2 for outage in outages)
