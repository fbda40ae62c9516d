"""Holds the stacks of a commit that drops a backed-up volume and adds an empty one, as a renamed folder does.

The record remembers the dropped volumes for as long as the branch has such an empty one. So the hold outlasts later
commits, and also the removal of the old stack by hand.
"""

from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass, replace

from skep.model.commit import Commit
from skep.model.source import SourceRecord, SyncState
from skep.model.spec import WorkloadSpec
from skep.model.volumes import VolumeSwap, VolumeUse
from skep.planner.source.progress import Blocked, Obstacle, StackStates, Syncs, is_refused, moved
from skep.planner.volumes.swaps import by_hand_command, keeping_advice, successors, swap_cause, volume_uses


@dataclass(frozen=True, slots=True)
class VolumeFacts:
    """The volumes of a commit, and those of the installation's cluster as the store knows them.

    wanted: the workloads of the commit's stacks.
    nodes: the name of each pinned volume's node.
    mounted: the volumes of all deployed workloads.
    backed_up: the volumes that have a backup or a policy, as each stack's present file uses them.
    """

    wanted: Sequence[WorkloadSpec]
    nodes: Mapping[str, str]
    mounted: Collection[str]
    backed_up: Collection[VolumeUse]


def with_swap(record: SourceRecord, commit: Commit, states: StackStates, facts: VolumeFacts) -> SourceRecord:
    """The record with the commit's swap. Call this before the commit is `accepted`. Repeats change nothing."""
    swap = _swap_of(record, commit, states, facts)
    return replace(record, swap=swap, stacks=_released(record.stacks, record.swap, swap))


def _swap_of(record: SourceRecord, commit: Commit, states: StackStates, data: VolumeFacts) -> VolumeSwap:
    """The swap that the commit makes. It is empty if the commit only drops volumes, or only adds some."""
    wanted = {mount.source for spec in data.wanted for mount in spec.mounts}
    uses = volume_uses(data.wanted).values()
    added = tuple(use for use in uses if use.volume not in data.nodes and use.volume not in data.mounted)
    followed = _followed(record, states).union(commit.stacks).difference(commit.unreadable)
    earlier = {use.volume: use for use in record.swap.dropped}
    earlier |= {use.volume: use for use in data.backed_up if use.stack in followed}
    dropped = tuple(use for volume, use in sorted(earlier.items()) if volume in data.nodes and volume not in wanted)
    may_add = added or commit.unreadable  # the volumes of an unreadable stack show once it is corrected
    if not (dropped and may_add):
        return VolumeSwap()
    return VolumeSwap(tuple(replace(use, node=data.nodes[use.volume]) for use in dropped), added)


def _followed(record: SourceRecord, states: StackStates) -> set[str]:
    """The stacks whose volumes a commit can drop. An orphan's were dropped by an earlier one."""
    if not record.has_synced:  # `skep install` has delivered them so far
        return {name for name, stack in states.items() if stack.delivery}
    return {name for name, sync in record.stacks.items() if sync.state is not SyncState.ORPHANED}


def held_stacks(swap: VolumeSwap) -> set[str]:
    """The stacks that are neither deployed nor removed."""
    return {use.stack for use in (*swap.added, *swap.dropped)} if swap.added else set()


def swap_block(swap: VolumeSwap, names: Collection[str]) -> Blocked | None:
    """The obstacle to a request for these stacks, if one of them is held."""
    return None if held_stacks(swap).isdisjoint(names) else Blocked(Obstacle.FAULT, (swap_text(swap),))


def _released(syncs: Syncs, before: VolumeSwap, after: VolumeSwap) -> Syncs:
    """Give the stacks that are no longer held another attempt."""
    freed = {}
    for name in (held_stacks(before) - held_stacks(after)).intersection(syncs):
        sync = syncs[name]
        if is_refused(sync) and sync.mark:
            freed[name] = moved(sync, SyncState.PENDING)
        elif sync.state is SyncState.HELD and not sync.since_s:
            freed[name] = moved(sync, SyncState.REMOVING)
    return {**syncs, **freed}


def swap_advice(swap: VolumeSwap) -> str:
    """Say how to keep the data, and then how to go on without it."""
    pairs = successors(swap)
    sentences = [f"{keeping_advice(swap)}, and push."]
    if others := sorted({old.stack for new, old in pairs.items() if old.stack != new.stack}):
        removals = " and ".join(f"`skep stack rm {stack}`" for stack in others)
        sentences.append(f"If the stack was renamed, then run {removals}, which deletes no volume.")
    # A pin does not end the hold of a path that changes within its stack (`planner/volumes/paths.py`).
    by_hand = {new.stack for new, old in pairs.items() if new.stack == old.stack and (new.path or old.path)}
    pinned = (new for new in swap.added if new.stack not in by_hand)
    commands = [f"`skep volume pin {new.volume} {pairs[new].node if new in pairs else 'NODE'}`" for new in pinned]
    commands += (f"`{by_hand_command(stack)}`" for stack in sorted(by_hand))
    sentences.append(f"If an empty start is meant, run {' and '.join(commands)} instead.")
    return " ".join(sentences)


def swap_text(swap: VolumeSwap) -> str:
    """The cause and the advice in one text."""
    return f"{swap_cause(swap)}. {swap_advice(swap).removesuffix('.')}"
