"""An emptied database: the alerts that a receiver gets, and the backups that the advised command still finds."""

import re
from dataclasses import replace

import pytest

from skep.model.alerts import Message
from skep.planner.alerts.text import text_of
from tests.sim.stack_backups.application import BACKUP, DATA, RESTORE, Application
from tests.sim.stack_backups.test_frequent import RARELY, frequent
from tests.sim.stack_backups.test_schedules import OPS, with_alerts

pytestmark = pytest.mark.slow

DAY_S = 86_400
FULL, EMPTY = 20 * 10**6, 3000
ADVISED = re.compile(r"skep stack restore shop db --at (\w+) --from (\w+) --wait")


def resize(app: Application, size_bytes: int) -> None:
    app.restic.put(app.home(DATA).host, DATA, replace(app.content(DATA), size_bytes=size_bytes))


def messages(app: Application) -> list[Message]:
    """The messages about a dump that has shrunk. That of another problem may list it as still open."""
    sent = {message.id: message for message in app.sim.senders.accepted(OPS.name)}.values()
    return [message for message in sent if "may have lost data" in text_of(message)]


async def listed(app: Application) -> list[str]:
    backups = await app.core.sets.backups("shop")
    return [backup.id[:8] for backup in (*backups.sets, *backups.dumps)]


async def pass_time(app: Application, seconds: float) -> None:
    """Let time pass without simulating it, and give the scheduler and the retention a few turns."""
    app.sim.clock.step(seconds)
    await app.sim.clock.sleep(400)


async def scheduled_backup(app: Application, size_bytes: int):
    resize(app, size_bytes)
    await app.start(BACKUP, due_s=app.sim.clock.wall_s())
    backup = await app.result()
    assert backup.state == "succeeded"
    await app.sim.clock.sleep(60)
    return backup


async def open_nightly(app: Application) -> None:
    app.policy |= {"schedule": RARELY, "drill": RARELY, "keep": {"last": 1}}
    await app.open()


@pytest.mark.guard
@with_alerts
async def test_keep_spares_the_last_good_backup(app: Application) -> None:
    await open_nightly(app)
    good = await scheduled_backup(app, FULL)
    await scheduled_backup(app, EMPTY)
    last = await scheduled_backup(app, EMPTY)
    assert await listed(app) == [last.set_id[:8], good.set_id[:8]]
    assert len(messages(app)) == 1


@with_alerts
async def test_the_alert_gets_no_reminder_and_no_false_resolution(app: Application) -> None:
    await open_nightly(app)
    await scheduled_backup(app, FULL)
    await scheduled_backup(app, EMPTY)
    await pass_time(app, DAY_S)
    assert "DumpShrunk" in await app.problems(0)
    await pass_time(app, 3 * DAY_S)
    assert not await app.problems(0)
    assert len(app.sim.senders.accepted(OPS.name)) == 1


@pytest.mark.parametrize("files", ["frozen", "stopped"], ids=["complete", "only dumps"])
def test_one_alert_names_a_frequent_backup_that_stays_for_a_week(files: str) -> None:
    async def test(app: Application) -> None:
        app.sim.node_endpoints["managers"] = "ssh://{hostname}"
        app.policy |= {"every": "5m", "while": files}
        await open_nightly(app)
        app.expect_losses()
        resize(app, FULL)
        await app.sim.clock.sleep(450)
        good = next(backup for backup in frequent(app) if not backup.is_active)
        assert good.dumps_only == (files == "stopped")
        resize(app, EMPTY)
        await app.sim.clock.sleep(400)
        [message] = messages(app)
        set_id, repository = ADVISED.search(text_of(message)).groups()
        assert set_id == good.set_id[:8]
        assert f"The last good backup is {set_id}" in text_of(message)

        for _ in range(3):
            await app.restart()
            await pass_time(app, 2.3 * DAY_S)
        await scheduled_backup(app, EMPTY)
        assert messages(app) == [message]
        assert "DumpShrunk" not in await app.problems(0)
        assert set_id not in [transfer.set_id[:8] for transfer in app.core.sets.records.of("shop").transfers]

        await app.start(RESTORE, selected=("db",), set_id=set_id, repository=repository, force=True)
        assert (await app.result()).state == "succeeded"
        assert app.content(DATA).size_bytes == FULL
        await pass_time(app, 8 * DAY_S)
        await scheduled_backup(app, FULL)
        assert set_id not in await listed(app)

    with_alerts(test)()


@with_alerts
async def test_a_restore_ends_the_problem_and_a_second_loss_alerts_again(app: Application) -> None:
    await open_nightly(app)
    app.expect_losses()
    good = await scheduled_backup(app, FULL)
    small = await scheduled_backup(app, EMPTY)
    await app.do(RESTORE, set_id=small.set_id, force=True)
    assert "DumpShrunk" in await app.problems()
    await app.do(RESTORE, selected=("db",), set_id=good.set_id, force=True)
    assert "DumpShrunk" not in await app.problems()
    await scheduled_backup(app, EMPTY)
    await app.sim.clock.sleep(400)
    assert [ADVISED.search(text_of(message))[1] for message in messages(app)] == [good.set_id[:8]] * 2
