"""Each fault at each step of a backup, a move and a restore. `transfer_run.py` has the checks."""

from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import asynccontextmanager
from dataclasses import replace

import pytest

from skep.model.restic.restic import Backup, Order
from skep.model.volume_backups.transfers import TransferKind, TransferStep
from skep.planner.volume_backups import orders, steps
from skep.planner.volume_backups.orders import order_of
from skep.planner.volume_backups.transitions import steps_of
from tests.fakes.instances import Machine
from tests.fakes.restic import Content
from tests.sim.data.transfer_run import (
    BACKUP,
    FAULTS,
    MOVE,
    RESTORE,
    Shop,
    check_end,
    formed_shop,
    recover,
    suffer,
    with_shop,
)
from tests.sim.forks import run_in_fork

QUICK = {
    (MOVE, "restore", "kill"),
    (MOVE, "pin", "leader"),
    (MOVE, "restore", "target is cut off"),
    (MOVE, "backup", "source dies"),
    (MOVE, "first-restore", "full"),
    (BACKUP, "backup", "cut"),
    (BACKUP, "stop", "password"),
    (RESTORE, "restore", "target dies"),
}
CASES = [
    pytest.param(kind, step, fault, marks=() if (kind, step, fault) in QUICK else pytest.mark.slow)
    for kind in TransferKind
    for step in steps_of(kind)
    if (kind, step) != (RESTORE, TransferStep.TIDY)  # a restore leaves its draft to the next backup
    for fault in FAULTS
    if kind is MOVE or fault != "source dies"  # the others have one node
]


@asynccontextmanager
async def prepared(kind: TransferKind) -> AsyncIterator[tuple[Shop, Machine, Machine]]:
    """The world before a transfer, the machine with its database, and the other worker."""
    async with formed_shop() as shop:
        source, other = await shop.open()
        await shop.let_machines_stay_dead()
        if kind is MOVE:
            shop.restic.write(other.host, "shop_data", "an earlier life")
        if kind is RESTORE:
            await shop.do(BACKUP)
        yield shop, source, other


def run_transfer(
    test: Callable[[Shop, Machine, Machine], Awaitable[None]], kind: TransferKind, step: TransferStep | None = None
) -> None:
    """Start a transfer that takes this step, and run the test with its source and target.

    A restore measures only a target whose volume exists, and is empty.
    """

    async def start_and_test(world: tuple[Shop, Machine, Machine]) -> None:
        shop, source, other = world
        target = other if kind is MOVE or step is TransferStep.MEASURE else source
        if kind is RESTORE and step is TransferStep.MEASURE:
            shop.restic.put(target.host, "shop_data", Content())
        await shop.start(kind, node="" if kind is BACKUP else target.id, force=True)
        await test(shop, source, target)

    run_in_fork(start_and_test, prepared, kind)


@pytest.mark.ci
@pytest.mark.parametrize(("kind", "step", "fault"), CASES)
def test_a_fault_loses_no_row_and_the_service_returns(kind: TransferKind, step: TransferStep, fault: str) -> None:
    async def test(shop: Shop, source: Machine, target: Machine) -> None:
        await shop.reach(step)
        if step in (
            TransferStep.FIRST_SAVE,
            TransferStep.SAVE,
            TransferStep.FIRST_BACKUP,
            TransferStep.FIRST_RESTORE,
            TransferStep.BACKUP,
            TransferStep.RESTORE,
        ):
            await shop.sim.clock.sleep(2)
        await suffer(shop, fault, source, target)
        if fault in ("kill", "leader"):
            assert (await shop.result()).state == "succeeded"
        elif fault in ("password", "cut") and kind is not RESTORE:
            assert shop.runs_on()
        await recover(shop)
        await check_end(shop, source, target)

    run_transfer(test, kind, step)


@pytest.mark.slow
@pytest.mark.parametrize("acts", range(2, 70, 9))
@pytest.mark.parametrize("kind", [MOVE, RESTORE])
def test_a_crash_beside_any_act_only_delays_a_transfer(kind: TransferKind, acts: int) -> None:
    async def test(shop: Shop, source: Machine, target: Machine) -> None:
        shop.life.gate.crash_in(acts, after=acts % 2 == 1)
        await shop.sim.clock.sleep(60)
        await shop.restart()
        assert (await check_end(shop, source, target)).state == "succeeded"

    run_transfer(test, kind)


def _trusting_times(*arguments) -> Order:
    order = order_of(*arguments)
    return replace(order, action=Backup(order.action.volume)) if isinstance(order.action, Backup) else order


@pytest.mark.slow
@pytest.mark.parametrize(
    ("name", "mutant"),
    [
        ("order_of", _trusting_times),
        ("_STEPS", {**steps._STEPS, TransferStep.WAIT: steps._begin, TransferStep.STOP: steps._begin}),
    ],
)
def test_the_checks_notice_a_broken_move(monkeypatch: pytest.MonkeyPatch, name: str, mutant: object) -> None:
    async def test(shop: Shop) -> None:
        _, target = await shop.open()
        await shop.start(MOVE, node=target.id)
        await shop.result()

    monkeypatch.setattr(orders if name == "order_of" else steps, name, mutant)
    with pytest.raises(AssertionError, match=r"rows are lost|torn copy"):
        with_shop(test)()
