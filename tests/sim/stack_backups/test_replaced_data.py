"""The data that a swap has replaced, while it is only on its disk."""

from functools import partial

import pytest

from skep.model.volume_backups.swaps import ASIDE_PREFIX
from skep.model.volume_backups.transfers import Transfer, TransferKind, TransferRequest, TransferState
from skep.model.volumes.copy_marks import TRIAL_S
from skep.planner.stack_backups import steps
from tests.fakes.instances import Machine
from tests.sim.controller import workers
from tests.sim.data.test_older_stores import go_back
from tests.sim.data.transfer_run import recover
from tests.sim.recovery.test_restored_backups import backup
from tests.sim.stack_backups.application import DATA, RESTORE, UPLOADS
from tests.sim.stack_backups.five_volumes import FiveVolumes, run_five
from tests.sim.stack_backups.test_swaps import replaced, save_asides, unsaved

pytestmark = pytest.mark.slow

run = partial(run_five, files=[UPLOADS], swaps=True)


async def restore_without_upload(app: FiveVolumes) -> None:
    await app.begin(RESTORE)
    await app.reach("volumes:swap")
    app.restic.repository.read_only = True
    assert (await app.result()).state == "succeeded"
    app.restic.repository.read_only = False
    await app.sim.clock.sleep(600)


async def transfer(app: FiveVolumes, kind: TransferKind, volume: str, node: Machine) -> Transfer:
    """A transfer of one volume that must succeed."""
    started = await app.core.transfers.start(TransferRequest(kind, volume, "ann", node=node.id))
    ended = await app.core.transfers.get(volume, started.id, wait_s=3600)
    assert ended.state == "succeeded", ended
    return ended


def other_worker(app: FiveVolumes, volume: str) -> Machine:
    return next(machine for machine in app.sim.world.group("workers") if machine is not app.home(volume))


@pytest.mark.guard
def test_its_backup_does_not_count_for_the_old_copy_on_the_same_node() -> None:
    async def test(app: FiveVolumes) -> None:
        await restore_without_upload(app)
        old, new = app.home(DATA), other_worker(app, DATA)
        app.sim.world.stop(old)
        await app.sim.clock.sleep(60)
        await app.do(RESTORE, force=True, node=new.id)
        await recover(app)
        await app.sim.clock.sleep(60)
        for volume in app.volumes:
            for is_unsaved in (True, False):
                saved = await transfer(app, TransferKind.BACKUP, volume, old)
                [copy] = app.core.transfers.records.of("managers", volume).old_copies
                assert (copy.is_unsaved, bool(saved.saved_snapshot)) == (is_unsaved, is_unsaved)

    run(test)


def test_each_backup_takes_the_data_of_another_restore() -> None:
    async def test(app: FiveVolumes) -> None:
        await restore_without_upload(app)
        await restore_without_upload(app)
        for volume in app.volumes:
            await transfer(app, TransferKind.BACKUP, volume, app.home(volume))
            await transfer(app, TransferKind.BACKUP, volume, app.home(volume))
            assert volume not in unsaved(app)
        await app.check_services(is_restored=True)

    run(test)


@pytest.mark.guard
def test_a_rollout_keeps_its_machine_until_it_is_saved() -> None:
    async def test(app: FiveVolumes) -> None:
        await restore_without_upload(app)
        old, new = app.home(DATA), other_worker(app, DATA)
        for volume in app.volumes:
            await transfer(app, TransferKind.MOVE, volume, new)
        await app.sim.apply(workers(2, Note="new"))
        await app.sim.clock.sleep(2 * TRIAL_S)
        assert old.id in app.sim.world.machines
        for volume in app.volumes:
            await transfer(app, TransferKind.BACKUP, volume, old)
        await app.sim.until(lambda _: old.id not in app.sim.world.machines, TRIAL_S)

    run(test)


def test_a_cancel_ends_its_upload_after_a_failed_start() -> None:
    async def test(app: FiveVolumes) -> None:
        await app.begin(RESTORE)
        await app.reach("volumes:start")
        app.sim.world.stop(app.home(DATA))
        await app.reach("volumes:save")
        await app.sim.clock.sleep(5)
        await app.core.sets.cancel(app.name, "ann")
        assert (await app.result(30)).state == "failed"
        await recover(app)
        await app.sim.clock.sleep(60)
        await save_asides(app)

    run(test)


def test_a_cancel_that_comes_too_late_for_the_swap_spares_its_upload() -> None:
    async def test(app: FiveVolumes) -> None:
        app.restic.last_pass_s = 100.0
        restore = await app.start(RESTORE, force=True)
        await app.reach("volumes:pin")
        cancelled = partial(steps.failed, error="cancelled by ann", state=TransferState.CANCELLED)
        await app.core.sets.records.change_transfer(restore, cancelled)
        ended = await app.result()
        assert ended.warning == "it was too late to roll back: cancelled by ann"
        assert ended.undo

    run(test)


@pytest.mark.parametrize("step", ["wait", "start"])
def test_a_store_that_has_lost_the_restore_finds_its_volumes(step: str) -> None:
    async def test(app: FiveVolumes) -> None:
        older = await backup(app.sim)
        await app.begin(RESTORE)
        await app.reach(f"volumes:{step}")
        await app.sim.clock.sleep(0.5 if step == "start" else 0)
        await go_back(app, older)
        await app.sim.clock.sleep(120)
        if step == "start":
            assert unsaved(app).keys() == set(app.volumes)
            assert all(name.startswith(ASIDE_PREFIX) for name in app.leftovers())
            await save_asides(app)
            assert replaced(app) == set(app.volumes)
        await app.check_services(is_restored=step == "start")

    run(test)
