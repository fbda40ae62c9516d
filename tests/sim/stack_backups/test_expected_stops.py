"""Freezes that time out or cannot fit, and the forecast of the stop that they lead to."""

import pytest

from skep.model.remarks import Remark
from skep.model.volume_backups.freezes import FreezeReport, FreezeState, LongFreeze
from skep.model.volume_backups.transfers import TransferKind, TransferRequest
from tests.sim.stack_backups.application import BACKUP, UPLOADS, Application, with_application
from tests.sim.stack_backups.test_frozen import THAWED, check_sets, open_frozen

SIZE = 957 * 2**20
BUSY = FreezeReport(FreezeState.FAILED, long_freeze=LongFreeze(9.8, UPLOADS, "db/app.sqlite", SIZE, 20, SIZE))
TIMED_OUT = FreezeReport(FreezeState.TIMED_OUT, "staging did not end within 9s")
CAUSE = "a freeze would take about 10s, to copy the busy file db/app.sqlite (957MiB) of volume shop_uploads"


async def back_up(app: Application, *faults: FreezeReport) -> tuple[str, ...]:
    """Take a backup that meets all these faults. Returns the services that it has stopped."""
    system = app.sim.systems[app.home(UPLOADS).host.name]
    system.freeze_faults = [*faults]
    await app.start(BACKUP)
    backup = await app.result()
    assert backup.state == "succeeded"
    assert system.freeze_faults == []
    return backup.services


async def forecasts(app: Application) -> list[str]:
    await app.sim.clock.sleep(10)
    problems = (await app.core.status.overview()).problems
    return [problem.error for problem in problems if problem.reason == "BackupNeedsStop"]


@with_application
async def test_a_freeze_that_times_out_is_repeated_once(app: Application) -> None:
    await open_frozen(app)
    assert await back_up(app, THAWED, THAWED, TIMED_OUT) == ()
    assert await back_up(app, TIMED_OUT, TIMED_OUT) == ("shop_web",)
    check_sets(app, 2)


@pytest.mark.slow
def test_plans_and_status_name_the_file_that_needs_a_stop() -> None:
    async def body(app: Application) -> None:
        app.policy["schedule"] = "@yearly"
        await open_frozen(app)
        assert await back_up(app, BUSY) == ("shop_web",)
        assert await forecasts(app) == [CAUSE]
        [warning] = [note for note in (await app.plan(BACKUP)).notes if CAUSE in note]
        assert warning.startswith("a backup is expected to stop the writers for about ")
        assert "`x-skep.dump`" in warning
        assert warning in (await app.core.transfers.plan(TransferRequest(TransferKind.BACKUP, UPLOADS, "ann"))).notes
        app.web["environment"] = {"A": "1"}
        assert Remark.warning(warning) in (await app.deploy()).remarks

        app.policy["while"] = "stopped"
        assert CAUSE not in str((await app.deploy()).notes)
        assert await forecasts(app) == []

    with_application(body, overview=True)()


@pytest.mark.slow
def test_another_fault_counts_the_second_time_until_a_freeze_works() -> None:
    async def body(app: Application) -> None:
        app.policy["schedule"] = "@yearly"
        await open_frozen(app)
        await back_up(app, TIMED_OUT, TIMED_OUT)
        assert await forecasts(app) == []
        await back_up(app, TIMED_OUT, TIMED_OUT)
        [forecast] = await forecasts(app)
        assert forecast.endswith(TIMED_OUT.why)
        await back_up(app)
        assert await forecasts(app) == []

    with_application(body, overview=True)()


@pytest.mark.parametrize("fault", [pytest.param("estimate", marks=pytest.mark.slow), "timeout"])
def test_a_frequent_backup_keeps_only_its_dumps_beyond_its_limit(fault: str) -> None:
    async def body(app: Application) -> None:
        app.policy |= {"every": "12h", "keep": {"last": 9}}
        system = await open_frozen(app)
        await app.sim.clock.sleep(120)
        await app.start(BACKUP, is_frequent=True, never_stops=True)
        await app.reach("volumes:draft")
        if fault == "timeout":
            system.freeze_faults = [TIMED_OUT]
        else:
            app.restic.write(app.home(UPLOADS).host, UPLOADS, "video", size_bytes=200 * 2**20)
        backup = await app.result()
        assert backup.state == "succeeded"
        assert backup.dumps_only
        assert backup.services == ()
        assert (TIMED_OUT.why if fault == "timeout" else "about 3s") in backup.warning
        assert app.core.transfers.records.of(backup.cluster, UPLOADS).unfrozen == ()
        assert ("expected to save only the dumps" in str((await app.deploy()).notes)) == (fault == "estimate")

    with_application(body)()
