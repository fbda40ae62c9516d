"""Limits a restore to the volumes of the *selected* services, for `skep stack restore STACK SERVICE`.

For example, after a bad migration, `skep stack restore shop db` brings back the database, and keeps today's uploads.
Only the volumes that a service writes count as its own: one that it only reads has another service's data.

Such a restore needs no complete set. So it can use the backup before that release, even if that has only the dumps, and
also a set that has lost the snapshot of the uploads.
"""

from collections.abc import Iterator, Sequence
from dataclasses import replace

from skep.model.errors import NotFoundError, RefusedError, did_you_mean
from skep.model.restic.backup_sets import BackupSet, Part
from skep.model.restic.restic import Listing
from skep.model.stack_backups.stack_transfers import StackTransferRequest
from skep.planner.explain.object_problems import listing
from skep.planner.volume_backups.members import CoveredStack
from skep.planner.volume_backups.records import mounted
from skep.planner.volume_backups.reports import ID_SHOWN


def short_names(stack: CoveredStack, names: Sequence[str]) -> tuple[str, ...]:
    """The services that a user means, by short or full names. Raises NotFoundError or RefusedError."""
    services = [short_name(stack, name) for name in names]
    for service in (service for service in services if not _volumes_of(stack, [service])):
        raise RefusedError(f"service {service} writes no volume that the backups of stack {stack.name} hold")
    return tuple(dict.fromkeys(services))


def short_name(stack: CoveredStack, name: str) -> str:
    """The service with this short or full name. Raises NotFoundError."""
    service = name if name in stack.services else name.removeprefix(f"{stack.name}_")
    if service not in stack.services:
        advice = did_you_mean(service, stack.services) or f": see `skep stack services {stack.name}`"
        raise NotFoundError(f"stack {stack.name} has no service {service}{advice}")
    return service


def _volumes_of(stack: CoveredStack, services: Sequence[str]) -> set[str]:
    """The members that these services write. A volume that they only read has the data of another service."""
    written = {volume for service in services for volume in mounted(stack.services[service], written=True)}
    return written.intersection(member.volume for member in stack.members)


def candidates(found: Listing, request: StackTransferRequest, stack: CoveredStack) -> Listing:
    """The listing whose sets are all backups from which the selected services may be restored."""
    volumes = _volumes_of(stack, request.selected)

    def has_dump_of(backup: BackupSet, service: str) -> bool:
        return any(_is_of(part, backup, stack, [service]) for part in backup.parts)

    def is_offered(dumps: BackupSet) -> bool:
        return bool(request.set_id) or all(has_dump_of(dumps, service) for service in request.selected)

    def as_candidate(backup: BackupSet) -> BackupSet:
        # The volumes of another stack have other names, so each of its losses counts.
        missing = tuple(volume for volume in backup.missing if volume in volumes or request.source_stack)
        return replace(backup, missing=missing, selected=request.selected)

    backups = sorted((*found.sets, *filter(is_offered, found.dumps)), key=lambda backup: backup.time_s)
    return replace(found, sets=tuple(map(as_candidate, backups)))


def with_own_dumps(offered: Listing, stack: CoveredStack, services: Sequence[str]) -> Listing:
    """Prepare the `candidates` for `newest.py`, which combines sets and dumps itself. Other services' dumps go."""
    dumps = []
    for backup in offered.dumps:
        if parts := tuple(part for part in backup.parts if _is_of(part, backup, stack, services)):
            dumps.append(replace(backup, parts=parts, selected=tuple(services)))
    return replace(offered, sets=tuple(backup for backup in offered.sets if not backup.dumps_only), dumps=tuple(dumps))


def _is_of(dump: Part, backup: BackupSet, stack: CoveredStack, services: Sequence[str]) -> bool:
    """Whether a dump is of these services. Its volume tells that after a rename, and its service in another stack."""
    return dump.dumped_by.removeprefix(f"{backup.stack}_") in services or dump.volume in _volumes_of(stack, services)


def narrowed(stack: CoveredStack, backup: BackupSet, services: Sequence[str]) -> tuple[CoveredStack, BackupSet]:
    """The stack and the backup with only the services' volumes. Raises RefusedError if it has none for a service."""
    saved = {part.volume for part in backup.parts}
    if lacking := [service for service in services if saved.isdisjoint(_volumes_of(stack, [service]))]:
        raise RefusedError(
            f"backup {backup.id[:ID_SHOWN]} has no volume of {listing(lacking)}. Choose another in "
            f"`skep stack backups {backup.stack}`, and add --at"
        )
    volumes = _volumes_of(stack, services)
    members = tuple(member for member in stack.members if member.volume in volumes)
    parts = tuple(part for part in backup.parts if part.volume in volumes)
    return replace(stack, members=members), replace(backup, parts=parts)


def untouched_notes(stack: CoveredStack, services: Sequence[str]) -> Iterator[str]:
    """Name the volumes of the other services."""
    restored = _volumes_of(stack, services)
    for volume in (member.volume for member in stack.members if member.volume not in restored):
        yield f"volume {volume} keeps its current data, which may be newer than the restored data"
