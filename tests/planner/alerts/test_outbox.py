"""What a receiver is told and when, second by second."""

from collections.abc import Callable, Iterable
from dataclasses import replace

import pytest

from skep.model.alerts import Message, Notice, Outbox, Receiver, ReceiverKind, Topic
from skep.model.views.overview import Attention, ProblemView
from skep.planner.alerts.outbox import KEPT_MAX, TEXT_MAX, Findings, collect, compose, retry_after_s, watch
from skep.store.documents import RECORD_BYTES_MAX, decode, encode
from tests.planner.alerts.samples import NOON_S

OPS = Receiver("ops", ReceiverKind.WEBHOOK, "https://example.org")
EVER = 10**6

Span = tuple[int, int, ProblemView]
"""A problem from one second until another."""

HIDDEN = "Hidden"
"""As a reason: the problem can be neither seen nor ruled out."""


def problem(name: str, reason: str = "CrashLooping", attention: Attention = Attention.NEEDS_YOU) -> ProblemView:
    return ProblemView(f"workload/{name}", attention, "workload", name, name, reason, reason, since_s=NOON_S)


A, B = problem("a"), problem("b")
UNPLACED = problem("a", "Unplaceable")
DEAD = replace(problem("shop", "UrlFailing"), domains=("shop.test",))


def messages(
    spans: Iterable[Span],
    until_s: int = 1000,
    receiver: Receiver = OPS,
    is_down: Callable[[int], bool] = lambda _: False,
) -> list[tuple[int, Message]]:
    outbox, accepted = Outbox(), []
    for second in range(until_s):
        there = {one.id: one for start, end, one in spans if start <= second < end}
        ruled_out = {one.alert.id for one in outbox.watched} - there.keys()
        findings = Findings({id: one for id, one in there.items() if one.reason != HIDDEN}, ruled_out, NOON_S + second)
        outbox = compose(watch(outbox, receiver, findings), receiver, findings, "skep")
        if outbox.message and not is_down(second):
            accepted.append((second, outbox.message))
            outbox = replace(outbox, message=None)
    return accepted


def in_short(accepted: list[tuple[int, Message]]) -> list[str]:
    return [f"{at} " + ", ".join(f"{one.name} {one.state}" for one in sent.problems) for at, sent in accepted]


CASES: dict[str, tuple[list[Span], list[str]]] = {
    "a problem waits 30 s": ([(0, EVER, A)], ["30 a new"]),
    "a shorter one is never told": ([(0, 29, A)], []),
    "nor are short ones far apart": ([(0, 20, A), (100, 120, A)], []),
    "skep's own work is not told": ([(0, EVER, problem("a", "Updating", Attention.UNDER_WAY))], []),
    "a resolution waits for the update": ([(0, 40, A)], ["30 a new", "330 a resolved"]),
    "a late one waits 30 s": ([(0, 500, A)], ["30 a new", "530 a resolved"]),
    "problems of one moment share a message": ([(0, EVER, A), (20, EVER, B)], ["30 a new, b new"]),
    "a brief one joins no message": ([(0, EVER, A), (27, 32, B)], ["30 a new"]),
    "it follows if it lasts": ([(0, EVER, A), (27, EVER, B)], ["30 a new", "330 a open, b new"]),
    "a young part joins its lead": ([(0, EVER, A), (27, EVER, replace(B, part_of=A.id))], ["30 a new, b new"]),
    "a young lead joins its part": ([(0, EVER, replace(A, part_of=B.id)), (27, EVER, B)], ["30 a new, b new"]),
    "a dead domain joins any message": ([(0, EVER, A), (27, EVER, DEAD)], ["30 a new, shop new"]),
    "a brief other reason is no news": ([(0, 500, A), (500, 505, UNPLACED)], ["30 a new", "535 a resolved"]),
    "nor does it join a message": (
        [(0, 500, A), (500, 505, UNPLACED), (505, EVER, A), (472, EVER, B)],
        ["30 a new", "502 a open, b new"],
    ),
    "a resolution names a problem whose reason has just changed": (
        [(0, 520, A), (520, EVER, UNPLACED), (0, 500, B)],
        ["30 a new, b new", "530 a open, b resolved", "830 a new"],
    ),
    "another reason waits 30 s": ([(0, 500, A), (500, EVER, UNPLACED)], ["30 a new", "530 a new"]),
    "a return with another reason is no resolution": ([(0, 40, A), (320, EVER, UNPLACED)], ["30 a new", "350 a new"]),
    "a later one is an update": ([(0, EVER, A), (50, EVER, B)], ["30 a new", "330 a open, b new"]),
    "another reason is an update": (
        [(0, 50, A), (50, EVER, UNPLACED)],
        ["30 a new", "330 a new"],
    ),
    "a problem between two updates is told": (
        [(0, EVER, A), (50, 100, B)],
        ["30 a new", "330 a open, b resolved"],
    ),
    "after all is resolved a problem waits only 30 s": (
        [(0, 40, A), (340, EVER, B)],
        ["30 a new", "330 a resolved", "370 b new"],
    ),
    "a new problem waits for no resolution": (
        [(0, EVER, A), (0, 40, B), (340, EVER, problem("c"))],
        ["30 a new, b new", "330 a open, b resolved", "370 a open, c new"],
    ),
    "nor for the news of a problem that is over": (
        [(0, 40, A), (60, EVER, B)],
        ["30 a new", "90 b new", "390 a resolved, b open"],
    ),
    "a dead domain waits for nothing": ([(0, EVER, A), (50, EVER, DEAD)], ["30 a new", "80 a open, shop new"]),
    "a cause is resolved only with its domain": (
        [(0, 40, A), (0, 700, DEAD)],
        ["30 a new, shop new", "730 a resolved, shop resolved"],
    ),
    "a domain that died long before holds nothing": (
        [(0, EVER, DEAD), (400, 500, replace(A, since_s=NOON_S + 400))],
        ["30 shop new", "430 shop open, a new", "730 shop open, a resolved"],
    ),
    "flapping is one problem": ([(at, at + 20, A) for at in range(0, 600, 40)], ["40 a new", "610 a resolved"]),
    "a return before the update is no news": ([(0, 40, A), (200, EVER, A)], ["30 a new"]),
    "a repair is no resolution": (
        [(0, 40, A), (40, 700, problem("a", "Updating", Attention.UNDER_WAY))],
        ["30 a new", "730 a resolved"],
    ),
    "nor is being out of sight": ([(0, 40, A), (40, EVER, problem("a", HIDDEN))], ["30 a new"]),
    "a user's choice is one": (
        [(0, 40, A), (40, EVER, problem("a", "Stopped", Attention.ON_PURPOSE))],
        ["30 a new", "330 a resolved"],
    ),
    "a receiver hears nothing of its own failure": ([(0, EVER, replace(A, id="receiver/ops"))], []),
}


@pytest.mark.parametrize(("spans", "told"), CASES.values(), ids=CASES)
def test_timings(spans: list[Span], told: list[str]) -> None:
    assert in_short(messages(spans)) == told


def test_an_open_problem_is_repeated_after_four_hours_with_a_new_id() -> None:
    accepted = messages([(0, EVER, A)], 15_000)
    assert in_short(accepted) == ["30 a new", "14430 a open"]
    assert accepted[0][1].id != accepted[1][1].id


def test_without_resolved_only_problems_are_told() -> None:
    receiver = replace(OPS, on=(Topic.NEEDS_YOU,))
    spans = [(0, 40, A), (10, 700, B), (800, EVER, A)]
    assert in_short(messages(spans, receiver=receiver)) == ["30 a new, b new", "830 a new"]
    assert messages(spans, receiver=replace(OPS, on=(Topic.JOBS,))) == []


@pytest.mark.parametrize("on", [OPS.on, (Topic.NEEDS_YOU,)])
def test_slow_flapping_sends_at_most_two_messages_in_five_minutes(on: tuple[Topic, ...]) -> None:
    times = [at for at, _ in messages([(at, at + 35, A) for at in range(0, 3000, 75)], 3000, replace(OPS, on=on))]
    assert len(times) > 2
    assert all(later - earlier >= 300 for earlier, later in zip(times, times[2:], strict=False))


def test_domains_that_flap_in_turns_cause_no_storm() -> None:
    other = replace(problem("blog", "UrlFailing"), domains=("blog.test",))
    spans = [(at, at + 35, (DEAD, other)[at // 75 % 2]) for at in range(0, 3000, 75)]
    assert len(messages(spans, 3000)) <= 2 * 3000 / 300


def test_an_outage_ends_with_the_waiting_message_and_one_update() -> None:
    spans = [(0, 100, A), (200, 300, B), (400, EVER, problem("c"))]
    assert in_short(messages(spans, is_down=lambda second: second < 900)) == [
        "900 a new",
        "901 a resolved, b resolved, c new",
    ]


def test_a_storm_is_one_message_that_counts_what_does_not_fit() -> None:
    [(_, sent)] = messages([(0, EVER, problem(f"w{n}")) for n in range(KEPT_MAX + 50)], 400)
    assert (len(sent.problems), sent.more, sent.dropped) == (KEPT_MAX, 50, 0)


def test_open_problems_displace_resolved_ones_from_a_full_outbox() -> None:
    spans = [*((0, 40, problem(f"w{n}")) for n in range(KEPT_MAX)), (100, EVER, A), (100, EVER, B)]
    _, (_, news), (_, update) = messages(spans, 500)
    assert ([one.name for one in news.problems], news.dropped, len(update.problems)) == (["a", "b"], 2, KEPT_MAX)


def test_a_clock_that_is_set_back_silences_nothing() -> None:
    outbox = watch(Outbox(), OPS, Findings({A.id: A}, (), NOON_S))
    earlier = Findings({A.id: A}, (), NOON_S - 86_400)
    assert compose(watch(outbox, OPS, earlier), OPS, earlier, "skep").message


def test_events_are_batched_and_the_oldest_dropped() -> None:
    def message_at(outbox: Outbox, second: int) -> Message | None:
        return compose(outbox, OPS, Findings({}, (), NOON_S + second), "skep").message

    events = [Notice(NOON_S, "workload/a", "RunSucceeded", str(n)) for n in range(KEPT_MAX + 3)]
    one = collect(Outbox(), events[:1], ())
    assert (message_at(one, 29), bool(message_at(one, 30))) == (None, True)
    assert message_at(replace(one, events_s=NOON_S), 299) is None
    sent = message_at(collect(Outbox(), events, ()), 30)
    assert sent is not None
    assert (sent.events, sent.dropped) == (tuple(events[3:]), 3)


def test_a_full_outbox_fits_into_one_document() -> None:
    long = "x" * 20_000
    problems = [replace(problem(f"{n:063}"), cause=long, error=long, advice=long) for n in range(2 * KEPT_MAX)]
    problems = [replace(one, advice=long[:TEXT_MAX], effects=(long,) * 9) for one in problems]
    outbox = collect(Outbox(), [Notice(NOON_S, "workload/a", "RunFailed", long)] * 500, ["workload/a"] * 500)
    outbox = replace(outbox, events_s=NOON_S, failed_s={one.id: NOON_S for one in problems})
    for now_s in (NOON_S, NOON_S + 30):
        findings = Findings({one.id: one for one in problems}, (), now_s)
        outbox = compose(watch(outbox, OPS, findings), OPS, findings, "skep")
    assert outbox.message is not None
    assert len(outbox.message.problems) == len(outbox.events) == KEPT_MAX
    assert len(encode(outbox)) < RECORD_BYTES_MAX
    assert decode(Outbox, encode(outbox)) == outbox


def test_the_back_off_doubles_up_to_a_minute() -> None:
    assert [retry_after_s(failures) for failures in (1, 2, 5, 6, 10**6)] == [2, 4, 32, 60, 60]
