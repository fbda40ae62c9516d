"""A released skep, taken from this repository's history, with its locked dependencies in a venv of its own."""

import os
import subprocess
from pathlib import Path

from tests.upgrades.recorded import told_by

ROOT = Path(__file__).parents[3]
INSTALL_S = 600

_INSTALL = """
git archive "$1" | tar -x -C "$2"
source "$2/scripts/lib.sh"
make_venv "$(find_python)" "$venv" requirements-dev.lock >&2
"$venv/bin/python" -c 'from tests.installation.builds import wheels; print(wheels())'
"""


def install_release(version: str, folder: Path) -> dict[str, str]:
    """Install the commit that the release's recording names. Returns the variables with which a laptop runs it."""
    command = ["bash", "-euo", "pipefail", "-c", _INSTALL, "bash", told_by(version)["commit"], str(folder)]
    done = subprocess.run(command, cwd=ROOT, stdout=subprocess.PIPE, text=True, check=True, timeout=INSTALL_S)
    return {"PATH": f"{folder}/.venv/bin{os.pathsep}{os.environ['PATH']}", "SKEP_WHEELS": done.stdout.strip()}
