"""The first line of a release's command, under real shells, and the logs that cannot show its absence."""

import subprocess

import pytest

from skep.model.json import JsonObject, list_at
from skep.model.logs.logs import SECOND_NS, LogLine
from skep.planner.render.overrides import FIRST_LINE, as_written, with_first_line
from skep.planner.stacks.release_commands import may_be_rotated

JOB: JsonObject = {"Labels": {}, "TaskTemplate": {"ContainerSpec": {"Args": ["/bin/sh", "-c", "expr 6000 + 42"]}}}


@pytest.mark.parametrize(
    ("script", "runs"),
    [
        ('exec "$@"', True),
        ('eval "$@"', True),
        ('sh -c "$*"', True),
        ("exec $@", False),
        ('eval exec "$@"', False),
        ('set -x; echo "$@"; echo $*', False),
    ],
)
def test_the_line_comes_exactly_if_the_command_runs(script: str, runs: bool) -> None:
    arguments = map(str, list_at(with_first_line(JOB), "TaskTemplate", "ContainerSpec", "Args"))
    done = subprocess.run(["sh", "-c", script, "sh", *arguments], capture_output=True, text=True, check=True)
    assert (FIRST_LINE in done.stdout + done.stderr, "6042" in done.stdout) == (runs, runs)


def test_comparisons_do_not_see_the_line() -> None:
    assert as_written(with_first_line(JOB)) == JOB


def line(at_s: int) -> LogLine:
    return LogLine(at_s * SECOND_NS, False, "text")


@pytest.mark.parametrize(
    ("before", "now", "started_s", "expected"),
    [
        (None, None, 100, False),
        (None, line(101), 100, False),
        (None, line(130), 100, True),
        (None, line(130), 0, False),
        (line(101), line(101), 0, False),
        (line(101), line(103), 0, True),
        (line(101), None, 0, True),
    ],
)
def test_a_rotated_log_proves_nothing(
    before: LogLine | None, now: LogLine | None, started_s: float, expected: bool
) -> None:
    assert may_be_rotated(before, now, started_s) == expected
