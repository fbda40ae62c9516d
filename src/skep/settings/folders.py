"""Home, state and plugin folders."""

import os
from collections.abc import Mapping
from pathlib import Path

from skep.model.errors import RefusedError

# --- This user's home folder. A container may run as a user that has none.


def home_folder(instead: str) -> Path:
    """Where it is. RefusedError: HOME is not set, and the user is none of this host; `instead` would do as well."""
    try:
        return Path.home()
    except RuntimeError as error:
        raise RefusedError(f"user {os.getuid()} has no home folder: set HOME or {instead}") from error


def home_or_root() -> Path:
    """For what need not be there: of a user without any it is `/`, which is what container engines set HOME to."""
    try:
        return Path.home()
    except RuntimeError:
        return Path("/")


# --- Where plugins put their sockets.


def plugins_folder(environ: Mapping[str, str]) -> Path:
    """`$INFRAKIT_PLUGINS_DIR`, else `~/.infrakit/plugins` (infrakit-compat.md 1.4). RefusedError: there is neither."""
    given = environ.get("INFRAKIT_PLUGINS_DIR", "")
    return Path(given) if given else home_folder("INFRAKIT_PLUGINS_DIR") / ".infrakit" / "plugins"
