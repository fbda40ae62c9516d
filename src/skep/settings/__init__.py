"""Reads and validates the settings of `skep serve`.

A flag overrides an environment variable, which overrides the settings file, which overrides the default.

Read `definitions.py` first. Its table has a row for each setting, from which the flags, their help and
docs/reference/settings.md are generated. `load.py` merges the sources into one `Settings`. `store.py` parses the
location of the store. Four tables exist only in the file, and have a module each: `receivers.py` for
`[notify.NAME]`, `repositories.py`, `source.py`, and `installed.py` for `[installation]`. The readers do not stop at
the first error. They append each to a list `faults`, so a user sees all at once, each with the flag, variable or key
that it came from.
"""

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
