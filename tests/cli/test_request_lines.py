"""The requests of the last hour in `skep status`."""

from skep.cli.request_lines import request_lines

HOUR = {"domain": "shop.test", "total": 1204, "failed": 96, "minutes": 60, "isPartial": False, "cause": ""}
UNREAD = {**HOUR, "domain": "a.test", "total": None, "failed": None, "minutes": 0, "cause": "no proxy"}


def test_each_domain_has_its_figures_and_their_limits() -> None:
    partial = {**HOUR, "domain": "b.test", "total": 0, "failed": 0, "minutes": 3, "isPartial": True}
    assert request_lines([{"requests": hour} for hour in (HOUR, UNREAD, partial, None)]) == [
        "  Requests in the last hour:",
        "    shop.test  1,204 requests, 96 failed",
        "    a.test     not measured",
        "    b.test     0 requests, 0 failed (3 min measured, some not counted)",
        "    Not measured now: no proxy",
    ]


def test_a_domain_that_was_down_never_has_0_failed() -> None:
    down = {**HOUR, "failed": 0, "downMinutes": 1, "turnedAway": 55}
    hours = down, {**down, "turnedAway": None}, {**down, "failed": 2}
    assert request_lines([{"requests": hour} for hour in hours])[1:] == [
        "    shop.test  1,204 requests, and 55 to any name turned away in 1 min with downtime",
        "    shop.test  1,204 requests, and an unknown number turned away in 1 min with downtime",
        "    shop.test  1,204 requests, 2 failed, and 55 to any name turned away in 1 min with downtime",
    ]


def test_a_site_without_figures_gets_one_line() -> None:
    assert request_lines([{"requests": UNREAD}] * 2) == ["  Requests are not measured: no proxy"]


def test_an_older_server_gets_no_line() -> None:
    assert request_lines([{"name": "shop.test"}]) == []
