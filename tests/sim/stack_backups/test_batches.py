"""The jobs that a stack's volumes share: their number, their checks, and their work beside the load of a dump."""

import asyncio

import pytest

from skep.model.errors import RefusedError
from skep.model.restic.restic import Cause
from skep.model.stack_backups.stack_transfers import StackTransferKind
from skep.model.views.volume_views import VolumeRequest
from skep.model.volume_backups.transfers import TransferKind, TransferRequest
from skep.planner.volume_backups.transitions import STALL_S
from tests.fakes.restic import STALE_S, TICK_S, SimLock
from tests.sim.data.test_older_stores import go_back
from tests.sim.recovery.test_restored_backups import Copy, backup, either_copy
from tests.sim.stack_backups.application import BACKUP, DRILL, RESTORE
from tests.sim.stack_backups.five_volumes import FILES, FiveVolumes, run_five

pytestmark = pytest.mark.slow

MAIL = FILES[2]


def service_tasks(app: FiveVolumes) -> set[str]:
    services = (app.swarm.services.named(f"shop_{name}") for name in app.file["services"])
    return {task.id for service in services for task in service.tasks if task.wanted}


@pytest.mark.parametrize("mode", ["frozen", "stopped"])
def test_five_volumes_take_as_many_jobs_as_two(mode: str) -> None:
    async def count_jobs(app: FiveVolumes) -> dict[str, int]:
        counts = {}
        for kind in (BACKUP, RESTORE, DRILL):
            await app.sim.clock.sleep(30)
            before = app.sim.world.acts["create service"]
            await app.do(kind, force=kind is RESTORE)
            counts[kind.value] = app.sim.world.acts["create service"] - before
        return counts

    assert run_five(count_jobs, mode=mode, files=FILES[:1]) == run_five(count_jobs, mode=mode)


@pytest.mark.guard
@pytest.mark.parametrize("step", ["read-back", "first-read-back"])
def test_one_unreadable_save_keeps_all_volumes_untouched(step: str) -> None:
    async def test(app: FiveVolumes) -> None:
        await app.begin(RESTORE)
        if step == "read-back":
            await app.reach("volumes:stop")
        app.restic.write(app.home(MAIL).host, MAIL, "letter")
        app.restic.repository.lost_rows.add("letter")
        transfer = await app.result()
        assert (transfer.cause, app.volume_transfer().transfer.failed_step) == (Cause.DAMAGED, step)
        assert f"volume {MAIL}" in transfer.error
        assert all(set(app.rows) <= set(app.content(volume).rows) for volume in app.volumes)

    run_five(test)


def test_a_late_leader_still_finds_the_cause_of_one_volumes_failure() -> None:
    async def test(app: FiveVolumes) -> None:
        app.restic.write(app.home(MAIL).host, MAIL, "letter")
        app.restic.repository.lost_rows.add("letter")
        await app.begin(RESTORE)
        await app.hold_batch("first-save", is_finished=True)
        app.restic.delays_s[""] = 300  # the next read, which mounts no volume
        await app.life.kill()
        app.release_batch()
        await app.sim.clock.sleep(120)
        await app.restart()
        transfer = await app.result()
        assert (transfer.cause, f"volume {MAIL}" in transfer.error) == (Cause.DAMAGED, True), transfer.error

    run_five(test)


@pytest.mark.guard
@pytest.mark.parametrize(("kind", "step"), [(RESTORE, "save"), (BACKUP, "backup")])
def test_one_incomplete_snapshot_fails_the_transfer_although_its_batch_goes_on(
    kind: StackTransferKind, step: str
) -> None:
    async def test(app: FiveVolumes) -> None:
        app.restic.unreadable.add(MAIL)
        await app.begin(kind)
        transfer = await app.check_end()
        assert (transfer.cause, app.volume_transfer().transfer.failed_step) == (Cause.INCOMPLETE, step)
        assert f"volume {MAIL}" in transfer.error

    run_five(test, mode="stopped")


def test_a_backup_removes_the_lock_that_a_killed_job_of_any_of_its_volumes_has_left() -> None:
    async def test(app: FiveVolumes) -> None:
        locks = app.restic.repository.locks
        await app.core.transfers.start(TransferRequest(TransferKind.BACKUP, MAIL, "ann"))
        async with asyncio.timeout(120):
            while not locks:
                await app.sim.clock.sleep(TICK_S)
        hostname = locks[0].hostname
        assert (await app.core.transfers.get(MAIL, wait_s=120)).state == "succeeded"
        await app.sim.clock.sleep(30)
        locks.append(SimLock(hostname, exclusive=True, killed_s=app.sim.clock.monotonic_s()))
        await app.begin(BACKUP)
        assert (await app.result(STALE_S / 6)).state == "succeeded"

    run_five(test)


# --- A missing volume, for which Docker refuses the whole batch


def remove_mail(app: FiveVolumes) -> None:
    """Remove the volume behind skep's back. The checks leave it out from now on."""
    app.volumes = tuple(volume for volume in app.volumes if volume != MAIL)
    del app.home(MAIL).host.volumes[MAIL]


@pytest.mark.guard
def test_a_restore_saves_the_other_volumes_beside_a_missing_one() -> None:
    async def test(app: FiveVolumes) -> None:
        await app.begin(RESTORE)
        await app.reach("volumes:save")
        remove_mail(app)
        assert (await app.check_end()).state == "succeeded"
        assert app.content(MAIL).rows == app.sealed()[0][MAIL].rows

    run_five(test)


def test_a_backup_names_the_missing_volume_and_is_not_sealed() -> None:
    async def test(app: FiveVolumes) -> None:
        await app.begin(BACKUP)
        await app.reach("volumes:backup")
        remove_mail(app)
        transfer = await app.check_end()
        assert (transfer.cause, f"volume {MAIL}" in transfer.error) == (Cause.NO_VOLUME, True), transfer

    run_five(test, mode="stopped")


# --- A store that has gone back


@either_copy
@pytest.mark.parametrize("step", ["restore", "save"])
def test_a_forgotten_batch_is_stopped_and_no_service_starts_on_its_writes(take: Copy, step: str) -> None:
    async def test(app: FiveVolumes) -> None:
        older = await take(app.sim)
        await app.begin(RESTORE)
        name = await app.hold_batch(step, is_finished=False)
        await go_back(app, older)
        await app.sim.clock.sleep(60)
        assert name not in app.leftovers()
        for volume in app.volumes:
            is_damaged = bool(app.core.transfers.records.of("managers", volume).damage)
            assert (is_damaged, bool(app.serving(volume))) == (step == "restore", step != "restore"), volume
        await app.check_restore()

    run_five(test)


def test_a_forgotten_batch_on_a_silent_node_holds_each_of_its_volumes() -> None:
    async def test(app: FiveVolumes) -> None:
        older = await backup(app.sim)
        await app.begin(RESTORE)
        name = await app.hold_batch("restore", is_finished=False)
        app.sim.world.sicken(app.home(MAIL))
        await go_back(app, older)
        await app.sim.clock.sleep(40)
        for volume in app.volumes:
            with pytest.raises(RefusedError, match=f"{name}.* may still write"):
                await app.core.volumes.pin(VolumeRequest(volume, "ann", accepted_losses=(volume,)))

    run_five(test)


# --- The preparation beside a load


@pytest.mark.guard
@pytest.mark.parametrize(("role", "step"), [("verify", "wait"), ("verify", "first-save"), ("load", "lock")])
def test_a_failed_load_stops_nothing_during_or_after_the_preparation(role: str, step: str) -> None:
    async def test(app: FiveVolumes) -> None:
        tasks = service_tasks(app)
        app.restic.pass_s = 1 if step == "wait" else 600
        app.databases.times_s["load"] = 25
        app.databases.failures[role] = (1, "syntax error")
        await app.begin(RESTORE)
        await app.reach(f"volumes:{step}")
        await app.result(60)
        transfer = await app.check_end()
        assert (transfer.failed_step, "No volume was changed" in transfer.error) == (role, True), transfer
        assert service_tasks(app) == tasks
        await app.sim.until(lambda _: not app.restic.repository.locks, 5)

    run_five(test)


def test_the_services_run_throughout_a_slow_load_and_their_writes_are_saved() -> None:
    async def test(app: FiveVolumes) -> None:
        tasks = service_tasks(app)
        app.databases.times_s["load"] = STALL_S + 60
        await app.begin(RESTORE)
        await app.reach("finish")
        assert (service_tasks(app), app.volume_transfer().transfer.step) == (tasks, "wait")
        assert (await app.check_end()).state == "succeeded"

    run_five(test)
