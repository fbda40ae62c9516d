"""Writes the Swarm service whose labels are the routers of a hold.

Traefik reads routers from the labels of services, and drops those of `shop_web`, for example, while that has no
container. So its hold is a separate service without replicas, which `lbswarm` makes Traefik read all the same.

Each of the hold's routers has the rule of one of `shop_web`'s, a priority that is higher by one, and the address
`shop_web.` in Docker's DNS. A middleware repeats the connection to that address until the new container listens.

Looping requests through the proxy's fallback router is no alternative. That bypasses allow-lists, refuses uploads, and
delivers a POST several times.
"""

from dataclasses import dataclass

from skep.model.domains.domains import PROXY_NETWORK, router_name
from skep.model.domains.held_requests import HOLD_HEADER, HOLD_LABEL, carrier_spec, hold_name, hold_router
from skep.model.domains.proxy_settings import HOLD_TLS_TRANSPORT, HOLD_TRANSPORT
from skep.model.domains.routers import router_labels, routers_of
from skep.model.json import JsonObject, object_at
from skep.model.stack import ServiceOptions
from skep.planner.stacks.routes import priority_of, reachable

CONTROLLER_LABEL = "skep.hold.controller"
"""The controller name of the skep that has created the hold. Another skep on the same Swarm leaves it alone."""

_NO_PROBE = "!HeaderRegexp(`User-Agent`, `^skep/`)"


@dataclass(frozen=True, slots=True)
class Pace:
    """The way in which requests wait. Each dials once in an interval, so a longer queue needs a longer interval.

    requests_max: the most requests for one domain that a proxy keeps open. It answers further ones with 429.
    """

    interval_s: float
    requests_max: int

    @property
    def attempts(self) -> int:
        """Traefik doubles the interval over these, so a request waits for about 70 s, unless its dials time out.

        Its `retry.timeout` must never replace them. If that expires during a dial, an undelivered POST gets a 200.
        """
        return round(48 / self.interval_s) + 1


QUIET = Pace(0.5, 500)
LIVELY = Pace(1.5, 2000)
BUSY = Pace(3.0, 5000)


def pace_for(requests_per_s: float | None) -> Pace:
    """The quickest pace whose cap has room for a minute of these requests, twice over. None is an unknown rate."""
    rate = float("inf") if requests_per_s is None else requests_per_s
    return next((pace for pace in (QUIET, LIVELY) if 2 * 60 * rate <= pace.requests_max), BUSY)


def hold_spec(live: JsonObject, options: ServiceOptions, controller: str, token: str, pace: Pace) -> JsonObject:
    """The spec of the hold for the running service `live`. Its responses have `token` in `HOLD_HEADER`."""
    service = str(live["Name"])
    labels = {
        HOLD_LABEL: service,
        CONTROLLER_LABEL: controller,
        **_own_middlewares(live),
        **_backend(service, options),
        **_waiting(service, token, pace),
        **_routers(service, options),
    }
    return carrier_spec(hold_name(service), labels, PROXY_NETWORK)


def rules_of(service: str, options: ServiceOptions) -> dict[str, str]:
    """The rule of each of the service's own routers, by its domain or redirected name."""
    labels = router_labels(service, options)
    routers = routers_of(service, options)
    return {domain: labels[f"traefik.http.routers.{router}.rule"] for domain, router in routers.items()}


def _own_middlewares(live: JsonObject) -> dict[str, str]:
    """The middlewares that the service defines, such as its login. Traefik forgets them with its last replica.

    The copies keep their names, since Traefik accepts two equal definitions. So chains need no rewriting, and the
    routers of other services that use one of them stay valid in the blackout.
    """
    labels = object_at(live, "Labels").items()
    return {label: str(value) for label, value in labels if label.lower().startswith("traefik.http.middlewares.")}


def _backend(service: str, options: ServiceOptions) -> dict[str, str]:
    """The way to the containers. The final dot keeps the resolver from trying the host's search domains."""
    balancer = f"traefik.http.services.{hold_router(router_name(service))}.loadbalancer"
    transport = HOLD_TLS_TRANSPORT if options.scheme == "https" else HOLD_TRANSPORT
    return {
        f"{balancer}.server.url": f"{options.scheme}://{service}.:{options.port}",
        f"{balancer}.serversTransport": f"{transport}@file",
    }


def _waiting(service: str, token: str, pace: Pace) -> dict[str, str]:
    """The middlewares that mark the responses, limit the open requests, and repeat the connections.

    The limit counts by the header `Upgrade`. So WebSockets, which stay open, take no place of another request.
    """
    prefix = f"traefik.http.middlewares.{hold_router(router_name(service))}"
    return {
        f"{prefix}-mark.headers.customResponseHeaders.{HOLD_HEADER}": token,
        f"{prefix}-cap.inFlightReq.amount": str(pace.requests_max),
        f"{prefix}-cap.inFlightReq.sourceCriterion.requestHeaderName": "Upgrade",
        f"{prefix}-wait.retry.attempts": str(pace.attempts),
        f"{prefix}-wait.retry.initialInterval": f"{pace.interval_s * 1000:.0f}ms",
    }


def _routers(service: str, options: ServiceOptions) -> dict[str, str]:
    """A copy of each generated router. Its cap replaces the last middleware, so that strangers cannot fill that."""
    own = router_name(service)
    held = hold_router(own)
    replacements = {f"{own}-mark": f"{own}-mark,{held}-mark", f"{own}-retry": f"{held}-cap,{held}-wait"}
    labels = {}
    for name, settings in reachable({"Labels": router_labels(service, options)}, {}).routers.items():
        router = f"traefik.http.routers.{hold_router(name)}"
        middlewares = settings["middlewares"].split(",")
        labels[f"{router}.rule"] = f"{settings['rule']} && {_NO_PROBE}"
        labels[f"{router}.priority"] = str(priority_of(settings) + 1)
        labels[f"{router}.service"] = held
        labels[f"{router}.middlewares"] = ",".join(replacements.get(one, one) for one in middlewares)
    return labels
