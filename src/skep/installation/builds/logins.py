"""Lends the logins of `[registries]` to the user's buildx, for a `FROM` with a private image.

Buildx reads logins only from the folder of Docker's command line. So it gets a temporary folder, with links to all of
the user's, and a `config.json` that has the logins of both. The user's own files stay as they are.
"""

import json
import os
from collections.abc import Mapping
from pathlib import Path
from typing import Any

_CONFIG_FILE = "config.json"


def lend_logins(logins: bytes, scratch: Path) -> dict[str, str]:
    """Write a folder for Docker's command line, and return the variables that select it.

    logins: a `config.json` with the installation's logins, or empty.
    scratch: a new folder, in one that only the user can read.

    The user's own login to a registry comes first, since it may reach images that the servers never pull.
    """
    if not logins:
        return {}
    own_folder = Path(os.environ.get("DOCKER_CONFIG") or Path.home() / ".docker").absolute()
    config = _read_config(own_folder / _CONFIG_FILE)
    own_logins = config.get("auths") or {}
    helpers = config.get("credHelpers") or {}
    known = {_host(registry) for registry in (*own_logins, *helpers)}
    lent = {registry: login for registry, login in json.loads(logins)["auths"].items() if _host(registry) not in known}
    if not lent:
        return {}
    scratch.mkdir(mode=0o700)
    for entry in own_folder.glob("*"):
        if entry.name != _CONFIG_FILE:
            (scratch / entry.name).symlink_to(entry)
    # An empty helper selects the file. Docker Desktop's `credsStore` would otherwise hide the logins in it.
    merged = {**config, "auths": own_logins | lent, "credHelpers": helpers | dict.fromkeys(lent, "")}
    (scratch / _CONFIG_FILE).write_text(json.dumps(merged))
    # With a new folder of its own, buildx would upload the whole context each time.
    state = os.environ.get("BUILDX_CONFIG") or str(own_folder / "buildx")
    return {"DOCKER_CONFIG": str(scratch), "BUILDX_CONFIG": state}


def _read_config(path: Path) -> Mapping[str, Any]:
    """The user's settings. Docker too goes on without a file that it cannot read."""
    try:
        config = json.loads(path.read_bytes())
    except (OSError, ValueError):
        return {}
    is_valid = isinstance(config, dict) and all(
        isinstance(config.get(key) or {}, dict) for key in ("auths", "credHelpers")
    )
    return config if is_valid else {}


def _host(registry: str) -> str:
    """The host in a key of `config.json`, which may be a URL."""
    return registry.rpartition("://")[2].partition("/")[0]
