"""The manual's pages about the API: every command in them is run, and every route is in them."""

import re
import shutil
import subprocess
from collections.abc import Iterator
from pathlib import Path

import pytest

from skep.api.app import create_api
from skep.api.routes.metrics import MetricsSample, exposition
from tests.api.front_double import ALONE, INFO, FrontDouble
from tests.api.running import Running, running
from tests.api.whole import WholeFront

DOCS = Path(__file__).parents[2] / "docs"
PAGE = (DOCS / "reference/api.md").read_text()
COMMANDS = re.findall(r"^    (curl .*)$", PAGE, re.MULTILINE)
ENDLESS = 28
"""curl's exit code for time that is up."""


@pytest.fixture(scope="module")
def whole(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Running]:
    front = WholeFront()
    with running(front, tmp_path_factory.mktemp("api") / "s") as server:
        server.run(front.start())
        yield server
        server.run(front.stop())


@pytest.mark.slow
@pytest.mark.skipif(shutil.which("curl") is None, reason="there is no curl")
def test_every_command_works_in_its_order(whole: Running) -> None:
    assert len(COMMANDS) >= 10
    for command in COMMANDS:
        here = command.replace("/var/lib/skep/skep.sock", str(whole.path)).replace(":2476", f":{whole.port}")
        run = subprocess.run(f"{here} -sS -f --max-time 2", shell=True, capture_output=True, text=True, check=False)
        assert run.returncode == (ENDLESS if "stream" in command else 0), (command, run.stdout, run.stderr)
        assert run.stdout


def test_every_route_is_on_the_page() -> None:
    for path in create_api(FrontDouble()).openapi()["paths"]:
        shown = path.replace("{name}", "ID").replace("{which}", "node").replace("/workloads", "/groups")
        shown = shown.replace("/stacks", "/groups")
        assert f"{shown}`" in PAGE or f"{path}`".replace("{name}", "NAME") in PAGE, path


def test_every_metric_is_on_the_page() -> None:
    sample = MetricsSample(INFO, ready=True, leader=ALONE)
    names = re.findall(r"^# TYPE (skep_\S+)", exposition(sample).decode(), re.MULTILINE)
    assert len(names) >= 10
    assert [name for name in names if f"`{name}`" not in PAGE] == []
