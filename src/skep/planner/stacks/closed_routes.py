"""Keeps guests away from a guarded route while its own router is missing.

Traefik drops a router with its service's last container, and if one of its middlewares is undefined. The requests then
go to the next router that matches. If `shop_admin` has `/admin` behind a login, they would reach `shop_web` without it.

A *closed route* is a router with the same rule that answers 503. It ranks below the guarded router, and above the
others. All are labels of one Swarm service without replicas, so no application's spec depends on another's.

A path stays closed after its service has given it up, until some service asks for it. The labels are the only record.
"""

from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, replace

from skep.model.domains.domains import has_path, router_mark
from skep.model.domains.held_requests import CLOSED_LABEL, CLOSED_NAME, CLOSED_ROUTER_PREFIX, carrier_spec, is_carrier
from skep.model.domains.proxy_settings import unavailable_labels
from skep.model.domains.routers import RANKS_ABOVE, is_login_router
from skep.model.json import JsonObject, list_at, object_at, value_at
from skep.model.remarks import Remark
from skep.planner.domains.proxies import is_proxy_spec
from skep.planner.stacks.routes import Definition, Reachable, Route, may_match, priority_of, reachable, routes_in

_HARMLESS = frozenset(
    "addprefix buffering circuitbreaker compress contenttype errors grpcweb headers inflightreq ratelimit "  # noqa: SIM905
    "redirectregex redirectscheme replacepath replacepathregex retry stripprefix stripprefixregex".split()
)
"""The kinds of middlewares that admit everybody. Any other counts as a guard, and so does an unknown one."""

_COPIED = ("rule", "rulesyntax", "entrypoints", "tls")
"""The settings that decide which requests a router gets."""


@dataclass(frozen=True, slots=True)
class Router:
    """An HTTP router of a service. Its `guards` are marks, which are equal for middlewares with equal settings."""

    service: str
    settings: Mapping[str, str]
    guards: frozenset[str]

    @property
    def routes(self) -> list[Route]:
        return list(routes_in(self.settings))

    def is_exposed_by(self, other: "Router") -> bool:
        """Whether `other` would take some of its requests in its absence, and with fewer guards."""
        if self.guards <= other.guards or priority_of(other.settings) >= priority_of(self.settings):
            return False
        return not self.routes or any(may_match(other.settings, route.domain) for route in self.routes)


def closed_routes(specs: Sequence[JsonObject], before: JsonObject | None) -> list[Router]:
    """The closed routes for these services. `before` is the spec of the Swarm service that has the present ones."""
    routers = routers_of(specs)
    closed = []
    for router in (router for router in routers if router.guards):
        if ranks := [priority_of(other.settings) for other in routers if router.is_exposed_by(other)]:
            priority = min(max(ranks) + RANKS_ABOVE + 1, priority_of(router.settings) - 1) or -1  # 0 means none
            copied = {key: value for key, value in router.settings.items() if key.partition(".")[0] in _COPIED}
            closed.append(replace(router, settings={**copied, "priority": str(priority)}))
    return [*closed, *_abandoned(routers, before)]


def closed_spec(specs: Sequence[JsonObject], before: JsonObject | None) -> JsonObject | None:
    """The Swarm service with the `closed_routes`. None if there are none, or no proxy's network to put it on."""
    routes = closed_routes(specs, before)
    networks = (list_at(spec, "TaskTemplate", "Networks") for spec in (before or {}, *filter(is_proxy_spec, specs)))
    network = next((value_at(found[0], "Target") for found in networks if found), None)
    if not (routes and network):
        return None
    labels = {
        CLOSED_LABEL: "true",
        f"traefik.http.services.{CLOSED_NAME}.loadbalancer.server.port": "1",  # Traefik needs one, and never uses it
        **unavailable_labels(CLOSED_NAME),
    }
    for route in routes:
        name = CLOSED_ROUTER_PREFIX + router_mark(repr(sorted(route.settings.items())))
        own = {"service": CLOSED_NAME, "middlewares": f"{CLOSED_NAME}-headers,{CLOSED_NAME}-status"}
        labels |= {f"traefik.http.routers.{name}.{key}": value for key, value in {**route.settings, **own}.items()}
        labels[f"{CLOSED_LABEL}.{name}"] = " ".join((route.service, *sorted(route.guards)))
    return carrier_spec(CLOSED_NAME, labels, str(network))


def closed_notes(own: Sequence[Reachable], specs: Sequence[JsonObject], before: JsonObject | None) -> Iterator[Remark]:
    """Name the paths of the services `own` that stay closed. `specs` are those of all services after the deploy."""
    for closed in _abandoned(routers_of(specs), before):
        for route in closed.routes:
            if any(may_match(router, route.domain) for service in own for router in service.routers.values()):
                what = f"the requests for {route.domain} that {closed.service} has guarded"
                yield Remark(f"{what} get 503. To open them, add that path to the `domain` of a service")


def _abandoned(routers: Sequence[Router], before: JsonObject | None) -> Iterator[Router]:
    """The earlier closed routes that no service asks for, and that are still exposed. A whole name is given up."""
    asked = {(route.domain, route.condition) for router in routers for route in router.routes}
    labels = object_at(before, "Labels")
    for name, settings in reachable(before or {}, {}).routers.items():
        service, *guards = str(labels.get(f"{CLOSED_LABEL}.{name}", "")).split(" ")
        kept = {key: value for key, value in settings.items() if key not in ("service", "middlewares")}
        closed = Router(service, kept, frozenset(guards))
        paths = {(one.domain, one.condition) for one in closed.routes if has_path(one.domain) or one.condition}
        if paths - asked and any(map(closed.is_exposed_by, routers)):
            yield closed


def routers_of(specs: Iterable[JsonObject]) -> list[Router]:
    """The routers of the applications. Those of a proxy serve its own purposes, but its middlewares serve all."""
    services = [(spec, reachable(spec, {})) for spec in specs if not is_carrier(object_at(spec, "Labels"))]
    defined = {name: settings for _, service in services for name, settings in service.definitions.items()}
    return [
        Router(service.name, settings, frozenset(_guards(settings, defined)))
        for spec, service in services
        for name, settings in service.routers.items()
        if not (is_proxy_spec(spec) or is_login_router(service.name, name))
    ]


def _guards(router: Mapping[str, str], defined: Mapping[Definition, Mapping[str, str]]) -> Iterator[str]:
    for name in router.get("middlewares", "").replace(",", " ").split():
        settings = defined.get(Definition("http", "middleware", name.removesuffix("@swarm")))
        if settings is None:
            yield router_mark(name)
        elif not {key.partition(".")[0] for key in settings} <= _HARMLESS:
            yield router_mark(repr(sorted(settings.items())))
