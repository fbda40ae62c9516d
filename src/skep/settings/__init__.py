"""The server's settings."""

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
