"""Restores of a database's files under another image, and the warning for a dump that has shrunk."""

import re
from dataclasses import replace
from typing import Any

import pytest

from skep.model.errors import RefusedError
from skep.model.views.views import Caller
from skep.model.volume_backups.transfers import Transfer, TransferKind, TransferRequest
from tests.sim.stack_backups.application import BACKUP, DATA, RESTORE, UPLOADS, Application, with_application
from tests.sim.stack_files import SHOP

pytestmark = pytest.mark.slow

ANN = Caller("ann")
IMAGES = ("postgres:17", "postgres:17.5", "postgres:18", "postgres:latest", "mariadb:10.11", "mariadb:11.8")


async def stopped_with(app: Application, image: str) -> str:
    """Take a dump of the running database, and stop the stack. Returns the ID of that set."""
    for number, known in enumerate(IMAGES):
        app.sim.world.registry[known] = f"sha256:{str(number) * 64}"
        for machine in app.sim.world.machines.values():
            machine.host.images[known] = f"sha256:{str(number) * 64}"
    app.db["image"] = image
    await app.open()
    dump = await app.do(BACKUP)
    await app.core.lifecycle.carry_out("stop", SHOP, (), ANN)
    await app.sim.clock.sleep(30)
    return dump.set_id


async def deploy_image(app: Application, image: str) -> None:
    app.db["image"] = image
    await app.send()
    await app.sim.clock.sleep(120)


async def transfer_volume(app: Application, kind: TransferKind, **fields: Any) -> Transfer:
    await app.core.transfers.start(TransferRequest(kind, DATA, "ann", force=True, **fields))
    transfer = await app.core.transfers.get(DATA, wait_s=600)
    assert transfer.state == "succeeded", transfer
    return transfer


@pytest.mark.guard
@with_application
async def test_the_files_from_before_a_major_upgrade_are_refused(app: Application) -> None:
    app.policy["before_release"] = True
    dump = await stopped_with(app, "postgres:17")
    await deploy_image(app, "postgres:18")
    assert len(app.sealed()) == 2
    refusal = (
        rf"runs postgres:18.*from postgres:17.*`skep stack restore shop --at {dump[:8]} --from offsite`.*--any-version"
    )
    with pytest.raises(RefusedError, match=refusal):
        await app.start(RESTORE, force=True)
    with pytest.raises(RefusedError, match=refusal):
        await transfer_volume(app, TransferKind.RESTORE)
    assert (await app.plan(RESTORE, set_id=dump)).parts[0].service == "db"
    await transfer_volume(app, TransferKind.RESTORE, as_name="aside")
    await app.start(RESTORE, force=True, any_version=True)
    restore = await app.result()
    assert restore.state == "succeeded"
    assert restore.warning.startswith("shop_db may start empty")


def publish(app: Application, digit: str, version: str) -> None:
    """Move the tag `mysql:8`. The nodes have only its new image."""
    world = app.sim.world
    digest = f"sha256:{digit * 64}"
    world.registry["mysql:8"] = digest
    world.kernel.image_variables[digest] = {"MYSQL_VERSION": version}
    for machine in world.machines.values():
        machine.host.images["mysql:8"] = digest


@pytest.mark.guard
@with_application
async def test_files_restore_after_a_pull_only_of_their_real_version(app: Application) -> None:
    del app.db["x-skep"]
    app.db |= {"image": "mysql:8", "volumes": ["data:/var/lib/mysql"]}
    publish(app, "a", "8.0.40-1.el9")
    await app.open()
    await app.do(BACKUP)
    await transfer_volume(app, TransferKind.BACKUP)
    of_volume = TransferRequest(TransferKind.RESTORE, DATA, "ann")

    publish(app, "b", "8.0.41-1.el9")
    await deploy_image(app, "mysql:8")
    await app.plan(RESTORE)
    await app.core.transfers.plan(of_volume)

    publish(app, "c", "8.4.3-1.el9")
    await deploy_image(app, "mysql:8")
    refusal = r"runs mysql:8 \(mysql:8.4\), and they are of another major version, from mysql:8 \(mysql:8.0\)"
    with pytest.raises(RefusedError, match=refusal):
        await app.plan(RESTORE)
    with pytest.raises(RefusedError, match=refusal):
        await app.core.transfers.plan(of_volume)


@pytest.mark.parametrize("has_tried", [False, True])
def test_files_keep_their_version_until_a_new_one_has_run_on_them(has_tried: bool) -> None:
    async def test(app: Application) -> None:
        await stopped_with(app, "postgres:17")
        await deploy_image(app, "postgres:18")
        for machine in app.sim.world.machines.values():  # only now, because the deploy pulls a missing image
            del machine.host.images["postgres:18"]
        for action in ("start", "stop") if has_tried else ():
            await app.core.lifecycle.carry_out(action, SHOP, (), ANN)
            await app.sim.clock.sleep(120)
        await app.do(BACKUP)
        with pytest.raises(RefusedError, match=r"runs postgres:18.*from postgres:17"):
            await app.plan(RESTORE)
        await transfer_volume(app, TransferKind.BACKUP)
        with pytest.raises(RefusedError, match=r"runs postgres:18.*from postgres:17"):
            await transfer_volume(app, TransferKind.RESTORE)
        await deploy_image(app, "postgres:17")
        await app.plan(RESTORE)

    with_application(test)()


@with_application
async def test_a_volumes_restore_names_the_last_scheduled_set_too(app: Application) -> None:
    app.policy["schedule"] = "*/10 * * * *"
    await app.open()
    await app.sim.clock.sleep(700)
    await app.do(BACKUP)
    plan = await app.core.transfers.plan(TransferRequest(TransferKind.RESTORE, UPLOADS, "ann"))
    assert "this backup was taken by hand. For the last scheduled one" in str(plan.notes)


@with_application
async def test_the_seal_knows_the_version_of_a_part_without_a_tag(app: Application) -> None:
    await stopped_with(app, "postgres:17")
    await app.do(BACKUP)
    snapshots = app.restic.repository.snapshots
    snapshots[:] = [
        replace(snapshot, tags=tuple(tag for tag in snapshot.tags if not tag.startswith("skep.image=image=")))
        for snapshot in snapshots
    ]
    await app.plan(RESTORE)
    await transfer_volume(app, TransferKind.RESTORE)
    await deploy_image(app, "postgres:18")
    with pytest.raises(RefusedError, match="another major version"):
        await app.plan(RESTORE)


@with_application
async def test_the_advice_for_a_copy_never_restores_the_live_stack(app: Application) -> None:
    dump = await stopped_with(app, "postgres:17")
    await app.do(BACKUP)
    app.name = "copy"
    await deploy_image(app, "postgres:18")
    with pytest.raises(RefusedError, match=f"copy_db.*`skep stack restore copy --stack shop --at {dump[:8]} "):
        await app.plan(RESTORE, source_stack="shop")


@with_application
async def test_the_snapshots_of_a_volume_record_their_version(app: Application) -> None:
    await stopped_with(app, "postgres:17")
    await transfer_volume(app, TransferKind.BACKUP)
    await deploy_image(app, "postgres:17.5")
    saved = (await transfer_volume(app, TransferKind.RESTORE)).saved_snapshot
    await transfer_volume(app, TransferKind.RESTORE, snapshot=saved)
    await deploy_image(app, "postgres:18")
    with pytest.raises(RefusedError, match="another major version"):
        await transfer_volume(app, TransferKind.RESTORE, snapshot=saved)
    await deploy_image(app, "postgres:latest")
    with pytest.raises(RefusedError, match="unknown version"):
        await transfer_volume(app, TransferKind.RESTORE)
    assert "may start empty" in (await transfer_volume(app, TransferKind.RESTORE, any_version=True)).warning


@with_application
async def test_a_dump_of_less_than_half_the_last_gets_a_warning(app: Application) -> None:
    await app.open()
    app.restic.put(app.home(DATA).host, DATA, replace(app.content(DATA), size_bytes=10**7))
    await app.do(BACKUP)
    app.restic.put(app.home(DATA).host, DATA, replace(app.content(DATA), size_bytes=6 * 10**6))
    await app.do(BACKUP)
    app.restic.put(app.home(DATA).host, DATA, replace(app.content(DATA), size_bytes=10**6))
    await app.start(BACKUP)
    backup = await app.result()
    assert backup.state == "succeeded"
    assert re.match(
        "database shop_db may have lost data: its dump has shrunk from .* restores the last", backup.warning
    )
    await app.do(BACKUP)


@with_application
async def test_a_restore_gives_the_files_their_version_before_the_next_start(app: Application) -> None:
    dump = await stopped_with(app, "mariadb:10.11")
    await deploy_image(app, "mariadb:11.8")
    for _ in range(2):
        await app.start(RESTORE, force=True, set_id=dump)
        assert (await app.result()).state == "succeeded"
        await app.do(BACKUP)
        await app.plan(RESTORE)
    await deploy_image(app, "mariadb:10.11")
    await app.do(BACKUP)
    with pytest.raises(RefusedError, match=r"runs mariadb:10.11.*from mariadb:11.8"):
        await app.plan(RESTORE)
