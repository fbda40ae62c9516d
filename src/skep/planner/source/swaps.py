"""Blocks the stacks of a commit that puts an empty volume in place of one with data, as a renamed folder does.

For example, a commit renames `stacks/shop` to `stacks/store`, so `store_data` would take the place of `shop_data`. Both
stacks are blocked: `store` is not deployed, and `shop` is not removed. Other stacks go on.

The source's record remembers the dropped volumes for as long as the branch has such an empty one. Otherwise the block
would end once a user removes `shop` by hand, and `store` would start empty after all.
"""

from collections.abc import Collection
from dataclasses import replace

from skep.model.source.source import SourceRecord, SyncState
from skep.model.stacks.risks import Road
from skep.model.volumes.volumes import VolumeSwap
from skep.planner.source.progress import Blocked, Obstacle, StackStates, Syncs, is_refused, moved
from skep.planner.stacks.risks import Acceptance
from skep.planner.volumes.swaps import (
    keeping_advice,
    left_volumes,
    removal_advice,
    swap_cause,
    swapped_stacks,
)


def with_swap(record: SourceRecord, swap: VolumeSwap) -> SourceRecord:
    """The record with the swap of the newest commit."""
    return replace(record, swap=swap, stacks=_released(record.stacks, record.swap, swap))


def followed_stacks(record: SourceRecord, states: StackStates) -> set[str]:
    """The stacks whose volumes a commit can drop. An orphan's were dropped by an earlier one."""
    if not record.has_synced:  # `skep install` has delivered them so far
        return {name for name, stack in states.items() if stack.delivery}
    return {name for name, sync in record.stacks.items() if sync.state is not SyncState.ORPHANED}


def swap_block(swap: VolumeSwap, names: Collection[str]) -> Blocked | None:
    """The obstacle to a request for these stacks, if one of them is blocked."""
    return None if swapped_stacks(swap).isdisjoint(names) else Blocked(Obstacle.FAULT, (swap_text(swap),))


def _released(syncs: Syncs, before: VolumeSwap, after: VolumeSwap) -> Syncs:
    """Give the stacks that are no longer blocked another attempt."""
    freed = {}
    for name in (swapped_stacks(before) - swapped_stacks(after)).intersection(syncs):
        sync = syncs[name]
        if is_refused(sync) and sync.mark:
            freed[name] = moved(sync, SyncState.PENDING)
        elif sync.state is SyncState.HELD and not sync.since_s:
            freed[name] = moved(sync, SyncState.REMOVING)
    return {**syncs, **freed}


def swap_advice(swap: VolumeSwap) -> str:
    """Say how to keep the data, and then how to go on without it."""
    removal = removal_advice({use.stack for use in swap.dropped})
    consent = Acceptance(Road.PUSH).advice(sorted({use.stack for use in swap.added}), left_volumes(swap))
    return f"{keeping_advice(swap)}, and push. {removal}. {consent}."


def swap_text(swap: VolumeSwap) -> str:
    """The cause and the advice in one text."""
    return f"{swap_cause(swap)}. {swap_advice(swap).removesuffix('.')}"
