"""One-shot jobs after a restore: what marks them, which deploys run them again, and what ends a mark.

The simulated Swarm has no job modes. `tests/e2e/stack_backups/test_undone_jobs.py` covers them.
"""

import re
from dataclasses import replace
from typing import Any
from urllib.parse import unquote

import pytest

from skep.controller.stacks.failed_releases import release_of
from skep.controller.state.stack_history import stack_of
from skep.model.runs.runs import RunRequest
from skep.model.stack_backups.stack_transfers import StackTransfer
from skep.model.views.views import ApplyOptions
from skep.model.volume_backups.transfers import Transfer, TransferKind, TransferRequest
from skep.planner.releases.changes import Reach, data_obstacle
from skep.planner.volume_backups.restic_tags import SEAL_TAG
from tests.sim.stack_backups.application import (
    BACKUP,
    DATA,
    POSTGRES_VARIABLES,
    RESTORE,
    UPLOADS,
    Application,
    with_application,
)
from tests.sim.stack_backups.test_before_release import ANN, image, stated
from tests.sim.stack_files import SHOP, request

pytestmark = pytest.mark.slow

JOB = "shop_migrate"
DO_NOT_RUN = f"{JOB}. Do not run it"
ONCE = {"restart_policy": {"condition": "none"}}
KINDS = {
    "once": ONCE,
    "retried": {"restart_policy": {"condition": "on-failure"}},
}


def tasks(app: Application, name: str = JOB) -> set[str]:
    service = app.swarm.services.find(name)
    return {task.id for task in service.tasks} if service else set()


async def end_job(app: Application, code: int = 0, name: str = JOB) -> None:
    """Wait until the job runs, and end it a while later. `web` must wait for that."""
    web = tasks(app, "shop_web")
    for _ in range(200):
        await app.sim.clock.sleep(1)
        service = app.swarm.services.find(name)
        if service and (live := [task for task in service.tasks if task.live]):
            await app.sim.clock.sleep(15)
            assert tasks(app, "shop_web") == web
            app.swarm.services.end(name, live[0].slot, code)
            return
    pytest.fail(f"{name} has not started")


async def release(app: Application, version: int) -> None:
    app.web["image"] = app.file["services"]["migrate"]["image"] = f"web:{version}"
    await app.send()
    await end_job(app)
    await app.settle()


async def opened(app: Application, deploy: dict[str, Any] = ONCE) -> StackTransfer:
    """Release version 1 with its migration, and back it up."""
    await app.open()
    app.file["services"]["migrate"] = {"deploy": deploy, "depends_on": ["db"], "x-skep": {"rollback": "keep"}}
    app.web["depends_on"] = {"migrate": {"condition": "service_completed_successfully"}}
    await release(app, 1)
    return await app.do(BACKUP)


async def restore(app: Application, backup: StackTransfer, **fields: Any) -> StackTransfer:
    ran = tasks(app)
    await app.start(RESTORE, set_id=backup.set_id, force=True, **fields)
    result = await app.result()
    assert result.state == "succeeded", result
    await app.settle()
    assert tasks(app) == ran
    return result


async def rolled_back(app: Application, deploy: dict[str, Any] = ONCE) -> StackTransfer:
    """Release version 2, and roll it back. Returns the backup of version 1."""
    backup = await opened(app, deploy)
    await release(app, 2)
    await app.core.commands.rollback(SHOP, None, ANN)
    await app.settle()
    return backup


async def restore_volume(app: Application, volume: str, snapshot: str, **fields: Any) -> tuple[str, Transfer]:
    """Restore a single volume. Returns the notes of its plan, and the transfer."""
    ran = tasks(app)
    asked = TransferRequest(TransferKind.RESTORE, volume, "ann", snapshot=snapshot, force=True, **fields)
    plan = await app.core.transfers.plan(asked)
    started = await app.core.transfers.start(asked)
    result = await app.core.transfers.get(volume, started.id, wait_s=900)
    assert result.state == "succeeded", result
    await app.settle()
    assert tasks(app) == ran
    return str(plan.notes), result


async def with_files(app: Application) -> dict[str, str]:
    """Like `opened`, with a PostgreSQL whose files are saved. Returns the snapshot of each volume."""
    app.db |= {"x-skep": {}, "environment": POSTGRES_VARIABLES}
    await opened(app)
    app.expect_losses()
    records = app.core.transfers.records
    return {item.volume: item.snapshot for stored in records.of_stack("managers", "shop") for item in stored.items}


async def is_marked(app: Application) -> bool:
    return f"lacks the last run of {JOB}" in await stated(app, "JobsUndone")


async def assert_runs_once(app: Application, earlier: set[str]) -> None:
    await end_job(app)
    await app.settle()
    assert image(app) == "web:2"
    assert not await is_marked(app)
    app.web["environment"] = {"NEXT": "release"}
    await app.deploy()
    assert len(tasks(app) - earlier) == 1


async def undo(app: Application, restored: StackTransfer) -> None:
    await app.core.lifecycle.carry_out("stop", SHOP, (), ANN)
    await app.settle()
    for part in restored.parts:
        back = TransferRequest(TransferKind.RESTORE, part.volume, "ann", snapshot=part.saved_snapshot[:8], force=True)
        await app.core.transfers.start(back)
        await app.sim.clock.sleep(90)
    await app.core.lifecycle.carry_out("start", SHOP, (), ANN)
    await app.settle()


# --- The job of a release that was rolled back


@with_application
async def test_no_advice_runs_a_job_that_has_failed(app: Application) -> None:
    backup = await opened(app)
    app.file["services"]["migrate"]["image"] = "web:2"
    await app.send()
    await end_job(app, 1)
    await app.sim.clock.sleep(120)
    plan = await app.plan(RESTORE, set_id=backup.set_id)
    await app.start(RESTORE, set_id=backup.set_id, force=True)
    assert (await app.result()).state == "succeeded"
    await app.sim.clock.sleep(60)
    for told in (str(plan.notes), await stated(app, "JobsUndone")):
        assert "correct the job, and deploy" in told
        assert "skep job run" not in told


@pytest.mark.guard
@with_application
async def test_no_advice_runs_the_job_of_a_rolled_back_release(app: Application) -> None:
    backup = await rolled_back(app)
    plan = await app.plan(RESTORE, set_id=backup.set_id)
    await restore(app, backup)
    for told in (str(plan.notes), await stated(app, "JobsUndone")):
        assert DO_NOT_RUN in told
        assert "skep job run" not in told
    [warning] = (await app.core.runs.plan(RunRequest(JOB, "ann"))).remarks
    assert warning.severity == "warning"
    assert "was rolled back" in warning.text
    assert "runs again with the image of a release that was rolled back" in str((await app.send()).notes)


@pytest.mark.parametrize("change", [{}, {"command": ["drop"]}], ids=["none", "command"])
def test_a_rollback_after_the_restore_warns_only_of_a_changed_job(change: dict[str, Any]) -> None:
    async def body(app: Application) -> None:
        backup = await opened(app)
        await release(app, 2)
        app.web["environment"] = {"NEXT": "release"}
        app.file["services"]["migrate"] |= change
        await app.send()
        if change:
            await end_job(app)
        await app.settle()
        await restore(app, backup)
        plan = await app.core.commands.rollback(SHOP, None, ANN)
        await app.settle()
        for told in (str(plan), await stated(app, "JobsUndone")):
            assert (DO_NOT_RUN in told) == bool(change)
            assert (f"skep job run {JOB}" in told) != bool(change)

    with_application(body)()


@pytest.mark.parametrize("code", [0, 1])
def test_no_restart_start_or_move_runs_a_rolled_back_job(code: int) -> None:
    async def body(app: Application) -> None:
        backup = await opened(app)
        app.file["services"]["migrate"] |= {"image": "web:2", "volumes": ["uploads:/up"]}
        await app.send()
        await end_job(app, code)
        await app.sim.clock.sleep(60)
        await app.core.commands.rollback(SHOP, None, ANN)
        await app.sim.clock.sleep(60)
        ran = tasks(app)
        await app.start(RESTORE, set_id=backup.set_id, force=True)
        assert (await app.result()).state == "succeeded"
        await app.restart()
        await app.sim.clock.sleep(60)
        assert tasks(app) <= ran
        for verb in ("restart", "stop", "start"):
            await app.core.lifecycle.carry_out(verb, SHOP, (), ANN)
            await app.sim.clock.sleep(90)
            assert tasks(app) <= ran, verb
        await app.core.transfers.start(TransferRequest(TransferKind.MOVE, UPLOADS, "ann", node=app.home(DATA).id))
        await app.sim.clock.sleep(200)
        assert app.home(UPLOADS) is app.home(DATA)
        assert tasks(app) <= ran
        assert DO_NOT_RUN in await stated(app, "JobsUndone")

    with_application(body)()


@pytest.mark.guard
@with_application
async def test_the_advised_stop_keeps_writes_out_of_a_restore(app: Application) -> None:
    backup = await rolled_back(app)
    notes = str((await app.plan(RESTORE, set_id=backup.set_id)).notes)
    services = dict(re.findall("`skep stack (stop|start) shop (.*?) --wait`", notes))
    ran = tasks(app)
    await app.core.lifecycle.carry_out("stop", SHOP, services["stop"].split(), ANN)
    await app.settle()
    written = len(app.rows)
    assert "skep stack stop" not in str((await app.plan(RESTORE, set_id=backup.set_id)).notes)
    await restore(app, backup)
    assert len(app.rows) == written
    await app.core.lifecycle.carry_out("start", SHOP, services["start"].split(), ANN)
    await app.settle()
    assert app.rows[written:]
    assert [*app.content(DATA).rows] == [*app.sealed()[0][DATA].rows, *app.rows[written:]]
    assert tasks(app) == ran


# --- Deploys


@pytest.mark.parametrize("kind", KINDS)
def test_the_same_release_runs_its_undone_migration_again(kind: str) -> None:
    async def body(app: Application) -> None:
        backup = await rolled_back(app, KINDS[kind])
        assert DO_NOT_RUN in str((await app.plan(RESTORE, set_id=backup.set_id)).notes)
        await restore(app, backup, selected=("db",))
        await app.restart()
        assert await is_marked(app)
        earlier = tasks(app)
        plan = await app.send()
        assert "a restore has undone it" in next(service.note for service in plan.services if service.name == JOB)
        assert "skep job run" not in str(plan.notes)
        await assert_runs_once(app, earlier)

    with_application(body)()


@pytest.mark.parametrize("case", ["changed", "removed", "stopped", "early", "crashes", "fileless", "retried"])
def test_a_rerun_happens_once_and_before_its_dependants(case: str) -> None:
    async def body(app: Application) -> None:
        backup = await rolled_back(app)
        if case == "early":
            await app.start(RESTORE, set_id=backup.set_id, force=True)
        else:
            await restore(app, backup)
        earlier = tasks(app)
        if case == "changed":
            app.file["services"]["migrate"]["environment"] = {"FIXED": "yes"}
        elif case == "removed":
            app.swarm.services.remove(JOB)
            await app.sim.clock.sleep(60)
        elif case == "stopped":
            await app.core.lifecycle.carry_out("stop", SHOP, (), ANN)
            await app.settle()

        if case == "fileless":
            spec = stack_of((await app.core.catalog.require(SHOP)).spec)
            services = tuple(own.with_image("web:2") if own.name == "web" else own for own in spec.contents.services)
            spec = replace(spec, contents=replace(spec.contents, services=services))
            await app.core.commands.apply(request(spec), ANN, ApplyOptions())
        else:
            await app.send()

        if case == "early":
            await app.result()
            assert image(app) == "web:1"
        elif case == "stopped":
            await app.sim.clock.sleep(60)
            assert tasks(app) == earlier
            await app.core.lifecycle.carry_out("start", SHOP, (), ANN)
        elif case == "crashes":
            for tenths in range(8):
                await app.sim.clock.sleep(tenths / 10)
                await app.restart()
        elif case == "retried":
            await end_job(app, 1)
            assert await stated(app, "DeployFailed", 200)
            assert await is_marked(app)
            earlier = tasks(app)
            await app.core.commands.retry(SHOP, ANN)
        await assert_runs_once(app, earlier)

    with_application(body)()


@pytest.mark.guard
@with_application
async def test_only_a_release_reruns_and_only_an_awaited_job(app: Application) -> None:
    """A rerun changes the data. So it gets a backup first, and keeps skep from rolling its release back."""
    backup = await opened(app)
    await release(app, 2)
    await restore(app, backup)
    earlier = tasks(app)
    assert f"skep job run {JOB}" in str((await app.deploy()).notes)
    await app.core.commands.retry(SHOP, ANN)
    await app.settle()
    await app.core.commands.rollback(SHOP, None, ANN)
    await app.settle()
    waits = app.web["depends_on"]
    app.web["depends_on"] = ["db"]
    assert f"skep job run {JOB}" in str((await app.deploy()).notes)
    assert tasks(app) == earlier
    assert await is_marked(app)

    app.web["depends_on"] = waits
    app.policy["before_release"] = True
    assert (await app.send()).backs_up
    while not any(one.release and one.is_complete for one in app.core.sets.records.of("shop").transfers[:1]):
        assert not any(task.live for task in app.swarm.services.named(JOB).tasks)
        await app.sim.clock.sleep(0.2)
    await app.sim.clock.sleep(30)
    assert len(tasks(app) - earlier) == 1
    [recorded] = [tag for tag in app.restic.repository.tagged(SEAL_TAG)[-1].tags if f"service={JOB}" in tag]
    assert "web:1" in unquote(recorded), "a rebuild would run the undone migration"
    document = await app.core.catalog.require(SHOP)
    assert "the job migrate" in data_obstacle(release_of(document, "managers", ()), Reach())


# --- Restores of single volumes


@with_application
async def test_a_release_reruns_the_job_that_a_volumes_restore_has_undone(app: Application) -> None:
    snapshots = await with_files(app)
    await release(app, 2)
    await app.core.commands.rollback(SHOP, None, ANN)
    await app.settle()
    notes, _ = await restore_volume(app, DATA, snapshots[DATA])
    assert DO_NOT_RUN in notes
    await app.restart()
    assert app.core.sets.records.job_images("shop") == {"web:1"}
    assert await is_marked(app)
    earlier = tasks(app)
    await app.send()
    await assert_runs_once(app, earlier)


@with_application
async def test_only_older_data_of_the_jobs_database_undoes_it(app: Application) -> None:
    snapshots = await with_files(app)
    told = [(await restore_volume(app, DATA, snapshots[DATA]))[0]]
    await release(app, 2)
    told.append((await restore_volume(app, UPLOADS, snapshots[UPLOADS]))[0])
    told.append((await restore_volume(app, DATA, snapshots[DATA], as_name="copy"))[0])
    assert JOB not in str(told)
    assert not await is_marked(app)


@with_application
async def test_the_undo_of_a_volumes_restore_ends_the_mark(app: Application) -> None:
    snapshots = await with_files(app)
    await release(app, 2)
    _, restored = await restore_volume(app, DATA, snapshots[DATA])
    assert await is_marked(app)
    notes, undone = await restore_volume(app, DATA, restored.saved_snapshot)
    assert JOB not in notes
    assert not await is_marked(app)
    await restore_volume(app, DATA, undone.saved_snapshot)
    assert await is_marked(app)
    assert "web:1" in app.core.sets.records.job_images("shop")


@with_application
async def test_an_undo_after_the_advised_run_asks_for_no_further_run(app: Application) -> None:
    snapshots = await with_files(app)
    await release(app, 2)
    _, restored = await restore_volume(app, DATA, snapshots[DATA])
    run = await app.core.runs.start(RunRequest(JOB, "ann"))
    await end_job(app, 0, run.name)
    await app.core.runs.get(JOB, run.name, wait_s=60)
    notes, _ = await restore_volume(app, DATA, restored.saved_snapshot)
    assert JOB not in notes
    assert not await is_marked(app)


@with_application
async def test_the_restore_of_a_databases_files_alone_undoes_its_job(app: Application) -> None:
    await with_files(app)
    backup = await app.core.sets.get("shop")
    await release(app, 2)
    await restore(app, backup, selected=("db",))
    assert await is_marked(app)


# --- The end of a mark


@with_application
async def test_only_a_successful_run_of_its_own_command_ends_the_mark(app: Application) -> None:
    await restore(app, await rolled_back(app))
    for command, code in ((("true",), 0), ((), 1), ((), 0)):
        assert await is_marked(app)
        run = await app.core.runs.start(RunRequest(JOB, "ann", command=command))
        assert run
        await end_job(app, code, run.name)
        await app.core.runs.get(JOB, run.name, wait_s=60)
    assert not await is_marked(app)
    earlier = tasks(app)
    await app.deploy()
    assert tasks(app) == earlier


@with_application
async def test_marks_follow_further_restores_and_their_undos(app: Application) -> None:
    old = await rolled_back(app)
    migrated = await app.do(BACKUP)
    first = await restore(app, old)
    second = await restore(app, migrated)
    assert not await is_marked(app)
    await undo(app, second)
    assert await is_marked(app)
    await undo(app, first)
    assert not await is_marked(app)


@with_application
async def test_a_cancelled_restore_marks_nothing(app: Application) -> None:
    await app.start(RESTORE, set_id=(await rolled_back(app)).set_id, force=True)
    await app.reach("volumes:stop")
    await app.core.sets.cancel("shop", "ann")
    assert (await app.result()).state == "cancelled"
    assert not await is_marked(app)
    assert not app.core.sets.records.document("shop").unmarked
