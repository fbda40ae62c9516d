"""The advice about a domain behind a CDN, with each source of certificates, and after a rate limit."""

from dataclasses import replace

import pytest

from skep.model.domains.urls import UrlFault, UrlReply
from skep.model.stack import ServiceOptions
from skep.planner.domains.advice import lagging_advice, serving_advice, way_advice
from skep.planner.domains.certificates import certificate_sources, failed_order
from skep.planner.domains.disruptions import Disruption
from skep.planner.domains.proxies import Proxy
from skep.planner.domains.targets import ProxyReply, Result, targets_of
from skep.planner.domains.watch import failure_of
from tests.proxy_log import request_line

SHOP, WIKI = targets_of("web", ServiceOptions(domains=("shop.test", "wiki.lan")))
PROXY = Proxy("proxy_traefik", "task", "id", "a", "192.0.2.11")
WORKING = ProxyReply(PROXY, UrlReply("HTTP 200", 200, is_marked=True))
UNTRUSTED = UrlReply("untrusted certificate: it has expired", fault=UrlFault.CERTIFICATE)
NO_RECORD = UrlReply("cannot resolve", fault=UrlFault.NAME)
LOOP = UrlReply("HTTP 301, in a loop of redirects", 301, is_endless=True)

HTTP = "--certificatesResolvers.letsencrypt.acme.httpChallenge.entryPoint=challenges"
DNS = "--certificatesResolvers.letsencrypt.acme.dnsChallenge.provider=cloudflare"
FILE = "--providers.file.filename=/tls.yaml"
RATE_LIMIT = (
    "unable to generate a certificate for the domains [shop.test]: acme: error: 429 :: POST :: "
    "https://acme-v02.api.letsencrypt.org/acme/new-order :: urn:ietf:params:acme:error:rateLimited :: "
    "too many certificates (5) already issued for this exact set of identifiers in the last 168h0m0s"
)


def uncertified(*flags: str, error: str = "") -> ProxyReply:
    sources = certificate_sources({"TaskTemplate": {"ContainerSpec": {"Args": list(flags)}}})
    log = [f'T ERR Unable to obtain ACME certificate error="{error}" domains=["shop.test"]'] if error else []
    return ProxyReply(replace(PROXY, certificate_sources=sources), UNTRUSTED, failed_order(log, SHOP.name))


@pytest.mark.parametrize("is_new", [False, True])
@pytest.mark.parametrize("outside", [LOOP, UrlReply("HTTP 403", 403), UrlReply("HTTP 521", 521), UNTRUSTED])
def test_the_reply_of_a_server_in_front_is_shown(outside: UrlReply, is_new: bool) -> None:
    advice = way_advice(Result(SHOP, outside, (WORKING,)), is_new=is_new)
    assert advice.startswith(f"Through DNS, skep got: {outside.detail}.")
    assert "CDN" in advice
    assert ("point DNS" in advice) is not outside.is_endless


def test_the_reply_of_a_cdn_is_shown_before_the_first_certificate() -> None:
    advice = serving_advice(Result(SHOP, LOOP, (uncertified(HTTP),)))
    assert advice.startswith(f"Through DNS, skep got: {LOOP.detail}. If that is a CDN")


@pytest.mark.parametrize(
    ("proxy", "advice"),
    [
        (uncertified(), "DNS led skep to no proxy"),
        (uncertified(HTTP), "DNS led skep to no proxy"),
        (uncertified(HTTP, FILE, error="NXDOMAIN"), "DNS led skep to no proxy"),
        (uncertified(DNS), "skep found no error"),
        (replace(uncertified(DNS), is_log_unread=True), "skep could not read the log"),
        (uncertified(DNS, error="invalid token"), "Fix the cause"),
        (uncertified(HTTP, FILE), "A certificate of your own"),
        (uncertified(FILE), "A certificate of your own"),
    ],
)
def test_only_an_inbound_challenge_needs_a_record(proxy: ProxyReply, advice: str) -> None:
    assert serving_advice(Result(SHOP, NO_RECORD, (proxy,))).startswith(advice)


def test_a_visitors_header_is_no_error_of_the_proxy() -> None:
    line = request_line("/", **{"request_Content-Type": "level=error certificate"})
    assert failed_order([line], SHOP.name) is None


def test_a_record_gets_a_lan_name_no_certificate() -> None:
    assert "DNS" not in serving_advice(Result(WIKI, NO_RECORD, (uncertified(HTTP),)))


@pytest.mark.parametrize(
    ("ending", "wait"),
    [
        (", retry after 2027-01-15 08:00:00 UTC: see the limits", "until 2027-01-15T08:00:00Z"),
        (", retry after 2027-01-15T08:00:00Z", "until 2027-01-15T08:00:00Z"),
        ("", "for up to a week"),
    ],
)
def test_a_restart_is_advised_only_after_a_rate_limit_ends(ending: str, wait: str) -> None:
    limited = uncertified(HTTP, error=RATE_LIMIT + ending)
    expected = f"{wait}. Only after that, restart"
    assert expected in lagging_advice(SHOP.check, limited)
    for outside in (UNTRUSTED, NO_RECORD):
        assert expected in serving_advice(Result(SHOP, outside, (uncertified(HTTP, error="other"), limited)))


def test_the_proxys_own_503_means_a_missing_router() -> None:
    """A database without a replica explains only the service's own error."""
    database = Disruption("db has no ready replica", advice="Begin with db.")

    def advice(reply: UrlReply) -> str:
        return failure_of(Result(SHOP, reply, (ProxyReply(PROXY, reply),)), [database])[1]

    assert advice(UrlReply("", 503)) == advice(UrlReply("", 404))
    assert advice(UrlReply("", 503)).startswith("The proxy has no router")
    assert advice(UrlReply("", 503, is_marked=True)) == database.advice


def test_the_503_of_a_url_may_mean_a_missing_router() -> None:
    [target] = targets_of("web", ServiceOptions(url="https://shop.test/up"))
    assert "deploy.labels" in serving_advice(Result(target, UrlReply("", 503)))


def test_only_a_connection_that_was_not_made_blames_the_firewall() -> None:
    for is_stalled in (False, True):
        reply = UrlReply("no response within 10 s", fault=UrlFault.CONNECTION, is_stalled=is_stalled)
        advice = serving_advice(Result(SHOP, reply, (ProxyReply(PROXY, reply),)))
        assert ("firewall" in advice, "busy" in advice) == (not is_stalled, is_stalled)
