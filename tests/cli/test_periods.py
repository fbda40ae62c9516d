"""The times of --since and --until, at 21:30 on a day on which the clocks have gone forward."""

import time
from collections.abc import Iterator

import click
import pytest

from skep.cli.grammar.command_table import COMMANDS
from skep.cli.grammar.periods import parse_event_range, parse_period
from skep.cli.terminal.values import parse_time_ns


@pytest.fixture(autouse=True)
def evening() -> Iterator[None]:
    with pytest.MonkeyPatch.context() as patch:
        patch.setenv("TZ", "CET-1CEST,M3.5.0,M10.5.0/3")
        patch.setattr(time, "time_ns", lambda: parse_time_ns("2027-03-28T21:30+02:00"))
        time.tzset()
        yield
    time.tzset()


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        ("now", "28T21:30+02:00"),
        ("today", "28T00:00+01:00"),
        ("yesterday", "27T00:00+01:00"),
        ("yesterday 9:05", "27T09:05+01:00"),
        ("21:00", "28T21:00+02:00"),
        ("22:00:30", "27T22:00:30+01:00"),
        ("21:00 UTC", "27T21:00Z"),
        ("1w", "21T19:30Z"),
        ("1h30m", "28T18:00Z"),
        ("2 days ago", "26T19:30Z"),
        ("5min", "28T19:25Z"),
        ("500ms", "28T19:29:59.5Z"),
    ],
)
def test_since_takes_the_times_that_people_type(text: str, expected: str) -> None:
    period = parse_period(text, None, follow=False)
    assert period.since_ns == parse_time_ns(f"2027-03-{expected}")
    assert parse_event_range(text, None, follow=False).period == period


@pytest.mark.parametrize(
    ("since", "until", "expected"),
    [
        ("yesterday", "yesterday", "27T23:59:59.999999999"),
        ("21:00", "22:00", "28T22:00"),
        ("22:00", "23:00", "27T23:00"),
        ("23:00", "1:00", "28T01:00"),
        ("yesterday 9:00", "10:00", "27T10:00"),
        ("2027-03-20 23:00", "1:00", "21T01:00"),
        ("yesterday 23:30", "23:00", "28T23:00"),
        ("1w", "21:00", "28T21:00"),
    ],
)
def test_until_follows_since(since: str, until: str, expected: str) -> None:
    assert parse_period(since, until, follow=False).until_ns == parse_time_ns(f"2027-03-{expected}")


@pytest.mark.parametrize("text", ["", "soon", "2027-13-01", "-5m", "10M", "25:00", "1 month", "1 5m", "ago"])
def test_other_text_is_refused(text: str) -> None:
    for since, until in ((text, None), ("0", text)):
        with pytest.raises(click.BadParameter, match="neither a duration"):
            parse_event_range(since, until, follow=False)


@pytest.mark.parametrize(("since", "until"), [("1h", "2h"), ("9", "8")])
def test_an_end_before_the_start_is_refused(since: str, until: str) -> None:
    with pytest.raises(click.UsageError, match="earlier"):
        parse_event_range(since, until, follow=False)


def test_each_command_with_since_has_until() -> None:
    for command in COMMANDS:
        flags = {flag for parameter in command.parameters for flag in parameter.opts}
        assert ("--since" in flags) == ("--until" in flags)
