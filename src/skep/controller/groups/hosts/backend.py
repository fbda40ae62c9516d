"""The backend for groups of hosts. It passes all other groups on to the backend for machines."""

import asyncio
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import replace
from functools import partial

from skep.controller.clusters.topology import Place, Topology, removed_first, why_no_cluster
from skep.controller.groups.hosts.actuator import HostActuator
from skep.controller.groups.hosts.group import HostGroup, HostParts, listed_by
from skep.controller.loop.backend import Backend, DrainScope, Resolved
from skep.controller.state.revisions import apply_pause, as_settled
from skep.controller.state.specs import SpecCatalog
from skep.model.errors import BugError, UnavailableError
from skep.model.spec import GroupSpec, Key, Kind, Spec
from skep.model.state import Desired, Limits, Observed, Record, Role
from skep.model.views.views import EffectView
from skep.planner import hosts
from skep.planner.plan_builder import BURST_MAX
from skep.specs.canonical import to_json
from skep.store.documents import SpecDocument, spec_of

FREED_POLL_S = 10.0


class HostGroups:
    """Finds the groups of hosts among specs. `applying` is held while one request stores its groups."""

    def __init__(self, catalog: SpecCatalog, topology: Topology, parts: HostParts) -> None:
        self._catalog = catalog
        self.topology = topology
        self.parts = parts
        self.applying = asyncio.Lock()
        self._released = asyncio.Event()

    async def stored(self, request: Iterable[Spec] = ()) -> list[SpecDocument]:
        """The groups' documents, as they will be once the request is stored."""
        sent = {s.key: SpecDocument(s.key, "", 0, False, to_json(s), ()) for s in request if isinstance(s, GroupSpec)}
        return list(({document.key: document for document in await self._catalog.list(Kind.GROUP)} | sent).values())

    def among(self, documents: Sequence[SpecDocument]) -> dict[Key, HostGroup]:
        """The groups of hosts among these documents."""
        groups = [document for document in documents if document.key.kind is Kind.GROUP]
        found = map(self._group, groups, self.topology.places(groups))
        return {group.spec.key: group for group in found if group is not None}

    def _group(self, document: SpecDocument, place: Place) -> HostGroup | None:
        """Read a group of hosts from its document, or return None for any other group.

        A pause withholds new labels. It does not withhold the hosts, or the way to log in to them.
        """
        spec = spec_of(document.spec)
        plugin = self.topology.lender(spec)
        if plugin is None or not isinstance(spec, GroupSpec):
            return None
        settled = spec_of(as_settled(document).spec)
        membership = self.topology.membership(settled) if isinstance(settled, GroupSpec) else None
        if not membership:
            return None
        addresses = () if document.removed else spec.allocation.logical_ids
        listed = {address: plugin.host(spec.instance.properties, address) for address in addresses}
        return HostGroup(
            spec, plugin, place.cluster, membership.role, membership.labels, listed, membership.address_pool
        )

    async def listed(self, cluster: str) -> Mapping[str, str]:
        """The group that lists each host. Waits for an apply to finish: a host that moves must not look removed."""
        async with self.applying:
            return listed_by(self.among(await self.stored()).values(), cluster)

    async def place_of(self, key: Key) -> Place | None:
        """The place of a stored group of hosts; None for any other key."""
        groups = await self.stored() if key.kind is Kind.GROUP else []
        found = (
            place
            for document, place in zip(groups, self.topology.places(groups), strict=True)
            if document.key == key and self.topology.lender(spec_of(document.spec))
        )
        return next(found, None)

    async def state_after(
        self, spec: GroupSpec, request: Sequence[Spec], volumes: Mapping[str, tuple[str, ...]]
    ) -> tuple[Desired, Observed]:
        """The state once `spec` is applied together with `request`, from the last logins and the last list of nodes.

        `volumes` are the pinned ones of each host.
        """
        groups = self.among(await self.stored([*request, spec]))
        return await self._state(groups[spec.key], groups.values(), volumes, frees=False)

    async def removal_effects(self, key: Key, *, leave: bool) -> tuple[EffectView, ...]:
        """What deleting the group would do to each host. Without `leave`, the hosts stay in their Swarm."""
        groups = self.among([replace(d, removed=True) if d.key == key else d for d in await self.stored()])
        return hosts.host_effects(*await self._state(groups[key], groups.values(), {}, frees=not leave))

    async def _state(
        self, group: HostGroup, groups: Iterable[HostGroup], volumes: Mapping[str, tuple[str, ...]], *, frees: bool
    ) -> tuple[Desired, Observed]:
        observation = await self.parts.observe(
            group, listed_by(groups, group.cluster), self.parts.nodes.get(group.cluster)
        )
        observed = hosts.observe(observation)
        members = tuple(replace(member, volumes=volumes.get(member.id, ())) for member in observed.members)
        return replace(desired_of(group, 0), frees=frees), replace(observed, members=members)

    async def release(self, place: Place, *, dissolved: bool = False) -> None:
        """Forget a freed or deleted group. Its cluster stays while objects need skep's way to the managers."""
        await self.parts.roster.release(place.key.name)
        clusters = self.parts.clusters
        is_ended = dissolved or clusters.is_in_settings(place.cluster) or place.cluster not in clusters.on_hosts()
        if place.role is Role.MANAGER and is_ended:
            await self._forget(place.cluster)
        await self.forget_unused(without=place.key)
        self._released.set()

    async def forget_unused(self, without: Key | None = None) -> bool:
        """Forget the clusters of freed managers that no object uses any longer. Returns whether others remain."""
        groups = [document for document in await self._catalog.list(Kind.GROUP) if document.key != without]
        freed = self.parts.clusters.on_hosts() - self.topology.formed(groups)
        objects = [document for document in await self._catalog.list() if document.key != without] if freed else []
        used = {place.cluster for place in self.topology.places(objects)}
        for cluster in sorted(freed - used):
            await self._forget(cluster)
        return bool(freed & used)

    async def _forget(self, cluster: str) -> None:
        await self.parts.clusters.forget(cluster)
        self.parts.nodes.pop(cluster, None)

    async def run(self) -> None:
        """Let the clusters of freed managers end with their last object."""
        try:
            while True:
                self._released.clear()
                while await self._any_freed():
                    await self.parts.clock.sleep(FREED_POLL_S)
                await self._released.wait()
        finally:
            self.parts.logins.cancel()

    async def _any_freed(self) -> bool:
        try:
            return bool(self.parts.clusters.on_hosts()) and await self.forget_unused()
        except UnavailableError:
            return True


def desired_of(group: HostGroup, generation: int) -> Desired:
    """The desired state of a group of hosts.

    Hosts join before others leave, so the surge is unlimited. Only the quorum rules and drains slow a change.
    """
    count = len(group.hosts)
    return Desired(
        group.spec.key,
        generation,
        count,
        hosts.LISTED,
        slots=tuple(group.hosts),
        max_surge=BURST_MAX,
        max_unavailable=max(1, count),
        role=group.role,
        hosts=True,
    )


class HostBackend:
    """A `Backend` that resolves the groups of hosts, and passes all other groups on to `machines`."""

    def __init__(
        self, groups: HostGroups, machines: Backend, limits: Limits, drain_wait_s: float, poll_s: float
    ) -> None:
        self._groups = groups
        self._machines = machines
        self._parts = groups.parts
        self._limits = limits
        self._drain_wait_s = drain_wait_s
        self._poll_s = poll_s

    async def resolve(self, document: SpecDocument, record: Record, world: Sequence[SpecDocument]) -> Resolved:
        topology = self._groups.topology
        parts = self._parts
        if topology.lender(spec_of(document.spec)) is None:
            return await self._machines.resolve(document, record, world)
        groups = self._groups.among(world)
        places = topology.places(world)
        place = next(candidate for candidate in places if candidate.key == document.key)
        if (group := groups.get(document.key)) is None:
            raise BugError(f"{document.key} holds hosts that join no Swarm")
        is_formed = bool(place.cluster and await parts.swarm_id(place.cluster))
        if is_formed and place.role is Role.WORKER:
            record = replace(record, made_in=place.cluster)
        frees = document.removed and not document.leave
        no_cluster = "" if frees else why_no_cluster(place, record, topology.names(world))
        ends = document.removed and parts.clusters.is_deleted(place.cluster, places)
        desired = replace(
            desired_of(group, document.generation),
            removed=document.removed,
            frees=frees,
            spec_ms=document.spec_ms,
            formed=is_formed or place.role is Role.WORKER,
            hold=no_cluster,
            hold_removal=(removed_first(place, places) or no_cluster) if document.removed else "",
            drains_max=0 if ends or frees else 1,
            limits=self._limits,
        )
        listed = listed_by(groups.values(), place.cluster)
        listed_now = partial(self._groups.listed, place.cluster)
        actuator = HostActuator(group, parts, listed, listed_now, self._drain_wait_s, adopts=document.adopt, ends=ends)
        beside = tuple(p.key for p in places if p.cluster == place.cluster and p.role and p.key != place.key)
        return Resolved(
            apply_pause(desired, document, as_settled(document)),
            record,
            actuator,
            place.cluster,
            self._poll_s,
            refusal="" if document.removed else no_cluster,
            share=DrainScope(place.cluster, beside, self._drain_wait_s) if desired.drains_max else DrainScope(),
            before_acting=actuator.prepare,
        )

    async def forgotten(self, document: SpecDocument, world: Sequence[SpecDocument]) -> None:
        topology = self._groups.topology
        if topology.lender(spec_of(document.spec)) is None:
            await self._machines.forgotten(document, world)
            return
        place = next(candidate for candidate in topology.places(world) if candidate.key == document.key)
        await self._groups.release(place, dissolved=document.leave)
