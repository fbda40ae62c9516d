"""Compares the volumes of a pushed commit with those in the cluster, so that no push starts a service without its data.

A volume's name begins with its stack's name. So if a commit renames the folder `stacks/shop` to `stacks/store`, the new
stack would start on an empty `store_data`, while the data stays in `shop_data`. That is a *swap*.

Admission checks each deploy for swaps, but two things need this look at the whole commit:

- With `prune`, the commit also removes `shop`. That removal must wait too, so that `shop` keeps serving.
- If a user then removes `shop` by hand, no stack mounts `shop_data` any more, and a check of `store` alone would let
  it start empty. So the source's record remembers the dropped volumes, and each later commit is compared with them.

The block ends when `store` gets `name: shop_data`, for example. `planner/volumes/swaps.py` finds the swaps, and
`planner/source/swaps.py` blocks their stacks.
"""

from dataclasses import dataclass, replace

from skep.controller.admission.data_risks import DataRisks
from skep.controller.state.stack_workloads import workloads_of
from skep.model.source.commit import Commit
from skep.model.source.source import SourceRecord
from skep.model.stacks.risks import FolderVolumes
from skep.model.volumes.volumes import VolumeSwap
from skep.planner.source.progress import StackStates
from skep.planner.source.swaps import followed_stacks
from skep.planner.volumes.swaps import folder_volumes, left_uses


@dataclass(frozen=True, slots=True)
class SourceVolumes:
    """Compares a commit's volumes with those of the `cluster`."""

    cluster: str
    risks: DataRisks

    def folder(self, record: SourceRecord, commit: Commit, states: StackStates) -> FolderVolumes:
        """The volumes that the commit wants. It says nothing about the stacks that the source does not follow."""
        stacks = {name: workloads_of(stack.spec, self.cluster) for name, stack in commit.stacks.items()}
        return folder_volumes(stacks, unread=states.keys() - followed_stacks(record, states), invalid=commit.unreadable)

    async def swap(self, record: SourceRecord, commit: Commit, states: StackStates) -> VolumeSwap:
        """The swap that blocks stacks of the commit. Call this before the commit is `accepted`."""
        folder = self.folder(record, commit, states)
        remembered = record.swap.dropped
        # The stack of a remembered volume may be an orphan by now. It must not count as a user that keeps the volume.
        orphans = {use.stack for use in remembered}.difference(commit.unreadable)
        folder = replace(folder, unread=tuple(name for name in folder.unread if name not in orphans))
        swap = await self.risks.swap(self.cluster, folder, remembered)
        if swap.added or not commit.unreadable:
            return swap
        # An unreadable stack may hide the other half of a swap. Remember the dropped volumes until it is corrected.
        return VolumeSwap(tuple(left_uses([*remembered, *await self.risks.stored_uses(self.cluster)], folder)))
