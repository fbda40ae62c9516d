"""skep is upgraded at each step of a transfer that 0.7.0 has begun, with a job for each volume and step."""

from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from dataclasses import replace

import pytest

from skep.model.stack_backups.stack_transfers import StackTransferKind
from skep.model.volume_backups.transfers import StoredTransfer, TransferItem, TransferStep
from skep.planner.stack_backups import graphs, plans
from skep.planner.volume_backups import batches
from tests.sim.stack_backups.application import BACKUP, DRILL, RESTORE
from tests.sim.stack_backups.five_volumes import FiveVolumes, run_five

pytestmark = pytest.mark.slow

STEPS = {
    (RESTORE, "frozen"): (
        "fetch load :lock :read :first-save :first-read-back :stop :measure :save :read-back :restore :pin :start"
    ),
    (BACKUP, "frozen"): "dump save :draft :freeze :staged-backup seal",
    (BACKUP, "stopped"): ":first-backup :backup",
    (DRILL, "frozen"): "fetch load",
}
"""By the kind of transfer and the policy's `while`. A colon marks a step of the volume transfer."""
PLACES = [(*case, step.replace(":", "volumes:")) for case, names in STEPS.items() for step in names.split()]


@contextmanager
def planner_of_0_7_0() -> Iterator[None]:
    """Plan without batches and PREPARE. Each volume is measured, and each tests the lock in turn."""
    has_work = batches._has_work
    with_new_jobs = batches.with_new_jobs

    def with_old_jobs(stored: StoredTransfer, items: Sequence[TransferItem]) -> StoredTransfer:
        return with_new_jobs(stored, items[:1] if stored.transfer.step is TransferStep.LOCK else items)

    def had_work(stored: StoredTransfer, step: TransferStep, item: TransferItem) -> bool:
        if step is TransferStep.LOCK:
            return item.must_save
        return has_work(stored, step, replace(item, must_save=False) if step is TransferStep.MEASURE else item)

    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(batches, "_has_work", had_work)
        patch.setattr(batches, "_must_run_alone", lambda *_: True)
        patch.setattr(batches, "with_new_jobs", with_old_jobs)
        patch.setattr(graphs, "_with_batch", lambda step, _: step)
        patch.setattr(plans, "may_prepare_beside_loads", lambda *_: False)
        yield


async def run_until_upgrade(app: FiveVolumes, kind: StackTransferKind, step: str, after_s: float) -> None:
    """Kill the old server this long after the start of a step. One volume takes longer than the others."""
    with planner_of_0_7_0():
        await app.begin(kind)
        await app.reach(step)
        app.restic.delays_s |= {app.volumes[-1]: 10, "": 10}  # a read mounts no volume
        await app.sim.clock.sleep(after_s)
        await app.life.kill()
    assert not any(job.place for job in app.volume_transfer().jobs)


@pytest.mark.parametrize(("after_s", "nodes"), [(0.5, 1), (5, 2)])
@pytest.mark.parametrize(("kind", "mode", "step"), PLACES)
def test_the_transfer_succeeds(kind: StackTransferKind, mode: str, step: str, after_s: float, nodes: int) -> None:
    async def test(app: FiveVolumes) -> None:
        await run_until_upgrade(app, kind, step, after_s)
        await app.restart()
        assert (await app.check_end()).state == "succeeded"

    run_five(test, nodes, mode)


@pytest.mark.parametrize("step", ["read", "save", "read-back", "restore"])
def test_a_restore_returns_to_the_earlier_data_if_its_last_old_job_dies(step: str) -> None:
    async def test(app: FiveVolumes) -> None:
        await run_until_upgrade(app, RESTORE, f"volumes:{step}", after_s=8)
        [job] = app.volume_transfer().jobs
        app.kill_job(job.name)
        await app.restart()
        assert f"volume {job.volume}" in (await app.check_end()).error
        assert app.volume_transfer().transfer.failed_step == step

    run_five(test)
