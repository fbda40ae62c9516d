"""Tells from a service's Dockerfile where its image has the project's files, and which folders hold code."""

import json
import posixpath
import re
from collections.abc import Iterator
from fnmatch import fnmatchcase

from skep.installation.dockerfile import DOCKERFILE, Stage, read_stage, read_stages
from skep.installation.projects.project import Project, ProjectFiles, escaped
from skep.model.databases.databases import is_within
from skep.model.user_text import decode
from skep.specs.compose.host import absolute

CODE_FILE = re.compile(r".*\.(?:py|[cm]?[jt]sx?|rb|ru|php|go|rs|java|jar|cs|exs?|html|css|vue|\*)")
"""The name or the pattern of a file that is likely to be part of a program."""
_SETTINGS_CODE = re.compile(
    r"(?:^|/)(?:settings|config|app|main|server|auth|env)(?:/[^/]+)?\.(?:py|[cm]?[jt]s|rb|php)$"
)
_NOT_LIVE = re.compile(r"(?<![a-z])(?:tests?|testing|dev|development|local|examples?|docs?)(?![a-z])")
_FALLBACK = re.compile(
    r"""(?:(?:environ\.get|getenv|\benv(?:\.str)?|\bconfig|ENV\.fetch)\(\s*["']|process\.env\.)(?P<name>[A-Z_]++)"""
    r"""["']?(?:,\s*(?:default=)?|\)?\s*(?:or|\|\||\?\?)\s*|\)\s*\{\s*)["'](?P<value>[^"'\n]++)["']"""
)
_DOCKERFILE_NAME = re.compile(r"(?:.+[._-])?(?:docker|container)file(?:[._-](?!.*(?:ignore|ya?ml)$).+)?", re.IGNORECASE)


def is_dockerfile(path: str) -> bool:
    """Whether a file's name suggests a Dockerfile."""
    return bool(_DOCKERFILE_NAME.fullmatch(posixpath.basename(path)))


def find_dockerfiles(files: ProjectFiles, folder: str) -> list[str]:
    """The Dockerfiles in a folder and its folders. The likeliest one for production comes first."""
    found = filter(is_dockerfile, files.search(folder))
    return sorted(found, key=lambda file: ("prod" not in files.relative(file).lower(), file.count("/")))


def yaml_scalar(text: str) -> str:
    """A name or a path as advice must write it for a Compose file."""
    return text if re.fullmatch(r"[\w./-]+", text) else json.dumps(escaped(text), ensure_ascii=False)


def context_of(project: Project, service: str) -> str:
    """The absolute path of the context of a service that is built."""
    return posixpath.normpath(absolute(project.files.root, project.builds[service]["context"]))


def dockerfile_of(project: Project, service: str) -> str:
    """The absolute path of the Dockerfile of a service that is built."""
    return absolute(context_of(project, service), project.builds[service].get("dockerfile", DOCKERFILE))


def text_of(project: Project, path: str) -> str:
    """The text of a file. One that is unreadable, or not in the project, is empty."""
    try:
        return decode(project.files.read(path), "replace")
    except OSError:
        return ""


def stage_of(project: Project, service: str) -> Stage:
    """The stage that a service runs. It is empty without a `build`, or without a Dockerfile in the project."""
    if not (build := project.builds.get(service)):
        return Stage()
    return read_stage(_dockerfile_text(project, service), build.get("target", ""), build.get("args"))


def _dockerfile_text(project: Project, service: str) -> str:
    return project.builds[service].get("dockerfile_inline") or text_of(project, dockerfile_of(project, service))


def settings_code(project: Project, service: str) -> dict[str, str]:
    """The texts of the files in a build's context whose names suggest a program's settings, by path in the project."""
    files = project.files.search(context_of(project, service)) if service else ()
    names = {project.files.relative(file): file for file in files}
    return {name: text_of(project, file) for name, file in names.items() if _SETTINGS_CODE.search(name)}


def is_live(path: str) -> bool:
    """Whether a file's path does not suggest tests, development or a manual."""
    return not _NOT_LIVE.search(path)


def fallbacks_in(code: str) -> dict[str, str]:
    """The variables with a default in a program's text, as in `os.environ.get("SECRET_KEY") or "dev"`."""
    return {match["name"]: match["value"] for match in _FALLBACK.finditer(code)}


def copied_to(stage: Stage, file: str, origin: str = "") -> Iterator[str]:
    """The places in the image of a file of the context, or of the stage `origin`.

    They are relative if the working folder is unknown.
    """
    for copy in (copy for copy in stage.copies if copy.origin == origin):
        for source in copy.sources:
            if source == "." or file.startswith(f"{source}/"):
                yield posixpath.normpath(posixpath.join(copy.target, posixpath.relpath(file, source)))
            elif fnmatchcase(file, source):
                is_folder = copy.target.endswith("/")
                yield posixpath.normpath(copy.target + posixpath.basename(file)) if is_folder else copy.target


def places_in_image(project: Project, service: str, file: str) -> list[str]:
    """The places of a file of the context in a built image, which it may reach through earlier stages."""
    held = {"": {file}}

    def places(stage: Stage) -> set[str]:
        return {
            new for origin, paths in held.items() for old in paths for new in copied_to(stage, old.lstrip("/"), origin)
        }

    stages = read_stages(_dockerfile_text(project, service), project.builds[service].get("args"))
    for number, (name, stage) in enumerate(stages.items()):
        held |= dict.fromkeys((name, str(number)), places(stage))
    return sorted(places(stage_of(project, service)))


def code_folders(stage: Stage) -> list[str]:
    """The folders that get the whole context, and the working folder if it gets any file."""
    folders = [copy.target for copy in stage.copies if "." in copy.sources and not copy.origin]
    if stage.workdir and any(is_within(copy.target, stage.workdir) for copy in stage.copies):
        folders.append(stage.workdir)
    return [posixpath.normpath(folder) for folder in folders if folder.startswith("/")]
