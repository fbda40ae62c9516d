"""The store goes back in time around a restore or move. `transfer_run.py` checks the data throughout."""

import pytest

from skep.model.errors import RefusedError
from skep.model.views.overview import Attention
from skep.model.views.views import ApplyOptions, Caller
from skep.model.views.volume_views import VolumeRequest
from skep.model.volume_backups.transfers import TransferStep
from skep.model.volumes.copy_marks import TRIAL_S
from skep.store.memory import MemoryStore
from tests.fakes.restic import Content, writers
from tests.sim.controller import workers
from tests.sim.data import test_transfers_on_engines as engines
from tests.sim.data.transfer_run import BACKUP, MOVE, RESTORE, Shop, with_shop
from tests.sim.database import VOLUME
from tests.sim.recovery.test_restored_backups import backup, either_copy, snapshot
from tests.sim.stack_files import request

FORCED = VolumeRequest(VOLUME, "ann", accepted_losses=(VOLUME,))


async def go_back(shop: Shop, store: MemoryStore) -> None:
    """Start on the older store, and deploy the current file, as the guide says."""
    await shop.life.kill()
    shop.sim.store = store
    await shop.restart()
    await shop.core.commands.apply(request(shop.spec()), Caller("ann"), ApplyOptions())


async def begin_to_overwrite(shop: Shop) -> None:
    await shop.start(RESTORE, force=True)
    await shop.reach(TransferStep.RESTORE)
    shop.restic.last_pass_s = 600
    await shop.sim.clock.sleep(5)
    shop.restic.last_pass_s = 2


@pytest.mark.guard
@pytest.mark.slow
@either_copy
def test_a_forgotten_restore_is_stopped_and_no_service_starts_on_its_copy(take):
    async def test(shop):
        home, _ = await shop.open()
        await shop.do(BACKUP)
        older = await take(shop.sim)
        await begin_to_overwrite(shop)
        await go_back(shop, older)
        problems = await shop.problems(60)
        assert [reason for reason in problems if problems[reason].attention is Attention.NEEDS_YOU] == ["VolumeDamaged"]
        assert shop.runs_on() == []
        assert shop.jobs() == []
        assert shop.content(home).torn
        with pytest.raises(RefusedError, match="incomplete"):
            await shop.start(BACKUP)
        [saved] = [found for found in (await shop.core.transfers.history(VOLUME)).snapshots if found.purpose == "saved"]
        await shop.do(RESTORE, force=True, snapshot=saved.id)
        await shop.restart()
        assert (await shop.problems(), shop.content(home).rows) == ({}, tuple(shop.rows))

    with_shop(test, overview=True)()


@with_shop
async def test_a_partial_copy_is_accepted_only_after_its_forgotten_job_has_ended(shop):
    home, _ = await shop.open()
    await shop.let_machines_stay_dead()
    await shop.do(BACKUP)
    older = await backup(shop.sim)
    await begin_to_overwrite(shop)
    shop.sim.world.sicken(home)
    await go_back(shop, older)
    await shop.sim.clock.sleep(40)
    await go_back(shop, await backup(shop.sim))
    await shop.sim.clock.sleep(10)
    with pytest.raises(RefusedError, match="may still write"):
        await shop.core.volumes.pin(FORCED)
    shop.sim.world.sicken(home, sick=False)
    await shop.sim.until(lambda _: not shop.jobs(), 120)
    await shop.sim.clock.sleep(1)
    shop.restic.put(home.host, VOLUME, Content(tuple(shop.rows)))
    await shop.core.volumes.pin(FORCED)
    await shop.restart()
    await shop.sim.clock.sleep(40)
    assert shop.runs_on() == [home.id]


@pytest.mark.slow
@with_shop
async def test_the_halt_on_a_partial_copy_does_not_confirm_an_older_spec(shop):
    await shop.open()
    await shop.do(BACKUP)
    older = await backup(shop.sim)
    shop.db["environment"] = {"SCHEMA": "2"}
    await shop.open()
    await begin_to_overwrite(shop)
    await shop.life.kill()
    shop.sim.store = older
    await shop.restart()
    await shop.sim.clock.sleep(30)
    await shop.start(RESTORE, force=True)
    await shop.reach(TransferStep.START)
    await shop.sim.clock.sleep(30)
    assert shop.swarm.services.named("shop_db").spec["TaskTemplate"]["ContainerSpec"].get("Env") == ["SCHEMA=2"]
    await shop.send()
    assert (await shop.result()).state == "succeeded"


@pytest.mark.slow
@either_copy
@pytest.mark.parametrize(
    ("kind", "step", "is_cancelled"),
    [
        *(
            (RESTORE, step, False)
            for step in (TransferStep.WAIT, TransferStep.READ_BACK, TransferStep.RESTORE, TransferStep.PIN)
        ),
        *((MOVE, step, False) for step in (TransferStep.FIRST_RESTORE, TransferStep.PIN)),
        (RESTORE, TransferStep.READ_BACK, True),
    ],
)
def test_a_transfer_that_has_ended_since_is_not_repeated(take, kind, step, is_cancelled):
    async def test(shop):
        home, other = await shop.open()
        await shop.do(BACKUP)
        await shop.start(kind, force=True, node=(other if kind is MOVE else home).id)
        await shop.reach(step)
        older = await take(shop.sim)
        if is_cancelled:
            await shop.core.transfers.cancel(VOLUME, "ann")
        await shop.result()
        if kind is MOVE:
            await shop.do(MOVE, node=home.id)
        tasks, calls = shop.tasks(), len(shop.restic.calls)
        await go_back(shop, older)
        await shop.sim.clock.sleep(60)
        [view] = (await shop.core.volumes.list()).volumes
        assert (shop.tasks(), len(shop.restic.calls), view.damage, view.transfer) == (tasks, calls, "", None)
        assert [(copy.node, copy.is_whole) for copy in view.old_copies] == [(other.id, True)] * (kind is MOVE)

    with_shop(test)()


@with_shop
async def test_the_target_of_a_forgotten_move_is_known_as_incomplete(shop):
    home, other = await shop.open()
    older = await backup(shop.sim)
    await shop.start(MOVE, node=other.id)
    await shop.reach(TransferStep.RESTORE)
    await shop.sim.clock.sleep(2)
    await go_back(shop, older)
    await shop.sim.until(lambda _: shop.runs_on() == [home.id] and not shop.jobs(), 60)
    with pytest.raises(RefusedError, match="is incomplete"):
        await shop.core.volumes.pin(VolumeRequest(VOLUME, "ann"), other.id)


@engines.on_engines
async def test_a_forgotten_restore_on_a_plain_engine_is_found_by_its_container(site):
    restic = site.sim.world.restic
    async with site.sim.running() as core:
        host = await engines.deploy(site)
        await engines.result(site, engines.BACKUP)
        older = await snapshot(site.sim)
        await core.transfers.start(engines.RESTORE)
        while not restic.content(host, "notes").torn:
            await site.sim.clock.sleep(0.25)
    site.sim.store = older
    async with site.sim.running():
        await site.sim.clock.sleep(30)
        assert (writers(host, "notes"), len(host.containers)) == ([], 1)
        assert (await engines.result(site, engines.RESTORE)).state == "succeeded"
        assert writers(host, "notes")


@pytest.mark.slow
@pytest.mark.parametrize("end", ["fixed", "given up"])
def test_a_group_keeps_the_old_copy_while_the_service_crashes_on_the_new_one(end):
    async def test(shop):
        home, _ = await shop.open()
        await shop.sim.apply(workers(2, Note="new"))
        await shop.sim.clock.sleep(200)
        older = await snapshot(shop.sim)
        await shop.do(MOVE, node=next(node.host.name for node in shop.workers if node.host is not home.host))
        await go_back(shop, older)
        # The store has forgotten the move, so the old copy counts as unsaved. That alone would keep the machine.
        assert "UnsavedCopy" in await shop.problems(60)
        assert (await shop.do(BACKUP, node=home.id)).state == "succeeded"
        for _ in range(12):
            [task] = [task for task in shop.swarm.services.tasks() if task.runs]
            shop.swarm.services.kill(task.container_id)
            await shop.sim.clock.sleep(TRIAL_S / 5)
        assert home.id in shop.copies()
        held = (await shop.problems(0))["Held"]
        assert (held.attention, f"rm {VOLUME} --node {home.id}" in held.error) == (Attention.NEEDS_YOU, True)
        if end == "fixed":
            shop.db["environment"] = {"FIXED": "1"}
            await shop.send()
            await shop.sim.clock.sleep(TRIAL_S - 10)
            assert home.id in shop.copies()
        else:
            await shop.core.volumes.remove(VolumeRequest(VOLUME, "ann"), home.id)
        await shop.sim.converged(150)
        assert home not in shop.sim.world.group("workers")

    with_shop(test, overview=True)()
