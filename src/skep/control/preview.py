"""The dry run: what would be done to what, and why, by the very planner that will do it."""

from collections.abc import Callable, Sequence
from dataclasses import replace

from skep.control.catalog import Catalog, is_wanted, lasting_pause, lives_after
from skep.control.consequences import REPLACING, Consequences, of_found
from skep.control.differences import fields
from skep.control.documents import SpecDocument, spec_of
from skep.control.intake import change_of
from skep.control.reconcile import Reconciler
from skep.model.plan import Action, ActionKind, Plan, Reason
from skep.model.request import PLAIN, ApplyOptions
from skep.model.spec import Key, Kind, Spec, WorkloadSpec
from skep.model.view import ActionView, PlanView
from skep.planning.explain import TRIED_AGAIN, explain_action, explain_field, explain_note
from skep.planning.service_pace import EVERYWHERE, MADE_ANEW, pace, pace_on_engines
from skep.specs.canonical import to_json


class Preview:
    """Asks the reconcilers what they would do; changes nothing."""

    def __init__(
        self,
        catalog: Catalog,
        reconciler: Callable[[Kind], Reconciler],
        consequences: Consequences,
        awaits_apply: Callable[[Key], bool],
    ) -> None:
        """`awaits_apply`: as of Intake, for the same spec would be a new generation then."""
        self._catalog, self._reconciler = catalog, reconciler
        self._consequences, self._awaits_apply = consequences, awaits_apply

    async def plan(self, specs: Sequence[Spec], options: ApplyOptions = PLAIN) -> tuple[PlanView, ...]:
        """One plan for each spec, as if all of them had been accepted."""
        there = {d.key: d for d in await self._catalog.list()}
        wanted = {
            s.key: _as_if(s, await self._catalog.before(s.key), options, again=self._awaits_apply(s.key)) for s in specs
        }
        world = tuple({**there, **wanted}.values())
        return tuple([await self._one(wanted[s.key], there.get(s.key), world) for s in specs])

    async def _one(self, wanted: SpecDocument, before: SpecDocument | None, world: Sequence[SpecDocument]) -> PlanView:
        desired, observed, plan = await self._reconciler(wanted.key.kind).preview(wanted, world)
        actions = tuple(_action(plan, a) for a in plan.actions)
        notes = tuple(explain_note(n, plan.key.name) for n in plan.notes)
        change = change_of(before, wanted)
        if change == "unchanged":
            return PlanView(str(wanted.key), change, actions, notes)
        notes += _pace(before, spec_of(wanted.spec), plan) if before and change == "configured" else ()
        other = fields(before.spec, wanted.spec) if before is not None and change == "configured" else ()
        earlier = before or await self._catalog.before(wanted.key)
        spec = spec_of(wanted.spec)
        resolve = wanted.resolve == wanted.generation
        is_found = self._consequences.is_unaccounted(wanted.key) or any(
            before is None or member.foreign for member in observed.members
        )
        if is_found:
            effects = of_found(desired, observed, spec)
        else:
            effects = await self._consequences.of(earlier, spec, resolve=resolve)
        is_retried = not (other or is_found) and change == "configured" and self._awaits_apply(wanted.key)
        return PlanView(
            str(wanted.key),
            change,
            actions,
            (*notes, TRIED_AGAIN) if is_retried else notes,
            changed=tuple(map(explain_field, other)),
            fields=other,
            effects=effects,
        )


def _as_if(spec: Spec, before: SpecDocument | None, options: ApplyOptions, *, again: bool) -> SpecDocument:
    """The document that accepting this spec would make."""
    text, resolve = to_json(spec), options.resolve and isinstance(spec, WorkloadSpec)
    if before is None:
        return SpecDocument(spec.key, "", 1, False, text, (), adopt=options.adopt, resolve=int(resolve))
    if not (again or resolve) and is_wanted(before, text, options.adopt):
        return before
    return replace(
        before,
        generation=before.generation + 1,
        removed=False,
        spec=text,
        uid="" if before.removed else before.uid,
        lives=lives_after(before),
        fault="",
        adopt=options.adopt,
        paused=lasting_pause(before),
        resolve=before.generation + 1 if resolve else before.resolve,
    )


def _pace(before: SpecDocument, spec: Spec, plan: Plan) -> tuple[str, ...]:
    """How replicas are replaced where the template changes: by a Swarm, or by skep where one has to go first."""
    if not isinstance(spec, WorkloadSpec):
        return ()
    outdated = [a for a in plan.actions if a.reason is Reason.OUTDATED]
    old = None if before.fault else spec_of(before.spec)
    if isinstance(old, WorkloadSpec) and old.mode != spec.mode and any(a.kind is ActionKind.UPDATE for a in outdated):
        return (MADE_ANEW + (EVERYWHERE if spec.mode == "global" else ""),)
    by_swarm = any(a.kind is ActionKind.UPDATE and any(d.startswith(REPLACING) for d in a.detail) for a in outdated)
    if any(a.kind is not ActionKind.UPDATE for a in outdated):
        told = pace_on_engines(spec)
    else:
        told = pace(spec) if by_swarm else ""
    return (told,) if told else ()


def _action(plan: Plan, action: Action) -> ActionView:
    text = explain_action(plan.key.kind, action)
    return ActionView(action.kind.value, action.reason.value, action.slot or "", action.member, text)
