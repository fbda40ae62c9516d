"""The workload backend: uses a service on a Swarm, and containers on plain Engines."""

from collections.abc import Sequence
from dataclasses import replace

from skep.controller.clusters.static import StaticClusters
from skep.controller.clusters.topology import Topology
from skep.controller.loop.backend import Resolved, UnavailableActuator
from skep.controller.state.image_digests import pin_restored
from skep.controller.state.revisions import must_not_run, revision_at
from skep.controller.workloads.containers.backend import ContainerBackend
from skep.controller.workloads.swarm.actuator import is_reached
from skep.controller.workloads.swarm.backend import ServiceBackend
from skep.model.docker.engine import ClusterKind, ClusterSnapshot
from skep.model.spec import Kind, WorkloadSpec
from skep.model.state import EVERYTHING, Desired, Life, Observed, Record
from skep.planner.explain.conditions import is_deletion_done
from skep.planner.render.docker_limits import endpoint_refusal
from skep.planner.volumes.checks import awaited_writer
from skep.store.documents import SpecDocument, spec_of

CONTAINER_CLUSTERS = frozenset({ClusterKind.ENGINE, ClusterKind.CLASSIC})
"""Cluster kinds on which skep manages containers directly."""


LEFT_POLL_S = 1.0
"""Polling interval while a workload waits for the deletion of another one. No event reports that."""


class WorkloadBackend:
    """Implements `Backend` by delegating each workload according to its cluster's kind."""

    def __init__(
        self, topology: Topology, static: StaticClusters, services: ServiceBackend, containers: ContainerBackend
    ) -> None:
        self._topology = topology
        self._static = static
        self._services = services
        self._containers = containers

    async def resolve(self, document: SpecDocument, record: Record, world: Sequence[SpecDocument]) -> Resolved:
        """Resolve a workload on its cluster, after the members of a deleted predecessor elsewhere are gone."""
        if await self._begins_elsewhere(document, record):
            left = await self._resolve_predecessor(document, record, world)
            if left is not None:
                return left
            # The predecessor is gone, and the rest of the record was about it.
            record = Record(record.key, record.observed_generation, record.conditions)
        if record.unresolved and record.observed_generation != document.generation:
            record = replace(record, unresolved=None)
        resolved = await self._on_own_cluster(document, pin_restored(document, record), world)
        if must_not_run(document) and not isinstance(resolved.actuator, UnavailableActuator):
            return replace(resolved, desired=_stopped(resolved.desired), poll_s=None, refusal="")
        if not resolved.desired.hold and (hold := self._awaited_writer(document, record, resolved.cluster, world)):
            resolved = replace(resolved, desired=replace(resolved.desired, hold=hold), poll_s=LEFT_POLL_S)
        unresolved = resolved.record.unresolved
        return replace(resolved, desired=replace(resolved.desired, unresolved=unresolved)) if unresolved else resolved

    def _awaited_writer(
        self, document: SpecDocument, record: Record, cluster: str, world: Sequence[SpecDocument]
    ) -> str:
        """A message while the workload takes over data that a deleted one may still write, otherwise empty."""
        deleted = [one for one in world if one.removed and one.key.kind is Kind.WORKLOAD and not one.fault]
        if document.removed or not deleted:
            return ""
        here = (_workload(one.spec) for one in deleted if self._topology.cluster_of(one, world) in ("", cluster))
        settled = revision_at(document.history, record.settled)
        before = _workload(settled.spec) if settled and not settled.removed else None
        return awaited_writer(_workload(document.spec), before, here)

    async def _begins_elsewhere(self, document: SpecDocument, record: Record) -> bool:
        """Whether the record belongs to a deleted predecessor on another cluster, or another kind of cluster (W22)."""
        if document.removed or record.made_for not in document.lives:
            return False
        if _is_elsewhere(document, record):
            return True
        if not self._static.has(record.made_in):
            return False
        return bool(_kind_change(ClusterKind(record.made_on), await self._static.snapshot(record.made_in)))

    async def _resolve_predecessor(
        self, document: SpecDocument, record: Record, world: Sequence[SpecDocument]
    ) -> Resolved | None:
        """Resolve the deletion of the predecessor's members. Returns None once they are gone."""
        resolved = await self._on_own_cluster(replace(document, removed=True), record, world)
        # Withhold the new spec, so that the finished deletion does not count as converged.
        desired = replace(resolved.desired, withheld=True)
        resolved = replace(resolved, desired=desired, poll_s=LEFT_POLL_S)
        seen = await resolved.actuator.observe(resolved.desired)
        if is_deletion_done(seen, record.ledger):
            return None
        if _can_be_removed(seen) or (record.ledger.entries and EVERYTHING not in seen.silent):
            return resolved
        why = _waiting_for_predecessor(document, record, seen)
        unknown = Observed(silent=frozenset({EVERYTHING}), why=why, elsewhere=seen.elsewhere)
        return replace(resolved, actuator=UnavailableActuator(unknown))

    async def _on_own_cluster(self, document: SpecDocument, record: Record, world: Sequence[SpecDocument]) -> Resolved:
        """Resolve the workload on the cluster that has its members. A spec that names another one is refused."""
        wanted = self._topology.cluster_of(document, world)
        cluster = record.made_in or wanted
        if _is_elsewhere(document, record):
            return _nowhere(document, record, cluster, _move_refusal(record, wanted))
        if self._static.has(cluster):
            return await self._on_static(document, record, world, await self._static.snapshot(cluster))
        if record.made_on in CONTAINER_CLUSTERS or (record.made_static and cluster not in self._topology.names(world)):
            return _nowhere(document, record, cluster, _left_the_settings(document, record, cluster), may_be_left=True)
        return await self._services_of(document, record, world, cluster)

    async def _on_static(
        self, document: SpecDocument, record: Record, world: Sequence[SpecDocument], snapshot: ClusterSnapshot
    ) -> Resolved:
        """Resolve the workload on a cluster from the settings, whose kind may be unknown or may have changed."""
        kind = ClusterKind(record.made_on) if record.made_on else snapshot.kind
        refusal = endpoint_refusal(snapshot.kind, snapshot.name, snapshot.engines) or _kind_change(kind, snapshot)
        if kind in CONTAINER_CLUSTERS:
            resolved = await self._containers.resolve(document, record, snapshot, refusal)
            return resolved if resolved.refusal else _made_on(resolved, document, kind, static=True)
        if kind is ClusterKind.SWARM and snapshot.kind in (ClusterKind.SWARM, ClusterKind.UNKNOWN):
            return await self._services_of(document, record, world, snapshot.name, static=True)
        may_be_left = kind is ClusterKind.SWARM and not _is_swarm_dissolved(snapshot)
        return _nowhere(
            document, record, snapshot.name, refusal or _no_response_text(snapshot), may_be_left=may_be_left
        )

    async def _services_of(
        self,
        document: SpecDocument,
        record: Record,
        world: Sequence[SpecDocument],
        cluster: str,
        *,
        static: bool = False,
    ) -> Resolved:
        """Resolve the workload as a Swarm service, and record the cluster once a service can be created there."""
        resolved = await self._services.resolve(document, record, world, cluster, static=static)
        is_made = is_reached(resolved.actuator) and not resolved.refusal
        return _made_on(resolved, document, ClusterKind.SWARM, static=static) if is_made else resolved

    async def forgotten(self, document: SpecDocument, world: Sequence[SpecDocument]) -> None:
        await self._containers.forget(document.key)
        await self._services.forgotten(document, world)


def _workload(text: bytes) -> WorkloadSpec:
    spec = spec_of(text)
    assert isinstance(spec, WorkloadSpec)
    return spec


def _stopped(desired: Desired) -> Desired:
    """Turn the desired state into that of a stopped workload.

    Nothing holds a stop, and no trouble of the spec matters until the start.
    """
    limits = replace(desired.limits, failure_action="")
    calm = replace(desired, hold="", refused=False, blocked=False, undone="", given_up=False, volume_trouble=None)
    return replace(calm, stopped=True, limits=limits)


def _made_on(resolved: Resolved, document: SpecDocument, kind: ClusterKind, *, static: bool) -> Resolved:
    """Record the cluster, and its kind, on which the workload may have members from now on."""
    record = resolved.record
    if static and not record.made_static:
        record = replace(record, made_static=True)
    if not document.removed and record.made_for != document.uid:
        record = replace(record, made_for=document.uid)
    if not record.made_on:
        record = replace(record, made_on=kind.value, made_in=resolved.cluster)
    return resolved if record is resolved.record else replace(resolved, record=record)


def _is_elsewhere(document: SpecDocument, record: Record) -> bool:
    """Whether the spec explicitly names a cluster other than that of its members."""
    spec = spec_of(document.spec)
    named = spec.cluster if isinstance(spec, WorkloadSpec) else ""
    return bool(named) and not document.removed and record.made_in not in ("", named)


def _move_refusal(record: Record, wanted: str) -> str:
    return (
        f"cannot move the workload from cluster {record.made_in} to {wanted}. Set Cluster back to {record.made_in}, or "
        "delete the workload and apply it again"
    )


def _kind_change(kind: ClusterKind, snapshot: ClusterSnapshot) -> str:
    """Report a change of the cluster's kind, or return ""."""
    if kind is snapshot.kind or snapshot.kind is ClusterKind.UNKNOWN:
        return ""
    return (
        f"cluster {snapshot.name} changed from kind {kind} to {snapshot.kind} after this workload was created: delete "
        "the workload and apply it again"
    )


def _left_the_settings(document: SpecDocument, record: Record, cluster: str) -> str:
    """Explain that the workload's cluster was removed from the settings."""
    what = "its containers are" if record.made_on in CONTAINER_CLUSTERS else "its service is"
    return (
        f"{what} on cluster {cluster}, which is no longer in the settings. Add the cluster again, or stop managing the "
        f"workload with `{_free_command(document)}`"
    )


def _free_command(document: SpecDocument) -> str:
    return f"skep stack free {document.owner.stack}" if document.owner else f"skep workload free {document.key.name}"


def _can_be_removed(seen: Observed) -> bool:
    """Whether any member is reachable."""
    return any(m.life is not Life.UNKNOWN and m.source not in seen.lost for m in seen.members)


def _waiting_for_predecessor(document: SpecDocument, record: Record, seen: Observed) -> str:
    """Explain that the workload waits for its predecessor's unreachable members."""
    silent = ", ".join(sorted((seen.silent | seen.unlisted | seen.lost) - {EVERYTHING}))
    why = seen.why or f"cannot reach {silent or 'its managers'}"
    return (
        f"waiting until the old containers on cluster {record.made_in} are removed: {why}. To leave them there, run "
        f"`{_free_command(document)}` and {'deploy the stack' if document.owner else 'apply the workload'} again"
    )


def _no_response_text(snapshot: ClusterSnapshot) -> str:
    errors = "; ".join(e.error for e in snapshot.engines if e.error)
    return f"no engine of cluster {snapshot.name} has responded yet" + (f": {errors}" if errors else "")


def _is_swarm_dissolved(snapshot: ClusterSnapshot) -> bool:
    """Whether all former managers are now plain Engines, so that the Swarm's services are gone."""
    return snapshot.kind in CONTAINER_CLUSTERS and all(e.answers for e in snapshot.engines)


def _nowhere(
    document: SpecDocument, record: Record, cluster: str, refusal: str, *, may_be_left: bool = False
) -> Resolved:
    """Resolve a workload without a usable cluster. With `may_be_left`, members may remain, and a deletion waits."""
    spec = spec_of(document.spec)
    count = spec.count if isinstance(spec, WorkloadSpec) and spec.mode == "replicated" else 1
    is_unknown = document.removed and may_be_left
    left = Observed(silent=frozenset({EVERYTHING}), why=refusal) if is_unknown else Observed()
    refusal = "" if document.removed else refusal
    desired = Desired(
        key=document.key,
        generation=document.generation,
        size=0 if document.removed else count,
        fingerprint="",
        removed=document.removed,
        hold=refusal,
    )
    return Resolved(desired, record, UnavailableActuator(left), cluster, refusal=refusal)
