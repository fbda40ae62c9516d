"""Which of a stack's backups read every file."""

from dataclasses import replace

import pytest

from skep.planner.volume_backups.parents import DAY_S
from tests.sim.stack_backups.application import BACKUP, UPLOADS, Application, with_application
from tests.sim.stack_backups.test_frequent import frequent, open_frequent
from tests.sim.stack_backups.test_frozen import TOO_LARGE


def full_reads(app: Application) -> int:
    return sum({"--force", f"/volumes/{UPLOADS}"} <= {*words} for _, words in app.restic.calls)


def a_week_later(document):
    [parent] = document.parents
    return replace(document, parents=(replace(parent, full_read_s=parent.full_read_s - 7 * DAY_S),))


@pytest.mark.slow
@with_application
async def test_frequent_backups_leave_the_weekly_read_to_another(app: Application) -> None:
    system = await open_frequent(app)
    await app.core.transfers.records.change((await app.result()).cluster, UPLOADS, a_week_later)
    app.restic.calls.clear()
    system.freeze_faults = [TOO_LARGE]
    await app.sim.clock.sleep(630)
    assert [backup.dumps_only for backup in frequent(app)] == [False, True, False]
    assert full_reads(app) == 0
    await app.do(BACKUP)
    assert full_reads(app) == 1
