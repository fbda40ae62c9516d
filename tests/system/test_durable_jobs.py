"""Each job that writes a volume, on a real disk that loses its power as soon as the job has exited with 0."""

import os
import subprocess
from collections.abc import Iterator
from pathlib import Path

import pytest

from skep.model.json import list_at
from skep.model.restic import Action, CopyVolume, Order, Restore
from skep.planner.backups.restic_requests import JobInputs, container_body
from skep.planner.sets.app_requests import CHORE_SCRIPT, COMMAND_SCRIPT
from tests.engines.disks import LoopDisk, loop_disk

ROWS = "new rows\n"


@pytest.fixture
def disk(tmp_path: Path) -> Iterator[LoopDisk]:
    with loop_disk(tmp_path / "disk", "16M") as disk:
        yield disk


def run(*words: str | Path, **variables: str) -> None:
    subprocess.run(words, env=os.environ | variables, stdout=subprocess.DEVNULL, check=True, timeout=60)


def after_power_cut(disk: LoopDisk) -> dict[str, str]:
    """The content of each file, by its name."""
    disk.cut_power()
    disk.restart()
    return {path.name: path.read_text() for path in disk.folder.rglob("*") if path.is_file()}


def run_job(action: Action, root: Path, programs: Path) -> None:
    """Run the script of a restic job, with `root` in place of its container's."""
    body = container_body(JobInputs([Order("job", "prod", "", "", action)], None, "restic", "origin", {}))
    variables = dict(str(entry).split("=", 1) for entry in list_at(body, "Env"))
    variables |= {"SKEP_ROOT": str(root), "PATH": f"{programs}:{os.environ['PATH']}"}
    command = [str(word).replace("/dev/shm/", f"{programs}/") for word in list_at(body, "Entrypoint")]
    arguments = [f"{root}{word}" if str(word).startswith("/") else str(word) for word in list_at(body, "Cmd")]
    run("busybox", *command, *arguments, **variables)


@pytest.mark.parametrize("folder", ["volumes", "dumps"])
def test_restored_files_are_on_the_disk(tmp_path: Path, folder: str) -> None:
    with loop_disk(tmp_path / folder / "source", "16M") as disk:
        (disk.folder / "table").write_text("old rows\n")
        (disk.folder / "later").touch()
        disk.flush()
        restic = tmp_path / "restic"
        restic.write_text(f"#!/bin/sh\ncd {disk.folder} && rm later && printf '{ROWS}' 1<>table\n")
        restic.chmod(0o700)
        run_job(Restore("target", "snapshot", "source", is_dump=folder == "dumps"), tmp_path, tmp_path)
        assert after_power_cut(disk) == {"table": ROWS}


def test_the_copy_of_a_loaded_volume_is_on_the_disk(tmp_path: Path) -> None:
    (tmp_path / "source").mkdir()
    (tmp_path / "source/table").write_text(ROWS)
    with loop_disk(tmp_path / "volumes/scratch", "16M") as disk:
        run_job(CopyVolume("target", "scratch"), tmp_path, tmp_path)
        assert after_power_cut(disk) == {"table": ROWS}


def test_a_loaded_volume_is_on_the_disk_after_its_check(disk: LoopDisk) -> None:
    (disk.folder / "table").write_text(ROWS)
    run("busybox", "sh", "-c", CHORE_SCRIPT, "skep", "check", disk.folder)
    assert after_power_cut(disk) == {"table": ROWS}


@pytest.mark.parametrize("shell", ["dash", "busybox sh"])
def test_a_dump_is_on_the_disk_before_it_is_saved(disk: LoopDisk, shell: str) -> None:
    disk.folder.chmod(0o777)
    run(*shell.split(), "-c", COMMAND_SCRIPT, "skep", "dump", disk.folder, SKEP_COMMAND=f"printf '{ROWS}'")
    assert after_power_cut(disk) == {"dump": ROWS, "size": f"{len(ROWS)}\n"}
