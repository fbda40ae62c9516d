"""The texts of the programs for a host, and their places there."""

import re
from functools import cache
from pathlib import Path

KEEPER_FILE = "/opt/skep/log-keeper.py"
SETTINGS_FILE = "/opt/skep/log-keeper.json"

_SHARED_IMPORT = re.compile(r"^from skep\.system\.kept_logs\.files import (\([^)]*\)|.*)$", re.MULTILINE)
_FUTURE_IMPORT = "from __future__ import annotations\n"


@cache
def program_text(module: str) -> str:
    """The source of `keeper` or `search`, with that of `files` in place of its import."""
    folder = Path(__file__).parent
    shared = (folder / "files.py").read_text().replace(_FUTURE_IMPORT, "")
    return _SHARED_IMPORT.sub(lambda _: shared, (folder / f"{module}.py").read_text())
