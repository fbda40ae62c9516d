"""What a dead host costs a stack with frequent backups: the ages in the status, and the restores that it advises."""

import re

import pytest

from skep.model.errors import RefusedError
from skep.model.volume_backups.transfers import TransferKind, TransferRequest
from tests.sim.stack_backups.application import (
    BACKUP,
    DATA,
    RESTORE,
    UPLOADS,
    Application,
    repository_of_a_lost_swarm,
    with_application,
)
from tests.sim.stack_backups.test_frozen import TOO_LARGE, open_frozen

EVERY_S = 300
COMMAND = re.compile(r"`skep stack restore shop ?(\w*) --from offsite(?: --node (\S+))? --at (\w+) --wait`")


async def open_frequent(app: Application):
    """Deploy, and wait for the first backup. Returns the system of the uploads' host."""
    app.policy["every"] = "5m"
    await app.let_machines_stay_dead()
    system = await open_frozen(app)
    await app.sim.clock.sleep(100)
    assert app.sealed()
    return system


async def advised_restores(app: Application, after_s: float) -> list[dict[str, object]]:
    advice = (await app.problems(after_s))["WaitingForVolume"].advice
    return [
        {"selected": tuple(services.split()), "node": node, "set_id": set_id}
        for services, node, set_id in COMMAND.findall(advice)
    ]


async def restore(app: Application, fields: dict[str, object]) -> str:
    """Returns the warning."""
    started = await app.start(RESTORE, force=True, **fields)
    ended = await app.core.sets.get(app.name, started.id, wait_s=3600)
    assert ended.state == "succeeded", ended
    return ended.warning


def cut_power(app: Application, volume: str) -> None:
    app.sim.world.stop(app.home(volume))
    app.expect_losses()


def check_promise(app: Application, ages) -> None:
    for volume, age in ((DATA, ages.dump), (UPLOADS, ages.files)):
        promised = {row for row, time_s in app.written_s.items() if time_s < age.time_s}
        assert promised <= set(app.content(volume).rows)


@pytest.mark.slow
@pytest.mark.parametrize("lost", [DATA, UPLOADS])
@pytest.mark.parametrize("step", ["dump", "save", "volumes:freeze", "clean"])
def test_the_advice_keeps_the_promise_after_a_cut_at_any_step(lost: str, step: str) -> None:
    async def test(app: Application) -> None:
        system = await open_frequent(app)
        await app.sim.clock.sleep(EVERY_S)
        system.freeze_faults = [TOO_LARGE] * 2
        await app.sim.clock.sleep(EVERY_S)
        await app.reach(step)
        cut_power(app, lost)
        [advised] = await advised_restores(app, 45)
        [ages] = await app.core.backup_ages.all()
        assert ages.files.age_s > ages.dump.age_s
        await restore(app, advised)
        check_promise(app, ages)

    with_application(test, overview=True)()


def test_the_dump_of_a_failed_backup_outlasts_the_restore_of_a_set() -> None:
    async def test(app: Application) -> None:
        await app.let_machines_stay_dead()
        await app.open()
        complete = await app.back_up_and_go_on()
        await app.start(BACKUP)
        await app.reach("volumes:first-backup")
        cut_power(app, UPLOADS)
        assert (await app.result()).state == "failed"
        [advised] = await advised_restores(app, 45)
        [ages] = await app.core.backup_ages.all()
        [dump] = app.core.sets.records.of(app.name).newer_dumps
        whole = advised | {"selected": (), "set_id": complete.set_id}
        assert f"use --at {dump.set_id[:8]}" in await restore(app, whole)
        assert app.content(DATA).rows[-1] < app.late_row
        await app.do(BACKUP)
        await app.sim.clock.sleep(120)
        assert not app.core.sets.records.of(app.name).newer_dumps
        await restore(app, {"selected": ("db",), "set_id": dump.set_id})
        check_promise(app, ages)

    with_application(test, overview=True)()


@pytest.mark.guard
@pytest.mark.slow
@pytest.mark.parametrize(("lost", "working"), [(UPLOADS, DATA), (DATA, UPLOADS)])
def test_the_advised_restore_spares_the_volume_on_a_working_host(lost: str, working: str) -> None:
    async def test(app: Application) -> None:
        await app.let_machines_stay_dead()
        await app.open()
        await app.back_up_and_go_on()
        cut_power(app, lost)
        [advised] = await advised_restores(app, 45)
        await restore(app, advised)
        assert app.late_row in app.content(working).rows
        assert app.serving(lost)

    with_application(test, overview=True)()


async def lose_database_after_a_dump(app: Application) -> dict[str, object]:
    """Returns the restore that status advises."""
    await app.let_machines_stay_dead()
    await app.open()
    await app.back_up_and_go_on()
    await app.start(BACKUP, never_stops=True)
    assert (await app.result()).dumps_only
    cut_power(app, DATA)
    [advised] = await advised_restores(app, 45)
    return advised


@pytest.mark.slow
@pytest.mark.parametrize("selected", [(), ("db",), ("db", "web")])
@pytest.mark.parametrize("names_dump", [True, False])
def test_a_lost_host_gets_the_newest_dump_as_its_plan_says(selected: tuple[str, ...], names_dump: bool) -> None:
    async def test(app: Application) -> None:
        advised = await lose_database_after_a_dump(app)
        fields = advised | {"selected": selected}
        plan = await app.plan(RESTORE, **(fields if names_dump else fields | {"set_id": ""}))
        await restore(app, fields | {"set_id": plan.set_id})  # as the command does after its question
        assert app.late_row in app.content(DATA).rows
        assert (app.late_row in app.content(UPLOADS).rows) == (selected == ("db",))

    with_application(test, overview=True)()


@pytest.mark.slow
def test_a_dump_that_does_not_load_names_the_older_choice() -> None:
    async def test(app: Application) -> None:
        advised = await lose_database_after_a_dump(app)
        app.databases.failures["load"] = (1, "unexpected end of file")
        await app.start(RESTORE, force=True, **advised)
        failed = await app.result()
        assert failed.state == "failed"
        assert not app.serving(DATA)
        app.databases.failures.clear()
        [older] = re.findall(r"To take the previous backup instead, use --at (\w+)", failed.error)
        await restore(app, advised | {"set_id": older})
        assert app.content(DATA).rows
        assert app.late_row not in app.content(DATA).rows

    with_application(test, overview=True)()


@with_application
async def test_replacing_data_needs_a_choice_among_frequent_backups(app: Application) -> None:
    await open_frequent(app)
    [newest] = (await app.core.sets.backups(app.name)).sets
    for selected in ((), ("db",)):
        with pytest.raises(RefusedError, match=f"Add one of these:\n--at {newest.id[:8]} for "):
            await app.start(RESTORE, force=True, selected=selected)
    with pytest.raises(RefusedError, match=r"Add one of these:\n--at \w{8} for "):
        await app.core.transfers.start(TransferRequest(TransferKind.RESTORE, UPLOADS, "ann", force=True))
    await app.core.transfers.plan(TransferRequest(TransferKind.RESTORE, UPLOADS, "ann", as_name="beside"))
    assert (await app.plan(RESTORE, at_s=app.sim.clock.wall_s())).set_id == newest.id
    assert (await app.plan(RESTORE, set_id=newest.id[:8])).set_id == newest.id


@pytest.mark.slow
def test_a_restore_into_a_new_swarm_needs_no_choice() -> None:
    repository = repository_of_a_lost_swarm()

    async def test(app: Application) -> None:
        app.policy["every"] = "5m"
        await app.inherit(repository)
        await app.sim.clock.sleep(2 * EVERY_S)
        await app.do(RESTORE)

    with_application(test)()


@with_application
async def test_dumps_stop_counting_when_their_repository_is_lost(app: Application) -> None:
    await app.open()
    await app.start(BACKUP, never_stops=True)
    await app.result()
    [ages] = await app.core.backup_ages.all()
    assert ages.unsaved == (UPLOADS,)
    repositories = dict(app.restic.repositories)
    app.restic.repositories.clear()
    await app.core.sets.backups(app.name)
    [ages] = await app.core.backup_ages.all()
    assert ages.unsaved == (DATA, UPLOADS)
    app.restic.repositories.update(repositories)


@with_application
async def test_the_uploaded_bytes_include_the_forgotten_drafts(app: Application) -> None:
    await open_frozen(app)
    await app.do(BACKUP)
    await app.sim.clock.sleep(60)
    [backup] = (await app.core.sets.backups(app.name)).sets
    assert backup.size_bytes // 2 < backup.uploaded_bytes < backup.size_bytes  # each simulated pass adds half its size
