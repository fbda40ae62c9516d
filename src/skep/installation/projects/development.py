"""Keeps the settings for developers offline: debug modes, debuggers and fixed keys. It also names development servers.

A variable gets its value for production. skep cannot change code, so a setting there needs the user's word.
"""

import posixpath
import re
from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass

from skep.installation.projects.containers import Container, find_containers
from skep.installation.projects.images import context_of, is_live, settings_code, text_of
from skep.installation.projects.project import Project
from skep.installation.projects.questions import CLOSED, KEEP, OPEN, Answers, Flag
from skep.model.errors import RefusedError
from skep.specs.compose.sample_values import is_local_address

_SWITCH = re.compile(r"(?:(?:APP|DJANGO|FLASK|WORDPRESS|WP)_)?DEBUG")
_OFF = {"true": "false", "1": "0", "yes": "no", "on": "off"}
_PRODUCTION = {
    **dict.fromkeys(("APP_ENV", "NODE_ENV", "RAILS_ENV", "RACK_ENV", "FLASK_ENV"), "production"),
    "MIX_ENV": "prod",
    "ASPNETCORE_ENVIRONMENT": "Production",
}
_SERVER = re.compile(
    r"\b(?:runserver(?:_plus)?|flask run|artisan serve|php -S|ng serve|nodemon|webpack(?:-dev-server| serve)"
    r"|(?:npm|pnpm|yarn|bun)(?: run)? (?:start:)?dev|(?:next|nuxt|nuxi|astro|vite|fastapi) dev)(?![\w-])|--reload\b"
)
_WERKZEUG = re.compile(r"\bflask\b[^;&|]* (--debug(?:ger)?)(?![\w-])|\b(runserver_plus)\b")
_WERKZEUG_CALL = re.compile(r"^[^#\n]*\b(?:run|run_simple)\([^)]*\b((?:debug|use_debugger) *= *True)", re.MULTILINE)
_SCRIPT = re.compile(r"\bpython[\d.]*(?: -[a-zA-Z])* (\S+\.py)\b")
_RAILS = re.compile(r"\b(?:rails s(?:erver)?|puma|bin/dev)\b")
_RAILS_MODE = re.compile(r"(?: -e ?| --environment[ =]|\bRAILS_ENV=)(\w+)")
_WEB_CONSOLE = re.compile(r"""^\s*gem ["'](web-console|better_errors)["']""", re.MULTILINE)
_DEBUG_PORT = re.compile(
    r"(?:--inspect(?:-brk|-wait)?=|\b(?:debugpy|dlv)\b.* --listen[ =]|jdwp\S*address=)(?:\S*:)?(\d+)"
)
_NODE_DEBUG_PORT = 9229
_ASSIGNMENT = re.compile(r"^(?P<name>SECRET_KEY|DEBUG) *= *(?P<value>.*)", re.MULTILINE)
_FIXED_VALUES = {"SECRET_KEY": re.compile(r"""(["'])[^"']++\1\s*(?:#.*)?"""), "DEBUG": re.compile(r"True\s*(?:#.*)?")}
_FIXED_TEXTS = {
    "SECRET_KEY": "everybody with {} can forge logins, because it has a fixed SECRET_KEY. "
    'Write `SECRET_KEY = os.environ.get("SECRET_KEY", "dev")` there, and a first `add` generates a key',
    "DEBUG": "visitors would see source and settings on error pages, because {} has `DEBUG = True`. "
    'Write `DEBUG = os.environ.get("DEBUG") == "1"` there',
}


@dataclass(frozen=True, slots=True)
class FixedSetting:
    """An unsafe setting that no variable can change. `text` has its risk and its remedy."""

    name: str
    text: str


def production_values(variables: Mapping[str, str]) -> dict[str, str]:
    """The values that turn off the debug modes among a service's variables."""
    values = {}
    for name, value in variables.items():
        if _SWITCH.fullmatch(name) and (off := _OFF.get(value.lower())):
            off = "0" if "WORDPRESS" in name else off  # its image takes `false` for true
            values[name] = off.capitalize() if value.istitle() else off
        elif name in _PRODUCTION and value.lower() in ("dev", "development", "local"):
            values[name] = "prod" if (name, value) == ("APP_ENV", "dev") else _PRODUCTION[name]  # as in Symfony
    return values


def is_for_developers(name: str, value: str) -> bool:
    """Whether a variable has a debug mode, a part of a local address, or only a comment."""
    is_local = is_local_address(name, value) or (name.endswith("_SCHEME") and value == "http")
    return bool(production_values({name: value})) or is_local or value.startswith("# ")


def fixed_settings(project: Project) -> Iterator[FixedSetting]:
    """The fixed keys and debug modes in code and commands. One that another file of settings replaces is none."""
    code = {name: text for service in project.builds for name, text in settings_code(project, service).items()}
    last_values = {file: dict(_ASSIGNMENT.findall(text)) for file, text in code.items() if is_live(file)}
    for name, fixed in _FIXED_VALUES.items():
        values = {file: found[name] for file, found in last_values.items() if name in found}
        if values and all(map(fixed.fullmatch, values.values())):
            yield FixedSetting(name, _FIXED_TEXTS[name].format(", ".join(sorted(values))))
    for name, container in find_containers(project, Answers()).items():
        for remedy in _debugger_remedies(project, container):
            yield FixedSetting("DEBUG", f"visitors would reach a debugger that runs their code in {name}. {remedy}")


def _debugger_remedies(project: Project, container: Container) -> Iterator[str]:
    """How to turn off each debugger that a service's server shows on its error pages."""
    command = container.command_line
    if option := _WERKZEUG.search(command):
        yield f"Take `{option[1] or option[2]}` from its command, or run a server such as gunicorn"
    if not container.builder:
        return
    context = context_of(project, container.builder)
    if script := _SCRIPT.search(command):
        files = (
            file for file in project.files.search(context) if posixpath.basename(file) == posixpath.basename(script[1])
        )
        for file in files:
            if call := _WERKZEUG_CALL.search(text_of(project, file)):
                yield f"Take `{call[1]}` from {project.files.relative(file)}, or run a server such as gunicorn"
    if _RAILS.search(command) and (gem := _WEB_CONSOLE.search(text_of(project, f"{context}/Gemfile"))):
        modes = _RAILS_MODE.findall(command)
        if "development" in modes:
            yield f"It has {gem[1]}. Write `production` for `development` in its command"
        elif not (modes or container.variables.get("RAILS_ENV") or container.variables.get("RACK_ENV")):
            yield f"It has {gem[1]}. Give it `RAILS_ENV: production` in the project's Compose file or Dockerfile"


def open_debuggers(project: Project, answers: Answers) -> Iterator[FixedSetting]:
    """The ports of debuggers that settled answers open, or to which they lead a domain."""
    for name, container in find_containers(project, answers).items():
        options = " ".join([container.command_line, *container.variables.values()])
        for port in sorted({_NODE_DEBUG_PORT, *map(int, _DEBUG_PORT.findall(options))}):
            if answers.of(Flag.PUBLISH).get(f"{name}:{port}") == OPEN or answers.routes.get(name) == port:
                remedy = f"Pass {Flag.PUBLISH} {name}:{port}={CLOSED}, and reach it with `skep forward`"
                if answers.routes.get(name) == port:
                    remedy = f"Pass the application's port with {Flag.PORT}"
                yield FixedSetting("DEBUG", f"everybody could run code at {name}:{port}, a debugger's port. {remedy}")


def refuse_unsafe(settings: Iterable[FixedSetting], answers: Answers) -> None:
    """Raise RefusedError for the fixed settings of a new stack that the user has not kept by name."""
    if unsafe := [one for one in settings if answers.of(Flag.SAMPLES).get(one.name) != KEEP]:
        flags = " ".join(dict.fromkeys(f"{Flag.SAMPLES} {one.name}={KEEP}" for one in unsafe))
        advice = f"Nothing was written. To take the project online as it is, pass {flags}"
        raise RefusedError("\n".join([*(one.text for one in unsafe), advice]))


def development_warnings(project: Project, answers: Answers) -> Iterator[str]:
    """The warnings about the development servers of a new stack."""
    for name, container in find_containers(project, answers).items():
        if server := _SERVER.search(container.command_line):
            yield (
                f"{name} runs a development server (`{server[0]}`), which may show its source to visitors. "
                "Give it a `command` for production in compose.yaml"
            )
