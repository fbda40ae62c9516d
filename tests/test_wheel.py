"""The wheel contains the whole package, needs no Node.js to build, and no checkout to pack the hosts' program."""

import os
import re
import subprocess
import sys
import tarfile
from dataclasses import replace
from pathlib import Path
from zipfile import ZipFile

import pytest

from skep import __version__
from skep.installation.program import LOCK, build_id, fetch
from tests.installation.builds import DEBIAN_13, wheels

ROOT = Path(__file__).parents[1]


def build_wheel(tmp_path: Path) -> Path:
    build = [sys.executable, "-m", "hatchling", "build", "--target", "wheel", "--directory", tmp_path]
    subprocess.run(build, cwd=ROOT, env={"PATH": ""}, check=True, timeout=120)
    (path,) = tmp_path.glob("*.whl")
    return path


def test_the_wheel_contains_every_file(tmp_path: Path) -> None:
    """The build leaves out files that match .gitignore, which an editable install would not reveal."""
    path = build_wheel(tmp_path)
    assert path.name == f"skep_swarm-{__version__}-py3-none-any.whl"
    with ZipFile(path) as wheel:
        packed = {name for name in wheel.namelist() if ".dist-info/" not in name}
    sources = (file for file in (ROOT / "src/skep").rglob("*") if file.is_file() and "__pycache__" not in file.parts)
    assert packed == {str(file.relative_to(ROOT / "src")) for file in sources}
    assert {"skep/web/index.html", "skep/web/main.js", "skep/installation/hosts.lock"} <= packed


def pins(lock: Path) -> dict[str, str]:
    return dict(re.findall(r"(?m)^(\S+)==(\S+)", lock.read_text()))


def test_hosts_get_the_tested_versions_and_no_uv() -> None:
    assert pins(LOCK).items() <= pins(ROOT / "requirements-dev.lock").items()
    assert not {"uv", "skep", "skep-swarm"} & {*pins(LOCK), *pins(ROOT / "requirements.lock")}


def test_the_hosts_lock_means_the_same_on_every_laptop() -> None:
    """`pip download` judges markers by the machine that it runs on."""
    assert not re.findall(r"python_\w*version|sys_platform|platform_(?:system|machine)|os_name", LOCK.read_text())


@pytest.mark.slow
def test_an_installed_wheel_packs_a_program_that_runs_alone(tmp_path: Path) -> None:
    def python(folder: Path, *arguments: str) -> list[str]:
        variables = os.environ | {"PYTHONPATH": str(folder), "XDG_CACHE_HOME": str(tmp_path)}
        return subprocess.check_output([sys.executable, *arguments], cwd=tmp_path, env=variables, text=True).split()

    laptop, host, platform = tmp_path / "laptop", tmp_path / "host", replace(DEBIAN_13, python=sys.version_info[:2])
    with ZipFile(build_wheel(tmp_path)) as wheel:
        wheel.extractall(laptop)
    begin = "from skep.installation.program import *; print(PACKAGE.parent, build_id())"
    *told, archive = python(laptop, "-c", f"{begin}; print(fetch({platform!r}, Path({str(wheels(platform))!r})))")
    assert told == [str(laptop), build_id()]
    host.mkdir()
    subprocess.run(["tar", "-xzf", archive, "-C", host], check=True)
    assert python(host, "-S", "-c", f"{begin}; import apprise, skep.server.daemon") == [str(host), build_id()]


@pytest.mark.slow
def test_all_libraries_have_wheels_for_arm64(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    platform = replace(DEBIAN_13, architecture="aarch64")
    folder = wheels(platform)
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path))
    with tarfile.open(fetch(platform, folder)) as tar:
        machines = {tar.extractfile(member).read(20)[18] for member in tar if member.name.endswith(".so")}
    assert machines == {183}  # ELF's number for AArch64
