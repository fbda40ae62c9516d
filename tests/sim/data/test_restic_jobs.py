"""restic's jobs on a Swarm whose nodes fail. tests/contract/test_restic.py has what one node can show."""

from collections.abc import Awaitable, Callable

import pytest

from skep.model.docker.images import alias
from skep.model.docker.lookups import LookupFailure
from skep.model.restic.restic import HELPER_IMAGE, Backup, Cause, Done, Init, Restore
from tests.contract.restic_beds import SimBed, sim_bed
from tests.contract.test_restic import cause, new_volume, saved
from tests.fakes.restic import Content
from tests.sim.loop import as_test, run

Check = Callable[[SimBed], Awaitable[None]]


def on_a_worker(check: Check) -> Callable[[], None]:
    """The bed's node becomes a worker, so that the manager outlives it."""

    async def main() -> None:
        bed = await sim_bed("swarm")
        worker, tokens = bed.world.add_engine("worker"), await bed.engine.join_tokens()
        manager = f"{bed.host.address}:2377"
        await bed.world.engines.engine("sim://worker").join_swarm(worker.address, manager, tokens.worker)
        bed.host, bed.node = worker, worker.node_id
        await check(bed)

    return as_test(main)


def content(bed: SimBed, volume: str) -> Content:
    found = bed.restic.content(bed.host, volume)
    assert found
    return found


@on_a_worker
async def test_a_job_on_a_silent_node_may_still_write(bed: SimBed) -> None:
    volume, bed.restic.pass_s = await new_volume(bed), 60
    await bed.jobs.create(order := bed.order(Backup(volume)))
    await bed.until(order, lambda state: state.done_bytes)
    bed.host.sicken(True)
    state = await bed.until(order, lambda state: state.outcome)
    assert (cause(state.outcome), state.may_run, await bed.jobs.stop(order)) == (Cause.NODE_DOWN, True, False)
    await bed.clock.sleep(60)
    assert (await bed.jobs.stop(order), bed.repository.tagged()) == (False, [])
    assert len(bed.repository.tagged("skep.draft")) == 1
    bed.host.sicken(False)
    await bed.stop(order)


@on_a_worker
async def test_the_total_of_a_restore_includes_unchanged_files(bed: SimBed) -> None:
    volume, bed.restic.last_pass_s = await new_volume(bed), 60
    snapshot = saved(await bed.run(Backup(volume)))
    await bed.jobs.create(order := bed.order(Restore(volume, snapshot.id, volume, read_all=True)))
    state = await bed.until(order, lambda state: state.done_bytes > snapshot.size_bytes / 2)
    assert state.done_bytes <= state.total_bytes


@on_a_worker
async def test_a_result_on_a_dead_node_is_no_success(bed: SimBed) -> None:
    await bed.jobs.create(order := bed.order(Backup(await new_volume(bed))))
    await bed.clock.sleep(60)
    bed.host.halt()
    await bed.clock.sleep(60)
    state = await bed.until(order, lambda state: state.outcome)
    assert (cause(state.outcome), state.may_run) == (Cause.NODE_DOWN, False)


@on_a_worker
async def test_a_stopped_job_does_not_start_when_its_node_returns(bed: SimBed) -> None:
    bed.host.halt()
    await bed.clock.sleep(60)
    await bed.jobs.create(order := bed.order(Init()))
    state = await bed.until(order, lambda state: state.outcome)
    assert (cause(state.outcome), state.may_run) == (Cause.NODE_DOWN, True)
    await bed.stop(order)
    bed.host.boot()
    await bed.clock.sleep(60)
    assert bed.restic.calls == []


@on_a_worker
async def test_a_job_that_is_stopped_at_once_never_runs(bed: SimBed) -> None:
    await bed.jobs.create(order := bed.order(Init()))
    await bed.stop(order)
    await bed.clock.sleep(60)
    assert bed.repository.password is None


@on_a_worker
async def test_a_drained_node_takes_no_job(bed: SimBed) -> None:
    await bed.clock.sleep(5)
    [node] = await bed.engine.nodes({"id": [bed.node]})
    await bed.engine.update_node(node.id, node.version, availability="drain")
    assert (cause(await bed.run(Init())), await bed.engine.services()) == (Cause.NOT_STARTED, [])


@on_a_worker
async def test_a_reboot_tears_a_restore(bed: SimBed) -> None:
    draft = saved(await bed.run(Backup(volume := await new_volume(bed))))
    await bed.jobs.create(order := bed.order(Restore("copy", draft.id, volume)))
    await bed.until(order, lambda state: state.done_bytes)
    bed.host.halt()
    await bed.clock.sleep(2)
    bed.host.boot()
    state = await bed.until(order, lambda state: state.outcome)
    assert (cause(state.outcome), state.may_run, content(bed, "copy").torn) == (Cause.INTERRUPTED, False, True)
    assert await bed.run(Restore("copy", draft.id, volume, read_all=True)) == Done()
    assert content(bed, "copy") == content(bed, volume)


@on_a_worker
async def test_an_incomplete_pass_fails_and_leaves_only_a_draft(bed: SimBed) -> None:
    bed.restic.unreadable.add(volume := await new_volume(bed))
    assert cause(await bed.run(Backup(volume, read_all=True))) is Cause.INCOMPLETE
    assert bed.repository.snapshots == bed.repository.tagged("skep.draft") != []


@on_a_worker
async def test_a_repository_that_fails_in_mid_copy_is_waited_for(bed: SimBed) -> None:
    await bed.jobs.create(order := bed.order(Backup(await new_volume(bed))))
    await bed.until(order, lambda state: state.done_bytes)
    bed.repository.cut = True
    await bed.clock.sleep(300)
    state = await bed.until(order, lambda state: state.detail)
    assert (state.outcome, state.detail) == (None, 'Head "…": dial tcp …: connect: connection refused')
    bed.repository.cut = False
    saved((await bed.until(order, lambda state: state.outcome)).outcome)


@pytest.mark.parametrize(
    ("known", "expected"),
    [("registry", f"{HELPER_IMAGE}@sha256:1"), ("copied", alias(HELPER_IMAGE)), ("nowhere", HELPER_IMAGE)],
)
def test_nodes_get_an_image_that_they_need_not_look_up(known: str, expected: str) -> None:
    async def main() -> None:
        bed = await sim_bed("swarm")
        bed.world.registry |= {HELPER_IMAGE: "sha256:1"}
        bed.world.registry_failure = None if known == "registry" else LookupFailure.SILENT
        bed.host.images |= {alias(HELPER_IMAGE): "sha256:2"} if known == "copied" else {}
        await bed.jobs.create(order := bed.order(Init()))
        assert bed.host.swarm
        assert bed.host.swarm.services.named(order.name).image == expected

    run(main)


@pytest.mark.parametrize(("false_starts", "calls"), [(1, 1), (2, 1), (3, 0)])
def test_a_start_that_fails_by_chance_gets_three_attempts(false_starts: int, calls: int) -> None:
    async def check(bed: SimBed) -> None:
        bed.host.swarm.services.false_starts = false_starts
        outcome = await bed.run(Init())
        assert outcome == Done() if calls else cause(outcome) is Cause.NOT_STARTED
        assert (len(bed.restic.calls), await bed.engine.services()) == (calls, [])

    on_a_worker(check)()


@pytest.mark.parametrize("is_seen", [False, True])
def test_a_job_that_is_stopped_after_a_false_start_never_runs(is_seen: bool) -> None:
    async def check(bed: SimBed) -> None:
        bed.host.swarm.services.false_starts = 1
        await bed.jobs.create(order := bed.order(Init()))
        await bed.clock.sleep(30)
        if is_seen:
            await bed.jobs.observe(order)
        await bed.stop(order)
        await bed.jobs.observe(order)
        await bed.clock.sleep(60)
        assert bed.restic.calls == []

    on_a_worker(check)()
