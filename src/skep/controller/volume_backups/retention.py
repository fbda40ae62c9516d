"""Removes the old backups of a volume or stack: lists them, forgets the surplus, and looks whether that is gone.

`planner/volume_backups/retention.py` decides for volumes, and `planner/stack_backups/retention.py` for stacks.
"""

from dataclasses import dataclass, replace
from random import Random

from skep.controller.state.events import EventLog
from skep.controller.state.specs import SpecCatalog
from skep.controller.state.stack_builds import kept_builds
from skep.controller.state.stack_history import policy_of, spared_sets, stack_of
from skep.controller.state.stack_transfers import StackTransferRecords
from skep.controller.state.volume_transfers import TransferRecords
from skep.controller.volume_backups.policies import Policies
from skep.controller.volume_backups.restic_jobs import ResticJobs
from skep.model.backup_policy import CoveredVolume, Keep
from skep.model.restic.restic import Cause, Done, Forget, JobFailure, Listing, Order, Outcome
from skep.model.spec import Key, Kind
from skep.model.stack_backups.stack_transfers import StackTransferRecord
from skep.planner.stack_backups.frequent import last_ordinary_good
from skep.planner.stack_backups.retention import Retention, frequent_among, needed_sets, snapshots_to_forget
from skep.planner.stack_backups.shrunk_dumps import backups_to_keep
from skep.planner.volume_backups.members import CoveredStack
from skep.planner.volume_backups.restic_output import undeleted
from skep.planner.volume_backups.retention import backups_among, forgotten_events, listed_ids, surplus_backups
from skep.planner.volume_backups.safeguards import abandoned_drafts
from skep.planner.volume_backups.saved_builds import surplus_builds
from skep.planner.volume_backups.upkeep import Covered
from skep.ports import Clock
from skep.store.documents import SpecDocument, readable

FORGET_MAX = 1000
"""The most snapshots that one job forgets, since their IDs must fit into a service's spec. More take further jobs."""


@dataclass(frozen=True, slots=True)
class Retentions:
    """Runs the retention of a volume's or a stack's backups. It stores only events, and can be repeated."""

    catalog: SpecCatalog
    policies: Policies
    stacks: StackTransferRecords
    transfers: TransferRecords
    jobs: ResticJobs
    event_log: EventLog
    clock: Clock
    rng: Random

    async def run(self, covered: Covered, order: Order, limit_s: float, *, only_frequent: bool) -> Outcome:
        """Forget the surplus snapshots. `order` lists the backups, and `limit_s` applies to each job."""
        while True:
            before = self.stacks.of(covered.name) if isinstance(covered, CoveredStack) else None
            listing = await self._list(order, limit_s)
            if isinstance(listing, JobFailure):
                return listing
            if isinstance(covered, CoveredStack):
                assert before is not None
                ids = await self._surplus_of_stack(covered, listing, before, only_frequent=only_frequent)
            else:
                ids = await self._surplus_of_volume(covered, listing)
            if not ids:
                return Done()
            left = await self._forget(covered, order, listing, ids[:FORGET_MAX], limit_s)
            if isinstance(left, JobFailure):
                return left
            if backups_among(listing, left):
                return undeleted(order)
            # Drafts that stay are no failure, so that a stack without `keep` can use an append-only repository.
            if left or len(ids) <= FORGET_MAX:
                return Done()

    async def _list(self, order: Order, limit_s: float) -> Listing | JobFailure:
        listing = await self.jobs.run(self._renamed(order), limit_s)
        assert isinstance(listing, Listing | JobFailure)
        if isinstance(listing, Listing) and listing.unread:  # if one is a seal, its parts look abandoned
            return JobFailure(Cause.OTHER, listing.unread_text)
        return listing

    async def _forget(
        self, covered: Covered, order: Order, listing: Listing, ids: list[str], limit_s: float
    ) -> set[str] | JobFailure:
        """Forget snapshots of the listing, and announce the backups that are gone. Returns the IDs that are left.

        Only another listing shows these: restic 0.18.0 exits with 0 even if the storage refuses to delete them.
        """
        outcome = await self.jobs.run(replace(self._renamed(order), action=Forget(tuple(ids))), limit_s)
        after = await self._list(order, limit_s)
        if isinstance(after, JobFailure):
            return outcome if isinstance(outcome, JobFailure) else after
        left = listed_ids(after).intersection(ids)
        if isinstance(covered, CoveredStack):
            key = str(Key(Kind.STACK, covered.name))
            subject = f"stack {covered.name}"
        else:
            key = f"cluster/{covered.cluster}"
            subject = f"volume {covered.volume}"
        for event in forgotten_events(subject, order.repository, backups_among(listing, set(ids) - left)):
            await self.event_log.announce(key, *event)
        is_refused = isinstance(outcome, JobFailure) and outcome.cause is Cause.UNDELETED
        return outcome if isinstance(outcome, JobFailure) and not is_refused else left

    def _renamed(self, order: Order) -> Order:
        """Give the order a fresh name, so that a new leader does not take over an old listing.

        In that, a set that is sealed by now would have no seal, and its parts would look abandoned.
        """
        return replace(order, name=f"{order.name}-{self.rng.getrandbits(32):08x}")

    def _in_use(self) -> set[str]:
        """The IDs of the snapshots that unfinished transfers read or have taken."""
        return {item.snapshot for stored in self.transfers.unfinished() for item in stored.items}

    async def _surplus_of_volume(self, covered: CoveredVolume, listing: Listing) -> list[str]:
        """The IDs of the snapshots to forget. There are none if the repository or `keep` has changed meanwhile."""
        now = (await self.policies.all()).get(covered.name)
        if now is None or (now.policy.to, now.policy.keep) != (covered.policy.to, covered.policy.keep):
            return []
        good = self.transfers.of(covered.cluster, covered.volume).last_good
        spared = self._in_use() | ({good.snapshot} if good else set())
        keep = covered.policy.keep
        until_s = now.policy.written_until_s
        return surplus_backups(listing, covered.cluster, covered.volume, keep, spared, self.clock.wall_s(), until_s)

    async def _surplus_of_stack(
        self, covered: CoveredStack, listing: Listing, before: StackTransferRecord, *, only_frequent: bool
    ) -> list[str]:
        """The IDs of the snapshots to forget, or none if the policy has changed. `before` precedes the listing."""
        document = await self.catalog.get(Key(Kind.STACK, covered.name))
        if document is None or policy_of(document) != covered.policy:
            return []
        named = await kept_builds(self.catalog, document) | self.stacks.job_images(covered.name)
        record = self.stacks.of(covered.name)
        keep = covered.policy.keep
        good = None if only_frequent else last_ordinary_good(before)
        if good and good.release and _previous_keep(document) != keep:
            keep = None  # a `keep` that came with a release waits for the next backup
        spared = needed_sets(before, record, covered.policy) | spared_sets(document) | self._in_use()
        spared |= backups_to_keep(self.stacks.document(covered.name), self.clock.wall_s())
        # A restore of another stack may read one of these sets, and is not in this stack's record.
        of_others = (stored.transfer for stored in self.stacks.unfinished() if stored.transfer.source_stack)
        spared |= {id for restore in of_others for id in restore.set_ids}
        rules = Retention(covered.cluster, covered.name, keep, spared, record.transfers, covered.policy.written_until_s)
        surplus = snapshots_to_forget(listing, rules, self.clock.wall_s())
        if only_frequent:
            return frequent_among(listing, surplus)
        volumes = [member.volume for member in covered.members]
        drafts = abandoned_drafts(listing, covered.cluster, volumes, self.transfers.unfinished())
        builds = surplus_builds(listing, covered.cluster, covered.name, named) if keep else []
        return surplus + drafts + builds


def _previous_keep(document: SpecDocument) -> Keep | None:
    """The stack's `keep` in the revision before the present one, if it had any."""
    policies = (stack_of(revision.spec).contents.backup for revision in readable(document.history[1:2]))
    return next((policy.keep for policy in policies if policy), None)
