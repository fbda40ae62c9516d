"""What a spec does to the members that are there, told from the last look: no engine is asked for it."""

from collections.abc import Callable, Mapping
from dataclasses import replace

from skep.control import groups
from skep.control.documents import SpecDocument, spec_of
from skep.control.pauses import as_begun, as_settled
from skep.control.present import ReadRecord
from skep.control.reconcile import Seen, differs_from_backup
from skep.control.retention import revision_at
from skep.control.topology import Topology
from skep.model.spec import GroupSpec, Key, Spec, WorkloadSpec
from skep.model.state import EVERYTHING, Desired, Ledger, Observed
from skep.model.view import EffectView
from skep.planning import container as containers
from skep.planning import service as services
from skep.planning.effects import of_members, of_replicas

REPLACING = ("TaskTemplate", "EndpointSpec")
"""Parts of a service for which a Swarm replaces its containers."""


class Consequences:
    """Asked by plan before, and by apply, scale, rollback and delete afterwards, so that both tell the same."""

    def __init__(self, topology: Topology, seen: Callable[[Key], Seen | None], record: ReadRecord) -> None:
        self._topology, self._seen, self._record = topology, seen, record

    async def of(
        self, before: SpecDocument | None, after: Spec, *, adopt: bool = False, resolve: bool = False
    ) -> tuple[EffectView, ...]:
        """The effects of the spec `after` on the members of `before`. Empty if the members are unknown."""
        seen = self._seen(after.key)
        if (seen is None and before is not None) or (adopt and (seen is None or not seen.observed.members)):
            return ()
        if seen is not None and EVERYTHING in seen.observed.silent:
            return ()
        if isinstance(after, GroupSpec):
            return await self._of_group(before, after, seen)
        if self.is_unaccounted(after.key):
            return ()
        effects = await self._of_workload(before, after, seen)
        may_roll = resolve and "@" not in after.image and not _pause(before)
        return _kept_unless("resolve", effects) if may_roll else effects

    def is_unaccounted(self, key: Key) -> bool:
        """Whether the members follow a spec that the restored history lacks."""
        seen = self._seen(key)
        return seen is not None and differs_from_backup(seen.desired)

    async def of_removal(self, document: SpecDocument) -> tuple[EffectView, ...]:
        """What goes with the key."""
        if document.fault:
            return ()
        spec = spec_of(document.spec)
        if isinstance(spec, GroupSpec):
            return await self.of(document, replace(spec, allocation=replace(spec.allocation, size=0, logical_ids=())))
        return await self.of(document, replace(spec, count=0, mode="replicated"))

    async def _of_group(
        self, before: SpecDocument | None, spec: GroupSpec, seen: Seen | None
    ) -> tuple[EffectView, ...]:
        desired = Desired(
            spec.key,
            0,
            spec.allocation.count,
            groups.fingerprint(spec),
            slots=spec.allocation.logical_ids or None,
            replace_sha=self._topology.replace_sha(spec),
            paused=_pause(before),
        )
        observed = seen.observed if seen else Observed()
        return of_members(desired, observed, await self._ledger(spec.key, seen))

    async def _ledger(self, key: Key, seen: Seen | None) -> Ledger:
        return (await self._record(key)).ledger if seen else Ledger()

    async def _of_workload(
        self, before: SpecDocument | None, spec: WorkloadSpec, seen: Seen | None
    ) -> tuple[EffectView, ...]:
        if seen is None or before is None or before.fault:
            return of_replicas(0, spec.count, current=0) if before is None else ()
        record = await self._record(spec.key)
        followed = _workload((as_begun if seen.desired.in_place else as_settled)(before).spec)
        revision = revision_at(before.history, record.settled)
        settled = _workload(revision.spec) if revision and not revision.removed else followed
        if seen.desired.in_place and any(member.rolled_back for member in seen.observed.members):
            followed = settled
        if _pause(before):
            spec = replace(followed, count=spec.count)
        if seen.desired.in_place:
            effects = _of_service(followed, settled, spec, seen.observed)
        else:
            desired = replace(_of_containers(followed, settled, spec, seen.desired), paused=_pause(before))
            effects = of_members(desired, seen.observed, record.ledger)
        return effects if followed.constraints == spec.constraints else _kept_unless("move", effects)


def _workload(text: bytes) -> WorkloadSpec:
    spec = spec_of(text)
    assert isinstance(spec, WorkloadSpec)
    return spec


def _kept_unless(effect: str, effects: tuple[EffectView, ...]) -> tuple[EffectView, ...]:
    """Marks the kept containers with a conditional effect: only the cluster can tell whether they stay."""
    return tuple(replace(one, effect=effect) if one.effect == "keep" else one for one in effects)


def _of_service(
    followed: WorkloadSpec, settled: WorkloadSpec, spec: WorkloadSpec, observed: Observed
) -> tuple[EffectView, ...]:
    """During a rollout, some tasks run the `followed` spec and the others still run the `settled` one."""
    there = sum(member.wanted for member in observed.members)
    if spec.mode == "global" != followed.mode:
        return of_replicas(there, 0, current=0)  # how many nodes fit, the Swarm will tell
    is_rolling = _is_other_service(settled, followed)
    old = sum(max(0, member.running - member.updated) for member in observed.members) if is_rolling else 0
    counts = ((settled, old), (followed, max(0, there - old)))
    current = sum(count for template, count in counts if not _is_other_service(template, spec))
    return of_replicas(there, there if spec.mode == "global" else spec.count, current=current)


def _of_containers(followed: WorkloadSpec, settled: WorkloadSpec, spec: WorkloadSpec, desired: Desired) -> Desired:
    """The desired state under `spec`. Its fingerprint is empty unless existing containers may have its template."""
    if spec.mode != "global":
        size = max(0, spec.count - len(desired.done))
    else:
        size = desired.size if followed.mode == "global" else len(desired.sources)
    known = ((followed, desired.fingerprint), (settled, desired.settled))
    fingerprint = next((one for template, one in known if not _is_other_container(template, spec)), "")
    return replace(desired, size=size, fingerprint=fingerprint)


def of_found(desired: Desired, observed: Observed, spec: Spec) -> tuple[EffectView, ...]:
    """What becomes of members that are there before their key is, such as those of a state that was lost."""
    if not desired.in_place or not isinstance(spec, WorkloadSpec):
        return of_members(desired, observed, Ledger())
    there = sum(member.running for member in observed.members)
    is_other = any(path.startswith(REPLACING) for member in observed.members for path in member.drift)
    return of_replicas(there, there if spec.mode == "global" else spec.count, current=0 if is_other else there)


def _pause(before: SpecDocument | None) -> str:
    """Who stopped roll-outs for longer than until the next spec comes."""
    return before.paused.who if before and before.paused and not before.paused.automatic else ""


def _is_other_service(old: WorkloadSpec, new: WorkloadSpec) -> bool:
    """Whether the Swarm replaces the tasks: for another template, and for other ports (IsTaskDirty of SwarmKit)."""
    return old.mode != new.mode or _of_tasks(old) != _of_tasks(new)


def _of_tasks(spec: WorkloadSpec) -> object:
    names = services.Names(
        {ref.source: ref.source for ref in spec.secrets},
        {ref.source: ref.source for ref in spec.configs},
        {name: name for name in spec.networks},
    )
    rendered = services.render(spec, spec.image, "", names)
    template = rendered["TaskTemplate"]
    assert isinstance(template, Mapping)
    return services.pruned({**template, "Placement": None, "Ports": rendered["EndpointSpec"]})


def _is_other_container(old: WorkloadSpec, new: WorkloadSpec) -> bool:
    return containers.render(old, old.image, "") != containers.render(new, new.image, "")
