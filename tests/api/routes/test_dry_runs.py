"""The routes that preview a change, with a real control plane behind them."""

from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.api.running import Running, running
from tests.api.whole import LateFront

WEB = "/v1/workloads/web"
SPEC = "Name: {}\nCluster: farm\nImage: web:1\nCount: 3\n"
FILES = [{"name": "two.yml", "text": "---\n".join(map(SPEC.format, ("web", "new")))}]


@pytest.fixture
def api(tmp_path: Path) -> Iterator[Running]:
    with running(LateFront(), tmp_path / "s") as server:
        yield server


def test_a_command_is_confirmed_by_the_generation_of_its_plan(api: Running) -> None:
    commands = ["apply", "scale", "retry", "pause", "restart", "stop", "delete"]
    assert api.request("GET", f"{WEB}/commands") == (200, commands)
    _, plan = api.request("POST", f"{WEB}/scale/plan", {"count": 4})
    assert (plan["generation"], plan["changed"]) == (1, ["Count 2 -> 4"])
    for command, change in (("retry", "configured"), ("pause", "paused"), ("resume", "unchanged")):
        assert api.request("POST", f"{WEB}/{command}/plan")[1]["change"] == change
    assert [one["change"] for one in api.request("POST", f"{WEB}/delete/plan")[1]] == ["removed"]
    assert api.request("POST", f"{WEB}/scale", {"count": 4, "ifGeneration": 1})[0] == 200

    assert api.request("POST", f"{WEB}/scale/plan", {"count": 5, "ifGeneration": 1})[1]["reason"] == "Conflict"
    for route in ("retry", "pause", "resume", "delete/plan"):
        assert api.request("POST", f"{WEB}/{route}?if_generation=1")[1]["reason"] == "Conflict"
    for route in ("restart", "stop", "start", "stop/plan"):
        assert api.request("POST", f"{WEB}/{route}", {"ifGeneration": 1})[1]["reason"] == "Conflict"
    assert [one["generation"] for one in api.request("GET", f"{WEB}/history")[1]] == [2, 1]
    assert api.request("GET", "/v1/groups/absent/commands")[0] == 404


def test_the_plan_of_a_file_has_its_changed_lines_and_generations(api: Running) -> None:
    _, plans = api.request("POST", "/v1/plan", {"files": FILES, "cachedImages": True})
    assert [plan["positions"] for plan in plans] == [[{"file": "two.yml", "line": line}] for line in (4, 6)]
    generations = [{"key": plan["key"], "generation": plan["generation"]} for plan in plans]
    other = [{"key": "workload/other", "generation": 0}]
    _, problem = api.request("POST", "/v1/apply", {"files": FILES, "ifGenerations": other})
    assert problem["error"] == "ifGenerations: workload/other is not in the files"
    statuses = [api.request("POST", "/v1/apply", {"files": FILES, "ifGenerations": generations})[0] for _ in range(2)]
    assert statuses == [200, 409]
