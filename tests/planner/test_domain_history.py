"""The limits of a domain's history, and the outages in it."""

from collections.abc import Iterator
from dataclasses import replace
from functools import reduce

import pytest

from skep.model.domains.domain_history import DomainChange, DomainHistory, Outage, Wait
from skep.model.domains.held_requests import HoldEnd
from skep.model.domains.urls import DomainView, UrlCheck, UrlReply, UrlState
from skep.model.stack_backups.stack_transfers import StackTransfer, StackTransferKind
from skep.model.volume_backups.transfers import Transfer, TransferKind, TransferState
from skep.planner.domains.annotations import of_backups
from skep.planner.domains.history import (
    KEPT_S,
    WAITS_MAX,
    Recording,
    change_of,
    outages,
    trimmed,
    with_change,
    with_forced_stops,
    with_hold_end,
    with_probe,
)
from skep.planner.domains.targets import Result, Target
from skep.planner.domains.watch import Probe, Watch

STATES = {"+": UrlState.ANSWERING, "-": UrlState.FAILING, "h": UrlState.HALTED, "?": UrlState.UNKNOWN}


def probed(results: str) -> DomainHistory:
    """The history after one probe in each second."""
    changes = (DomainChange(at_s, STATES[sign]) for at_s, sign in enumerate(results))
    return reduce(with_change, changes, DomainHistory())


@pytest.mark.parametrize(
    ("results", "expected"),
    [
        ("++?+", []),
        ("+hh-+", [Outage(1, 4, "")]),
        ("+--", [Outage(1, 3, "", is_ongoing=True)]),
        ("+-?-+", [Outage(1, 2, "", may_be_longer=True), Outage(3, 4, "", may_be_longer=True)]),
    ],
)
def test_an_outage_covers_only_the_time_that_was_seen(results: str, expected: list[Outage]) -> None:
    assert list(outages(probed(results), len(results))) == expected


def test_the_wait_for_a_first_answer_is_no_outage() -> None:
    change = change_of(DomainView("shop.test", UrlState.FAILING), Watch(), 0)
    assert not list(outages(DomainHistory((change,)), 9))


@pytest.mark.parametrize(("results", "forced"), [("+-h+", [2]), ("+-?h", [3]), ("+-+h", []), ("+h-h", [3])])
def test_a_stop_during_an_outage_is_not_planned(results: str, forced: list[int]) -> None:
    assert [change.at_s for change in with_forced_stops(probed(results)) if change.is_forced] == forced


def test_a_paused_site_is_unknown() -> None:
    assert change_of(DomainView("shop.test", UrlState.PAUSED), Watch(), 0).state is UrlState.UNKNOWN


def test_later_causes_join_the_change_up_to_a_limit() -> None:
    changes = (DomainChange(at_s, UrlState.FAILING, f"reply {at_s}", (cause,)) for at_s, cause in enumerate("aabcdef"))
    [change] = reduce(with_change, changes, DomainHistory()).changes
    assert change == DomainChange(0, UrlState.FAILING, "reply 0", (*"abcd", "and more"))


HELD = 0


def recorded(*steps: int | HoldEnd) -> Iterator[DomainHistory]:
    """The history after each step. A status is that of a probe, one every 10 s. Each reply has another detail."""
    recording = Recording(DomainHistory())
    for number, step in enumerate(steps):
        at_s = 10 * number
        if isinstance(step, HoldEnd):
            recording = with_hold_end(recording, step)
        else:
            reply = UrlReply(f"HTTP {step} at {at_s}", step)
            state = UrlState.ANSWERING if step == 200 else UrlState.FAILING
            domain = DomainView("shop.test", state, reply.detail, has_answered=True, is_held=step == HELD)
            probe = Probe((Result(Target("shop.test", UrlCheck("")), reply),), at_s, at_s, "", True, {})
            recording = with_probe(recording, domain, Watch(last=probe), at_s)
        yield recording.history


@pytest.mark.parametrize(
    ("statuses", "error"),
    [
        ([503, 500, 500, 500], "HTTP 500"),
        ([503, 503, 503, 500], "HTTP 503"),
        ([503, 503, 500, 502, 500, 502, 500], "HTTP 500"),
        ([500, 500, 500, 200, 503, 502, 502], "HTTP 502"),
    ],
)
def test_an_outage_names_the_error_that_lasted_longest(statuses: list[int], error: str) -> None:
    *_, history = recorded(200, *statuses, 200)
    assert list(outages(history, 999))[-1].reason.startswith(error)


def test_errors_that_alternate_add_no_changes_and_soon_cause_no_writes() -> None:
    histories = list(recorded(200, *[502, 503] * 200))
    assert len(histories[-1].changes) == 2
    assert len(set(histories)) < 5


def test_the_longest_error_may_be_in_a_later_state() -> None:
    changes = (
        DomainChange(0, UrlState.HALTED, "HTTP 503"),
        DomainChange(10, UrlState.FAILING, "HTTP 500"),
        DomainChange(200, UrlState.STOPPED),
    )
    assert [outage.reason for outage in outages(DomainHistory(changes), 9000)] == ["HTTP 500"]


ANSWERED = HoldEnd("shop_web", 7, 21, is_answered=True)
UNANSWERED = HoldEnd("shop_web", 7, 21, is_answered=False)


@pytest.mark.parametrize(
    ("steps", "down", "has_wait"),
    [
        pytest.param((200, HELD, HELD, ANSWERED, 200), [], True, id="a gap"),
        pytest.param((200, ANSWERED, 200), [], True, id="a gap between two probes"),
        pytest.param((200, HELD, ANSWERED, HELD, 200), [], True, id="a probe that ends after its hold"),
        pytest.param((200, HELD, ANSWERED, 500, 200), [(30, 40)], True, id="a successor that fails later"),
        pytest.param((200, HELD, HELD, UNANSWERED, 503, 200), [(7, 50)], False, id="no answer"),
        pytest.param((200, HELD, 503, UNANSWERED, 200), [(7, 40)], False, id="no answer, probed first"),
        pytest.param((200, 200, 200, UNANSWERED, 200), [(7, 40)], False, id="no answer behind a login"),
        pytest.param((200, HELD, HELD, 503, 200), [(10, 40)], False, id="a crash before the release"),
        pytest.param((500, HELD, HELD, ANSWERED, 200), [(0, 40)], True, id="a release that ends an outage"),
    ],
)
def test_a_hold_is_a_wait_if_it_is_answered(
    steps: tuple[int | HoldEnd, ...], down: list[tuple[int, int]], has_wait: bool
) -> None:
    *_, history = recorded(*steps)
    assert [(outage.start_s, outage.end_s) for outage in outages(history, 999)] == down
    assert history.waits == ((Wait(7, 21),) if has_wait else ())


def test_waits_have_limits_of_their_own() -> None:
    waits = tuple(Wait(at_s, 5) for at_s in range(WAITS_MAX + 1))
    history = replace(probed("+-" * 101), waits=waits)
    assert trimmed(history, 300).waits == waits[1:]
    assert trimmed(history, KEPT_S + WAITS_MAX - 1).waits == waits[-1:]


def test_only_the_newest_200_changes_stay() -> None:
    assert not trimmed(probed("+-" * 100), 300).is_truncated
    history = probed("+-" * 101)
    assert trimmed(history, 300) == DomainHistory(history.changes[2:], is_truncated=True)


def test_an_old_change_stays_only_while_it_tells_a_known_state() -> None:
    assert trimmed(probed("+-+"), KEPT_S + 9).changes == (DomainChange(2, UrlState.ANSWERING),)
    assert trimmed(probed("+-?"), KEPT_S + 9) == DomainHistory()


def test_the_order_survives_a_clock_that_is_set_back() -> None:
    history = with_change(probed("+++-"), DomainChange(1, UrlState.ANSWERING))
    assert [change.at_s for change in history.changes] == [0, 1, 1]


def test_each_backup_that_started_is_annotated_once() -> None:
    transfers = (
        StackTransfer("1", StackTransferKind.BACKUP, "shop", "", "", TransferState.FAILED),
        StackTransfer("2", StackTransferKind.BACKUP, "shop", "", "", TransferState.MISSED),
        StackTransfer("3", StackTransferKind.DRILL, "shop", "", ""),
        Transfer("4", TransferKind.BACKUP, "data", "", "", stack="shop"),
        Transfer("5", TransferKind.BACKUP, "data", "", ""),
    )
    assert [one.text for one in of_backups(transfers)] == ["Backup of shop: failed", "Backup of volume data: running"]
