"""Chooses the requests that test a service's domains, and says what their replies amount to."""

from dataclasses import dataclass, replace
from urllib.parse import urlsplit

from skep.model.domains import router_mark
from skep.model.stack import ServiceOptions
from skep.model.urls import UrlCheck, UrlFault, UrlReply
from skep.planner.urls.proxies import HTTPS_PORT, Proxy


@dataclass(frozen=True, slots=True)
class Target:
    """A domain or the host of a URL, with its request through DNS or `connect_to`.

    is_routed: skep has written its router, so the replies of the proxies decide whether it is served.
    """

    name: str
    check: UrlCheck
    is_routed: bool = False

    @property
    def fits_proxies(self) -> bool:
        """Whether its request is one for the port on which proxies listen."""
        parts = urlsplit(self.check.url)
        return parts.scheme == "https" and parts.port in (None, HTTPS_PORT)

    def through(self, proxy: Proxy) -> UrlCheck:
        """The same request, sent to the proxy's node."""
        return replace(self.check, connect_to=f"[{proxy.address}]" if ":" in proxy.address else proxy.address)


def targets_of(service: str, options: ServiceOptions) -> tuple[Target, ...]:
    """The targets of the service with this full name. A `url` comes first, and replaces the check of its own host."""
    own = UrlCheck.of(options)
    routed = replace(own, expect_status=0 if options.url else own.expect_status, mark=router_mark(service))
    domains = {name: Target(name, replace(routed, url=f"https://{name}/"), True) for name in options.domains}
    if not options.url:
        return tuple(domains.values())
    target = Target(urlsplit(options.url).hostname or "", own)
    if domain := domains.pop(target.name.rstrip(".").encode("idna").decode(), None):
        target = Target(domain.name, own, target.fits_proxies)
    return (target, *domains.values())


@dataclass(frozen=True, slots=True)
class ProxyReply:
    """A target's reply through one proxy. `logged` is the proxy's last error about a certificate that it lacks."""

    proxy: Proxy
    reply: UrlReply
    logged: str = ""


@dataclass(frozen=True, slots=True)
class Result:
    """The replies of one target. `outside` came through DNS or `connect_to`.

    `inside` is None if the Swarm's proxies are unknown. A target that is not routed is asked there only to explain a
    failure.
    """

    target: Target
    outside: UrlReply
    inside: tuple[ProxyReply, ...] | None = ()

    @property
    def is_reached(self) -> bool:
        """Whether it answers on the way that visitors take."""
        return self.target.check.is_answer(self.outside)

    @property
    def working(self) -> list[ProxyReply]:
        return [one for one in self.inside or () if self.target.check.is_answer(one.reply)]

    @property
    def failing(self) -> list[ProxyReply]:
        return [one for one in self.inside or () if not self.target.check.is_answer(one.reply)]

    @property
    def lagging(self) -> list[ProxyReply]:
        """The proxies that fail while another one answers."""
        return self.failing if self.target.is_routed and self.working else []

    @property
    def is_served(self) -> bool:
        """Whether a proxy answers. If skep finds none, or cannot connect to any, the visitors' way decides."""
        has_contact = any(one.reply.fault is not UrlFault.CONNECTION for one in self.inside or ())
        return bool(self.working) if self.target.is_routed and has_contact else self.is_reached

    @property
    def witness(self) -> ProxyReply | None:
        """The proxy whose reply says most about a routed target: an answer, a status, or a logged error."""
        if not self.target.is_routed or (self.is_served and not self.working):
            return None
        return max(self.working or self.failing, key=_weight, default=None)

    @property
    def reply(self) -> UrlReply:
        """The reply that shows whether it is served."""
        return self.witness.reply if self.witness else self.outside


def _weight(one: ProxyReply) -> tuple[bool, bool, bool]:
    return bool(one.reply.status), bool(one.logged), one.reply.fault is not UrlFault.CONNECTION
