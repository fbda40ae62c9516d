"""The command `config check`."""

import os
import time
from collections.abc import Callable, Mapping
from pathlib import Path
from tomllib import loads
from typing import TypeVar

from skep.cli.connection.client import Client
from skep.cli.connection.find_server import socket_path
from skep.cli.grammar.settings_flags import Flag, check_store, given_flags, settings_of
from skep.cli.inputs.spec_files import post_files, read_specs
from skep.cli.inputs.stack_files import StackFlags
from skep.cli.terminal.errors import CommandError, NoServerError, ServerRefusalError, texts_of
from skep.cli.terminal.output import Table, emit, moment, show
from skep.model.formats.timetable import first_due_times_s
from skep.model.user_text import decode
from skep.notify import apprise_process
from skep.settings import SETTINGS, Settings
from skep.specs.parse import SourceFile, parse

DEFAULT = "default"

Result = TypeVar("Result")


def check(names: tuple[str, ...], stack: str | None, form: str, **flags: Flag) -> None:
    """Validate the server's settings, and specs with -f.

    Changes nothing. If there are errors, prints them all and exits 1. Otherwise lists the settings that you set and
    their sources; -o wide adds the defaults. If a server is running, it also validates the specs with their plugins.

    \b
    Examples:
      skep config check
      skep config check -o wide --parallel 20
      skep config check -f groups/ -f web.json
    """
    faults: list[str] = []
    settings = _collect_errors(lambda: settings_of(flags), faults)
    if settings:
        _collect_errors(lambda: check_store(settings), faults)
        _collect_errors(lambda: apprise_process.check(settings.notify, str(settings.config)), faults)
    keys, asked = _checked_specs(names, stack, str(settings.socket) if settings else socket_path(None, None), faults)
    if faults or settings is None:
        heading = [f"{len(faults)} errors:"] if len(faults) > 1 else []
        raise CommandError("\n".join(heading + faults))
    rows = _origins(settings, flags)
    schedules = _next_runs_s(settings)
    found = {
        "settings": [{"name": name, "value": value, "from": origin} for name, value, origin in rows],
        "schedules": [{"name": name, "nextRunsSeconds": [*times_s]} for name, times_s in schedules.items()],
        "specs": keys,
        "asked": asked,
    }
    shown = rows if form == "wide" else [row for row in rows if row[2] != DEFAULT]
    emit(found, form, lambda: _lines(shown, schedules, keys, asked))


def _collect_errors(act: Callable[[], Result], faults: list[str]) -> Result | None:
    """Return the result of `act`. If it fails, add its errors to `faults` and return None."""
    try:
        return act()
    except Exception as error:
        if (texts := texts_of(error)) is None:
            raise
        faults += [line for text in texts for line in text.splitlines()]
        return None


def _checked_specs(names: tuple[str, ...], stack: str | None, socket: str, faults: list[str]) -> tuple[list[str], bool]:
    """Validate locally, then on the server if one runs. Return the keys and whether a server was asked."""
    if not names:
        return [], False
    files = _collect_errors(lambda: read_specs(names, StackFlags(stack)), faults)
    keys = _collect_errors(lambda: _parsed(files), faults) if files is not None else None
    if keys is None:
        return [], False
    try:
        return post_files(Client(socket), "/v1/check", {"files": files}), True
    except NoServerError:
        return keys, False
    except ServerRefusalError as error:
        lines = str(error).splitlines()
        faults += lines[1:] if error.faults > 1 else lines  # several faults come with a heading
    except CommandError as error:
        faults.append(str(error))
    return [], True


def _parsed(files: list[dict[str, str]]) -> list[str]:
    sources = [SourceFile(file["name"], file["text"]) for file in files]
    return [str(parsed.spec.key) for parsed in parse(sources, asked=True)]


def _origins(settings: Settings, flags: Mapping[str, Flag]) -> list[tuple[str, str, str]]:
    """Name, value and source of every setting."""
    flagged = given_flags(flags)
    filed = _in_file(str(settings.config))
    rows = []
    for row in SETTINGS:
        value = getattr(settings, row.name)
        in_file = bool(value) and "clusters" in filed if row.repeated else row.name in filed
        places = ((row.name in flagged, row.flag), (os.environ.get(row.env), row.env), (in_file, str(settings.config)))
        found = [place for is_given, place in places if is_given] or [DEFAULT]
        # Repeatable settings merge all sources. For other settings, the first source wins.
        rows.append((row.name, _shown(value), ", ".join(found) if row.repeated else found[0]))
    tables = [(f"notify.{receiver.name}", str(receiver)) for receiver in settings.notify]
    tables += [(f"repositories.{name}", str(repository)) for name, repository in settings.repositories.items()]
    tables += [(f"clusters.{name}.doctor", schedule) for name, schedule in settings.doctor.items()]
    if settings.source:
        tables.append(("source", settings.source.options.url))
    return rows + [(name, value, str(settings.config)) for name, value in tables]


def _next_runs_s(settings: Settings) -> dict[str, tuple[float, ...]]:
    """The next due times of each schedule, by its setting."""
    schedules = {f"repositories.{name}.check": repository.check for name, repository in settings.repositories.items()}
    schedules |= {f"clusters.{name}.doctor": schedule for name, schedule in settings.doctor.items()}
    return {name: first_due_times_s(schedule, "", time.time()) for name, schedule in schedules.items() if schedule}


def _in_file(config: str) -> frozenset[str]:
    """The top-level keys of the settings file. Empty if it does not exist."""
    file = Path(config)
    return frozenset(loads(decode(file.read_bytes()))) if file.exists() else frozenset()


def _shown(value: object) -> str:
    return " ".join(map(str, value)) if isinstance(value, tuple) else str(value)


def _lines(
    rows: list[tuple[str, str, str]], schedules: Mapping[str, tuple[float, ...]], keys: list[str], asked: bool
) -> list[str]:
    lines = show(Table(("SETTING", "VALUE", "FROM"), tuple(rows)), "The settings are valid: all are defaults.")
    runs = [f"{name}: next run {', then '.join(map(moment, times_s))}" for name, times_s in schedules.items()]
    if runs:
        lines += ["", *runs]
    if not keys:
        return lines
    by = "" if asked else " (no server is running, so plugins did not check them)"
    return [*lines, "", f"The specs are valid{by}: {', '.join(keys)}."]
