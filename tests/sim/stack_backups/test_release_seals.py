"""A release waits until its backup is whole in the repository, which includes the seal."""

from dataclasses import replace

import pytest

from tests.sim.stack_backups.application import BACKUP, Application, with_application
from tests.sim.stack_backups.test_before_release import ANN, backups, image, stated
from tests.sim.stack_backups.test_frozen import open_frozen
from tests.sim.stack_files import SHOP


async def release_up_to_the_seal(app: Application) -> None:
    app.policy |= {"before_release": "auto"}
    await open_frozen(app)
    app.web["image"] = "web:2"
    await app.send()
    await app.reach("seal")


@pytest.mark.guard
@with_application
async def test_a_release_waits_for_its_seal_and_a_rollback_names_the_whole_set(app: Application) -> None:
    app.restic.holds_s["seal"] = 60
    await release_up_to_the_seal(app)
    await app.sim.clock.sleep(50)
    assert image(app) == "web:1"

    backup = await app.result()
    await app.settle()
    assert (backup.is_complete, backup.warning, image(app)) == (True, "", "web:2")
    await app.core.commands.rollback(SHOP, None, ANN)
    await app.settle()
    assert f"`skep stack restore shop --at {backup.set_id} --wait`" in await stated(app, "DataNotRolledBack")


@pytest.mark.guard
@with_application
async def test_a_failed_seal_holds_the_release_until_a_retry(app: Application) -> None:
    app.restic.refuses_seals = True
    await release_up_to_the_seal(app)
    await app.restart()
    assert (await app.result()).state == "failed"
    await app.sim.clock.sleep(60)
    assert image(app) == "web:1"

    app.restic.refuses_seals = False
    await app.core.commands.retry(SHOP, ANN)
    await app.sim.clock.sleep(60)
    assert ([backup.is_complete for backup in backups(app)], image(app)) == ([False, True], "web:2")


@with_application
async def test_a_stored_backup_that_awaits_a_deploy_ends_as_skipped(app: Application) -> None:
    await app.open()
    started = await app.start(BACKUP)
    await app.reach("dump")
    await app.core.sets.records.change_transfer(
        started, lambda stored: replace(stored, transfer=replace(stored.transfer, awaits_deploy=True))
    )
    await app.restart()
    assert (await app.core.sets.get("shop", started.id, wait_s=600)).state == "skipped"
    assert (app.sealed(), app.leftovers()) == ([], [])
    await app.do(BACKUP)
