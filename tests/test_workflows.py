"""GitHub's workflows are valid and pinned, and the weekly one runs every part."""

import json
import os
import re
import subprocess
import sys
from pathlib import Path

import pytest
from ruamel.yaml import YAML

from tests.engines import conda
from tests.parts import PARTS, TESTS

ROOT = TESTS.parent
WORKFLOWS = sorted(ROOT.glob(".github/workflows/*"))
WEEKLY_JOBS = YAML(typ="safe").load(ROOT / ".github/workflows/weekly.yml")["jobs"]


@pytest.mark.ci
def test_actionlint_accepts_the_workflows() -> None:
    done = subprocess.run([conda.program("actionlint"), *WORKFLOWS], capture_output=True, text=True, check=False)
    assert done.returncode == 0, done.stdout + done.stderr


def test_actions_are_pinned_by_commit() -> None:
    actions = [action for file in WORKFLOWS for action in re.findall(r"uses: (\S+)", file.read_text())]
    assert actions
    assert [action for action in actions if not re.search(r"@[0-9a-f]{40}$", action)] == []


def test_the_weekly_matrix_has_every_part(tmp_path: Path) -> None:
    output = tmp_path / "output"
    env = {"PATH": f"{Path(sys.executable).parent}:{os.defpath}", "GITHUB_OUTPUT": str(output)}
    subprocess.run(["bash", "-ec", WEEKLY_JOBS["list"]["steps"][-1]["run"]], cwd=ROOT, env=env, check=True)
    name, parts = output.read_text().split("=")
    assert (name, json.loads(parts)) == ("parts", [part.name for part in PARTS])
    assert WEEKLY_JOBS["part"]["strategy"]["matrix"] == {"part": "${{ fromJSON(needs.list.outputs.parts) }}"}
