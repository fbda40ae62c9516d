"""Idle stacks share their listings at a resync, which still finds what has changed behind skep's back."""

from collections import Counter

import pytest

from tests.fakes.engine import FakeEngine
from tests.sim.stack_project import Project, simulated

RESYNCS = 4


@pytest.mark.slow
def test_more_idle_stacks_cause_no_more_calls(monkeypatch: pytest.MonkeyPatch) -> None:
    calls: Counter[str] = Counter()

    def count(name: str) -> None:
        call = getattr(FakeEngine, name)
        monkeypatch.setattr(FakeEngine, name, lambda *arguments: calls.update([name]) or call(*arguments))

    count("cluster_objects")
    count("services")

    async def scene(project: Project) -> None:
        for project.name in ("a", "b", "c", "d"):
            await project.deploy()
        await project.sim.clock.sleep(60)
        calls.clear()
        await project.sim.clock.sleep(30 * RESYNCS)
        assert calls["cluster_objects"] == 3 * RESYNCS
        assert calls["services"] <= 2 * (RESYNCS + 1)
        del project.swarm.objects.all["network", "b_default"]
        await project.sim.clock.sleep(31)
        assert "b_default" in project.names("network")

    simulated(scene)()
