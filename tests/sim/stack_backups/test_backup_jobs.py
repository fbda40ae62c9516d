"""The jobs that a small backup and a plan cost, and the checks that stay without the others."""

from dataclasses import replace

import pytest

from skep.controller.volume_backups.plan_results import FRESH_S
from skep.model.errors import RefusedError
from skep.model.stack_backups.stack_transfers import StoredStackTransfer
from tests.sim.stack_backups.application import BACKUP, DATA, RESTORE, Application, with_application

pytestmark = pytest.mark.slow


async def opened(app: Application) -> None:
    """Deploy the stack with a backup that stops nothing, and take the first set, which creates the repository."""
    app.policy["while"] = "running"
    await app.open()
    await app.do(BACKUP)
    await app.sim.clock.sleep(60)


def created_services(app: Application) -> int:
    return app.sim.world.acts["create service"]


@with_application
async def test_a_plan_and_its_backup_take_six_jobs(app: Application) -> None:
    await opened(app)
    before = created_services(app)
    await app.plan(BACKUP)
    assert created_services(app) - before == 1
    await app.start(BACKUP)
    assert created_services(app) - before == 1
    await app.reach("clean")
    # The dump and its helper, a snapshot of each part, and the seal.
    assert created_services(app) - before == 6
    assert ((await app.result()).state, len(app.sealed())) == ("succeeded", 2)


@with_application
async def test_only_the_next_start_takes_a_fresh_plans_measurement(app: Application) -> None:
    await opened(app)
    free = app.restic.free_bytes
    node = app.home(DATA).id
    roomy = free[node]
    assert not (await app.plan(BACKUP)).losses
    free[node] = 1000
    await app.sim.clock.sleep(FRESH_S)
    with pytest.raises(RefusedError, match="may fill its database's disk"):
        await app.start(BACKUP)

    assert (await app.plan(BACKUP)).losses
    free[node] = roomy
    assert not (await app.plan(BACKUP)).losses

    free[node] = 1000
    assert (await app.plan(BACKUP)).losses
    with pytest.raises(RefusedError, match="may fill its database's disk"):
        await app.start(BACKUP)
    free[node] = roomy
    await app.do(BACKUP)


@with_application
async def test_only_a_prompt_restore_of_a_named_set_takes_its_plans_listing(app: Application) -> None:
    async def jobs_of_start(pause_s: float, *, names_set: bool) -> int:
        await app.back_up_and_go_on()
        plan = await app.plan(RESTORE)
        await app.sim.clock.sleep(pause_s)
        before = created_services(app)
        await app.start(RESTORE, force=True, set_id=plan.set_id if names_set else "")
        count = created_services(app) - before
        assert (await app.result()).state == "succeeded"
        return count

    await app.open()
    assert await jobs_of_start(0, names_set=True) == 0
    assert await jobs_of_start(FRESH_S, names_set=True) == 3
    assert await jobs_of_start(0, names_set=False) == 1  # it lists again, and takes the measurements


@with_application
async def test_a_stored_backup_whose_steps_follow_each_other_finishes(app: Application) -> None:
    def as_of_0_4_0(stored: StoredStackTransfer) -> StoredStackTransfer:
        stored = replace(stored, volumes=replace(stored.volumes, awaits_dumps=False))
        return replace(stored, steps=tuple(replace(step, after=tuple(range(step.number))) for step in stored.steps))

    await opened(app)
    backup = await app.start(BACKUP)
    await app.core.sets.records.change_transfer(backup, as_of_0_4_0)
    await app.reach("volumes:backup")
    [stored] = app.core.sets.records.unfinished()
    assert [step.kind for step in stored.running] == ["volumes"]
    await app.restart()
    assert ((await app.result()).state, len(app.sealed()), app.leftovers()) == ("succeeded", 2, [])


@with_application
async def test_a_stored_backup_that_saves_beside_its_files_finishes(app: Application) -> None:
    def as_of_0_5_0(stored: StoredStackTransfer) -> StoredStackTransfer:
        queued, dump, save, volumes, *rest = stored.steps
        beside = (replace(volumes, number=2, after=(0, 1)), replace(save, number=3, after=(1,)))
        return replace(stored, steps=(queued, dump, *beside, *rest))

    app.policy["while"] = "running"
    await app.open()
    await app.core.sets.records.change_transfer(await app.start(BACKUP), as_of_0_5_0)
    assert (await app.result()).is_complete
    assert [words for _, words in app.restic.calls].count(["init"]) == 1


@with_application
async def test_a_finished_dump_keeps_its_name_and_wants_no_task(app: Application) -> None:
    await opened(app)
    backup = await app.start(BACKUP)
    await app.reach("seal")
    for job in (f"dump-{backup.set_id}-1", f"dump-{backup.set_id}-1-vol", f"save-{backup.set_id}-2"):
        assert app.swarm.services.named(f"skep-{job}").spec["Mode"] == {"Replicated": {"Replicas": 0}}
    assert ((await app.result()).state, app.leftovers()) == ("succeeded", [])
