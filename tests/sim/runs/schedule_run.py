"""Scheduled workloads on a plain Engine, with a record of every due time and every started container."""

from collections import Counter
from collections.abc import Awaitable, Callable
from itertools import takewhile
from typing import Any

from skep.controller.control_plane import ControlPlane
from skep.model.docker.engine import StaticCluster
from skep.model.formats.timetable import timetable
from skep.model.runs.runs import Run, RunState, StoredRuns
from skep.store.documents import decode, runs_path
from skep.store.memory import MemoryStore
from tests.sim.container_hosts import Behaviour
from tests.sim.controller import Life, simulation
from tests.sim.loop import run
from tests.sim.world import World

HOUR, DAY = 3600, 86_400
SLOW, SLOW_S = "slow:1", 150
"""An image that exits after this time."""


def job(schedule: str, name: str = "job", **fields: Any) -> dict[str, Any]:
    command = {} if fields.get("Image") == SLOW else {"Args": ["exit 0"]}
    return {"Name": name, "Image": "web:1", **command, "Schedule": schedule, **fields}


class Account:
    """Counts the starts of containers on the world's one Engine, and remembers each run that was ever stored."""

    def __init__(self, world: World) -> None:
        self.runs: dict[str, Run] = {}
        self.starts: Counter[str] = Counter()
        world.behaviours[SLOW] = Behaviour(exits_after_s=SLOW_S, exit_code=0)
        self.host = host = world.add_engine("e1", "web:1", SLOW)
        emit = host.emit

        def counted(type: str, action: str, id: str, **attributes: str) -> None:
            if action == "start":
                self.starts[host.containers[id].shown.name] += 1
            emit(type, action, id, **attributes)

        host.emit = counted

    def note(self, key: str, value: bytes) -> None:
        if key.startswith(runs_path("")):
            self.runs |= {one.run.name: one.run for one in decode(StoredRuns, value).runs}

    def of(self, workload: str = "job") -> list[Run]:
        return sorted((one for one in self.runs.values() if one.workload == workload), key=lambda one: one.due_s)

    def states(self, workload: str = "job") -> list[str]:
        return [one.state.value for one in self.of(workload)]

    def check(self, spec: dict[str, Any], since_s: float, until_s: float) -> None:
        """Each due time is in exactly one record. Exactly the runs have started a container, and each only one."""
        times = timetable(spec["Schedule"], spec.get("Timezone", "")).after(since_s)
        due, counted = [*takewhile(lambda due_s: due_s <= until_s, times)], 0
        for one in (one for one in self.of(spec["Name"]) if one.due_s <= until_s):
            counted += one.count
            assert due[counted - 1] == one.due_s, one
            assert one.state in (RunState.SUCCEEDED, RunState.MISSED, RunState.SKIPPED), one
            assert self.starts[one.name] == (one.state is RunState.SUCCEEDED), one
        assert counted == len(due)
        assert self.starts.keys() <= self.runs.keys()


class _Store(MemoryStore):
    account: Account

    async def put(self, key: str, value: bytes, **checks: Any) -> int:
        version = await super().put(key, value, **checks)
        self.account.note(key, value)
        return version


class Site:
    """One server after another. Resyncs are rare, so that weeks cost little. Time starts at 08:00 UTC."""

    life: Life

    def __init__(self, seed: int) -> None:
        self.sim = sim = simulation(seed)
        sim.store, sim.resync_s, sim.static = _Store(), DAY, (StaticCluster("farm", ("sim://e1",)),)
        sim.store.account = self.account = Account(sim.world)
        self.clock, self.sleep = sim.clock, sim.clock.sleep

    @property
    def core(self) -> ControlPlane:
        return self.life.core

    async def start(self) -> None:
        self.life = self.sim.begin()
        self.sim.core = self.core
        await self.life.ready()

    async def outage(self, seconds: float) -> None:
        await self.life.kill()
        await self.sleep(seconds)
        await self.start()


def on_site(test: Callable[[Site], Awaitable[None]], seed: int = 1) -> None:
    async def main() -> None:
        site = Site(seed)
        await site.start()
        try:
            await test(site)
        finally:
            await site.life.kill()
        assert not site.sim.world.kernel.violations

    run(main, 60 * DAY)
