"""The copy of a node that returns after a restore: its notice, and its backup."""

from dataclasses import replace

import pytest

from skep.model.errors import NotFoundError, RefusedError
from skep.model.volume_backups.transfers import TransferStep
from skep.model.volumes.copy_marks import TRIAL_S
from tests.fakes.instances import Machine
from tests.sim.controller import workers
from tests.sim.data.test_transfers import ASKED, view, with_overview
from tests.sim.data.transfer_run import BACKUP, MOVE, RESTORE, Shop, with_shop
from tests.sim.database import VOLUME

UNSAVED = "UnsavedCopy"


async def restore_elsewhere(shop: Shop) -> tuple[Machine, Machine]:
    """Returns the machine that is cut off with the row `late`, and the one that has the restored volume."""
    shop.file["volumes"]["data"] = {"x-skep": {"backup": {"to": "offsite", "schedule": False, "keep": {"last": 1}}}}
    old, new = await shop.open()
    await shop.let_machines_stay_dead()
    await shop.do(BACKUP)
    shop.restic.write(old.host, VOLUME, "late", mapped=True)
    shop.sim.world.sicken(old)
    await shop.sim.clock.sleep(40)
    await shop.do(RESTORE, node=new.id, force=True)
    return old, new


async def bring_back(shop: Shop, machine: Machine) -> None:
    shop.sim.world.sicken(machine, sick=False)
    await shop.sim.clock.sleep(30)


@with_overview
async def test_a_returned_copy_is_named_until_saved_and_is_no_backup(shop):
    old, new = await restore_elsewhere(shop)
    with pytest.raises(RefusedError, match="is down"):
        await shop.start(BACKUP, node=old.id)
    with pytest.raises(RefusedError, match="the one in use"):
        await shop.start(BACKUP, node=new.id)
    await bring_back(shop, old)
    await shop.restart()
    advice = (await shop.problems(5))[UNSAVED].advice
    assert f"`skep volume backup {VOLUME} --node {old.id} --wait`, which then prints how to read its rows" in advice
    before = await view(shop)
    tasks = shop.tasks()

    saved = await shop.do(BACKUP, node=old.id)
    after = await view(shop)
    assert await shop.problems(5) == {}
    assert (after.backup_s, after.old_copies[0].snapshot, shop.tasks()) == (before.backup_s, saved.snapshot, tasks)
    newest = (await shop.core.transfers.history(VOLUME)).snapshots[0]
    assert (newest.id, newest.purpose, newest.old_node) == (saved.snapshot, "saved", old.id)
    await shop.do(RESTORE, as_name="newest")
    assert "late" not in shop.content(new, "newest").rows

    scheduled = await shop.do(BACKUP, due_s=shop.sim.clock.wall_s())
    await shop.do(BACKUP, due_s=shop.sim.clock.wall_s())
    await shop.sim.until(lambda _: scheduled.snapshot not in [one.id for one in shop.restic.repository.snapshots], 90)
    await shop.do(RESTORE, as_name="beside", snapshot=saved.snapshot)
    assert "late" in shop.content(new, "beside").rows


@with_overview
async def test_a_copy_that_cannot_be_read_back_is_named_until_removed(shop):
    old, _ = await restore_elsewhere(shop)
    await bring_back(shop, old)
    shop.restic.repository.lost_rows = {"late"}
    await shop.start(BACKUP, node=old.id)
    failed = await shop.result()
    assert (failed.failed_step, failed.snapshot) == (TransferStep.READ_BACK, "")
    assert (await shop.problems(5)).keys() - {"RepositoryDamaged"} == {UNSAVED}
    shop.rows.clear()
    assert "writes that no backup has" in (await shop.core.volumes.remove(ASKED, old.id)).steps[0]
    assert UNSAVED not in await shop.problems(5)
    with pytest.raises(NotFoundError, match="has no volume"):
        await shop.start(BACKUP, node=old.id)


@pytest.mark.parametrize("keeps_disk", [True, pytest.param(False, marks=pytest.mark.slow)])
def test_the_notice_follows_a_machine_that_joins_again_with_the_copy(keeps_disk):
    async def test(shop):
        old, _ = await restore_elsewhere(shop)
        await bring_back(shop, old)
        node = shop.swarm.nodes[old.host.node_id]
        old.host.leave()
        del shop.swarm.nodes[node.id]
        if not keeps_disk:
            shop.rows.clear()
            old.host.volumes.clear()
        shop.swarm.admit(old.host, shop.swarm.tokens().worker, node.addr)
        assert (UNSAVED in await shop.problems(70)) is keeps_disk
        assert bool((await view(shop)).old_copies) is keeps_disk
        if keeps_disk:
            await shop.do(BACKUP, node=old.id)
            assert UNSAVED not in await shop.problems(5)

    with_overview(test)()


@with_shop
async def test_a_rollout_keeps_a_returned_machine_until_its_copy_is_saved(shop):
    old, _ = await restore_elsewhere(shop)
    await bring_back(shop, old)
    await shop.sim.apply(workers(2, Note="new"))
    await shop.sim.clock.sleep(2 * TRIAL_S)
    assert old.id in shop.sim.world.machines
    await shop.do(BACKUP, node=old.id)
    await shop.sim.until(lambda _: old.id not in shop.sim.world.machines, TRIAL_S)


@with_shop
async def test_a_copy_with_a_running_container_is_not_saved(shop):
    old, _ = await restore_elsewhere(shop)
    await bring_back(shop, old)
    await shop.start(BACKUP, node=old.id)
    await shop.reach(TransferStep.SAVE)
    engine = shop.sim.world.engine(old)
    body = {"Image": "web:1", "HostConfig": {"Mounts": [{"Type": "volume", "Source": VOLUME, "Target": "/data"}]}}
    await engine.start_container(await engine.create_container("stray", body))
    assert "container stray still runs" in (await shop.result()).error
    assert (await view(shop)).old_copies[0].is_unsaved
    with pytest.raises(RefusedError, match="container stray still runs"):
        await shop.start(BACKUP, node=old.id)


@with_overview
async def test_a_forced_pin_leaves_an_unsaved_copy_and_a_move_does_not(shop):
    first, second = await shop.open()
    shop.is_restoring = True
    await shop.core.volumes.pin(replace(ASKED, accepted_losses=(VOLUME,)), second.id)
    assert first.id in (await shop.problems(20))[UNSAVED].cause
    await shop.do(MOVE, node=first.id)
    await shop.restart()
    assert await shop.problems(10) == {}
    assert [copy.node for copy in (await view(shop)).old_copies] == [second.id]
