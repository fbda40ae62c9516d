"""A stack with a dumped database and four volumes of files, under a client that writes each row to all five."""

import asyncio
from collections.abc import AsyncIterator, Awaitable, Callable, Iterator, Sequence
from contextlib import asynccontextmanager
from typing import TypeVar

from skep.model.stack_backups.stack_transfers import StackTransfer, StackTransferKind
from skep.model.volume_backups.transfers import StoredTransfer
from tests.fakes.host_control import System
from tests.fakes.restic import TICK_S, Content
from tests.sim.forks import run_in_fork
from tests.sim.stack_backups.application import BACKUP, DATA, RESTORE, UPLOADS, Application, under_client

T = TypeVar("T")

FILES = (UPLOADS, "shop_logs", "shop_mail", "shop_photos")


class FiveVolumes(Application):
    """`web` has the first two volumes of `files`, and `mailer` the others. Only `web` may be on a second node."""

    def __init__(self, files: Sequence[str]) -> None:
        self.files, self.volumes = files, (DATA, *files)
        self.is_writing = True
        super().__init__(seed=1, overview=False)
        self.restic.stagger_s = TICK_S
        names = [volume.removeprefix("shop_") for volume in files]
        mounts = [f"{name}:/{name}" for name in names]
        self.file["volumes"] = {name: {} for name in ("data", *names)}
        self.web["volumes"] = mounts[:2]
        if mounts[2:]:
            self.file["services"]["mailer"] = self.web | {"volumes": mounts[2:]}

    async def open_on(self, nodes: int, *, swaps: bool) -> None:
        for volume in self.volumes:
            is_apart = nodes == 2 and volume in self.files[:2]
            await (self.pin_apart(DATA, volume) if is_apart else self.pin_apart(volume))
        await self.open()
        assert len({self.home(volume).id for volume in self.volumes}) == nodes
        await self.let_machines_stay_dead()
        if self.policy["while"] == "frozen":
            self.sim.node_endpoints["managers"] = "ssh://{hostname}"
        for system in self.systems():
            system.swap_obstacle = "" if swaps else "its disk is unusual"

    def systems(self) -> list[System]:
        """Those of the volumes' hosts."""
        return [self.sim.systems[name] for name in dict.fromkeys(self.home(v).host.name for v in self.volumes)]

    async def begin(self, kind: StackTransferKind) -> None:
        await self.start(kind, force=kind is RESTORE)

    def volume_transfer(self) -> StoredTransfer:
        """The newest transfer of the real volumes."""
        transfers = self.core.transfers.records.of_stack("managers", self.name)
        return max(transfers, key=lambda stored: stored.transfer.created_s)

    # --- Batches

    async def hold_batch(self, step: str, *, is_finished: bool) -> str:
        """Hold the first batch that has done this step for one volume, or for all. Returns its name."""
        held = asyncio.get_running_loop().create_future()
        numbers: dict[str, set[int]] = {}

        def holds(name: str, ended: set[int]) -> bool:
            own = numbers.setdefault(name, set(self._orders(name, step)))
            if not held.done() and own & ended and (own <= ended or not is_finished):
                held.set_result(name)
            return held.done() and held.result() == name

        self.restic.holds_batch = holds
        return await asyncio.wait_for(held, 300)

    def _orders(self, name: str, step: str) -> Iterator[int]:
        """The numbers of a batch's orders for this step."""
        for stored in self.core.transfers.records.unfinished():
            yield from (job.place.number for job in stored.jobs if (job.name, job.step) == (name, step))
        if name.startswith(f"skep-{step}-") and step == "fetch":
            [outer] = self.core.sets.records.unfinished()
            yield from outer.steps[int(name.rpartition("-")[2])].batch

    def release_batch(self) -> None:
        self.restic.holds_batch = lambda name, ended: False

    def kill_job(self, name: str) -> None:
        [task] = self.swarm.services.named(name).tasks
        self.swarm.services.kill(task.container_id)

    def lose_logs(self) -> None:
        """Drop the past and future lines of all jobs that have started, as a full disk may."""
        self.restic.logs |= {id: (host, []) for id, (host, _) in self.restic.logs.items()}

    # --- The client and the checks

    async def commit(self) -> None:
        while True:
            if self.is_writing and all(map(self.serving, self.volumes)):
                self.rows.append(len(self.rows) + 1)
                for volume in self.volumes:
                    self.restic.write(self.home(volume).host, volume, self.rows[-1])
            await self.sim.clock.sleep(1)

    def _breach(self) -> str | None:
        used = [self.restic.content(m.host, v) or Content() for v in self.volumes for m in self.serving(v)]
        if any(content.torn for content in used):
            return "a service runs on a torn volume"
        is_mixed = len({self.late_row in content.rows for content in used}) > 1
        return "the services run on mixed data" if is_mixed else None

    def lost_rows(self) -> set[int]:
        lost = set[int]()
        repository = self.restic.repository
        replaced = [saved for saved in repository.tagged("skep.replaced") if repository.can_read(saved)]
        for volume in self.volumes:
            copies = [self.content(volume), *(saved.content for saved in replaced if saved.path.endswith(volume))]
            lost |= set(self.rows).difference(*(copy.rows for copy in copies if not copy.torn))
        return lost

    async def check_end(self) -> StackTransfer:
        """The services return with the data that the result claims, and a new set restores exactly."""
        transfer = await self.result()
        has_succeeded = transfer.state == "succeeded"
        await self.check_services(is_restored=transfer.kind is RESTORE and has_succeeded)
        has_new_set = transfer.kind is BACKUP and has_succeeded
        assert len(self.sealed()) == 1 + has_new_set, transfer
        if has_new_set:
            assert self.late_row in self.sealed()[-1][DATA].rows
            await self.check_restore()
        return transfer

    async def check_services(self, *, is_restored: bool) -> None:
        """All services run, on all rows or on those of the first set and later writes. No job is left."""
        await self.sim.until(lambda _: all(map(self.serving, self.volumes)) and not self.leftovers(), 400)
        for volume in self.volumes:
            rows, saved = self.content(volume).rows, self.sealed()[0][volume].rows
            if is_restored:
                assert (rows[: len(saved)], self.late_row in rows) == (saved, False), volume
            else:
                assert rows == tuple(self.rows), volume

    async def check_restore(self) -> None:
        """End the client, and restore the newest set. Each of its rows must have its files."""
        self.is_writing = False
        await self.do(RESTORE, force=True)
        parts = self.sealed()[-1]
        for volume in self.volumes:
            assert (self.content(volume).rows, parts[volume].torn) == (parts[volume].rows, False), volume
            assert set(parts[DATA].rows) <= set(parts[volume].rows), volume


@asynccontextmanager
async def _backed_up(nodes: int, mode: str, files: Sequence[str], swaps: bool) -> AsyncIterator[FiveVolumes]:
    app = FiveVolumes(files)
    app.policy["while"] = mode
    async with under_client(app):
        await app.open_on(nodes, swaps=swaps)
        await app.back_up_and_go_on()
        await app.sim.clock.sleep(15)  # a prune follows the first backup
        yield app


def run_five(
    test: Callable[[FiveVolumes], Awaitable[T]],
    nodes: int = 1,
    mode: str = "frozen",
    files: Sequence[str] = FILES,
    *,
    swaps: bool = False,
) -> T:
    """Run a test in virtual time, in a fork. The stack has one set, and newer rows. `mode` is its policy's `while`.

    Unless it `swaps`, a restore writes the volumes during its stop.
    """
    return run_in_fork(test, _backed_up, nodes, mode, tuple(files), swaps)
