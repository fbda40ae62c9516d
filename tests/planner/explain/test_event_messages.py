"""What is told of a key: each failure and each end once, with what comes next."""

from dataclasses import replace

import pytest

from skep.model.phrases import UNREADABLE
from skep.model.plan import ActionKind, NoteKind
from skep.model.spec import Key, Kind
from skep.model.state import ActionFailure, Condition, ConditionType, Ledger, Record
from skep.planner.explain.messages import UNSEEN, EventText, events_between

WEB = Key(Kind.WORKLOAD, "web")
WORKERS = Key(Kind.GROUP, "workers")
NOW_S = 100.0


def record(*failures: ActionFailure, key: Key = WEB, available: bool | None = None, message: str = "") -> Record:
    stated = () if available is None else (Condition(ConditionType.AVAILABLE, available, "", message),)
    return Record(key, conditions=stated, ledger=Ledger(failures=failures))


def ended(count: int, retry_s: float) -> ActionFailure:
    return ActionFailure("3", ActionKind.START, count, retry_s, "exited with code 7", f"m{count}")


@pytest.mark.parametrize(
    ("before", "after", "numbered", "told"),
    [
        ((), ended(1, NOW_S), True, EventText("Ended", "container 3: exited with code 7; retrying now")),
        (
            (ended(1, NOW_S),),
            ended(2, NOW_S + 10),
            True,
            EventText("Ended", "container 3: exited with code 7 (2 times in a row); retrying in 10 s"),
        ),
        (
            (),
            ActionFailure("", ActionKind.CREATE, 1, NOW_S + 1, "could not pull image nope:1: not found"),
            True,
            EventText("Failed", "creation: could not pull image nope:1: not found; retrying in 1 s"),
        ),
        (
            (),
            ActionFailure("e1", ActionKind.CREATE, 2, NOW_S + 20, "could not pull image nope:1: not found", pull=True),
            True,
            EventText("Failed", "pull on e1: could not pull image nope:1: not found; retrying in 20 s"),
        ),
        (
            (),
            ActionFailure("e1", ActionKind.CREATE, 2, NOW_S + 20, "could not pull image nope:1 on e1: no", pull=True),
            True,
            EventText("Failed", "pull on e1: could not pull image nope:1: no; retrying in 20 s"),
        ),
        (
            (),
            ActionFailure("unix:///tmp/e1/docker.sock", ActionKind.CREATE, 1, NOW_S + 1, "no space left"),
            True,
            EventText("Failed", "creation on unix:///tmp/e1/docker.sock: no space left; retrying in 1 s"),
        ),
        (
            (),
            ActionFailure("4f2c9d1ab03e77aa", ActionKind.STOP, 1, NOW_S + 1, "it hangs"),
            True,
            EventText("Failed", "stop of 4f2c9d1ab03e: it hangs; retrying in 1 s"),
        ),
        (
            (),
            ActionFailure("10.20.0.10", ActionKind.CREATE, 2, NOW_S + 2, "no space left"),
            False,
            EventText("Failed", "creation of 10.20.0.10: no space left; retrying in 2 s"),
        ),
    ],
)
def test_what_failed_or_ended_is_told_with_what_comes_next(
    before: tuple[ActionFailure, ...], after: ActionFailure, numbered: bool, told: EventText
) -> None:
    key = WEB if numbered else WORKERS
    assert events_between(record(*before, key=key), record(after, key=key), numbered=numbered, now_s=NOW_S) == (told,)


def test_nothing_is_told_twice_and_waiting_is_no_failure() -> None:
    waits = ActionFailure("", ActionKind.CREATE, 0, NOW_S + 1, "no cluster yet")
    assert events_between(record(ended(2, 0.0)), record(ended(2, 0.0), waits), numbered=True, now_s=NOW_S) == ()


def test_an_outage_and_its_end_are_told_and_the_first_state_is_not() -> None:
    new, up, down = record(), record(available=True, message="5 of 5"), record(available=False, message="4 of 5")
    assert events_between(new, down, numbered=True, now_s=0) == ()
    assert events_between(up, up, numbered=True, now_s=0) == ()
    assert events_between(up, down, numbered=True, now_s=0) == (EventText("Unavailable", "4 of 5 available"),)
    assert events_between(down, up, numbered=True, now_s=0) == (EventText("Available", "5 of 5 available"),)


def refused(generation: int, status: bool = True) -> Record:
    stated = (Condition(ConditionType.ROLL_REFUSED, True, "RollRefused", "no spare"),) if status else ()
    return Record(WORKERS, conditions=stated, observed_generation=generation)


@pytest.mark.parametrize(
    ("before", "after", "told"),
    [
        (refused(1, False), refused(2), True),
        (refused(2, False), refused(2), True),
        (refused(2), refused(2), False),
        (refused(2), refused(3), True),
        (refused(2), refused(3, False), False),
    ],
)
def test_a_roll_that_is_refused_is_told_once_of_each_generation(before: Record, after: Record, told: bool) -> None:
    found = events_between(before, after, numbered=False, now_s=NOW_S)
    assert found == ((EventText("RollRefused", "no spare"),) if told else ())


def test_a_release_that_failed_is_told_once_with_its_reason() -> None:
    failed = Condition(ConditionType.PROGRESSING, False, NoteKind.REVISION_FAILED.value, "No such image: web:9")
    before, after = record(), replace(record(), conditions=(failed,))
    assert events_between(before, after, numbered=False, now_s=NOW_S) == (
        EventText("RevisionFailed", "No such image: web:9"),
    )
    assert events_between(after, after, numbered=False, now_s=NOW_S) == ()


@pytest.mark.parametrize(
    ("message", "told"), [("0 of 3", "0 of 3 known to be available"), (UNSEEN, UNSEEN), (UNREADABLE, UNREADABLE)]
)
def test_silence_is_not_reported_as_an_outage(message, told):
    after = record(available=False, message=message)
    silent = Condition(ConditionType.UNREACHABLE, True, "", "no manager answers")
    after = replace(after, conditions=(*after.conditions, silent))
    assert EventText("Unavailable", f"{told}: no manager answers") in events_between(
        record(available=True), after, numbered=False, now_s=NOW_S
    )
