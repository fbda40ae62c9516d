"""Restores and drills that meet a wrong clock, a dead program's lock, or a disk that may be too small."""

from functools import partial

import pytest

from skep.model.errors import RefusedError
from skep.model.views.overview import Attention
from skep.model.volume_backups.transfers import TransferKind, TransferRequest
from tests.fakes.restic import SimLock
from tests.sim.stack_backups.application import BACKUP, DATA, DRILL, RESTORE, UPLOADS, Application, with_application

pytestmark = pytest.mark.slow

with_overview = partial(with_application, overview=True)

MONTH_S = 30 * 86_400


async def scheduled(app: Application) -> str:
    backup = await app.do(BACKUP, due_s=app.sim.clock.wall_s())
    await app.sim.clock.sleep(20)
    return backup.set_id


def lock(app: Application, *, exclusive: bool) -> None:
    app.restic.repository.locks.append(SimLock("laptop", exclusive, killed_s=app.sim.clock.monotonic_s() - 300))


@with_overview
async def test_a_set_from_the_future_is_not_taken_for_the_newest(app):
    app.policy["keep"] = {"last": 2}
    await app.open()
    app.sim.clock.step(MONTH_S)
    future = (await app.do(BACKUP)).set_id
    app.sim.clock.step(-MONTH_S)
    assert (await app.plan(DRILL)).set_id == future
    *_, before, last = [await scheduled(app) for _ in range(7)]  # the history no longer has the first
    listed = [view.id for view in (await app.core.sets.backups(app.name)).sets]
    assert (listed, await app.problems(0)) == ([future, last, before], {})

    with pytest.raises(RefusedError, match=f"clocks is wrong.*--at {future[:8]} for that one, or --at {last[:8]} "):
        await app.plan(RESTORE)
    with pytest.raises(RefusedError, match="clocks is wrong"):
        await app.core.transfers.plan(TransferRequest(TransferKind.RESTORE, UPLOADS, "ann"))
    assert (await app.plan(RESTORE, at_s=app.sim.clock.wall_s())).set_id == last
    assert (await app.do(DRILL)).set_id == last
    await app.do(RESTORE, set_id=future, force=True)
    assert app.core.sets.records.of(app.name).last_good.set_id == last


@with_application
async def test_the_plan_of_a_restore_names_the_scheduled_set_before_one_by_hand(app):
    await app.open()
    nightly = await scheduled(app)
    await app.do(BACKUP)
    assert (await app.plan(RESTORE)).notes[0].endswith(f"add --at {nightly[:8]}")


@with_application
async def test_a_restore_does_not_wait_for_the_lock_of_a_dead_backup(app):
    await app.open()
    await app.do(BACKUP)
    lock(app, exclusive=False)
    restore = await app.do(RESTORE, force=True)
    assert (len(app.restic.repository.locks), len(app.restic.repository.tagged("skep.replaced"))) == (1, 2)
    assert restore.undo


@pytest.mark.parametrize(("kind", "attention"), [(RESTORE, Attention.NEEDS_YOU), (BACKUP, Attention.UNDER_WAY)])
def test_the_lock_of_a_dead_prune_is_a_problem_that_names_its_holder(kind, attention):
    async def test(app):
        await app.open()
        await app.do(BACKUP)
        await app.sim.clock.sleep(30)
        lock(app, exclusive=True)
        await app.start(kind, force=True)
        problem = (await app.problems(120))["RepositoryLocked"]
        assert (problem.attention, problem.cause) == (attention, f"its lock blocks the {kind} of stack shop")
        assert "locked by root@laptop (PID 7), whose lock is 6m" in problem.error
        assert "`restic unlock --remove-all`" in (await app.core.sets.get(app.name)).message
        assert app.serving(DATA)
        app.restic.repository.locks.clear()
        assert ((await app.result()).state, await app.problems(5)) == ("succeeded", {})

    with_overview(test)()


@pytest.mark.parametrize("kind", [RESTORE, DRILL])
def test_a_user_can_waive_the_estimate_of_the_space(kind):
    async def test(app):
        await app.open()
        await app.do(BACKUP)
        sizes = {app.home(volume).host.name: part.size_bytes for volume, part in app.sealed()[0].items()}
        for machine in app.sim.world.machines.values():
            app.restic.free_bytes[machine.host.name] = sizes.get(machine.host.name, 0) + 1
        with pytest.raises(RefusedError, match=f"`skep stack {kind} shop` with --ignore-space"):
            await app.start(kind, force=True)
        assert "the disk may fill up" in str((await app.plan(kind, ignore_space=True)).notes)
        await app.do(kind, force=True, ignore_space=True)

    with_application(test)()
