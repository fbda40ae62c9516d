"""The backup of a busy volume with a parent takes no draft. Its set must be exact all the same."""

import pytest

from skep.model.restic.restic import Cause
from tests.sim.stack_backups.application import BACKUP
from tests.sim.stack_backups.five_volumes import FILES, FiveVolumes, run_five

pytestmark = pytest.mark.slow


async def hold_staged_backup(app: FiveVolumes) -> str:
    """Begin a backup that skips all drafts, and hold its only job after the first volume. Returns the job's name."""
    for volume in FILES:
        app.sim.systems[app.home(volume).host.name].watch_s = 2.0
    app.restic.calls.clear()
    await app.begin(BACKUP)
    job = await app.hold_batch("staged-backup", is_finished=False)
    stored = app.volume_transfer()
    assert {item.volume for item in stored.items if item.skips_draft and item.is_staged} == set(FILES)
    assert stored.serial == 1, "a job has taken a draft"
    return job


def check_no_full_read(app: FiveVolumes) -> None:
    paths = {f"/volumes/{volume}" for volume in FILES}
    saves = [words for _, words in app.restic.calls if words[0] == "backup" and paths.intersection(words)]
    assert len(saves) == len(FILES)
    for words in saves:
        assert any(word.startswith("--parent=") for word in words), words


def test_a_busy_volume_restores_exactly_after_a_killed_job_and_a_new_leader() -> None:
    async def test(app: FiveVolumes) -> None:
        app.kill_job(await hold_staged_backup(app))
        killed = await app.check_end()
        assert (killed.state, killed.cause) == ("failed", Cause.INTERRUPTED)
        app.release_batch()

        await hold_staged_backup(app)
        await app.life.kill()
        app.release_batch()
        await app.restart()
        assert (await app.result()).state == "succeeded"
        check_no_full_read(app)
        await app.check_end()

    run_five(test)
