"""Tells a service when to wait for its cluster's groups: while they load its image or change machines.

If a drain stops a task that an update has just created, the Swarm counts a failure and pauses the update.
"""

from collections.abc import Callable, Sequence
from typing import Protocol

from skep.controller.clusters.machine_identity import image_drift
from skep.controller.clusters.topology import Topology
from skep.controller.loop.observations import KeyState, Observations
from skep.controller.loop.reconciler import LastReconcile
from skep.controller.state.image_digests import has_tag_moved
from skep.controller.state.revisions import revision_at, sized_like
from skep.controller.workloads.swarm.group_images import GroupImages, lists
from skep.model.docker.images import same_image
from skep.model.plan import ActionKind, NoteKind
from skep.model.spec import GroupSpec, Key, Kind
from skep.model.state import Record
from skep.planner.data_blocks import holds_data, is_fallback
from skep.planner.members import is_current
from skep.ports import Clock
from skep.specs.canonical import to_json
from skep.store.documents import SpecDocument, spec_of

GROUP_IDLE_MAX_S = 60.0
"""Services stop waiting for a group that has been idle for this long.

A new machine has joined by then, and any other obstacle may be permanent.
"""

_MOVES = frozenset({ActionKind.CREATE, ActionKind.DRAIN, ActionKind.DESTROY})

_NEEDS_USER = frozenset({NoteKind.ROLL_REFUSED, NoteKind.PAUSED})
"""Obstacles that only the user can clear. Services do not wait for these."""


class Readiness(Protocol):
    """The reasons for a service to wait for its cluster's groups."""

    async def pending_image(self, cluster: str, image: str, world: Sequence[SpecDocument], *, pins: bool) -> str:
        """Describe the groups that are still loading this image, or return "".

        `pins`: the tag is about to be pinned, so a rebuild since the groups' last observation counts too.
        """

    async def moves(self, cluster: str, world: Sequence[SpecDocument]) -> str:
        """Describe the groups that are draining machines or changing them for a new spec, or return ""."""


class GroupReadiness:
    """Implements Readiness from the groups' specs, their actions in flight and their last observations."""

    def __init__(
        self,
        topology: Topology,
        observations: Observations,
        clock: Clock,
        images: GroupImages | None = None,
        wake: Callable[[Key], None] = lambda key: None,
    ) -> None:
        self._topology = topology
        self._observations = observations
        self._clock = clock
        self._images = images
        self._wake = wake
        self._idle: dict[Key, tuple[int, float]] = {}

    async def pending_image(self, cluster: str, image: str, world: Sequence[SpecDocument], *, pins: bool) -> str:
        late = [str(d.key) for d in self._on(cluster, world) if not d.removed and await self._lacks(d, image, pins)]
        return f"image {image} is not yet loaded on all machines of {', '.join(late)}" if late else ""

    async def moves(self, cluster: str, world: Sequence[SpecDocument]) -> str:
        if self._observations.is_draining(cluster):
            return "a node is being drained (see `skep node ls`)"
        if turn := self._observations.drains().maintained.get(cluster):
            return turn.why
        moving = [str(d.key) for d in self._on(cluster, world) if await self._is_moving(d)]
        return f"machines of {', '.join(moving)} are being added, replaced or removed" if moving else ""

    def _on(self, cluster: str, world: Sequence[SpecDocument]) -> list[SpecDocument]:
        here = {p.key for p in self._topology.places(world) if p.cluster == cluster and p.key.kind is Kind.GROUP}
        return [d for d in world if d.key in here]

    async def _lacks(self, document: SpecDocument, image: str, pins: bool) -> bool:
        """Whether a machine of the group still lacks the image.

        Asks the machines, unless the last observation is enough to rule it out.
        """
        spec = spec_of(document.spec)
        if self._images is None or not isinstance(spec, GroupSpec) or not lists(spec, image):
            return False
        state = await self._observations.key_state(document.key)
        seen = _seen_of(document, state)
        drifts = {image_drift(listed) for listed in spec.images if same_image(listed, image)}
        is_noticed = seen is None or any(drifts.intersection(member.drift) for member in seen.observed.members)
        leaving = {e.member for e in state.record.ledger.entries if e.kind in (ActionKind.DRAIN, ActionKind.DESTROY)}
        healthy = {member.id for member in seen.observed.members if member.healthy} if seen and pins else set()
        lacks = (pins or is_noticed) and await self._images.is_outdated(spec, image, leaving, healthy)
        if lacks and not is_noticed:
            self._wake(document.key)  # its reconcile copies the new build
        return lacks

    async def _is_moving(self, document: SpecDocument) -> bool:
        """Whether the group is changing machines. Uses spec and ledger, since its reconcile may be running now."""
        state = await self._observations.key_state(document.key)
        if state.seen is not None and state.seen.observed.elsewhere:
            return False
        under_way = {e.kind for e in state.record.ledger.entries}
        if state.record.settled == document.generation:
            self._idle.pop(document.key, None)
            return ActionKind.DRAIN in under_way
        seen = _seen_of(document, state)
        if under_way & _MOVES or (seen is not None and seen.desired.hold_drain and not _only_data_is_left(seen)):
            self._idle.pop(document.key, None)
            return True
        needs_user = seen is not None and (
            _only_data_is_left(seen) or any(n.kind in _NEEDS_USER for n in seen.plan.notes)
        )
        return not needs_user and self._idle_s(document) < GROUP_IDLE_MAX_S

    def _idle_s(self, document: SpecDocument) -> float:
        """Return how long the group has been idle in this generation."""
        now_s = self._clock.monotonic_s()
        generation, since_s = self._idle.get(document.key, (0, now_s))
        if generation != document.generation:
            since_s = now_s
        self._idle[document.key] = (document.generation, since_s)
        return now_s - since_s


def _only_data_is_left(seen: LastReconcile) -> bool:
    """Whether the group holds machines for their data, and has finished with all others."""
    others = (member for member in seen.observed.members if not holds_data(seen.desired, member))
    is_held = any(note.kind is NoteKind.HOLDS_DATA for note in seen.plan.notes)
    is_held = is_held or any(map(is_fallback, seen.observed.members))
    return is_held and all(member.healthy and is_current(seen.desired, member) for member in others)


def _seen_of(document: SpecDocument, state: KeyState) -> LastReconcile | None:
    """Return the last observation, if it is of the newest generation."""
    seen = state.seen
    return seen if seen is not None and seen.desired.generation == document.generation else None


def has_unsettled_template(document: SpecDocument, record: Record) -> bool:
    """Whether the template differs from the settled one. False for a new workload and after a rollback."""
    if document.removed or not record.settled:
        return False
    if record.settled == document.generation or has_tag_moved(record):
        return has_tag_moved(record)
    before = revision_at(document.history, record.settled)
    return before is None or to_json(sized_like(spec_of(before.spec), spec_of(document.spec))) != document.spec
