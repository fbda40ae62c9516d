"""A database that commits all the time while its volume is copied, and the faults that befall the copy.

The checks look only at the simulated world, and not at what skep says about it.
"""

import asyncio
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import asynccontextmanager
from itertools import count
from typing import Any

from skep.model import leadership
from skep.model.restic.restic import HELPER_LABEL
from skep.model.volume_backups.transfers import Transfer, TransferKind, TransferRequest, TransferStep
from skep.model.volumes.volumes import Pin
from skep.planner.volume_backups.reports import EMPTY_SNAPSHOT
from skep.store.documents import decode, pin_path
from tests.fakes.host import Host
from tests.fakes.instances import Machine
from tests.fakes.restic import REPOSITORY, Content, writers
from tests.sim.database import VOLUME, Database
from tests.sim.forks import as_test_in_world
from tests.sim.stack_backups.application import Application

BACKUP, RESTORE, MOVE = TransferKind.BACKUP, TransferKind.RESTORE, TransferKind.MOVE


class Shop(Database):
    """`rows` are the acknowledged ones. A restore may take them from its copy while `is_restoring`."""

    def __init__(self, seed: int, *, overview: bool) -> None:
        super().__init__(seed, overview=overview)
        self.sim.repositories[REPOSITORY.name] = REPOSITORY
        self.file["x-skep"] = {"backup": False}
        self.restic, self.rows, self.is_restoring = self.sim.world.restic, list[int](), False
        self.restic.pass_s, self.restic.last_pass_s = 3.0, 2.0
        self.sim.world.watch(lambda what, _: self._breach())

    async def open(self) -> tuple[Machine, Machine]:
        """Deploy the stack, and return the worker with the database and the other one."""
        await self.send()
        await self.sim.converged(100)
        await self.sim.clock.sleep(3)
        source, target = sorted(self.sim.world.group("workers"), key=lambda one: one.host is not self.node().host)
        return source, target

    async def start(self, kind: TransferKind, volume: str = VOLUME, **fields: Any) -> Transfer:
        self.is_restoring = self.is_restoring or (kind is RESTORE and "as_name" not in fields)
        return await self.core.transfers.start(TransferRequest(kind, volume, "ann", **fields))

    async def result(self, volume: str = VOLUME, within_s: float = 300) -> Transfer:
        transfer = await self.core.transfers.get(volume, wait_s=within_s)
        assert not transfer.is_active, transfer
        return transfer

    async def do(self, kind: TransferKind, volume: str = VOLUME, **fields: Any) -> Transfer:
        """A transfer that must succeed."""
        await self.start(kind, volume, **fields)
        transfer = await self.result(volume)
        warning = EMPTY_SNAPSHOT if kind is BACKUP and transfer.size_bytes == 0 else ""
        assert (transfer.state, transfer.warning) == ("succeeded", warning), transfer
        return transfer

    async def reach(self, step: TransferStep, volume: str = VOLUME) -> None:
        """Return as soon as the step is stored."""
        records, reached = self.core.transfers.records, asyncio.Event()

        def look(*_: str) -> None:
            if (active := records.of("managers", volume).active) and active.step is step:
                reached.set()

        records.listeners.append(look)
        look()
        async with asyncio.timeout(900):
            await reached.wait()
        records.listeners.remove(look)

    def content(self, machine: Machine, volume: str = VOLUME) -> Content:
        return self.restic.content(machine.host, volume) or Content()

    def jobs(self) -> list[str]:
        return [one.name for one in self.swarm.services.listed() if HELPER_LABEL in one.labels]

    # --- The client and the checks

    def _hosts(self) -> list[Host]:
        return [one.host for one in self.sim.world.machines.values() if one.host.running]

    async def commit(self) -> None:
        """Most rows change no file's times, as with mmap. A node that is cut off acknowledges nothing."""
        for row in count(1):
            for host in self._hosts():
                if host.alive and "shop_db" in writers(host, VOLUME):
                    self.restic.write(host, VOLUME, row, mapped=bool(self.rows))
                    self.rows.append(row)
            if stored := await self.sim.store.get(pin_path("managers", VOLUME)):
                self.sim.world.violations.extend(filter(None, [self._loss(decode(Pin, stored.value).hostname)]))
            await self.sim.clock.sleep(0.5)

    def _breach(self) -> str | None:
        for host in self._hosts():
            if names := writers(host, VOLUME):
                if names.count("shop_db") > 1:
                    return f"two databases run on {host.name}"
                if (self.restic.content(host, VOLUME) or Content()).torn:
                    return f"{names} runs on a torn copy on {host.name}"
        return next(filter(None, map(self._loss, self.labelled() if self.rows else ())), None)

    def _loss(self, pinned: str) -> str | None:
        """Each row must be in the copy that the pin names, or else in one that a restore has kept."""
        if (machine := self.sim.world.machines.get(pinned)) is None:
            return None
        copies = [self.content(machine)]
        if self.is_restoring:
            copies += [
                one.content
                for each in self.restic.repositories.values()
                for one in each.tagged("skep.replaced")
                if each.can_read(one)
            ]
            copies += map(self.content, self.sim.world.machines.values())
        lost = set(self.rows).difference(*(one.rows for one in copies if not one.torn))
        return f"the pin names {pinned}, and {len(lost)} rows are lost" if lost else None


@asynccontextmanager
async def formed_shop(seed: int = 1, overview: bool = False) -> AsyncIterator[Shop]:
    """A world whose Swarm is formed, and whose stack is not deployed yet."""
    shop = Shop(seed, overview=overview)
    client = asyncio.create_task(shop.commit())
    try:
        await shop.life.ready()
        await shop.form_swarm()
        shop.restic.add_secret(shop.swarm)
        yield shop
        assert not client.done()
        assert not shop.sim.world.violations, shop.sim.world.violations[:3]
    finally:
        client.cancel()
        await shop.life.kill()


def with_shop(test: Callable[[Shop], Awaitable[None]], seed: int = 1, *, overview: bool = False) -> Callable[[], None]:
    """Run a test in virtual time, on a `formed_shop` of its own."""
    return as_test_in_world(test, formed_shop, seed, overview)


# --- Faults

FAULTS = ("kill", "leader", "source dies", "target dies", "target is cut off", "full", "password", "cut")


async def suffer(shop: Shop | Application, fault: str, source: Machine, target: Machine) -> None:
    """A fault of the world lasts until the transfer has ended."""
    world, repository = shop.sim.world, shop.restic.repository
    if fault == "kill":
        await shop.life.kill()
        await shop.sim.clock.sleep(5)
        await shop.restart()
    elif fault == "leader":
        shop.sim.host = leadership.Host("second", "second")
        old, shop.life = shop.life, shop.sim.begin()
        old.gate.pause()
        shop.sim.core = shop.core
        await shop.life.ready()
        await shop.sim.clock.sleep(3)
        old.gate.go_on()
        await shop.sim.clock.sleep(3)
        await old.kill()
    elif fault.endswith("dies"):
        world.stop(source if fault == "source dies" else target)
    elif fault == "target is cut off":
        world.sicken(target)
    repository.full, repository.wrong_password, repository.cut = fault == "full", fault == "password", fault == "cut"
    if fault == "full":
        shop.restic.free_bytes[target.id] = 0
    await shop.result(within_s=3600)


async def recover(shop: Shop | Application) -> None:
    repository = shop.restic.repository
    repository.full = repository.wrong_password = repository.cut = False
    shop.restic.free_bytes.clear()
    shop.sim.world.calm()
    for machine in shop.sim.world.group("workers"):
        if not machine.host.running:
            await shop.sim.world.instances.start(machine.id)


async def check_end(shop: Shop, source: Machine, target: Machine) -> Transfer:
    """After the faults: the service is back where the result says, no backup is torn, and no job is left."""
    transfer = await shop.result()
    if shop.core.transfers.records.of("managers", VOLUME).damage:
        await shop.sim.clock.sleep(40)
        assert (transfer.kind, transfer.state, shop.runs_on()) == (RESTORE, "failed", []), transfer
        await shop.start(RESTORE, force=True)
        again = await shop.result(within_s=3600)
        assert again.state == "succeeded", again
    has_moved = transfer.state == "succeeded" or transfer.failed_step is TransferStep.START
    home = target if has_moved else source
    await shop.sim.until(lambda _: shop.runs_on() == [home.id] and not shop.jobs(), 240)
    before = len(shop.rows)
    await shop.sim.clock.sleep(2)
    assert (shop.labelled(), len(shop.rows) > before) == ([home.id], True), transfer
    backups = shop.restic.repository.tagged()
    assert not any(one.content.torn for one in backups)
    if transfer.kind is BACKUP and transfer.state == "succeeded":
        assert transfer.snapshot in [one.id for one in backups]
    return transfer
