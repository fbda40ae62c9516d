"""Says what to do about a reply that is no answer. It blames DNS or a certificate only with evidence.

An advice never names its domain, so that equal ones can be shown once.
"""

import json
import re
from collections.abc import Sequence
from contextlib import suppress
from http import HTTPStatus

from skep.model.errors import shortened
from skep.model.urls import UrlCheck, UrlFault, UrlReply, UrlState
from skep.planner.urls.proxies import Proxy
from skep.planner.urls.targets import ProxyReply, Result

LOGGED_MAX = 300
"""Characters of a proxy's error in an advice."""

HOST_FIRST = "Begin with the failed host, and the services that wait for it. `skep status` has the steps for each."
"""For a target that is down while a host has failed and a needed service has no replica."""

LISTEN_EVERYWHERE = (
    "Make the program listen at the address 0.0.0.0. If it uses its host name, as Next.js does, set "
    "HOSTNAME=0.0.0.0 in its environment."
)

_LOOP = (
    "If the application forces HTTPS, make it trust the proxy's header X-Forwarded-Proto. If it prefers another "
    "name, put that into x-skep.domain, and not into redirect."
)
_LOGS = "See the logs of the service and of its proxy."
_LOGIN = "Use a path that needs no login, or set x-skep.expect_status."
_PORT = "The proxy may not reach the service. Check the port in its labels, and that both share a network."
_OF_URLS: dict[UrlFault | int, str] = {
    UrlFault.NAME: "Check the name's DNS record, or set x-skep.connect_to.",
    UrlFault.CONNECTION: (
        "Check DNS, the firewall, and that the proxy runs and shares a network with the service. If the servers "
        "cannot reach their own public address, set x-skep.connect_to."
    ),
    UrlFault.CERTIFICATE: (
        "See the proxy's logs: it may lack a router for this name, or a certificate. For a private CA, set "
        "x-skep.ca_file."
    ),
    HTTPStatus.UNAUTHORIZED: _LOGIN,
    HTTPStatus.FORBIDDEN: _LOGIN,
    HTTPStatus.NOT_FOUND: "Check the URL's path, and the host name in the service's deploy.labels.",
    HTTPStatus.BAD_GATEWAY: _PORT,
    HTTPStatus.GATEWAY_TIMEOUT: _PORT,
    **dict.fromkeys(range(300, 400), "Use the URL at which the redirects end, or set x-skep.expect_status."),
}

_NO_PROXY = (
    "No proxy runs that publishes port 443 and shares a network with the service. Start one. If yours listens "
    "elsewhere, set x-skep.connect_to."
)
_NO_ROUTER = (
    "The proxy has no router for this name. Traefik drops it while no replica is ready, or if one of its "
    "middlewares is unknown. " + _LOGS
)
_OWN_PORT = "Check that the container listens on x-skep.port, at the address 0.0.0.0, and see its logs."
_OF_DOMAINS: dict[UrlFault | int, str] = {
    UrlFault.CONNECTION: "Check that the firewall lets skep's servers reach port 443 of the proxy's host. " + _LOGS,
    HTTPStatus.BAD_GATEWAY: _OWN_PORT,
    HTTPStatus.GATEWAY_TIMEOUT: _OWN_PORT,
}


def serving_advice(result: Result) -> str:
    """The advice for a target that is not served."""
    if result.witness and result.witness.unverified and result.without_certificate is UrlState.FAILING:
        return proxy_advice(result.target.check, ProxyReply(result.witness.proxy, result.witness.unverified))
    if result.witness:
        return _record_advice(result, result.witness) or proxy_advice(result.target.check, result.witness)
    if result.target.is_routed:
        return _NO_PROXY if result.inside == () else "skep cannot read the Swarm, so it knows no proxy to ask."
    if result.working:
        return way_advice(result)
    logged = [one for one in result.failing if one.logged and result.outside.fault is UrlFault.CERTIFICATE]
    return proxy_advice(result.target.check, logged[0]) if logged else url_advice(result.target.check, result.outside)


def _record_advice(result: Result, witness: ProxyReply) -> str:
    """The advice for a domain for which no proxy has a certificate, if DNS does not lead to one of them."""
    outside = result.outside
    leads_elsewhere = outside.fault in (UrlFault.NAME, UrlFault.CONNECTION) or bool(outside.status)
    if witness.reply.fault is not UrlFault.CERTIFICATE or result.target.check.connect_to or not leads_elsewhere:
        return ""
    hosts = ", ".join(f"{one.proxy.node} ({one.proxy.address})" for one in result.failing)
    advice = (
        f"DNS led skep to no proxy, and a certificate needs that. Point it at a host with a proxy: {hosts}. Then "
        f"restart the proxy so that it orders the certificate again: `skep workload restart {witness.proxy.service}`."
    )
    return f"{advice} {witness.proxy.node} logged: {witness.logged}" if witness.logged else advice


def url_advice(check: UrlCheck, reply: UrlReply) -> str:
    """The advice that one reply allows, without knowledge of the proxies."""
    if reply.is_endless:
        return _LOOP
    if check.mark and not reply.is_marked and 0 < reply.status < HTTPStatus.INTERNAL_SERVER_ERROR:
        return _NO_ROUTER
    if check.expect_status and 0 < reply.status < HTTPStatus.INTERNAL_SERVER_ERROR:
        return f"x-skep.expect_status asks for HTTP {check.expect_status}. Check it, the path and the service's labels."
    return _OF_URLS.get(reply.fault or reply.status, _LOGS)


def proxy_advice(check: UrlCheck, one: ProxyReply) -> str:
    """The advice for a failure through a proxy, in which DNS has no part."""
    if one.logged:
        return (
            "Fix the cause, and restart the proxy so that it orders the certificate again. "
            f"{one.proxy.service} on {one.proxy.node} logged: {one.logged}"
        )
    if one.reply.fault is UrlFault.CERTIFICATE:
        return (
            f"skep found no error about this name in the log of {one.proxy.service}. The proxy may still be ordering "
            "a certificate, or have no router for the name. For a private CA, set x-skep.ca_file."
        )
    return _OF_DOMAINS.get(one.reply.fault or one.reply.status) or url_advice(check, one.reply)


def lagging_advice(check: UrlCheck, one: ProxyReply) -> str:
    """The advice for a failure through a proxy while another one answers, which shows that skep trusts the CA."""
    if one.logged or one.reply.fault is not UrlFault.CERTIFICATE:
        return proxy_advice(check, one)
    return (
        "Another proxy has a trusted certificate, and this one may still be ordering its own. If that takes more "
        f"than a few minutes, run `skep workload logs {one.proxy.service}`."
    )


def replica_advice(service: str, *, has_failed_release: bool) -> str:
    """The advice for a target that is down while `service` has no ready replica."""
    if has_failed_release:
        return f"The release of {service} failed. Correct it and deploy again, or roll back to one that worked."
    return f"Begin with {service}. To see why no replica is ready, run `skep workload describe {service}`."


def way_advice(result: Result, *, is_new: bool = False) -> str:
    """The advice for a target that answers through a proxy, but not for visitors. `is_new`: it never has."""
    check = result.target.check
    if result.outside.is_endless:
        return f"Only the way through DNS has the loop. Check a CDN or balancer before the proxy. {_LOOP}"
    if result.outside.is_marked or (result.outside.status >= HTTPStatus.INTERNAL_SERVER_ERROR and not is_new):
        return f"Only some requests fail. {_LOGS}"
    hosts = ", ".join(_host(one.proxy) for one in result.working)
    way = "x-skep.connect_to" if check.connect_to else "DNS"
    if not is_new:
        return f"{way} leads to no working proxy. Point it at a host that has one: {hosts}."
    advice = f"{way} does not lead here yet. Point it at a host with a proxy: {hosts}."
    if result.outside.fault is UrlFault.CONNECTION and not check.connect_to:
        return f"{advice} If it does, and the servers cannot reach their own public address, set x-skep.connect_to."
    return advice


def _host(proxy: Proxy) -> str:
    return proxy.address if proxy.node == proxy.address else f"{proxy.node} ({proxy.address})"


_COLOUR = re.compile(r"\x1b\[[0-9;]*m")
_ERROR_LINE = re.compile(r'^\S+ ERR |level=error|"level": ?"error"')
_ERROR_FIELD = re.compile(r'\berror"?[=:] ?("(?:[^"\\]|\\.)*")')


def certificate_error(lines: Sequence[str], name: str) -> str:
    """The last error about a certificate for `name` in a proxy's log, or "". It knows Traefik's formats and Caddy's."""
    mention = re.compile(rf"(?<![\w.-]){re.escape(name)}(?![\w-]|\.\w)")
    for line in (_COLOUR.sub("", line) for line in reversed(lines) if name in line):
        if _ERROR_LINE.search(line) and mention.search(line) and "certificate" in line.lower():
            return shortened(_error_text(line), LOGGED_MAX)
    return ""


def _error_text(line: str) -> str:
    """The line's field `error`, or else all of it, as printable text without the queries of URLs."""
    if found := _ERROR_FIELD.search(line):
        with suppress(ValueError):
            line = json.loads(found[1])
    printable = "".join(char if char.isprintable() else " " for char in line)
    return " ".join(re.sub(r"\?\S+", "", printable).split())
