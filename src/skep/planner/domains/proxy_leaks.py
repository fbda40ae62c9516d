"""Words the problem of a proxy whose file lacks a line that closes a leak."""

from collections.abc import Iterator

from skep.model.domains.proxy_settings import NO_SEARCH_DOMAIN
from skep.model.spec import StackSpec
from skep.model.suggest import SiteKind
from skep.model.views.overview import Attention, ProblemView
from skep.planner.domains.proxies import is_proxy_spec
from skep.planner.domains.proxy_abilities import may_search_outside, reads_swarm


def leak_problems(stack: StackSpec, site: SiteKind) -> Iterator[ProblemView]:
    """The problem of each Traefik of the stack that can take an outside host for a login's service."""
    for service in stack.contents.services:
        body = service.body
        if not (is_proxy_spec(body) and reads_swarm(body) and may_search_outside(body)):
            continue
        name = str(body["Name"])
        edit = "Update its file" if site.is_installed else f'Give it `dns_search: ["{NO_SEARCH_DOMAIN}"]`'
        yield ProblemView(
            id=f"workload/{name}/ProxyOutdated",
            attention=Attention.NEEDS_YOU,
            kind="workload",
            subject=name,
            name=name,
            reason="ProxyOutdated",
            cause="while a service is down, it can send that service's requests and logins to a host outside the Swarm",
            advice=f"{edit}, and deploy it.",
            command=f"skep add {stack.name} --update" if site.is_installed else "skep doctor",
        )
