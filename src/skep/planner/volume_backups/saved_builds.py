"""Decides when a stack's builds are saved in its repository, which snapshot is loaded, and which are forgotten.

A *pass* lists the repository, and saves the builds that it lacks. `controller/builds/backups.py` runs it.
"""

from collections.abc import Collection, Mapping, Sequence
from dataclasses import replace
from hashlib import sha256

from skep.model.builds.builds import is_build
from skep.model.builds.saved_builds import BuildBackupRecord, SavedBuild
from skep.model.restic.restic import Cause, JobFailure, Listing
from skep.model.spec import Kind
from skep.model.stack_backups.stack_transfers import StackPartView, StackTransfer, StackTransferKind
from skep.model.views.overview import Attention, ProblemView, RootFault, Suspect
from skep.planner.volume_backups.problems import LOCKED_S
from skep.planner.volume_backups.saved_releases import commits_of, last_release, surplus_releases
from skep.planner.volume_backups.upkeep import DAY_S, RETRY_MAX_S

FAILED = "BuildBackupFailed"

RETRY_MIN_S = 30.0

NEWEST_LOADABLE = 50
"""Besides the stack's own builds, a record remembers those of this many snapshots. A folder may name one of them."""


def layers_digest(layers: Sequence[str]) -> str:
    """The `layers` of a `SavedBuild`. Snapshots store it, so it must never change."""
    return sha256(" ".join(layers).encode()).hexdigest()[:16]


# --- Listings


def snapshots_of(listing: Listing, stack: str, architecture: str) -> list[SavedBuild]:
    """The stack's saved builds that run on this architecture, newest first. Those of any Swarm count."""
    return [saved for saved in reversed(listing.builds) if (saved.stack, saved.architecture) == (stack, architecture)]


def loadable(listing: Listing, stack: str, architecture: str, named: Collection[str]) -> tuple[str, ...]:
    """The `loadable` of a record: the `named` builds that the repository has, and its newest ones."""
    snapshots = snapshots_of(listing, stack, architecture)
    newest = {image for saved in snapshots[:NEWEST_LOADABLE] for image in saved.images}
    return tuple(sorted(newest.union(image for saved in snapshots for image in saved.images if image in named)))


def builds_of_backups(listing: Listing, set_id: str = "") -> set[str]:
    """The builds that ran when the listed backups were taken, or the one with this ID."""
    backups = (backup for backup in (*listing.sets, *listing.dumps) if set_id in ("", backup.id))
    return {image for backup in backups for image in backup.images.values() if is_build(image)}


def surplus_builds(listing: Listing, cluster: str, stack: str, named: Collection[str]) -> list[str]:
    """The IDs of this Swarm's snapshots whose builds are not `named`, in any Swarm's backup, or last released."""
    last = last_release(listing, cluster, stack)
    if not all(backup.is_readable for backup in listing.sets) or (last and not last.builds):
        return []  # an unreadable seal or release may name any build
    needed = builds_of_backups(listing).union(named, last.images if last else ())
    own = cluster, listing.origin, stack
    snapshots = (saved for saved in listing.builds if (saved.cluster, saved.origin, saved.stack) == own)
    builds = [saved.id for saved in snapshots if needed.isdisjoint(saved.images)]
    return surplus_releases(listing, cluster, stack, needed) + builds


# --- Records


def due_s(record: BuildBackupRecord, named: Collection[str], released: Mapping[str, str], now_s: float) -> float:
    """The time of the next pass: after a new build or release, after a failure, and once a day.

    `released` is as in the record, and empty if there is no release to save.
    """
    if (record.failed_s or record.checked_s) > now_s:
        return now_s  # the clock was set back
    if record.failures:
        return record.failed_s + min(RETRY_MAX_S, max(RETRY_MIN_S, record.failed_s - record.failing_s))
    if released and released != record.released:
        return now_s
    return record.checked_s + DAY_S if set(named) <= set(record.named) else now_s


def with_listing(
    record: BuildBackupRecord, listing: Listing, stack: str, architecture: str, named: Collection[str]
) -> BuildBackupRecord:
    """The record without the snapshots that the repository has lost, and without those that no pass looks for."""
    listed = {saved.id for saved in listing.builds}
    snapshots = {build: id for build, id in record.snapshots.items() if id in listed and build in named}
    last = last_release(listing, record.cluster, stack)
    record = replace(record, released=commits_of(last.builds if last else ()))
    return replace(
        record, snapshots=snapshots, loadable=loadable(listing, stack, architecture, named), is_unreadable=False
    )


def with_snapshot(record: BuildBackupRecord, saved: SavedBuild) -> BuildBackupRecord:
    """The record with a snapshot that was just saved."""
    snapshots = {**record.snapshots, **dict.fromkeys(saved.images, saved.id)}
    return replace(record, snapshots=snapshots, loadable=tuple(sorted({*record.loadable, *saved.images})))


def without(record: BuildBackupRecord, saved: SavedBuild) -> BuildBackupRecord:
    """The record without a snapshot that could not be read."""
    lost = {build for build, id in record.snapshots.items() if id == saved.id}
    snapshots = {build: id for build, id in record.snapshots.items() if build not in lost}
    return replace(record, snapshots=snapshots, loadable=tuple(build for build in record.loadable if build not in lost))


def after_success(record: BuildBackupRecord, named: Collection[str], node_id: str, now_s: float) -> BuildBackupRecord:
    """The record after a good pass."""
    kept = BuildBackupRecord(
        record.cluster, record.repository, record.loadable, record.snapshots, released=record.released
    )
    return replace(kept, named=tuple(sorted(named)), checked_s=now_s, node_id=node_id)


def after_failure(record: BuildBackupRecord, failure: JobFailure, now_s: float) -> BuildBackupRecord:
    """The record after a failed pass."""
    if failure.cause is Cause.NO_REPOSITORY:
        record = replace(record, loadable=(), snapshots={}, released={})
    if failure.cause in (Cause.UNREACHABLE, Cause.READ_FAILED, Cause.WRONG_PASSWORD, Cause.DAMAGED):
        record = replace(record, is_unreadable=True)
    return replace(
        record,
        error=failure.message,
        failures=record.failures + 1,
        failing_s=record.failing_s if record.failures else now_s,
        failed_s=now_s,
        is_locked=failure.cause is Cause.LOCKED and not _is_reported(record),
    )


def as_backup(stack: str, record: BuildBackupRecord) -> StackTransfer | None:
    """The last good pass in the form of a backup. A stack without volumes has no other, and needs upkeep too."""
    if not record.checked_s:
        return None
    id = f"builds-{record.checked_s:.0f}"
    backup = StackTransfer(id, StackTransferKind.BACKUP, stack, record.cluster, record.repository)
    return replace(backup, ended_s=record.checked_s, parts=(StackPartView("", "", node_id=record.node_id),))


# --- Problems


def _is_reported(record: BuildBackupRecord) -> bool:
    """Whether the failures are a problem. One alone may come from a reboot, and a check locks for a long time."""
    return record.failed_s - record.failing_s >= LOCKED_S if record.is_locked else record.failures > 1


def problem_of(stack: str, record: BuildBackupRecord) -> ProblemView | None:
    """The problem of a stack whose builds cannot be saved."""
    if not _is_reported(record):
        return None
    return ProblemView(
        id=f"{Kind.STACK}/{stack}/{FAILED}",
        attention=Attention.NEEDS_YOU,
        kind=Kind.STACK.value,
        subject=stack,
        name=stack,
        reason=FAILED,
        cause=f"the backup of its builds to repository {record.repository} failed",
        cluster=record.cluster,
        error=record.error,
        advice="Fix the cause. skep tries again with each backup, and at least once an hour. Until then, a rebuild "
        "may need the source, or start an earlier release.",
        command=f"skep doctor {record.cluster}",
        since_s=record.failing_s,
        suspects=(Suspect(RootFault.CLOSED_REPOSITORY, record.repository),) if record.is_unreadable else (),
    )
