"""The count of a service's crashes, and their events."""

from dataclasses import replace

import pytest

from skep.model.spec import Key, Kind
from skep.model.state import Condition, ConditionType, CrashHistory, Desired, Exit, Member, Observed
from skep.planner.crashes import count_crashes, was_up_before_exit

WEB = Desired(Key(Kind.WORKLOAD, "web"), 1, 1, "first")


def every(pause_s: float, times: int) -> list[Exit]:
    return [Exit("web.1", pause_s * number, pause_s, "exit 1") for number in range(1, times + 1)]


def seen(exits: list[Exit]) -> Observed:
    return Observed((Member("web", exits=tuple(exits)),))


@pytest.mark.parametrize(
    ("exits", "events", "is_frequent"),
    [
        (every(90, 4), 4, False),
        (every(90, 5), 5, True),
        (every(1000, 9), 9, False),
        (every(6, 150), 2, False),
        ([*every(6, 3), Exit("web.1", 24, 6, "exit 137", out_of_memory=True)], 2, False),
        ([Exit("web.1", 10**6, 90, "before the clock was set back"), *every(90, 5)], 6, True),
    ],
)
def test_each_crash_counts_once(exits: list[Exit], events: int, is_frequent: bool) -> None:
    history, reported = CrashHistory(), []
    for count, exit in enumerate(exits, 1):
        history, new = count_crashes(history, WEB, seen(exits[:count][-4:]), exit.at_s)
        reported += new
    assert (len(reported), history.is_frequent) == (events, is_frequent)


@pytest.mark.parametrize(("fingerprint", "count"), [("first", 5), ("", 5), ("second", 0)])
def test_only_a_changed_spec_starts_a_new_count(fingerprint: str, count: int) -> None:
    history, _ = count_crashes(CrashHistory(), WEB, seen(every(90, 5)), 450)
    history, new = count_crashes(history, replace(WEB, generation=2, fingerprint=fingerprint), seen(every(90, 5)), 460)
    assert (len(history.times_s), history.is_frequent, new) == (count, bool(count), [])


@pytest.mark.parametrize(("pause_s", "down_since_s", "was_up"), [(90, 181, True), (90, 0, False), (6, 13, False)])
def test_a_service_that_never_gets_ready_was_not_up(pause_s: float, down_since_s: float, was_up: bool) -> None:
    outage = Condition(ConditionType.AVAILABLE, False, "", since_s=down_since_s)
    assert was_up_before_exit(seen(every(pause_s, 2)), [outage]) == was_up
