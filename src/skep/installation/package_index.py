"""Translates pip's settings for uv, which ignores them. pip itself may be missing, as under pipx.

An index's URL can hold a login, so it travels in a variable and never on a command line.
"""

import configparser
import os
import re
import sys
from collections.abc import Mapping
from dataclasses import dataclass
from pathlib import Path
from urllib.parse import unquote

from skep.model.errors import Fault, InvalidError
from skep.system.folders import expanded, home_or_root

_VARIABLES = {
    "index-url": ("UV_DEFAULT_INDEX",),
    "extra-index-url": ("UV_INDEX",),
    "find-links": ("UV_FIND_LINKS",),
    "trusted-host": ("UV_INSECURE_HOST",),
    "cert": ("SSL_CERT_FILE",),
    "client-cert": ("SSL_CLIENT_CERT",),
    "proxy": ("HTTP_PROXY", "HTTPS_PROXY", "http_proxy", "https_proxy"),
}
_UV_NETWORK = re.compile("INDEX|FIND_LINKS|INSECURE_HOST|HTTP_|KEYRING|CERTS")
"""uv's own variables that stay in force. The others could change the set of libraries."""


@dataclass(frozen=True, slots=True, repr=False)
class WheelSource:
    """The arguments and the whole environment that tell uv where the wheels are."""

    arguments: tuple[str, ...]
    environ: Mapping[str, str]


def folder_source(wheels: Path, environ: Mapping[str, str]) -> WheelSource:
    """A source that asks no index."""
    return WheelSource(("--offline", "--no-index", f"--find-links={wheels.absolute().as_uri()}"), _without_uv(environ))


def index_source(environ: Mapping[str, str]) -> WheelSource:
    """The indexes that `pip install` would ask. uv's own variables win. Raises InvalidError for a bad pip.conf."""
    settings = _pip_settings(environ)
    variables = {
        variable: value
        for name, names in _VARIABLES.items()
        if (value := _translate(name, settings.get(name, "")))
        for variable in names
    }
    own = {name: value for name, value in environ.items() if name.startswith("UV_") and _UV_NETWORK.search(name)}
    # Like pip, look in every index. The lock's hashes make that safe.
    defaults = {"UV_INDEX_STRATEGY": "unsafe-best-match", "UV_SYSTEM_CERTS": "1"}
    no_index = settings.get("no-index", "").lower() in ("1", "y", "yes", "t", "true", "on")
    return WheelSource(("--no-index",) if no_index else (), _without_uv(environ) | defaults | variables | own)


def hide_logins(text: str) -> str:
    """Removes users and passwords from the URLs in a text. A token is often given as the user."""
    return re.sub(r"://\S*@", "://***@", text)


def _without_uv(environ: Mapping[str, str]) -> dict[str, str]:
    return {name: value for name, value in environ.items() if not name.startswith("UV_")}


def _translate(name: str, value: str) -> str:
    """The value of pip's setting `name`, in the form that uv's variable takes."""
    if value and name in ("cert", "client-cert"):
        return str(expanded(value))
    if name in ("find-links", "extra-index-url"):
        separator = "," if name == "find-links" else " "
        return separator.join(filter(None, map(_location, value.split())))
    return " ".join(value.split())


def _location(text: str) -> str:
    """A path or URL as a URL. Empty for a missing path, which pip passes over and uv refuses."""
    if "://" in text and not text.startswith("file://"):
        return text
    path = expanded(unquote(text.removeprefix("file://")))
    return path.absolute().as_uri() if path.exists() else ""


def _pip_settings(environ: Mapping[str, str]) -> dict[str, str]:
    """pip's settings by name. Variables win over `[install]`, and that wins over `[global]`."""
    files = [_read(path) for path in _pip_files(environ)]
    pairs = [
        pair for section in ("global", "install") for file in files if section in file for pair in file.items(section)
    ]
    pairs += [
        (name.removeprefix("PIP_"), value) for name, value in environ.items() if name.startswith("PIP_") and value
    ]
    return {name.lower().replace("_", "-").removeprefix("--"): value for name, value in pairs}


def _pip_files(environ: Mapping[str, str]) -> list[Path]:
    """The possible places of pip.conf, in pip's order: a later file wins."""
    named = environ.get("PIP_CONFIG_FILE")
    if named == os.devnull:
        return []
    home = Path(environ.get("HOME") or home_or_root())
    system = [Path(folder, "pip") for folder in (environ.get("XDG_CONFIG_DIRS") or "/etc/xdg").split(":")]
    system += [Path("/etc"), Path("/Library/Application Support/pip")]
    config = Path(environ.get("XDG_CONFIG_HOME") or home / ".config")
    user = [home / ".pip", config / "pip", home / "Library/Application Support/pip"]
    if named and Path(named).exists():  # it replaces the user's own files
        return [*(folder / "pip.conf" for folder in (*system, Path(sys.prefix))), Path(named)]
    return [folder / "pip.conf" for folder in (*system, *user, Path(sys.prefix))]


def _read(path: Path) -> configparser.RawConfigParser:
    parser = configparser.RawConfigParser()
    try:
        parser.read(path, encoding="utf-8-sig")
        if any("\0" in value for section in parser.values() for value in section.values()):
            raise configparser.Error
    except (configparser.Error, UnicodeError):  # their texts quote the line, which may hold a login
        raise InvalidError([Fault("pip's settings are invalid; `pip config list` says why", file=str(path))]) from None
    return parser
