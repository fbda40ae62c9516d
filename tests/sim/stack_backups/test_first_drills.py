"""The drill of the first set of a recipe or image, and the work to which it gives way."""

import pytest

from skep.model.stack_backups.stack_transfers import StackTransfer, StackTransferKind
from tests.sim.stack_backups.application import BACKUP, DRILL, RESTORE, Application, with_application

pytestmark = pytest.mark.slow


def drills(app: Application) -> list[StackTransfer]:
    """Oldest first."""
    return [transfer for transfer in app.core.sets.records.of("shop").transfers[::-1] if transfer.kind is DRILL]


async def states(app: Application) -> list[str]:
    """Those of all drills, once nothing more happens."""
    await app.sim.clock.sleep(400)
    assert not app.leftovers()
    return [drill.state for drill in drills(app)]


async def in_first_drill(app: Application) -> None:
    app.use_recipe()
    await app.open()
    app.databases.times_s["load"] = 100
    await app.do(BACKUP)
    await app.reach("load")


@with_application
async def test_only_the_first_set_of_an_image_is_drilled(app: Application) -> None:
    app.use_recipe()
    await app.open()
    first = await app.do(BACKUP)
    assert await states(app) == ["succeeded"]
    await app.do(BACKUP)
    assert await states(app) == ["succeeded"]
    app.db["image"] = "web:2"
    await app.deploy()
    third = await app.do(BACKUP)
    await app.restart()
    assert await states(app) == ["succeeded", "succeeded"]
    assert [drill.set_id for drill in drills(app)] == [first.set_id, third.set_id]


@with_application
async def test_a_users_own_dump_is_drilled_only_as_its_policy_says(app: Application) -> None:
    await app.open()
    await app.do(BACKUP)
    assert await states(app) == []


@pytest.mark.parametrize("kind", [BACKUP, RESTORE, DRILL])
def test_it_gives_way_to_a_command_and_follows_it(kind: StackTransferKind) -> None:
    async def test(app: Application) -> None:
        await in_first_drill(app)
        await app.plan(kind)
        assert drills(app)[0].is_active
        await app.do(kind, force=True)
        assert await states(app) == ["skipped", "succeeded"]
        assert drills(app)[0].message == f"it gave way to a {kind}"

    with_application(test)()


@pytest.mark.parametrize("before_release", [False, True])
def test_it_gives_way_to_a_release_and_follows_it(before_release: bool) -> None:
    async def test(app: Application) -> None:
        app.policy["before_release"] = before_release
        await in_first_drill(app)
        app.web["image"] = "web:2"
        await app.send()
        await app.sim.clock.sleep(2)
        assert drills(app)[0].state == "skipped"
        await app.settle()
        assert await states(app) == ["skipped", "succeeded"]

    with_application(test)()


@with_application
async def test_a_cancelled_drill_waits_for_the_next_set(app: Application) -> None:
    await in_first_drill(app)
    await app.core.sets.cancel("shop", "ann")
    assert await states(app) == ["cancelled"]
    await app.do(BACKUP)
    assert await states(app) == ["cancelled", "succeeded"]


@pytest.mark.parametrize("fault", ["load", "space"])
def test_a_failure_is_a_problem_until_the_next_set_passes(fault: str) -> None:
    async def test(app: Application) -> None:
        app.use_recipe()
        await app.open()
        free_bytes = dict(app.restic.free_bytes)
        await app.do(BACKUP)
        if fault == "load":
            app.databases.failures["load"] = (1, "syntax error")
        else:
            app.restic.free_bytes.update(dict.fromkeys(app.sim.world.machines, 1))
        assert await states(app) == ["failed"]
        assert [problem.reason for problem in (await app.core.status.overview()).problems] == ["DrillFailed"]
        app.databases.failures.clear()
        app.restic.free_bytes.update({name: free_bytes.get(name, 10**10) for name in app.sim.world.machines})
        await app.do(BACKUP)
        assert await states(app) == ["failed", "succeeded"]
        assert not (await app.core.status.overview()).problems

    with_application(test, overview=True)()
