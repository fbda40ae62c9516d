"""Finds the open questions about a project, and carries the answers into its draft."""

import shlex
from dataclasses import dataclass, replace

from skep.installation.projects.draft import Draft
from skep.installation.projects.images import stage_of
from skep.installation.projects.mounts import mount_questions, settle_mounts, take_mounts
from skep.installation.projects.project import (
    LONE_SERVICE,
    Project,
    ProjectFiles,
    choose_files,
    override_files,
    read_project,
)
from skep.installation.projects.questions import Answers, Question
from skep.installation.projects.routing import Route, choose_route, find_listeners
from skep.model.defaults import Defaults
from skep.model.errors import RefusedError
from skep.model.folder import ENV_FILE
from skep.model.paths import path_key
from skep.specs.compose.host import absolute


@dataclass(frozen=True, slots=True)
class Decisions:
    """A project without open questions. `route` is None if the user has asked for no domain.

    answers: the user's and the inferred ones. As the `stored` answers of a later run, they give the same stack.
    warnings: the files and the stored answers that are left out.
    """

    project: Project
    answers: Answers
    route: Route | None
    warnings: tuple[str, ...] = ()


def decide(
    files: ProjectFiles, stack: str, defaults: Defaults, answers: Answers, stored: Answers | None = None
) -> Decisions | list[Question]:
    """The decisions, or the questions to answer first. Raises InvalidError or RefusedError.

    `stored` are the answers of an existing stack, or None for a new one. They count where `answers` are silent, and
    are dropped where they no longer suit the project.
    """
    earlier = stored or Answers()
    gone = [name for name in earlier.files if files.below(absolute(files.root, name)) is not None]
    named = answers.files or (() if gone else earlier.files)
    chosen = named or choose_files(files.names)
    if isinstance(chosen, Question):
        return [chosen]
    project = read_project(files, chosen, stack, defaults)
    if not project.services:
        raise RefusedError(f"the project has no active service. For profiles, set COMPOSE_PROFILES in its {ENV_FILE}")
    warnings = [f"the project no longer has {name}" for name in gone]
    if not named:
        warnings += (f"{name} is left out, since no -c names it" for name in override_files(files.names))
    answers = replace(answers, files=tuple(files.relative(absolute(files.root, name)) for name in chosen))
    answers = settle_mounts(project, answers, earlier)
    dropped = sorted(earlier.mounts.keys() - answers.mounts.keys())
    warnings += (
        f"the answer {path}={earlier.mounts[path]} no longer suits a mount, and is dropped" for path in dropped
    )
    questions = list(mount_questions(project, answers))
    route = choose_route(find_listeners(project), answers) if answers.domain else None
    if isinstance(route, Question):
        return [*questions, route]
    return questions or Decisions(project, answers, route, tuple(warnings))


def take_decisions(draft: Draft, decisions: Decisions) -> None:
    """Give the draft's services their mounts. Raises RefusedError."""
    project = decisions.project
    if not project.included:
        _add_lone_service(draft)
    draft.warnings += decisions.warnings
    take_mounts(draft, decisions.answers)


def _add_lone_service(draft: Draft) -> None:
    """Give a Dockerfile's service the stack's variables, and a named volume for each `VOLUME`."""
    service = draft.section("services", LONE_SERVICE)
    service["env_file"] = [{"path": ENV_FILE, "required": False}]
    for target in stage_of(draft.project, LONE_SERVICE).volumes:
        if "$" in target or not target.startswith("/"):
            continue
        draft.warnings.append(f"the VOLUME {target} keeps its files in each release: it must hold no code")
        key = path_key(target.strip("/"))
        service.setdefault("volumes", []).append(f"{key}:{target}")
        draft.section("volumes", key)
    if ENV_FILE in draft.project.files.names:
        command = shlex.join(["skep", "env", "import", draft.name, absolute(draft.project.files.root, ENV_FILE)])
        draft.warnings.append(f"{ENV_FILE} is left out, since no Compose file reads it. To use it, run `{command}`")
