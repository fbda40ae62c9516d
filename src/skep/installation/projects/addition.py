"""Plans the stack for a project: either a draft that the reader accepts, or the questions that are still open."""

import posixpath
import shlex
from collections.abc import Iterator, Sequence
from dataclasses import dataclass

from skep.installation.projects.draft import Draft
from skep.installation.projects.encryption import take_files
from skep.installation.projects.mounts import mount_questions, take_mounts
from skep.installation.projects.project import (
    LONE_SERVICE,
    ProjectFiles,
    choose_files,
    escaped,
    override_files,
    read_project,
)
from skep.installation.projects.questions import Answers, Question
from skep.installation.projects.routing import Route, choose_route, declared_by_build, find_listeners
from skep.installation.projects.trial import read_draft
from skep.model.defaults import Defaults
from skep.model.domains import LOST_ROUTES
from skep.model.errors import RefusedError
from skep.model.folder import ENV_FILE
from skep.model.open_ports import PROXY_PORTS, open_ports, ports_text
from skep.model.paths import path_key
from skep.planner.stacks.domains import gap_note
from skep.specs.compose.builds import is_path
from skep.specs.compose.dumps import database_to_advise
from skep.specs.compose.host import absolute
from skep.specs.compose.reader import Stack
from skep.specs.compose.shapes import EXTENSION

BACKUP_INTERVAL = "15m"


@dataclass(frozen=True, slots=True)
class Destination:
    """The new stack's name and absolute path, and the defaults and backup repositories of its installation."""

    name: str
    directory: str
    defaults: Defaults
    repositories: Sequence[str]


@dataclass(frozen=True, slots=True)
class Addition:
    """A finished draft, and the stack that an install will read from it."""

    draft: Draft
    stack: Stack


def plan_addition(files: ProjectFiles, destination: Destination, answers: Answers) -> Addition | list[Question]:
    """The new stack, or the questions to answer first. Raises InvalidError or RefusedError."""
    chosen = answers.files or choose_files(files.names)
    if isinstance(chosen, Question):
        return [chosen]
    project = read_project(files, chosen, destination.name, destination.defaults)
    if not project.services:
        raise RefusedError(f"the project has no active service. For profiles, set COMPOSE_PROFILES in its {ENV_FILE}")
    questions = mount_questions(project, answers.mounts)
    route = choose_route(find_listeners(project), answers) if answers.domain else None
    if isinstance(route, Question):
        return [*questions, route]
    if questions:
        return questions

    draft = Draft(destination.name, destination.directory, project)
    if chosen:
        draft.document["include"] = [{"path": [escaped(draft.place(path)) for path in project.included]}]
    else:
        _add_lone_service(draft)
    if not answers.files:
        draft.warnings += (f"{name} is left out, since no -c names it" for name in override_files(files.names))
    _correct_builds(draft, destination.directory)
    take_files(draft)
    take_mounts(draft, answers.mounts)
    if route:
        draft.section("services", route.service, EXTENSION).update(domain=answers.domain, port=route.port)
    if len(destination.repositories) == 1:
        _add_backup(draft, destination)
    stack = read_draft(draft, destination.defaults)
    draft.warnings += _volume_warnings(draft, stack)
    draft.warnings += _port_warnings(stack)
    if route:
        draft.warnings += _proxy_warnings(stack, route)
    draft.warnings += _gap_warnings(stack)
    return Addition(draft, stack)


def _add_lone_service(draft: Draft) -> None:
    """Give a Dockerfile's service the stack's variables, and a named volume for each `VOLUME`."""
    service = draft.section("services", LONE_SERVICE)
    service["env_file"] = [{"path": ENV_FILE, "required": False}]
    for target in declared_by_build(draft.project, LONE_SERVICE, "VOLUME"):
        if "$" in target or not target.startswith("/"):
            continue
        draft.warnings.append(f"the VOLUME {target} keeps its files in each release: it must hold no code")
        key = path_key(target.strip("/"))
        service.setdefault("volumes", []).append(f"{key}:{target}")
        draft.section("volumes", key)
    if ENV_FILE in draft.project.files.names:
        command = shlex.join(["skep", "env", "import", draft.name, absolute(draft.project.files.root, ENV_FILE)])
        draft.warnings.append(f"{ENV_FILE} is left out, since no Compose file reads it. To use it, run `{command}`")


def _correct_builds(draft: Draft, directory: str) -> None:
    """Lead the relative paths of each build from the stack's folder back to the project."""

    def moved(path: str) -> str:
        return escaped(posixpath.relpath(absolute(draft.project.files.root, path), directory))

    for service, build in draft.project.builds.items():
        if _is_relative(build["context"]):
            draft.section("services", service, "build")["context"] = moved(build["context"])
        for key in ("additional_contexts", "ssh"):
            for name, path in build.get(key, {}).items():
                if _is_relative(path):
                    draft.section("services", service, "build", key)[name] = moved(path)


def _is_relative(location: str) -> bool:
    return bool(location) and is_path(location) and not location.startswith(("/", "~"))


def _add_backup(draft: Draft, destination: Destination) -> None:
    """Back the stack up to the only repository, with a dump of each database that needs no other change for it.

    Only a stack with a dump gets frequent backups. They stop nothing, so they may be unable to save files.
    """
    [repository] = destination.repositories
    draft.section(EXTENSION)["backup"] = repository
    for service in read_draft(draft, destination.defaults).contents.services:
        if not service.options.dump_of and (database := database_to_advise(service.body)):
            name = str(service.body["Name"]).removeprefix(f"{draft.name}_")
            draft.section("services", name, EXTENSION)["database"] = database
    if any(service.options.database for service in read_draft(draft, destination.defaults).contents.services):
        draft.section(EXTENSION)["backup"] = {"to": repository, "every": BACKUP_INTERVAL}


def _volume_warnings(draft: Draft, stack: Stack) -> Iterator[str]:
    """Each `VOLUME` of a build that has no mount. Compose passes its files on to a new container, unlike a Swarm."""
    for name, service in stack.project.section("services").items():
        mounted = {posixpath.normpath(mount["target"]) for mount in service.get("volumes", ()) if "target" in mount}
        for target in declared_by_build(draft.project, name, "VOLUME"):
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
