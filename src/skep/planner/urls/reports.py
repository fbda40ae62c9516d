"""Words the state and the problems of services' URLs."""

from collections.abc import Iterable, Iterator
from dataclasses import replace
from http import HTTPStatus
from urllib.parse import urlsplit

from skep.model.durations import time_text
from skep.model.overview import Attention, ProblemView
from skep.model.spec import WorkloadSpec
from skep.model.urls import UrlCheck, UrlFault, UrlRecord, UrlReply, UrlState, UrlView, without_query
from skep.planner.urls.watch import Watch, labels_digest

_LOGIN = "Use a path that needs no login, or set x-skep.expect_status."
_PORT = "The proxy may not reach the service. Check the port in its labels, and that both share a network."
_ADVICE: dict[UrlFault | int, str] = {
    UrlFault.NAME: "Check the name's DNS record, or set x-skep.connect_to.",
    UrlFault.CONNECTION: (
        "Check DNS, the firewall, and that the proxy runs and shares a network with the service. If the servers "
        "cannot reach their own public address, set x-skep.connect_to."
    ),
    UrlFault.CERTIFICATE: (
        "Check DNS, and see the proxy's logs. Once the cause is mended, restart the proxy so that it asks for the "
        "certificate again, as with `skep stack restart proxy`. For a private CA, set x-skep.ca_file."
    ),
    HTTPStatus.UNAUTHORIZED: _LOGIN,
    HTTPStatus.FORBIDDEN: _LOGIN,
    HTTPStatus.NOT_FOUND: "Check the URL's path, and the host name in the service's deploy.labels.",
    HTTPStatus.BAD_GATEWAY: _PORT,
    HTTPStatus.GATEWAY_TIMEOUT: _PORT,
    **dict.fromkeys(range(300, 400), "Use the URL at which the redirects end, or set x-skep.expect_status."),
}


def _advice(check: UrlCheck, reply: UrlReply) -> str:
    if check.expect_status and 0 < reply.status < HTTPStatus.INTERNAL_SERVER_ERROR:
        return f"x-skep.expect_status asks for HTTP {check.expect_status}. Check it, the path and the service's labels."
    return _ADVICE.get(reply.fault or reply.status, "See the logs of the service and of its proxy.")


def url_view(spec: WorkloadSpec, check: UrlCheck, watch: Watch) -> UrlView:
    """The state of a service's URL for users. A reply says nothing about other settings than its own."""
    view = UrlView(spec.name, without_query(check.url))
    last = watch.last
    if last is None:
        return replace(view, state=watch.state)
    if last.check != check:
        return view
    return replace(
        view,
        state=watch.state,
        detail=last.reply.detail,
        advice="" if watch.state is UrlState.ANSWERING else _advice(check, last.reply),
        confirmed=watch.record.labels == labels_digest(spec) and not watch.record.failure,
    )


def url_problems(services: Iterable[tuple[str, str, UrlCheck, UrlRecord]]) -> Iterator[ProblemView]:
    """The problems of failing URLs and expiring certificates. A shared certificate is reported once.

    `services` has the name, cluster, settings and record of each service.
    """
    certificates: set[tuple[str | None, float]] = set()
    for name, cluster, check, record in services:
        if reply := record.failure:
            problem = _problem(name, cluster, "UrlFailing", f"{without_query(check.url)} does not answer")
            yield replace(problem, error=reply.detail, since_s=record.failed_s, advice=_advice(check, reply))
        host = urlsplit(check.url).hostname
        if record.expiring_s and (host, record.expiring_s) not in certificates:
            certificates.add((host, record.expiring_s))
            cause = f"the certificate of {host} is valid only until {time_text(record.expiring_s)}"
            advice = "Renew it. If a proxy should have done so, its logs say why it has not."
            yield replace(_problem(name, cluster, "CertificateExpiring", cause), advice=advice)


def _problem(name: str, cluster: str, reason: str, cause: str) -> ProblemView:
    id = f"workload/{name}/{reason}"
    command = f"skep workload describe {name}"
    return ProblemView(
        id, Attention.NEEDS_YOU, "workload", name, name, reason, cause, cluster, command=command, services=(name,)
    )
