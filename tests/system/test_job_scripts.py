"""The scripts of jobs with a stand-in for restic, on a real disk that loses its power, fills up, or waits in vain."""

import os
import signal
import subprocess
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path

import pytest

from skep.model.json import list_at
from skep.model.restic.restic import Action, Backup, CopyVolume, Init, Lock, Order, Restore
from skep.planner.stack_backups.app_requests import CHORE_SCRIPT, COMMAND_SCRIPT
from skep.planner.volume_backups.restic_requests import (
    DISK_FULL_CODE,
    FULL_DISK_S,
    SILENT_CODE,
    JobInputs,
    container_body,
)
from tests.engines.disks import LoopDisk, loop_disk

ROWS = "new rows\n"


@pytest.fixture
def disk(tmp_path: Path) -> Iterator[LoopDisk]:
    with loop_disk(tmp_path / "disk", "16M") as disk:
        yield disk


def run(*words: str | Path, **variables: str) -> int:
    """The exit code. What the script leaves running is ended, as with its container."""
    env = os.environ | variables
    with subprocess.Popen(words, env=env, stdout=subprocess.DEVNULL, start_new_session=True) as process:
        try:
            return process.wait(60)
        finally:
            with suppress(ProcessLookupError):
                os.killpg(process.pid, signal.SIGKILL)


def after_power_cut(disk: LoopDisk) -> dict[str, str]:
    """The content of each file, by its name."""
    disk.cut_power()
    disk.restart()
    return {path.name: path.read_text() for path in disk.folder.rglob("*") if path.is_file()}


def run_job(action: Action, root: Path, restic: str = "", **own: str) -> int:
    """Run the script of a restic job, with `root` in place of its container's. `restic` is the stand-in's script."""
    (root / "restic").write_text(f"#!/bin/sh\n{restic}")
    (root / "restic").chmod(0o700)
    body = container_body(JobInputs([Order("job", "prod", "", "", action)], None, "restic", "origin", {}))
    variables = dict(str(entry).split("=", 1) for entry in list_at(body, "Env"))
    variables |= {"SKEP_ROOT": str(root), "PATH": f"{root}:{os.environ['PATH']}", **own}
    *shell, script, name = map(str, list_at(body, "Entrypoint"))
    script = script.replace("/dev/shm/", f"{root}/").replace(" /cache", f" {root}/disk")
    script = script.replace(f'"$full_s" != {FULL_DISK_S}', '"$full_s" != 1')
    arguments = [f"{root}{word}" if str(word).startswith("/") else str(word) for word in list_at(body, "Cmd")]
    return run("busybox", *shell, script, name, *arguments, **variables)


# --- The power fails as soon as a job has exited with 0


@pytest.mark.parametrize("folder", ["volumes", "dumps"])
def test_restored_files_are_on_the_disk(tmp_path: Path, folder: str) -> None:
    with loop_disk(tmp_path / folder / "source", "16M") as disk:
        (disk.folder / "table").write_text("old rows\n")
        (disk.folder / "later").touch()
        disk.flush()
        restic = f"cd {disk.folder} && rm later && printf '{ROWS}' 1<>table"
        assert run_job(Restore("target", "snapshot", "source", is_dump=folder == "dumps"), tmp_path, restic) == 0
        assert after_power_cut(disk) == {"table": ROWS}


def test_the_copy_of_a_loaded_volume_is_on_the_disk(tmp_path: Path) -> None:
    (tmp_path / "source").mkdir()
    (tmp_path / "source/table").write_text(ROWS)
    with loop_disk(tmp_path / "volumes/scratch", "16M") as disk:
        assert run_job(CopyVolume("target", "scratch"), tmp_path) == 0
        assert after_power_cut(disk) == {"table": ROWS}


def test_a_loaded_volume_is_on_the_disk_after_its_check(disk: LoopDisk) -> None:
    (disk.folder / "table").write_text(ROWS)
    assert run("busybox", "sh", "-c", CHORE_SCRIPT, "skep", "check", disk.folder) == 0
    assert after_power_cut(disk) == {"table": ROWS}


@pytest.mark.parametrize("shell", ["dash", "busybox sh"])
def test_a_dump_is_on_the_disk_before_it_is_saved(disk: LoopDisk, shell: str) -> None:
    disk.folder.chmod(0o777)
    assert run(*shell.split(), "-c", COMMAND_SCRIPT, "skep", "dump", disk.folder, SKEP_COMMAND=f"printf '{ROWS}'") == 0
    assert after_power_cut(disk) == {"dump": ROWS, "size": f"{len(ROWS)}\n"}


# --- A job that stands still


def test_a_save_ends_if_restic_only_repeats_its_progress(tmp_path: Path) -> None:
    (tmp_path / "volumes/data").mkdir(parents=True)
    restic = """exec python3 -uc 'import signal, time
signal.signal(signal.SIGTERM, signal.SIG_IGN)
for _ in range(500): print("status" * 20); time.sleep(0.1)'"""
    assert run_job(Backup("data"), tmp_path, restic, SKEP_SILENCE_S="2") == SILENT_CODE


@pytest.mark.slow
def test_a_quiet_restic_that_downloads_is_left_alone(tmp_path: Path) -> None:
    (tmp_path / "volumes/data").mkdir(parents=True)
    restic = """exec python3 -c 'import time
for _ in range(80): open("/dev/zero", "rb").read(2**15); time.sleep(0.1)'"""
    assert run_job(Backup("data"), tmp_path, restic, SKEP_SILENCE_S="4") == 0


def test_a_save_ends_if_its_cache_has_no_room(tmp_path: Path) -> None:
    (tmp_path / "volumes/data").mkdir(parents=True)
    with loop_disk(tmp_path / "disk", "16M") as disk:
        run("dd", "if=/dev/zero", f"of={disk.folder}/filler", "bs=4k", "status=none")
        disk.flush()
        assert run_job(Backup("data"), tmp_path, "exec sleep 50") == DISK_FULL_CODE


# --- The job key


@pytest.mark.parametrize(
    ("action", "codes", "calls"),
    [
        (Lock(), [0], ["key cat"]),
        (Lock(), [1], ["key cat"]),
        (Lock(), [12, 0], ["key cat", "cat"]),
        (Lock(), [12, 12], ["key cat", "cat"]),
        (Init(), [10, 0], ["key cat", "init"]),
    ],
)
def test_the_users_password_follows_a_refused_job_key_and_creates_repositories(
    tmp_path: Path, action: Action, codes: list[int], calls: list[str]
) -> None:
    file = tmp_path / "calls"
    restic = f"""
        if [ "$2 $3" = "--key-hint=id --password-file=file" ]; then echo "key $4"; else echo "$2"; fi >>{file}
        exit "$(echo {" ".join(map(str, codes))} | cut -d " " -f "$(wc -l <{file})")"
    """
    assert run_job(action, tmp_path, restic, SKEP_KEY_ID="id", SKEP_KEY_FILE="file") == codes[-1]
    assert file.read_text().splitlines() == calls
