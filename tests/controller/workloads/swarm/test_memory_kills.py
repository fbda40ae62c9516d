"""A container that was killed for lack of memory says so, on plain Engines and on Swarms."""

from collections.abc import Sequence
from dataclasses import dataclass, replace
from typing import cast

import pytest

from skep.controller.workloads.swarm.memory_kills import UNCONFIRMED, MemoryKills
from skep.model.docker.engine import Container, Node, Task
from skep.model.errors import UnavailableError
from skep.model.phrases import OUT_OF_MEMORY
from skep.ports import Engine
from tests.controller.lab import Lab, on

NODE = Node("n1", 1, "n1", "", "worker", "active", "ready", "", "", False, "", {}, {})
KILLED = Task("t1", "s1", "n1", 1, "failed", "shutdown", "", "task: non-zero exit (137)", "c1", 0)


@on("alpha")
async def test_an_exit_keeps_its_cause_in_later_listings(lab: Lab) -> None:
    hungry, killed = lab.put("alpha"), lab.put("alpha", slot="2")
    hungry.out_of_memory = True
    hungry.end(137)
    killed.end(137)
    for _ in range(2):
        details = [member.detail for member in (await lab.look()).members]
        assert details == [f"exited with code 137: {OUT_OF_MEMORY}", "exited with code 137"]


@dataclass
class OneNode:
    """The engine of a Swarm of one node. If `oom_killed` is None, it cannot inspect containers."""

    oom_killed: bool | None
    inspections: int = 0

    async def nodes(self) -> Sequence[Node]:
        return [NODE]

    async def container(self, container: str) -> Container:
        self.inspections += 1
        if self.oom_killed is None:
            raise UnavailableError("no response")
        return Container(container, "web.1", "web:1", "exited", {}, 0.0, oom_killed=self.oom_killed)


@pytest.mark.parametrize(
    ("oom_killed", "limited", "added"),
    [(True, False, f": {OUT_OF_MEMORY}"), (False, True, ""), (None, True, f": {UNCONFIRMED}"), (None, False, "")],
)
async def test_a_node_is_asked_once_why_a_task_was_killed(oom_killed: bool | None, limited: bool, added: str) -> None:
    engine = OneNode(oom_killed)

    async def engine_of(cluster: str, node: Node) -> Engine:
        return cast("Engine", engine)

    kills = MemoryKills(engine_of)
    sick = replace(KILLED, id="t2", error=f"{KILLED.error}: dockerexec: unhealthy container")
    for _ in range(2):
        tasks = await kills.explained("prod", cast("Engine", engine), [KILLED, sick], limited=limited)
        assert [task.error for task in tasks] == [KILLED.error + added, sick.error]
        assert [task.oom_killed for task in tasks] == [bool(oom_killed), False]
    assert engine.inspections == 1
