"""The backup before a release, and the policy and data of a stack that is rolled back."""

import pytest

from skep.controller.state.stack_history import spared_sets, stack_of
from skep.model.docker.images import unaliased
from skep.model.errors import InvalidError, RefusedError
from skep.model.stack_backups.stack_transfers import StackTransfer
from skep.model.views.views import ApplyOptions, Caller
from skep.model.volume_backups.transfers import TransferKind, TransferRequest
from skep.planner.stacks.before_release import FRESH_S
from tests.sim.stack_backups.application import BACKUP, COMMANDS, DATA, RESTORE, Application, with_application
from tests.sim.stack_files import SHOP, request

pytestmark = pytest.mark.slow

ANN = Caller("ann")
MIGRATE = {"image": "web:2", "deploy": {"restart_policy": {"condition": "none"}}}


async def opened(app: Application) -> None:
    """Deploy web:1, and put web:2 into the file."""
    app.policy["before_release"] = True
    await app.open()
    assert not backups(app)
    app.web["image"] = "web:2"


def image(app: Application) -> str:
    return unaliased(app.swarm.services.named("shop_web").image).partition("@")[0]


def backups(app: Application) -> list[StackTransfer]:
    """Those before releases, oldest first."""
    return [transfer for transfer in app.core.sets.records.of("shop").transfers[::-1] if transfer.release]


async def stated(app: Application, reason: str, within_s: int = 0) -> str:
    """The message of the stack's condition, or ""."""
    for _ in range(within_s + 1):
        await app.sim.clock.sleep(1)
        view = await app.core.status.view(SHOP)
        for condition in view.conditions if view.observed_generation == view.generation else ():
            if condition.reason == reason:
                return condition.message
    return ""


async def needs_you(app: Application) -> dict[str, str]:
    await app.sim.clock.sleep(10)
    problems = (await app.core.status.overview()).problems
    return {problem.reason: problem.command for problem in problems if problem.attention == "needs-you"}


async def send_without_backup(app: Application) -> None:
    await app.core.commands.apply(request(app.spec()), ANN, ApplyOptions(no_backup=True))


@with_application
async def test_the_set_precedes_jobs_prunes_and_new_secrets(app: Application) -> None:
    services = app.file["services"]
    services["old"], app.file["secrets"], app.db["secrets"] = {"image": "web:1"}, {"key": {"file": "key"}}, ["key"]
    await opened(app)
    del services["old"]
    services["migrate"], app.contents["key"] = MIGRATE, b"rotated"
    app.db["x-skep"]["dump"] = "newer-dump"
    assert (await app.send(prune=True)).backs_up
    seen = set[str]()
    while not any(backup.is_complete for backup in backups(app)):
        listed = app.swarm.services.listed()
        seen |= {str(service.spec) for service in listed}
        assert {s.name for s in listed if s.name.startswith("shop")} == {"shop_db", "shop_web", "shop_old"}
        await app.sim.clock.sleep(0.2)
    await app.sim.clock.sleep(20)
    app.swarm.services.end("shop_migrate", 1, 0)
    await app.settle()
    told = "".join(seen)
    assert "dump-it" in told
    assert not any(new in told for new in ("web:2", "newer-dump", app.mounted("shop_db", "Secret")[0]))
    assert (image(app), len(app.sealed()), app.swarm.services.find("shop_old")) == ("web:2", 1, None)


@with_application
async def test_only_another_image_takes_a_set(app: Application) -> None:
    app.sim.world.registry["web:1"] = "sha256:a"
    await opened(app)
    app.web |= {"image": "web:1", "environment": {"A": "b"}}
    app.file["services"]["worker"] = {"image": "web:1"}
    assert not (await app.deploy()).backs_up
    assert not backups(app)
    app.sim.world.registry["web:1"] = "sha256:b"
    assert (await app.deploy()).backs_up
    assert [transfer.release for transfer in backups(app)] == [3]


@with_application
async def test_the_plan_names_a_volume_that_joins_too_late_for_the_set(app: Application) -> None:
    app.file["volumes"]["uploads"] = {"x-skep": {"backup": {"to": "offsite"}}}
    await opened(app)
    app.file["volumes"]["uploads"] = {}
    plan = await app.deploy()
    assert [*app.sealed()[0]] == [DATA]
    assert "`skep volume backup shop_uploads --wait`" in str(plan.notes)


@pytest.mark.guard
def test_a_failed_backup_holds_the_deploy_until_a_retry() -> None:
    async def body(app: Application) -> None:
        await opened(app)
        await app.send(rollback_on_failure=True)
        await app.reach("dump")
        await app.core.sets.cancel("shop", "bob")
        assert "blocked, because the backup before it failed: cancelled by bob" in await stated(app, "DeployFailed", 60)
        await app.restart()
        assert await needs_you(app) == {"DeployFailed": "skep stack retry shop"}
        assert (image(app), (await app.core.catalog.require(SHOP)).generation) == ("web:1", 2)
        await app.core.commands.retry(SHOP, ANN)
        await app.settle()
        assert (image(app), len(app.sealed()), await needs_you(app)) == ("web:2", 1, {})

    with_application(body, overview=True)()


def test_a_long_backup_is_no_failure_of_the_deploy() -> None:
    async def body(app: Application) -> None:
        await opened(app)
        app.restic.pass_s = 750
        await app.send(rollback_on_failure=True)
        await app.sim.clock.sleep(700)
        assert "backing up" in await stated(app, "Preparing")
        assert await needs_you(app) == {}
        assert "Preparing" in [problem.reason for problem in (await app.core.status.overview()).problems]
        await app.settle()
        assert image(app) == "web:2"

    with_application(body, overview=True)()


@with_application
async def test_the_flag_skips_a_backup_that_is_under_way(app: Application) -> None:
    await opened(app)
    await app.send()
    await app.reach("dump")
    await send_without_backup(app)
    await app.settle()
    assert (image(app), [transfer.state for transfer in backups(app)]) == ("web:2", ["cancelled"])
    await app.core.commands.rollback(SHOP, None, ANN)
    assert "the release took no backup" in await stated(app, "DataNotRolledBack")


@with_application
async def test_a_deploy_takes_over_the_backup_of_the_one_it_replaces(app: Application) -> None:
    await opened(app)
    await app.send()
    await app.reach("dump")
    app.web["environment"] = {"A": "b"}
    await app.send()
    await app.settle()
    [backup] = backups(app)
    assert spared_sets(await app.core.catalog.require(SHOP)) == {backup.set_id}


@pytest.mark.parametrize("of_volume", [False, True])
def test_the_backup_waits_for_a_running_transfer(of_volume: bool) -> None:
    async def body(app: Application) -> None:
        await opened(app)
        single = TransferRequest(TransferKind.BACKUP, DATA, "ann")
        await (app.core.transfers.start(single) if of_volume else app.start(BACKUP))
        await app.send()
        await app.sim.clock.sleep(1)
        assert "waiting for" in await stated(app, "Preparing")
        await app.settle()
        assert (image(app), [transfer.state for transfer in backups(app)]) == ("web:2", ["succeeded"])

    with_application(body)()


@with_application
async def test_the_backup_waits_for_a_rollout_that_had_no_set(app: Application) -> None:
    await opened(app)
    app.web["image"], app.db["environment"] = "web:1", {"A": "b"}
    await app.send()
    await app.sim.clock.sleep(1)
    app.web["image"] = "web:2"
    await app.core.commands.apply(request(app.spec()), ANN)
    await app.settle()
    assert (image(app), [transfer.state for transfer in backups(app)]) == ("web:2", ["succeeded"])


@with_application
async def test_a_crash_after_each_write_leaves_exactly_one_set(app: Application) -> None:
    await opened(app)
    await app.send()

    async def state() -> object:
        return image(app), await app.core.catalog.require(SHOP), app.core.sets.records.document("shop")

    crashes = 0
    while image(app) == "web:1":
        before, crashes = await state(), crashes + 1
        await app.restart()
        while await state() == before:
            await app.sim.clock.sleep(0.01)
    await app.settle()
    assert crashes > 5
    assert (len(backups(app)), len(app.sealed())) == (1, 1)


@with_application
async def test_the_set_from_before_a_failed_release_outlasts_its_fixes(app: Application) -> None:
    await opened(app)
    app.web["image"] = "missing:1"
    await app.send()
    assert await stated(app, "DeployFailed", 300)
    [backup] = backups(app)
    for tag in range(2, 14):
        app.web["image"] = f"missing:{tag}"
        await app.core.commands.apply(request(app.spec()), ANN)
        await app.sim.clock.sleep(5)
    assert 2 not in [revision.generation for revision in (await app.core.catalog.require(SHOP)).history]
    await app.core.commands.rollback(SHOP, None, ANN)
    await app.settle()
    assert backups(app) == [backup]
    assert f"`skep stack restore shop --at {backup.set_id} --wait`" in await stated(app, "DataNotRolledBack")
    assert "docs/data.md#get-one-table-back" in await stated(app, "DataNotRolledBack")
    await app.do(BACKUP)
    assert not await stated(app, "DataNotRolledBack")


@with_application
async def test_keep_spares_the_set_of_each_kept_revision(app: Application) -> None:
    app.policy["keep"] = {"last": 1}
    await opened(app)
    for tag in (2, 1):
        app.web["image"] = f"web:{tag}"
        await app.deploy()
    for _ in range(2):
        nightly = await app.do(BACKUP, due_s=app.sim.clock.wall_s())
        await app.sim.clock.sleep(60)
    kept = {backup.id for backup in (await app.core.sets.backups("shop")).sets}
    assert kept == {transfer.set_id for transfer in (*backups(app), nightly)}


def test_an_automatic_rollback_names_the_set_and_restores_nothing() -> None:
    async def body(app: Application) -> None:
        await opened(app)
        app.web["image"] = "missing:1"
        await app.send(rollback_on_failure=True)
        note = await stated(app, "DataNotRolledBack", 300)
        await app.settle()
        [backup] = app.core.sets.records.of("shop").transfers
        assert backup.set_id in note
        assert "DataNotRolledBack" in await needs_you(app)
        await app.do(RESTORE, set_id=backup.set_id, force=True)
        assert "DataNotRolledBack" not in await needs_you(app)
        app.web["image"] = "web:2"
        assert (await app.deploy()).backs_up

    with_application(body, overview=True)()


@pytest.mark.guard
@with_application
async def test_a_paused_site_refuses_a_release_that_needs_a_set(app: Application) -> None:
    await opened(app)
    await app.core.site_pause.pause("ann")
    with pytest.raises(RefusedError, match=r"the site is paused.*--no-backup"):
        await app.send()
    await send_without_backup(app)
    await app.settle()
    assert (image(app), backups(app)) == ("web:2", [])


@with_application
async def test_a_paused_stack_is_backed_up_when_it_is_resumed(app: Application) -> None:
    await opened(app)
    await app.core.commands.pause(SHOP, ANN)
    await app.send()
    await app.sim.clock.sleep(30)
    assert not backups(app)
    await app.core.commands.resume(SHOP, ANN)
    await app.settle()
    assert (image(app), len(app.sealed())) == ("web:2", 1)


@pytest.mark.guard
@with_application
async def test_a_set_that_has_aged_during_a_pause_does_not_count(app: Application) -> None:
    await opened(app)
    await app.send()
    await app.reach("dump")
    await app.core.commands.pause(SHOP, ANN)
    await app.sim.clock.sleep(FRESH_S + 60)
    await app.core.commands.resume(SHOP, ANN)
    await app.settle()
    assert spared_sets(await app.core.catalog.require(SHOP)) == {backups(app)[1].set_id}


# --- The policy


@pytest.mark.guard
@with_application
async def test_a_new_policy_restarts_nothing_and_outlasts_a_rollback(app: Application) -> None:
    top, commands = app.file.pop("x-skep"), app.db.pop("x-skep")
    app.file["volumes"] = {"data": {"x-skep": {"backup": {"to": "offsite"}}}, "uploads": {}}
    await app.open()
    app.file |= {"x-skep": top, "volumes": {"data": {}, "uploads": {"x-skep": {"backup": {"while": "running"}}}}}
    app.db["x-skep"] = commands
    plan = await app.deploy()
    assert plan.totals.restarts == 0
    assert "volume shop_data joins its stack's backup" in "".join(plan.notes)
    assert COMMANDS["dump"] not in repr(plan) + repr(await app.core.status.history(SHOP, hidden=True))
    assert not (await app.deploy()).notes
    await app.core.commands.rollback(SHOP, None, ANN)
    assert stack_of((await app.core.catalog.require(SHOP)).spec) == app.spec()


@with_application
async def test_a_removed_policy_returns_in_its_newest_form(app: Application) -> None:
    await app.open()
    app.policy["keep"] = {"daily": 30}
    await app.deploy()
    assert (await app.core.status.history(SHOP))[0].changed == ("backup policy changed",)
    newest = app.spec()
    del app.db["x-skep"]
    app.file["x-skep"] = {"backup": False}
    assert "stack shop is no longer backed up" in "".join((await app.deploy()).notes)
    await app.core.commands.rollback(SHOP, 1, ANN)
    assert stack_of((await app.core.catalog.require(SHOP)).spec) == newest


@pytest.mark.guard
@with_application
async def test_a_copy_of_a_dumped_volume_stops_its_database(app: Application) -> None:
    app.policy["while"] = "running"
    await app.open()
    assert (await app.core.transfers.plan(TransferRequest(TransferKind.BACKUP, DATA, "ann"))).stops == ("shop_db",)


@with_application
async def test_a_deploy_is_refused_with_all_faults(app: Application) -> None:
    app.policy["to"], app.file["volumes"]["data"] = "nowhere", {"x-skep": {"disposable": True}}
    with pytest.raises(InvalidError) as raised:
        await app.send()
    assert [fault.path for fault in raised.value.faults] == ["x-skep.backup.to", "services.db.x-skep.dump_of"]
