"""A release goes on beside the seal of its backup. The files count only once that is written."""

import re

import pytest

from skep.model.errors import RefusedError
from skep.model.views.views import DeployView
from skep.planner.stack_backups.steps import SEAL_S
from tests.sim.stack_backups.application import BACKUP, DATA, RESTORE, UPLOADS, Application, with_application
from tests.sim.stack_backups.test_before_release import ANN, backups, image, needs_you, stated
from tests.sim.stack_backups.test_dumps import new_row
from tests.sim.stack_backups.test_frozen import open_frozen
from tests.sim.stack_files import SHOP


async def release_up_to_the_seal(app: Application) -> None:
    app.policy |= {"before_release": "auto", "keep": {"last": 1}}
    await open_frozen(app)
    app.web["image"] = "web:2"
    await app.send()
    await app.reach("seal")


async def deploy_view(app: Application) -> DeployView:
    view = (await app.core.status.view(SHOP)).deploy
    assert view is not None
    return view


async def roll_back(app: Application) -> str:
    """Returns the notice about the data."""
    await app.core.commands.rollback(SHOP, None, ANN)
    await app.settle()
    return await stated(app, "DataNotRolledBack")


async def follow_advice(app: Application, notice: str) -> None:
    """Run the restore that the notice names, and check that it brings exactly the saved rows back."""
    advice = re.search(r"`skep stack restore shop (?P<service>db )?--at (?P<id>\w+) --wait`", notice)
    assert advice, notice
    parts = {part.path: part.content for part in app.restic.repository.snapshots if advice["id"] in str(part.tags)}
    app.expect_losses()
    await app.do(RESTORE, selected=("db",) if advice["service"] else (), set_id=advice["id"], force=True)
    for volume, path in [(DATA, f"/dumps/{DATA}"), *([] if advice["service"] else [(UPLOADS, f"/volumes/{UPLOADS}")])]:
        assert app.content(volume).rows == parts[path].rows


@pytest.mark.guard
@with_application
async def test_a_release_waits_for_all_parts_and_not_for_the_seal(app: Application) -> None:
    app.restic.holds_s["seal"] = 60
    app.restic.delays_s[UPLOADS] = 20
    await release_up_to_the_seal(app)
    assert image(app) == "web:1"
    assert {part.path for part in app.restic.repository.snapshots} == {f"/dumps/{DATA}", f"/volumes/{UPLOADS}"}

    await app.sim.clock.sleep(3)
    view = await deploy_view(app)
    assert (image(app), view.is_sealing, view.dumps_only) == ("web:2", True, True)
    assert app.core.sets.records.of("shop").last_good is None

    backup = await app.result()
    assert (backup.is_complete, backup.warning) == (True, "")
    assert not (await deploy_view(app)).dumps_only
    notice = await roll_back(app)
    assert f"`skep stack restore shop --at {backup.set_id} --wait`" in notice
    await follow_advice(app, notice)


@with_application
async def test_a_new_leader_repeats_a_failing_seal_and_then_advises_the_whole_set(app: Application) -> None:
    app.restic.refuses_seals = True
    await release_up_to_the_seal(app)
    await app.restart()
    await app.settle()
    assert image(app) == "web:2"
    [backup] = backups(app)
    assert f"`skep stack restore shop db --at {backup.set_id} --wait`" in await roll_back(app)
    assert backups(app)[0].is_sealing
    assert len([name for name in app.leftovers() if name.startswith("skep-seal-")]) <= 1

    app.restic.refuses_seals = False
    assert (await app.result()).is_complete
    notice = await stated(app, "DataNotRolledBack")
    assert f"`skep stack restore shop --at {backup.set_id} --wait`" in notice
    await follow_advice(app, notice)


@pytest.mark.parametrize("end", ["cancelled", pytest.param("failed", marks=pytest.mark.slow)])
def test_without_its_seal_only_the_dump_counts_and_all_parts_stay(end: str) -> None:
    async def body(app: Application) -> None:
        app.restic.refuses_seals = True
        await release_up_to_the_seal(app)
        parts = {snapshot.id for snapshot in app.restic.repository.snapshots}
        with pytest.raises(RefusedError, match="too late"):
            await app.core.sets.cancel("shop", "ann")
        await app.settle()
        migrated = await new_row(app)
        if end == "cancelled":
            await app.core.sets.cancel("shop", "ann")
        backup = await app.result(SEAL_S + 60)
        assert (backup.state, backup.dumps_only) == (end, True)
        assert app.core.sets.records.of("shop").last_good is None
        assert (await app.core.sets.backups("shop")).sets == ()
        assert bool(await needs_you(app)) == (end == "failed")

        app.restic.refuses_seals = False
        await app.do(BACKUP, due_s=app.sim.clock.wall_s())
        await app.sim.clock.sleep(60)
        assert parts <= {snapshot.id for snapshot in app.restic.repository.snapshots}
        await follow_advice(app, await roll_back(app))
        assert migrated not in app.content(DATA).rows

    with_application(body, overview=True)()


@with_application
async def test_the_next_release_does_not_inherit_a_set_that_is_sealed_after_its_request(app: Application) -> None:
    app.restic.holds_s["seal"] = 100
    await release_up_to_the_seal(app)
    await app.settle()
    assert backups(app)[0].is_sealing
    app.web["image"] = "web:1"
    await app.send()
    await app.sim.clock.sleep(200)
    assert image(app) == "web:1"
    assert [backup.is_complete for backup in backups(app)] == [True, True]


@with_application
async def test_a_release_without_a_dump_waits_for_the_seal(app: Application) -> None:
    del app.db["x-skep"]
    app.restic.holds_s["seal"] = 60
    await release_up_to_the_seal(app)
    await app.sim.clock.sleep(30)
    assert image(app) == "web:1"


@with_application
async def test_a_seal_that_lacks_a_part_is_not_repeated(app: Application) -> None:
    app.restic.holds_s["seal"] = 5
    await release_up_to_the_seal(app)
    snapshots = app.restic.repository.snapshots
    snapshots[:] = (part for part in snapshots if part.path != f"/volumes/{UPLOADS}")
    backup = await app.result(60)
    assert (backup.state, backup.dumps_only) == ("failed", True)
    await follow_advice(app, await roll_back(app))
