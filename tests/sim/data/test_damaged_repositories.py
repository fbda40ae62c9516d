"""Restores and moves with a repository that is damaged or read-only. `transfer_run.py` checks the rows throughout."""

import pytest

from skep.model.errors import RefusedError
from skep.model.volume_backups.transfers import TransferStep
from tests.sim.data.transfer_run import BACKUP, MOVE, RESTORE, with_shop
from tests.sim.database import VOLUME


@with_shop
async def test_an_unreadable_backup_stops_nothing(shop):
    await shop.open()
    await shop.do(BACKUP)
    shop.restic.repository.lost_rows, tasks = {shop.rows[0]}, shop.tasks()
    for no_save in (False, True):
        await shop.start(RESTORE, force=True, no_save=no_save)
        done = await shop.result()
        assert (done.failed_step, "offsite is damaged" in done.error, shop.tasks()) == (TransferStep.READ, True, tasks)


@pytest.mark.parametrize(
    ("fault", "step"), [("is damaged", TransferStep.FIRST_READ_BACK), ("accepts no writes", TransferStep.LOCK)]
)
def test_data_that_cannot_be_saved_is_replaced_only_with_a_flag(fault: str, step: TransferStep):
    async def test(shop):
        source, _ = await shop.open()
        repository, old = shop.restic.repository, await shop.do(BACKUP)
        shop.restic.write(source.host, VOLUME, "newer")
        await shop.do(BACKUP)
        repository.lost_rows, repository.read_only = {"newer"}, step is TransferStep.LOCK
        await shop.start(RESTORE, force=True, snapshot=old.snapshot)
        done = await shop.result(within_s=60)
        assert (done.failed_step, fault in done.error, "--no-save" in done.error) == (step, True, True)
        assert (done.saved_snapshot, len(repository.tagged()), shop.runs_on()) == ("", 2, [source.id])
        assert "newer" in shop.content(source).rows

        with pytest.raises(RefusedError, match="nothing can bring it back"):
            await shop.start(RESTORE, no_save=True, snapshot=old.snapshot)
        await shop.start(RESTORE, no_save=True, force=True, snapshot=old.snapshot)
        await shop.reach(TransferStep.RESTORE)
        shop.rows.clear()
        assert ((await shop.result()).state, "newer" in shop.content(source).rows) == ("succeeded", False)

    with_shop(test)()


@with_shop
async def test_a_change_after_the_draft_is_read_before_the_first_write(shop):
    source, _ = await shop.open()
    await shop.do(BACKUP)
    await shop.start(RESTORE, force=True)
    await shop.reach(TransferStep.FIRST_READ_BACK)
    [draft] = shop.restic.repository.tagged("skep.draft")
    assert draft.content.torn
    assert draft.id not in str(await shop.core.transfers.history(VOLUME))
    shop.restic.write(source.host, VOLUME, "late", mapped=True)
    shop.restic.repository.lost_rows = {"late"}
    done = await shop.result()
    assert done.failed_step is TransferStep.READ_BACK
    assert done.saved_snapshot == ""
    assert "late" in shop.content(source).rows
    await shop.do(BACKUP)
    assert shop.restic.repository.tagged("skep.draft") == []


@with_shop
async def test_a_move_leaves_an_old_copy_that_it_cannot_read_back(shop):
    _, target = await shop.open()
    shop.restic.write(target.host, VOLUME, "an earlier life")
    shop.restic.repository.lost_rows, before = {"an earlier life"}, shop.content(target)
    await shop.start(MOVE, node=target.id)
    assert f"skep volume rm {VOLUME} --node {target.id}" in (await shop.result()).error
    assert shop.content(target) == before
