"""The checks of jobs that carry out several orders. `test_restic.py` runs them."""

from dataclasses import replace

from skep.model.restic.restic import (
    Action,
    Backup,
    BatchPlace,
    Cause,
    CopyVolume,
    Discard,
    Done,
    ListSnapshots,
    Order,
    Outcome,
    Read,
    Restore,
)
from skep.planner.volume_backups.restic_batches import snapshot_saved_by
from tests.contract.engine_bed import WITHIN_S, name
from tests.contract.restic_beds import CLUSTER, Bed, cause, listed, new_volume, saved

FIRST_SNAPSHOT, SECOND_SNAPSHOT = (snapshot_saved_by(BatchPlace(number, 4)) for number in (0, 1))


def batch(bed: Bed, *stages: list[Action]) -> list[Order]:
    actions = [(stage, action) for stage, actions in enumerate(stages) for action in actions]
    order = bed.order(stages[0][0], lane="batch")
    return [
        replace(order, action=action, place=BatchPlace(number, len(actions), stage))
        for number, (stage, action) in enumerate(actions)
    ]


async def run(bed: Bed, *stages: list[Action]) -> list[Outcome]:
    return await bed.jobs.run_batch(batch(bed, *stages), WITHIN_S)


async def a_batch_gives_each_volume_its_own_data(bed: Bed) -> None:
    first = await new_volume(bed)
    bed.write(second := name(), "two")
    bed.write(loaded := name(), "three")
    bed.write(third := name(), "old")
    one, two, *reads = await run(bed, [Backup(first), Backup(second)], [Read(FIRST_SNAPSHOT), Read(SECOND_SNAPSHOT)])
    assert reads == [Done(), Done()]
    bed.write(first, "later")
    bed.write(second, "later")
    restores = [Restore(found.volume, found.id, found.volume, read_all=True) for found in (saved(one), saved(two))]
    assert await run(bed, [CopyVolume(third, loaded), *restores]) == [Done()] * 3
    assert [bed.rows(volume) for volume in (first, second, third, loaded)] == [["one"], ["two"], ["three"], ["three"]]


async def a_batch_blames_only_the_volume_with_damage_and_goes_no_further(bed: Bed) -> None:
    damaged = await new_volume(bed)
    saved(await bed.run(Backup(damaged)))
    bed.write(sound := name(), "two")
    bed.write(last := name(), "three")
    with bed.without_packs("data"):
        saves = [Backup(sound, read_all=True), Backup(damaged, read_all=True)]
        outcomes = await run(bed, saves, [Read(FIRST_SNAPSHOT), Read(SECOND_SNAPSHOT)], [Backup(last)])
    assert [saved(outcome).volume for outcome in outcomes[:2]] == [sound, damaged]
    assert (outcomes[2], cause(outcomes[3]), cause(outcomes[4])) == (Done(), Cause.DAMAGED, Cause.OTHER)
    assert not listed(await bed.run(ListSnapshots(last)))


async def _with_one_order_ended(bed: Bed) -> list[Order]:
    small = await new_volume(bed)
    snapshot = saved(await bed.run(Backup(small)))
    bed.make_endless(endless := name())
    orders = batch(bed, [Backup(small, read_all=True), Backup(endless)], [Read(snapshot.id)])
    await bed.jobs.create(*orders)
    early = await bed.until(orders[0], lambda state: state.outcome)
    assert (saved(early.outcome).volume, early.may_run) == (small, True)
    await bed.until(orders[1], lambda state: state.done_bytes)
    return orders


async def a_stopped_batch_gives_its_locks_back(bed: Bed) -> None:
    orders = await _with_one_order_ended(bed)
    await bed.stop(orders[0])
    await bed.jobs.remove(orders[0])
    assert await bed.run(Discard(name()), lane="other") == Done()


async def a_killed_batch_fails_its_open_orders_and_its_lane_unlocks(bed: Bed) -> None:
    orders = await _with_one_order_ended(bed)
    bed.signal(orders[0], "KILL")
    await bed.until(orders[1], lambda state: state.outcome)
    ended, *others = await bed.jobs.watch(*orders)
    assert saved(ended.outcome)
    assert [cause(state.outcome) for state in others] == [Cause.INTERRUPTED] * 2
    await bed.jobs.remove(orders[0])
    assert await bed.run(Discard(name()), lane="batch") == Done()


async def a_batch_that_is_created_again_reports_no_earlier_snapshot(bed: Bed) -> None:
    orders = await _with_one_order_ended(bed)
    leader = bed.jobs
    earlier = await bed.until(orders[0], lambda state: state.outcome)
    bed.restart()  # the removal happens behind the leader's back
    await bed.stop(orders[0])
    await bed.jobs.remove(orders[0])
    bed.jobs = leader
    await bed.jobs.create(*orders)
    later = await bed.until(orders[0], lambda state: state.outcome)
    await bed.stop(orders[0])
    await bed.jobs.remove(orders[0])
    assert saved(later.outcome).id != saved(earlier.outcome).id


async def a_batch_measures_volumes_and_creates_no_missing_one(bed: Bed) -> None:
    bed.write(full := "then", "one")  # a word that also ends a stage
    bed.make_empty(empty := name())
    missing = name()
    expected = {full: (True, False), empty: (True, True), missing: (False, True)}
    for volumes in ((full, empty), (full, empty, missing)):
        spaces = await bed.jobs.measure_expected(CLUSTER, dict.fromkeys(volumes, bed.node))
        assert [(spaces[volume].exists, spaces[volume].is_empty) for volume in volumes] == [*map(expected.get, volumes)]
    assert bed.rows(missing) is None


BATCH_CHECKS = [
    a_batch_gives_each_volume_its_own_data,
    a_batch_blames_only_the_volume_with_damage_and_goes_no_further,
    a_stopped_batch_gives_its_locks_back,
    a_killed_batch_fails_its_open_orders_and_its_lane_unlocks,
    a_batch_that_is_created_again_reports_no_earlier_snapshot,
    a_batch_measures_volumes_and_creates_no_missing_one,
]
