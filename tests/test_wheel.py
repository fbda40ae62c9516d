"""The wheel contains the whole package, and building it needs no Node.js."""

import subprocess
import sys
from pathlib import Path
from zipfile import ZipFile

from skep import __version__

ROOT = Path(__file__).parents[1]


def test_the_wheel_contains_every_file(tmp_path: Path) -> None:
    """The build leaves out files that match .gitignore, which an editable install would not reveal."""
    build = [sys.executable, "-m", "hatchling", "build", "--target", "wheel", "--directory", tmp_path]
    subprocess.run(build, cwd=ROOT, env={"PATH": ""}, check=True, timeout=120)
    (path,) = tmp_path.glob("*.whl")
    assert path.name == f"skep_swarm-{__version__}-py3-none-any.whl"
    with ZipFile(path) as wheel:
        packed = {name for name in wheel.namelist() if ".dist-info/" not in name}
    sources = (file for file in (ROOT / "src/skep").rglob("*") if file.is_file() and "__pycache__" not in file.parts)
    assert packed == {str(file.relative_to(ROOT / "src")) for file in sources}
    assert {"skep/web/index.html", "skep/web/main.js", "skep/installation/hosts.lock"} <= packed
