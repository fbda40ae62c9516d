"""Dumps that outlast the failure of their set, and the restore of single services."""

import pytest

from skep.model.errors import NotFoundError, RefusedError
from skep.model.stack_backups.stack_transfers import StackTransfer
from tests.sim.stack_backups.application import BACKUP, DATA, RESTORE, UPLOADS, Application, with_application
from tests.sim.stack_backups.test_before_release import stated
from tests.sim.stack_backups.test_frozen import HOUR_S, TOO_LARGE, open_frozen
from tests.sim.stack_backups.test_schedules import told, with_alerts


async def failed_at_files(app: Application) -> StackTransfer:
    app.restic.unreadable.add(UPLOADS)
    await app.start(BACKUP)
    backup = await app.result()
    assert backup.state == "failed"
    app.restic.unreadable.clear()
    return backup


async def listed_dumps(app: Application) -> list[str]:
    return [view.id for view in (await app.core.sets.backups("shop")).dumps]


async def new_row(app: Application) -> int:
    await app.sim.clock.sleep(5)
    return app.rows[-1]


@with_application
async def test_the_dump_of_a_failed_set_restores_only_its_database(app: Application) -> None:
    await app.open()
    complete = await app.do(BACKUP)
    before = await new_row(app)
    failed = await failed_at_files(app)
    after = await new_row(app)
    command = f"skep stack restore shop db --at {failed.set_id[:8]}"
    assert command in failed.warning
    assert await listed_dumps(app) == [failed.set_id]

    of_stack = await app.plan(RESTORE)
    assert of_stack.set_id == complete.set_id
    assert command in str(of_stack.notes)
    with pytest.raises(RefusedError, match=f"has only dumps.*{command}"):
        await app.plan(RESTORE, set_id=failed.set_id)

    assert "volume shop_uploads keeps its current data" in str((await app.plan(RESTORE, selected=("db",))).notes)
    restore = await app.do(RESTORE, selected=("db",), force=True)
    assert restore.services == ("shop_db", "shop_web")
    assert before in app.content(DATA).rows
    assert after not in app.content(DATA).rows
    assert after in app.content(UPLOADS).rows
    assert app.core.sets.records.of("shop").last_good == complete

    await app.do(BACKUP)
    await app.sim.clock.sleep(60)
    assert await listed_dumps(app) == []


@pytest.mark.slow
@with_application
async def test_a_failed_release_of_another_service_delays_no_dump(app: Application) -> None:
    await app.open()
    app.web["image"] = "missing:1"
    await app.send()
    assert await stated(app, "DeployFailed", 300)
    backup = await app.start(BACKUP)
    await app.sim.clock.sleep(60)
    assert "waiting until the release of shop_web" in (await app.core.sets.get("shop")).message
    assert await listed_dumps(app) == [backup.set_id]


@with_application
async def test_a_schedule_saves_the_dump_while_the_files_node_is_down(app: Application) -> None:
    await app.open()
    app.home(UPLOADS).host.halt()
    await app.sim.clock.sleep(40)
    await app.start(BACKUP, due_s=app.sim.clock.wall_s())
    backup = await app.result()
    assert backup.state == "failed"
    assert UPLOADS in backup.error
    assert await listed_dumps(app) == [backup.set_id]
    assert app.sealed() == []
    with pytest.raises(NotFoundError, match=r"no complete backup.*skep stack restore shop db --at"):
        await app.plan(RESTORE)


@with_application
async def test_a_restore_of_services_takes_the_newest_backup_of_them(app: Application) -> None:
    app.file["services"]["proxy"] = {"image": "web:1", "volumes": ["uploads:/up:ro"]}
    await app.open()
    complete = await app.do(BACKUP)
    failed = await failed_at_files(app)
    of_web = await app.plan(RESTORE, selected=("shop_web",))
    assert of_web.set_id == complete.set_id
    assert [part.volume for part in of_web.parts] == [UPLOADS]
    assert "shop_db" not in of_web.stops
    assert (await app.plan(RESTORE, selected=("db", "web"))).set_id == complete.set_id
    assert (await app.plan(RESTORE, selected=("db",), at_s=failed.set_s - 2)).set_id == complete.set_id
    with pytest.raises(RefusedError, match="has no volume of web"):
        await app.plan(RESTORE, selected=("db", "web"), set_id=failed.set_id)
    with pytest.raises(RefusedError, match="service proxy writes no volume"):
        await app.plan(RESTORE, selected=("proxy",))
    with pytest.raises(NotFoundError, match=r"has no service wep.*web"):
        await app.plan(RESTORE, selected=("wep",))

    for snapshot in app.restic.repository.tagged("skep.part"):
        app.restic.repository.snapshots.remove(snapshot)
    assert (await app.plan(RESTORE, selected=("db",), set_id=complete.set_id)).set_id == complete.set_id
    with pytest.raises(RefusedError, match="has lost its snapshot of shop_uploads"):
        await app.plan(RESTORE, selected=("web",))


@pytest.mark.slow
@with_application
async def test_a_broken_restore_of_a_service_advises_no_wider_one(app: Application) -> None:
    await app.open()
    await app.do(BACKUP)
    await app.start(RESTORE, selected=("db",), force=True)
    await app.reach("volumes:restore")
    await app.sim.clock.sleep(1)
    assert "Run `skep stack restore shop db --at" in app.core.transfers.records.document("managers", DATA).damage
    await app.result()


@pytest.mark.slow
@with_alerts
async def test_a_schedule_that_cannot_freeze_stops_once_a_day(app: Application) -> None:
    system = await open_frozen(app)
    start_s = app.sim.clock.wall_s()

    async def back_up(due_s: float) -> StackTransfer:
        system.freeze_faults.append(TOO_LARGE)
        await app.start(BACKUP, due_s=due_s)
        return await app.result()

    first = await back_up(start_s)
    assert first.services == ("shop_web",)
    await app.restart()
    second = await back_up(start_s + HOUR_S)
    assert second.services == ()
    assert second.state == "succeeded"
    assert TOO_LARGE.why in second.warning
    assert await listed_dumps(app) == [second.set_id]
    assert app.core.sets.records.of("shop").last_good == first
    await app.sim.clock.sleep(90)
    assert told(app) == []
    assert (await back_up(0)).is_complete
    assert (await back_up(start_s + 24 * HOUR_S)).is_complete
