"""Builds the files of a release, for scripts/release and for the tests beside this module."""

import os
import subprocess
import sys
import tempfile
from pathlib import Path

from uv import find_uv_bin

from skep import __version__
from tests.engines.host import HostEngine, host_engine

ROOT = Path(__file__).parents[3]
RELEASE = os.environ.get("SKEP_TEST_RELEASE")
"""The folder that scripts/release has filled. Without it, the tests build their own files."""
WHEEL, ARCHIVE = f"skep_swarm-{__version__}-py3-none-any.whl", f"skep_swarm-{__version__}.tar.gz"
IMAGES = f"skep-images-{__version__}-{os.uname().machine}.tar"
MANAGER = "skep/swarm-cluster-state-manager"
BUILD_WITHIN_S = 900


def export_commit(folder: Path) -> None:
    """Write the files of HEAD. The checkout may also hold private files, which only the user's own git ignores."""
    folder.mkdir(exist_ok=True)
    archive = subprocess.check_output(["git", "archive", "HEAD"], cwd=ROOT, timeout=BUILD_WITHIN_S)
    subprocess.run(["tar", "-x"], input=archive, cwd=folder, check=True, timeout=BUILD_WITHIN_S)


def build_packages(target: Path) -> Path:
    """Build ARCHIVE from HEAD, and WHEEL from that, with the locked backend. Returns `target`."""
    with tempfile.TemporaryDirectory() as source:
        export_commit(Path(source))
        options = ("--quiet", "--no-config", "--offline", "--no-build-isolation", "--no-create-gitignore")
        command = [find_uv_bin(), "build", *options, f"--python={sys.executable}", f"--out-dir={target}", source]
        subprocess.run(command, check=True, timeout=BUILD_WITHIN_S)
    return target


def build_images(engine: HostEngine, *options: str) -> None:
    environ = os.environ | {"DOCKER_HOST": engine.endpoint}
    subprocess.run([ROOT / "scripts/image", *options], env=environ, check=True, timeout=BUILD_WITHIN_S)


def main(target: Path) -> None:
    build_packages(target)
    with host_engine() as engine:
        build_images(engine)
        engine.docker("save", "-o", str(target / IMAGES), "skep/skep", MANAGER)
    (target / IMAGES).chmod(0o644)


if __name__ == "__main__":
    main(Path(sys.argv[1]))
