"""Warns of the settings for developers that a project would take online: debug modes, servers and fixed keys."""

import re
from collections.abc import Iterator

from skep.installation.projects.containers import find_containers
from skep.installation.projects.images import settings_code
from skep.installation.projects.project import Project
from skep.installation.projects.questions import Answers
from skep.specs.compose.password_kinds import is_well_known

_DEBUG = re.compile(
    r"(?:(?:APP|DJANGO|FLASK|WORDPRESS|WP)_)?DEBUG=(?i:true|1|yes|on)"
    r"|(?:APP|NODE|RAILS|RACK|FLASK|MIX)_ENV=(?i:dev|development|local)|ASPNETCORE_ENVIRONMENT=Development"
)
_SERVER = re.compile(
    r"\b(?:runserver(?:_plus)?|flask run|artisan serve|php -S|ng serve|nodemon|webpack(?:-dev-server| serve)"
    r"|(?:npm|pnpm|yarn|bun)(?: run)? (?:start:)?dev|(?:next|nuxt|nuxi|astro|vite|fastapi) dev)(?![\w-])|--reload\b"
)
_FIXED_KEY = re.compile(r"""^SECRET_KEY = ["']([^"'\n]++)["']""", re.MULTILINE)
_NOT_LIVE = re.compile(r"(?<![a-z])(?:tests?|dev|local|examples?)(?![a-z])")


def development_warnings(project: Project, answers: Answers) -> Iterator[str]:
    """The warnings about the services of a new stack. Those with the same settings share one."""
    modes: dict[str, list[str]] = {}
    code = {name: text for service in project.builds for name, text in settings_code(project, service).items()}
    for file, text in code.items():
        if any(map(is_well_known, _FIXED_KEY.findall(text))) and not _NOT_LIVE.search(file):
            yield (
                f"strangers can forge logins, because {file} has a placeholder as its SECRET_KEY. "
                "Let the code read that key from a variable, and set it with `skep env set`"
            )
    for name, container in find_containers(project, answers).items():
        settings = (f"{variable}={value}" for variable, value in container.variables.items())
        if found := ", ".join(sorted(filter(_DEBUG.fullmatch, settings))):
            modes.setdefault(found, []).append(name)
        if server := _SERVER.search(container.command_line):
            yield (
                f"{name} runs a development server (`{server[0]}`), which may show its source to visitors. "
                "Give it a `command` for production in compose.yaml"
            )
    for found, names in modes.items():
        yield (
            f"visitors may see source and passwords on error pages, because of {found} in {', '.join(names)}. "
            "Set the value for production under `environment` in compose.yaml"
        )
