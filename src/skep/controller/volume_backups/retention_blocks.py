"""Holds back the retention of backups after a restore of skep's store, until a user deploys each `keep` rule again.

For example, a user raises `keep` from 7 daily backups to 30. Weeks later, the store is restored from a copy that still
says 7. The next retention would delete the older backups, which cannot be undone. So backups go on, but that rule
deletes nothing until a deploy confirms it. An unchanged file is enough for that.

A store that was restored without skep, as with a machine's disk image, is recognised by its next backup: the repository
then has newer backups than the store knows.
"""

from collections.abc import Sequence
from contextlib import suppress
from dataclasses import dataclass
from functools import partial

from skep.controller.state.documents import Documents
from skep.controller.state.specs import SpecCatalog
from skep.controller.state.stack_transfers import StackTransferRecords
from skep.controller.state.stack_workloads import workloads_of
from skep.controller.state.volume_transfers import TransferRecords
from skep.controller.volume_backups.policies import Policies, owner_of
from skep.model.backup_policy import full_name
from skep.model.errors import RefusedError
from skep.model.restic.restic import Confirm, JobState, Order, Repository, Seal
from skep.model.restic.upkeep import DeclaredKeep, UpkeepRecord
from skep.model.spec import Kind, Spec, StackSpec, WorkloadSpec
from skep.model.volumes.volumes import backup_policies
from skep.planner.volume_backups import upkeep
from skep.ports import Clock
from skep.store.documents import spec_of


@dataclass(frozen=True, slots=True)
class RetentionBlocks:
    """Begins and ends the holds on retention, which are stored with each repository's upkeep.

    It goes by the specs alone, since the settings may get their clusters and repositories back only later.
    """

    documents: Documents[UpkeepRecord]
    catalog: SpecCatalog
    policies: Policies
    transfers: TransferRecords
    stacks: StackTransferRecords
    clock: Clock

    async def hold(self) -> None:
        """Hold every `keep` in the store. Call this once for a restored store."""
        stored = [*await self.catalog.list(Kind.STACK), *await self.catalog.list(Kind.WORKLOAD)]
        for name, keeps in _keeps_of([spec_of(document.spec) for document in stored if not document.fault]).items():
            with suppress(RefusedError):  # an unreadable record stops its retention anyway
                new = UpkeepRecord(name, self.clock.wall_s())
                await self.documents.update(name, new, partial(upkeep.restored, keeps=keeps, now_s=new.checked_s))

    async def note(self, repository: Repository, order: Order, state: JobState) -> None:
        """Hold every `keep` if a job has found backups that are newer than the store.

        A store that was restored without skep has no marker. The next backup reveals it in this way, before its
        retention.
        """
        if (record := self.documents.known.get(repository.name)) and await self._has_gone_back(record, order, state):
            await self.hold()

    async def _has_gone_back(self, record: UpkeepRecord, order: Order, state: JobState) -> bool:
        now_s = self.clock.wall_s()
        if isinstance(order.action, Seal):
            stack = (await self.policies.stacks()).get(order.action.backup.stack)
            if stack and stack.policy.keep and stack.policy.to == record.name:
                return upkeep.has_unknown_sets(record, stack, self.stacks.document(stack.name), state.sets, now_s)
        elif isinstance(order.action, Confirm):
            covered = (await self.policies.all()).get(full_name(order.cluster, order.action.volume))
            if covered and covered.policy.keep and covered.policy.to == record.name:
                volumes = (known.volume for known in self.transfers.all() if known.cluster == order.cluster)
                documents = [self.transfers.document(order.cluster, volume) for volume in volumes]
                return upkeep.has_gone_back(record, covered, documents, state.backups_s, now_s)
        return False

    def awaits(self, spec: Spec) -> bool:
        """Whether applying this spec would end a hold."""
        held = [record for record in self.documents.known.values() if record.restored_keeps]
        return any(keep in record.restored_keeps for record in held for keep in _keeps_of([spec]).get(record.name, ()))

    async def confirm(self, specs: Sequence[Spec]) -> None:
        """End the holds on the rules in these specs. Call this with all that a user has applied, even if unchanged."""
        for record in [record for record in self.documents.known.values() if record.restored_keeps]:
            stored = [await self.catalog.get(spec.key) for spec in specs]  # only these have an implied policy
            admitted = (spec_of(document.spec) for document in stored if document and not document.fault)
            keeps = _keeps_of([*specs, *admitted]).get(record.name, [])
            await self.documents.update(record.name, record, partial(upkeep.confirmed, keeps=keeps))


def _keeps_of(specs: Sequence[Spec]) -> dict[str, list[DeclaredKeep]]:
    """The `keep` rules of these workloads and stacks, by repository."""
    workloads = [spec for spec in specs if isinstance(spec, WorkloadSpec)]
    workloads += (workload for spec in specs if isinstance(spec, StackSpec) for workload in workloads_of(spec, ""))
    found: dict[str, list[DeclaredKeep]] = {}
    for workload in workloads:
        for volume, policy in backup_policies([workload]).items():
            if policy.keep:
                found.setdefault(policy.to, []).append(DeclaredKeep(owner_of(workload), volume, policy.keep))
    for stack in specs:
        if isinstance(stack, StackSpec) and (backup := stack.contents.backup) and backup.keep:
            found.setdefault(backup.to, []).append(DeclaredKeep(owner_of(stack), "", backup.keep))
    return found
