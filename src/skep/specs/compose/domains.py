"""Reads `domain` and its settings in the `x-skep` of a service, and turns them into Docker's own keys."""

from dataclasses import replace
from typing import get_args

from skep.model.domains.domains import MERGE_ADVICE, PROXY_NETWORK, REDIRECT_BESIDE_PATH, has_path
from skep.model.domains.passwords import PORT_BESIDE_PASSWORD, password_digest
from skep.model.domains.routers import (
    DEFAULT_LABELS,
    ENABLE_LABEL,
    NETWORK_LABELS,
    has_health_check,
    router_labels,
    start_first_obstacle,
)
from skep.model.folder import GENERATED_FILE
from skep.model.json import Json, JsonObject, list_at, object_at, value_at
from skep.model.stack import Scheme, ServiceOptions
from skep.specs.compose import deploy, scalars
from skep.specs.compose.bodies import Namespace, has_job_mode
from skep.specs.compose.report import Place, Report
from skep.specs.compose.shapes import EXTENSION, Context, Section, choice, list_of, scalar, text
from skep.specs.compose.yaml_tree import Node
from skep.specs.domains import domain_name, domain_with_path, middleware_fault, password_fault

PORT_MAX = 65535

_OWN_ROUTING = ("traefik.http.routers.", "traefik.http.services.")
_SWARM_BALANCER = ("traefik.swarm.lbswarm", "traefik.docker.lbswarm")
"""With one of these labels, Traefik knows only the service's virtual IP, and no replica."""
_TRUE = ("true", "t", "1")
"""The values that Traefik reads as true, in lower case."""
_LONE_NETWORKS = ("host", "none", "bridge")
"""The networks that a service cannot have beside an overlay network."""

_NAMES = list_of(lambda node, place, context: domain_name(text(node, place, context)), or_single=True)
_DOMAINS = list_of(lambda node, place, context: domain_with_path(text(node, place, context)), or_single=True)


def _names(node: Node, place: Place, context: Context) -> tuple[str, ...]:
    """The names, each once. They are no list, so that a later file replaces them instead of adding to them."""
    return tuple(dict.fromkeys(_NAMES(node, place, context)))


def _domains(node: Node, place: Place, context: Context) -> tuple[str, ...]:
    """Like `_names`, but each may have a path."""
    if node.value == []:
        raise ValueError("must have at least one name")
    return tuple(dict.fromkeys(_DOMAINS(node, place, context)))


def _middleware(node: Node, place: Place, context: Context) -> str:
    name = text(node, place, context)
    if message := middleware_fault(name):
        raise ValueError(message)
    return name


def _password(node: Node, place: Place, context: Context) -> str:
    """The digest of a password, or "" for `false`. A variable cannot turn the password off."""
    password = text(node, place, context)
    if password.lower() == "false" and node.template in ("", password):
        return ""
    if message := password_fault(password):
        raise ValueError(message)
    return password_digest(password)


KEYS = {
    "domain": _domains,
    "redirect": _names,
    "port": scalar(lambda written: scalars.integer(written, 1, PORT_MAX)),
    "middlewares": list_of(_middleware, or_single=True),
    "open_path": scalar(scalars.boolean),
    "password": _password,
    "request_alerts": scalar(scalars.boolean),
    "hold": scalar(scalars.boolean),
    "sticky": scalar(scalars.boolean),
    "scheme": choice(*get_args(Scheme)),
}


def with_domains(options: ServiceOptions, service: Section, body: JsonObject, report: Report) -> ServiceOptions:
    """Add the settings of the service's `x-skep`. `body` is its service spec, without the router."""
    own = service.section(EXTENSION)
    if "domain" not in own.places:
        # `skep add` generates the middlewares for a domain that stands in another file.
        for key in (key for key in KEYS if key in own.places and not own.at(key).file.endswith(f"/{GENERATED_FILE}")):
            report.error(own.at(key), "has no effect without a domain; add x-skep.domain, or remove this key")
        return options
    place = own.at("domain")
    if "port" not in own.places:
        report.error(place, "needs `port` beside it: the port on which the container listens for HTTP")
    if options.schedule:
        report.error(place, "needs a service that runs all the time, but this one has a schedule")
    elif has_job_mode(service):
        report.error(place, f"needs a service that runs all the time, but this one is a job. {MERGE_ADVICE}")
    if service.get("network_mode"):
        report.error(place, f"needs the network {PROXY_NETWORK}, so it can't be used together with network_mode")
    elif lone := [target for target in _targets(body) if target in _LONE_NETWORKS]:
        report.error(place, f"needs the network {PROXY_NETWORK}, so it can't be used with the network {lone[0]}")
    if not set(own.get("redirect", ())).isdisjoint(own.get("domain", ())):
        report.error(own.at("redirect"), "repeats a name of `domain`; keep each name in only one of the two")
    elif own.get("redirect") and any(map(has_path, own.get("domain", ()))):
        report.error(own.at("redirect"), REDIRECT_BESIDE_PATH)
    if own.get("password") and list_at(body, "EndpointSpec", "Ports"):
        report.error(own.at("password"), PORT_BESIDE_PASSWORD)
    _check_labels(service, report)
    return replace(
        options,
        domains=own.get("domain", ()),
        redirects=own.get("redirect", ()),
        port=own.get("port", 0),
        middlewares=tuple(dict.fromkeys(own.get("middlewares", ()))),
        open_path=own.get("open_path", False),
        request_alerts=own.get("request_alerts", True),
        hold=own.get("hold", True),
        sticky=own.get("sticky", False),
        scheme=own.get("scheme") or "http",
        password=own.get("password", ""),
    )


def _targets(body: JsonObject) -> list[Json]:
    return [value_at(network, "Target") for network in list_at(body, "TaskTemplate", "Networks")]


def _check_labels(service: Section, report: Report) -> None:
    """Report the user's labels that would compete with the generated router, or turn it off."""
    labels = service.section("deploy", "labels")
    if routing := [label for label in labels if label.lower().startswith(_OWN_ROUTING)]:
        report.error(
            labels.at(routing[0]),
            "can't be used together with x-skep.domain, whose router could outrank this one and skip its middlewares. "
            "Remove the labels of routers and services, and use x-skep.middlewares, x-skep.sticky and x-skep.scheme; "
            "or keep the labels, and use x-skep.url instead of domain",
        )
    for label, value in labels.items():
        if label.lower() == ENABLE_LABEL and value.lower() not in _TRUE:
            report.error(labels.at(label), "hides the service from Traefik, but x-skep.domain needs it; remove one")
        elif label.lower() in _SWARM_BALANCER and value.lower() in _TRUE and service.section(EXTENSION).get("sticky"):
            report.error(labels.at(label), "lets Swarm choose the replica, so x-skep.sticky has no effect; remove one")
    _check_container_labels(service, report)


def _check_container_labels(service: Section, report: Report) -> None:
    """Warn of Traefik's labels on the containers, which its provider for Swarm does not read."""
    unread = [label.lower() for label in service.section("labels") if label.lower().startswith("traefik.http.")]
    if any(label.startswith(_OWN_ROUTING) for label in unread):
        advice = "If they have further hosts or paths, add those to the domain"
        report.warn(service.at("labels"), f"ignored: x-skep.domain replaces Traefik's routers and services. {advice}")
    if not all(label.startswith(_OWN_ROUTING) for label in unread):
        advice = "move Traefik's middlewares to deploy.labels, and list them in x-skep.middlewares"
        report.warn(service.at("labels"), f"{advice}: its provider for Swarm does not read the labels of containers")


def with_router(body: JsonObject, options: ServiceOptions, namespace: Namespace) -> JsonObject:
    """The service spec with the labels, the network and the update order that its domains imply."""
    if not options.domains:
        return body
    labels = object_at(body, "Labels")
    written = {label.lower() for label in labels}
    if not written.isdisjoint(NETWORK_LABELS):
        written.update(NETWORK_LABELS)
    defaults = {label: value for label, value in DEFAULT_LABELS.items() if label not in written}
    return {
        **body,
        "Labels": {**labels, **defaults, **router_labels(str(body["Name"]), options)},
        "TaskTemplate": {**object_at(body, "TaskTemplate"), "Networks": _with_proxy(body, namespace)},
        **(start_first(body) if has_health_check(body) else {}),
    }


def _with_proxy(body: JsonObject, namespace: Namespace) -> list[Json]:
    """The attachments with the proxy's network. All stacks share that, so the service gets no short name there."""
    networks = list(list_at(body, "TaskTemplate", "Networks"))
    if PROXY_NETWORK in _targets(body):
        return networks
    for key, definition in namespace.project.section("networks").items():
        if namespace.name(key, definition) == PROXY_NETWORK:
            namespace.use("networks", key, definition.place)
    networks.append({"Target": PROXY_NETWORK})
    return sorted(networks, key=lambda network: str(value_at(network, "Target")))


def start_first(body: JsonObject) -> dict[str, Json]:
    """The settings of updates and rollbacks that change, so that the old container serves until the new is healthy."""
    if start_first_obstacle(body):
        return {}
    if value_at(body, "UpdateConfig", "Order") == "stop-first":
        return {}
    unset = object_at(deploy.update_config(Section(Place())))
    return {
        field: {**unset, **object_at(body, field), "Order": "start-first"}
        for field in ("UpdateConfig", "RollbackConfig")
        if not value_at(body, field, "Order")
    }
