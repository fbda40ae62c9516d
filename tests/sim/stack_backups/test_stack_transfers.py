"""Backups, restores and drills of a stack: their plans, refusals and results."""

import asyncio
from dataclasses import replace

import pytest

from skep.model.errors import NotFoundError, RefusedError
from skep.model.restic.restic import Order, Prune
from skep.model.spec import Key
from skep.model.views.views import Caller
from skep.model.volume_backups.transfers import TransferKind, TransferRequest
from tests.fakes.restic import REPOSITORY, SimLock
from tests.sim.stack_backups.application import (
    BACKUP,
    DATA,
    DRILL,
    RESTORE,
    UPLOADS,
    Application,
    repository_of_a_lost_swarm,
    with_application,
)

pytestmark = pytest.mark.slow

SHOP, ANN = Key.parse("stack/shop"), Caller("ann")


@with_application
async def test_a_set_is_taken_proven_and_restored(app: Application) -> None:
    await app.open()
    database = [task.id for task in app.swarm.services.named("shop_db").tasks]
    backup, drill = await app.back_up_and_go_on(), await app.do(DRILL)
    assert [task.id for task in app.swarm.services.named("shop_db").tasks] == database
    assert (backup.services, drill.set_id, drill.proof) == (("shop_web",), backup.set_id, "verified")
    [listed], [parts] = (await app.core.sets.backups("shop")).sets, app.sealed()
    assert (listed.id, listed.proof, listed.restore_s) == (backup.set_id, "verified", drill.restore_s)

    restore = await app.do(RESTORE, force=True)
    for volume in (DATA, UPLOADS):
        assert [row for row in app.content(volume).rows if row <= app.late_row] == [*parts[volume].rows]
    assert all(part.saved_snapshot and part.saved_snapshot[:8] in str(restore.undo) for part in restore.parts)
    assert (app.leftovers(), app.core.sets.records.of("shop").last_good) == ([], backup)


async def failure(app: Application, kind, **fields) -> str:
    await app.start(kind, **fields)
    transfer = await app.result()
    assert (transfer.state, transfer.proof, app.leftovers()) == ("failed", None, []), transfer
    return transfer.error


# --- Backups


@pytest.mark.guard
@with_application
async def test_a_request_gets_one_transfer_and_keeps_others_out(app: Application) -> None:
    await app.open()
    first, again = await asyncio.gather(app.start(BACKUP, id="mine"), app.start(BACKUP, id="mine"))
    assert (again.id, again.set_id) == ("mine", first.set_id)
    for rival in (app.start(DRILL), app.core.transfers.start(TransferRequest(TransferKind.BACKUP, DATA, "bob"))):
        with pytest.raises(RefusedError, match="the backup of stack shop is running"):
            await rival
    assert (await app.start(BACKUP, due_s=5.0)).state == "skipped"
    assert (await app.start(DRILL, due_s=5.0)).id == "mine"
    await app.result()
    assert ((await app.start(BACKUP, id="mine")).state, len(app.sealed())) == ("succeeded", 1)


@pytest.mark.guard
@with_application
async def test_a_failed_dump_is_no_backup_and_stops_nothing(app: Application) -> None:
    await app.open()
    tasks, app.databases.failures["dump"] = app.tasks(), (1, "permission denied for table orders")
    assert "permission denied" in await failure(app, BACKUP)
    assert (app.tasks(), app.sealed(), app.core.sets.records.of("shop").last_good) == (tasks, [], None)
    assert (await app.start(DRILL, due_s=5.0)).state == "skipped"


@with_application
async def test_a_dump_alone_creates_the_repository_and_waits_for_its_lock(app: Application) -> None:
    app.file["volumes"]["uploads"] = {"x-skep": {"backup": {"to": "offsite"}}}
    await app.open()
    plan = await app.plan(BACKUP)
    assert (plan.stops, plan.notes[0]) == ((), "volume shop_uploads stays outside: it has its own backup policy")
    await app.start(BACKUP)
    await app.reach("init")
    await app.core.transfers.start(TransferRequest(TransferKind.BACKUP, UPLOADS, "bob"))
    assert (await app.core.transfers.get(UPLOADS, wait_s=300)).state == (await app.result()).state == "succeeded"
    assert [words for _, words in app.restic.calls].count(["init"]) == 1
    app.restic.repository.locks.append(lock := SimLock("elsewhere", exclusive=True))
    await app.start(BACKUP)
    await app.sim.clock.sleep(100)
    app.restic.repository.locks.remove(lock)
    assert ((await app.result()).state, len(app.sealed())) == ("succeeded", 2)


@with_application
async def test_a_stopped_database_is_saved_as_files_and_stays_stopped(app: Application) -> None:
    await app.open()
    await app.core.lifecycle.carry_out("stop", SHOP, (), ANN)
    await app.sim.clock.sleep(15)
    assert "shop_db is stopped" in str((await app.plan(BACKUP)).notes)
    await app.do(BACKUP)
    assert (await app.do(DRILL)).proof == "verified"
    await app.do(RESTORE, force=True)
    assert ([*app.sealed()[0][DATA].rows], app.tasks()) == (app.rows, set())


@with_application
async def test_a_deploy_waits_for_the_dump_and_a_backup_for_the_deploy(app: Application) -> None:
    await app.open()
    app.databases.times_s["dump"] = 20
    await app.start(BACKUP)
    await app.reach("dump")
    app.db["image"] = "web:2"
    await app.send()
    backup = await app.result()
    assert (backup.state, "other images during the backup" in backup.warning) == ("succeeded", True), backup

    await app.settle()
    app.file["volumes"]["more"], app.db["image"] = {}, "web:1"
    app.web["volumes"].append("more:/more")
    await app.send()
    await app.sim.clock.sleep(0.1)
    assert len((await app.start(BACKUP)).parts) == 2
    assert ((await app.result()).state, {*app.sealed()[-1]}) == ("succeeded", {DATA, "shop_more", UPLOADS})


@with_application
async def test_the_parts_of_a_cancelled_backup_go_after_the_next_one(app: Application) -> None:
    await app.open()
    first = await app.start(BACKUP)
    await app.reach("volumes:start")
    await app.core.sets.cancel("shop", "bob")
    await app.result()
    assert (first.set_id in str(app.restic.repository.snapshots), app.sealed()) == (True, [])
    await app.do(BACKUP)
    await app.sim.clock.sleep(60)
    assert (first.set_id in str(app.restic.repository.snapshots), len(app.sealed())) == (False, 1)


@with_application
async def test_a_database_that_cannot_start_fails_the_backup(app: Application) -> None:
    await app.open()
    app.db["image"] = "no-such-image:1"
    app.sim.world.not_to_be_had.add(app.db["image"])
    await app.send()
    await app.sim.clock.sleep(10)
    assert "shop_db, which does not run or is not healthy" in await failure(app, BACKUP)


@pytest.mark.guard
@with_application
async def test_space_is_checked_first(app: Application) -> None:
    await app.open()
    await app.do(BACKUP)
    app.restic.free_bytes[app.home(DATA).id] = 1000
    with pytest.raises(RefusedError, match=r"may fill its database's disk.*skep stack backup shop --yes"):
        await app.start(BACKUP)
    with pytest.raises(RefusedError, match="scratch volumes need about"):
        await app.start(RESTORE, force=True)
    with pytest.raises(RefusedError, match="scratch volumes need about"):
        await app.start(DRILL, node=app.home(DATA).id)
    assert {part.node for part in (await app.do(DRILL)).parts} == {app.home(UPLOADS).id}
    app.restic.free_bytes[app.home(UPLOADS).id] = 1000
    assert (await app.start(DRILL, due_s=5.0)).state == "failed"


@pytest.mark.parametrize(
    ("kind", "step", "state"),
    [(BACKUP, "dump", "cancelled"), (RESTORE, "load", "cancelled"), (RESTORE, "volumes:restore", "succeeded")],
)
def test_the_removal_of_the_stack_leaves_whole_volumes(kind, step: str, state: str) -> None:
    async def test(app: Application) -> None:
        await app.open()
        await app.back_up_and_go_on()
        await app.start(kind, force=True)
        await app.reach(step)
        await app.core.commands.delete(SHOP, ANN)
        assert (await app.result()).state == state
        await app.settle()
        assert (app.leftovers(), app.tasks(), "shop_default" in app.names("network")) == ([], set(), False)
        await app.open()
        assert (app.late_row in app.content(DATA).rows) == (state == "cancelled")

    with_application(test)()


# --- Restores


@pytest.mark.guard
@with_application
async def test_a_restore_needs_force_and_names_each_difference(app: Application) -> None:
    app.file["volumes"] |= {"old": {}, "new": {}}
    app.web["volumes"].append("old:/more")
    await app.open()
    app.restic.write(app.home(UPLOADS).host, "shop_old", "a file")
    await app.do(BACKUP)
    app.web |= {"image": "web:2", "volumes": ["uploads:/up", "new:/more"]}
    await app.open("shop_old")
    with pytest.raises(RefusedError, match=r"is replaced by that of.*--yes"):
        await app.start(RESTORE)
    await app.start(RESTORE, force=True)
    restore = await app.result()
    assert (restore.state, [part.volume for part in restore.parts]) == ("succeeded", [DATA, UPLOADS])
    for text in (
        "has no volume shop_new",
        "shop_old of the backup is not restored",
        "runs web:2, but the backup was taken",
    ):
        assert text in restore.warning
    del app.db["x-skep"]
    await app.open()
    with pytest.raises(RefusedError, match="no service has a `load`"):
        await app.plan(RESTORE)


@with_application
async def test_a_set_is_chosen_by_time_id_and_repository(app: Application) -> None:
    app.sim.repositories["second"] = replace(REPOSITORY, name="second", url="rest:http://second.test/skep")
    await app.restart()
    await app.open()
    first, second, other = await app.do(BACKUP), await app.do(BACKUP), await app.do(BACKUP, repository="second")
    choices = [{}, {"at_s": second.set_s - 2}, {"set_id": first.set_id[:8]}, {"repository": "second"}]
    plans = [await app.plan(RESTORE, **fields) for fields in choices]
    assert [plan.set_id for plan in plans] == [backup.set_id for backup in (second, first, first, other)]
    assert "add --from second" in plans[0].notes[0]
    with pytest.raises(NotFoundError, match="The oldest is of"):
        await app.plan(RESTORE, at_s=first.set_s - 2)
    del app.file["x-skep"], app.db["x-skep"]
    await app.open()
    assert len((await app.core.sets.backups("shop")).sets) == 3
    with pytest.raises(RefusedError, match="Add --to with offsite or second"):
        await app.plan(BACKUP)


@pytest.mark.guard
@with_application
async def test_a_bad_load_touches_neither_services_nor_data(app: Application) -> None:
    await app.open()
    await app.back_up_and_go_on()
    await app.settle()
    tasks = app.tasks()
    for role in ("copy", "load", "verify", ""):
        app.databases.failures, app.databases.stop_code = {role: (1, "broken")}, 0 if role else 137
        assert (await failure(app, RESTORE, force=True)).endswith("No volume was changed")
    assert (app.tasks(), [*app.content(DATA).rows]) == (tasks, app.rows)


@pytest.mark.guard
@with_application
async def test_a_paused_site_restores_and_drills_without_a_write(app: Application) -> None:
    await app.open()
    await app.back_up_and_go_on()
    await app.core.site_pause.pause("ann")
    app.restic.repository.read_only = True
    for kind in (BACKUP, RESTORE):
        with pytest.raises(RefusedError, match="the site is paused"):
            await app.start(kind, force=True)
    await app.do(DRILL)
    assert (await app.do(RESTORE, force=True, no_save=True)).undo == ()
    assert app.late_row in app.lost_rows()
    app.rows.clear()


@with_application
async def test_a_deploy_and_a_stop_during_a_restore_take_effect_after_it(app: Application) -> None:
    await app.open()
    await app.back_up_and_go_on()
    await app.start(RESTORE, force=True)
    await app.reach("load")
    app.db["image"] = "web:2"
    await app.send()
    await app.core.lifecycle.carry_out("stop", SHOP, ("web",), ANN)
    await app.reach("volumes:pin")
    assert "web:2" not in str(app.swarm.services.named("shop_db").spec)
    assert (await app.result()).state == "succeeded"
    await app.sim.clock.sleep(30)
    assert "web:2" in str(app.swarm.services.named("shop_db").spec)
    assert (len(app.serving(DATA)), app.serving(UPLOADS)) == (1, [])


def test_a_new_swarm_gets_its_data_without_force_and_only_once() -> None:
    async def test(app: Application) -> None:
        await app.inherit(repository)
        assert (await app.start(BACKUP, due_s=5.0)).state == "skipped"
        restore = await app.do(RESTORE)
        await app.sim.until(lambda _: bool(app.serving(UPLOADS)), 100)
        assert {part.node for part in restore.parts} <= {node.host.name for node in app.workers}
        assert app.core.sets.records.of("shop").last_good == restore
        with pytest.raises(RefusedError, match="a rebuild never replaces"):
            await app.start(RESTORE, fill=((DATA, app.home(DATA).host.node_id),))

    repository = repository_of_a_lost_swarm()
    with_application(test)()


# --- Drills


@pytest.mark.guard
@with_application
async def test_a_drill_finds_damage_and_takes_the_proof_back(app: Application) -> None:
    await app.open()
    await app.do(BACKUP)
    backup, repository = await app.do(BACKUP), app.restic.repository
    await app.do(DRILL)
    dump = [snapshot for snapshot in repository.snapshots if snapshot.path.endswith(DATA)][-1]
    for lost, item in ((repository.lost_rows, app.rows[0]), (repository.lost_trees, dump.id)):
        lost.add(item)
        assert "fetching" in await failure(app, DRILL)
        lost.clear()
    assert [view.proof for view in (await app.core.sets.backups("shop")).sets] == [None, None]
    repository.snapshots.remove(dump)
    assert "has lost its snapshot of shop_data" in await failure(app, DRILL, due_s=5.0)
    assert "has lost its snapshot" in (await app.core.sets.backups("shop")).errors[0]
    repository.snapshots = [snapshot for snapshot in repository.snapshots if backup.set_id not in str(snapshot.tags)]
    assert "is no longer in repository offsite" in await failure(app, DRILL, due_s=6.0)


@with_application
async def test_a_dump_without_verify_proves_only_files(app: Application) -> None:
    app.web |= {"healthcheck": app.db["healthcheck"], "x-skep": {"verify": app.db["x-skep"].pop("verify")}}
    await app.open()
    await app.do(BACKUP)
    assert "shop_db has no `verify`" in (await app.plan(DRILL)).notes[0]
    assert (await app.do(DRILL)).proof == "files restored"
    assert (app.home(UPLOADS).id, "verify") in app.databases.calls


@with_application
async def test_a_removed_load_is_not_run_again(app: Application) -> None:
    await app.open()
    await app.do(BACKUP)
    await app.start(DRILL)
    await app.reach("load")
    await app.sim.clock.sleep(1.5)
    app.swarm.services.remove(next(job.id for job in app.swarm.services.listed() if job.name.startswith("skep-load")))
    assert (await app.result()).error.endswith("was removed")


@with_application
async def test_a_drill_reads_nothing_during_a_prune(app: Application) -> None:
    await app.open()
    await app.do(BACKUP)
    await app.settle()
    app.restic.repository.locks.append(lock := SimLock("elsewhere", exclusive=False))
    prune = asyncio.create_task(app.core.restic_jobs.run(Order("skep-prune", "managers", "", "offsite", Prune()), 300))
    await app.start(DRILL)
    await app.sim.clock.sleep(30)
    assert "restore" not in [words[0] for _, words in app.restic.calls]
    app.restic.repository.locks.remove(lock)
    await prune
    assert (await app.result()).state == "succeeded"
