"""Restart, stop, start and the dry runs of other commands, with a real control plane over a simulated engine."""

from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.api.running import running
from tests.api.whole import LateFront
from tests.cli.shell import Shell


@pytest.fixture
def shell(tmp_path: Path) -> Iterator[Shell]:
    with running(LateFront(), tmp_path / "s") as server:
        shell = Shell(server.path)
        assert shell.skep("wait", "web").code == 0
        yield shell


@pytest.mark.slow
def test_a_stop_shows_in_every_answer_until_the_start(shell: Shell) -> None:
    assert "2 containers to stop" in shell.skep("workload", "stop", "web", "--dry-run").out
    stop = shell.skep("workload", "stop", "web", "--why", "moving", "--wait")
    assert (stop.code, stop.out.splitlines()[1].split()) == (0, ["workload/web", "stopped", "1"])
    assert "0/0 Stopped: by " in stop.err and "warning" not in stop.err

    scale = shell.skep("workload", "scale", "web", "3", "--wait")
    assert (scale.code, "stays stopped" in scale.out, "Ready" in scale.err) == (0, True, False)
    assert "warning: workload/web is stopped, and does not run until `skep workload start web`" in scale.err
    restart = shell.skep("workload", "restart", "web")
    assert (restart.code, "moving. Run `skep workload start web`" in restart.err) == (1, True)

    start = shell.skep("workload", "start", "web", "--wait")
    assert (start.code, "3 containers to start" in start.out, "3/3 Ready" in start.err) == (0, True, True)


def test_a_dry_run_changes_nothing(shell: Shell, tmp_path: Path) -> None:
    (file := tmp_path / "web.yaml").write_text("{Name: web, Image: 'web:1', Count: 2}")
    for command, effect in (
        (("workload", "restart", "web"), "2 containers to replace"),
        (("workload", "scale", "web", "3"), "1 container to create"),
        (("workload", "rm", "web"), "2 containers to remove"),
        (("delete", "-f", str(file)), "2 containers to remove"),
        (("group", "destroy", "managers"), "1 machine to remove"),
    ):
        result = shell.skep(*command, "--dry-run")
        assert (result.code, effect in result.out) == (0, True), result
    assert {
        shell.skep(kind, "history", name).out.count("\n") for kind, name in (("workload", "web"), ("group", "managers"))
    } == {2}
