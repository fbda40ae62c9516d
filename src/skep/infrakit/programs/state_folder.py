"""The default state directory of a program. Each plugin directory is a separate set of plugins, with its own state."""

import fcntl
import hashlib
import os
from contextlib import ExitStack, suppress
from pathlib import Path

from skep.system.logs import log

DEFAULT_SET = ".default-plugins"
"""Marks state as that of the default plugin directory. Earlier releases kept the state of every set in that place."""


def state_folder(usual: Path, plugins: Path) -> Path:
    """Chooses the state directory for the plugin directory `plugins`.

    The default plugin directory uses `usual`, which is `~/.infrakit/skep/NAME`. Any other uses a sibling of it.

    Moves state without the file DEFAULT_SET from `usual` to a new sibling, unless a running program holds it. State
    that cannot move, such as a mount point, stays in use.
    """
    plugins = plugins.resolve()
    if plugins == (usual.parents[1] / "plugins").resolve():
        with suppress(OSError):  # the first write of state reports the error
            usual.mkdir(mode=0o700, parents=True, exist_ok=True)
            (usual / DEFAULT_SET).touch(0o600)
        return usual
    own = usual.with_name(f"{usual.name}@{hashlib.sha256(os.fsencode(plugins)).hexdigest()[:12]}")
    try:
        if not own.exists() and usual.is_dir() and not (usual / DEFAULT_SET).exists():
            _move(usual, own)
    except OSError as error:
        log.warning("can't move the state, so it is used in place", old=str(usual), new=str(own), error=error.strerror)
        return usual
    return own


def _move(old: Path, new: Path) -> None:
    """Renames a state directory. Does nothing if another program holds `old`, or has just moved it."""
    with ExitStack() as stack, suppress(BlockingIOError, FileNotFoundError):
        with suppress(FileNotFoundError):  # only group plugins have a lock
            fcntl.flock(stack.enter_context((old / "lock").open("rb")), fcntl.LOCK_EX | fcntl.LOCK_NB)
        old.rename(new)
        log.warning("moved the state to the directory for this INFRAKIT_PLUGINS_DIR", old=str(old), new=str(new))
