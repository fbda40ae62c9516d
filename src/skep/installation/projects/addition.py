"""Plans the stack for a project: either a sketch that the reader accepts, or the questions that are still open."""

import posixpath
from collections.abc import Sequence
from dataclasses import dataclass, field, replace
from pathlib import Path

from skep.installation.builds.leaks import leak_refusals
from skep.installation.copies import NO_VERSION, version_of
from skep.installation.hidden_code import with_hidden_code_warnings
from skep.installation.projects.containers import find_containers
from skep.installation.projects.database_signs import server_folder
from skep.installation.projects.decisions import Decisions, decide, take_decisions
from skep.installation.projects.differences import blackout_warnings, stack_warnings
from skep.installation.projects.encryption import take_files
from skep.installation.projects.health_checks import add_http_check, check_start_often, runs_build
from skep.installation.projects.live_values import address_questions, take_live_values
from skep.installation.projects.local_dotenv import ignore_questions, take_dotenv_mounts
from skep.installation.projects.project import ProjectFiles, escaped
from skep.installation.projects.questions import Answers, Question
from skep.installation.projects.routing import balancer_settings
from skep.installation.projects.samples import sample_questions, supply_database_urls, take_samples
from skep.installation.projects.sketch import Previous, Sketch
from skep.installation.projects.supplied import supply_hidden_samples, take_supplied
from skep.installation.projects.trial import check_sketch, read_sketch
from skep.installation.projects.update_order import order_questions, take_order
from skep.model.databases.database_images import is_data_store
from skep.model.defaults import Defaults
from skep.model.folder import ENV_SECRET
from skep.model.json import JsonObject
from skep.model.stack import StackContents
from skep.planner.volume_backups.host_folders import undecided_folders
from skep.planner.volume_backups.members import members_of
from skep.specs.compose.builds import is_path
from skep.specs.compose.dumps import database_to_advise
from skep.specs.compose.host import absolute
from skep.specs.compose.reader import Stack
from skep.specs.compose.shapes import EXTENSION
from skep.specs.stack_service import workload_of

DUMP_INTERVAL = "15m"
FILES_INTERVAL = "1h"
"""The `every` of a stack with a dump, and of one with only files. A backup of changed files freezes their writers."""


@dataclass(frozen=True, slots=True)
class Destination:
    """A stack's name and absolute path, and the defaults and backup repositories of its installation.

    neighbours: the specs of the services in the installation's other stacks. Only a new stack needs them.
    """

    name: str
    directory: str
    defaults: Defaults
    repositories: Sequence[str]
    neighbours: Sequence[JsonObject] = field(default=(), repr=False)


@dataclass(frozen=True, slots=True)
class Addition:
    """A finished sketch, and the stack that an install will read from it.

    undumped: the services that are database servers, and have no dump.
    """

    sketch: Sketch
    stack: Stack
    undumped: tuple[str, ...]


def plan_addition(files: ProjectFiles, destination: Destination, answers: Answers) -> Addition | list[Question]:
    """The new stack, or the questions to answer first. Raises InvalidError or RefusedError."""
    decisions = decide(files, destination.name, destination.defaults, answers)
    if isinstance(decisions, list):
        return decisions
    sketch = make_sketch(decisions, destination, Previous())
    _add_routes_and_checks(sketch, decisions, destination.defaults)
    check_sketch(sketch, destination.defaults)
    supply_hidden_samples(sketch, decisions.answers)
    first = read_sketch(sketch, destination.defaults)
    supply_database_urls(sketch, decisions.answers)
    questions = [
        *address_questions(decisions),
        *ignore_questions(sketch, first, decisions.answers),
        *sample_questions(sketch, decisions.answers),
        *order_questions(decisions.project, first.contents, decisions.answers),
    ]
    if any(answers.is_interactive or not question.is_optional for question in questions):
        return questions
    take_order(sketch, first.contents, decisions.answers)
    take_samples(sketch, decisions.answers)
    take_supplied(sketch)
    take_dotenv_mounts(sketch, first, decisions.answers)
    take_live_values(sketch, decisions, destination.defaults)
    if len(destination.repositories) == 1:
        _add_backup(sketch, decisions, destination)
    _list_host_folders(sketch, destination)
    # A fresh sketch hides only the code that was dropped on purpose.
    stack = replace(read_sketch(sketch, destination.defaults), hidden_paths=())
    stack = with_hidden_code_warnings(stack, Path(destination.directory).parents[1])
    sketch.warnings += (*stack_warnings(sketch, stack, decisions), *blackout_warnings(stack, destination.neighbours))
    for build in stack.builds:
        leaks = leak_refusals(Path(destination.directory).parents[1], build, sketch.ignore_rules)
        sketch.warnings += (f"no build starts yet: {leak}" for leak in leaks)
    return Addition(sketch, stack, _undumped_servers(decisions, stack.contents))


def make_sketch(decisions: Decisions, destination: Destination, previous: Previous) -> Sketch:
    """The layers that a first `add` and an update write alike. Raises InvalidError or RefusedError."""
    project = decisions.project
    sketch = Sketch(destination.name, destination.directory, project, previous)
    if project.included:
        sketch.document["include"] = [{"path": [escaped(sketch.place(path)) for path in project.included]}]
    _correct_builds(sketch, destination.directory)
    take_files(sketch)
    take_decisions(sketch, decisions)
    take_supplied(sketch)
    sketch.record = replace(
        sketch.record,
        answers=decisions.answers.encode(),
        copies_in=sketch.copies_in,
        versions=_versions(sketch),
        secrets={name: file for name, file in sorted(sketch.origins.items()) if not name.endswith(ENV_SECRET)},
        passwords=sketch.passwords,
    )
    return sketch


def _versions(sketch: Sketch) -> dict[str, str]:
    """The version of each of the project's Compose files, by the path of its copy."""
    project = sketch.project
    copied = (path for path in project.texts if path not in project.variable_files)
    versions = {posixpath.normpath(sketch.place(path)): version_of(project.texts[path]) for path in copied}
    return {place: version for place, version in versions.items() if version != NO_VERSION}


def _correct_builds(sketch: Sketch, directory: str) -> None:
    """Lead the relative paths of each build from the stack's folder back to the project."""

    def moved(path: str) -> str:
        return escaped(posixpath.relpath(absolute(sketch.project.files.root, path), directory))

    for service, build in sketch.project.builds.items():
        if _is_relative(build["context"]):
            sketch.section("services", service, "build")["context"] = moved(build["context"])
        for key in ("additional_contexts", "ssh"):
            for name, path in build.get(key, {}).items():
                if _is_relative(path):
                    sketch.section("services", service, "build", key)[name] = moved(path)


def _is_relative(location: str) -> bool:
    return bool(location) and is_path(location) and not location.startswith(("/", "~"))


def _add_routes_and_checks(sketch: Sketch, decisions: Decisions, defaults: Defaults) -> None:
    """Write the domains into the user's file, and the health checks of their services and of the databases."""
    answers = decisions.answers
    domains = {answers.domain: decisions.route, **decisions.paths} if decisions.route else {}
    for domain, route in domains.items():
        settings = sketch.own_section("services", route.service, EXTENSION)
        settings.update(domain=domain, port=route.port, **balancer_settings(decisions.project, route))
    routed = {route.service for route in domains.values()}
    built = {service.name for service in read_sketch(sketch, defaults).contents.services if runs_build(service)}
    for name, container in find_containers(decisions.project, answers).items():
        if name in routed & built:
            add_http_check(sketch, container, answers, defaults)
        if name in routed or is_data_store(container.image):
            check_start_often(sketch, container)


def _add_backup(sketch: Sketch, decisions: Decisions, destination: Destination) -> None:
    """Back the stack up to the only repository, with a dump of each database that needs no other change for it."""
    [repository] = destination.repositories
    sketch.own_section(EXTENSION)["backup"] = repository
    for service in read_sketch(sketch, destination.defaults).contents.services:
        if not service.options.dump_of and (database := database_to_advise(service.body)):
            name = str(service.body["Name"]).removeprefix(f"{sketch.name}_")
            sketch.own_section("services", name, EXTENSION)["database"] = database
    if every := _backup_interval(sketch.name, decisions, read_sketch(sketch, destination.defaults).contents):
        sketch.own_section(EXTENSION)["backup"] = {"to": repository, "every": every}


def _list_host_folders(sketch: Sketch, destination: Destination) -> None:
    """List the project's absolute paths as `unsaved`, since a stack with backups is refused for them otherwise."""
    contents = read_sketch(sketch, destination.defaults).contents
    workloads = [workload_of(service, sketch.name, "", "never") for service in contents.services]
    for folder in undecided_folders(workloads) if contents.policies else ():
        settings = sketch.own_section("services", folder.service, EXTENSION)
        settings.setdefault("unsaved", []).append(escaped(folder.target))
        sketch.warnings.append(
            f"no backup will have the host folder {folder.source}, so {folder.service} lists it as `unsaved`"
        )


def _backup_interval(stack: str, decisions: Decisions, contents: StackContents) -> str:
    """The `every` of a new stack, or "" if its frequent backups would have nothing to save, or would often miss.

    They stop nothing, and freeze for 2 s at most. A database server's busy files soon outgrow that.
    """
    if any(service.options.database for service in contents.services):
        return DUMP_INTERVAL
    workloads = [workload_of(service, stack, "", "never") for service in contents.services]
    members = members_of(stack, contents.backup, workloads, {}).members
    needs_stop = any(member.while_ == "stopped" for member in members)
    return "" if not members or needs_stop or _undumped_servers(decisions, contents) else FILES_INTERVAL


def _undumped_servers(decisions: Decisions, contents: StackContents) -> tuple[str, ...]:
    """The services that run a database server without a dump. A cache is none, nor is a client such as `psql`."""
    containers = find_containers(decisions.project, decisions.answers)
    dumped = {service.name for service in contents.services if service.options.is_dumped}
    return tuple(name for name, container in containers.items() if server_folder(container) and name not in dumped)
