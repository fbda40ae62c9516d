"""`--dry-run` prints a plan and changes nothing, with a real control plane behind the routes."""

import json
from collections.abc import Iterator
from pathlib import Path

import pytest

from skep.cli.views.tables import objects
from tests.api.running import Running, running
from tests.api.whole import LateFront
from tests.cli.shell import Shell
from tests.sim.controller import workers, workload


@pytest.fixture
def server(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Running]:
    monkeypatch.chdir(tmp_path)
    for size in ("small", "large"):
        Path(f"{size}.json").write_text(json.dumps(workers(1, Size=size)))
    Path("web.json").write_text(json.dumps({**workload("web", 2), "Cluster": "farm", "Env": ["A=b"]}))
    with running(LateFront(), tmp_path / "s") as server:
        yield server


@pytest.mark.slow
def test_only_the_command_without_dry_run_changes_the_object(shell: Shell) -> None:
    def stored() -> list[object]:
        views = objects(json.loads(shell.skep("status", "-o", "json").out))
        return [(view["generation"], view["paused"]) for view in views]

    for line in (
        "apply -f web.json",
        "workload rollback web --to 1 --if-generation 2",
        "workload submit web.json",
        "workload retry web",
        "workload pause web",
        "workload resume web",
        "group commit small.json",
        "group commit large.json",
        "group rollback workers --to 1",
    ):
        before = stored()
        result = shell.skep(*line.split(), "--dry-run", "--why", "a test")
        assert (result.code, result.err, stored()) == (0, "", before), line
        assert result.out.split()[:3] == ["KEY", "CHANGE", "ACTION"], line
        assert shell.skep(*line.split()).code == 0, line
        assert stored() != before, line
