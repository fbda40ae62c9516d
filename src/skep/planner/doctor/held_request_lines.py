"""Finds the settings that a proxy lacks for `hold`, `sticky` and `scheme`. `proxy_lines.py` prints them."""

import posixpath
import re
from dataclasses import dataclass, field

from skep.model.databases.databases import is_within
from skep.model.domains.proxy_settings import (
    FILES_FLAG,
    FILES_FOLDER,
    OWN_NAMES_OPTION,
    QUICK_RELOAD_FLAG,
    TRANSPORTS_CONFIG,
    TRANSPORTS_NAME,
)
from skep.model.json import JsonObject, list_at, value_at
from skep.model.stack import NAMESPACE_LABEL
from skep.planner.domains.proxy_abilities import (
    FILE,
    FOLDER,
    THROTTLE,
    container_path,
    has_transports,
    keeps_names_inside,
    reloads_quickly,
    setting,
)
from skep.planner.stacks.objects import HASH_LENGTH


@dataclass(slots=True)
class HoldLines:
    """The additions to a proxy's service.

    configs: the source and the target of each config to mount. If there are any, the last one has the transports.
    steps: sentences about the changes that are no added lines.
    dropped_settings, dropped_configs: the names of Traefik's settings and the keys of configs that these steps delete.
    needs_hands: a step is outside the stack's file, or depends on a mount.
    """

    flags: list[str] = field(default_factory=list)
    dns_option: str = ""
    configs: list[tuple[str, str]] = field(default_factory=list)
    steps: list[str] = field(default_factory=list)
    dropped_settings: list[str] = field(default_factory=list)
    dropped_configs: list[str] = field(default_factory=list)
    needs_hands: bool = False

    @property
    def is_needed(self) -> bool:
        return bool(self.flags or self.dns_option or self.configs)


def missing_hold_lines(spec: JsonObject) -> HoldLines:
    """The additions that give the proxy with this service spec all abilities."""
    lines = HoldLines()
    if not reloads_quickly(spec):
        lines.flags.append(QUICK_RELOAD_FLAG)
        if setting(spec, THROTTLE):
            lines.steps.append(f"Delete its present setting of {THROTTLE}.")
            lines.dropped_settings.append(THROTTLE)
    if not keeps_names_inside(spec):
        lines.dns_option = OWN_NAMES_OPTION
    if not has_transports(spec):
        _add_transports(spec, lines)
    return lines


def _add_transports(spec: JsonObject, lines: HoldLines) -> None:
    """Put the transports into the proxy's own folder, or else into a new one."""
    folder = setting(spec, FOLDER)
    if not folder:
        folder = FILES_FOLDER
        lines.flags.append(FILES_FLAG)
        if file := setting(spec, FILE):
            _move_into_folder(spec, container_path(file), lines)
    target = container_path(folder, TRANSPORTS_NAME)
    lines.configs.append((TRANSPORTS_CONFIG, target))
    if _is_read_only(spec, target):
        lines.needs_hands = True
        lines.steps.append(
            f"First create the empty file {target} in the source of its read-only mount, on each host of the proxy. "
            "Otherwise Docker cannot mount the config, and the proxy does not start."
        )


def _move_into_folder(spec: JsonObject, file: str, lines: HoldLines) -> None:
    """Keep the proxy's single file in use. Once Traefik has a folder, it ignores that file, and its certificates."""
    lines.steps.append(f"Delete --{FILE}={setting(spec, FILE)}, because Traefik reads either a file or a folder.")
    lines.dropped_settings.append(FILE)
    if is_within(file, FILES_FOLDER):
        return
    target = container_path(FILES_FOLDER, posixpath.basename(file))
    if key := _config_key(spec, file):
        lines.configs.append((key, target))
        lines.steps.append(f"Delete the service's present entry for the config {key}, which moves into the folder.")
        lines.dropped_configs.append(key)
    else:
        lines.needs_hands = True
        lines.steps.append(f"Mount {file} at {target}, or the proxy loses the settings in that file.")


def _config_key(spec: JsonObject, file: str) -> str:
    """The stack file's key of the config that is mounted there. Empty without one, or if it has a name of its own."""
    stack = value_at(spec, "Labels", NAMESPACE_LABEL)
    versioned = re.compile(rf"{re.escape(str(stack))}_(.+?)(?:-[0-9a-f]{{{HASH_LENGTH}}})?")
    for config in list_at(spec, "TaskTemplate", "ContainerSpec", "Configs"):
        is_there = container_path(value_at(config, "File", "Name")) == file
        if is_there and (name := versioned.fullmatch(str(value_at(config, "ConfigName")))):
            return name[1]
    return ""


def _is_read_only(spec: JsonObject, path: str) -> bool:
    """Whether the path lies in a read-only mount."""
    mounts = list_at(spec, "TaskTemplate", "ContainerSpec", "Mounts")
    return any(value_at(one, "ReadOnly") and is_within(path, container_path(value_at(one, "Target"))) for one in mounts)
