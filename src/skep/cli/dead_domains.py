"""Looks for dead domains at the end of a command, which must not call an outage over while visitors get nothing."""

from urllib.parse import urlencode

from skep.cli.client import Client
from skep.cli.domain_lines import domain_lines, domains
from skep.cli.errors import CommandError


def dead_domain_lines(client: Client) -> list[str]:
    """The lines about the domains that were failing, and still fail in a new probe.

    If the server cannot tell, it warns, and returns no lines.
    """
    try:
        failing = {
            domain.service for domain in domains(client.get("/v1/status")["workloads"]) if domain.state == "failing"
        }
        query = urlencode([("service", name) for name in sorted(failing)])
        views = [{"url": url} for url in client.get(f"/v1/urls?{query}")] if failing else []
    except CommandError as error:
        CommandError(f"warning: could not check whether the domains answer: {error}").show()
        return []
    return domain_lines(views) if any(domain.state == "failing" for domain in domains(views)) else []
