"""Says what remains of a stack that is deleted or freed: its folder, volumes, backups and sandboxes."""

from collections.abc import Iterator, Sequence

from skep.model import suggest
from skep.model.folder import STACKS
from skep.model.sandboxes import SandboxKind
from skep.model.spec import StackSpec, WorkloadSpec
from skep.model.stack_backups.stack_transfers import StackTransferRecord
from skep.model.suggest import SiteKind
from skep.model.volume_backups.transfers import TransferState
from skep.planner.volume_backups.records import mounted


def folder_notes(site: SiteKind, stack: str) -> Iterator[str]:
    """Name the folder from which an installation would deploy the stack again. The server cannot see if it exists."""
    folder = f"{STACKS}/{stack}"
    if site is SiteKind.GIT:
        yield (
            f"if the branch still has the folder {folder}, delete it and push. Otherwise a change in it, or "
            f"`{suggest.deploy(site)}`, deploys the stack again"
        )
    elif site.is_installed:
        yield f"if you still have the folder {folder}, delete it. Otherwise `{suggest.deploy(site)}` revives the stack"


def sandbox_notes(stack: str, sandboxes: Sequence[StackSpec]) -> Iterator[str]:
    """Name those of the `sandboxes` that are copies of the stack, or run its file as previews."""
    for spec in sandboxes:
        mark = spec.contents.sandbox
        if not mark or spec.name == stack or stack not in (mark.of, mark.folder):
            continue
        removal = f"`skep stack rm {spec.name}` deletes it with its volumes"
        if spec.sandbox_kind is SandboxKind.STAGING:
            removal = f"`skep stack rm {spec.name}` removes it, and names its volumes"
        yield f"the sandbox {spec.name} runs on, and may have data of {mark.of}. {removal}"


def volume_notes(own: Sequence[WorkloadSpec], others: Sequence[WorkloadSpec]) -> Iterator[str]:
    """Name the volumes of the stack's workloads. No command is offered for one that the `others` use."""
    if unused := sorted(_volumes_of(own) - _volumes_of(others)):
        name = "VOLUME" if unused[1:] else unused[0]
        yield (
            f"volumes that stay: {', '.join(unused)}. `skep volume ls` shows their nodes, and "
            f"`skep volume rm {name}` deletes the data"
        )
    yield from shared_volume_notes(own, others)


def shared_volume_notes(own: Sequence[WorkloadSpec], others: Sequence[WorkloadSpec]) -> Iterator[str]:
    """Name the volumes that the `others` use too. Even a sandbox leaves these."""
    if shared := _volumes_of(own) & _volumes_of(others):
        yield f"volumes that stay, and that other services use: {', '.join(sorted(shared))}"


def _volumes_of(specs: Sequence[WorkloadSpec]) -> set[str]:
    return {volume for spec in specs for volume in mounted(spec) if volume}  # an anonymous one has no name


def backup_notes(record: StackTransferRecord, own: Sequence[WorkloadSpec]) -> Iterator[str]:
    """Name the repositories that have the stack's backups, and the volumes that have backups of their own."""
    saved = (transfer for transfer in record.transfers if transfer.state is TransferState.SUCCEEDED)
    repositories = {transfer.repository for transfer in saved if not transfer.source_stack}
    repositories.update(found.repository for found in (record.last_good, *record.newer_dumps) if found)
    deletion = "To delete them, see docs/reference/backup-format.md#snapshots"
    if repositories:
        yield (
            f"its backups stay in {', '.join(sorted(repositories))}, and never expire. "
            f"`skep stack backups {record.stack}` lists them. {deletion}"
        )
    for volume in sorted({mount.source for spec in own for mount in spec.mounts if mount.backup}):
        yield f"the backups of volume {volume} stay too. `skep volume history {volume}` lists them"
