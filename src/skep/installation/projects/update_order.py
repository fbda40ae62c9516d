"""Lets a new stack's web server start first although it writes a volume, if that volume has only files such as uploads.

The old container then serves until the new one is healthy, and also if that crashes. Both use the volume meanwhile.
No file of a project proves that this is safe, so the user decides, unless the project shares the volume already.
"""

from collections.abc import Iterator, Mapping
from dataclasses import dataclass

from skep.installation.projects.containers import Container, find_containers, runs_server
from skep.installation.projects.database_signs import may_keep_sqlite
from skep.installation.projects.health_checks import runs_build
from skep.installation.projects.project import Project
from skep.installation.projects.questions import NO, YES, Answers, Flag, Question
from skep.installation.projects.sketch import Sketch
from skep.model.domains.routers import has_health_check, start_first_obstacle
from skep.model.json import JsonObject, list_at, object_at
from skep.model.stack import StackContents, StackService
from skep.model.stacks.service_roles import is_one_shot
from skep.planner.explain.object_problems import listing
from skep.planner.held_requests.obstacles import is_scaled_to_zero


@dataclass(frozen=True, slots=True)
class _Writer:
    """A service with a domain, which stops first only by default, and writes these `folders` of its container.

    obstacle: the reason why it must stop first, or "".
    is_shared: a lasting service of the same build, such as a worker, writes each of its volumes too.
    """

    name: str
    folders: tuple[str, ...]
    obstacle: str
    is_shared: bool


def order_questions(project: Project, contents: StackContents, answers: Answers) -> Iterator[Question]:
    """One question for all services whose volumes nothing shares yet."""
    if _reply(answers):
        return
    writers = [one for one in _writers(project, contents, answers) if not (one.obstacle or one.is_shared)]
    if places := [f"{listing([*writer.folders])} of {writer.name}" for writer in writers]:
        text = (
            f"May the old and the new container use {', and '.join(places)} at once? "
            "A release that crashes then causes no outage. That suits uploads, but no database such as SQLite."
        )
        yield Question(Flag.START_FIRST, text, (YES, NO), is_optional=True)


def take_order(sketch: Sketch, contents: StackContents, answers: Answers) -> None:
    """Write the order into the user's file, and warn of each service that cannot follow a `yes`."""
    reply = _reply(answers)
    for writer in _writers(sketch.project, contents, answers):
        if writer.obstacle and reply == YES:
            sketch.warnings.append(f"{writer.name} stops first despite {Flag.START_FIRST}, because {writer.obstacle}")
        elif not writer.obstacle and (reply == YES if reply else writer.is_shared):
            sketch.own_section("services", writer.name, "deploy", "update_config")["order"] = "start-first"


def _reply(answers: Answers) -> str:
    return answers.of(Flag.START_FIRST).get("", "")


def _writers(project: Project, contents: StackContents, answers: Answers) -> Iterator[_Writer]:
    containers = find_containers(project, answers)
    services = [service for service in contents.services if service.name in containers]
    for service in services:
        written = _written(service)
        has_order = "order" in containers[service.name].service.section("deploy", "update_config")
        if has_order or not (service.options.domains and written):
            continue
        volumes = set(written.values())
        users = [other for other in services if other is service or volumes & _sources(other)]
        twins = [
            other
            for other in users
            if other is not service and _is_lasting(other, contents)
            if _share_build(containers[service.name], containers[other.name])
        ]
        is_shared = any(volumes <= {*_written(twin).values()} - {""} for twin in twins)
        obstacle = _obstacle(project, service, [containers[user.name] for user in users], containers)
        yield _Writer(service.name, tuple(sorted(written)), obstacle, is_shared)


def _obstacle(
    project: Project, service: StackService, users: list[Container], containers: Mapping[str, Container]
) -> str:
    """The reason why a service must stop first, or "". The `users` mount one of its volumes, and include itself."""
    if any(runs_server(project, user.name) or may_keep_sqlite(project, user, containers.values()) for user in users):
        return "its volumes may hold a database"
    if not (has_health_check(service.body) or (runs_build(service) and containers[service.name].has_check)):
        return "it has no health check"
    other = start_first_obstacle(_without_mounts(service.body))
    return f"it has {other}" if other else ""


def _mounts(service: StackService) -> list[JsonObject]:
    mounts = map(object_at, list_at(service.body, "TaskTemplate", "ContainerSpec", "Mounts"))
    return [mount for mount in mounts if mount.get("Type") != "tmpfs"]


def _sources(service: StackService) -> set[str]:
    """The named volumes and the host's paths that a service mounts."""
    return {str(mount["Source"]) for mount in _mounts(service) if mount.get("Source")}


def _written(service: StackService) -> dict[str, str]:
    """The source of each writable mount, by its target. That of an anonymous volume is empty."""
    return {str(one["Target"]): str(one.get("Source") or "") for one in _mounts(service) if not one.get("ReadOnly")}


def _without_mounts(body: JsonObject) -> JsonObject:
    return {**body, "TaskTemplate": {**object_at(body, "TaskTemplate"), "ContainerSpec": {}}}


def _share_build(one: Container, other: Container) -> bool:
    return bool(one.builder) and one.program == other.program


def _is_lasting(service: StackService, contents: StackContents) -> bool:
    """Whether a service runs beside the others. A job may run only before them."""
    is_job = service.name in contents.awaited or service.options.schedule or is_one_shot(service.body, service.options)
    return not (is_job or is_scaled_to_zero(service.body))
