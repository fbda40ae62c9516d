"""Reads from a proxy's service spec whether it has the settings that `hold`, `sticky` and `scheme` need.

The spec is a live one, or a stack's declared body. Settings in Traefik's own file of settings are invisible here, so
such a proxy counts as lacking them.
"""

import posixpath
import re

from skep.model.databases.databases import is_within
from skep.model.domains.proxy_settings import TRANSPORTS_NAME
from skep.model.json import JsonObject, list_at, value_at

THROTTLE = "providers.providersThrottleDuration"
FOLDER = "providers.file.directory"
FILE = "providers.file.filename"

QUICK_RELOAD_S_MAX = 0.5
"""The longest pause between two changes of routes that counts as quick. Traefik looks at the Swarm once a second."""

_DURATION = re.compile(r"(\d*\.?\d+)(ns|us|µs|ms|s|)")
_SECONDS = {"ns": 1e-9, "us": 1e-6, "µs": 1e-6, "ms": 1e-3, "s": 1.0, "": 1.0}
_NDOTS = re.compile(r"ndots:(\d+)")


def reloads_quickly(spec: JsonObject) -> bool:
    """Whether the proxy applies a change of its routes at once, even right after another one."""
    duration = _DURATION.fullmatch(setting(spec, THROTTLE))
    return duration is not None and float(duration[1]) * _SECONDS[duration[2]] <= QUICK_RELOAD_S_MAX


def has_transports(spec: JsonObject) -> bool:
    """Whether the proxy reads a file with the name of skep's transports. Its content is not in the spec."""
    return TRANSPORTS_NAME in _read_names(spec)


def lacks_transports(spec: JsonObject) -> bool:
    """Whether the spec proves that the proxy has no such file. It may be in a mounted folder, or in the image."""
    reads_image = bool(setting(spec, FOLDER) or setting(spec, FILE)) and not _read_names(spec)
    return reads_swarm(spec) and not (has_transports(spec) or unreadable_files(spec) or reads_image)


def keeps_names_inside(spec: JsonObject) -> bool:
    """Whether Docker never asks the host's resolver for a service's name. The last `ndots` counts, unless it is 0."""
    options = list_at(spec, "TaskTemplate", "ContainerSpec", "DNSConfig", "Options")
    dots = [int(found[1]) for option in options if (found := _NDOTS.fullmatch(str(option)))]
    return bool(dots) and dots[-1] > 0


def reads_swarm(spec: JsonObject) -> bool:
    """Whether the proxy is a Traefik whose flags or variables turn its provider for Swarm on."""
    container = value_at(spec, "TaskTemplate", "ContainerSpec")
    words = (str(word).lower() for key in ("Command", "Args", "Env") for word in list_at(container, key))
    return any("--providers.swarm" in word or word.startswith("traefik_providers_swarm") for word in words)


def may_search_outside(spec: JsonObject) -> bool:
    """Whether the proxy adds its host's search domains to the name of a service that has no container."""
    return not list_at(spec, "TaskTemplate", "ContainerSpec", "DNSConfig", "Search")


def reads_only_transports(spec: JsonObject) -> bool:
    """Whether skep's transports are the only file that is mounted for the proxy to read."""
    return _read_names(spec) == [TRANSPORTS_NAME]


def setting(spec: JsonObject, name: str) -> str:
    """The value of one of Traefik's settings, such as `FOLDER`, or "". With any flag, Traefik ignores its variables."""
    container = value_at(spec, "TaskTemplate", "ContainerSpec")
    words = [word for key in ("Command", "Args") for text in list_at(container, key) for word in str(text).split()]
    if any(word.startswith("--") for word in words):
        return _flag_value(words, f"--{name}".lower())
    variables = (str(entry).partition("=") for entry in list_at(container, "Env"))
    wanted = f"traefik.{name}".replace(".", "_").lower()
    return next((value for variable, _, value in variables if variable.lower() == wanted), "")


def _flag_value(words: list[str], flag: str) -> str:
    """The last value of a lower-case flag. It follows an equals sign, or is the next word."""
    found = ""
    for word, following in zip(words, [*words[1:], ""], strict=True):
        name, equals, value = word.partition("=")
        if name.lower() == flag:
            found = value if equals else following
    return found


def container_path(*parts: object) -> str:
    """The absolute, normal form of a path in a proxy's container."""
    return posixpath.normpath(posixpath.join("/", *map(str, parts)))


def read_configs(spec: JsonObject) -> list[str]:
    """The names of the configs that the proxy reads as its own files."""
    return [config for config in _read_files(spec).values() if config]


def unreadable_files(spec: JsonObject) -> list[str]:
    """The paths of the secrets and mounts that the proxy reads as its own files."""
    return [path for path, config in _read_files(spec).items() if not config]


def _mounted_paths(spec: JsonObject) -> dict[str, str]:
    """The places of the service's configs, secrets and mounts in its containers, each with its config's name or ""."""
    container = value_at(spec, "TaskTemplate", "ContainerSpec")
    secrets = [container_path("/run/secrets", value_at(one, "File", "Name")) for one in list_at(container, "Secrets")]
    mounts = [container_path(value_at(one, "Target")) for one in list_at(container, "Mounts")]
    configs = {
        container_path(value_at(one, "File", "Name")): str(value_at(one, "ConfigName"))
        for one in list_at(container, "Configs")
    }
    return configs | dict.fromkeys((*secrets, *mounts), "")


def _read_files(spec: JsonObject) -> dict[str, str]:
    """The `_mounted_paths` that Traefik's file provider reads. It prefers a folder to a file."""
    source = setting(spec, FOLDER) or setting(spec, FILE)
    read = container_path(source)
    mounted = _mounted_paths(spec).items() if source else ()
    return {path: config for path, config in mounted if is_within(path, read) or is_within(read, path)}


def _read_names(spec: JsonObject) -> list[str]:
    return [posixpath.basename(path) for path in _read_files(spec)]
