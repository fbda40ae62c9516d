"""The script that looks into anonymous volumes, run by busybox on a folder that is laid out like Docker's."""

import json
import os
import subprocess
import time
from pathlib import Path

import pytest

from skep.model.doctor import AnonymousMount
from skep.model.logs import LogLine
from skep.planner.doctor.mounts import MOUNTS_SCRIPT, anonymous_mounts
from skep.planner.doctor.requests import FIND_DATA

VOLUME = "ab" * 32


def container(data: Path, path: str = "/data", age_s: float = 0.0, **more: object) -> Path:
    """Returns the folder of its anonymous volume. `more` are fields that no Engine writes."""
    own, files = data / "containers/c1", data / f"volumes/{VOLUME}/_data"
    own.mkdir(parents=True)
    files.mkdir(parents=True)
    names = {"/bound": "", path: VOLUME, "/named": "shop_data"}
    mounts = {to: {"Source": "", "Destination": to, **more, "RW": True, "Name": name} for to, name in names.items()}
    config = {"Config": {"Env": ["PASSWORD=hunter2"], "Labels": {"Destination": "x"}}, "MountPoints": mounts}
    (own / "config.v2.json").write_text(json.dumps(config, separators=(",", ":")))
    (own / "hostname").touch()
    os.utime(own / "hostname", (int(time.time()) - age_s,) * 2)
    return files


def look(data: Path) -> dict[str, list[AnonymousMount]] | None:
    command = ["busybox", "sh", "-c", MOUNTS_SCRIPT.replace(FIND_DATA, "data=."), "doctor", "elsewhere", "c1"]
    printed = subprocess.run(command, cwd=data, capture_output=True, text=True, check=True).stdout
    log = [LogLine(0, False, text) for text in printed.splitlines()]
    assert "hunter2" not in printed and anonymous_mounts(log[:-1]) is None
    return anonymous_mounts(log)


@pytest.mark.parametrize(
    ("age_s", "command", "is_written"),
    [
        (60, "true", False),
        (60, "mkdir folder; mkfifo pipe; ln -s pipe link", False),
        (60, "mkdir folder; echo row >folder/file", True),
        (-3600, "touch -r ../../../containers/c1/hostname in-the-first-second", True),
        (-3600, "touch -d 2020-01-01 from-the-image", False),
        (60, "touch -d 2020-01-01 unpacked-later", True),
    ],
)
def test_only_regular_files_of_the_container_count(tmp_path: Path, age_s: int, command: str, is_written: bool) -> None:
    subprocess.run(["sh", "-c", command], cwd=container(tmp_path, age_s=age_s), check=True)
    assert look(tmp_path) == {"c1": [AnonymousMount(VOLUME, "/data", is_written)]}


@pytest.mark.parametrize("path", ["/my  data", '/a"b\\n', "/ä:*", '/x","Name":"y'])
def test_any_path_is_read(tmp_path: Path, path: str) -> None:
    container(tmp_path, path)
    assert look(tmp_path) == {"c1": [AnonymousMount(VOLUME, path)]}


def test_an_unknown_format_or_a_missing_folder_is_not_taken_for_empty(tmp_path: Path) -> None:
    container(tmp_path / "format", New=1)
    container(tmp_path / "folder").rmdir()
    assert look(tmp_path / "format") == look(tmp_path / "folder") == {}
