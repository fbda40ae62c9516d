"""The decisions about a service's URL."""

from dataclasses import replace

import pytest

from skep.model.domains.urls import UrlCheck, UrlFault, UrlRecord, UrlReply, UrlState
from skep.model.stack import ServiceOptions
from skep.planner.domains.certificates import FailedOrder, failed_order
from skep.planner.domains.disruptions import Disruption, may_need
from skep.planner.domains.listeners import is_reachable, listening_addresses
from skep.planner.domains.proxies import Proxy
from skep.planner.domains.reports import Watched, url_problems
from skep.planner.domains.targets import ProxyReply, Result, Target, targets_of
from skep.planner.domains.watch import Probe, Watch, after, failure_of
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
        ("proxy", ["ports: ['80:80']", "networks: [shared]"], True),
        ("git", ["ports: ['2222:22']"], False),
        ("vpn", ["ports: ['443:443/udp']"], False),
        ("blog", ["networks: [shared]", "deploy: {labels: [traefik.http.routers.blog.rule=x]}"], False),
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


# --- Domains

[DOMAIN] = targets_of("shop_web", ServiceOptions(domains=("shop.test",)))
GOOD = UrlReply("", 404, is_marked=True)
BAD = UrlReply("", 502, is_marked=True)
FOREIGN = UrlReply("", 200)
SILENT = UrlReply("", fault=UrlFault.CONNECTION)
UNTRUSTED = UrlReply("", fault=UrlFault.CERTIFICATE)


def result(outside: UrlReply, *inside: UrlReply) -> Result:
    proxies = (Proxy("proxy", "", f"id{n}", f"n{n}", f"10.0.0.{n}") for n in range(len(inside)))
    return Result(DOMAIN, outside, tuple(map(ProxyReply, proxies, inside)))


def watched(*results: Result, **circumstances: object) -> Watch:
    """The watch after these results, a minute apart."""
    watch = Watch()
    for minute, one in enumerate(results):
        watch = after(watch, replace(probe(60 * minute), results=(one,), **circumstances))
    return watch


@pytest.mark.parametrize(
    ("url", "expected"),
    [
        ("", [("https://a.test/", True, True), ("https://xn--b-0fa.test/", True, True)]),
        ("https://bä.test/up", [("https://bä.test/up", True, False), ("https://a.test/", True, True)]),
        ("https://a.test:8443/", [("https://a.test:8443/", False, False), ("https://xn--b-0fa.test/", True, True)]),
    ],
)
def test_a_url_replaces_the_check_of_its_own_domain(url: str, expected: list[tuple[str, bool, bool]]) -> None:
    targets = targets_of("web", ServiceOptions(url=url, domains=("a.test", "xn--b-0fa.test")))
    assert [(target.check.url, target.is_routed, bool(target.check.mark)) for target in targets] == expected


@pytest.mark.parametrize(
    ("last", "state", "advice"),
    [
        (result(GOOD, GOOD, UNTRUSTED), "answering", ""),
        (result(GOOD, SILENT, SILENT), "answering", ""),
        (result(GOOD), "answering", ""),
        (
            result(SILENT, SILENT, GOOD),
            "answering",
            "DNS leads to no working proxy. Point it at n1",
        ),
        (result(FOREIGN, GOOD), "answering", "Through DNS, skep got"),
        (result(BAD, GOOD), "answering", "Only some requests fail"),
        (result(GOOD, SILENT, BAD), "failing", "Check that the container listens on x-skep.port"),
        (result(FOREIGN, FOREIGN), "failing", "The proxy has no router"),
        (result(SILENT, UNTRUSTED), "failing", "DNS led skep to no proxy"),
        (result(UNTRUSTED, UNTRUSTED), "failing", "skep found no error about this name in the log of proxy"),
        (result(SILENT), "failing", "No proxy runs"),
    ],
)
def test_proxies_decide_the_state_and_visitors_the_problem(last: Result, state: str, advice: str) -> None:
    watch = watched(result(GOOD, GOOD), last, last)
    assert (watch.state, bool(watch.record.failure)) == (state, bool(advice))
    assert not advice or failure_of(last)[1].startswith(advice)


@pytest.mark.parametrize(("is_own", "advice"), [(True, "Fix web"), (False, "The proxy has no router")])
def test_only_the_services_own_outage_explains_a_missing_router(is_own: bool, advice: str) -> None:
    causes = [Disruption("", advice="Fix db"), Disruption("", is_own=is_own, advice="Fix web")]
    assert failure_of(result(FOREIGN, FOREIGN), causes)[1].startswith(advice)


def test_a_private_ca_is_not_suspected_while_another_proxy_is_trusted() -> None:
    [failure] = watched(*[result(GOOD, GOOD, UNTRUSTED)] * 3).record.proxy_failures
    assert (failure.advice.startswith("Another proxy has a trusted"), "ca_file" in failure.advice) == (True, False)


def test_dns_is_no_problem_before_it_has_worked() -> None:
    assert watched(*[result(FOREIGN, GOOD)] * 9).record == UrlRecord("new", answered=("shop.test",))


def test_the_expiry_of_a_removed_domain_is_no_problem() -> None:
    watch = Watch(UrlRecord(expiring_s=DAY_S, expiring="old.test"))
    assert not after(watch, replace(probe(0), results=(result(SILENT, UNTRUSTED),))).record.expiring_s


def test_one_lost_request_does_not_add_a_domain_to_the_problem_of_another() -> None:
    dead = Result(Target("www.test", CHECK), SILENT)
    probes = [replace(probe(at_s), results=(result(GOOD, GOOD), dead)) for at_s in (0, 120)]
    probes += [replace(probe(at_s), results=(result(BAD, BAD), dead)) for at_s in (150, 165)]
    assert (record(*probes[:3]).down, record(*probes).down) == (("www.test",), ("shop.test", "www.test"))


def test_unknown_proxies_prove_no_failure() -> None:
    watch = watched(*[Result(DOMAIN, SILENT, None)] * 9)
    assert (watch.state, watch.record) == ("unknown", UrlRecord())


def test_unknown_proxies_are_soon_asked_for_again() -> None:
    known = result(UrlReply("HTTP 200", 200, is_marked=True), UrlReply("HTTP 200", 200, is_marked=True))
    assert watched(replace(known, inside=None)).pause_s < watched(known).pause_s


@pytest.mark.parametrize(
    ("causes", "advice"), [(["node", "db"], "Begin with the failed host"), (["node"], "See the"), (["db"], "Fix db")]
)
def test_an_error_after_the_loss_of_a_needed_host_points_at_that_host(causes: list[str], advice: str) -> None:
    known = {"node": Disruption("", is_of_hosts=True, is_accident=True), "db": Disruption("", advice="Fix db")}
    failing = [replace(probe(at_s, 500), disruptions={id: known[id] for id in causes}) for at_s in (30, 60)]
    assert record(probe(0), *failing).advice.startswith(advice)


@pytest.mark.parametrize("is_accident", [False, True])
def test_a_round_excuses_a_dead_domain_unless_another_host_fails(is_accident: bool) -> None:
    disruptions = {"node": Disruption("", is_of_hosts=True, is_accident=is_accident)}
    dead = result(SILENT, GOOD)
    watch = watched(result(GOOD, GOOD), dead, dead, is_maintained=True, disruptions=disruptions)
    assert bool(watch.record.failure) is is_accident


@pytest.mark.parametrize(
    ("line", "quoted"),
    [
        (
            "\x1b[90m2027-01-15T08:00:00Z\x1b[0m \x1b[31mERR\x1b[0m Unable to obtain ACME certificate for domains "
            '\x1b[36merror=\x1b[0m"acme: error: 400\\ninvalid \\"email\\"" domains=["shop.test"]',
            'acme: error: 400 invalid "email"',
        ),
        (
            '{"level":"error","error":"get https://ca/a?token=1 failed","message":"no certificate for shop.test"}',
            "get https://ca/a failed",
        ),
        ('T ERR Unable to obtain ACME certificate error="no" domains=["www.shop.test","shop.test.org"]', ""),
        ('10.0.0.1 - - "GET /certificate?error=1 HTTP/2.0" 200 "https://shop.test/"', ""),
    ],
)
def test_a_proxys_last_error_about_the_name_is_quoted(line: str, quoted: str) -> None:
    older = 'T ERR no certificate for shop.test error="older"'
    assert failed_order([older, line], "shop.test") == FailedOrder(quoted or "older")


@pytest.mark.parametrize(
    ("last", "is_problem"), [(result(BAD, BAD), True), (result(SILENT), False), (result(BAD), False)]
)
def test_a_stopped_proxy_explains_no_error_of_a_running_one(last: Result, is_problem: bool) -> None:
    disruptions = {"old": Disruption("", UrlState.STOPPED, is_of_proxy=True)}
    assert bool(watched(result(GOOD, GOOD), last, last, disruptions=disruptions).record.failure) is is_problem


def test_a_problem_names_a_dead_host_before_the_swarm_does() -> None:
    dead = result(SILENT, GOOD, SILENT)
    [problem] = url_problems([Watched("web", "prod", (DOMAIN,), watched(result(GOOD, GOOD, GOOD), dead, dead))])
    assert problem.cause == "shop.test does not answer (no response from the proxy on n1)"


def test_a_redirect_is_probed_for_its_own_status() -> None:
    domain, redirect = targets_of("web", ServiceOptions(domains=("a.test",), redirects=("b.test",), expect_status=401))
    assert domain.check.aliases == ("a.test", "b.test")
    assert (redirect.check.url, redirect.check.expect_status) == ("https://b.test/", 301)


@pytest.mark.parametrize(
    ("digits", "address", "expected"),
    [
        ("00000000", "0.0.0.0", True),
        ("0" * 32, "::", True),
        ("0501000A", "10.0.1.5", True),
        ("0000000000000000FFFF00000501000A", "10.0.1.5", True),
        ("0502000A", "10.0.2.5", False),
        ("00000000000000000000000001000000", "::1", False),
    ],
)
def test_a_proxy_reaches_a_socket_on_its_own_network(digits: str, address: str, expected: bool) -> None:
    others = "   1: 00000000:0016 00000000:0000 0A 0\n   2: 0901000A:1F90 0201000A:9C40 01 0\n"
    addresses = listening_addresses(f"   0: {digits}:1F90 00000000:0000 0A 0\n{others}", 8080)
    assert [str(one) for one in addresses] == [address]
    assert is_reachable(addresses, ["10.0.1.0/24"]) is expected
