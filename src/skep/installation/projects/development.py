"""Keeps the settings for developers offline: debug modes and fixed keys. It also names development servers.

A variable gets its value for production. skep cannot change code, so a setting there needs the user's word.
"""

import re
from collections.abc import Iterator, Mapping
from dataclasses import dataclass

from skep.installation.projects.containers import find_containers
from skep.installation.projects.images import settings_code
from skep.installation.projects.project import Project
from skep.installation.projects.questions import KEEP, Answers, Flag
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
_DEBUGGER = re.compile(r"\bflask\b[^;&|]* --debug(?![\w-])")
_ASSIGNMENT = re.compile(r"^(?P<name>SECRET_KEY|DEBUG) *= *(?P<value>.*)", re.MULTILINE)
_FIXED_VALUES = {"SECRET_KEY": re.compile(r"""(["'])[^"']++\1\s*(?:#.*)?"""), "DEBUG": re.compile(r"True\s*(?:#.*)?")}
_NOT_LIVE = re.compile(r"(?<![a-z])(?:tests?|testing|dev|development|local|examples?|docs?)(?![a-z])")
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
    last_values = {file: dict(_ASSIGNMENT.findall(text)) for file, text in code.items() if not _NOT_LIVE.search(file)}
    for name, fixed in _FIXED_VALUES.items():
        values = {file: found[name] for file, found in last_values.items() if name in found}
        if values and all(map(fixed.fullmatch, values.values())):
            yield FixedSetting(name, _FIXED_TEXTS[name].format(", ".join(sorted(values))))
    for name, container in find_containers(project, Answers()).items():
        if _DEBUGGER.search(container.command_line):
            yield FixedSetting(
                "DEBUG", f"visitors would reach Flask's debugger. Take `--debug` from the command of {name}"
            )


def refuse_fixed_settings(project: Project, answers: Answers) -> None:
    """Raise RefusedError for the fixed settings of a new stack that the user has not kept by name."""
    if unsafe := [one for one in fixed_settings(project) if answers.of(Flag.SAMPLES).get(one.name) != KEEP]:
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
