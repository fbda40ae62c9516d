"""Sample overviews with domains, healthy and in outages."""

from dataclasses import replace

from skep.model.domains.urls import DomainView, ProxyView, UrlState, UrlView
from skep.model.views.overview import Attention, Overview, ProblemView
from tests.cli.top.overviews import NOW_S, healthy

ADVICE = "DNS leads to no working proxy. Point it at mgr-2 (10.0.0.2) or mgr-3 (10.0.0.3)."
PROXIES = tuple(ProxyView(f"mgr-{number}", f"10.0.0.{number}", True) for number in (1, 2, 3))


def answering(name: str) -> DomainView:
    return DomainView(name, UrlState.ANSWERING, "HTTP 200", proxies=PROXIES, through_dns=UrlState.ANSWERING)


def misdirected(name: str) -> DomainView:
    """DNS leads to the first proxy, whose host is down."""
    return replace(
        answering(name),
        state=UrlState.FAILING,
        detail="no connection within 10s",
        cause="node mgr-1 is down",
        advice=ADVICE,
        proxies=(replace(PROXIES[0], answers=False, detail="no connection within 10s"), *PROXIES[1:]),
        through_dns=UrlState.FAILING,
    )


def url_of(service: str, *domains: DomainView) -> UrlView:
    """All domains answer through a proxy."""
    return UrlView(service, f"https://{domains[0].name}/", UrlState.ANSWERING, domains=domains)


def with_domains(*domains: DomainView, overview: Overview | None = None) -> Overview:
    """The overview with these domains, which its services take in turn."""
    overview = overview or healthy()
    count = len(overview.services)
    services = (
        replace(service, url=url_of(service.id, *own)) if (own := domains[index::count]) else service
        for index, service in enumerate(overview.services)
    )
    return replace(overview, services=tuple(services))


def advised(service: str, advice: str = ADVICE) -> ProblemView:
    """A problem with long advice."""
    return ProblemView(
        f"workload/{service}/UrlFailing",
        Attention.NEEDS_YOU,
        "workload",
        service,
        service,
        "UrlFailing",
        "its domain does not answer",
        since_s=NOW_S - 130,
        advice=advice,
        services=(service,),
    )
