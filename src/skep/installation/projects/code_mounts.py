"""Warns if a service's image lacks the code whose mount is dropped, or if an added volume hides code.

A Dockerfile for development often copies only a list of packages, or nothing, because the mount brings the rest.
"""

import json
import posixpath
import re
from collections.abc import Iterator

from skep.installation.dockerfile import Stage, read_stages
from skep.installation.projects.containers import Container, find_containers
from skep.installation.projects.images import CODE_FILE, context_of, copied_to, dockerfile_of, text_of
from skep.installation.projects.project import Project, escaped
from skep.installation.projects.questions import Answers
from skep.model.databases import is_within
from skep.specs.compose.host import absolute

_DOCKERFILE_NAME = re.compile(r"(?:.+[._-])?(?:docker|container)file(?:[._-](?!.*dockerignore).+)?", re.IGNORECASE)
_TOOLING = {"docker", ".docker", "compose", "scripts", "requirements", "conf", "config", "deploy"}
"""Folders that such a Dockerfile copies for its own setup."""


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
            elif container.stage.base and not _supplies(project, container, container.stage, source):
                file = project.files.relative(dockerfile_of(project, container.builder))
                loss = f"{name} will lack its code: it no longer mounts {path}, and {file} does not copy it"
                yield f"{loss}. {_advice(project, container, source)}"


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
        is_folder = bool(project.files.below(path)) and pattern.split("/")[0] not in _TOOLING
        if is_within(path, source) and (is_folder or CODE_FILE.fullmatch(pattern)):
            return True
    return False


def _advice(project: Project, container: Container, source: str) -> str:
    """Name another stage or Dockerfile of the project that copies the code."""
    context = context_of(project, container.builder)
    own = dockerfile_of(project, container.builder)
    others = (file for file in project.files.search(context) if _DOCKERFILE_NAME.fullmatch(posixpath.basename(file)))
    for file in dict.fromkeys((own, *sorted(others, key=lambda file: ("prod" not in file.lower(), file.count("/"))))):
        stages = read_stages(text_of(project, file))
        if not stages or not _supplies(project, container, stages[last := next(reversed(stages))], source):
            continue
        keys = [] if file == own else [f"dockerfile: {_scalar(posixpath.relpath(file, context))}"]
        if "target" in project.builds[container.builder]:
            keys.append("target: ''" if last.isdecimal() else f"target: {_scalar(last)}")
        supplier = "Its last stage" if file == own else project.files.relative(file)
        return f"{supplier} does. To use that, give {container.builder} `build: {{{', '.join(keys)}}}` in compose.yaml"
    return "Add a COPY of the code to that file"


def _scalar(text: str) -> str:
    return text if re.fullmatch(r"[\w./-]+", text) else json.dumps(escaped(text), ensure_ascii=False)
