"""The default folders of `skep.discovery`, with the servers' types: Path, and RefusedError if the user has no home."""

from collections.abc import Callable, Mapping
from pathlib import Path

from skep.model.errors import RefusedError
from skep.system import discovery


def home_folder(instead: str) -> Path:
    """The user's home folder. The error suggests setting `instead`."""
    return _path(lambda: discovery.home_folder(instead))


def home_or_root() -> Path:
    """The home folder, for optional files. Falls back to `/`, as container engines do."""
    try:
        return Path.home()
    except RuntimeError:
        return Path("/")


def default_state_dir(environ: Mapping[str, str], uid: int) -> Path:
    """The state directory if no setting names one."""
    return _path(lambda: discovery.default_state_dir(environ, uid))


def plugins_folder(environ: Mapping[str, str]) -> Path:
    """The folder of the plugin sockets."""
    return _path(lambda: discovery.plugins_folder(environ))


def _path(find: Callable[[], str]) -> Path:
    try:
        return Path(find())
    except discovery.NoHomeError as error:
        raise RefusedError(str(error)) from error
