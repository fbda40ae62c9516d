"""Decides which builds a nearly full disk can spare, and which ones backups may need.

A build is *spare* if it stays only because it is recent, because an ended task ran it, or for an earlier revision whose
build a repository has.
"""

from collections.abc import Iterator, Mapping, Sequence

from skep.model.builds.build_record import image_of
from skep.model.builds.build_views import KnownBuild
from skep.model.builds.builds import is_build
from skep.model.builds.saved_builds import BuildBackupRecord
from skep.model.disks.cleaning import HeldImage, Keep, NeededImage
from skep.model.docker.engine import Container
from skep.model.docker.images import repository
from skep.model.stack_backups.stack_transfers import StackTransferKind, StackTransferRecord
from skep.model.unsaved import KEPT_PREFIX
from skep.planner.builds import newest_announced
from skep.planner.render.container_spec import TASK_LABEL

UNANNOUNCED_S = 3600.0
"""A client announces its builds only after the last one has ended, so a new build stays for this long."""

CLOCKS_APART_S = 300.0
"""The builder's clock dates an image, and the leader's a backup."""


def ended_tasks(containers: Sequence[Container], held: Sequence[HeldImage]) -> list[Container]:
    """The containers of ended tasks that hold one of these builds. Swarm keeps a few, and never starts them again."""
    ids = {image.id for image in held if any(map(is_build, image.tags))}
    tasks = (
        container
        for container in containers
        if TASK_LABEL in container.labels and not container.name.startswith(KEPT_PREFIX)
    )
    return [container for container in tasks if container.state == "exited" and container.image_id in ids]


def awaited(builds: Sequence[str], known: Mapping[str, KnownBuild], now_s: float) -> Iterator[NeededImage]:
    """The builds that a deploy may be about to name."""
    announced = newest_announced(known, now_s)
    for build in builds:
        facts = known.get(build, KnownBuild(now_s))
        if build in announced:
            yield NeededImage(build, Keep.RECENT_BUILD, "the newest build of its service")
        elif not facts.announced_s and now_s - facts.needed_s < UNANNOUNCED_S:
            yield NeededImage(build, Keep.RECENT_BUILD, "first seen in the last hour")


def backup_needs(
    held: Sequence[HeldImage], transfers: StackTransferRecord, record: BuildBackupRecord | None
) -> Iterator[NeededImage]:
    """The stack's unsaved builds that a backup may name.

    Only the repository knows the builds of a backup. A good round saves all of them, so only a backup without one
    counts. It may name any build that is older.
    """
    backups = [transfer for transfer in transfers.transfers if transfer.kind is StackTransferKind.BACKUP]
    backups += [transfers.last_good] if transfers.last_good else []
    if record and not record.failures:
        backups = [one for one in backups if one.repository != record.repository or one.created_s > record.checked_s]
    if not backups:
        return
    last_s = max(backup.created_s for backup in backups)
    prefix = f"{repository(image_of(transfers.stack, 'any'))}/"
    saved = record.recoverable if record else frozenset()
    older = (build for image in held if image.created_s <= last_s + CLOCKS_APART_S for build in image.tags)
    for build in older:
        if build.startswith(prefix) and build not in saved:
            yield NeededImage(build, Keep.BACKUP, f"the code of a backup of stack {transfers.stack}")
