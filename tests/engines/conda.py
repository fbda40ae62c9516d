"""Programs that Debian lacks, in pinned versions from conda-forge."""

import shutil
import subprocess
from pathlib import Path

from tests.engines.cache import cached
from tests.engines.host import EngineMissingError
from tests.engines.newer import BUILD_WITHIN_S

VERSIONS = {"docker-compose": "5.5.1", "gitea": "1.25.5", "rclone": "1.73.3", "traefik": "3.7.1"}
"""Debian's rclone is too old to serve S3."""


def program(name: str) -> Path:
    """Fetched at its first use. These are Go programs, which need nothing else of their packages."""
    package = f"{name}={VERSIONS[name]}"

    def fetch(folder: Path) -> None:
        if shutil.which("micromamba") is None:
            raise EngineMissingError(f"this test gets {package} from conda-forge: put micromamba on the PATH")
        options = ("--yes", "--no-deps", "--override-channels", "--channel=conda-forge", f"--prefix={folder}/env")
        command = ["micromamba", "create", *options, package]
        done = subprocess.run(command, capture_output=True, text=True, check=False, timeout=BUILD_WITHIN_S)
        if done.returncode:
            raise EngineMissingError(f"micromamba could not install {package}:\n{done.stderr[-3000:]}")
        shutil.copy(folder / "env/bin" / name, folder)
        shutil.rmtree(folder / "env")

    return cached(name, package, fetch) / name
