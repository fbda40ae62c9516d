"""The changes of a cluster's finds and fills that follow from a command, once nothing blocks it."""

from collections.abc import Sequence
from dataclasses import dataclass, replace

from skep.model.stacks.risks import Risk, RiskKind
from skep.model.unsaved import Fill, FillState, Find, FindState, Settlement, UnsavedRecord
from skep.planner.unsaved.fills import is_mounted
from skep.planner.unsaved.reports import MountReport


@dataclass(frozen=True, slots=True)
class Verdict:
    """The risks of a command, and its settlement if it goes ahead."""

    risks: Sequence[Risk] = ()
    settlement: Settlement | None = None

    @classmethod
    def of(cls, risks: Sequence[Risk], report: MountReport, settlement: Settlement) -> "Verdict":
        """The verdict whose settlement gives up the report's containers that the risks name."""
        losing = {name for risk in risks if risk.kind is RiskKind.FILES_LOST for name in risk.names}
        ids = frozenset(find.container for find in report.finds if find.service in losing)
        return cls(risks, replace(settlement, given_up=ids))


def settled(record: UnsavedRecord, settlement: Settlement) -> UnsavedRecord:
    """The record after the command. A fill may have gone on since the command was judged."""
    record = replace(record, finds=tuple(_settled_find(find, settlement) for find in record.finds))
    planned = {fill.volume: fill for fill in settlement.fills}
    for stored in record.fills:
        record = record.with_fill(stored.volume, _settled_fill(stored, planned.pop(stored.volume, None), settlement))
    for fill in planned.values():
        record = record.with_fill(fill.volume, fill if fill.state is FillState.DUE else None)
    return record


def _settled_find(find: Find, settlement: Settlement) -> Find:
    is_removed = find.state is FindState.KEPT and find.service in settlement.removed
    is_given_up = is_removed or find.container in settlement.given_up
    return replace(find, is_given_up=True, is_outdated=False) if is_given_up else find


def _settled_fill(stored: Fill, planned: Fill | None, settlement: Settlement) -> Fill | None:
    """A stored fill without the services that give it up, and with the user's new choice."""
    if planned and planned.state is FillState.DUE and stored.state in (FillState.DUE, FillState.MOUNTED):
        return planned
    own = [spec for spec in settlement.specs if spec.name in stored.services]
    is_unwanted = stored.state is FillState.DUE and planned is None
    leaving = {*settlement.removed, *(spec.name for spec in own if is_unwanted or not is_mounted(stored, spec))}
    mounts = tuple(mount for mount in stored.mounts if mount.service not in leaving)
    if not mounts or (planned and planned.is_cancelled and not stored.has_files):
        return replace(stored, is_cancelled=True, error="") if stored.is_open or stored.is_cancelled else None
    if planned and not stored.has_files:
        awaited = stored.source_ids if planned.source_ids else ()  # a choice lets it go on with those that are left
        stored = replace(stored, chosen=planned.chosen, source_ids=awaited, unread_ids=planned.unread_ids, error="")
    return replace(stored, mounts=mounts)
