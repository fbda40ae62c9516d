"""The counters of proxies, the rule for failing requests, and their figures for users."""

from collections.abc import Sequence
from dataclasses import replace

import pytest

from skep.model.domains.domain_history import Annotation, AnnotationKind
from skep.model.domains.domains import domain_at
from skep.model.domains.requests import RequestFailure, RequestsView
from skep.planner.requests.counters import Counts, counts_requests, growth, of_domain, parse_counters, through
from skep.planner.requests.reports import failure_text, release_before, requests_view
from skep.planner.requests.traffic import Minute, Traffic, judge, with_minute


def minute(**counts: int) -> Minute:
    return Minute(0, Counts(**counts))


IDLE = minute()
FAILING = minute(failed_reads=2, good_reads=8)
ORDER = minute(failed_writes=1)
HUNG = minute(ignored=3, abandoned=3, given_up_bytes=6000)
POLL = minute(good_writes=1, slow_writes=1)
UNREAD = Minute(0, None, "unreadable")
OUTAGE = replace(minute(failed_reads=50, failed_writes=50), is_outage=True)


def after(minutes: Sequence[Minute], *, is_stopped: bool = False) -> Traffic:
    traffic = Traffic()
    for number, one in enumerate(minutes, start=1):
        traffic = judge(with_minute(traffic, replace(one, at_s=60.0 * number), Counts()), is_stopped=is_stopped)
    return traffic


RULE = {
    "at all three limits": ([FAILING] * 5, True),
    "four minutes": ([minute(failed_reads=500)] * 4, False),
    "nine failures": ([minute(failed_reads=1)] * 9, False),
    "below the share": ([minute(failed_reads=2, good_reads=9)] * 10, False),
    "outside the window": ([FAILING, IDLE, IDLE] * 9, False),
    "reads mask no writes": ([minute(failed_writes=2, good_writes=1, good_reads=999)] * 5, True),
    "4xx mask nothing": ([minute(failed_reads=2, ignored=999)] * 5, True),
    "rare writes": (([IDLE] * 43 + [ORDER]) * 5, True),
    "too rare": (([IDLE] * 44 + [ORDER]) * 5, False),
    "a success between": ([ORDER] * 4 + [minute(good_writes=1)] + [ORDER] * 4, False),
    "orders that hang": ([HUNG] * 5, True),
    "rare orders that hang": (([IDLE] * 30 + [minute(ignored=1, abandoned=1)]) * 5, True),
    "most orders hang": ([minute(ignored=3, abandoned=3, good_writes=2)] * 5, True),
    "orders hang or fail": ([HUNG, ORDER, HUNG, ORDER, HUNG], True),
    "orders hang after a slow report": ([POLL] + [IDLE] * 99 + [HUNG] * 5, True),
    "cancelled uploads": ([minute(ignored=3, abandoned=3, given_up_bytes=300_000)] * 30, False),
    "an upload masks only its minute": ([minute(ignored=4, abandoned=4, given_up_bytes=10**9)] + [HUNG] * 5, True),
    "long polls": ([minute(ignored=4, abandoned=4, good_writes=1, slow_writes=1)] * 30, False),
    "long polls that subscribe first": ([minute(ignored=3, abandoned=3, good_writes=3)] * 30, False),
    "long polls that ended only this morning": ([POLL] * 6 + [IDLE] * 600 + [HUNG] * 30, False),
    "long polls of last week": ([POLL] * 6 + [IDLE] * 1440 + [HUNG] * 5, True),
    "long polls mask no 5xx": ([minute(failed_writes=2, good_writes=1, slow_writes=1)] * 5, True),
    "the cap of a hold": ([minute(ignored=99, over_cap=99)] * 10, False),
    "unknown names": ([replace(IDLE, was_down=True, turned_away=999)] * 10, False),
    "an outage": ([OUTAGE] * 9 + [IDLE], False),
    "one proxy is enough": ([replace(FAILING, cause="unreadable")] * 5, True),
    "nine calm minutes": ([FAILING] * 5 + [IDLE] * 14, True),
    "ten calm minutes": ([FAILING] * 5 + [IDLE] * 15, False),
    "a quiet night resolves nothing": ([ORDER] * 5 + [IDLE] * 600, True),
    "a quiet day does": ([ORDER] * 5 + [IDLE] * 1450, False),
    "a successful write does": ([ORDER] * 5 + [minute(good_writes=1)] + [IDLE] * 9, False),
    "unread resolves nothing": ([FAILING] * 5 + [UNREAD] * 200 + [IDLE], True),
    "half read resolves nothing": ([FAILING] * 5 + [replace(IDLE, cause="unreadable")] * 30, True),
    "an outage resolves nothing": ([FAILING] * 5 + [OUTAGE] * 30, True),
}


@pytest.mark.parametrize(("minutes", "is_problem"), RULE.values(), ids=list(RULE))
def test_the_rule(minutes: list[Minute], is_problem: bool) -> None:
    assert bool(after(minutes).failure) == is_problem


def test_a_failure_spans_only_measured_minutes() -> None:
    assert after([UNREAD, IDLE] + [FAILING] * 5).failure == RequestFailure(120, False, 10, 50, 360)


@pytest.mark.parametrize(
    ("minutes", "words"),
    [
        ([HUNG] * 5, "15 of 15 writes (such as POST) to shop.test hung until their senders gave up in 5 min"),
        ([HUNG] * 4 + [ORDER], "13 of 13 writes (such as POST) to shop.test got HTTP 5xx or hung until"),
    ],
)
def test_the_problem_says_how_the_writes_failed(minutes: list[Minute], words: str) -> None:
    failure = after(minutes).failure
    assert failure
    assert failure_text("shop.test", failure).startswith(words)


def test_abandoned_writes_and_those_over_the_cap_have_failed() -> None:
    hour = requests_view("a", "b", after([HUNG, minute(good_reads=5, ignored=2, over_cap=2)]))
    assert hour == RequestsView("a", "b", total=10, failed=5, minutes=2, abandoned=3, over_cap=2)


def test_a_stop_ends_the_problem_for_good() -> None:
    assert after([ORDER] * 5 + [OUTAGE] * 10 + [IDLE], is_stopped=True).failure is None


def test_a_probe_that_is_counted_a_minute_late_is_no_visit() -> None:
    traffic = with_minute(Traffic(), minute(good_reads=7), Counts(good_reads=8))
    traffic = with_minute(traffic, minute(good_reads=9, failed_reads=1), Counts(good_reads=8))
    assert traffic.totals == Counts(failed_reads=1)


def test_the_last_hour_counts_only_measured_minutes() -> None:
    assert requests_view("a", "b", after([FAILING] * 70)) == RequestsView("a", "b", 600, 120, 60)
    assert requests_view("a", "b", after([FAILING] + [UNREAD] * 60)) == RequestsView("a", "b", cause="unreadable")
    assert requests_view("a", "b", after([replace(IDLE, was_down=True)])).is_partial


def test_downtime_shows_before_its_reading_and_without_one() -> None:
    expected = RequestsView("a", "b", 0, 0, 1, is_partial=True, down_minutes=1)
    assert requests_view("a", "b", after([IDLE]), was_just_down=True) == expected
    assert requests_view("a", "b", after([replace(UNREAD, was_down=True), IDLE])) == expected


def test_only_the_counters_of_routers_are_read() -> None:
    text = """# TYPE traefik_router_requests_total counter
traefik_router_requests_total{code="200",method="GET",protocol="http",router="a@swarm",service="a@swarm"} 1.2e+06
traefik_router_requests_total{code="0",method="GET",protocol="websocket",router="a@swarm",service="a@swarm"} 2
traefik_router_requests_total{code="499",method="PUT",protocol="http",router="a@swarm",service="a@swarm"} 3
traefik_router_requests_total{code="502",method="POST",protocol="http",router="web-a@swarm",service="a@swarm"} 1
traefik_router_requests_total{code="502",method="POST",protocol="http",router="a-2@swarm",service="a@swarm"} 7
traefik_service_requests_total{code="502",method="POST",protocol="http",service="a@swarm"} 20
"""
    assert through("a", [parse_counters(text) or {}]) == Counts(good_reads=1_200_000, failed_writes=1, ignored=5)


def test_a_domain_has_the_requests_of_its_hold_and_only_that_has_a_cap() -> None:
    both = Counts.of("GET", 200) + Counts.of("GET", 429, 2)
    proxy = {"a": both, "a-hold": both, "a-2-hold": both}
    assert of_domain("a", [proxy]) == Counts(good_reads=2, ignored=4, over_cap=2)


def test_the_code_of_grpc_is_no_status() -> None:
    assert Counts.of("POST", 14) == Counts(ignored=1)


@pytest.mark.parametrize(("buckets", "abandoned"), [({"1.2": 1, "5": 2}, 7), ({"1": 1, "10": 4, "30": 8}, 5), ({}, 0)])
def test_a_write_is_abandoned_only_if_a_bucket_proves_its_wait(buckets: dict[str, int], abandoned: int) -> None:
    series = 'traefik_router_request_duration_seconds_bucket{code="499",method="POST",protocol="http",router="a@swarm"'
    text = "\n".join(f'{series},le="{limit}"}} {count}' for limit, count in (buckets | {"+Inf": 9}).items())
    assert parse_counters(text) == {"a": Counts(abandoned=abandoned)}


@pytest.mark.parametrize("text", ["", "<html>", "traefik_router_requests_total 1", 'traefik_router_requests_total{a="'])
def test_other_output_is_not_zero(text: str) -> None:
    assert parse_counters(text) is None


def test_one_lower_counter_resets_its_whole_router() -> None:
    before = {"a": Counts(9, 1), "b": Counts(9, 1), "gone": Counts(1)}
    now = {"a": Counts(10, 3), "b": Counts(2, 3), "new": Counts(4)}
    assert growth(before, now) == {"a": Counts(1, 2), "b": Counts(2, 3), "new": Counts(4)}


@pytest.mark.parametrize(
    ("key", "setting", "is_on"),
    [
        ("Args", "--metrics.prometheus.addRoutersLabels", True),
        ("Args", "--metrics.prometheus.addRoutersLabels=false", False),
        ("Args", "--metrics.prometheus=true", False),
        ("Env", "TRAEFIK_METRICS_PROMETHEUS_ADDROUTERSLABELS=true", True),
    ],
)
def test_a_proxy_is_read_only_if_it_counts_by_router(key: str, setting: str, is_on: bool) -> None:
    assert counts_requests({"TaskTemplate": {"ContainerSpec": {key: [setting]}}}) == is_on


@pytest.mark.parametrize(("address", "domain"), [("a/media", "a/media"), ("a/mediax", "a"), ("a/", "a"), ("ab/", "")])
def test_a_probe_belongs_to_the_longest_path(address: str, domain: str) -> None:
    assert domain_at(address, ("a", "a/media")) == domain


@pytest.mark.parametrize(("times_s", "named"), [((0,), ""), ((7000, 8900, 9200), "8900"), ((0, 9200), "9200")])
def test_the_release_before_the_first_failure_is_named(times_s: tuple[int, ...], named: str) -> None:
    releases = [Annotation(at_s, AnnotationKind.RELEASE, str(at_s)) for at_s in times_s]
    assert release_before(RequestFailure(9000, True, 5, 5, 300), releases).partition(": ")[2] == named
