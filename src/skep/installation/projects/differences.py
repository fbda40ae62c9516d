"""Warns where the stack of a project will behave otherwise than the project does under Compose."""

import posixpath
from collections.abc import Iterator

from skep.installation.projects.decisions import Decisions
from skep.installation.projects.draft import Draft
from skep.installation.projects.images import stage_of
from skep.installation.projects.routing import Route
from skep.model.domains import LOST_ROUTES
from skep.model.open_ports import PROXY_PORTS, open_ports, ports_text
from skep.planner.stacks.domains import gap_note
from skep.specs.compose.reader import Stack


def stack_warnings(draft: Draft, stack: Stack, decisions: Decisions) -> Iterator[str]:
    """The warnings about the stack that a finished draft gives."""
    yield from _volume_warnings(draft, stack)
    yield from _port_warnings(stack)
    if decisions.route:
        yield from _proxy_warnings(stack, decisions.route)
    yield from _gap_warnings(stack)


def _volume_warnings(draft: Draft, stack: Stack) -> Iterator[str]:
    """Each `VOLUME` of a build that has no mount. Compose passes its files on to a new container, unlike a Swarm."""
    for name, service in stack.project.section("services").items():
        mounted = {posixpath.normpath(mount["target"]) for mount in service.get("volumes", ()) if "target" in mount}
        for target in stage_of(draft.project, name).volumes:
            if posixpath.normpath(target) not in mounted:
                yield f"each release empties {target} of {name}, a VOLUME of its Dockerfile: mount a volume for data"


def _port_warnings(stack: Stack) -> Iterator[str]:
    """The ports that stay published. A project often has some that are meant only for a developer's computer."""
    if ports := [port for service in stack.contents.services for port in open_ports(service.body)]:
        advice = "To close a service's ports, give it `ports: !override []`"
        yield f"a deploy opens these ports to everybody: {ports_text(ports)}. {advice}"


def _gap_warnings(stack: Stack) -> Iterator[str]:
    """The services whose releases interrupt a domain.

    Only the user can let two containers share a volume: no file of a project shows that it will never hold SQLite.
    """
    for service in stack.contents.services:
        if note := gap_note(service, rolls_back=False):
            yield note


def _proxy_warnings(stack: Stack, route: Route) -> Iterator[str]:
    """The parts of the project's own proxy that the installation's proxy collides with, or bypasses."""
    services = stack.project.section("services")
    for name, service in services.items():
        if any(port["published"] in PROXY_PORTS for port in service.get("ports", ())):
            advice = "Give it `ports: !override []`, or leave it out with `profiles: [off]`"
            yield f"{name} publishes a port that the installation's proxy needs. {advice}. {LOST_ROUTES}"
    if any(label.lower().endswith(".middlewares") for label in services.section(route.service, "labels")):
        yield f"the domain skips the middlewares of {route.service}, such as a login: set x-skep.middlewares"
