"""A seeded run of the whole controller with a database: its volume is never destroyed, and never starts empty."""

from collections.abc import Sequence

from tests.fakes.instances import Machine
from tests.sim.controller import workload
from tests.sim.controller_run import Scenario
from tests.sim.keeper import Befall, run_kept
from tests.sim.scenario import Document

VOLUME = "data"
DATA = {"Mounts": [{"Type": "volume", "Source": VOLUME, "Target": "/data"}]}
DATABASE = workload("db", 1) | DATA
HELD_S = 700.0
"""Time for the repairs that remain after the last fault, before the data is given up."""


def run_seed(seed: int) -> None:
    """Raises AssertionError with the broken promise."""
    scenario = DataScenario(seed)
    run_kept(
        scenario, scenario.main, f"seed {seed}; alone: SKEP_SIM_SEED={seed} pytest tests/sim/data/test_data_blocks.py\n"
    )


class DataScenario(Scenario):
    """No group is deleted. In the end the data is given up, and everything has to arrive as without it."""

    _home: Machine | None = None
    _is_given_up = False

    def _prepare(self) -> None:
        super()._prepare()
        self.sim.world.watch(self._keeps_data)

    def _first(self) -> Sequence[Document]:
        return [*super()._first(), DATABASE]

    def _befalls(self) -> list[Befall]:
        others = [one for one in super()._befalls() if one not in (self._delete, self._by_hand)]
        return [*others, self._change, self._change, self._deploy_anew, self._sicken_home]

    async def _deploy_anew(self) -> None:
        await self._remove(DATABASE)
        await self._sleep(self.rng.choice([0.0, 5.0, 60.0]))
        await self._apply(DATABASE)

    async def _sicken_home(self) -> None:
        if self._home and self._home.id in self.sim.world.machines:
            self.sim.world.sicken(self._home)
            await self._sleep(self.rng.choice([30.0, 400.0]))
            await self._recover(self._home)

    async def _calm(self) -> None:
        await super()._calm()
        await self._sleep(HELD_S)
        if self._home and self._home.id in self.sim.world.machines:
            assert self.sim.world.running("db") == 1, "the database does not run, although its machine exists"
        await self._remove(DATABASE)
        await self._sleep(60.0)
        self._is_given_up = True
        manager = await self._life.core.pins._clusters.manager("managers")
        await self._life.core.pins.change("managers", manager, VOLUME, None)

    def _keeps_data(self, what: str, by_us: bool) -> str | None:
        copies = [machine for machine in self.sim.world.machines.values() if VOLUME in machine.host.volumes]
        self._home = self._home or next(iter(copies), None)
        if others := [machine.id for machine in copies if machine is not self._home]:
            return f"an empty copy of the volume on {others[0]}"
        is_destroyed = self._home is not None and by_us and what == f"machine {self._home.id} removed"
        return "a machine was destroyed with its data" if is_destroyed and not self._is_given_up else None

    def _asked(self, document: Document) -> None:
        """A failed machine with data may have a replacement beside it."""
        super()._asked(document)
        if sizes := self._sizes.get(str(document.get("ID"))):
            sizes[-1] = (sizes[-1][0], sizes[-1][1] + 1)
