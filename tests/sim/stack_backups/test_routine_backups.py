"""Backups that follow an earlier set: they copy the files beside the dumps, and measure in their own jobs."""

import pytest

from skep.controller.stacks.reconciler import POLL_S
from skep.model.restic.restic import HELPER_LABEL
from skep.planner.stack_backups.dumps_only import PATIENCE_S
from skep.planner.stack_backups.plans import SMALL_DUMPS_BYTES
from tests.fakes.restic import SimLock
from tests.sim.stack_backups.application import BACKUP, DATA, UPLOADS, Application, with_application
from tests.sim.stack_backups.test_before_release import backups, image, stated
from tests.sim.stack_backups.test_dumps import listed_dumps
from tests.sim.stack_backups.test_frozen import check_sets, freezes, open_frozen


async def opened(app: Application) -> None:
    """Deploy web:1 with frozen uploads, take the first set, and put web:2 into the file."""
    app.policy["before_release"] = "auto"
    await open_frozen(app)
    await app.do(BACKUP)
    await app.sim.clock.sleep(10)
    app.web["image"] = "web:2"
    app.restic.calls.clear()
    app.databases.calls.clear()


def commands(app: Application) -> list[str]:
    return [words[0] for _, words in app.restic.calls]


def running_steps(app: Application) -> list[str]:
    return [step.kind for stored in app.core.sets.records.unfinished() for step in stored.running]


@with_application
async def test_a_release_drafts_beside_its_dump_and_freezes_after_it(app: Application) -> None:
    await opened(app)
    app.databases.times_s["dump"] = 15
    earlier = freezes(app)
    await app.send()
    await app.sim.clock.sleep(POLL_S / 2)
    assert running_steps(app) == ["dump", "volumes"]
    await app.reach("save")
    assert commands(app) == ["backup"]
    assert freezes(app) == earlier

    assert (await app.result()).is_complete
    assert commands(app) == ["backup", "backup", "backup", "seal"]
    assert sorted(role for _, role in app.databases.calls) == ["dump", "open"]
    assert any(service.labels.get(HELPER_LABEL) == "dump" for service in app.swarm.services.listed())
    assert "volume_bytes=" in str(app.restic.repository.tagged("skep.seal")[-1].tags)
    check_sets(app, 2)
    await app.sim.until(lambda _: image(app) == "web:2" and not app.leftovers(), 60)


@with_application
async def test_a_dump_without_room_does_not_begin(app: Application) -> None:
    await opened(app)
    app.databases.commands.clear()
    app.restic.free_bytes[app.home(DATA).id] = 1000
    await app.send()
    failure = await stated(app, "DeployFailed", 60)
    assert "the dump may fill its database's disk" in failure
    assert "`skep stack backup shop --yes`" in failure
    assert "dump" not in app.databases.commands
    assert image(app) == "web:1"
    await app.sim.until(lambda _: not app.leftovers() and not app.core.transfers.records.unfinished(), 60)


@with_application
async def test_files_that_fail_first_do_not_cost_the_dump(app: Application) -> None:
    await opened(app)
    app.databases.times_s["dump"] = 10
    app.restic.repository.wrong_password = True
    backup = await app.start(BACKUP)
    await app.reach("volumes:done")
    app.restic.repository.wrong_password = False
    assert (await app.result()).failed_step == "volumes"
    assert await listed_dumps(app) == [backup.set_id]


@pytest.mark.slow
@with_application
async def test_a_slow_dump_does_not_count_against_the_files(app: Application) -> None:
    await opened(app)
    app.databases.times_s["dump"] = PATIENCE_S + 10
    await app.send()
    await app.reach("save")
    app.restic.pass_s = 20
    assert (await app.result()).is_complete


@pytest.mark.slow
@with_application
async def test_a_release_waits_for_a_dump_that_a_lock_holds_up(app: Application) -> None:
    await opened(app)
    app.restic.repository.locks.append(SimLock("laptop", exclusive=True))
    await app.start(BACKUP, due_s=app.sim.clock.wall_s())
    await app.send()
    await app.sim.clock.sleep(2 * PATIENCE_S)
    assert image(app) == "web:1"
    app.restic.repository.locks.clear()
    await app.settle()
    assert [backup.state for backup in backups(app)] == ["succeeded"]


@pytest.mark.slow
@pytest.mark.parametrize("files", ["running", "frozen"])
def test_an_emptied_repository_gets_the_dump_before_slow_files(files: str) -> None:
    async def body(app: Application) -> None:
        app.sim.node_endpoints["managers"] = "ssh://{hostname}"
        app.policy["while"] = files
        await app.open()
        await app.do(BACKUP)
        await app.sim.clock.sleep(10)
        app.restic.repository.empty()
        app.restic.delays_s[UPLOADS] = 100
        backup = await app.start(BACKUP)
        await app.sim.clock.sleep(40)
        assert await listed_dumps(app) == [backup.set_id]
        assert (await app.result()).is_complete

    with_application(body)()


@pytest.mark.slow
@with_application
async def test_a_large_dump_has_the_link_to_itself(app: Application) -> None:
    await open_frozen(app)
    app.restic.write(app.home(DATA).host, DATA, 1, size_bytes=SMALL_DUMPS_BYTES)
    await app.do(BACKUP)
    await app.start(BACKUP)
    await app.reach("save")
    assert running_steps(app) == ["save"]
