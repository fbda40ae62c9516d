"""The old and the new defaults of stacks, with every difference between them.

An upgrade must restart nothing, so an installation opts into new defaults in its marker. The reader of stack files
takes them from there, and records them in `StackContents` for the server. Code asks for a field, never for the name.

No difference may change the Engine API requests of a file without `x-skep`: a take-over must restart nothing.
"""

from collections.abc import Mapping
from dataclasses import dataclass
from typing import Any, Literal

from skep.model.backup_policy import AUTO, WITHOUT_STOP, BeforeRelease, While
from skep.model.errors import Fault, InvalidError, did_you_mean

DefaultsName = Literal["", "0.6"]
"""The release that has introduced the defaults. The old ones have no name, so they are never written."""

SWITCH_COMMAND = "skep install --new-defaults"


@dataclass(frozen=True, slots=True)
class Defaults:
    """The behaviour of a stack where its files say nothing.

    backup_while: the `while` of every form of `backup`.
    short_form_before_release: the `before_release` of a stack's `backup: NAME`.
    counts_image_checks: the `HEALTHCHECK` of a built image counts like a `healthcheck` in the file.
    keeps_connections_alive: services with `database` or under `x-skep.compose` get the sysctl `KEEPALIVE`.

    These apply only under `x-skep.compose`:

    closes_needless_ports: the ports of databases, and those that a domain replaces, are left out.
    adapts_containers: services get time to start and suitable host names, and lose the mount of /etc/timezone.
    mounts_settings_folders: a small `./folder` with files becomes configs, and is no error.
    builds_named_images: `build` can have an effect beside `image`.
    sends_security_options: `security_opt` reaches a Swarm.
    """

    name: DefaultsName
    backup_while: While
    short_form_before_release: BeforeRelease
    counts_image_checks: bool
    keeps_connections_alive: bool
    closes_needless_ports: bool
    adapts_containers: bool
    mounts_settings_folders: bool
    builds_named_images: bool
    sends_security_options: bool


OLD_DEFAULTS = Defaults(
    "",
    backup_while="stopped",
    short_form_before_release=WITHOUT_STOP,
    counts_image_checks=False,
    keeps_connections_alive=False,
    closes_needless_ports=False,
    adapts_containers=False,
    mounts_settings_folders=False,
    builds_named_images=False,
    sends_security_options=False,
)
NEW_DEFAULTS = Defaults(
    "0.6",
    backup_while="frozen",
    short_form_before_release=AUTO,
    counts_image_checks=True,
    keeps_connections_alive=True,
    closes_needless_ports=True,
    adapts_containers=True,
    mounts_settings_folders=True,
    builds_named_images=True,
    sends_security_options=True,
)

DEFAULTS: Mapping[str, Defaults] = {defaults.name: defaults for defaults in (OLD_DEFAULTS, NEW_DEFAULTS)}
"""All defaults, by name."""


def defaults_in(marker: Mapping[Any, object], file: str) -> Defaults:
    """The defaults that the JSON of a marker names. Raises InvalidError for unknown ones, or for a misspelled key."""
    if "defaults" not in marker:
        for key in map(str, marker):
            if hint := did_you_mean(key, ["defaults"]):
                raise InvalidError([Fault(f"unknown key{hint}", key, file)])
    name = marker.get("defaults", OLD_DEFAULTS.name)
    if isinstance(name, str) and name in DEFAULTS:
        return DEFAULTS[name]
    message = f'must be "{NEW_DEFAULTS.name}", with the quotes. If a newer skep has written this file, upgrade skep'
    raise InvalidError([Fault(message, "defaults", file)])
