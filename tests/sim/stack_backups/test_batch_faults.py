"""Each fault after each step of the jobs that five volumes share. `five_volumes.py` watches the data all the time."""

from dataclasses import replace

import pytest

from skep.model.restic.restic import Cause
from skep.model.stack_backups.stack_transfers import StackTransfer
from skep.planner.volume_backups.reports import describe_step
from tests.sim.data.transfer_run import recover
from tests.sim.stack_backups.application import BACKUP, DRILL, RESTORE
from tests.sim.stack_backups.five_volumes import FiveVolumes, run_five

pytestmark = pytest.mark.slow

BATCHES = (
    (RESTORE, "frozen", ("restore",)),
    (RESTORE, "frozen", ("save", "read-back")),
    (RESTORE, "frozen", ("lock", "read", "first-save", "first-read-back")),
    (BACKUP, "frozen", ("draft",)),
    (BACKUP, "frozen", ("staged-backup",)),
    (BACKUP, "stopped", ("first-backup",)),
    (BACKUP, "stopped", ("backup",)),
    (DRILL, "frozen", ("fetch",)),
)
"""The kind of transfer, the policy's `while`, and the steps of one batch."""
BATCH_OF = {step: batch for batch in BATCHES for step in batch[2]}

PLACES = [
    (step, moment, nodes)
    for step in BATCH_OF
    for moment, nodes in (("within", 2), ("after", 1), ("after", 2))
    if (step, moment) != ("lock", "within")  # a node tests the lock only once
]
"""Within a step, one volume is done, and the others are partly copied."""
at_each_place = pytest.mark.parametrize(("step", "moment", "nodes"), PLACES)

CANCEL_S = 30.0
"""The time in which a cancelled transfer ends, with its undo and the start of the services."""


async def hold(app: FiveVolumes, step: str, moment: str) -> str:
    await app.begin(BATCH_OF[step][0])
    return await app.hold_batch(step, is_finished=moment == "after")


def failed_step(app: FiveVolumes, transfer: StackTransfer) -> str:
    return app.volume_transfer().transfer.failed_step if transfer.failed_step == "volumes" else transfer.failed_step


def names_its_place(app: FiveVolumes, transfer: StackTransfer) -> bool:
    """Whether the error names a volume or the dump, and the step of a failed volume transfer."""
    inner = app.volume_transfer().transfer
    step = describe_step(replace(inner, step=inner.failed_step)) if transfer.failed_step == "volumes" else ""
    return step in transfer.error and any(name in transfer.error for name in (*app.volumes, "shop_db"))


@pytest.mark.guard
@at_each_place
def test_a_killed_batch_fails_at_its_first_open_step(step: str, moment: str, nodes: int) -> None:
    _, mode, steps = BATCH_OF[step]
    open_steps = steps[steps.index(step) + (moment == "after") :]

    async def test(app: FiveVolumes) -> None:
        app.kill_job(await hold(app, step, moment))
        transfer = await app.check_end()
        assert transfer.state == ("failed" if open_steps else "succeeded"), transfer
        if open_steps:
            assert (failed_step(app, transfer), transfer.cause) == (open_steps[0], Cause.INTERRUPTED)
            assert names_its_place(app, transfer), transfer.error

    run_five(test, nodes, mode)


@at_each_place
def test_a_batch_outlasts_its_leader_and_runs_once(step: str, moment: str, nodes: int) -> None:
    async def test(app: FiveVolumes) -> None:
        app.restic.calls.clear()
        await hold(app, step, moment)
        await app.life.kill()
        app.release_batch()
        await app.sim.clock.sleep(15 if moment == "after" else 0)  # the next leader finds it ended, or running
        await app.restart()
        assert (await app.result()).state == "succeeded"
        copies = [tuple(words) for _, words in app.restic.calls if words[0] in ("backup", "restore", "read")]
        assert len(copies) == len(set(copies))
        await app.check_end()

    run_five(test, nodes, BATCH_OF[step][1])


@at_each_place
def test_a_cancel_ends_a_stuck_batch_quickly_and_leaves_no_lock(step: str, moment: str, nodes: int) -> None:
    async def test(app: FiveVolumes) -> None:
        await hold(app, step, moment)
        await app.core.sets.cancel("shop", "bob")
        assert (await app.result(CANCEL_S)).state == "cancelled"
        await app.check_end()
        await app.sim.until(lambda _: not app.restic.repository.locks, 5)

    run_five(test, nodes, BATCH_OF[step][1])


@at_each_place
def test_full_disks_leave_all_volumes_old_or_all_new(step: str, moment: str, nodes: int) -> None:
    async def test(app: FiveVolumes) -> None:
        await hold(app, step, moment)
        app.restic.full_hosts |= {app.home(volume).id for volume in app.volumes}
        app.release_batch()
        await app.core.sets.get("shop", wait_s=40)
        app.restic.full_hosts.clear()  # an undo waits for room
        transfer = await app.check_end()
        if (step, moment) in (("restore", "after"), ("fetch", "after")) and transfer.state == "succeeded":
            return
        assert (transfer.state, transfer.cause) == ("failed", Cause.DISK_FULL), transfer
        assert names_its_place(app, transfer) or transfer.failed_step == "seal", transfer.error

    run_five(test, nodes, BATCH_OF[step][1])


@pytest.mark.guard
@pytest.mark.parametrize("is_killed", [False, True])
@pytest.mark.parametrize("step", ["first-save", "save", "read-back", "restore", "staged-backup"])
def test_without_its_log_a_batch_counts_only_by_its_exit_code(step: str, is_killed: bool) -> None:
    async def test(app: FiveVolumes) -> None:
        name = await hold(app, step, "within")
        if step == "read-back":  # the leader needs the IDs of the saved snapshots
            await app.reach("volumes:read-back")
        app.lose_logs()
        if is_killed:
            app.kill_job(name)
        app.release_batch()
        transfer = await app.check_end()
        needs_no_snapshot_id = step in ("read-back", "restore")
        assert transfer.state == ("succeeded" if needs_no_snapshot_id and not is_killed else "failed"), transfer

    run_five(test)


@pytest.mark.parametrize("step", ["read", "first-read-back", "draft"])
def test_a_full_repository_fails_the_next_save(step: str) -> None:
    async def test(app: FiveVolumes) -> None:
        await hold(app, step, "after")
        app.restic.repository.full = True
        app.release_batch()
        transfer = await app.result(120)
        assert (transfer.state, transfer.cause, names_its_place(app, transfer)) == ("failed", Cause.DISK_FULL, True)
        await recover(app)
        await app.check_end()

    run_five(test)


@pytest.mark.parametrize("step", ["first-save", "save", "read-back", "restore", "staged-backup"])
def test_a_removed_batch_is_created_again_for_its_open_work(step: str) -> None:
    async def test(app: FiveVolumes) -> None:
        app.restic.stagger_s = 3.0
        name = await hold(app, step, "within")
        app.release_batch()
        await app.sim.clock.sleep(4)  # the leader takes the first outcome
        await app.manager.remove_service(app.swarm.services.named(name).id)
        assert (await app.check_end()).state == "succeeded"

    run_five(test)


@pytest.mark.parametrize(("fault", "nodes"), [("kill", 1), ("kill", 2), ("leader", 2), ("cancel", 2), ("disk", 2)])
def test_an_undo_outlasts_each_fault(fault: str, nodes: int) -> None:
    async def test(app: FiveVolumes) -> None:
        app.kill_job(await hold(app, "restore", "within"))
        name = await app.hold_batch("undo", is_finished=False)
        if fault == "kill":
            app.kill_job(name)
        elif fault == "leader":
            await app.life.kill()
            await app.restart()
        elif fault == "cancel":
            await app.core.sets.cancel("shop", "bob")
        else:
            app.restic.full_hosts |= {app.home(volume).id for volume in app.volumes}
        app.release_batch()
        await app.sim.clock.sleep(20)
        app.restic.full_hosts.clear()
        assert "have their earlier data again" in (await app.check_end()).error

    run_five(test, nodes)
