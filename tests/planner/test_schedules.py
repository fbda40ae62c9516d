"""The fate of a schedule's due times."""

from dataclasses import replace

import pytest
from hypothesis import given
from hypothesis import strategies as st

from skep.model.formats.timetable import timetable
from skep.model.runs.runs import RunState
from skep.planner.schedules import COUNTED_MAX, Cancel, PassOver, Rewind, ScheduleFacts, Start, Step, decide

HOUR, DAY = 3600, 86_400
MISSED, SKIPPED = RunState.MISSED, RunState.SKIPPED
DAILY = ScheduleFacts(timetable("@daily"), done_s=DAY)
BUSY = {"active": ("a-1",)}


def without_messages(steps: tuple[Step, ...]) -> list[Step]:
    return [replace(step, message="") if isinstance(step, PassOver) else step for step in steps]


@pytest.mark.parametrize(
    ("facts", "now_s", "expected"),
    [
        ({}, DAY, []),
        ({}, 2 * DAY - 0.001, []),
        ({}, 2 * DAY, [Start(2 * DAY)]),
        ({}, 2 * DAY + HOUR - 1, [Start(2 * DAY)]),
        ({}, 2 * DAY + HOUR, [PassOver(MISSED, 2 * DAY, "")]),
        ({}, 4 * DAY + 1, [PassOver(MISSED, 3 * DAY, "", 2), Start(4 * DAY)]),
        ({}, 4 * DAY + HOUR, [PassOver(MISSED, 4 * DAY, "", 3)]),
        ({"suspended": "paused"}, 3 * DAY, [PassOver(SKIPPED, 3 * DAY, "", 2)]),
        (BUSY, 2 * DAY, [PassOver(SKIPPED, 2 * DAY, "")]),
        (BUSY | {"overlap": "allow"}, 2 * DAY, [Start(2 * DAY)]),
        (BUSY | {"overlap": "replace"}, 2 * DAY, [Cancel("a-1")]),
        (BUSY | {"overlap": "replace"}, 2 * DAY - 1, []),
        (BUSY | {"is_observed": False}, 3 * DAY, []),
        ({"is_observed": False}, 2 * DAY, [Start(2 * DAY)]),
        ({"hold": "patching"}, 2 * DAY + HOUR - 301, []),
        ({"hold": "patching"}, 2 * DAY + HOUR - 300, [Start(2 * DAY)]),
        ({"hold": "patching"}, 3 * DAY, [PassOver(SKIPPED, 2 * DAY, "")]),
        ({"last_hold": "patching"}, 3 * DAY, [PassOver(SKIPPED, 2 * DAY, ""), Start(3 * DAY)]),
        (BUSY | {"hold": "patching", "overlap": "replace"}, 2 * DAY, []),
        ({"hold": "a drill", "turn_s": 2 * DAY + 5 * HOUR}, 2 * DAY + 5 * HOUR, []),
        ({"turn_s": 2 * DAY + 5 * HOUR}, 2 * DAY + 6 * HOUR - 1, [Start(2 * DAY)]),
        ({"turn_s": 2 * DAY + 5 * HOUR}, 2 * DAY + 6 * HOUR, [PassOver(MISSED, 2 * DAY, "")]),
        ({}, DAY - 3 * HOUR, []),
        ({}, DAY - 3 * HOUR - 1, [Rewind(DAY - 3 * HOUR - 1)]),
    ],
)
def test_decision(facts: dict[str, object], now_s: float, expected: list[Step]) -> None:
    assert without_messages(decide(replace(DAILY, **facts), now_s)) == expected


@pytest.mark.parametrize("schedule", ["@every 1s", "* * * * * *"])
def test_jump_of_decades_is_one_record_that_says_it_counts_only_some(schedule: str) -> None:
    missed, start = decide(ScheduleFacts(timetable(schedule), 0), 2_000_000_000.5)
    assert isinstance(missed, PassOver)
    assert (missed.due_s, start) == (1_999_999_999, Start(2_000_000_000))
    assert f"only {missed.count} of its due times were counted" in missed.message


@given(st.lists(st.tuples(st.integers(-HOUR, 5 * HOUR), st.booleans(), st.integers(0, 2)), max_size=20))
def test_each_due_time_is_dealt_with_once_wherever_a_crash_cuts_the_steps(turns: list[tuple[int, bool, int]]) -> None:
    every_s = 5 * HOUR * 20 // COUNTED_MAX
    facts, now_s, counted = ScheduleFacts(timetable(f"@every {every_s}s"), 0), 0, 0
    for pause_s, is_busy, taken in [*turns, (0, False, 2)]:
        now_s = max(now_s + pause_s, int(facts.done_s) - HOUR)
        for step in decide(replace(facts, active=("a-1",) * is_busy), now_s)[:taken]:
            assert isinstance(step, Start | PassOver)
            assert facts.done_s < step.due_s <= now_s
            counted += step.count if isinstance(step, PassOver) else 1
            facts = replace(facts, done_s=step.due_s)
    assert counted == facts.done_s // every_s >= now_s // every_s
