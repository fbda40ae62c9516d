"""Commands that take the server's settings: `serve`, `config check`, `systemd-unit` and `down`."""

from __future__ import annotations

import os
import signal
import sys
from collections.abc import Callable, Mapping
from pathlib import Path
from tomllib import loads
from typing import Any

import click

from skep.cli.apply import post_files, read_specs
from skep.cli.client import Client, socket_path
from skep.cli.output import Failure, NoServer, Refusal, ServerErrors, Table, emit, say, show, texts_of
from skep.model.user_text import decode
from skep.system.discovery import SYSTEM_STATE_DIR

# --- serve

Flag = str | tuple[str, ...] | None
"""The value of a settings flag. None or empty if it was not passed."""


def flags() -> list[click.Parameter]:
    """One Click option for each setting."""
    from skep.settings import SETTINGS  # noqa: PLC0415 - slow to import

    return [
        click.Option([row.flag, row.name], help=_help(row), metavar=_metavar(row), multiple=row.repeated)
        for row in SETTINGS
    ]


def _metavar(setting: Any) -> str:
    if setting.choices:
        return f"[{'|'.join(setting.choices)}]"
    return {int: "N", float: "SECONDS"}.get(setting.type) or str(setting.unit.upper())


def _help(setting: Any) -> str:
    unit = " s" if setting.unit == "s" else ""
    often = " May be repeated." if setting.repeated else ""
    return f"{setting.reason}{often} [env: {setting.env}; default: {setting.shown_default}{unit}]"


def serve(**flags: Flag) -> None:
    """Run the skep server.

    The server keeps groups and workloads in line with their specs, and serves the API that the other commands use. Only
    one server can use a state directory at a time.

    \b
    Examples:
      skep serve
      skep serve --state-dir /srv/skep
    """
    signal.signal(signal.SIGHUP, signal.SIG_IGN)  # until the server handles it
    from skep.server.daemon import serve as run  # noqa: PLC0415 - the whole server

    with ServerErrors():
        run(settings_of(flags))


def settings_of(flags: Mapping[str, Flag]) -> Any:
    """Load the Settings from the flags, the environment and the file."""
    from skep.settings import load  # noqa: PLC0415

    return load(given(flags), os.environ)


def given(flags: Mapping[str, Flag]) -> dict[str, Any]:
    """The flags that were passed."""
    return {name: value for name, value in flags.items() if value is not None and value != ()}


# --- config check

DEFAULT = "default"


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
    if settings and settings.store.kind != "sqlite":
        _collect_errors(lambda: _check_store(settings), faults)
    keys, asked = _checked_specs(names, stack, str(settings.socket) if settings else socket_path(None, None), faults)
    if faults:
        raise Failure("\n".join(([f"{len(faults)} errors:"] if len(faults) > 1 else []) + faults))
    rows = _origins(settings, flags)
    found = {
        "settings": [{"name": name, "value": value, "from": origin} for name, value, origin in rows],
        "specs": keys,
        "asked": asked,
    }
    emit(
        found, form, lambda: _lines(rows if form == "wide" else [row for row in rows if row[2] != DEFAULT], keys, asked)
    )


def _check_store(settings: Any) -> None:
    from skep.server.stores import check_shared  # noqa: PLC0415 - slow to import

    check_shared(settings)


def _collect_errors(act: Callable[[], Any], faults: list[str]) -> Any:
    """Return the result of `act`. If it fails, add its errors to `faults` and return None."""
    try:
        return act()
    except Exception as error:
        texts = [str(error)] if isinstance(error, Failure) else texts_of(error)
        if texts is None:
            raise
        faults += [line for text in texts for line in text.splitlines()]
        return None


def _checked_specs(names: tuple[str, ...], stack: str | None, socket: str, faults: list[str]) -> tuple[list[str], bool]:
    """Validate locally, then on the server if one runs. Return the keys and whether a server was asked."""
    if not names:
        return [], False
    files = _collect_errors(lambda: read_specs(names, {"stack": stack}), faults)
    keys = _collect_errors(lambda: _parsed(files), faults) if files is not None else None
    if keys is None:
        return [], False
    try:
        return post_files(Client(socket), "/v1/check", {"files": files}), True
    except NoServer:
        return keys, False
    except Refusal as error:
        faults += str(error).splitlines()[1 if error.faults > 1 else 0 :]
    except Failure as error:
        faults.append(str(error))
    return [], True


def _parsed(files: list[dict[str, str]]) -> list[str]:
    from skep.specs.parse import SourceFile, parse  # noqa: PLC0415 - half a second of imports

    sources = [SourceFile(file["name"], file["text"]) for file in files]
    return [str(one.spec.key) for one in parse(sources, asked=True)]


def _origins(settings: Any, flags: Mapping[str, Flag]) -> list[tuple[str, str, str]]:
    """Name, value and source of every setting."""
    from skep.settings import SETTINGS  # noqa: PLC0415

    flagged, filed = given(flags), _in_file(str(settings.config))
    rows = []
    for row in SETTINGS:
        value = getattr(settings, row.name)
        in_file = bool(value) and "clusters" in filed if row.repeated else row.name in filed
        places = ((row.name in flagged, row.flag), (os.environ.get(row.env), row.env), (in_file, str(settings.config)))
        found = [place for is_given, place in places if is_given] or [DEFAULT]
        # Repeatable settings merge all sources. For other settings, the first source wins.
        rows.append((row.name, _shown(value), ", ".join(found) if row.repeated else found[0]))
    return rows


def _in_file(config: str) -> frozenset[str]:
    file = Path(config)
    return frozenset(loads(decode(file.read_bytes()))) if file.exists() else frozenset()


def _shown(value: object) -> str:
    return " ".join(map(str, value)) if isinstance(value, tuple) else str(value)


def _lines(rows: list[tuple[str, str, str]], keys: list[str], asked: bool) -> list[str]:
    lines = show(Table(("SETTING", "VALUE", "FROM"), tuple(rows)), "The settings are valid: all are defaults.")
    if not keys:
        return lines
    by = "" if asked else " (no server is running, so plugins did not check them)"
    return [*lines, "", f"The specs are valid{by}: {', '.join(keys)}."]


# --- systemd-unit

UNIT = """\
# Written by `skep systemd-unit`.
{install}
[Unit]
Description=skep keeps Docker Swarms and containers as they are described
Wants=network-online.target
After=network-online.target docker.service
# Never stop restarting: the engine or the network may come up late.
StartLimitIntervalSec=0

[Service]
Type=notify
ExecStart={command}
ExecReload=/bin/sh -c 'kill -HUP $MAINPID'
Restart=always
RestartSec=5
UMask=0077
# Stop the server first: it may need its ssh connections to finish.
KillMode=mixed
TimeoutStopSec=20

[Install]
WantedBy={target}
"""

INSTALL_FOR_SYSTEM = """\
# Save this file as /etc/systemd/system/skep.service, then run:
#   systemctl daemon-reload && systemctl enable --now skep"""

INSTALL_FOR_USER = """\
# Save this file as ~/.config/systemd/user/skep.service, then run:
#   systemctl --user daemon-reload && systemctl --user enable --now skep
# A user's unit runs only while the user is logged in. To start it at boot and keep it running, also run:
#   loginctl enable-linger"""

ENGINE_VARIABLES = ("DOCKER_HOST", "DOCKER_CONTEXT")
"""Docker's variables that select an engine. --engine overrides both."""

FLAGLESS_VARIABLES = ("DOCKER_CONFIG", "DOCKER_TLS_VERIFY", "DOCKER_TLS", "DOCKER_CERT_PATH", "INFRAKIT_PLUGINS_DIR")
"""Docker and InfraKit variables that `serve` reads but has no flags for."""


def systemd_unit(**flags: Flag) -> None:
    """Print a systemd unit that runs `skep serve` at boot.

    The flags that you pass are validated and written into the unit. Environment variables are not copied: the command
    prints a warning for each one that affects the server.

    \b
    Examples:
      skep systemd-unit > /etc/systemd/system/skep.service
      systemctl daemon-reload && systemctl enable --now skep
      skep systemd-unit --cluster edge=ssh://root@edge-1,ssh://root@edge-2
    """
    from skep.settings import SETTINGS  # noqa: PLC0415 - slow to import

    with ServerErrors():
        settings = settings_of(flags)
        if settings.store.kind != "sqlite":
            _check_store(settings)
    words = [str(Path(sys.argv[0]).absolute()), "serve"]
    values = given(flags)
    for setting in SETTINGS:
        value = values.get(setting.name, ())
        for one in value if isinstance(value, tuple) else (value,):
            is_resolved = setting.name in ("store", "store_tls")
            words += [
                setting.flag,
                str(getattr(settings, setting.name)) if is_resolved else _absolute(one, setting.unit),
            ]
    own = {row.env: row.flag for row in SETTINGS if row.name not in values}
    instead = own | ({} if settings.engine else dict.fromkeys(ENGINE_VARIABLES, "--engine"))
    instead |= {name: f"the line Environment={name}=…" for name in FLAGLESS_VARIABLES}
    instead["DOCKER_AUTH_CONFIG"] = "it to an EnvironmentFile that other users cannot read"
    for name, remedy in instead.items():
        if os.environ.get(name):
            sys.stderr.write(f"skep: {name} is set here but is not copied to the unit; add {remedy}\n")
    is_for_user = os.geteuid() != 0 and settings.state_dir != Path(SYSTEM_STATE_DIR)
    if is_for_user:
        sys.stderr.write("skep: this is a user's unit; to start it at boot, also run `loginctl enable-linger`\n")
    install, target = (INSTALL_FOR_USER, "default.target") if is_for_user else (INSTALL_FOR_SYSTEM, "multi-user.target")
    say(*UNIT.format(install=install, command=" ".join(map(quoted, words)), target=target).splitlines())


def _absolute(word: str, unit: str) -> str:
    """Make paths absolute: systemd uses another working directory and does not expand `~`."""
    before, _, path = ("", "", word) if unit == "path" else word.partition("=")
    if not path or unit not in {"path", "NAME=DIRECTORY"}:
        return word
    whole = Path(os.path.expanduser(path)).absolute()  # noqa: PTH111 - accepts unknown users
    return f"{before}={whole}" if before else str(whole)


def quoted(word: str) -> str:
    """A word of a systemd command line (systemd.service(5)): specifiers and variables doubled, quoted where needed."""
    plain = word.replace("\\", "\\\\").replace('"', '\\"').replace("%", "%%").replace("$", "$$")
    return f'"{plain}"' if plain != word or not word or any(one.isspace() or one == "'" for one in word) else plain


# --- down


def down(form: str, **flags: Flag) -> None:
    """Remove everything that this controller created.

    Removes its machines, networks, volumes, containers and services from this host's engine and from the clusters in
    the settings, and deletes all specs. Objects are found by their labels. Your own hosts are only freed. Stop all
    servers first. If any engine is unreachable, nothing is removed.

    \b
    Example:
      skep down
    """
    from skep.server.daemon import tear_down  # noqa: PLC0415 - slow to import

    with ServerErrors():
        removed = tear_down(settings_of(flags))
    table = Table(("REMOVED",), tuple((one,) for one in removed))
    emit(list(removed), form, lambda: show(table, "There was nothing to remove."))
