"""Warns if a service's image lacks the code whose mount is dropped, or if an added volume hides code.

A Dockerfile for development often copies only a list of packages, or nothing, because the mount brings the rest.
"""

import posixpath
import re
from collections.abc import Iterator
from fnmatch import fnmatchcase

from skep.installation.dockerfile import Stage, read_stages
from skep.installation.projects.containers import Container, find_containers, target_of
from skep.installation.projects.images import (
    CODE_FILE,
    context_of,
    copied_to,
    dockerfile_of,
    find_dockerfiles,
    text_of,
    yaml_scalar,
)
from skep.installation.projects.project import Project
from skep.installation.projects.questions import Answers
from skep.model.databases.databases import is_within
from skep.specs.compose.host import absolute

_TOOLING = {"docker", "compose", "scripts", "requirements", "conf", "config", "deploy", "patches", "prisma"}
"""Folders that such a Dockerfile copies for its own setup. So are hidden ones, such as `.bundle` and `.yarn`."""
_SETUP_FILE = re.compile(r"setup\.py|mix\.(?:exs|\*)|(?:go|package|composer|Gemfile|Cargo)\.\*|.+\.config\.\w+")
"""Lists of packages and settings of tools, whose names look like those of code."""


def code_warnings(project: Project, answers: Answers) -> Iterator[str]:
    """A warning for each dropped mount whose files no build supplies, and for each added volume over code."""
    for name, container in find_containers(project, answers).items():
        for folder in container.added if container.builder else ():
            if file := next(_code_in(project, container, folder), ""):
                yield f"the volume of {name} at {folder} keeps the first release's {file}: no later one can replace it"
        for source in (mount["source"] for mount in container.dropped):
            path = project.files.relative(source)
            if not container.builder:
                yield f"{name} no longer mounts {path}, and has no `build` that could supply its files"
            elif container.builder in answers.own_builds:
                continue  # the user has chosen another Dockerfile or stage
            elif container.stage.base and not _supplies(project, container, container.stage, source):
                file = project.files.relative(dockerfile_of(project, container.builder))
                loss = f"{name} will lack its code: it no longer mounts {path}, and {file} does not copy it"
                yield f"{loss}. {_advice(project, container, source)}"
            elif container.stage.base and (file := next(_lacking_programs(project, container, source), "")):
                dockerfile = project.files.relative(dockerfile_of(project, container.builder))
                yield f"{name} runs {file}, but no longer mounts it. Add a COPY of that file to {dockerfile}"


def _lacking_programs(project: Project, container: Container, source: str) -> Iterator[str]:
    """The files of a dropped mount that the container's command names, and that its build does not take."""
    context = context_of(project, container.builder)
    inputs = [absolute(context, pattern) for pattern in container.stage.inputs]
    for mount in (mount for mount in container.dropped if mount["source"] == source):
        for word in re.findall(r"[\w./-]+\.\w+|/[\w./-]+", container.command_line):
            place = posixpath.normpath(posixpath.join(container.workdir or target_of(mount), word))
            file = posixpath.normpath(posixpath.join(source, posixpath.relpath(place, target_of(mount))))
            is_mounted = is_within(place, target_of(mount)) and project.files.below(file) is None
            if is_mounted and not any("$" in one or is_within(file, one) or fnmatchcase(file, one) for one in inputs):
                yield project.files.relative(file)


def _code_in(project: Project, container: Container, folder: str) -> Iterator[str]:
    """The project's files of code that the container's build copies into a folder."""
    context = context_of(project, container.builder)
    for file in filter(CODE_FILE.fullmatch, project.files.search(context)):
        if any(is_within(place, folder) for place in copied_to(container.stage, posixpath.relpath(file, context))):
            yield project.files.relative(file)


def _supplies(project: Project, container: Container, stage: Stage, source: str) -> bool:
    """Whether a stage takes the mounted path, or code inside it, from the context of the container's build."""
    context = context_of(project, container.builder)
    for pattern in stage.inputs:
        path = absolute(context, pattern.removesuffix("*") or ".")
        if "$" in pattern or is_within(source, path):
            return True
        if is_within(path, source) and _is_code(project, pattern, path):
            return True
    return False


def _is_code(project: Project, pattern: str, path: str) -> bool:
    """Whether a source of a `COPY` is likely to be the program, and not only needed to install its packages."""
    top = pattern.split("/", maxsplit=1)[0]
    if top in _TOOLING or top.startswith(".") or _SETUP_FILE.fullmatch(pattern):
        return False
    return bool(project.files.below(path) or CODE_FILE.fullmatch(pattern))


def _advice(project: Project, container: Container, source: str) -> str:
    """Name another stage or Dockerfile of the project that copies the code."""
    context = context_of(project, container.builder)
    own = dockerfile_of(project, container.builder)
    for file in dict.fromkeys((own, *find_dockerfiles(project.files, context))):
        stages = read_stages(text_of(project, file))
        if not stages or not _supplies(project, container, stages[last := next(reversed(stages))], source):
            continue
        keys = [] if file == own else [f"dockerfile: {yaml_scalar(posixpath.relpath(file, context))}"]
        if "target" in project.builds[container.builder]:
            keys.append("target: ''" if last.isdecimal() else f"target: {yaml_scalar(last)}")
        supplier = "Its last stage" if file == own else project.files.relative(file)
        return f"{supplier} does. To use that, give {container.builder} `build: {{{', '.join(keys)}}}` in compose.yaml"
    return "Add a COPY of the code to that file"
