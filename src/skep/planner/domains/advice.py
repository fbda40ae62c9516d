"""Says what to do about a reply that is no answer. It blames DNS or a certificate only with evidence.

An advice never names its domain, so that equal ones can be shown once.
"""

from http import HTTPStatus

from skep.model import suggest
from skep.model.domains.domains import is_lan_name
from skep.model.domains.urls import UrlCheck, UrlFault, UrlReply, UrlState
from skep.planner.domains.certificates import CertificateSource
from skep.planner.domains.proxies import Proxy
from skep.planner.domains.targets import ProxyReply, Result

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
_CDN = "A CDN or balancer in front must call port 443 with HTTPS: see docs/domains.md#a-cdn-in-front."
_LOGS = "See the logs of the service and of its proxy."
_STALLED = f"The connection was made, so the service may be busy, or its host may be down. {_LOGS}"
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
    HTTPStatus.BAD_REQUEST: (
        "The application may not know this name, as with Django's ALLOWED_HOSTS. If it always gives this status for "
        "this path, set x-skep.url to another page, or x-skep.expect_status to 400."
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
_MAY_LACK_ROUTER = (
    "The proxy may have no router for this URL. Check its path, and the host name in the service's deploy.labels. "
    + _LOGS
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
    if result.target.check.connect_to or not leads_elsewhere or not _needs_record(result.target.host, witness):
        return ""
    hosts = ", ".join(_host(one.proxy) for one in result.failing)
    cause = f"DNS led skep to no proxy, and a certificate needs that. Point it at a host with a proxy: {hosts}."
    if outside.status:
        cause = (
            f"Through DNS, skep got: {outside.detail}. If that is a CDN, see docs/domains.md#a-cdn-in-front. "
            f"Otherwise, point DNS at a host with a proxy: {hosts}."
        )
    return f"{cause} {_order_advice(witness)}"


def _needs_record(name: str, one: ProxyReply) -> bool:
    """Whether the proxy lacks a certificate that it can get only once the name leads to it."""
    sources = one.proxy.certificate_sources
    if one.reply.fault is not UrlFault.CERTIFICATE or is_lan_name(name):
        return False
    if CertificateSource.FILE in sources and not one.logged:
        return False
    return not sources or CertificateSource.INBOUND_CHALLENGE in sources


def _order_advice(one: ProxyReply) -> str:
    """Say when and how the proxy can order a certificate again, and quote its error."""
    command = suggest.restart(one.proxy.service, one.proxy.stack)
    restart = f"restart the proxy so that it orders the certificate again: `{command}`."
    if one.logged is None:
        return f"If no certificate comes within minutes after that, {restart}"
    quote = f"{one.proxy.service} on {one.proxy.node} logged: {one.logged.text}"
    if not one.logged.is_rate_limited:
        again = "For an x-skep.domain, skep has the order repeated once the name leads to a proxy."
        return f"{again} To repeat it at once, run `{command}`. {quote}"
    end = f"until {one.logged.retry_after}" if one.logged.retry_after else "for now, at Let's Encrypt for up to a week"
    return f"The CA's rate limit blocks orders {end}. Only after that, {restart} {quote}"


def url_advice(check: UrlCheck, reply: UrlReply) -> str:
    """The advice that one reply allows, without knowledge of the proxies."""
    if reply.is_endless:
        return _LOOP
    if reply.is_stalled:
        return _STALLED
    if check.misses_router(reply):
        return _NO_ROUTER
    if check.expect_status and 0 < reply.status < HTTPStatus.INTERNAL_SERVER_ERROR:
        return f"x-skep.expect_status asks for HTTP {check.expect_status}. Check it, the path and the service's labels."
    if not check.mark and reply.status == HTTPStatus.SERVICE_UNAVAILABLE:
        return _MAY_LACK_ROUTER
    return _OF_URLS.get(reply.fault or reply.status, _LOGS)


def proxy_advice(check: UrlCheck, one: ProxyReply) -> str:
    """The advice for a failure through a proxy, in which DNS has no part."""
    if one.logged:
        return _order_advice(one) if one.logged.is_rate_limited else f"Fix the cause. {_order_advice(one)}"
    sources = one.proxy.certificate_sources
    if one.reply.fault is UrlFault.CERTIFICATE and CertificateSource.FILE in sources:
        advice = "A certificate of your own must be valid for this name, and come with its chain and key."
        ordering = " Without one, the proxy may still be ordering it." if sources != {CertificateSource.FILE} else ""
        return f"{advice}{ordering} For a private CA, set x-skep.ca_file."
    if one.reply.fault is UrlFault.CERTIFICATE:
        finding = "could not read" if one.is_log_unread else "found no error about this name in"
        return (
            f"skep {finding} the log of {one.proxy.service}. The proxy may still be ordering "
            "a certificate, or have no router for the name. For a private CA, set x-skep.ca_file."
        )
    if one.reply.is_stalled:
        return _STALLED
    return _OF_DOMAINS.get(one.reply.fault or one.reply.status) or url_advice(check, one.reply)


def lagging_advice(check: UrlCheck, one: ProxyReply) -> str:
    """The advice for a failure through a proxy while another one answers, which shows that skep trusts the CA."""
    if one.logged or one.reply.fault is not UrlFault.CERTIFICATE:
        return proxy_advice(check, one)
    return (
        "Another proxy has a trusted certificate, and this one may still be ordering its own. If that takes more "
        f"than a few minutes, run `{suggest.logs(one.proxy.service, one.proxy.stack)}`."
    )


def replica_advice(service: str, *, has_failed_release: bool) -> str:
    """The advice for a target that is down while `service` has no ready replica."""
    if has_failed_release:
        return f"The release of {service} failed. Correct it and deploy again, or roll back to one that worked."
    return f"Begin with {service}. To see why no replica is ready, run `skep workload describe {service}`."


def pull_advice(service: str) -> str:
    """The advice for a target that is down while `service` waits for its image."""
    return (
        f"A large image can take minutes, and {service} starts by itself afterwards. If that takes too long, check "
        f"the network and the disk of the node that `skep workload describe {service}` names."
    )


def way_advice(result: Result, *, is_new: bool = False) -> str:
    """The advice for a target that answers through a proxy, but not for visitors. `is_new`: it never has."""
    check = result.target.check
    outside = result.outside
    way = "x-skep.connect_to" if check.connect_to else "DNS"
    hosts = ", ".join(_host(one.proxy) for one in result.working)
    may_be_own_error = outside.status >= HTTPStatus.INTERNAL_SERVER_ERROR and not check.mark and not is_new
    if (outside.is_marked or may_be_own_error) and not outside.is_endless:
        return f"Only some requests fail. {_LOGS}"
    if outside.status or (outside.fault is UrlFault.CERTIFICATE and not result.failing):
        return _front_advice(outside, way, hosts)
    if not is_new:
        return dead_host_advice(result)
    advice = f"{way} does not lead here yet. Point it at a host with a proxy: {hosts}."
    if outside.fault is UrlFault.CONNECTION and not check.connect_to:
        return f"{advice} If it does, and the servers cannot reach their own public address, set x-skep.connect_to."
    return advice


def dead_host_advice(result: Result) -> str:
    """The advice if a target's visitors reach no proxy. While its service is down, it names all that respond."""
    way = "x-skep.connect_to" if result.target.check.connect_to else "DNS"
    proxies = result.working or [one for one in result.inside or () if one.reply.status]
    hosts = " or ".join(_host(one.proxy) for one in proxies)
    return f"{way} leads to no working proxy. Point it at {hosts}."


def _front_advice(reply: UrlReply, way: str, hosts: str) -> str:
    """The advice for a reply that no working proxy gives. It may come from a CDN, or from an old site."""
    seen = f"Through {way}, skep got: {reply.detail}."
    if reply.is_endless:
        return f"{seen} {_CDN} {_LOOP}" if reply.is_marked else f"{seen} {_CDN}"
    front = _CDN if reply.status else "With a CDN in front, check its certificate, and x-skep.ca_file."
    return f"{seen} {front} If you have none, point {way} at a host with a working proxy: {hosts}."


def _host(proxy: Proxy) -> str:
    return proxy.address if proxy.node == proxy.address else f"{proxy.node} ({proxy.address})"
