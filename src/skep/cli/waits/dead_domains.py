"""Looks for dead domains at the end of a command, which must not call an outage over while visitors get nothing."""

import time
from collections.abc import Collection, Iterable

from skep.cli.connection.client import Client
from skep.cli.connection.polling import POLL_S
from skep.cli.responses import KeyView, Status
from skep.cli.terminal.errors import CommandError
from skep.cli.views.domain_lines import domain_lines, domains
from skep.cli.waits.url_wait import with_new_probes

RETURN_S = 20.0
"""The time for a proxy to find a service that has just started. By default, Traefik polls every 15 s."""


def dead_domain_lines(client: Client, restarted: Collection[str]) -> list[str]:
    """The lines about the domains that fail in a new probe, after the services `restarted` have started again.

    It probes the domains of their stacks, which get RETURN_S to answer, and the others that were failing.
    If the server cannot tell, it warns, and returns no lines.
    """
    deadline_s = time.monotonic() + RETURN_S
    try:
        workloads = client.get("/v1/status", returns=Status)["workloads"]
        stacks = {view.get("stack") for view in workloads if view["name"] in restarted}
        suspects = [view for view in workloads if view.get("stack") in stacks or _has_dead_domain([view])]
        views = with_new_probes(client, suspects)
        while _has_dead_domain(view for view in views if view.get("stack") in stacks) and time.monotonic() < deadline_s:
            time.sleep(POLL_S)
            views = with_new_probes(client, suspects)
    except CommandError as error:
        CommandError(f"warning: could not check whether the domains answer: {error}").show()
        return []
    return domain_lines(views) if _has_dead_domain(views) else []


def _has_dead_domain(views: Iterable[KeyView]) -> bool:
    return any(domain.state == "failing" for domain in domains(views))
