"""The dump before a release begins during its build, and counts only if the deploy follows at once."""

import pytest

from skep.planner.stack_backups.head_starts import CLAIM_S
from tests.sim.stack_backups.application import BACKUP, Application, with_application
from tests.sim.stack_backups.test_before_release import backups, image, needs_you, send_without_backup
from tests.sim.stack_backups.test_frozen import freezes, open_frozen


async def begin_build(app: Application) -> set[str]:
    """Back the stack up, and announce web:2. Returns the IDs of the snapshots so far."""
    app.policy |= {"before_release": "auto", "keep": {"last": 1}}
    await open_frozen(app)
    await app.do(BACKUP)
    await app.sim.clock.sleep(60)
    app.web["image"] = "web:2"
    assert await app.core.sets.start_ahead("shop", "ann")
    return snapshots(app)


def snapshots(app: Application) -> set[str]:
    return {snapshot.id for snapshot in app.restic.repository.snapshots}


@with_application
async def test_a_deploy_takes_the_dump_that_began_with_its_build(app: Application) -> None:
    await begin_build(app)
    await app.sim.clock.sleep(CLAIM_S - 2)
    built_s = app.sim.clock.wall_s()
    await app.send()
    await app.settle()
    [backup] = backups(app)
    assert (backup.is_complete, backup.warning, image(app)) == (True, "", "web:2")
    assert backup.set_s < built_s


@pytest.mark.guard
@pytest.mark.parametrize("cause", ["slow build", "other policy", "restart"])
def test_a_deploy_dumps_again_unless_the_head_start_suits_it(cause: str) -> None:
    async def body(app: Application) -> None:
        await begin_build(app)
        if cause == "restart":
            await app.restart()
        if cause == "other policy":
            app.policy["while"] = "running"
        await app.sim.clock.sleep(1 if cause == "other policy" else CLAIM_S + 0.1)
        built_s = app.sim.clock.wall_s()
        await app.send()
        await app.settle()
        ahead, backup = backups(app)
        assert (ahead.state, backup.is_complete) == ("skipped", True)
        assert backup.set_s > built_s

    with_application(body)()


@pytest.mark.parametrize("follows", ["nothing", "a deploy without a backup"])
def test_a_head_start_in_vain_freezes_nothing_and_replaces_no_backup(follows: str) -> None:
    async def body(app: Application) -> None:
        before = await begin_build(app)
        good, frozen = app.core.sets.records.of("shop").last_good, freezes(app)
        if follows != "nothing":
            await send_without_backup(app)
        await app.sim.clock.sleep(120)
        assert [backup.state for backup in backups(app)] == ["skipped"]
        assert (freezes(app), app.core.sets.records.of("shop").last_good) == (frozen, good)
        assert (app.leftovers(), await needs_you(app)) == ([], {})
        assert before <= snapshots(app)
        drafts = [snapshot for snapshot in app.restic.repository.snapshots if snapshot.id not in before]
        assert all(draft.path.startswith("/volumes/") for draft in drafts)
        await app.do(BACKUP)
        await app.sim.clock.sleep(60)
        assert snapshots(app).isdisjoint(draft.id for draft in drafts)

    with_application(body, overview=True)()


@with_application
async def test_a_head_start_does_not_use_up_a_due_time(app: Application) -> None:
    await begin_build(app)
    due_s = app.sim.clock.wall_s()
    assert (await app.start(BACKUP, due_s=due_s)).awaits_deploy
    await app.result()
    assert (await app.do(BACKUP, due_s=due_s)).due_s == due_s


@with_application
async def test_a_head_start_in_vain_does_not_hide_the_last_backup(app: Application) -> None:
    await begin_build(app)
    await app.sim.clock.sleep(60)
    assert await app.core.sets.get("shop") == app.core.sets.records.of("shop").last_good
