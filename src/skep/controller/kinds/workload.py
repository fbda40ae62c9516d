"""The handler for workloads, also those that a stack owns."""

from collections.abc import Collection, Sequence
from dataclasses import replace

from skep.controller.admission.volume_checks import DataRequest
from skep.controller.kinds.handler import SWARM_CONTINUES, Candidate, Update, Write
from skep.controller.kinds.members import MemberCandidate, MemberKind
from skep.controller.workloads.swarm.stack_services import is_taken_over
from skep.model import suggest
from skep.model.errors import Fault, InvalidError, RefusedError
from skep.model.lookups import resolve_fault
from skep.model.risks import Road
from skep.model.spec import Key, Kind, Spec, WorkloadSpec
from skep.model.views import ApplyOptions, ChangeView
from skep.planner.stacks.risks import Acceptance, Judgement, judge_risks
from skep.specs.parse import ParsedSpec
from skep.specs.validation import COUNT_MAX
from skep.store.documents import SpecDocument, spec_of


class _Candidate(MemberCandidate):
    """Implements Candidate for a workload: adds the checks of its volumes, and of its image with `--resolve`."""

    def data(self) -> Sequence[DataRequest]:
        return [DataRequest(self.parsed.spec.key, [_workload(self.parsed.spec)])]

    async def image_faults(self) -> list[Fault]:
        if not self.options.resolve:
            return []
        record = await self.parts.observations.reconciler(Kind.WORKLOAD).look_up(_workload(self.parsed.spec))
        message = resolve_fault(record.unresolved)
        return [Fault(message, "Image", line=self.line_of("Image"))] if message else []

    async def risks(self) -> Judgement:
        spec = _workload(self.parsed.spec)
        acceptance = Acceptance(self.options.road, self.options.accepted_losses)
        return judge_risks(spec.name, await self.parts.checks.risks.of_workload(spec), acceptance)

    async def store(self, write: Write, if_generation: int | None) -> ChangeView:
        return await write(Update(self.parsed.spec, resolve=self.options.resolve))


class WorkloadKind(MemberKind):
    """Handles workloads.

    A stack's workload can be scaled, retried and paused. All other changes go through its stack.
    """

    kind = Kind.WORKLOAD
    pause_notes = (SWARM_CONTINUES,)

    async def admit(self, parsed: ParsedSpec, request: Sequence[Spec], options: ApplyOptions) -> Candidate:
        return _Candidate(self._parts, parsed, options)

    def with_count(self, spec: Spec, count: int) -> WorkloadSpec:
        workload = _workload(spec)
        if workload.mode == "global":
            raise RefusedError(f"workload {workload.name} is global: it has one container on each node, and no count")
        return replace(workload, count=count)

    async def scaled(self, document: SpecDocument, count: int, accepted_losses: Collection[str]) -> Update:
        key = document.key
        checks = self._parts.checks
        if document.owner and is_taken_over(document, await self._observations.record(key)):
            stack = document.owner.stack
            site = checks.catalog.site_of(await checks.catalog.get(Key(Kind.STACK, stack)))
            raise RefusedError(
                f"cannot scale {key}: another tool has deployed it, and scaling would undo that deploy. Run "
                f"`{suggest.take_back(site, stack)}` first, or use `docker service scale`"
            )
        spec = self.with_count(spec_of(document.spec), count)
        if spec.schedule and spec.never_exits:
            raise RefusedError(
                f"cannot scale {key}: it has a schedule, and would also run all the time. To run it once, use "
                f"`skep job run {key.name}`"
            )
        if document.owner is None:
            await checks.validate("scale", spec)
        elif not 0 <= count <= COUNT_MAX:
            raise InvalidError([Fault(f"must be between 0 and {COUNT_MAX}", "Count")])
        elif faults := await checks.volumes.scaling_faults(spec):
            raise RefusedError("\n".join(faults))
        risks = judge_risks(key.name, await checks.risks.of_workload(spec), Acceptance(Road.BY_HAND, accepted_losses))
        notes = (await checks.notes([DataRequest(key, [spec])])).get(key, ())
        return Update(spec, remarks=(*risks.remarks, *notes))

    async def rolled_back(self, document: SpecDocument, to: int | None) -> Update:
        update = await super().rolled_back(document, to)
        faults = await self._parts.checks.volumes.faults([DataRequest(document.key, [_workload(update.spec)])])
        if own := faults.get(document.key):
            raise RefusedError("\n".join(map(str, own)))
        return update


def _workload(spec: Spec) -> WorkloadSpec:
    assert isinstance(spec, WorkloadSpec)
    return spec
