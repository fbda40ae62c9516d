"""Removes the old backups of a stack: lists its sets, and forgets those that `planner/sets/retention.py` gives up."""

from dataclasses import dataclass, replace
from random import Random

from skep.controller.backups.restic_jobs import ResticJobs
from skep.controller.repository.backups import TransferRecords
from skep.controller.repository.sets import StackTransferRecords
from skep.controller.repository.specs import SpecCatalog
from skep.controller.repository.stack_history import policy_of, spared_sets, stack_of
from skep.model.backup_policy import Keep
from skep.model.restic import Cause, Done, Forget, JobFailure, Listing, Order, Outcome
from skep.model.sets import StackTransferRecord
from skep.model.spec import Key, Kind
from skep.planner.backups.members import CoveredStack
from skep.planner.sets.retention import Retention, needed_sets, snapshots_to_forget
from skep.ports import Clock
from skep.store.documents import SpecDocument, readable

FORGET_MAX = 1000
"""The most snapshots that one job forgets, since their IDs must fit into a service's spec. More take further jobs."""


@dataclass(frozen=True, slots=True)
class SetRetention:
    """Runs the retention of a stack's backups, which are called sets. It stores nothing, and can be repeated."""

    catalog: SpecCatalog
    records: StackTransferRecords
    transfers: TransferRecords
    jobs: ResticJobs
    clock: Clock
    rng: Random

    async def run(self, covered: CoveredStack, order: Order, limit_s: float) -> Outcome:
        """Forget the stack's surplus snapshots. `order` lists its sets, and `limit_s` applies to each job."""
        while True:
            before = self.records.of(covered.name)
            listing = await self.jobs.run(self._renamed(order), limit_s)
            if not isinstance(listing, Listing):
                return listing
            if listing.unread:  # if one is a seal, its parts look abandoned
                return JobFailure(Cause.OTHER, f"restic cannot read {listing.unread} of the repository's snapshots")
            rules = await self._rules(covered, before)
            ids = snapshots_to_forget(listing, rules, self.clock.wall_s()) if rules else []
            if not ids:
                return Done()
            outcome = await self.jobs.run(replace(self._renamed(order), action=Forget((*ids[:FORGET_MAX],))), limit_s)
            if isinstance(outcome, JobFailure) or len(ids) <= FORGET_MAX:
                return outcome

    def _renamed(self, order: Order) -> Order:
        """Give the order a fresh name, so that a new leader does not take over an old listing.

        In that, a set that is sealed by now would have no seal, and its parts would look abandoned.
        """
        return replace(order, name=f"{order.name}-{self.rng.getrandbits(32):08x}")

    async def _rules(self, covered: CoveredStack, before: StackTransferRecord) -> Retention | None:
        """The rules for what stays, or None if the policy has changed meanwhile. `before` precedes the listing."""
        document = await self.catalog.get(Key(Kind.STACK, covered.name))
        if document is None or policy_of(document) != covered.policy:
            return None
        record = self.records.of(covered.name)
        keep = covered.policy.keep
        if before.last_good and before.last_good.release and _previous_keep(document) != keep:
            keep = None  # a `keep` that came with a release waits for the next backup
        in_use = {item.snapshot for stored in self.transfers.unfinished() for item in stored.items}
        spared = needed_sets(before, record, covered.policy) | spared_sets(document) | in_use
        return Retention(covered.cluster, covered.name, keep, spared, record.transfers)


def _previous_keep(document: SpecDocument) -> Keep | None:
    """The stack's `keep` in the revision before the present one, if it had any."""
    policies = (stack_of(revision.spec).contents.backup for revision in readable(document.history[1:2]))
    return next((policy.keep for policy in policies if policy), None)
