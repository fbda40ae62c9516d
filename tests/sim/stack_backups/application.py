"""A stack with a dumped database on one worker and its uploads on the other, under a client that writes both.

The checks look only at the simulated world, and not at what skep says about it.
"""

import asyncio
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import asynccontextmanager
from copy import deepcopy
from functools import cache
from itertools import count
from typing import Any

from skep.model.app_jobs import SCRATCH_PREFIX
from skep.model.stack_backups.stack_transfers import (
    StackTransfer,
    StackTransferKind,
    StackTransferPlanView,
    StackTransferRequest,
)
from skep.model.volume_backups.swaps import ASIDE_PREFIX, INCOMING_PREFIX
from skep.planner.volume_backups.restic_tags import SEAL_TAG
from tests.fakes.instances import Machine
from tests.fakes.restic import REPOSITORY, Content, SimRepository, writers
from tests.sim.database import Database
from tests.sim.forks import as_test_in_world

BACKUP, RESTORE, DRILL = StackTransferKind.BACKUP, StackTransferKind.RESTORE, StackTransferKind.DRILL
DATA, UPLOADS = "shop_data", "shop_uploads"
COMMANDS = {"dump_of": "data", "dump": "dump-it", "load": "load-it", "verify": "verify-it"}
POSTGRES_VARIABLES = {"POSTGRES_PASSWORD": "kV9-of-the-database", "PGDATA": "/data"}


class Application(Database):
    """Tests edit `db`, `web` and `policy`, and then call `open`.

    rows: the acknowledged ones. Each has an upload with its number.
    written_s: the wall time of each row.
    late_row: one that no set has. Data is mixed if only one of the volumes has it.
    """

    def __init__(self, seed: int, *, overview: bool) -> None:
        super().__init__(seed, overview=overview)
        self.sim.repositories[REPOSITORY.name] = REPOSITORY
        self.restic, self.databases = self.sim.world.restic, self.sim.world.databases
        self.restic.pass_s, self.restic.last_pass_s = 2.0, 2.0
        self.rows, self.late_row = list[int](), 0
        self.written_s: dict[int, float] = {}
        self._expects_losses = False
        self.policy: dict[str, Any] = {"to": REPOSITORY.name, "schedule": False, "drill": False}
        self.web = {"image": "web:1", "volumes": ["uploads:/up"], "depends_on": ["db"], "deploy": {**self.db["deploy"]}}
        self.db |= {"healthcheck": {"test": "true", "interval": "1s"}, "x-skep": dict(COMMANDS)}
        self.file = {
            "x-skep": {"backup": self.policy},
            "services": {"db": self.db, "web": self.web},
            "volumes": {"data": {}, "uploads": {}},
        }
        self.sim.world.watch(lambda what, _: self._breach())

    def use_recipe(self, **more: str) -> None:
        """Give `db` the line `database: postgres` in place of its commands. `more` are further keys of `x-skep`.

        Its variables are as the recipe needs them. If they are set before `open`, a later call restarts nothing.
        """
        self.db["environment"] = {**self.db.get("environment", {}), **POSTGRES_VARIABLES}
        self.db["x-skep"] = {"database": "postgres", **more}

    async def open(self, *losses: str) -> None:
        if {"data", "uploads"} <= self.file["volumes"].keys() and not self.labelled(DATA):
            await self.pin_apart(DATA, UPLOADS)
        await self.send(losses=losses)
        await self.sim.converged(200)
        await self.sim.clock.sleep(3)

    async def inherit(self, repository: SimRepository) -> None:
        """Deploy the stack after the loss of the Swarm that wrote this repository. Its services wait for their data."""
        self.restic.repositories[REPOSITORY.url], self.restic.numbers = deepcopy(repository), count(10**6)
        self.rows = [*self.sealed()[-1][DATA].rows]
        await self.send()
        await self.sim.clock.sleep(5)

    # --- Requests

    async def plan(self, kind: StackTransferKind, **fields: Any) -> StackTransferPlanView:
        return await self.core.sets.plan(StackTransferRequest(kind, self.name, "ann", **fields))

    async def start(self, kind: StackTransferKind, **fields: Any) -> StackTransfer:
        return await self.core.sets.start(StackTransferRequest(kind, self.name, "ann", **fields))

    async def result(self, within_s: float = 3600) -> StackTransfer:
        transfer = await self.core.sets.get(self.name, wait_s=within_s)
        assert not transfer.is_active, transfer
        return transfer

    async def do(self, kind: StackTransferKind, **fields: Any) -> StackTransfer:
        """A transfer that must succeed without a warning."""
        started = await self.start(kind, **fields)
        transfer = await self.core.sets.get(self.name, started.id, wait_s=3600)
        assert (transfer.state, transfer.error, transfer.warning) == ("succeeded", "", ""), transfer
        return transfer

    async def back_up_and_go_on(self) -> StackTransfer:
        backup = await self.do(BACKUP)
        await self.sim.clock.sleep(2)
        self.late_row = self.rows[-1]
        return backup

    async def reach(self, step: str) -> None:
        """Return as soon as the step is stored. `volumes:pin` is one of the inner transfer."""
        outer, inner, reached = self.core.sets.records, self.core.transfers.records, asyncio.Event()

        def look(*_: str) -> None:
            steps = [f"volumes:{stored.transfer.step}" for stored in inner.unfinished()]
            if step in [*steps, *(running.kind for stored in outer.unfinished() for running in stored.running)]:
                reached.set()

        for records in (outer, inner):
            records.listeners.append(look)
        look()
        async with asyncio.timeout(900):
            await reached.wait()

    # --- The world

    def home(self, volume: str) -> Machine:
        [name] = self.labelled(volume)
        return self.sim.world.machines[name]

    def content(self, volume: str) -> Content:
        return self.restic.content(self.home(volume).host, volume) or Content()

    def serving(self, volume: str) -> list[Machine]:
        """The machines on which a service writes the volume. One that is cut off serves nobody."""
        machines = self.sim.world.machines.values()
        return [m for m in machines if m.host.running and m.host.alive and writers(m.host, volume)]

    def leftovers(self) -> list[str]:
        names = [*(service.name for service in self.swarm.services.listed()), *self.names("network")]
        volumes = [name for machine in self.sim.world.machines.values() for name in machine.host.volumes]
        return [name for name in names if name.startswith("skep-")] + [
            v for v in volumes if v.startswith((SCRATCH_PREFIX, INCOMING_PREFIX, ASIDE_PREFIX))
        ]

    def sealed(self) -> list[dict[str, Content]]:
        """By volume, the snapshots that each seal names."""
        repository = self.restic.repository
        return [
            {part.path.rpartition("/")[2]: part.content for part in repository.snapshots if part.id in str(seal.tags)}
            for seal in repository.tagged(SEAL_TAG)
        ]

    def lost_rows(self) -> set[int]:
        """The rows and uploads that no intact volume has, and no snapshot of replaced data."""
        lost = set[int]()
        for volume in (DATA, UPLOADS):
            copies = [self.restic.content(machine.host, volume) for machine in self.sim.world.machines.values()]
            copies += (
                saved.content for saved in self.restic.repository.tagged("skep.replaced") if volume in saved.path
            )
            lost |= set(self.rows).difference(*(copy.rows for copy in copies if copy and not copy.torn))
        return lost

    def expect_losses(self) -> None:
        """End the client, and let the volumes go back to different times, as with a dump that is newer than its set."""
        self._expects_losses = True
        self.rows.clear()

    async def commit(self) -> None:
        while True:
            if not self._expects_losses and (web := self.serving(UPLOADS)) and (db := self.serving(DATA)):
                row = len(self.rows) + 1
                self.restic.write(web[0].host, UPLOADS, row)
                self.restic.write(db[0].host, DATA, row)
                self.rows.append(row)
                self.written_s[row] = self.sim.clock.wall_s()
            await self.sim.clock.sleep(0.5)

    def _breach(self) -> str | None:
        used = {v: self.restic.content(m.host, v) or Content() for v in (DATA, UPLOADS) for m in self.serving(v)}
        for volume, content in used.items():
            if content.torn or (self.rows and not content.rows):
                return f"a service runs on a torn or empty volume {volume}"
        if self._expects_losses:
            return None
        if len(used) == 2 and not set(used[DATA].rows) <= set(used[UPLOADS].rows):
            return "rows lack their uploads"
        return "the services run on mixed data" if len({self.late_row in c.rows for c in used.values()}) > 1 else None


@asynccontextmanager
async def under_client(app: Application) -> AsyncIterator[None]:
    """Form the application's Swarm, and let its client write. In the end, no row may be lost."""
    client = asyncio.create_task(app.commit())
    try:
        await app.life.ready()
        await app.form_swarm()
        app.restic.add_secret(app.swarm)
        yield
        assert not client.done()
        assert not app.sim.world.violations, app.sim.world.violations[:3]
        assert not app.lost_rows(), "rows are lost"
    finally:
        client.cancel()
        await app.life.kill()


@asynccontextmanager
async def formed_application(seed: int = 1, overview: bool = False) -> AsyncIterator[Application]:
    """A world whose Swarm is formed, and whose stack is not deployed yet."""
    app = Application(seed, overview=overview)
    async with under_client(app):
        yield app


def with_application(
    test: Callable[[Application], Awaitable[None]], seed: int = 1, *, overview: bool = False
) -> Callable[[], None]:
    """Run a test in virtual time, on a `formed_application` of its own."""
    return as_test_in_world(test, formed_application, seed, overview)


@cache
def repository_of_a_lost_swarm() -> SimRepository:
    """It has one set. Call this outside a simulation."""
    found = []

    async def back_up(app: Application) -> None:
        await app.open()
        await app.do(BACKUP)
        found.append(app.restic.repository)

    with_application(back_up, seed=7)()
    found[0].locks.clear()
    return found[0]
