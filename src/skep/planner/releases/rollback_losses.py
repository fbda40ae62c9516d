"""Finds the databases that a rollback would cost. With `unsaved: block`, these refuse it.

A rollback deletes a database outside the volumes like any release. And the revision before a rescue lacks the new
mount, so the service would start on an empty database, and take writes there.
"""

from collections.abc import Iterator, Sequence
from dataclasses import dataclass

from skep.model import suggest
from skep.model.errors import Fault
from skep.model.remarks import Remark
from skep.model.spec import WorkloadSpec
from skep.model.suggest import SiteKind
from skep.planner.volumes.databases import database_volumes
from skep.planner.volumes.live_containers import is_kept, unsaved_of
from skep.planner.volumes.real_mounts import MountReport
from skep.planner.volumes.unsaved_databases import is_rescue_mount


@dataclass(frozen=True, slots=True)
class RollbackLosses:
    """The verdict on a rollback.

    faults: the reasons to refuse it, each with its ways out.
    obstacle: the first of those reasons in short, or "".
    remarks: the warnings for its plan.
    """

    faults: tuple[Fault, ...]
    obstacle: str
    remarks: tuple[Remark, ...]


def rollback_losses(
    report: MountReport, deployed: Sequence[WorkloadSpec], restored: Sequence[WorkloadSpec], site: SiteKind
) -> RollbackLosses:
    """Judge a rollback. `report` is about the services whose containers it ends."""
    guarded = [found for found in report.databases if found.container.unsaved == "block"]
    refusals = {f"{found.service} would lose {found.subject}": found.ways_out for found in guarded}
    refusals |= _dropped_mounts(deployed, restored, site)
    warnings = (found.note for found in report.databases if found not in guarded)
    return RollbackLosses(
        tuple(Fault(f"{loss}. {ways_out}") for loss, ways_out in refusals.items()),
        next(iter(refusals), ""),
        tuple(map(Remark.warning, dict.fromkeys((*warnings, *report.warnings)))),
    )


def _dropped_mounts(
    deployed: Sequence[WorkloadSpec], restored: Sequence[WorkloadSpec], site: SiteKind
) -> Iterator[tuple[str, str]]:
    """The loss and the ways out for each database's volume that a guarded service would no longer mount."""
    mounted = {spec.name: {mount.source for mount in spec.mounts} for spec in restored}
    for spec in deployed:
        if not (spec.stack and unsaved_of(spec) == "block" and spec.name in mounted):
            continue
        dropped = (mount for mount in spec.mounts if is_kept(mount) and mount.source not in mounted[spec.name])
        for mount in dropped:
            if is_rescue_mount(spec.name, mount) or mount.source in database_volumes(spec):
                yield (
                    f"{spec.name} would run without its database in volume {mount.source}",
                    "To return to the older version with the data, restore that version in the files, keep the mount "
                    f"at {mount.target}, and {suggest.to_release(site, spec.stack.stack)}. To go on without the data, "
                    "first deploy the service with `x-skep: {unsaved: ignore}`",
                )
