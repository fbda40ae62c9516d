"""Looks at a stack, its sets and its nodes' disks, to plan a stack transfer. `planner/sets/plans.py` decides."""

import asyncio
from dataclasses import dataclass, replace

from skep.controller.backups.places import Places
from skep.controller.backups.policies import Policies
from skep.controller.backups.restic_jobs import ResticJobs
from skep.controller.backups.stack_volumes import StackVolumes
from skep.controller.repository.revisions import must_not_run
from skep.controller.repository.sets import StackTransferRecords
from skep.controller.repository.stack_history import current_deploy
from skep.model.app_jobs import scratch_name
from skep.model.backup_sets import BackupSet
from skep.model.errors import NotFoundError, RefusedError, UnavailableError, did_you_mean
from skep.model.restic import Cause, JobFailure, Listing, ListSets, Space
from skep.model.sets import StackTransferPlanView, StackTransferRequest, StoredStackTransfer
from skep.model.spec import Key, Kind
from skep.planner.backups.members import CoveredStack
from skep.planner.backups.plans import closed_why
from skep.planner.installation.rebuild import recorded_images
from skep.planner.sets import choice, plans
from skep.planner.sets.observation import StackObservation
from skep.planner.sets.steps import BACKUP, DRILL
from skep.planner.volumes.sites import site_of
from skep.store.documents import SpecDocument

Planned = tuple[StoredStackTransfer, StackTransferPlanView]


@dataclass(frozen=True, slots=True)
class StackPlans:
    """A backup takes the stack as it runs. The others take it as `declared`: its services may wait for data."""

    records: StackTransferRecords
    places: Places
    policies: Policies
    volumes: StackVolumes
    jobs: ResticJobs

    # --- Stacks

    async def document(self, name: str) -> SpecDocument | None:
        """None if the stack is removed."""
        document = await self.places.catalog.get(Key(Kind.STACK, name))
        return document if document and not document.removed else None

    async def stack(self, name: str, *, declared: bool = False) -> CoveredStack:
        """This calls no engine."""
        if (document := await self.document(name)) is None:
            names = (other.key.name for other in await self.places.catalog.list(Kind.STACK) if not other.removed)
            raise NotFoundError(f"there is no stack {name}{did_you_mean(name, names) or '. Deploy it first'}")
        if stack := (await self.policies.stacks(declared=declared, only=name)).get(name):
            return stack
        raise RefusedError(document.fault or f"stack {name} has no cluster yet")

    async def observe(self, stack: CoveredStack) -> StackObservation:
        if self.places.is_plain(stack.cluster):
            raise RefusedError(
                f"stack {stack.name} runs on a plain Engine, and sets need a Swarm. Use `skep volume backup` there"
            )
        found = {name: await self.places.catalog.get(spec.key) for name, spec in stack.services.items()}
        workloads = {name: workload for name, workload in found.items() if workload}
        revision = max((workload.owner.generation for workload in workloads.values() if workload.owner), default=0)
        stopped = {
            name for name, workload in workloads.items() if must_not_run(workload) or not stack.services[name].count
        }
        document = await self.document(stack.name)
        data = await self.places.read(stack.cluster, [member.volume for member in stack.members])
        return StackObservation(stack, data, revision, bool(document and _is_deploying(document, revision)), stopped)

    async def listing(self, observed: StackObservation, repository: str) -> Listing | JobFailure:
        """The job runs beside the volumes if it can, because a folder repository may be only there."""
        homes = (site_of(observed.data, member.volume).node for member in observed.stack.members)
        node = next((home.id for home in homes if home and not closed_why(home)), "")
        return await self.jobs.listing(observed.stack.cluster, node, repository, ListSets(observed.stack.name))

    # --- Plans

    async def prepare(
        self, stored: StoredStackTransfer, observed: StackObservation, known: BackupSet | None = None
    ) -> Planned:
        """Give a transfer its parts and steps. Raises RefusedError with a line for each refusal."""
        request = stored.request
        assert request is not None
        if request.kind is BACKUP:
            return await self._backup(stored, observed)
        backup, warnings = (known, []) if known else await self._choose(request, stored.transfer.repository, observed)
        if request.kind is DRILL:
            return await self._drill(request, stored, observed, backup)
        return await self._restore(request, stored, observed, backup, warnings)

    async def _backup(self, stored: StoredStackTransfer, observed: StackObservation) -> Planned:
        stack = observed.stack
        if refusal := self.jobs.pause.refusal():
            raise RefusedError(refusal)
        inner = await self.volumes.plan(plans.cargo_request(stored, stack, plans.backup_cargo(observed)))
        dumps = [item for item in inner.items if item.is_dump]
        spaces = await asyncio.gather(*(self.jobs.measure(stack.cluster, item.home_id, item.volume) for item in dumps))
        measured = list(zip(dumps, spaces, strict=True))
        sizes = tuple((item.volume, space.size_bytes) for item, space in measured if isinstance(space, Space))
        stored = replace(plans.with_cargo(stored, stack, inner.items), volume_bytes=sizes, basis=observed.basis)
        free = {item.home_id: plans.free_bytes(space) for item, space in measured}
        shortages, notes = plans.check_space(
            stored, plans.dump_bytes(stored, self.records.document(stack.name).last_good), free
        )
        losses = [f"the dump may fill its database's disk: {shortage}" for shortage in shortages]
        return stored, plans.plan_view(stored, inner.view, [*plans.backup_notes(observed), *notes], losses)

    async def _choose(
        self, request: StackTransferRequest, repository: str, observed: StackObservation
    ) -> tuple[BackupSet, list[str]]:
        """The set to read, and warnings about those that it passes over."""
        stack = observed.stack
        last = self.records.document(request.stack).last_good
        if isinstance(found := await self.listing(observed, repository), JobFailure):
            kinds = {
                Cause.UNREACHABLE: UnavailableError,
                Cause.OTHER: UnavailableError,
                Cause.NO_REPOSITORY: NotFoundError,
            }
            raise kinds.get(found.cause, RefusedError)(f"cannot read repository {repository}: {found.message}")
        backup = choice.chosen_set(found, stack.cluster, stack.name, repository, at_s=request.at_s, id=request.set_id)
        if request.kind is DRILL and not (request.set_id or request.at_s):
            plans.require_newest(found, backup, last if last and last.repository == repository else None)
        if request.kind is DRILL or request.set_id:
            return backup, []
        warnings = choice.passed_over(found, backup, request.at_s)
        if last and last.repository != repository and last.set_s > backup.time_s and not request.at_s:
            warnings.append(f"repository {last.repository} has a newer set. To take it, add --from {last.repository}")
        return backup, warnings

    async def _restore(
        self,
        request: StackTransferRequest,
        stored: StoredStackTransfer,
        observed: StackObservation,
        backup: BackupSet,
        warnings: list[str],
    ) -> Planned:
        stack = observed.stack
        if not request.fill:
            warnings = [*warnings, *plans.unmatched(stack, backup), *plans.image_notes(observed, backup)]
        if not (request.fill or observed.revision) and self.jobs.pause.is_on:  # the rebuild will start these images
            recorded = recorded_images([backup], [*stack.services.values()]).items()
            images = tuple((name.removeprefix(f"{stack.name}_"), image) for name, image in recorded)
            stored = replace(stored, request=replace(request, images=images))
        stored = plans.with_set(stored, backup, warnings)
        volumes = plans.cargo_request(stored, stack, plans.read_cargo(request, stack, backup))
        inner = await self.volumes.plan(volumes)
        if request.fill:
            plans.require_missing(inner.items)
        stored = plans.with_cargo(stored, stack, inner.items, backup)
        refusals, notes = plans.check_space(stored, plans.scratch_bytes(stored), inner.free_bytes)
        refusals = [f"{shortage}. Free some space there, or see `skep volume move`" for shortage in refusals]
        if not volumes.no_save and any(item.must_save for item in inner.items):
            refusals += filter(None, [self.jobs.pause.refusal("To replace the data with no way back, add --no-save")])
        if refusals:
            raise RefusedError("\n".join(refusals))
        return stored, plans.plan_view(stored, inner.view, [*warnings, *plans.restore_notes(stored, stack), *notes])

    async def _drill(
        self, request: StackTransferRequest, stored: StoredStackTransfer, observed: StackObservation, backup: BackupSet
    ) -> Planned:
        stack = observed.stack
        free: dict[str, int | JobFailure] = {}
        refusals: list[str] = []
        node_id = await self.places.find_node(request.node, stack.cluster) if request.node else ""
        for cargo in plans.drill_places(observed, plans.read_cargo(request, stack, backup), node_id):
            nodes = sorted({item.target_id for item in cargo}.difference(free))
            absent = scratch_name(stored.owner, "disk")
            spaces = await asyncio.gather(*(self.jobs.measure(stack.cluster, node, absent) for node in nodes))
            free |= zip(nodes, map(plans.free_bytes, spaces), strict=True)
            placed = plans.with_cargo(plans.with_set(stored, backup, ()), stack, cargo, backup)
            shortages, notes = plans.check_space(placed, plans.scratch_bytes(placed), free)
            if not shortages and not any(isinstance(free[item.target_id], JobFailure) for item in cargo):
                changes = plans.image_notes(observed, backup)
                return placed, plans.plan_view(placed, None, [*plans.drill_notes(placed, stack), *changes, *notes])
            refusals += shortages or notes
        raise RefusedError("\n".join(dict.fromkeys(refusals)))


def _is_deploying(stack: SpecDocument, revision: int) -> bool:
    deploy = current_deploy(stack)
    return revision == stack.generation and not (deploy.succeeded or deploy.failed or stack.paused or stack.stopped)
