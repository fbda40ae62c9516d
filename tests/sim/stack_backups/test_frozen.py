"""Backups `while: frozen`, of a stack and of a single volume, under a client that uploads all the time."""

from collections.abc import AsyncIterator
from contextlib import asynccontextmanager

import pytest

from skep.model.app_jobs import SCRATCH_PREFIX
from skep.model.volume_backups.freezes import FreezeReport, FreezeState
from skep.model.volume_backups.transfers import TransferKind, TransferRequest
from tests.sim.data.transfer_run import recover, suffer
from tests.sim.forks import run_in_fork
from tests.sim.stack_backups.application import (
    BACKUP,
    DATA,
    RESTORE,
    UPLOADS,
    Application,
    formed_application,
    with_application,
)

TOO_LARGE = FreezeReport(FreezeState.FAILED, "staging would take about 20s")
THAWED = FreezeReport(FreezeState.DISTURBED, "a writer was thawed")
HOUR_S = 3600


async def open_frozen(app: Application):
    """Deploy on nodes that skep reaches by SSH. Returns the system of the uploads' host."""
    app.sim.node_endpoints["managers"] = "ssh://{hostname}"
    app.policy["while"] = "frozen"
    await app.open()
    return app.sim.systems[app.home(UPLOADS).host.name]


def tasks(app: Application):
    services = (app.swarm.services.find(name) for name in ("shop_web", "shop_db"))
    return {task.id for service in services for task in service.tasks if task.state == "running"}


def freezes(app: Application) -> int:
    return app.sim.world.kernel.acts["freeze"]


def check_sets(app: Application, count: int) -> None:
    assert len(app.sealed()) == count
    for parts in app.sealed():
        assert not any(part.torn for part in parts.values())
        assert set() < set(parts[DATA].rows) <= set(parts[UPLOADS].rows)


async def back_up_volume(app: Application, **fields):
    started = await app.core.transfers.start(TransferRequest(TransferKind.BACKUP, UPLOADS, "ann", **fields))
    return await app.core.transfers.get(UPLOADS, started.id, wait_s=HOUR_S)


@with_application
async def test_a_frozen_backup_replaces_no_task_and_restores(app: Application) -> None:
    await open_frozen(app)
    before = tasks(app)
    plan = await app.plan(BACKUP)
    assert plan.stops == ()
    assert "freeze their writers for at most 10s" in "\n".join(plan.steps)
    await app.back_up_and_go_on()
    assert tasks(app) == before
    assert freezes(app) == 1
    assert not [name for name in app.leftovers() if name.startswith(SCRATCH_PREFIX)]
    check_sets(app, 1)
    await app.do(RESTORE, force=True)
    assert app.late_row not in app.content(UPLOADS).rows


@with_application
async def test_backups_use_parents_until_a_restore_or_their_removal(app: Application) -> None:
    async def reads_all(backup) -> bool:
        app.restic.calls.clear()
        assert (await backup).state == "succeeded"
        return any("--force" in words for _, words in app.restic.calls if f"/volumes/{UPLOADS}" in words)

    await open_frozen(app)
    assert await reads_all(back_up_volume(app))
    assert not await reads_all(app.do(BACKUP))
    app.restic.repository.snapshots.clear()
    assert await reads_all(app.do(BACKUP))
    assert not await reads_all(back_up_volume(app))
    await app.do(RESTORE, force=True)
    assert await reads_all(app.do(BACKUP))
    check_sets(app, 2)


@with_application
async def test_a_volume_that_does_not_change_needs_no_freeze(app: Application) -> None:
    app.file["volumes"]["pages"] = {}
    app.web["volumes"].append("pages:/pages")
    await open_frozen(app)
    app.restic.write(app.home(UPLOADS).host, "shop_pages", "page")
    await app.core.transfers.start(TransferRequest(TransferKind.BACKUP, "shop_pages", "ann"))
    backup = await app.core.transfers.get("shop_pages", wait_s=HOUR_S)
    assert backup.state == "succeeded"
    assert freezes(app) == 0
    assert [saved.content for saved in app.restic.repository.tagged()] == [app.content("shop_pages")]


@with_application
async def test_a_staged_copy_that_changes_is_not_sealed(app: Application) -> None:
    await open_frozen(app)
    await app.start(BACKUP)
    await app.reach("volumes:staged-backup")
    host = app.home(UPLOADS).host
    [staged] = [name for name in host.volumes if name.startswith(SCRATCH_PREFIX)]
    app.restic.write(host, staged, "through a link")
    assert (await app.result()).services == ()
    assert freezes(app) == 2
    check_sets(app, 1)
    assert "through a link" not in app.sealed()[0][UPLOADS].rows


@with_application
async def test_a_backup_by_hand_stops_the_writers_that_it_cannot_freeze(app: Application) -> None:
    system = await open_frozen(app)
    for faults, why in (([TOO_LARGE], TOO_LARGE.why), ([THAWED] * 3, f"in the last of 3 attempts, {THAWED.why}")):
        system.freeze_faults = [*faults]
        await app.start(BACKUP)
        backup = await app.result()
        assert backup.state == "succeeded"
        assert backup.services == ("shop_web",)
        assert backup.warning.endswith(why)
    check_sets(app, 2)


@with_application
async def test_a_volumes_schedule_stops_its_writers_once_a_day(app: Application) -> None:
    system = await open_frozen(app)
    system.freeze_faults = [TOO_LARGE] * 4
    midnight_s = app.sim.clock.wall_s() // (24 * HOUR_S) * 24 * HOUR_S
    backups = [await back_up_volume(app, due_s=midnight_s + hours * HOUR_S) for hours in (0, 1, 23, 24)]
    assert [backup.state for backup in backups] == ["succeeded", "failed", "failed", "succeeded"]
    assert [bool(backup.services) for backup in backups] == [True, False, False, True]
    assert [saved.content.torn for saved in app.restic.repository.snapshots] == [False, False]


@with_application
async def test_a_node_without_ssh_sudo_or_systemd_keeps_the_stop(app: Application) -> None:
    async def check(why: str) -> None:
        plan = await app.plan(BACKUP)
        assert plan.stops == ("shop_web",)
        assert why in "\n".join(plan.notes)

    system = await open_frozen(app)
    system.has_systemd = False
    await check("it has no systemd")
    system.has_sudo = False
    await check("a password is required")
    app.sim.node_endpoints.clear()
    await check("by SSH")
    app.policy["keep"] = {"daily": 7}
    assert "each backup stops shop_web" in "\n".join((await app.deploy()).notes)
    await app.do(BACKUP)
    check_sets(app, 1)


@with_application
async def test_an_unreadable_file_fails_a_frozen_backup(app: Application) -> None:
    await open_frozen(app)
    app.restic.unreadable.add(UPLOADS)
    await app.start(BACKUP)
    await app.reach("volumes:staged-backup")
    app.restic.unreadable.update(app.home(UPLOADS).host.volumes)
    assert "could not be read" in (await app.result()).error
    check_sets(app, 0)


@pytest.mark.slow
@pytest.mark.parametrize("faults", [[], [TOO_LARGE]])
def test_stopped_and_frozen_volumes_share_a_set(faults) -> None:
    async def test(app: Application) -> None:
        del app.db["x-skep"], app.web["depends_on"]
        app.file["volumes"]["data"] = {"x-skep": {"backup": {"while": "stopped"}}}
        (await open_frozen(app)).freeze_faults = [*faults]
        await app.start(BACKUP)
        assert (await app.result()).services == (("shop_db", "shop_web") if faults else ("shop_db",))
        check_sets(app, 1)

    with_application(test)()


@asynccontextmanager
async def frozen_application() -> AsyncIterator[Application]:
    async with formed_application() as app:
        await app.let_machines_stay_dead()
        await open_frozen(app)
        yield app


@pytest.mark.slow
@pytest.mark.parametrize("fault", ["kill", "leader", "target dies", "target is cut off", "full", "cancel"])
@pytest.mark.parametrize("step", ["watch", "draft", "freeze", "staged-backup", "compare"])
def test_a_fault_seals_no_torn_set_and_leaves_nothing(step: str, fault: str) -> None:
    async def test(app: Application) -> None:
        before = tasks(app)
        await app.start(BACKUP)
        await app.reach(f"volumes:{step}")
        if fault == "cancel":
            await app.core.sets.cancel("shop", "bob")
        await suffer(app, fault, app.home(DATA), app.home(UPLOADS))
        backup = await app.result()
        if fault in ("kill", "leader"):
            assert backup.state == "succeeded"
            assert freezes(app) == 1
            assert tasks(app) == before
        await recover(app)
        await app.sim.until(lambda _: not app.leftovers() and not app.core.transfers.records.unfinished(), 900)
        check_sets(app, int(backup.state == "succeeded"))

    run_in_fork(test, frozen_application)
