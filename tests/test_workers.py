"""How tests are shared out to workers."""

import re
import subprocess
import sys
from collections import defaultdict

import pytest

from tests.workers import IN_PARTS, LONGEST_FIRST, ONE_WORLD, TESTS, group

ROOT = TESTS.parent
TWO_FILES = "tests/controller/test_engine_loss.py", "tests/planner/explain/test_forecast.py"


def test_files_of_one_world_are_one_group_and_functions_of_some_are_groups() -> None:
    assert {group(f"{file}::test_it") for file in ONE_WORLD} == {"one world"}
    assert {group(f"{file}::test_it[one-two]") for file in IN_PARTS} == {f"{file}::test_it" for file in IN_PARTS}
    assert group("tests/cli/test_wait.py::test_it[a::b]") == "tests/cli/test_wait.py"


@pytest.mark.slow
def test_the_longest_files_with_docker_are_collected_first() -> None:
    files = [f"tests/e2e/data/test_{name}.py" for name in ("volume_commands", "data_stays", "backups")]
    command = [sys.executable, "-m", "pytest", "--collect-only", "-q", "-p", "no:cacheprovider", *files]
    listed = subprocess.check_output(command, cwd=ROOT, text=True, timeout=120)
    assert list(dict.fromkeys(re.findall(r"^(.+?)::", listed, re.MULTILINE))) == files[::-1]


def test_all_files_that_are_named_are_there() -> None:
    assert [name for name in (*IN_PARTS, *LONGEST_FIRST) if not (ROOT / name).is_file()] == []


def test_tests_that_get_only_spare_cpu_time_use_no_real_clock_or_server() -> None:
    (folders,) = re.findall(r"^timeless='\^tests/\((.*?)\)", (ROOT / "scripts" / "test").read_text(), re.MULTILINE)
    files = [file for folder in folders.split("|") for file in (TESTS / folder).rglob("*.py")]
    real = re.compile(
        r"SystemClock|mark\.docker|asyncio\.run\(|time\.sleep|^from tests\.(e2e|engines|api\.\w*running)", re.MULTILINE
    )
    assert files
    assert [file for file in files if real.search(file.read_text())] == []


@pytest.mark.slow
def test_a_worker_runs_a_whole_group() -> None:
    """With the very pytest and xdist that are installed."""
    options = ("-v", "-n", "2", "--dist", "loadscope", "--no-loadscope-reorder", "-p", "no:cacheprovider")
    command = [sys.executable, "-m", "pytest", *options, "-o", "console_output_style=classic", *TWO_FILES]
    done = subprocess.run(command, cwd=ROOT, capture_output=True, text=True, timeout=120, check=True)
    workers: dict[str, set[str]] = defaultdict(set)
    for worker, file in re.findall(r"^\[(gw\d)\] PASSED ([^:]+)::", done.stdout, re.MULTILINE):
        workers[file].add(worker)
    assert sorted(map(sorted, workers.values())) == [["gw0"], ["gw1"]], done.stdout
