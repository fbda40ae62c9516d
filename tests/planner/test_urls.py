"""The decisions about a service's URL."""

from dataclasses import replace

import pytest

from skep.model.urls import UrlCheck, UrlRecord, UrlReply, UrlState
from skep.planner.urls.disruptions import Disruption, may_need
from skep.planner.urls.reports import Watched, url_problems
from skep.planner.urls.targets import Result, Target
from skep.planner.urls.watch import Probe, Watch, after
from skep.specs.stack_service import workload_of
from tests.specs.compose.reading import read, web

CHECK, DAY_S = UrlCheck("https://shop.test/up"), 86_400
TARGET = Target("shop.test", CHECK)


def probe(at_s: float, status: int = 200, *stopped: str, labels: str = "new", is_rolled_out: bool = True) -> Probe:
    disruptions = dict.fromkeys(stopped, Disruption("db is stopped", UrlState.STOPPED))
    return Probe((Result(TARGET, UrlReply("", status)),), at_s, at_s, labels, is_rolled_out, disruptions)


def record(*probes: Probe) -> UrlRecord:
    watch = Watch()
    for following in probes:
        watch = after(watch, following)
    return watch.record


@pytest.mark.parametrize(
    ("probes", "is_confirmed"),
    [
        ([probe(0), probe(19)], False),
        ([probe(0, 404), probe(20)], True),
        ([probe(0), probe(20, 502)], False),
        ([probe(0, is_rolled_out=False), probe(20)], False),
        ([probe(0, labels="old"), probe(20)], False),
    ],
)
def test_labels_are_confirmed_once_a_proxy_must_have_read_them(probes: list[Probe], is_confirmed: bool) -> None:
    assert (record(*probes).labels == "new") is is_confirmed


@pytest.mark.parametrize(
    ("probes", "is_problem"),
    [
        ([probe(0, 502), probe(119, 502)], False),
        ([probe(0, 502), probe(120, 401)], True),
        ([probe(0), probe(30, 502), probe(44, 502)], False),
        ([probe(0), probe(30, 502), probe(45, 502)], True),
        ([probe(0), replace(probe(30, 502), is_releasing=True), probe(149, 502)], False),
        ([probe(0), replace(probe(30, 502), is_releasing=True), probe(150, 502)], True),
        ([probe(0), probe(30, 502, "db"), probe(60, 502), probe(179, 502)], False),
        ([probe(0, 502), probe(60), probe(120, 502)], False),
        ([probe(0, 200, "db"), probe(30, 200, "db"), probe(60, 502, "db"), probe(900, 502, "db")], False),
        ([probe(0, 200, "db"), probe(60, 200, "db"), probe(90, 502, "db"), probe(900, 502, "db")], True),
        ([probe(0, 502, "db"), probe(900, 502)], False),
        ([probe(0, 502), probe(120, 502), probe(150, 502, "db")], True),
        ([probe(0, 502), probe(120, 502), probe(150)], False),
    ],
)
def test_a_lasting_failure_without_a_plan_is_a_problem(probes: list[Probe], is_problem: bool) -> None:
    assert bool(record(*probes).failure) is is_problem


@pytest.mark.parametrize(
    ("days", "renewed_at", "reported_at"), [(365, 15, 13), (90, 29, 8), (45, 10, 4), (6.6, 1, 0.6), (1, 0.25, 0.09)]
)
def test_a_certificate_expires_only_after_its_usual_renewal(days: float, renewed_at: float, reported_at: float) -> None:
    reply = UrlReply("", 200, valid_s=(0, days * DAY_S))
    early, late = (
        replace(probe((days - left) * DAY_S), results=(Result(TARGET, reply),)) for left in (renewed_at, reported_at)
    )
    assert (record(early).expiring_s, record(late, probe(0, 0)).expiring_s) == (0, days * DAY_S)


def test_a_shared_certificate_is_one_problem() -> None:
    watch = Watch(UrlRecord(expiring_s=DAY_S))
    problems = url_problems([Watched(name, "prod", (TARGET,), watch) for name in ("api", "web")])
    assert [problem.cause for problem in problems] == [
        "the certificate of shop.test is valid only until 1970-01-02T00:00:00Z"
    ]


@pytest.mark.parametrize(
    ("stack", "lines", "is_needed"),
    [
        ("shop", [], True),
        ("shop", ["deploy: {mode: replicated-job}"], False),
        ("shop", ["deploy: {replicas: 0, restart_policy: {condition: none}}"], False),
        ("shop", ["deploy: {restart_policy: {condition: none}}"], True),
        ("other", [], False),
        ("proxy", ["ports: ['443:443']"], True),
        ("db", ["networks: [shared]"], True),
        ("blog", ["networks: [shared]", "x-skep: {url: 'http://blog.test'}"], False),
    ],
)
def test_only_neighbours_can_explain_a_failure(stack: str, lines: list[str], is_needed: bool) -> None:
    service, other = (
        workload_of(read(web(*own) + "networks: {shared: {external: true}}", name=name).contents.services[0], name, "")
        for name, own in (("shop", ["networks: [shared]"]), (stack, lines))
    )
    assert may_need(service, other) is is_needed
