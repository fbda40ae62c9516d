"""Backups, restores and drills of a stack: their plans, refusals and results."""

from tests.sim.sets.application import DATA, DRILL, RESTORE, UPLOADS, Application, with_application


@with_application
async def test_a_set_is_taken_proven_and_restored(app: Application) -> None:
    await app.open()
    database = [task.id for task in app.swarm.services.named("shop_db").tasks]
    backup, drill = await app.back_up_and_go_on(), await app.do(DRILL)
    assert [task.id for task in app.swarm.services.named("shop_db").tasks] == database
    assert (backup.services, drill.set_id, drill.proof) == (("shop_web",), backup.set_id, "verified")
    [listed], [parts] = (await app.core.stack_transfers.backups("shop")).sets, app.sealed()
    assert (listed.id, listed.proof, listed.restore_s) == (backup.set_id, "verified", drill.restore_s)

    restore = await app.do(RESTORE, force=True)
    for volume in (DATA, UPLOADS):
        assert [row for row in app.content(volume).rows if row <= app.late_row] == [*parts[volume].rows]
    assert all(part.saved_snapshot and part.saved_snapshot[:8] in str(restore.undo) for part in restore.parts)
    assert (app.leftovers(), app.core.stack_transfers.records.of("shop").last_good) == ([], backup)
