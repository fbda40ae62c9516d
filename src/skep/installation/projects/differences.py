"""Warns where the stack of a project will behave otherwise than the project does under Compose."""

import posixpath
import re
from collections.abc import Iterator, Sequence

from skep.installation.projects.containers import find_containers
from skep.installation.projects.data import update_command
from skep.installation.projects.decisions import Decisions
from skep.installation.projects.images import stage_of
from skep.installation.projects.ports import present_ports
from skep.installation.projects.project import Project
from skep.installation.projects.questions import CLOSED, Answers, Flag
from skep.installation.projects.routing import LOOP_RISK, WEB_SERVER, Route, find_listeners
from skep.installation.projects.sketch import Sketch
from skep.model.domains.domains import LOST_ROUTES, PROXY_NETWORK, split_domain
from skep.model.json import JsonObject
from skep.model.stacks.open_ports import PROXY_PORTS, open_ports, ports_text
from skep.planner.held_requests.notes import blackout_note
from skep.planner.render.container_spec import BUILTIN_NETWORKS
from skep.planner.stacks.objects import declared, references
from skep.specs.compose.bodies import Namespace, is_external
from skep.specs.compose.reader import Stack
from skep.specs.compose.report import Report

_DOCKER_HOST = "host.docker.internal"
_GIVEN_NETWORKS = (PROXY_NETWORK, *BUILTIN_NETWORKS)
_RULE_LABEL = re.compile(r"traefik\.http\.routers\..+\.rule", re.IGNORECASE)
_RULE_PATH = re.compile(r"Path(?:Prefix)?\(`(/[\w./-]+)`")


def stack_warnings(sketch: Sketch, stack: Stack, decisions: Decisions) -> Iterator[str]:
    """The warnings about the stack that a finished sketch gives."""
    yield from _volume_warnings(sketch, stack)
    yield from _port_warnings(stack, decisions.answers)
    if decisions.route:
        yield from _proxy_warnings(sketch.project, decisions.route, decisions.answers)
        yield from _listener_warnings(sketch.project, decisions.answers)
    yield from _external_warnings(stack)
    yield from _host_warnings(sketch)


def _volume_warnings(sketch: Sketch, stack: Stack) -> Iterator[str]:
    """Each `VOLUME` of a build that has no mount. Compose passes its files on to a new container, unlike a Swarm."""
    for name, service in stack.project.section("services").items():
        mounted = {posixpath.normpath(mount["target"]) for mount in service.get("volumes", ()) if "target" in mount}
        for target in stage_of(sketch.project, name).volumes:
            if posixpath.normpath(target) not in mounted:
                advice = f"If it has data, run `{update_command(sketch.name, name, target)}`"
                yield f"each release empties {target} of {name}, a VOLUME of its Dockerfile. {advice}"


def _port_warnings(stack: Stack, answers: Answers) -> Iterator[str]:
    """The ports that an older stack publishes without an answer, and those that the proxy needs."""
    unanswered = (one for one in present_ports(stack.project) if one not in answers.of(Flag.PUBLISH))
    if subjects := [one for one in unanswered if one.partition(":")[0] not in answers.own_ports]:
        command = f"skep add {stack.name} --update {Flag.PUBLISH} {subjects[0]}={CLOSED}"
        yield f"these ports are open to everybody: {', '.join(subjects)}. To close one, run `{command}`"
    ports = [port for service in stack.contents.services for port in open_ports(service.body)]
    if taken := [port for port in ports if port.protocol == "tcp" and port.number in PROXY_PORTS]:
        advice = "Give the application `x-skep: {domain: NAME, port: PORT}`, and close these ports"
        yield f"if the installation has a proxy, a plan refuses these ports: {ports_text(taken)}. {advice}"


def _external_warnings(stack: Stack) -> Iterator[str]:
    """The objects that the project expects on its host, such as the network of its author's own proxy."""
    used = {reference for service in stack.contents.services for reference in references(service.body)}
    expected = used.difference(declared(stack.contents), (("network", name) for name in _GIVEN_NETWORKS))
    namespace = Namespace("", stack.project, Report())
    for kind in ("network", "secret", "config"):
        for key, definition in stack.project.section(f"{kind}s").items():
            if is_external(definition) and (kind, namespace.name(key, definition)) in expected:
                own = "{}" if kind == "network" else "{file: FILE}"
                advice = f"To make it the stack's own, add `{kind}s: {{{key}: !override {own}}}` to compose.yaml"
                yield f"a plan refuses the stack unless the external {kind} {key} exists on the Swarm. {advice}"


def blackout_warnings(stack: Stack, neighbours: Sequence[JsonObject]) -> Iterator[str]:
    """The services whose releases interrupt a domain. Only a first `add` prints these, since each plan does too.

    Only plans say that a failed release is not rolled back, because there is nothing to do about it yet.
    `neighbours` are the specs of the installation's other services, whose proxy may hold the requests.
    """
    specs = [*neighbours, *(service.body for service in stack.contents.services)]
    for service in stack.contents.services:
        if note := blackout_note(service, specs, rolls_back=True):
            yield note


def _proxy_warnings(project: Project, route: Route, answers: Answers) -> Iterator[str]:
    """The parts of the project's own proxy that the installation's proxy replaces, or bypasses."""
    for name in answers.behind_proxy:
        if name not in (route.service, *answers.of(Flag.RUN)):
            advice = "If it is the project's own proxy, leave it out with `profiles: [off]`"
            yield f"{name} publishes a port of the installation's proxy, which stays closed. {advice}. {LOST_ROUTES}"
    if any(listener.ends_https and listener.service == route.service for listener in find_listeners(project)):
        yield f"{route.service} {LOOP_RISK}. Let it serve plain HTTP on port {route.port}"


def _listener_warnings(project: Project, answers: Answers) -> Iterator[str]:
    """The further services that a proxy has served, such as one for WebSockets beside the application."""
    containers = find_containers(project, Answers())
    if any(WEB_SERVER.search(containers[name].image) for name in answers.routes):
        return  # it passes their requests on
    offers: dict[str, str] = {}
    for listener in find_listeners(project):
        service = project.services[listener.service]
        labels = service.section("labels") | service.section("deploy", "labels")
        rules = " ".join(value for label, value in labels.items() if _RULE_LABEL.fullmatch(label))
        ports = listener.ports or listener.image_ports
        is_proxy = listener.is_auxiliary or listener.ends_https
        is_answered = any(subject.startswith(f"{listener.service}:") for subject in answers.of(Flag.PUBLISH))
        was_reached = rules or (service.get("ports") and not is_answered)
        if listener.service in answers.routes or is_proxy or not ports or not was_reached:
            continue
        path = next(iter(_RULE_PATH.findall(rules)), "/PATH").rstrip("/")
        offers[listener.service] = f"`x-skep: {{domain: {split_domain(answers.domain)[0]}{path}, port: {ports[0]}}}`"
    unknown = [name for name, keys in offers.items() if "/PATH," in keys]
    grouped = unknown if len(unknown) > 1 else []
    for name in (name for name in offers if name not in grouped):
        yield f"{name} listens too, but no domain leads there. To give it a path, add {offers[name]} to it"
    if grouped:
        example = f"To give {grouped[0]} a path, for example, add {offers[grouped[0]]} to it"
        yield f"{', '.join(grouped)} listen too, but no domain leads there. {example}"


def _host_warnings(sketch: Sketch) -> Iterator[str]:
    """The uses of the name under which a container reaches the developer's computer."""
    read = {posixpath.normpath(sketch.place(path)) for path in sketch.project.texts}
    places = [name for name, content in sketch.copies.items() if name not in read and _DOCKER_HOST.encode() in content]
    for name, container in find_containers(sketch.project, Answers()).items():
        places += (f"{variable} of {name}" for variable, value in container.variables.items() if _DOCKER_HOST in value)
        for key in ("command", "entrypoint", "extra_hosts"):
            if any(_DOCKER_HOST in word for word in container.service.get(key, ())):
                places.append(f"`{key}` of {name}")
    if places:
        yield (
            f"{_DOCKER_HOST} no longer leads to your computer: it is unknown on a server, or is the host that happens "
            f"to run the container. Name a service or a real address instead, in {', '.join(places)}"
        )
