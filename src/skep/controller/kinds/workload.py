"""The handler for workloads, also those that a stack owns."""

from collections.abc import Collection, Sequence
from dataclasses import replace

from skep.controller.admission.volume_checks import DataRequest
from skep.controller.kinds.handler import SWARM_CONTINUES, Candidate, Update, Write
from skep.controller.kinds.members import KindParts, MemberCandidate, MemberKind
from skep.controller.workloads.swarm.stack_services import is_taken_over
from skep.model import suggest
from skep.model.docker.lookups import resolve_fault
from skep.model.errors import Fault, InvalidError, RefusedError
from skep.model.spec import Key, Kind, Spec, WorkloadSpec
from skep.model.stacks.risks import Road
from skep.model.views.views import ApplyOptions, ChangeView
from skep.planner.stacks.risks import Acceptance, Judgement, judge_risks
from skep.specs.canonical import to_json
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
        options = self.options
        risks = self.parts.checks.risks
        ends = bool(options.fills) or await _ends_containers(self.parts, spec, resolve=options.resolve)
        verdict = await risks.of_containers(spec, options, ends_containers=ends)
        acceptance = Acceptance(options.road, options.accepted_losses)
        return judge_risks(spec.name, [*await risks.of_workload(spec), *verdict.risks], acceptance, verdict.settlement)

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
        is_fewer = count < _workload(spec_of(document.spec)).count
        verdict = await checks.risks.unsaved.of_ending(
            self._observations.made_in(key), [key.name] * is_fewer, "scaling down"
        )
        risks = [*await checks.risks.of_workload(spec), *verdict.risks]
        remarks = judge_risks(key.name, risks, Acceptance(Road.BY_HAND, accepted_losses)).remarks
        notes = (await checks.notes([DataRequest(key, [spec])])).get(key, ())
        return Update(spec, remarks=(*remarks, *notes), settlement=verdict.settlement)

    async def rolled_back(self, document: SpecDocument, to: int | None, accepted_losses: Collection[str]) -> Update:
        update = await super().rolled_back(document, to, accepted_losses)
        spec = _workload(update.spec)
        checks = self._parts.checks
        if faults := (await checks.volumes.faults([DataRequest(document.key, [spec])])).get(document.key):
            raise RefusedError("\n".join(map(str, faults)))
        ends = await _ends_containers(self._parts, spec)
        verdict = await checks.risks.of_containers(spec, None, ends_containers=ends, is_rollback=True)
        remarks = judge_risks(spec.name, verdict.risks, Acceptance(Road.BY_HAND, accepted_losses)).remarks
        return replace(update, remarks=(*update.remarks, *remarks), settlement=verdict.settlement)


async def _ends_containers(parts: KindParts, spec: WorkloadSpec, *, resolve: bool = False) -> bool:
    """Whether this spec may end a container of its workload. If the effects are unknown, any change may."""
    before = await parts.catalog.get(spec.key)
    if before is None or (before.spec == to_json(spec) and not resolve):
        return False
    effects = await parts.predictor.of(replace(before, paused=None), spec, resolve=resolve)
    return not effects or any(effect.effect not in ("keep", "create") for effect in effects)


def _workload(spec: Spec) -> WorkloadSpec:
    assert isinstance(spec, WorkloadSpec)
    return spec
