"""Plans and starts rescues, holds their services until their data is there, and judges their removal."""

from collections.abc import Collection
from dataclasses import dataclass, replace

from skep.controller.commands.commands import Commands
from skep.controller.stack_backups.plans import StackTransferPlanner
from skep.controller.stack_backups.transfers import StackTransfers
from skep.controller.stacks.sandbox_checks import taken_volume_text, taken_volumes
from skep.controller.state.sandboxes import sandbox_of
from skep.controller.state.specs import SpecCatalog
from skep.controller.state.stack_history import stack_of
from skep.controller.state.stack_jobs import is_job
from skep.controller.state.stack_workloads import OwnedWorkloads
from skep.controller.workloads.swarm.stack_services import ClientLogins
from skep.model import suggest
from skep.model.errors import Fault, InvalidError, RefusedError, SkepError, UnavailableError
from skep.model.remarks import Remark, as_notes
from skep.model.restic.backup_sets import BackupSet
from skep.model.restic.restic import JobFailure
from skep.model.sandboxes import SandboxKind
from skep.model.spec import Key, Kind, StackSpec
from skep.model.stack import NAMESPACE_LABEL
from skep.model.stack_backups.stack_transfers import StackTransfer, StackTransferPlanView, StackTransferRequest
from skep.model.stacks.risks import Risk
from skep.model.views.views import ApplyOptions, Caller
from skep.model.volume_backups.transfers import TransferState
from skep.planner.render.service_spec import image_of
from skep.planner.render.stack_service import origin_of
from skep.planner.sandboxes.guards import lost_rescue_risk, named_volumes, taken_text
from skep.planner.sandboxes.rescues import Rescue, chosen_services
from skep.planner.sandboxes.sharing import sharing_refusals
from skep.planner.stack_backups.observation import StackObservation
from skep.planner.stacks.deploy import OPEN, Gated
from skep.planner.volume_backups.members import CoveredStack
from skep.planner.volume_backups.plans import repository_for
from skep.planner.volumes.mounting_services import MountingService, mounting_services
from skep.ports import Clock
from skep.specs.parse import SourceFile
from skep.specs.short_forms import name_fault
from skep.specs.stack import request_text
from skep.store.documents import SpecDocument

BEGIN_S = 300.0
"""The time in which the request that has stored a rescue starts its restore. Its plan may run several jobs."""


@dataclass(frozen=True, slots=True)
class _Prepared:
    """A rescue that may be created: its stack, its share of the backup, and its plan."""

    stack: StackSpec
    backup: BackupSet
    plan: StackTransferPlanView


@dataclass(frozen=True, slots=True)
class Rescues:
    """Takes the requests for rescues. Each is the request for a restore of the original, with a new `name`."""

    catalog: SpecCatalog
    commands: Commands
    planner: StackTransferPlanner
    transfers: StackTransfers
    logins: ClientLogins
    clock: Clock

    async def plan(self, name: str, request: StackTransferRequest) -> StackTransferPlanView:
        """Describe what `start` would do. Only the start chooses the nodes, and checks their room."""
        return (await self._prepare(name, request, is_dry_run=True)).plan

    async def start(self, name: str, request: StackTransferRequest, by: Caller) -> StackTransfer:
        """Store the rescue, and return its restore. If that is refused, the rescue is removed again."""
        prepared = await self._prepare(name, request, is_dry_run=False)
        stack = prepared.stack
        images = (image_of(service.body) for service in stack.contents.services)
        logins = {image: login for image in images if (login := self.logins.for_image(image))}
        file = SourceFile("", request_text(stack))
        await self.commands.apply([file], replace(by, if_generation=0), ApplyOptions(logins={name: logins}))
        restore = replace(
            request,
            stack=name,
            source_stack=request.stack,
            repository=prepared.plan.repository,
            set_id=prepared.backup.id,
            at_s=0.0,
            selected=(),
            force=False,  # so a volume that has data after all is refused
            no_save=True,
            id=_restore_id(await self.catalog.require(stack.key)),
        )
        try:
            return await self.transfers.start(restore, prepared.backup)
        except SkepError:
            await self.commands.delete(stack.key, replace(by, accepted_losses=(name,)))
            raise

    async def _prepare(self, name: str, request: StackTransferRequest, *, is_dry_run: bool) -> _Prepared:
        self.planner.cluster_volumes.observations.require_started()
        if fault := name_fault(name):
            raise InvalidError([Fault(f"the name of a rescue {fault}")])
        observed = await self.planner.observe(await self.planner.stack(request.stack))
        original = observed.stack
        document = await self.catalog.require(Key(Kind.STACK, original.name))
        declared = stack_of(document.spec).contents
        services = chosen_services(original, declared, request.selected, _jobs_of(original, document))
        rescue = Rescue(name, original, services, declared, observed.images)
        await self._require_new(rescue, observed)
        repository = repository_for(request, original.policy, self.planner.jobs.repositories)
        request = replace(request, selected=rescue.writers(), repository=repository)
        chosen, warnings, notes = await self.planner.chosen_set(
            request, observed, self.clock.wall_s(), is_dry_run=is_dry_run
        )
        backup = rescue.share_of(chosen)
        plan = rescue.plan(backup, repository, [*map(Remark.warning, warnings), *as_notes(notes)])
        return _Prepared(rescue.spec(repository), backup, plan)

    async def _require_new(self, rescue: Rescue, observed: StackObservation) -> None:
        """Raise unless the rescue's name and its volumes are unused. Its removal will delete those volumes."""
        name = rescue.name
        cluster = rescue.original.cluster
        if stored := await self.catalog.get(Key(Kind.STACK, name)):
            raise RefusedError(stored.fault or taken_text(stack_of(stored.spec), is_removed=stored.removed))
        if any(service.labels.get(NAMESPACE_LABEL) == name for service in observed.data.services):
            raise RefusedError(f"a stack {name} runs without skep. Choose another name")
        volumes = [*rescue.volumes.values()]
        pins = self.planner.cluster_volumes.pins
        users = mounting_services(await pins.declared(cluster), observed.data.services)
        if shared := [*sharing_refusals(MountingService(name, name, True, frozenset(volumes)), users)]:
            raise RefusedError("\n".join(shared))
        if volumes and (taken := await taken_volumes(pins, cluster, observed.data.nodes, volumes)):
            raise RefusedError(taken_volume_text(taken[0], name))

    async def gate(self, document: SpecDocument, cluster: str) -> Gated:
        """Hold the first deploy of a rescue until its restore has succeeded. The stack's reconciler asks here."""
        name = document.key.name
        if stack_of(document.spec).sandbox_kind is not SandboxKind.RESCUE or await OwnedWorkloads(self.catalog).of(
            name
        ):
            return OPEN
        restore = self.transfers.records.of(name).named(_restore_id(document))
        if restore is None and self.clock.wall_s() - document.history[0].when_s < BEGIN_S:
            return Gated(hold="waits for its restore to begin")
        if restore and restore.is_active:
            return Gated(hold=f"restoring its data: {restore.message or restore.step}")
        if restore and restore.state is TransferState.SUCCEEDED:
            return OPEN
        cause = f"its restore has not succeeded: {restore.error}" if restore else "its restore has not begun"
        return Gated(failure=f"{cause}. To try again, first run `{suggest.remove_rescue(name)}`")

    async def removal_risks(self, document: SpecDocument, accepted: Collection[str]) -> list[Risk]:
        """The risk of removing a rescue that may have the last copy of its data. An accepted loss needs no look.

        Raises UnavailableError if the repository does not tell.
        """
        stack = stack_of(document.spec) if sandbox_of(document) else None
        if not (stack and stack.sandbox_kind is SandboxKind.RESCUE and named_volumes(stack)) or stack.name in accepted:
            return []
        restore = self.transfers.records.of(stack.name).named(_restore_id(document))
        if restore and restore.state is not TransferState.SUCCEEDED:
            return []  # its services have never run, so it has at most a part of a backup
        return [] if restore and await self._has_backup(restore) else [lost_rescue_risk(stack)]

    async def _has_backup(self, restore: StackTransfer) -> bool:
        """Whether the backup that a rescue has got is still whole."""
        if restore.repository not in self.planner.jobs.repositories:
            return False
        observed = await self.planner.observe(await self.planner.stack(restore.stack, declared=True))
        found = await self.planner.listing(observed, restore.repository, restore.source_stack)
        backups = () if isinstance(found, JobFailure) else (*found.sets, *found.dumps)
        if any(backup.id == restore.set_id and backup.is_whole for backup in backups):
            return True
        if isinstance(found, JobFailure) or found.unread:
            cause = found.message if isinstance(found, JobFailure) else found.unread_text
            raise UnavailableError(f"cannot look for the backup of {restore.stack}: {cause}. Try again")
        return False


def _jobs_of(stack: CoveredStack, document: SpecDocument) -> list[str]:
    """The services that run once, or on a schedule."""
    services = stack.services.items()
    return [name for name, spec in services if spec.schedule or is_job(name, origin_of(spec), document.history)]


def _restore_id(rescue: SpecDocument) -> str:
    """The ID of a rescue's restore. An earlier stack of that name has had another UID."""
    return f"rescue-{rescue.uid[:8]}"
