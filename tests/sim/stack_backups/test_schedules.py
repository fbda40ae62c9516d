"""The schedules of a stack's backups and drills, their alerts, and what lists and checkups show."""

import re
from collections.abc import Awaitable, Callable

import pytest

from skep.model.alerts import AlertState
from skep.model.installation.installed import Installed
from skep.model.stack_backups.stack_transfers import Proof, StackTransfer, StackTransferKind
from skep.model.stacks.delivery import Delivery
from tests.sim.site.installation import OPS
from tests.sim.stack_backups.application import BACKUP, DATA, DRILL, RESTORE, UPLOADS, Application, with_application
from tests.sim.stack_files import SHOP

pytestmark = pytest.mark.slow


def with_alerts(test: Callable[[Application], Awaitable[None]]) -> Callable[[], None]:
    async def main(app: Application) -> None:
        app.sim.receivers = (OPS,)
        await app.restart()
        await test(app)

    return with_application(main, overview=True)


def told(app: Application) -> list[tuple[str, bool]]:
    """The ID of each alert so far, and whether it was resolved."""
    messages = app.sim.senders.accepted(OPS.name)
    return [
        *dict.fromkeys((alert.id, alert.state is AlertState.RESOLVED) for sent in messages for alert in sent.problems)
    ]


def history(app: Application) -> list[StackTransfer]:
    """Oldest first."""
    return [*app.core.sets.records.of("shop").transfers[::-1]]


async def sleep_past(app: Application, every_s: int, by_s: float) -> None:
    await app.sim.clock.sleep(every_s - app.sim.clock.wall_s() % every_s + by_s)


@with_alerts
async def test_a_backup_and_a_drill_that_are_due_together_take_turns(app: Application) -> None:
    app.policy |= {"schedule": "*/5 * * * *", "drill": "*/5 * * * *"}
    await app.open()
    await sleep_past(app, 300, 150)
    await sleep_past(app, 300, 150)
    assert [(due.kind, due.state) for due in history(app)] == [(BACKUP, "succeeded"), (DRILL, "succeeded")] * 2
    assert told(app) == []
    backup, drill = history(app)[2:]
    volumes = (await app.core.volumes.list()).volumes
    assert [(view.name, view.backup_s) for view in volumes] == [(DATA, backup.set_s), (UPLOADS, backup.set_s)]
    [shown] = {view.stack_backups for view in volumes if view.stack_backups}
    assert (shown.set_id, shown.proof, shown.restore_s) == (drill.set_id, Proof.VERIFIED, drill.restore_s)
    assert "drills run every 5 minutes" in (await app.core.sets.backups("shop", stored=True)).policy


@pytest.mark.parametrize(("first", "key", "role"), [(BACKUP, "drill", "dump"), (DRILL, "schedule", "load")])
def test_a_due_time_waits_through_a_restart(first: StackTransferKind, key: str, role: str) -> None:
    async def test(app: Application) -> None:
        app.policy[key] = "*/10 * * * *"
        await app.open()
        await app.do(BACKUP)
        await sleep_past(app, 600, -20)
        app.databases.times_s[role] = 100
        await app.start(first)
        await app.sim.clock.sleep(50)
        await app.restart()
        await app.sim.clock.sleep(200)
        _, long, due = history(app)
        assert (long.state, due.state) == ("succeeded", "succeeded")
        assert long.created_s < due.due_s < long.ended_s <= due.created_s

    with_application(test)()


@with_alerts
async def test_drills_begin_with_the_first_set(app: Application) -> None:
    app.policy["drill"] = "*/2 * * * *"
    await app.open()
    await app.sim.clock.sleep(500)
    assert history(app) == []
    await app.do(BACKUP)
    await sleep_past(app, 120, 90)
    assert ({due.state for due in history(app) if due.kind is DRILL}, told(app)) == ({"succeeded"}, [])


@with_alerts
async def test_a_failure_is_one_alert_until_the_next_success(app: Application) -> None:
    del app.db["x-skep"]
    await app.open()
    await app.do(BACKUP)
    await app.sim.clock.sleep(60)
    for kind in (DRILL, BACKUP):
        await app.start(kind)
        app.restic.repository.wrong_password = True
        assert (await app.result()).state == "failed"
        app.restic.repository.wrong_password = False
        assert [*await app.problems(90)] == [f"{kind.capitalize()}Failed"]
        await app.do(kind)
        assert await app.problems(150) == {}
    assert told(app) == [(f"stack/shop/{topic}", is_over) for topic in ("Drill", "Backup") for is_over in (False, True)]


@with_alerts
async def test_work_that_never_succeeds_is_overdue(app: Application) -> None:
    app.policy |= {"schedule": "*/4 * * * *", "drill": "*/4 * * * *"}
    await app.open()
    await app.do(BACKUP)
    for _ in range(2):
        for step in ("dump", "fetch"):
            await app.reach(step)
            await app.core.sets.cancel("shop", "ann")
    assert {*await app.problems(215)} == {"BackupOverdue", "DrillOverdue"}
    assert await app.problems(150) == {}


@with_alerts
async def test_a_paused_site_lists_its_schedules_and_runs_none(app: Application) -> None:
    app.policy |= {"schedule": "*/4 * * * *", "drill": "*/4 * * * *"}
    await app.open()
    await app.do(BACKUP)
    await app.sim.clock.sleep(60)
    assert {"shop/backup", "shop/drill"} <= {due.name for due in (await app.core.site_pause.pause("ann")).schedules}
    assert ([*await app.problems(700)], len(history(app))) == (["SitePaused"], 1)
    await app.core.site_pause.resume("ann")
    await sleep_past(app, 240, 150)
    assert [due.state for due in history(app)] == ["succeeded"] * 3
    assert [id for id, _ in told(app) if id.startswith("stack/")] == []


@pytest.mark.parametrize("has_left", [True, False])
def test_the_first_command_for_a_lost_node_brings_the_data_back(has_left: bool) -> None:
    async def test(app: Application) -> None:
        await app.open()
        await app.do(BACKUP)
        if has_left:
            app.sim.world.vanish(app.home(DATA))
        else:
            await app.let_machines_stay_dead()
            app.sim.world.stop(app.home(DATA))
        app.rows.clear()
        problems = await app.problems(120)
        assert "shop_data is 3 min old. To restore elsewhere" in problems["WaitingForVolume"].advice
        advice = (problem.advice for problem in problems.values() if "shop_data" in problem.advice)
        [command] = {re.findall("`(.*?)`", text)[0] for text in advice}
        match = re.fullmatch(r"skep stack restore shop db --from (\S+) --node (\S+) --at (\w+) --wait", command)
        assert match, command
        await app.do(RESTORE, selected=("db",), repository=match[1], node=match[2], set_id=match[3], force=True)
        assert app.serving(DATA)
        assert app.content(DATA).rows

    with_alerts(test)()


@with_alerts
async def test_a_checkup_lists_gaps_without_an_alert(app: Application) -> None:
    async def gaps() -> list[str]:
        checkup = await app.core.doctor.examine("managers")
        assert checkup.passed, [finding for finding in checkup.findings if finding.result.fails]
        return [gap.name for gap in checkup.gaps if gap.kind != "image"]

    app.file["networks"] = {"default": {"ipam": {"config": [{"subnet": "10.1.0.0/24"}]}}}
    await app.open()
    assert (await gaps(), await app.problems()) == ([DATA, UPLOADS], {})
    await app.do(BACKUP)
    assert (await gaps(), told(app)) == ([], [])

    app.sim.installed = Installed("managers", "10.0.0.1", "")
    await app.restart()
    await app.sim.converged(60)
    assert await gaps() == ["shop"]
    await app.core.catalog.change_delivery(SHOP, lambda _: Delivery("mark", "contents"))
    assert await gaps() == []
