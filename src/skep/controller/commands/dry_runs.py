"""Previews scale, rollback, retry, pause, resume and delete, and lists the commands that apply to an object.

`Commands` prepares the change, as it does for the real command. A dry run describes that change instead of storing it.
"""

import asyncio
from collections.abc import Awaitable, Callable, Sequence
from dataclasses import dataclass, replace
from typing import TYPE_CHECKING

from skep.controller.admission.orphans import ReadRecord
from skep.controller.admission.preview import EffectPredictor, Preview, change_of, document_after
from skep.controller.admission.volume_checks import with_notes
from skep.controller.commands.commands import Commands, is_paused_by_user, with_count
from skep.controller.repository.revisions import as_begun, complete_generations, fields, revision_to
from skep.controller.repository.specs import SpecCatalog
from skep.controller.repository.stack_history import retried, rollback_target
from skep.model.errors import RefusedError, SkepError
from skep.model.spec import Key, Kind, Spec
from skep.model.views import ApplyOptions, DryRun, KeyView, PlanView, ServicePlanView, StackPlanView, StackTotalsView
from skep.planner.explain.messages import TRIED_AGAIN, explain_field
from skep.store.documents import SpecDocument, spec_of

if TYPE_CHECKING:
    from skep.controller.stacks.requests import StackRequests

OBSERVE_S = 3.0
"""The time for comparing a change with the cluster. The commands work without the cluster, so their dry runs must."""

PAUSED = "rollouts wait until you resume them. Healing and scaling continue"
SWARM_CONTINUES = "a Swarm finishes any service update that it has already started"
STILL_PAUSED = "rollouts are paused: a new template waits until you resume them"
STACK_REMOVED = "removes the stack's networks, configs and secrets, and keeps its volumes"


@dataclass(frozen=True, slots=True)
class DryRuns:
    """Stores nothing and records no event. Raises the errors that the real command would raise."""

    catalog: SpecCatalog
    commands: Commands
    preview: Preview
    predictor: EffectPredictor
    record: ReadRecord
    view: Callable[[Key], Awaitable[KeyView]]
    awaits_apply: Callable[[Key], bool]
    stacks: Callable[[], "StackRequests"]

    async def available(self, key: Key) -> tuple[str, ...]:
        """Return the commands that apply to the object now. Calls no engine."""
        document = await self.catalog.require(key)
        stands_alone = document.owner is None
        if document.removed or document.fault:
            return ("apply", "delete") if stands_alone and not document.removed else ()
        complete = complete_generations(await self.record(key))

        def last_release() -> object:
            return rollback_target(document, None) if key.kind is Kind.STACK else revision_to(document, None, complete)

        applies = {
            "apply": stands_alone,
            "scale": _is_accepted(lambda: with_count(spec_of(document.spec), 0)),
            "rollback": stands_alone and _is_accepted(last_release),
            "retry": True,
            "pause": document.paused is None,
            "resume": document.paused is not None,
            "delete": stands_alone,
        }
        return tuple(command for command, does_apply in applies.items() if does_apply)

    async def plan(self, key: Key, request: DryRun) -> tuple[PlanView, ...]:
        """Return a plan for each affected object. Only a cascading delete has more than one."""
        if request.command == "delete":
            await self.catalog.require(key)
            await self.commands.require_generation(key, request.if_generation)
            doomed = await self.commands.to_delete({key}, request.cascade)
            return tuple([await self._deletion(one, leave) for one, leave in doomed.items()])
        document = await self.commands.updatable(key, request.if_generation)
        return (replace(await self._change(document, request), generation=document.generation),)

    async def _change(self, document: SpecDocument, request: DryRun) -> PlanView:
        match request.command:
            case "scale":
                spec = await self.commands.scaled(document, request.count)
                plan = with_notes(await self._update(document, spec), await self.commands.data_notes([spec], {}))
                owner = document.owner
                return _noted(plan, f"the next deploy of stack {owner.stack} can reset the count") if owner else plan
            case "rollback":
                return await self._rollback(document, request.to)
            case "retry":
                plan = await self._repeat(document)
                return plan if TRIED_AGAIN in plan.notes else _noted(plan, TRIED_AGAIN)
            case "pause" if not is_paused_by_user(document):
                notes = (PAUSED,) if document.key.kind is Kind.GROUP else (PAUSED, SWARM_CONTINUES)
                return PlanView(str(document.key), "paused", notes=notes)
            case "resume" if document.paused:
                # The next generation ends an automatic pause, so its plan is the plan of resuming.
                ending = replace(document, paused=replace(document.paused, automatic=True))
                plan = await self._repeat(ending, is_retry=document.paused.automatic)
                withheld = () if plan.stack else fields(as_begun(document).spec, document.spec)
                return replace(plan, change="resumed", fields=withheld, changed=tuple(map(explain_field, withheld)))
        return PlanView(str(document.key), "unchanged")

    async def _rollback(self, document: SpecDocument, to: int | None) -> PlanView:
        if document.key.kind is Kind.STACK:
            rollback = await self.stacks().admit_rollback(document, to, self.commands.data_faults)
            return replace(rollback.plan, changed=(), fields=(), restores=rollback.deploy.restores)
        complete = complete_generations(await self.record(document.key))
        spec, generation = await self.commands.rolled_back(document, to, complete)
        plan = replace(await self._update(document, spec), restores=generation)
        return _noted(plan, STILL_PAUSED) if is_paused_by_user(document) else plan

    async def _repeat(self, document: SpecDocument, *, is_retry: bool = True) -> PlanView:
        """Plan the stored spec again."""
        if document.key.kind is not Kind.STACK:
            return await self._update(document, spec_of(document.spec), again=True)
        stack = await self.stacks().plan_again(document, *retried(document), is_retry=is_retry)
        return PlanView(str(document.key), "configured", stack=stack)

    async def _update(self, before: SpecDocument, spec: Spec, *, again: bool = False) -> PlanView:
        again = again or self.awaits_apply(spec.key)
        after = replace(document_after(spec, before, ApplyOptions(adopt=before.adopt), again=again), owner=before.owner)
        world = [after if one.key == after.key else one for one in await self.catalog.list()]
        try:
            async with asyncio.timeout(OBSERVE_S):
                return await self.preview.of_document(after, before, world)
        except (SkepError, TimeoutError) as error:
            changed = fields(before.spec, after.spec)
            return PlanView(
                str(spec.key),
                change_of(before, after),
                notes=(f"based on the last observation: {str(error) or f'no response within {OBSERVE_S:g} s'}",),
                changed=tuple(map(explain_field, changed)),
                fields=changed,
                effects=await self.predictor.of(before, spec),
            )

    async def _deletion(self, key: Key, leave: bool) -> PlanView:
        document = await self.catalog.require(key)
        plan = PlanView(str(key), "removed", generation=document.generation)
        if key.kind is not Kind.STACK:
            leave = leave or document.leave
            effects = await self.predictor.of_removal(document, leave=leave)
            return replace(plan, effects=effects, notes=self.predictor.lost_data(key, leave=leave))
        members = [one for one in (await self.view(key)).members if one.life != "unmanaged"]
        services = tuple(ServicePlanView(one.id, "removed", replicas=one.running) for one in members)
        notes = (STACK_REMOVED, *await self._kept_volumes(key))
        return replace(plan, stack=StackPlanView(services, (), StackTotalsView(removed=len(services)), notes))

    async def _kept_volumes(self, key: Key) -> Sequence[str]:
        if not (cluster := (await self.record(key)).made_in):
            return ()
        try:
            async with asyncio.timeout(OBSERVE_S), self.stacks().objects.driver(cluster, key.name) as driver:
                return await driver.kept_volumes()
        except (SkepError, TimeoutError) as error:
            return (f"could not list its anonymous volumes: {str(error) or f'no response within {OBSERVE_S:g} s'}",)


def _noted(plan: PlanView, note: str) -> PlanView:
    return replace(plan, notes=(*plan.notes, note))


def _is_accepted(check: Callable[[], object]) -> bool:
    try:
        check()
    except RefusedError:
        return False
    return True
