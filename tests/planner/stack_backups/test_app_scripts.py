"""The scripts around a dump, in the shells of Debian's and Alpine's images."""

import os
import subprocess
from collections.abc import Callable
from pathlib import Path

import pytest

from skep.model.logs.logs import LogLine
from skep.planner.stack_backups.app_outcomes import measurement
from skep.planner.stack_backups.app_requests import (
    CHORE_SCRIPT,
    COMMAND_SCRIPT,
    CUT_CODE,
    EMPTY_CODE,
    LINK_CODE,
    NO_ROOM_CODE,
)

pytestmark = pytest.mark.ci  # the scripts have background jobs, which run in real time

Run = Callable[..., tuple[int, str]]


@pytest.fixture(params=["dash", "busybox sh", "bash --posix"])
def run(request: pytest.FixtureRequest, tmp_path: Path) -> Run:
    """Returns the exit code and the log, without the reports of progress."""
    assert chore("open", tmp_path) == 0

    def run(role: str, command: str, *secrets: Path) -> tuple[int, str]:
        words = [*request.param.split(), "-c", COMMAND_SCRIPT, "skep", role, tmp_path, *secrets]
        env = {"PATH": os.environ["PATH"], "SKEP_COMMAND": command}
        done = subprocess.run(words, env=env, capture_output=True, text=True, timeout=60, check=False)
        return done.returncode, done.stdout.strip("0123456789\n") + done.stderr

    return run


def chore(name: str, folder: Path, *words: str) -> int:
    return subprocess.run(["busybox", "sh", "-c", CHORE_SCRIPT, "skep", name, folder, *words], check=False).returncode


def test_load_reads_the_bytes_of_the_dump_and_no_log_has_them(run: Run, tmp_path: Path) -> None:
    assert run("dump", r"printf 'row\000\377'") == (0, "")
    assert run("load", f"tee {tmp_path}/loaded") == (0, "")
    assert (tmp_path / "loaded").read_bytes() == b"row\0\xff"


@pytest.mark.parametrize(
    ("command", "code"), [("true", EMPTY_CODE), ("echo half; exit 3", 3), ("echo a; kill -9 $$", 137)]
)
def test_a_failed_or_empty_dump_cannot_be_loaded(run: Run, command: str, code: int) -> None:
    assert (run("dump", command)[0], run("load", "true")[0]) == (code, CUT_CODE)


def test_a_dump_that_was_cut_later_is_not_loaded(run: Run, tmp_path: Path) -> None:
    run("dump", "echo first; echo second")
    (tmp_path / "dump").write_text("first\n")
    assert run("load", "true") == (CUT_CODE, "")


def test_errors_are_the_last_lines_without_secrets(run: Run, tmp_path: Path) -> None:
    (plain := tmp_path / "plain").write_text("s3*[cret")
    (settings := tmp_path / "settings").write_text("\npassword=hunter22\n")
    command = "exec >&2; seq 9; echo 'a s3*[cret s3*[cret b'; printf 'c hunter22'; exit 2"
    assert run("verify", command, plain, tmp_path / "missing", settings) == (2, "7\n8\n9\na [hidden] b\nc [hidden]\n")


@pytest.mark.parametrize(("needed_bytes", "code", "mode"), [(1, 0, 0o777), (2**60, NO_ROOM_CODE, 0o700)])
def test_a_dumps_folder_opens_only_with_room(tmp_path: Path, needed_bytes: int, code: int, mode: int) -> None:
    (scratch := tmp_path / "scratch").mkdir(0o700)
    (tmp_path / "table").write_bytes(os.urandom(100_000))
    words = ["busybox", "sh", "-c", CHORE_SCRIPT, "skep", "open", scratch, str(needed_bytes), tmp_path]
    done = subprocess.run(words, capture_output=True, text=True, check=False)
    assert (done.returncode, scratch.stat().st_mode & 0o777) == (code, mode)
    space = measurement([LogLine(0, False, line) for line in done.stdout.splitlines()])
    assert space is not None
    assert 100_000 <= space.size_bytes < 200_000 < space.free_bytes


def test_a_dump_waits_for_its_helper_even_if_it_could_write(tmp_path: Path) -> None:
    script = f"sleep() {{ exit 42; }}; {COMMAND_SCRIPT}"
    assert subprocess.run(["dash", "-c", script, "skep", "dump", tmp_path], check=False).returncode == 42
    assert not (tmp_path / "dump").exists()


def test_a_loaded_volume_must_hold_all_its_data(tmp_path: Path) -> None:
    (tmp_path / "covered").mkdir()
    assert chore("check", tmp_path) == EMPTY_CODE
    (tmp_path / "table").write_text("row")
    (tmp_path / "pg_wal").symlink_to("/wal/logs")
    (tmp_path / "mysql.sock").symlink_to("/run/mysqld/mysqld.sock")
    assert (chore("check", tmp_path, "/wa", "/run/mysqld"), chore("check", tmp_path, "/wal")) == (0, LINK_CODE)


def test_emptying_follows_no_link(tmp_path: Path) -> None:
    (tmp_path / "volume/.hidden/deep").mkdir(parents=True)
    (tmp_path / "other/kept").mkdir(parents=True)
    (tmp_path / "volume/link").symlink_to(tmp_path / "other")
    assert chore("empty", tmp_path / "volume") == 0
    assert {path.name for path in tmp_path.rglob("*")} == {"volume", "other", "kept"}
