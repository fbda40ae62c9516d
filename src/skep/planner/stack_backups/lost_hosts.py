"""Chooses the data for `skep stack restore` after the loss of a host, by the rule of `newest.py`.

Unlike a rebuild, this restore still has the store, and so knows which backups the status has shown. For example, the
status has promised a dump of 09:55, but somebody has deleted that from the repository. Taking the backup of 03:00
instead would lose seven hours without a word. So the restore is refused, and names the older backup for `--at`.

The store also shows which backups a rebuild has passed over. After `skep install --restore --at`, the later ones may
hold the accident that the user has fled from, so they are not chosen unasked.
"""

from collections.abc import Iterator
from dataclasses import dataclass, replace

from skep.model.errors import NotFoundError, RefusedError
from skep.model.formats.durations import time_text
from skep.model.restic.backup_sets import BackupSet
from skep.model.restic.restic import Listing
from skep.model.stack_backups.stack_transfers import (
    SavedDump,
    StackTransfer,
    StackTransferKind,
    StackTransferRecord,
    StackTransferRequest,
)
from skep.planner.stack_backups import newest
from skep.planner.stack_backups.choice import passed_over, sets_of, unusable_text
from skep.planner.volume_backups.clocks import future_refusal, is_future


def repeats_combined_restore(request: StackTransferRequest, record: StackTransferRecord) -> bool:
    """Whether a request names the dump and the services of the last restore, and that has combined several backups."""
    last = next((transfer for transfer in record.transfers if transfer.kind is StackTransferKind.RESTORE), None)
    if last is None or not request.set_id:
        return False
    return last.is_combined and last.set_id.startswith(request.set_id) and last.selected == request.selected


@dataclass(frozen=True, slots=True)
class LostHostChoice:
    """One request's choice among the backups that `repository` has of a stack. `record` is of that stack too."""

    request: StackTransferRequest
    listing: Listing
    record: StackTransferRecord
    cluster: str
    repository: str
    now_s: float

    def data(self) -> BackupSet | None:
        """The data to restore. Raises NotFoundError or RefusedError. None leaves the refusal to `choice.chosen_set`.

        The ID of a whole set gives exactly that set. The ID of a dump gives the data up to that dump.
        """
        request = self.request
        stack = self.record.stack
        accepted = self._without_rejected()
        if request.set_id:
            last = self._named()
        elif request.at_s:
            last = newest.newest_data(self.listing, self.cluster, stack, request.at_s)
        else:
            last = newest.newest_data(accepted, self.cluster, stack)
        if last is None:
            return None
        is_accepted = any(backup.id == last.id for backup in (*accepted.sets, *accepted.dumps))
        listing = accepted if is_accepted else self.listing
        bare = next(backup for backup in newest.usable_backups(listing, last.cluster, stack) if backup.id == last.id)
        chosen = newest.data_up_to(listing, bare)
        if chosen.dumps_only and not request.selected:
            return None
        until_s = chosen.time_s if request.set_id else request.at_s
        if refusal := newest.lost_dump_refusal(listing, chosen, until_s, is_rebuild=False):
            raise RefusedError(refusal)
        if not (request.set_id or request.at_s):
            self._require_newest(chosen)
        return chosen

    def warnings(self, chosen: BackupSet) -> Iterator[str]:
        """The reasons why the chosen data may not be what the user expects."""
        selected = {f"{chosen.stack}_{service}" for service in self.request.selected}
        filled = [part.volume for part in chosen.parts if not selected or part.dumped_by in selected]
        yield from newest.shrinkage_warnings(self.listing, chosen, filled, is_rebuild=False)
        if not self.request.at_s:
            yield from newest.newer_data_warnings(self.listing, chosen, is_rebuild=False)
        if not self.request.set_id:
            yield from passed_over(self.listing, chosen, self.request.at_s)
            return
        for backup in sets_of(self.listing, chosen.cluster, chosen.stack):
            if chosen.oldest_s < backup.time_s <= chosen.time_s and not backup.is_whole:
                yield unusable_text(backup)

    def _known(self) -> list[StackTransfer | SavedDump]:
        """The backups in this repository whose ages the status shows."""
        known: list[StackTransfer | SavedDump] = [*self.record.newer_dumps]
        known += [self.record.last_good] if self.record.last_good else []
        return [backup for backup in known if (backup.cluster, backup.repository) == (self.cluster, self.repository)]

    def _without_rejected(self) -> Listing:
        """The listing without the lost Swarm's backups that its rebuild has left out.

        After `skep install --restore --at`, the later ones may hold an accident. They must not return with the next
        lost host, while this Swarm has saved only dumps.
        """
        listing = self.listing
        known_ids = {backup.set_id for backup in self._known()}
        inherited = [backup for backup in listing.sets if backup.id in known_ids and backup.origin != listing.origin]
        if not inherited:
            return listing

        def is_accepted(backup: BackupSet) -> bool:
            return backup.origin == listing.origin or backup.id in known_ids or backup.time_s < inherited[-1].time_s

        sets = tuple(filter(is_accepted, listing.sets))
        return replace(listing, sets=sets, dumps=tuple(filter(is_accepted, listing.dumps)))

    def _named(self) -> BackupSet | None:
        """The usable backup that the request's ID names, which may be of another cluster. None if there are several."""
        id = self.request.set_id
        stack = self.record.stack
        clusters = {backup.cluster for backup in (*self.listing.sets, *self.listing.dumps)}
        usable = (backup for cluster in clusters for backup in newest.usable_backups(self.listing, cluster, stack))
        if named := [backup for backup in usable if backup.id.startswith(id)]:
            return named[0] if len(named) == 1 else None
        if broken := [backup for backup in sets_of(self.listing, self.cluster, stack) if backup.id.startswith(id)]:
            advice = newest.older_advice(newest.older_choices(self.listing, broken[-1]), is_rebuild=False)
            raise RefusedError(". ".join(filter(None, (unusable_text(broken[-1]), advice))))
        if last := newest.newest_data(self.listing, self.cluster, stack):
            way = f"For its newest data, {newest.choice_text(last.ref, is_rebuild=False)}"
            raise NotFoundError(f"repository {self.repository} has no backup {id} of stack {stack}. {way}")
        return None

    def _require_newest(self, chosen: BackupSet) -> None:
        """Raise RefusedError if the newest data is from the future, or if a newer backup has left the repository."""
        stack = chosen.stack
        if is_future(chosen.time_s, self.now_s):
            choices = [*newest.choices_before(self.listing, chosen), chosen]
            raise future_refusal(f"stack {stack}", choices, self.now_s, f"skep stack backups {stack}")
        if self.request.selected:
            return  # the listing lacks the dumps of the other services
        listed = {backup.id for backup in (*self.listing.sets, *self.listing.dumps)}
        for known in self._known():
            if known.set_id not in listed and chosen.time_s < known.set_s and not is_future(known.set_s, self.now_s):
                raise RefusedError(
                    f"the backup of stack {stack} of {time_text(known.set_s)} is no longer in repository "
                    f"{self.repository}. {newest.older_advice([chosen.ref], is_rebuild=False)}"
                )
