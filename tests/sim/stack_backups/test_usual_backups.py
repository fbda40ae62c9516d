"""A stack whose file says nothing of backups, or too little."""

from copy import deepcopy
from dataclasses import replace

import pytest

from skep.controller.state.stack_history import policy_of, stack_of
from skep.model.backup_policy import USUAL_KEEP, StackPolicy
from skep.model.views.overview import ProblemView
from skep.model.views.views import DryRun
from skep.model.volume_backups.transfers import TransferKind, TransferRequest
from skep.planner.volume_backups.restic_tags import SEAL_TAG
from tests.fakes.restic import REPOSITORY
from tests.sim.stack_backups.application import (
    BACKUP,
    UPLOADS,
    Application,
    repository_of_a_lost_swarm,
    with_application,
)
from tests.sim.stack_backups.test_before_release import ANN, backups, image, stated
from tests.sim.stack_backups.test_frozen import TOO_LARGE, freezes, tasks
from tests.sim.stack_files import SHOP

SECOND = replace(REPOSITORY, name="second", url="rest:http://second.test/")


async def open_plain(app: Application, backup: object = None, *, can_freeze: bool = True) -> None:
    """Deploy the stack without a dump, and with this value of `backup`, if any."""
    if can_freeze:
        app.sim.node_endpoints["managers"] = "ssh://{hostname}"
    del app.file["x-skep"], app.db["x-skep"]
    if backup is not None:
        app.file["x-skep"] = {"backup": backup}
    await app.open()


async def policy(app: Application) -> StackPolicy | None:
    return policy_of(await app.core.catalog.require(SHOP))


async def problem(app: Application, reason: str) -> ProblemView | None:
    await app.sim.clock.sleep(10)
    return next((one for one in (await app.core.status.overview()).problems if one.reason == reason), None)


async def nightly(app: Application):
    await app.start(BACKUP, due_s=app.sim.clock.wall_s())
    return await app.result()


def hinder_freeze(app: Application) -> None:
    app.sim.systems[app.home(UPLOADS).host.name].freeze_faults = [TOO_LARGE]


@with_application
async def test_a_new_stack_keeps_its_usual_policy(app: Application) -> None:
    await open_plain(app)
    first = await policy(app)
    assert (first.to, first.keep) == ("offsite", USUAL_KEEP)
    assert (await nightly(app)).is_complete
    app.sim.repositories["second"] = SECOND
    await app.deploy()
    assert (app.change, await policy(app)) == ("unchanged", first)


@with_application
async def test_a_removed_policy_returns_without_keep(app: Application) -> None:
    await open_plain(app, "offsite")
    await app.do(BACKUP)
    del app.file["x-skep"]
    assert "All backups are kept" in str((await app.deploy()).notes)
    assert (await policy(app)).keep is None
    assert [ages.keeps_all for ages in await app.core.backup_ages.all()] == [True]
    await app.core.commands.rollback(SHOP, None, ANN)
    assert not (await policy(app)).implied


@pytest.mark.parametrize("is_readable", [True, False])
def test_backups_that_only_the_repository_knows_get_no_keep(is_readable: bool) -> None:
    saved = repository_of_a_lost_swarm()

    async def body(app: Application) -> None:
        del app.file["x-skep"]
        await app.inherit(saved if is_readable else replace(saved, cut=True))
        assert (await policy(app)).keep is None
        app.expect_losses()

    with_application(body)()


@pytest.mark.parametrize("worker", [0, 1])
def test_backups_in_the_folder_of_any_node_get_no_keep(worker: int) -> None:
    saved = repository_of_a_lost_swarm()

    async def body(app: Application) -> None:
        del app.file["x-skep"]
        app.sim.repositories["offsite"] = replace(REPOSITORY, url="/srv/backups")
        app.restic.unshared_folders[app.workers[worker].host.name] = deepcopy(saved)
        app.expect_losses()
        await app.send()
        assert (await policy(app)).keep is None

    with_application(body)()


@pytest.mark.slow
def test_data_is_a_problem_until_a_deploy_brings_its_backups() -> None:
    async def body(app: Application) -> None:
        del app.sim.repositories["offsite"]
        await open_plain(app)
        app.restic.write(app.home(UPLOADS).host, UPLOADS, "photos", size_bytes=3 * 2**30)
        assert not await problem(app, "BackupsNotScheduled")
        app.sim.repositories["offsite"] = REPOSITORY
        await app.restart()
        assert "shop_data, shop_uploads" in (await problem(app, "BackupsNotScheduled")).cause
        assert await policy(app) is None

        plan = await app.deploy()
        assert "Its volumes now hold 3GiB" in str(plan.notes)
        assert plan.totals.restarts == 0
        assert not await problem(app, "BackupsNotScheduled")
        await app.core.commands.rollback(SHOP, None, ANN)
        assert await policy(app)

        app.file["x-skep"] = {"backup": False}
        await app.deploy()
        await app.core.commands.rollback(SHOP, 1, ANN)
        assert await policy(app) is None
        assert not await problem(app, "BackupsNotScheduled")

    with_application(body, overview=True)()


@with_application
async def test_a_deploy_ends_the_hold_on_an_implied_keep(app: Application) -> None:
    await open_plain(app)
    holds = app.core.deliveries.restored_keeps
    stored = stack_of((await app.core.catalog.require(SHOP)).spec)
    await holds.hold()
    assert holds.awaits(stored)
    await app.deploy()
    assert not holds.awaits(stored)


@with_application
async def test_a_rollback_brings_an_implied_policy_back_without_keep(app: Application) -> None:
    await open_plain(app)
    app.file["x-skep"] = {"backup": False}
    await app.deploy()
    await app.do(BACKUP)
    await app.core.commands.rollback(SHOP, 1, ANN)
    assert ((await policy(app)).implied, (await policy(app)).keep) == (True, None)


@with_application
async def test_a_backup_that_is_running_counts_as_an_earlier_one(app: Application) -> None:
    await open_plain(app, False)
    app.restic.delays_s[UPLOADS] = 200
    await app.start(BACKUP)
    del app.file["x-skep"]
    await app.send()
    assert (await policy(app)).keep is None


@pytest.mark.guard
@pytest.mark.parametrize("change", ["schedule: false", "removed and deployed again"])
def test_the_backups_of_an_implied_schedule_never_push_a_manual_one_out(change: str) -> None:
    async def body(app: Application) -> None:
        written = {"to": "offsite", "keep": {"last": 2}, "drill": False}
        await open_plain(app, written)
        await app.do(BACKUP)
        [seal] = app.restic.repository.tagged(SEAL_TAG)
        app.sim.clock.step(10 * 86_400)
        for _ in range(2):
            await app.sim.clock.sleep(60)
            assert (await nightly(app)).is_complete
        if change == "schedule: false":
            written["schedule"] = False
        else:
            await app.core.commands.delete(SHOP, ANN)
            await app.settle()
        await app.sim.clock.sleep(60)
        await app.open()
        await app.do(BACKUP)
        await app.sim.clock.sleep(120)
        assert seal in app.restic.repository.snapshots

    with_application(body)()


# --- Other repositories


@with_application
async def test_a_removed_stack_returns_to_its_repository_although_there_is_a_second(app: Application) -> None:
    await open_plain(app)
    assert (await nightly(app)).is_complete
    app.sim.repositories["second"] = SECOND
    await app.core.commands.delete(SHOP, ANN)
    await app.settle()
    await app.open()
    assert ((await policy(app)).to, (await policy(app)).keep) == ("offsite", None)


@with_application
async def test_an_implied_policy_whose_repository_is_replaced_waits_for_a_deploy(app: Application) -> None:
    await open_plain(app)
    app.web["environment"] = {"A": "1"}
    await app.deploy()
    app.sim.repositories.clear()
    app.sim.repositories["second"] = SECOND
    await app.restart()
    assert await app.core.deliveries.uncovered.waiting_stacks() == {"shop"}
    await app.core.commands.rollback(SHOP, 1, ANN)
    await app.settle()
    await app.deploy()
    assert ((await policy(app)).to, await app.core.deliveries.uncovered.waiting_stacks()) == ("second", set())


# --- No stop


@pytest.mark.parametrize("backup", [{"to": "offsite", "while": "stopped"}, None])
def test_an_implied_schedule_freezes_or_fails(backup: object) -> None:
    async def body(app: Application) -> None:
        await open_plain(app, backup)
        before = tasks(app)
        assert (await nightly(app)).is_complete
        assert freezes(app)
        hinder_freeze(app)
        assert (await nightly(app)).state == "failed"
        assert "write a `schedule`" in (await problem(app, "BackupFailed")).advice
        assert tasks(app) == before

    with_application(body, overview=True)()


@with_application
async def test_without_a_freeze_an_implied_schedule_saves_the_dump_and_fails(app: Application) -> None:
    del app.file["x-skep"]
    await app.open()
    before = tasks(app)
    backup = await nightly(app)
    assert (backup.state, backup.dumps_only) == ("failed", True)
    assert "without a stop of shop_web. The usual schedule stops no service" in backup.error
    assert tasks(app) == before


@pytest.mark.parametrize("can_freeze", [False, True])
def test_the_implied_schedule_of_a_volume_stops_nothing(can_freeze: bool) -> None:
    async def body(app: Application) -> None:
        app.file["volumes"]["uploads"] = {"x-skep": {"backup": {"to": "offsite"}}}
        await open_plain(app, False, can_freeze=can_freeze)
        before = tasks(app)
        request = TransferRequest(TransferKind.BACKUP, UPLOADS, "", due_s=app.sim.clock.wall_s())
        started = await app.core.transfers.start(request)
        ended = await app.core.transfers.get(UPLOADS, started.id, wait_s=600)
        assert ended.state == ("succeeded" if can_freeze else "failed")
        assert tasks(app) == before

    with_application(body)()


# --- Releases without a dump


@with_application
async def test_a_release_without_a_dump_waits_for_slow_files(app: Application) -> None:
    await open_plain(app)
    app.restic.write(app.home(UPLOADS).host, UPLOADS, "photos", size_bytes=100 * 10**9)
    app.restic.delays_s[UPLOADS] = 200
    app.web["image"] = "web:2"
    await app.send()
    await app.sim.clock.sleep(195)
    assert image(app) == "web:1"
    await app.settle()
    [backup] = backups(app)
    assert (backup.is_complete, backup.services, image(app)) == (True, (), "web:2")


@pytest.mark.parametrize("cause", ["a freeze that fails", "no freeze", "while: stopped"])
def test_a_release_is_held_until_its_retry_allows_the_stop(cause: str) -> None:
    async def body(app: Application) -> None:
        await open_plain(app, "offsite" if "stopped" in cause else None, can_freeze=cause != "no freeze")
        before = tasks(app)
        if "fails" in cause:
            hinder_freeze(app)
        app.web["image"] = "web:2"
        await app.send()
        assert "run `skep stack retry shop --wait`" in await stated(app, "DeployFailed", 300)
        assert tasks(app) == before
        [plan] = await app.core.dry_runs.of_command(SHOP, DryRun("retry"))
        assert "the backup before this release stops shop_db, shop_web" in str(plan.stack.notes)

        if "fails" in cause:
            hinder_freeze(app)
        await app.core.commands.retry(SHOP, ANN)
        await app.settle()
        assert "shop_web" in app.core.sets.records.of("shop").last_good.services
        assert image(app) == "web:2"

    with_application(body)()


# --- Host folders


@pytest.mark.slow
def test_a_running_host_folder_is_named_until_the_file_decides() -> None:
    async def body(app: Application) -> None:
        app.web["volumes"].append("/srv/wiki:/pages")
        await open_plain(app, False)
        assert not await problem(app, "HostFolderUnsaved")
        del app.file["x-skep"]
        await app.deploy()
        assert (await app.do(BACKUP)).unsaved == ("/srv/wiki",)
        assert "{unsaved: [/pages]}" in (await problem(app, "HostFolderUnsaved")).advice

        app.web["x-skep"] = {"unsaved": ["/pages"]}
        assert (await app.deploy()).totals.restarts == 0
        assert (await app.do(BACKUP)).unsaved == ()
        assert not await problem(app, "HostFolderUnsaved")

        app.web["volumes"].pop()
        del app.web["x-skep"]
        await app.deploy()
        await app.core.commands.rollback(SHOP, 2, ANN)
        await app.settle()
        assert (await app.do(BACKUP)).unsaved == ("/srv/wiki",)

    with_application(body, overview=True)()
