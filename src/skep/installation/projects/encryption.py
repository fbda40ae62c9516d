"""Takes over the files that a project names. Each file of variables or secrets becomes a secret of its own."""

import posixpath
import re
from collections.abc import Iterable, Iterator, Mapping

from skep.installation.projects.passwords import replace_passwords
from skep.installation.projects.project import Project, escaped
from skep.installation.projects.published import (
    Published,
    sample_marks,
    unread_sample_warnings,
    variables_in,
    written_variables,
)
from skep.installation.projects.settings_secrets import needs_secret, replace_config
from skep.installation.projects.sketch import PASSWORDS_ORIGIN, Override, Sketch, as_written
from skep.model.errors import RefusedError
from skep.model.folder import ENV_FILE, ENV_SECRET
from skep.model.user_text import decode
from skep.specs.compose.bodies import is_external
from skep.specs.compose.encrypted_values import sample_mark
from skep.specs.compose.env_edits import EnvText, LiteralText
from skep.specs.compose.env_files import Entry, parse_dotenv, parse_literal
from skep.specs.compose.paths import PRIVATE_KEY
from skep.specs.compose.report import Report
from skep.specs.compose.shapes import EXTENSION, Section
from skep.specs.compose.variables import PROJECT_NAME

_SECRET_NAME = re.compile(r".*\.(?:env|key|p12|pfx|jks)|\.env[._-].*|\.?htpasswd")


def is_confidential(project: Project, path: str, content: bytes, target: str = "") -> bool:
    """Whether a file is known to hold variables, a secret or a key. `target` is its path in a container."""
    secret_files = {definition.get("file") for definition in project.document.section("secrets").values()}
    if path in project.variable_files | secret_files:
        return True
    names = map(posixpath.basename, (path, target))
    return any(map(_SECRET_NAME.fullmatch, names)) or bool(PRIVATE_KEY.search(content))


def take_files(sketch: Sketch) -> None:
    """Copy or encrypt all files but the mounted ones. Raises RefusedError or InvalidError."""
    project = sketch.project
    sketch.warnings += unread_sample_warnings(project)
    replacement = replace_passwords(sketch, variables_in(_text(project, project.dotenv)))
    for path, content in project.texts.items():
        if path not in project.variable_files:
            sketch.copy(path, replacement.texts.get(path, content))
    _take_dotenv(sketch, replacement.variables)
    in_place = [project.dotenv] if sketch.place(project.dotenv) == f"./{ENV_FILE}" else []
    for service, sources in project.env_files.items():
        if any(source["path"] not in in_place for source in sources):
            sketch.section("services", service)["env_file"] = Override(list(_env_files(sketch, service)))
    for kind in ("configs", "secrets"):
        for key, definition in project.document.section(kind).items():
            if "file" in definition and not is_external(definition):
                _take_object(sketch, kind, key, definition)


def _take_dotenv(sketch: Sketch, added: Mapping[str, str]) -> None:
    """Encrypt the project's `.env`, with the variables that stand for the passwords of the copies."""
    project = sketch.project
    name = sketch.name + ENV_SECRET
    if project.dotenv in project.texts:
        sketch.secrets[name] = project.texts[project.dotenv]
        sketch.origins[name] = project.files.relative(project.dotenv)
    written = {} if sketch.previous.exists else written_variables(_text(project, project.dotenv))
    marks = sample_marks(written, sketch.published)
    marks += "".join(sample_mark(variable, value) for variable, value in added.items() if value in sketch.published)
    if marks or added:
        sketch.secrets[name] = _appended(sketch.secrets.get(name, b""), EnvText("", ENV_FILE).changed(added) + marks)
        sketch.origins.setdefault(name, PASSWORDS_ORIGIN)


def _appended(content: bytes, lines: str) -> bytes:
    text = decode(content)
    line_end = "\r\n" if "\r\n" in text else "\n"
    separator = line_end if text and not text.endswith("\n") else ""
    return (text + separator + lines.replace("\n", line_end)).encode()


def _take_object(sketch: Sketch, kind: str, key: str, definition: Section) -> None:
    project = sketch.project
    path = definition["file"]
    content = project.files.content(path)
    if definition.section(EXTENSION).get("encrypted"):
        sketch.copy(path, content)
    elif kind == "secrets":
        written = {name: as_written(definition, name) for name in definition}
        sketch.section(kind)[key] = Override({**written, "file": sketch.encrypt(path, content)})
    elif is_confidential(project, path, content):
        name = project.files.relative(path)
        raise RefusedError(
            f"the config {key} would put {name} into the folder unencrypted: make it a secret or a mount"
        )
    elif needs_secret(sketch, path, content):
        replace_config(sketch, key, definition, content)
    else:
        sketch.copy(path, content)


def _env_files(sketch: Sketch, service: str) -> Iterator[object]:
    """The entries of a service's `env_file`. A secret is read literally, so its quotes and variables are resolved."""
    project = sketch.project
    report = Report(as_compose=True)
    variables = variables_in(_text(project, project.dotenv)) | {PROJECT_NAME: sketch.name}
    known = _own_variables(project, service) | variables
    found: dict[str, str] = {}
    for source in project.env_files[service]:
        path = source["path"]
        name = project.files.relative(path)
        if source.get("format") == "raw":
            entries = list(parse_literal(_text(project, path), name, report))
            found |= {variable: value for variable, value, _ in entries if value is not None}
        else:
            entries = list(parse_dotenv(_text(project, path), name, known, found, report))
        if path == project.dotenv:
            yield {**source, "path": ENV_FILE}
        elif path in project.texts:
            secret = sketch.encrypt(path, _literal(entries, variables, sketch.published, name), env_file_of=service)
            yield {"path": secret, "format": "raw"}
        else:
            yield {**source, "path": escaped(sketch.place(path))}


def _own_variables(project: Project, service: str) -> dict[str, str]:
    """The variables that a service's `environment` sets itself."""
    group = "services" if service in project.services else "disabled"
    environment = project.document.section(group, service, "environment")
    return {name: value for name, value in environment.items() if value is not None and environment.at(name).path}


def _text(project: Project, path: str) -> str:
    return decode(project.texts.get(path, b"")).replace("\r\n", "\n")


def _literal(entries: Iterable[Entry], variables: Mapping[str, str], published: Published, file: str) -> bytes:
    """The entries without quotes. A bare name takes its value from `variables`. Raises InvalidError."""
    values = {name: variables.get(name) if value is None else value for name, value, _ in entries}
    marks = sample_marks({name: value for name, value in values.items() if value}, published)
    return (LiteralText("", file).changed(values) + marks).encode()
