"""The frequent backups of `every`: what they save, how they give way, and when users hear of them."""

from dataclasses import replace

import pytest

from skep.model.errors import SkepError
from skep.model.stack_backups.stack_transfers import StackTransfer
from skep.model.views.views import Caller
from skep.model.volume_backups.freezes import LongFreeze
from skep.model.volume_backups.transfers import TransferKind, TransferRequest
from tests.fakes.restic import SimLock
from tests.sim.stack_backups.application import BACKUP, DATA, DRILL, RESTORE, UPLOADS, Application, with_application
from tests.sim.stack_backups.test_frozen import HOUR_S, TOO_LARGE, check_sets, open_frozen, tasks
from tests.sim.stack_backups.test_schedules import told, with_alerts
from tests.sim.stack_files import SHOP

ANN = Caller("ann")
RARELY = "0 0 29 2 *"


def frequent(app: Application) -> list[StackTransfer]:
    """Newest first."""
    return [backup for backup in app.core.sets.records.of("shop").transfers if backup.is_frequent]


async def open_frequent(app: Application, every: str = "5m"):
    """Deploy, and wait for the first backup. Returns the system of the uploads' host."""
    usual = {"every": every, "schedule": RARELY, "drill": RARELY}
    app.policy |= {key: app.policy.get(key) or value for key, value in usual.items()}
    system = await open_frozen(app)
    await app.sim.clock.sleep(40)
    return system


async def reach_long_backup(app: Application) -> None:
    """Return in the middle of the second backup's dump and files."""
    await open_frequent(app)
    app.databases.times_s["dump"] = app.restic.pass_s = app.restic.last_pass_s = 600
    await app.reach("dump")
    await app.sim.clock.sleep(10)
    app.databases.times_s["dump"] = app.restic.pass_s = app.restic.last_pass_s = 2


def running(app: Application, prefix: str) -> list[str]:
    services = (app.swarm.services.find(one.name) for one in app.swarm.services.listed() if one.name.startswith(prefix))
    return [task.id for service in services for task in service.tasks if task.state == "running"]


async def shown_miss(app: Application) -> str:
    """The reason that status gives for the last frequent backup."""
    [ages] = await app.core.backup_ages.all()
    return ages.miss


async def reasons(app: Application) -> list[str]:
    return [event.reason for event in await app.core.status.events(0, 0)]


@with_application
async def test_a_policy_that_kept_all_takes_every_only_with_a_keep(app: Application) -> None:
    await open_frozen(app)
    before = tasks(app)
    app.policy["every"] = "5m"
    with pytest.raises(SkepError, match="would delete older backups"):
        await app.send()
    app.policy["keep"] = {"daily": 30}
    assert "every 5m, stop no service" in str((await app.deploy()).notes)
    await app.sim.clock.sleep(40)
    check_sets(app, 1)
    assert tasks(app) == before


@pytest.mark.slow
@with_application
async def test_backups_keep_their_interval_and_write_no_events(app: Application) -> None:
    await open_frequent(app)
    before = await reasons(app)
    await app.sim.clock.sleep(600)
    assert await reasons(app) == before
    await app.restart()
    await app.sim.clock.sleep(300)
    check_sets(app, 4)
    assert app.sim.world.kernel.acts["set cpu shares"] >= 4
    assert app.leftovers() == []


@with_application
async def test_a_restore_ends_a_backup_and_its_plan_does_not(app: Application) -> None:
    await reach_long_backup(app)
    good = frequent(app)[1]
    await app.plan(RESTORE, set_id=good.set_id)
    assert frequent(app)[0].is_active
    await app.start(RESTORE, set_id=good.set_id, force=True)
    assert frequent(app)[0].message == "it gave way to a restore"
    assert (await app.result(120)).state == "succeeded"
    check_sets(app, 1)


@pytest.mark.slow
@pytest.mark.parametrize("kind", [BACKUP, DRILL])
@pytest.mark.parametrize("step", ["queued", "dump", "volumes:freeze", "volumes:staged-backup", "seal", "clean"])
def test_a_due_time_is_served_at_any_step(kind, step: str) -> None:
    async def test(app: Application) -> None:
        await open_frequent(app)
        await app.reach(step)
        served = await app.do(kind, due_s=app.sim.clock.wall_s())
        assert not served.is_frequent
        await app.sim.clock.sleep(400)
        assert any(backup.is_complete and backup.created_s > served.created_s for backup in frequent(app))
        assert await app.result() == served

    with_application(test)()


@pytest.mark.slow
@with_application
async def test_a_deploy_waits_until_the_cancelled_dump_has_ended(app: Application) -> None:
    app.policy["before_release"] = False
    await reach_long_backup(app)
    kernel = app.sim.world.kernel
    kernel.timings = replace(kernel.timings, task_stop_s=8)
    [dump] = running(app, "skep-dump")

    def breach(*_: object) -> str | None:
        is_released = "web:2" in str(app.swarm.services.find("shop_web").spec)
        return "a release beside a dump" if is_released and dump in running(app, "skep-dump") else None

    app.sim.world.watch(breach)
    app.web["image"] = "web:2"
    await app.send()
    await app.sim.converged(100)
    assert "it gave way to a deploy" in [backup.message for backup in frequent(app)]


@pytest.mark.slow
@with_application
async def test_a_drain_ends_a_backup(app: Application) -> None:
    await reach_long_backup(app)
    await app.core.nodes.drain(app.home(DATA).host.name, "", ANN, force=True)
    assert frequent(app)[0].message == "it gave way to a drain"


@pytest.mark.slow
@with_application
async def test_a_move_ends_a_backup(app: Application) -> None:
    await reach_long_backup(app)
    await app.core.transfers.start(TransferRequest(TransferKind.MOVE, UPLOADS, "ann", node=app.home(DATA).host.name))
    assert frequent(app)[0].message == "it gave way to a move"
    assert (await app.core.transfers.get(UPLOADS, wait_s=300)).state == "succeeded"


@pytest.mark.slow
@with_alerts
async def test_a_long_freeze_leaves_the_files_out_and_status_says_why(app: Application) -> None:
    app.policy["keep"] = {"last": 2, "hourly": 0}
    system = await open_frequent(app, "15m")
    system.freeze_faults = [TOO_LARGE] * 99
    before = tasks(app)
    problems = await app.problems(HOUR_S + 1100)
    assert TOO_LARGE.why in problems["FilesLeftOut"].error
    assert tasks(app) == before
    assert told(app) == []
    listed = await app.core.sets.backups("shop")
    assert len(listed.sets) == 1
    assert 2 <= len(listed.dumps) <= 3


@pytest.mark.slow
@with_alerts
async def test_backups_that_save_nothing_get_a_warning_and_an_alert(app: Application) -> None:
    del app.db["x-skep"]
    app.policy |= {"every": "20m", "schedule": RARELY}
    assert "will save nothing" in str((await app.deploy()).remarks)
    assert await app.problems(HOUR_S + 600) == {}
    assert "would stop shop_db" in (await app.problems(800))["FrequentBackupOverdue"].error
    assert {backup.state for backup in frequent(app)} == {"skipped"}


@pytest.mark.slow
@with_alerts
async def test_failures_alert_after_an_hour_until_a_success(app: Application) -> None:
    await open_frequent(app)
    app.databases.failures["dump"] = (1, "access denied")
    assert await app.problems(HOUR_S - 200) == {}
    assert "access denied" in (await app.problems(500))["FrequentBackupOverdue"].error
    assert (await reasons(app)).count("StackBackupFailed") == 1
    app.databases.failures.clear()
    assert await app.problems(1200) == {}
    assert told(app) == [("stack/shop/FrequentBackup", False), ("stack/shop/FrequentBackup", True)]


@pytest.mark.slow
@with_alerts
async def test_a_stopped_stack_gets_no_backup_and_no_alert(app: Application) -> None:
    await open_frequent(app)
    await app.core.lifecycle.carry_out("stop", SHOP, (), ANN)
    await app.sim.clock.sleep(HOUR_S + 600)
    assert len(frequent(app)) == 1
    await app.core.lifecycle.carry_out("start", SHOP, (), ANN)
    await app.sim.clock.sleep(400)
    assert frequent(app)[0].is_complete
    assert len(frequent(app)) > 1
    assert told(app) == []


@pytest.mark.slow
@with_alerts
async def test_retention_gets_its_turn_despite_long_backups_and_a_dead_lock(app: Application) -> None:
    app.policy["keep"] = {"last": 1, "hourly": 0}
    await open_frequent(app)
    app.databases.times_s["dump"] = 310
    await app.sim.clock.sleep(HOUR_S - 300)
    count = len(app.sealed())
    app.restic.repository.locks.append(SimLock("dead", exclusive=False, killed_s=app.sim.world.kernel.now_s()))
    await app.sim.clock.sleep(1700)
    assert len(app.sealed()) >= count + 4
    await app.sim.clock.sleep(1200)
    assert len(app.sealed()) <= 4
    assert told(app) == []


@with_application
async def test_a_new_keep_removes_no_scheduled_backup_before_the_next_one(app: Application) -> None:
    await open_frozen(app)
    for _ in range(2):
        await app.do(BACKUP, due_s=app.sim.clock.wall_s())
        await app.sim.clock.sleep(10)
    app.policy |= {"every": "5m", "keep": {"last": 1, "hourly": 0}}
    await app.deploy()
    await app.sim.clock.sleep(360)
    check_sets(app, 3)


@pytest.mark.slow
@with_application
async def test_a_failed_first_drill_is_not_repeated_for_each_backup(app: Application) -> None:
    app.use_recipe()
    app.databases.failures["load"] = (1, "syntax error")
    await open_frequent(app)
    await app.sim.clock.sleep(700)
    check_sets(app, 3)
    assert [(drill.kind, drill.state) for drill in app.core.sets.records.of("shop").ordinary] == [(DRILL, "failed")]


@pytest.mark.slow
@with_application
async def test_two_long_freezes_spare_the_next_backup_its_draft(app: Application) -> None:
    system = await open_frequent(app)
    freeze = LongFreeze(seconds=20, volume=UPLOADS, file="a.db", size_bytes=2**31, copied_bytes=2**31, file_count=1)
    system.freeze_faults = [replace(TOO_LARGE, long_freeze=freeze)] * 3
    await app.sim.clock.sleep(900)
    assert [backup.dumps_only for backup in frequent(app)] == [True, True, True, False]
    assert len(system.freeze_faults) == 1
    assert "a.db" in frequent(app)[0].warning
    assert await shown_miss(app) == frequent(app)[0].warning
    system.freeze_faults = []
    await app.do(BACKUP)
    assert await shown_miss(app) == ""


@pytest.mark.slow
@with_application
async def test_a_stack_without_a_dump_tries_its_files_each_time(app: Application) -> None:
    del app.db["x-skep"]
    system = await open_frequent(app)
    before = tasks(app)
    freeze = LongFreeze(seconds=3, volume=UPLOADS, folder_count=27_000)
    system.freeze_faults = [replace(TOO_LARGE, long_freeze=freeze)] * 2
    await app.sim.clock.sleep(600)
    assert "for the 27,000 folders" in await shown_miss(app)
    row = app.rows[-1]
    await app.sim.clock.sleep(300)
    assert [backup.state for backup in frequent(app)] == ["succeeded", "skipped", "skipped", "succeeded"]
    assert await shown_miss(app) == ""
    assert all(row in part.rows and not part.torn for part in app.sealed()[-1].values())
    assert tasks(app) == before


@pytest.mark.slow
@with_alerts
async def test_no_nightly_backup_is_lost_without_a_word(app: Application) -> None:
    await open_frequent(app)
    app.databases.failures["dump"] = (1, "access denied")
    await app.start(BACKUP, due_s=app.sim.clock.wall_s())
    await app.result()
    app.databases.failures.clear()
    assert "BackupFailed" in await app.problems(300)
    check_sets(app, 2)
    del app.policy["every"], app.policy["schedule"]
    assert "every day at 03:47" in str((await app.send()).remarks)
