"""`before_release: auto` saves the dumps before each new image, and the files if that is cheap."""

import pytest

from skep.controller.state.stack_history import spared_sets
from tests.sim.stack_backups.application import BACKUP, DATA, RESTORE, UPLOADS, Application, with_application
from tests.sim.stack_backups.test_before_release import ANN, backups, image, stated
from tests.sim.stack_backups.test_dumps import listed_dumps, new_row
from tests.sim.stack_backups.test_frozen import TOO_LARGE, open_frozen
from tests.sim.stack_files import SHOP


async def opened(app: Application, files: str) -> None:
    """Deploy web:1 with this `while`, and put web:2 into the file."""
    app.policy |= {"before_release": "auto", "while": files}
    await app.open()
    app.web["image"] = "web:2"


def add_photos(app: Application) -> None:
    app.restic.write(app.home(UPLOADS).host, UPLOADS, "photos", size_bytes=100 * 10**9)
    app.restic.delays_s[UPLOADS] = 1000


async def fail_release(app: Application, service: str) -> None:
    app.file["services"][service]["image"] = "missing:1"
    await app.send()
    assert await stated(app, "DeployFailed", 300)


@with_application
async def test_the_dump_of_a_release_outlasts_keep_and_undoes_it(app: Application) -> None:
    app.policy["keep"] = {"last": 1}
    app.file["services"]["cache"] = {"image": "web:1", "volumes": ["cache:/cache"]}
    app.file["volumes"]["cache"] = {}
    await opened(app, "stopped")
    app.restic.write(app.home("shop_cache").host, "shop_cache", "page")
    assert "the dump of shop_db is first saved" in str((await app.deploy()).notes)
    [backup] = backups(app)
    assert backup.services == ()
    assert app.sealed() == []
    assert app.core.sets.records.of("shop").last_good is None
    migrated = await new_row(app)
    await app.do(BACKUP, due_s=app.sim.clock.wall_s())
    await app.sim.clock.sleep(60)

    await app.core.commands.rollback(SHOP, None, ANN)
    await app.settle()
    assert f"`skep stack restore shop db --at {backup.set_id} --wait`" in await stated(app, "DataNotRolledBack")
    await app.start(RESTORE, selected=("cache",), force=True)
    assert (await app.result()).state == "succeeded"
    assert await stated(app, "DataNotRolledBack")
    await app.do(RESTORE, selected=("db",), set_id=backup.set_id, force=True)
    assert migrated not in app.content(DATA).rows
    assert not await stated(app, "DataNotRolledBack")


@pytest.mark.slow
@with_application
async def test_the_dump_goes_after_its_revision(app: Application) -> None:
    app.policy["keep"] = {"last": 1}
    await opened(app, "stopped")
    await app.deploy()
    for number in range(12):
        app.web["environment"] = {"NUMBER": str(number)}
        await app.deploy()
    assert await listed_dumps(app)
    await app.do(BACKUP, due_s=app.sim.clock.wall_s())
    await app.sim.clock.sleep(60)
    assert await listed_dumps(app) == []


@with_application
async def test_a_release_takes_the_files_only_while_they_are_few(app: Application) -> None:
    await opened(app, "running")
    await app.deploy()
    add_photos(app)
    app.web["image"] = "web:1"
    await app.deploy()
    small, large = backups(app)
    assert app.core.sets.records.of("shop").last_good == small
    assert "the files would take about" in large.warning
    assert await listed_dumps(app) == [large.set_id]


@pytest.mark.slow
@pytest.mark.parametrize("fault", ["took more than 3m", "could not be read"])
def test_files_that_are_slow_or_fail_block_no_release(fault: str) -> None:
    async def body(app: Application) -> None:
        await opened(app, "running")
        if "read" in fault:
            app.restic.unreadable.add(UPLOADS)
        else:
            app.restic.delays_s[UPLOADS] = 3000
        await app.deploy()
        [backup] = backups(app)
        assert fault in backup.warning
        assert image(app) == "web:2"
        assert await listed_dumps(app) == [backup.set_id]
        assert app.leftovers() == []

    with_application(body)()


@with_application
async def test_a_dump_that_cannot_be_saved_blocks_the_release(app: Application) -> None:
    await opened(app, "stopped")
    app.restic.repository.cut = True
    await app.send()
    assert "the backup before it failed" in await stated(app, "DeployFailed", 300)
    assert image(app) == "web:1"


@pytest.mark.parametrize("change", ["", *(pytest.param(name, marks=pytest.mark.slow) for name in ("photos", "record"))])
def test_a_release_counts_only_the_files_that_it_must_read(change: str) -> None:
    async def body(app: Application) -> None:
        app.policy["before_release"] = "auto"
        system = await open_frozen(app)
        add_photos(app)
        app.restic.delays_s[UPLOADS] = 70
        await app.do(BACKUP)
        if change == "photos":
            add_photos(app)
        elif change == "record":
            system.records.clear()
        app.restic.delays_s[UPLOADS] = 10
        app.web["image"] = "web:2"
        await app.deploy()
        [backup] = backups(app)
        assert (backup.state, backup.dumps_only) == ("succeeded", bool(change))
        assert ("the files would take about" in backup.warning) == bool(change)

    with_application(body)()


@pytest.mark.parametrize("is_backup_waiting", [False, pytest.param(True, marks=pytest.mark.slow)])
def test_the_fix_of_a_failed_release_keeps_both_dumps(is_backup_waiting: bool) -> None:
    async def body(app: Application) -> None:
        await opened(app, "stopped")
        await fail_release(app, "web")
        if is_backup_waiting:
            await app.start(BACKUP)
        app.web["image"] = "web:2"
        assert (await app.deploy()).backs_up
        await app.result()
        first, later = backups(app)
        by_hand = [past.state for past in app.core.sets.records.of("shop").transfers if past.is_by_hand]
        assert by_hand == (["cancelled"] if is_backup_waiting else [])
        assert later.state == "succeeded"
        assert spared_sets(await app.core.catalog.require(SHOP)) == {first.set_id, later.set_id}
        await app.core.commands.rollback(SHOP, None, ANN)
        assert f"shop db --at {first.set_id} --wait`" in await stated(app, "DataNotRolledBack")

    with_application(body)()


@pytest.mark.slow
@with_application
async def test_the_fix_of_a_database_does_not_wait_for_its_dump(app: Application) -> None:
    await opened(app, "stopped")
    good = app.db["image"]
    await fail_release(app, "db")
    app.db["image"] = good
    assert not (await app.deploy()).backs_up
    assert len(backups(app)) == 1


@pytest.mark.slow
@pytest.mark.parametrize(
    ("before_release", "obstacle", "result"),
    [
        ("auto", "", "frozen"),
        ("auto", "fault", "dumps"),
        ("auto", "no SSH", "dumps"),
        ("without-stop", "fault", "dumps"),
        (True, "fault", "stopped"),
    ],
)
def test_a_release_stops_writers_only_if_asked(before_release, obstacle: str, result: str) -> None:
    async def body(app: Application) -> None:
        app.policy |= {"before_release": before_release, "while": "frozen"}
        if obstacle == "no SSH":
            await app.open()
        else:
            system = await open_frozen(app)
            system.freeze_faults.extend([TOO_LARGE] if obstacle else [])
        app.web["image"] = "web:2"
        await app.deploy()
        [backup] = backups(app)
        assert image(app) == "web:2"
        assert backup.state == "succeeded"
        assert backup.services == (("shop_web",) if result == "stopped" else ())
        assert await listed_dumps(app) == ([backup.set_id] if result == "dumps" else [])
        assert len(app.sealed()) == (1 if result in ("frozen", "stopped") else 0)
        if result == "frozen":
            assert backup.frozen_s > 0

    with_application(body)()


@pytest.mark.slow
@pytest.mark.parametrize("has_dump", [True, False])
def test_only_a_release_without_a_dump_waits_for_a_long_copy(has_dump: bool) -> None:
    async def body(app: Application) -> None:
        if not has_dump:
            del app.db["x-skep"]
        await opened(app, "running")
        app.restic.delays_s[UPLOADS] = 250
        await app.start(BACKUP, due_s=app.sim.clock.wall_s())
        await app.send()
        await app.sim.converged(2000)
        assert image(app) == "web:2"
        of_release, scheduled = app.core.sets.records.of("shop").transfers
        assert (of_release.release, of_release.state, scheduled.state) == (2, "succeeded", "succeeded")
        assert scheduled.is_complete == (not has_dump)

    with_application(body)()
