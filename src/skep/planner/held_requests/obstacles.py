"""Says whether an update causes a blackout, and why skep cannot hold the requests during it.

A *blackout* is the time in which no container listens for a service's domains. For example, a single replica with
SQLite must stop before its successor starts.

A hold copies the service's routing from before the update, and outranks the service's own router. So it is only safe if
each request still takes its usual way. For example, a release adds a login. The hold would let visitors in without it,
so that release gets no hold, and visitors see errors for some seconds. Such a reason is an *obstacle*.
"""

from collections.abc import Iterator, Sequence

from skep.model.docker.engine import constraints_of, is_global
from skep.model.domains.domains import router_name, split_domain
from skep.model.domains.held_requests import is_carrier
from skep.model.domains.routers import RANKS_ABOVE, has_health_check, router_labels
from skep.model.json import JsonObject, number_at, object_at, value_at
from skep.model.sandboxes import SANDBOX_LABEL
from skep.model.stack import ServiceOptions
from skep.model.swarm.service_update import replaces_tasks
from skep.planner.domains.proxies import is_proxy_spec
from skep.planner.domains.proxy_abilities import (
    has_transports,
    keeps_names_inside,
    reloads_quickly,
    setting,
    unreadable_files,
)
from skep.planner.held_requests.routers import rules_of
from skep.planner.render.service_spec import modes_differ
from skep.planner.stacks.routes import Reachable, may_match, priority_of, reachable

OPTED_OUT = "its file has `hold: false`"
NEW_ROUTING = "its domains, port or middlewares change too"
FOREIGN_ROUTING = "its labels have settings of Traefik's routers or services that are not from its file"
NO_PROXY = "skep knows no proxy"

_ROUTING = ("traefik.http.routers.", "traefik.http.services.")


def may_stop_containers(before: JsonObject, after: JsonObject) -> bool:
    """Whether the update replaces the containers, or has a new constraint that may move them."""
    is_constrained = not {*constraints_of(after)} <= {*constraints_of(before)}
    return replaces_tasks(before, after) or modes_differ(before, after) or is_constrained


def is_scaled_to_zero(spec: JsonObject) -> bool:
    """Whether the spec asks for no container, so that visitors would wait for nothing."""
    return value_at(spec, "Mode", "Replicated", "Replicas") == 0


def has_blackout(body: JsonObject, options: ServiceOptions, replicas: int) -> bool:
    """Whether an update of this many replicas can leave the service's domains without a container that listens.

    Without a health check, Swarm stops the next replica as soon as the last one has started, so all can be starting.
    """
    starts_first = value_at(body, "UpdateConfig", "Order") == "start-first"
    if not (options.domains and replicas) or is_scaled_to_zero(body) or starts_first:
        return False
    return stops_all(body, replicas) or not (has_health_check(body) or options.image_check)


def stops_all(body: JsonObject, replicas: int) -> bool:
    """Whether an update replaces all replicas at once. A `Parallelism` of 0 has no limit."""
    pace = object_at(body, "UpdateConfig")
    at_once = (number_at(pace, "Parallelism") or replicas) if pace else 1
    return replicas <= at_once


def changes_routing(before: JsonObject, after: JsonObject) -> bool:
    """Whether the update changes any of Traefik's labels. A hold keeps the old ones, and so skips a new login."""
    return _traefik_labels(before) != _traefik_labels(after)


def hold_obstacle(before: JsonObject, after: JsonObject, options: ServiceOptions, others: Sequence[JsonObject]) -> str:
    """The reason why requests cannot wait through this update, or "".

    before, after: the service's specs. `options` belong to `after`.
    others: the specs of all other services of the Swarm, with its proxies.
    """
    services = [spec for spec in others if _may_get_requests(object_at(spec, "Labels"))]
    service = str(after["Name"])
    reasons = (
        *_own_obstacles(before, after, options),
        *_proxy_obstacles([spec for spec in services if is_proxy_spec(spec)]),
        *(reason for spec in services for reason in _neighbour_obstacles(service, options, reachable(spec, {}))),
    )
    return next(iter(reasons), "")


def _may_get_requests(labels: JsonObject) -> bool:
    """Whether a service is no carrier of a hold, and no part of a sandbox.

    A sandbox has none of the site's domains, and only its own full names on a network of the proxies.
    """
    return not is_carrier(labels) and SANDBOX_LABEL not in labels


def may_route_to(text: str, service: str, options: ServiceOptions) -> bool:
    """Whether one of Traefik's own files may have a router for the service. A hold would skip its middlewares."""
    names = (router_name(service), *(split_domain(domain)[0] for domain in options.domains), "{{")
    return "routers" in text.lower() and any(name in text.lower() for name in names)


def _traefik_labels(spec: JsonObject) -> JsonObject:
    return {label: value for label, value in object_at(spec, "Labels").items() if label.lower().startswith("traefik.")}


def _own_obstacles(before: JsonObject, after: JsonObject, options: ServiceOptions) -> Iterator[str]:
    service = str(after["Name"])
    if not options.hold:
        yield OPTED_OUT
    generated = router_labels(service, options)
    is_routed = generated.items() <= object_at(before, "Labels").items()
    if changes_routing(before, after) or not is_routed:
        yield NEW_ROUTING
    if any(label.lower().startswith(_ROUTING) and label not in generated for label in _traefik_labels(before)):
        yield FOREIGN_ROUTING  # the hold would take their requests without them, such as those of a guarded /admin
    if is_proxy_spec(after):
        yield "it is the proxy"
    if "." in service:
        yield "its name has a dot, so Docker would look it up outside the Swarm"
    if options.sticky and (_has_several_replicas(before) or _has_several_replicas(after)):
        yield "it is sticky and has several replicas, and waiting requests could reach the wrong one"


def _has_several_replicas(spec: JsonObject) -> bool:
    return is_global(spec) or number_at(spec, "Mode", "Replicated", "Replicas") > 1


def _proxy_obstacles(proxies: Sequence[JsonObject]) -> Iterator[str]:
    if not proxies:
        yield NO_PROXY
    for proxy in proxies:
        if not (has_transports(proxy) and keeps_names_inside(proxy) and reloads_quickly(proxy)):
            yield f"the file of {proxy['Name']} lacks some lines, which `skep doctor` prints"
        if paths := unreadable_files(proxy):
            yield f"{proxy['Name']} may have routers in {paths[0]}, which skep cannot read unless it is a config"
        if setting(proxy, "providers.swarm.constraints"):  # it could take the hold of a service that it must not serve
            yield f"{proxy['Name']} chooses its services by constraints"


def _neighbour_obstacles(service: str, options: ServiceOptions, other: Reachable) -> Iterator[str]:
    """Find the ways in which a hold could mix up the requests of two services."""
    if any(service.lower() in names for names in other.names.values()):
        yield f"{other.name} also has the name {service} on a network, and could get its requests"
    for domain, rule in rules_of(service, options).items():
        for name, router in other.routers.items():
            if not may_match(router, domain):
                continue
            rival = f"the router {name} of {other.name}"
            if router.get("service", "").partition("@")[0] == router_name(service):
                yield f"{rival} leads to it, and waiting requests would skip that router's middlewares"
            elif len(rule) <= priority_of(router) <= len(rule) + (RANKS_ABOVE if options.password else 1):
                yield f"a hold could take requests from {rival}; give that router a higher priority"
