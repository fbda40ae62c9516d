"""The drafts that the restore of a stack takes before its stop are no undo, and do not stay."""

from skep.planner.volume_backups.reports import ID_SHOWN
from tests.fakes.restic import SimLock
from tests.sim.stack_backups.application import BACKUP, RESTORE, Application, with_application


@with_application
async def test_the_next_backup_removes_the_drafts_of_a_restore(app: Application) -> None:
    await app.open()
    await app.back_up_and_go_on()
    await app.sim.clock.sleep(60)
    repository = app.restic.repository
    repository.locks.append(SimLock("another site", exclusive=False))
    await app.start(RESTORE, force=True)
    done = await app.result()
    drafts = {draft.id for draft in repository.tagged("skep.draft")}
    saved = repository.tagged("skep.replaced")
    assert done.state == "succeeded"
    assert len(drafts) == len(saved) == 2
    bases = {words[1]: words[2:] for _, words in app.restic.calls if words[0] == "read"}
    assert {base for snapshot in saved for base in bases[snapshot.id]} == drafts
    [wanted] = (base for draft in drafts for base in bases[draft])
    assert bases[wanted] == []
    assert all(snapshot.id[:ID_SHOWN] in " ".join(done.undo) for snapshot in saved)

    repository.locks.clear()
    await app.do(BACKUP)
    await app.sim.clock.sleep(60)
    assert repository.tagged("skep.draft") == []
    assert repository.tagged("skep.replaced") == saved
