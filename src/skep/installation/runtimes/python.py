"""Plans the image of a Python project with pip or uv."""

import re
import shlex
from collections.abc import Collection, Iterator

from skep.installation.runtimes.code import Code, Table
from skep.installation.runtimes.commands import (
    check_commands,
    command_notes,
    signalled_program,
    simple_commands,
    start_words,
)
from skep.installation.runtimes.django import Django, find_django
from skep.installation.runtimes.ignore_file import ignore_file_text, ignore_notes
from skep.installation.runtimes.node import plan_assets
from skep.installation.runtimes.runtime import COPY, GUIDE, USER, Runtime, dockerfile_text, unsupported
from skep.installation.runtimes.versions import Versions, version_files
from skep.model.swarm.stop_signals import DRAIN_GUNICORN

_PYPROJECT = "pyproject.toml"
_REQUIREMENTS = "requirements.txt"
_UV_LOCK = "uv.lock"
_OTHER_TOOLS = {"poetry.lock": "Poetry", "Pipfile": "Pipenv", "pdm.lock": "PDM"}
_EXPORTS = {
    "Poetry": f"poetry self add poetry-plugin-export && poetry export -o {_REQUIREMENTS}",
    "Pipenv": f"pipenv requirements > {_REQUIREMENTS}",
    "PDM": f"pdm export --prod -o {_REQUIREMENTS}",
}
MANIFESTS = (_UV_LOCK, _REQUIREMENTS, _PYPROJECT, *_OTHER_TOOLS)

_PYTHON = Versions("Python", (3, 13), tuple((3, minor) for minor in range(7, 25)))
_PREFIX = re.compile(r"^c?python[-@]?")
_NAMES_FILES = re.compile(r"(?m)^[ \t]*(?:-(?!-hash)|\.|[^#\s]*/)|file:")
"""A line of requirements.txt that may need other files of the project."""
_PIPFILE_VERSION = re.compile(r"""(?m)^[ \t]*python_(?:full_)?version[ \t]*=[ \t]*["'](3\.[0-9.]+)["']""")
_UV_RANGE = re.compile(r"[0-9<>=!~,.* ]{1,60}")

_DRAIN_SCRIPT = """\
#!/bin/bash
stop() { while grep -qsE " 0A [0-9A-F]+:0*[1-9A-F]" /proc/net/tcp*; do sleep 0.1; done; kill $!; }
trap stop TERM; "$@" &
while kill -0 $! 2>/dev/null; do wait $!; done; wait $!
"""
"""The pattern finds a listening socket (state 0A) with connections in its queue. Each signal ends a `wait` early."""


def plan_python(code: Code, web_command: str, sample_names: Collection[str]) -> Runtime:
    """The image of a project with one of the MANIFESTS. Raises RefusedError."""
    pyproject = code.manifest(_PYPROJECT)
    installer = _installer(code, pyproject)
    django = find_django(code)
    advice = f"name the server's command in a Procfile, such as `web: {_example_command(django)}`"
    if not web_command:
        raise unsupported("it names no start command", f"Add the server to its dependencies, and {advice}")
    command = start_words(web_command)
    check_commands(simple_commands(web_command), advice)
    version = _PYTHON.choose(_version_wishes(code, pyproject))
    assets = plan_assets(code, sample_names)
    drains = signalled_program(web_command) == "gunicorn"
    steps = (
        assets.stage,
        f"FROM python:{version}",
        *assets.tools,
        f"RUN pip install --no-cache-dir {_uv_requirement(pyproject)}" if installer == "uv" else "",
        _drain_step() if drains else "",
        "RUN useradd --uid 1000 --create-home app && install -d -o app -g app /app",
        f"USER {USER}",
        "WORKDIR /app",
        "ENV PYTHONUNBUFFERED=1 VIRTUAL_ENV=/app/.venv PATH=/app/.venv/bin:$PATH",
        "# Gunicorn and Uvicorn then learn from the proxy that a request came by HTTPS.",
        "ENV FORWARDED_ALLOW_IPS=*",
        *(_uv_steps(code, pyproject, version) if installer == "uv" else _pip_steps(code)),
        *assets.build,
        *(django.steps(sample_names) if django else ()),
    )
    notes = (*_notes(code, installer), *(django.notes() if django else ()), *command_notes([web_command]))
    other_release = "alembic upgrade head" if code.has("alembic.ini") else ""
    return Runtime(
        summary=f"Python {version} with {installer}" + (", for Django" if django else ""),
        dockerfile=dockerfile_text(steps, (DRAIN_GUNICORN, *command) if drains else command),
        dockerignore=ignore_file_text(code),
        command=command,
        arguments=assets.arguments,
        release_check=django.release_check() if django else "",
        offered_release=django.migration() if django else other_release,
        notes=(*notes, *assets.notes, *ignore_notes(code)),
    )


def _drain_step() -> str:
    path = f"/usr/local/bin/{DRAIN_GUNICORN}"
    lines = ("RUN printf '%s\\n'", *map(shlex.quote, _DRAIN_SCRIPT.splitlines()), f">{path} && chmod +x {path}")
    comment = "# Gunicorn drops its queue of requests at SIGTERM, so it gets that signal once the queue is empty.\n"
    return comment + " \\\n  ".join(lines)


def _installer(code: Code, pyproject: Table) -> str:
    """The name of the tool that installs the dependencies. Raises RefusedError."""
    tools = pyproject.table("tool")
    if tools.table("uv").table("workspace").items("members"):
        way_on = f"If the application builds alone, add its subfolder. Otherwise, write a Dockerfile: see {GUIDE}"
        raise unsupported(f"{_PYPROJECT} declares a workspace, for which skep writes none", way_on)
    if found := code.first(_UV_LOCK, _REQUIREMENTS):
        return "uv" if found == _UV_LOCK else "pip"
    if other := _OTHER_TOOLS.get(code.first(*_OTHER_TOOLS), "Poetry" if "poetry" in tools else ""):
        way_on = f"Export its dependencies with `{_EXPORTS[other]}`, or write a Dockerfile: see {GUIDE}"
        raise unsupported(f"it uses {other}, for which skep writes none", way_on)
    if "project" not in pyproject:
        way_on = f"Export its dependencies to {_REQUIREMENTS}, or write a Dockerfile: see {GUIDE}"
        raise unsupported(f"neither {_REQUIREMENTS} nor {_PYPROJECT} lists its dependencies", way_on)
    return "uv"


def _example_command(django: Django | None) -> str:
    return django.start_command() if django else "uvicorn main:app --host 0.0.0.0 --port $PORT"


def _version_wishes(code: Code, pyproject: Table) -> Iterator[tuple[str, str]]:
    for file, wish in version_files(code, (".python-version", "runtime.txt"), ("python",)):
        yield file, _PREFIX.sub("", wish)
    project = pyproject.table("project")
    yield project.place("requires-python"), project.text("requires-python")
    poetry = pyproject.table("tool").table("poetry").table("dependencies")
    yield poetry.place("python"), poetry.text("python")
    yield from (("Pipfile", wish) for wish in _PIPFILE_VERSION.findall(code.text("Pipfile")))


def _pip_steps(code: Code) -> list[str]:
    """If the requirements need no other file, they come first, and a release of the code keeps their layer."""
    install = f"RUN python -m venv .venv && pip install --no-cache-dir -r {_REQUIREMENTS}"
    if _NAMES_FILES.search(code.text(_REQUIREMENTS)):
        return [f"{COPY} . .", install]
    return [f"{COPY} {_REQUIREMENTS} ./", install, f"{COPY} . ."]


def _uv_requirement(pyproject: Table) -> str:
    required = pyproject.table("tool").table("uv").text("required-version").strip()
    if not _UV_RANGE.fullmatch(required):
        return "uv"
    return f"'uv{'==' if required[0].isdigit() else ''}{required}'"


def _uv_steps(code: Code, pyproject: Table, version: str) -> list[str]:
    """As `_pip_steps`. UV_PYTHON overrides the exact release in `.python-version`, which the image may not have."""
    settings = f"ENV UV_PYTHON={version} UV_PYTHON_DOWNLOADS=never UV_COMPILE_BYTECODE=1"
    sync = "RUN uv sync --no-default-groups"
    last = ("# `uv run` must not install anything at the start.", "ENV UV_NO_SYNC=1")
    if not code.has(_UV_LOCK):
        return [settings, f"{COPY} . .", sync, *last]
    early = [f"{COPY} {_PYPROJECT} {_UV_LOCK} ./", f"{sync} --frozen --no-install-project"]
    needs_source = "sources" in pyproject.table("tool").table("uv")
    return [settings, *(() if needs_source else early), f"{COPY} . .", f"{sync} --locked", *last]


def _notes(code: Code, installer: str) -> Iterator[str]:
    if installer == "uv" and not code.has(_UV_LOCK):
        yield f"the project has no {_UV_LOCK}, so each build may install other versions. Run `uv lock`, and commit it"
    if installer == "pip" and (other := code.first(*_OTHER_TOOLS)):
        yield f"the image installs {_REQUIREMENTS}, and does not read {other}. After each change of that, export again"
