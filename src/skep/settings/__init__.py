"""Flags, environment, file and defaults to one frozen `Settings`. Standard library only: the CLI imports it."""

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
