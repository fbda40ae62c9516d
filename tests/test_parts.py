"""Every test belongs to a part, and scripts/test runs tiers and parts as its usage says."""

import os
import pty
import re
import shutil
import subprocess
import sys
from dataclasses import dataclass
from pathlib import Path

import pytest

from tests.parts import PARTS, QUICK, TESTS

ROOT = TESTS.parent


def test_every_test_file_belongs_to_a_part() -> None:
    paths = {path for part in PARTS for path in part.paths()}
    files = [*TESTS.rglob("test_*.py"), *TESTS.rglob("*_test.py")]
    assert Path(__file__) in files
    assert [file for file in files if not paths & {file, *file.parents}] == []


def test_every_part_and_pattern_has_files() -> None:
    assert [part.name for part in PARTS if not part.paths()] == ["pythons"]
    patterns = [pattern for part in (*PARTS, QUICK) for pattern in part.patterns.split()]
    assert [pattern for pattern in patterns if not any(TESTS.glob(pattern))] == []


def test_scripts_test_finds_every_test_that_is_marked_quick() -> None:
    """Neither it nor .ci/run would run such a test in another place."""
    marked = {file for file in TESTS.rglob("test_*.py") if "pytest.mark.quick" in file.read_text()} - {Path(__file__)}
    assert marked == {path for path in QUICK.paths() if path.is_relative_to(TESTS / "e2e")}


def test_the_guide_says_when_to_run_each_part() -> None:
    guide = (ROOT / "docs/internals/testing.md").read_text()
    assert [part.name for part in PARTS if f"`{part.name}`" not in guide] == []


TOY_PARTS = """
import sys
paths = {"first": "tests/first tests/e2e tests/sim", "second": "tests/second", "quick": "tests/first tests/e2e/"}
print(*(paths[sys.argv[1]].split() if sys.argv[1:] else ["first", "second"]), sep="\\n")
"""

TOY_TEST = """
import os, time, pytest
pytestmark = [getattr(pytest.mark, mark) for mark in {marks}]
def test_it():
    with open("ran", "a") as ran:
        print("{name}", file=ran)
    exec(os.environ.get("{name}", ""))
"""

TOY_ENV = {"PATH": os.environ["PATH"], "PYTEST_DISABLE_PLUGIN_AUTOLOAD": "1", "TERM": "xterm"}

TOY_MARKS = {
    "first/cheap": ["quick"],
    "first/timed": [],
    "first/costly": ["slow"],
    "e2e/swarm": ["docker", "quick"],
    "first/site": ["docker", "alone", "ci"],
    "sim/seed": ["ci"],
    "sim/restore": ["slow", "guard"],
    "second/real": ["docker"],
}


@dataclass(frozen=True)
class Checkout:
    """The real scripts/test, with two parts of toy tests."""

    folder: Path

    def call(self, *arguments: str, **variables: str) -> subprocess.CompletedProcess[str]:
        """A variable with the name of a test holds code for that test."""
        (self.folder / "ran").write_text("")
        env = TOY_ENV | variables
        command = [self.folder / "scripts" / "test", *arguments]
        return subprocess.run(command, env=env, capture_output=True, text=True, timeout=600, check=False)

    def run(self, *arguments: str, **variables: str) -> tuple[int, str]:
        """The exit code, and the tests that ran."""
        done = self.call(*arguments, **variables)
        print(done.stdout, done.stderr)
        return done.returncode, " ".join(sorted((self.folder / "ran").read_text().split()))


@pytest.fixture
def checkout(tmp_path: Path) -> Checkout:
    shutil.copytree(ROOT / "scripts", tmp_path / "scripts")
    (tmp_path / "scripts" / "setup").write_text('#!/bin/sh\necho "$1" >level\n')
    (tmp_path / ".venv").symlink_to(sys.prefix)
    (tmp_path / "pytest.ini").write_text("[pytest]\naddopts = -p xdist -p timeout --disable-warnings\n")
    for path, marks in TOY_MARKS.items():
        folder, name = path.split("/")
        (tmp_path / "tests" / folder).mkdir(parents=True, exist_ok=True)
        (tmp_path / "tests" / folder / f"test_{name}.py").write_text(TOY_TEST.format(name=name, marks=marks))
    (tmp_path / "tests" / "parts.py").write_text(TOY_PARTS)
    (tmp_path / "tests" / "__init__.py").touch()
    shutil.copy(TESTS / "stages.py", tmp_path / "tests")
    (tmp_path / "tests" / "test_nothing.py").touch()
    return Checkout(tmp_path)


@pytest.mark.slow
@pytest.mark.parametrize(
    ("arguments", "level", "ran"),
    [
        ("", "--test", "cheap swarm"),
        ("--ci", "--dev", "restore seed site timed"),
        ("first", "--dev", "cheap costly restore seed site swarm timed"),
    ],
)
def test_each_tier_runs_its_tests_once(checkout: Checkout, arguments: str, level: str, ran: str) -> None:
    assert checkout.run(*arguments.split(), PYTEST_ADDOPTS="-v -k seed") == (0, ran)
    assert (checkout.folder / "level").read_text() == f"{level}\n"


@pytest.mark.slow
def test_only_a_failure_shows_the_output_of_tests(checkout: Checkout) -> None:
    noise = "os.write(2, b'noi' + b'se')"
    passed = checkout.call(swarm=noise)
    assert [line for line in passed.stdout.splitlines()[:-1] if not re.match(r" +\d+ s  ", line)] == [
        "== quick, with Docker",
        "== quick, in real time",
        "in real time: 1 passed",
        "with Docker: 1 passed",
    ]
    assert (passed.returncode, passed.stderr) == (0, "")
    failed = checkout.call(swarm=f"{noise}; 1/0")
    assert (failed.returncode, "noise" in failed.stdout, "ZeroDivisionError" in failed.stdout) == (1, True, True)


@pytest.mark.slow
@pytest.mark.parametrize("is_terminal", [False, True], ids=["log", "terminal"])
def test_progress_and_failures_show_while_a_test_runs(checkout: Checkout, is_terminal: bool) -> None:
    wanted = " s  0 of 1, at test_swarm.py; in virtual time: 2 of 2, 1 failed"
    held = "while not os.path.exists('seen'): time.sleep(0.1)"
    env = TOY_ENV | {"swarm": held, "seed": "1/0", "SKEP_TEST_LIMIT_S": "600"}
    reader, writer = pty.openpty() if is_terminal else os.pipe()
    command = [checkout.folder / "scripts" / "test", "first"]
    with os.fdopen(reader) as output, subprocess.Popen(command, env=env, stdout=writer) as process:
        os.close(writer)
        line = next(line for line in output if wanted in line)
        (checkout.folder / "seen").touch()
        assert any("== first failed" in later for later in output)
    assert (process.returncode, "\x1b" in line) == (1, is_terminal)


@pytest.mark.slow
def test_a_file_with_tests_of_all_stages_runs_each_once(checkout: Checkout) -> None:
    cases = "[0, pytest.param(1, marks=mark.docker), pytest.param(2, marks=[mark.docker, mark.alone])]"
    text = f"import pytest\nfrom pytest import mark\n@mark.parametrize('n', {cases})\ndef test_it(n): pass\n"
    (checkout.folder / "tests" / "second" / "test_real.py").write_text(text)
    counts = checkout.call("second").stdout.splitlines()[-4:-1]
    assert counts == ["alone: 1 passed", "in real time: 1 passed", "with Docker: 1 passed"]


@pytest.mark.slow
def test_a_long_run_goes_on_after_a_failure_and_resumes(checkout: Checkout) -> None:
    assert checkout.run("--long", costly="1/0", seed="1/0") == (1, "cheap costly real restore seed site swarm timed")
    assert [line.endswith(" -") for line in checkout.call("--list").stdout.splitlines()[1:]] == [True, False]
    assert checkout.run("--long", "--last-failed") == (0, "costly seed")
    assert checkout.run("--long", "--resume") == (0, "cheap costly restore seed site swarm timed")
    assert checkout.run("--long", "--resume") == (0, "")


@pytest.mark.slow
@pytest.mark.parametrize("code", ["pytest.skip()", "os._exit(0)"])
def test_a_skip_or_a_crash_ends_an_earlier_pass(checkout: Checkout, code: str) -> None:
    assert checkout.run("second") == (0, "real")
    assert checkout.run("second", real=code) == (1, "real")
    assert checkout.run("second", "--resume") == (0, "real")


@pytest.mark.slow
def test_a_file_that_cannot_be_collected_fails_its_part(checkout: Checkout) -> None:
    (checkout.folder / "tests" / "second" / "test_broken.py").write_text("import missing\n")
    assert checkout.run("second") == (1, "real")


@pytest.mark.slow
def test_a_part_that_hangs_ends_at_its_limit(checkout: Checkout) -> None:
    done = checkout.call("first", seed="time.sleep(900)", SKEP_TEST_LIMIT_S="15")
    assert (done.returncode, "first reached its limit of 15 s" in done.stderr) == (1, True)


def test_unknown_parts_are_named_before_anything_is_installed(checkout: Checkout) -> None:
    done = checkout.call("first", "third", "--fast")
    assert (done.returncode, (checkout.folder / "level").exists()) == (1, False)
    assert "No such part or option: third --fast. The parts are: first second." in done.stderr
