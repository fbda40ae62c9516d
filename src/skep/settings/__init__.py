"""The server's settings. Uses no third-party packages, because the command line imports it."""

from skep.settings.load import load
from skep.settings.table import SETTINGS, SOCKET_PATH_MAX, ClusterTls, Setting, Settings, documentation

__all__ = [
    "SETTINGS",
    "SOCKET_PATH_MAX",
    "ClusterTls",
    "Setting",
    "Settings",
    "documentation",
    "load",
]
