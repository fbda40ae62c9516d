"""Checks what the workloads and stacks of a request would do to data. `planner/volumes/checks.py` has the rules.

A *pin* keeps a service on the node that has its volume. A *policy* says where and when data is backed up, and a *set*
is one backup of a whole stack.
"""

import asyncio
from collections.abc import Awaitable, Callable, Collection, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace
from typing import TypeVar

from skep.controller.clusters.registry import ClusterRegistry
from skep.controller.clusters.static import StaticClusters
from skep.controller.clusters.topology import Topology
from skep.controller.state.specs import SpecCatalog
from skep.controller.state.stack_workloads import wanted_workloads
from skep.controller.state.workload_index import deleted_terms
from skep.controller.volume_backups.restic_jobs import access_of
from skep.controller.volume_pins import Pins
from skep.controller.workloads.backend import CONTAINER_CLUSTERS
from skep.model.docker.engine import ClusterKind, Node, Service
from skep.model.errors import Fault, NotFoundError, NotReadyError, UnavailableError
from skep.model.json import JsonObject
from skep.model.remarks import Remark, as_notes, as_warnings
from skep.model.restic.restic import Repository
from skep.model.spec import Key, Kind, WorkloadSpec
from skep.model.stack import StackContents
from skep.model.swarm.service_stop import is_stopped
from skep.model.views.views import ChangeView, PlanView, StackPlanView
from skep.model.volumes.volumes import VolumeSite, VolumeState, backup_policies, kept_volumes
from skep.planner.explain.object_problems import listing
from skep.planner.sandboxes.sharing import sharing_refusals
from skep.planner.stack_backups.policy_checks import (
    changed_set_notes,
    displaced_notes,
    joining_notes,
    keep_faults,
    leaving_notes,
    policy_effects,
    set_faults,
)
from skep.planner.volume_backups.expected_stops import stop_warnings
from skep.planner.volume_backups.long_freezes import frequent_warnings
from skep.planner.volume_backups.members import members_of
from skep.planner.volume_backups.policy_checks import ClusterFacts, access_note, policy_faults, policy_notes
from skep.planner.volumes.checks import (
    Writer,
    live_writer,
    new_volumes_note,
    pin_faults,
    revived_writers,
    second_writers,
    site_note,
    unpinned_data,
    writer_of,
)
from skep.planner.volumes.mounting_services import MountingService, declared_service, mounting_services
from skep.planner.volumes.pins import pinned_by, unmet_constraints
from skep.planner.volumes.sites import SwarmData, site_of
from skep.ports import Clock
from skep.specs.canonical import to_json
from skep.store.documents import SpecDocument, spec_of

READ_S = 10.0
"""Timeout of reading the Swarm. After that the request goes on, and its reconcile waits for the answer."""


@dataclass(frozen=True, slots=True)
class DataRequest:
    """The part of a request that concerns one object's data and networks.

    workloads: the workloads that the request gives the object.
    pruned, kept: the names of the services that it removes, and of those that it leaves running as they are.
    making_way: those of the `pruned` whose volumes another service may take.
    networks: the create requests of a stack's networks.
    contents, earlier: a stack's new and stored contents.
    """

    key: Key
    workloads: Sequence[WorkloadSpec]
    pruned: Collection[str] = ()
    kept: Collection[str] = ()
    networks: Sequence[JsonObject] = ()
    contents: StackContents = field(default_factory=StackContents)
    earlier: StackContents = field(default_factory=StackContents)
    making_way: Collection[str] = ()


View = TypeVar("View", bound=PlanView | ChangeView)


def with_notes(view: View, notes: Mapping[Key, tuple[Remark, ...]]) -> View:
    """Add an object's notes to its plan or change. A stack lists them below its services."""
    own = notes.get(Key.parse(view.key), ())
    stack: StackPlanView | None = view.stack
    if stack:
        return replace(
            view, stack=replace(stack, remarks=(*stack.remarks, *(one for one in own if one not in stack.remarks)))
        )
    return replace(view, remarks=(*view.remarks, *own))


@dataclass(frozen=True, slots=True)
class _Cluster:
    """The facts about one cluster that the checks need.

    stored: its workloads, by name.
    swarm: None on plain Engines, and if the Swarm does not respond.
    sites: where each volume of the request lives.
    engines: the number of its plain Engines.
    no_backups: why it can have no backups, if so.
    """

    name: str
    pins_volumes: bool
    stored: Mapping[str, WorkloadSpec]
    swarm: SwarmData | None = None
    sites: Mapping[str, VolumeSite] = field(default_factory=dict)
    engines: int = 0
    no_backups: str = ""

    def after(self, requests: Sequence[DataRequest]) -> list[WorkloadSpec]:
        """Its workloads once the requests are carried out."""
        specs = {**self.stored, **{spec.name: spec for one in requests for spec in one.workloads}}
        return [spec for name, spec in specs.items() if not any(name in one.pruned for one in requests)]

    def writers(self) -> dict[str, Writer]:
        """Return the data that each service writes, by its name.

        A live service overrules its stored spec, and one without a spec may have taken that one's data.
        A stopped service keeps the data of its spec, which it writes again when it is started.
        """
        swarm = self.swarm
        live = {}
        if swarm:
            running = [service for service in swarm.services if not is_stopped(service.spec)]
            live = {service.name: live_writer(service, swarm.tasks_of(service)) for service in running}
        taken = {source for name, writer in live.items() if name not in self.stored for source in writer.sources}
        stored = map(writer_of, self.stored.values())
        return {writer.name: replace(writer, sources=writer.sources - taken) for writer in stored} | live


def _mounts_path(spec: WorkloadSpec) -> str:
    return f"services.{spec.stack.service}.volumes" if spec.stack else "Mounts"


def _constraints_path(spec: WorkloadSpec) -> str:
    return f"services.{spec.stack.service}.deploy.placement.constraints" if spec.stack else "Constraints"


def _is_part_of(spec: WorkloadSpec, key: Key) -> bool:
    """Whether the workload is this object, or a service of it."""
    return key == (Key(Kind.STACK, spec.stack.stack) if spec.stack else spec.key)


def _unseen_sharing_faults(user: MountingService, known: Collection[str]) -> Iterator[Fault]:
    """Refuse a sandbox's new volumes while the Swarm does not say which services mount them."""
    if user.is_sandboxed and (new := sorted(user.volumes.difference(known))):
        yield Fault(f"cannot see whether other services mount {listing(new)}: the Swarm does not respond. Try again")


def _beside(cluster: _Cluster, read: Sequence[tuple[DataRequest, _Cluster]]) -> list[DataRequest]:
    """Return the requests that go to this cluster."""
    return [request for request, its in read if its is cluster]


@dataclass(frozen=True, slots=True)
class VolumeChecks:
    """Finds the faults and notes about volumes and their backups. It reads a cluster only for requests with mounts."""

    catalog: SpecCatalog
    topology: Topology
    clusters: ClusterRegistry
    static: StaticClusters
    pins: Pins
    repositories: Mapping[str, Repository]
    clock: Clock
    has_login: Callable[[str, Node], Awaitable[bool]]

    async def faults(
        self, requests: Sequence[DataRequest], *, is_new: bool = False, new_repositories: Collection[str] = ()
    ) -> dict[Key, list[Fault]]:
        """The reasons to refuse each object. Backup policies are checked only in a request that `is_new` input.

        The policies may also name the `new_repositories`.
        """
        found: dict[Key, list[Fault]] = {}
        requested = {spec.name: writer_of(spec) for request in requests for spec in request.workloads}
        read = await self._clusters(requests)
        for request, cluster in read:
            running = cluster.writers()
            terms = (term for spec in request.workloads for term in deleted_terms(spec))
            alike = await self.catalog.workloads_with(terms)
            deleted = [document.key.name for document in alike if document.removed]  # the reconcile waits for these
            kept = {name: running[name] for name in request.kept if name in running}
            for spec in request.workloads:
                faults = found.setdefault(request.key, [])
                twins = () if spec.name in running else revived_writers(requested[spec.name], kept, ())
                for text in (*second_writers(spec, requested, running, [*request.making_way, *deleted]), *twins):
                    faults.append(Fault(text, _mounts_path(spec)))
                for text in pin_faults(spec, cluster.stored.get(spec.name), cluster.sites):
                    faults.append(Fault(text, _constraints_path(spec)))
            services = cluster.swarm.services if cluster.swarm else None
            beside = _beside(cluster, read)
            found[request.key] += await self.sharing_faults(request, cluster.name, services, beside, is_new=is_new)
            if is_new:
                found[request.key] += self._policy_faults(request, cluster, beside, new_repositories)
        return found

    async def sharing_faults(
        self,
        request: DataRequest,
        cluster: str,
        services: Iterable[Service] | None,
        beside: Sequence[DataRequest] = (),
        *,
        is_new: bool,
    ) -> list[Fault]:
        """Refuse the volumes that would cross the border of a sandbox. `services` are None if they are unknown.

        A volume that the object has already passes, so that no fix of production waits for a sandbox.
        Only a sandbox's own input that `is_new` must give up such a volume.
        """
        if not any(spec.mounts for spec in request.workloads):
            return []
        stored = await self.pins.declared(cluster)
        sent = [spec for other in beside for spec in other.workloads]
        users = mounting_services([*stored, *sent], services or ())
        own = [declared_service(spec) for spec in stored if _is_part_of(spec, request.key)]
        known = {volume for user in own for volume in user.volumes}
        faults: list[Fault] = []
        for spec in request.workloads:
            user = declared_service(spec)
            passed = () if is_new and user.is_sandboxed else known
            faults += (Fault(text, _mounts_path(spec), lasting=True) for text in sharing_refusals(user, users, passed))
            if services is None:
                faults += _unseen_sharing_faults(user, known)
        return faults

    def _policy_faults(
        self, request: DataRequest, cluster: _Cluster, beside: Sequence[DataRequest], new_repositories: Collection[str]
    ) -> list[Fault]:
        """Return the faults of the request's backup policies. `beside` are all requests for the same cluster."""
        shared = "its cluster's settings say shared_volumes" if cluster.name in self.pins.shared else ""
        facts = ClusterFacts(cluster.after(beside), cluster.engines, cluster.sites, cluster.no_backups or shared)
        repositories = [*self.repositories, *new_repositories]
        faults = (fault for spec in request.workloads for fault in policy_faults(spec, facts, repositories))
        of_set = set_faults(request.key.name, request.contents, facts, repositories)
        return [*dict.fromkeys(faults), *of_set, *keep_faults(request.earlier.backup, request.contents.backup)]

    async def scaling_faults(self, spec: WorkloadSpec) -> list[str]:
        """The reasons to refuse a new count of a stack's service."""
        stack = await self.catalog.get(Key(Kind.STACK, spec.stack.stack)) if spec.stack else None
        if stack is None or stack.fault:
            return []
        declared = [one.name for one in wanted_workloads(stack.spec, spec.cluster).values()]
        read = await self._clusters([DataRequest(spec.key, [spec])])
        return [text for _, cluster in read for text in revived_writers(writer_of(spec), cluster.writers(), declared)]

    async def notes(self, requests: Sequence[DataRequest]) -> dict[Key, tuple[Remark, ...]]:
        """Return the notes about data for each object's plan. Only those about long freezes come in each plan."""
        found = {}
        read = await self._clusters(requests)
        for request, cluster in read:
            notes = await self._policy_notes(request, cluster, _beside(cluster, read))
            if notes:
                notes += as_notes(await self._access_notes(request, cluster))
            if cluster.pins_volumes:
                notes = (*as_notes(await self._pin_notes(request, cluster)), *notes)
            found[request.key] = (*notes, *self._stop_warnings(request, cluster, _beside(cluster, read)))
        return found

    def _stop_warnings(
        self, request: DataRequest, cluster: _Cluster, beside: Sequence[DataRequest]
    ) -> tuple[Remark, ...]:
        """Warn if the request keeps `while: frozen` for a volume whose writers could not be frozen in time."""
        records = self.pins.transfers
        frozen = [volume for volume, own in backup_policies(request.workloads).items() if own.while_ == "frozen"]
        warnings = []
        if policy := request.contents.backup:
            facts = ClusterFacts(cluster.after(beside), cluster.engines, cluster.sites)
            members = members_of(request.key.name, policy, facts.specs, facts.pins).members
            frozen += (member.volume for member in members if member.while_ == "frozen")
            if policy.every_s:
                warnings += frequent_warnings(members, records.of_stack(cluster.name, request.key.name))
        warnings += stop_warnings(records.of(cluster.name, volume) for volume in frozen)
        return as_warnings(warnings)

    async def _pin_notes(self, request: DataRequest, cluster: _Cluster) -> tuple[str, ...]:
        """Name the data that no pin protects, and the volumes that the request adds."""
        labelled = {volume for volume, site in cluster.sites.items() if site.pin and site.pin.labelled}
        pinned = labelled.union(*[await self._volumes_to_pin(cluster, spec) for spec in request.workloads])
        notes: list[str] = []
        added: dict[str, WorkloadSpec] = {}
        for spec in request.workloads:
            before = cluster.stored.get(spec.name)
            had_pins = labelled if before and before.count > 1 else pinned
            said = [*unpinned_data(before, had_pins.intersection(kept_volumes(before)))] if before else []
            notes += [text for text in unpinned_data(spec, pinned.intersection(kept_volumes(spec))) if text not in said]
            added |= {volume: spec for volume in pinned_by(spec) if not before or volume not in kept_volumes(before)}
        notes += await self._place_notes(cluster, added)
        return tuple(dict.fromkeys(notes))

    async def _volumes_to_pin(self, cluster: _Cluster, spec: WorkloadSpec) -> Collection[str]:
        """The volumes that the workload gets pinned. Replicas get none if one of theirs has copies on several nodes."""
        volumes = pinned_by(spec)
        if spec.count <= 1 or cluster.swarm is None:
            return volumes
        sites = [cluster.sites[volume] for volume in volumes]
        for site in (site for site in sites if site.state in (VolumeState.UNKNOWN, VolumeState.SPLIT)):
            seen = await self.pins.look_for(cluster.name, site.volume, cluster.swarm.nodes)
            has_unseen_node = any(node.id not in seen.has | seen.lacks for node in cluster.swarm.nodes)
            if len(seen.has) > 1 or (has_unseen_node and site.services):
                return ()
        return [site.volume for site in sites if site.state is not VolumeState.REMOTE]

    async def _policy_notes(
        self, request: DataRequest, cluster: _Cluster, beside: Sequence[DataRequest]
    ) -> tuple[Remark, ...]:
        """Describe how the request changes the backups of single volumes, and the stack's sets."""
        names = (*request.pruned, *(spec.name for spec in request.workloads))
        specs = (*request.workloads, *(cluster.stored[name] for name in names if name in cluster.stored))
        volumes = {mount.source for spec in specs for mount in spec.mounts}
        before = [*cluster.stored.values()]
        after = cluster.after(beside)
        now_s = self.clock.wall_s()
        stack = request.key.name
        pins = ClusterFacts(after, cluster.engines, cluster.sites).pins
        can_freeze = await self._can_freeze(cluster)
        old = policy_effects(stack, request.earlier, before, pins, can_freeze=can_freeze)
        new = policy_effects(stack, request.contents, after, pins, can_freeze=can_freeze)
        members = [member.volume for member in new.data.members] if new else []
        sizes = {volume: self.pins.transfers.of(cluster.name, volume).size_bytes for volume in members}
        sets = await self.pins.set_policies(cluster.name)
        others = {volume: owner for volume, (owner, _) in sets.items() if volume in volumes and owner != stack}
        return (
            *policy_notes(volumes, before, after, now_s, members, can_freeze=can_freeze),
            *(displaced_notes(others, after, await self.pins.stored(cluster.name)) if others else ()),
            *(joining_notes(new, before) if new else ()),
            *(leaving_notes(stack, old, new, after) if old else ()),
            *(changed_set_notes(stack, old, new, sizes, now_s) if new else ()),
        )

    async def _can_freeze(self, cluster: _Cluster) -> bool:
        """Whether skep has SSH logins for the nodes of the request's volumes, or for all if these have none yet."""
        if cluster.swarm is None:
            return not cluster.engines
        homes = [site.node for site in cluster.sites.values() if site.node]
        nodes = homes or [node for node in cluster.swarm.nodes if node.state != "down"]
        return all([await self.has_login(cluster.name, node) for node in nodes])

    async def _access_notes(self, request: DataRequest, cluster: _Cluster) -> tuple[str, ...]:
        """Warn of each repository in the request's policies that the Swarm's jobs cannot use yet."""
        policies = backup_policies(request.workloads) | request.contents.policies
        names = {policy.to for policy in policies.values()} if cluster.swarm else set()
        notes = []
        for repository in (self.repositories[name] for name in sorted(names.intersection(self.repositories))):
            access = await access_of(await self.clusters.manager(cluster.name), repository)
            notes.append(access_note(repository, cluster.name, *access))
        return tuple(filter(None, notes))

    async def _place_notes(self, cluster: _Cluster, added: Mapping[str, WorkloadSpec]) -> list[str]:
        """Say where each volume exists that a workload newly mounts. The new volumes share a note."""
        if cluster.swarm is None:
            return []
        nodes = cluster.swarm.nodes
        notes = []
        by_unasked: dict[tuple[str, ...], list[str]] = {}
        for volume, spec in added.items():
            if note := site_note(cluster.sites[volume]):
                notes.append(note)
                continue
            seen = await self.pins.look_for(cluster.name, volume, nodes)
            if seen.remote:
                continue
            if holders := sorted(node.name for node in nodes if node.id in seen.has):
                notes.append(f"volume {volume} exists on {listing(holders)}")
                continue
            unasked = (node.name for node in nodes if node.id not in seen.lacks and not unmet_constraints(spec, node))
            by_unasked.setdefault(tuple(sorted(unasked)) if len(nodes) > 1 else (), []).append(volume)
        return [*notes, *(new_volumes_note(volumes, unasked) for unasked, volumes in by_unasked.items())]

    async def _clusters(self, requests: Sequence[DataRequest]) -> list[tuple[DataRequest, _Cluster]]:
        """Each request that has mounts or a policy, with its cluster. Each cluster is read once."""
        requests = [one for one in requests if any(spec.mounts or one.contents.backup for spec in one.workloads)]
        documents = [one for one in await self.catalog.list() if not one.fault] if requests else []
        sent = [SpecDocument(one.workloads[0].key, "", 0, False, to_json(one.workloads[0]), ()) for one in requests]
        places = self.topology.places([*documents, *sent])
        names = [place.cluster for place in places[len(documents) :]]
        volumes = {volume for one in requests for spec in one.workloads for volume in kept_volumes(spec)}
        read = {}
        for name in set(names):
            here = [d for d, place in zip(documents, places, strict=False) if place.cluster == name and not d.removed]
            specs = (spec_of(one.spec) for one in here if one.key.kind is Kind.WORKLOAD)
            read[name] = await self._read(name, {s.name: s for s in specs if isinstance(s, WorkloadSpec)}, volumes)
        return [(one, read[name]) for one, name in zip(requests, names, strict=True)]

    async def _read(self, name: str, stored: Mapping[str, WorkloadSpec], volumes: Collection[str]) -> _Cluster:
        """Read where the `volumes` of a cluster live. An unreachable Swarm raises no error: it just adds no facts."""
        snapshot = await self.static.snapshot(name) if self.static.has(name) else None
        if snapshot is not None and snapshot.kind in CONTAINER_CLUSTERS:
            why = "a classic Swarm runs no jobs" if snapshot.kind is ClusterKind.CLASSIC else ""
            return _Cluster(name, False, stored, engines=len(snapshot.engines), no_backups=why)
        pins_volumes = name not in self.pins.shared
        try:
            async with asyncio.timeout(READ_S):
                swarm = await self.pins.read(name, await self.clusters.manager(name), volumes)
        except (NotFoundError, NotReadyError, UnavailableError, TimeoutError):
            return _Cluster(name, pins_volumes, stored)
        sites = {volume: site_of(swarm, volume) for volume in volumes} if pins_volumes else {}
        return _Cluster(name, pins_volumes, stored, swarm, sites)
