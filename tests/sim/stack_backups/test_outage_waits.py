"""The waits that skep itself adds to the outage of a restore."""

import pytest

from skep.model.volume_backups.transfers import TransferStep
from tests.sim.stack_backups.application import RESTORE
from tests.sim.stack_backups.five_volumes import FiveVolumes, run_five

pytestmark = pytest.mark.slow


def test_the_end_of_a_job_is_noticed_at_once_during_the_outage() -> None:
    async def test(app: FiveVolumes) -> None:
        await app.begin(RESTORE)
        await app.reach("volumes:restore")
        turns_s: list[float] = []
        tasks = app.swarm.services.tasks

        def timed_tasks(services=()):
            if not {job.name, job.id}.isdisjoint(services):
                turns_s.append(app.sim.clock.monotonic_s())
            return tasks(services)

        job = app.swarm.services.named(await app.hold_batch("restore", is_finished=False))
        await app.sim.clock.sleep(4)
        app.swarm.services.tasks = timed_tasks
        await app.sim.clock.sleep(1)
        assert app.volume_transfer().transfer.step is TransferStep.RESTORE
        assert len(set(turns_s)) >= 9
        app.release_batch()
        await app.check_end()

    run_five(test)


def test_the_marks_of_five_volumes_take_one_update_of_their_node() -> None:
    async def test(app: FiveVolumes) -> None:
        await app.begin(RESTORE)
        await app.reach("volumes:stop")
        updates: list[str] = []
        app.sim.world.watch(lambda what, _: updates.append(what) if what.startswith("node ") else None)
        assert (await app.check_end()).state == "succeeded"
        assert len(updates) == 2, "one marks the copies as partial, and one as whole"

    run_five(test)
