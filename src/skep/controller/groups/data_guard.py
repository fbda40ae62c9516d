"""Keeps groups from removing a machine or host that holds pinned data, or a copy that a move may still need.

A *pin* ties a volume to the node that has its data, by a node label and a stored record. A *fallback* is the copy
that a move leaves on the old node, until the service runs well on the new one.

The planner learns each machine's volumes from its observation. That may be old or incomplete, so every step of a
removal asks the Swarm and the store again.
"""

from collections.abc import Awaitable, Callable, Iterable, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, replace
from functools import partial
from random import Random

from skep.controller.clusters.registry import ClusterRegistry
from skep.controller.groups.move_advice import MoveAdviser
from skep.controller.loop.backend import Backend, Resolved, UnavailableActuator
from skep.controller.volume_pins import Pins, change_mark
from skep.model import suggest
from skep.model.errors import NotFoundError, NotReadyError, RejectedError, SkepError, UnavailableError
from skep.model.plan import HostChange
from skep.model.state import HEALTH, Desired, Entry, Life, Member, Observed, Phase, Record, Role
from skep.model.swarm.nodes import Availability, drain_of, summary_of
from skep.model.swarm.service_drain import OWN_LABELS
from skep.model.volume_backups.transfers import Reservation
from skep.model.volumes.copy_marks import marks_on
from skep.model.volumes.volumes import Pin, VolumeState, volumes_on
from skep.node_drain import NodeDrain
from skep.planner.volume_backups.marks import needs_fallback, released
from skep.planner.volume_backups.old_copies import can_still_be_saved
from skep.planner.volumes.sites import SwarmData
from skep.ports import Actuator, Advance, Clock, Engine
from skep.store.documents import SpecDocument
from skep.system.logs import log

_OUTSIDE_THE_SWARM = frozenset({Phase.LEAVE, Phase.DESTROYED})
"""The steps of a removal at which the machine has no node."""


@dataclass(frozen=True, slots=True)
class DataGuard:
    """A `Backend` that wraps the one for groups, and guards the actuators of a Swarm's groups."""

    groups: Backend
    pins: Pins
    clusters: ClusterRegistry
    clock: Clock
    adviser: MoveAdviser

    async def resolve(self, document: SpecDocument, record: Record, world: Sequence[SpecDocument]) -> Resolved:
        resolved = await self.groups.resolve(document, record, world)
        cluster = resolved.cluster
        actuator = resolved.actuator
        if resolved.desired.role is None or cluster in self.pins.shared or isinstance(actuator, UnavailableActuator):
            return resolved
        known_since_s = min((revision.when_s for revision in document.history if revision.generation == 1), default=0.0)
        advise = partial(self.adviser.advised, cluster, resolved.share.beside, record.ledger)
        return replace(resolved, actuator=_Guarded(actuator, self, cluster, known_since_s, advise))

    async def forgotten(self, document: SpecDocument, world: Sequence[SpecDocument]) -> None:
        await self.groups.forgotten(document, world)


def _volumes_of(member: Member, pins: Iterable[Pin]) -> set[str]:
    """The volumes whose records point to the machine. The copy of a service that has strayed there counts too."""
    node = member.node

    def is_here(pin: Pin) -> bool:
        if pin.machine == member.id or node is None:
            return pin.machine == member.id
        has_rejoined = not pin.machine and (pin.hostname, pin.address) == (node.hostname, node.address)
        return pin.node_id == node.id or has_rejoined or pin.strayed_to == (node.hostname or node.id)

    return {pin.volume for pin in pins if not pin.exempt and is_here(pin)}


class _Guarded:
    """An actuator that adds each machine's volumes to the observation, and checks each removal.

    `known_since_s` is when the group was first applied, or 0 if that is long ago.
    """

    def __init__(
        self,
        inner: Actuator,
        guard: DataGuard,
        cluster: str,
        known_since_s: float,
        advise: Callable[[Desired, Observed], Awaitable[Observed]],
    ) -> None:
        self._inner = inner
        self._guard = guard
        self._cluster = cluster
        self._known_since_s = known_since_s
        self._advise = advise
        self._is_silent = False
        self.create = inner.create
        self.start = inner.start
        self.stop = inner.stop
        self.update = inner.update
        self.adopt = inner.adopt

    async def observe(self, desired: Desired) -> Observed:
        observed = await self._inner.observe(desired)
        pins = await self._guard.pins.stored(self._cluster) if self._cluster else {}
        self._is_silent = HEALTH in observed.silent
        busy = self._guard.pins.transfers.busy_nodes(self._cluster)
        members = tuple(_with_volumes(machine, pins, busy) for machine in observed.members)
        if on_trial := {volume for member in members if member.node for volume in member.node.fallbacks}:
            with suppress(NotFoundError, NotReadyError, UnavailableError):
                await self._end_trials(on_trial)
        return await self._advise(desired, replace(observed, members=members))

    async def _end_trials(self, volumes: set[str]) -> None:
        """Release the fallbacks of those volumes whose services run well. The next observation shows that.

        A copy with writes that nothing else has stays, unless its machine is dead and needs replacing.
        """
        pins = self._guard.pins
        clusters = self._guard.clusters
        cluster = self._cluster
        if not pins.transfers.is_leading:
            return
        manager = await clusters.manager(cluster)
        data = await pins.read(cluster, manager, volumes)
        for node in data.nodes:
            for volume in sorted(volumes.intersection(summary_of(node).fallbacks)):
                if can_still_be_saved(pins.transfers.document(cluster, volume), pins.transfers.unfinished(), node):
                    continue
                if not needs_fallback(data, volume, self._guard.clock.wall_s()):
                    await change_mark(manager, node.id, volume, partial(released, marks_on(node)[volume]))
                    clusters.announce(cluster)

    async def remove(self, desired: Desired, member: Member, entry: Entry, advance: Advance) -> None:
        """Remove a machine, unless it turns out to hold data.

        Such a removal is undone, and ends without an error. The next plan reports the hold.
        """
        if desired.removed or not self._cluster or entry.host is HostChange.DEMOTE:
            await self._inner.remove(desired, member, entry, advance)
            return
        is_inherited = desired.role is Role.WORKER and member.created_s < self._known_since_s
        removal = _Removal(self._guard, self._cluster, member, entry, advance, self._is_silent or is_inherited)
        try:
            await self._inner.remove(desired, member, entry, removal.advance)
        except SkepError:
            if not removal.found:
                raise
            log.warning("a machine holds data and stays", machine=member.id, volumes=sorted(removal.found))
            await removal.undo()


def _in_transfer(member: Member, busy: Mapping[str, Reservation]) -> Sequence[str]:
    """The volumes that are being copied from or to the machine."""
    use = busy.get(member.node.id) if member.node else None
    if not use:
        return ()
    return use.volumes or (f"scratch of stack {use.stack}",)


def _with_volumes(member: Member, pins: Mapping[str, Pin], busy: Mapping[str, Reservation]) -> Member:
    """Return the member with all volumes that keep it: pinned ones, those in transfer, and fallbacks."""
    volumes = _volumes_of(member, pins.values()).union(member.node.volumes if member.node else ())
    volumes.update(_in_transfer(member, busy), member.node.fallbacks if member.node else ())
    return replace(member, volumes=tuple(sorted(volumes))) if volumes and member.life is not Life.GONE else member


class _Removal:
    """The checks of one removal. `may_have_joined`: the machine may be in a Swarm, even if skep knows of none."""

    def __init__(
        self, guard: DataGuard, cluster: str, member: Member, entry: Entry, advance: Advance, may_have_joined: bool
    ) -> None:
        self._pins = guard.pins
        self._cluster = cluster
        self._member = member
        self._entry = entry
        self._swarm = NodeDrain(guard.clusters, cluster, guard.clock, Random(entry.request))
        self._advance = advance
        self._may_have_joined = may_have_joined
        self._has_looked = False
        self.found: set[str] = set()

    async def advance(self, phase: Phase) -> None:
        """Permit the next step of the removal. Raises RejectedError instead if the machine holds data."""
        async with self._pins.lock(self._cluster):
            labelled = await self._ask_swarm(phase)
            stored = _volumes_of(self._member, (await self._pins.stored(self._cluster)).values())
            stored.update(_in_transfer(self._member, self._pins.transfers.busy_nodes(self._cluster)))
        if self._member.life is not Life.GONE and (labelled or stored):
            self.found = stored.union(labelled)
            raise RejectedError(f"machine {self._member.id} holds volume {', '.join(sorted(self.found))}")
        await self._advance(phase)

    async def _ask_swarm(self, phase: Phase) -> Sequence[str]:
        """Return the volumes whose label the node has now. The first step also completes the records."""
        is_outside = phase in _OUTSIDE_THE_SWARM
        node = self._member.node
        if is_outside and (self._has_looked or self._entry.phase is not Phase.BEGUN):
            return ()
        try:
            manager = await self._swarm.manager()
        except NotReadyError:
            if is_outside and node is None and not self._may_have_joined:
                return ()  # its Swarm was never formed
            raise
        if not self._has_looked:
            await self._look(manager)
            self._has_looked = True
        nodes = await manager.nodes({"id": [node.id]}) if node else ()
        return [volume for found in nodes for volume in (*volumes_on(found), *summary_of(found).fallbacks)]

    async def _look(self, manager: Engine) -> None:
        """Record the volumes of skep's services that the store lacks, as after an upgrade or a lost state."""
        data = await self._pins.read(self._cluster, manager)
        for site in await self._pins.sites(self._cluster, data):
            pin = site.pin
            volume = site.volume
            if pin is None and site.state is VolumeState.LOST and self._is_unaccounted():
                raise RejectedError(
                    f"it has no node, and may hold volume {volume}, whose node has left the Swarm. Name the node that "
                    f"has the data with `skep volume pin {volume} NODE`, "
                    f"or start without it by adding `{suggest.accept_loss(volume)}`"
                )
            is_new = pin is not None and volume not in data.pins and site.state is not VolumeState.SPLIT
            if pin and is_new and (pin.labelled or await self._is_own_data(data, pin)):
                await self._pins.change(self._cluster, manager, volume, pin)

    def _is_unaccounted(self) -> bool:
        """Whether the machine may have been a node, although it has none now."""
        member = self._member
        return member.node is None and member.life is not Life.GONE and self._may_have_joined

    async def _is_own_data(self, data: SwarmData, pin: Pin) -> bool:
        """Whether one of skep's services uses the volume, and its data is local to the node."""
        nodes = [node for node in data.nodes if node.id == pin.node_id]
        is_own = any(OWN_LABELS.issubset(service.labels) for service in data.users(pin.volume))
        return is_own and not (await self._pins.look_for(self._cluster, pin.volume, nodes)).remote

    async def undo(self) -> None:
        """Let the node take tasks again, unless a user has drained it."""
        seen = self._member.node
        nodes = await (await self._swarm.manager()).nodes({"id": [seen.id]}) if seen else ()
        was_active = self._entry.phase is not Phase.BEGUN or (seen and seen.availability is Availability.ACTIVE)
        for node in nodes:
            await self._swarm.moves.end(node)
            if was_active and drain_of(node) is None:
                await self._swarm.update(node, lambda now: now.availability == "active", availability="active")
