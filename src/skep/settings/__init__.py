"""The server's settings. Uses no third-party packages, because the command line imports it."""

from skep.settings.definitions import SETTINGS, SOCKET_PATH_MAX, ClusterTls, Setting, Settings, documentation
from skep.settings.load import load

__all__ = [
    "SETTINGS",
    "SOCKET_PATH_MAX",
    "ClusterTls",
    "Setting",
    "Settings",
    "documentation",
    "load",
]
