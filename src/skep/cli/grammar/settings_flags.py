"""The server's settings as flags, for the commands that work without a running server."""

import os
from collections.abc import Mapping
from typing import Any

import click

from skep.settings import SETTINGS, Setting, Settings, load

Flag = str | tuple[str, ...] | None
"""The value of a settings flag. None or empty if it was not passed."""

LOCATE_STATE = ("config", "state_dir", "store")
"""The settings that say where the state is."""


def flags(*, shows_all: bool) -> list[click.Parameter]:
    """One Click option for each setting. Without `shows_all`, the help has only those that locate the state."""
    return [
        click.Option(
            [row.flag, row.name],
            help=_help(row),
            metavar=_metavar(row),
            multiple=row.repeated,
            hidden=not (shows_all or row.name in LOCATE_STATE),
        )
        for row in SETTINGS
    ]


def _metavar(setting: Setting) -> str:
    if setting.choices:
        return f"[{'|'.join(setting.choices)}]"
    return {int: "N", float: "SECONDS"}.get(setting.type) or str(setting.unit.upper())


def _help(setting: Setting) -> str:
    unit = " s" if setting.unit == "s" else ""
    often = " May be repeated." if setting.repeated else ""
    return f"{setting.reason}{often} [env: {setting.env}; default: {setting.shown_default}{unit}]"


def settings_of(flags: Mapping[str, Flag]) -> Settings:
    """Load the Settings from the flags, the environment and the file."""
    return load(given_flags(flags), os.environ)


def given_flags(flags: Mapping[str, Flag]) -> dict[str, Any]:
    """The flags that were passed."""
    return {name: value for name, value in flags.items() if value is not None and value != ()}


def check_store(settings: Settings) -> None:
    """Validate the settings that a shared store needs."""
    if settings.store.kind != "sqlite":
        from skep.server.stores import check_shared  # noqa: PLC0415 - the whole server

        check_shared(settings)
