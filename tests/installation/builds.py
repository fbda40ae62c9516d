"""Wheels for the test hosts, and other builds of skep to upgrade to."""

import shutil
import subprocess
import sys
from pathlib import Path
from platform import machine

import pytest

from skep.installation.program import LOCK, PACKAGE, download_command, fetch
from skep.model.hosts.host_platform import Platform
from tests.engines.cache import cached

DEBIAN_13 = Platform((3, 13), machine(), (2, 41))
BROKEN = "this build cannot serve"


def wheels(platform: Platform = DEBIAN_13) -> Path:
    """A folder for SKEP_WHEELS, filled in the documented way. Call this before changing HOME."""

    def download(folder: Path) -> None:
        subprocess.run([sys.executable, "-m", *download_command(platform, folder), "-qq"], check=True, timeout=600)

    return cached("wheels", (str(platform), LOCK.read_text()), download)


def archive(home: Path) -> Path:
    """This build for the test hosts, in the cache of that home."""
    folder = wheels()
    with pytest.MonkeyPatch.context() as patch:
        patch.setenv("XDG_CACHE_HOME", str(home / ".cache"))
        return fetch(DEBIAN_13, folder)


def second_build(folder: Path) -> Path:
    """A PYTHONPATH with which `skep` is another build that works."""
    return _changed(folder / "second-build", "# Another build.")


def broken_build(folder: Path) -> Path:
    """A PYTHONPATH with which `skep` is a build that passes all checks, but whose server exits."""
    return _changed(folder / "broken-build", f"if 'serve' in sys.argv:\n    sys.exit({BROKEN!r})")


def _changed(folder: Path, code: str) -> Path:
    shutil.copytree(PACKAGE, folder / "skep")
    with (folder / "skep/__init__.py").open("a") as file:
        file.write(f"{code}\n")
    return folder
