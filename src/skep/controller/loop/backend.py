"""The interface between the reconciler and its backends: machine groups and workloads."""

from collections.abc import Awaitable, Callable, Sequence
from dataclasses import dataclass
from typing import Protocol

from skep.model.errors import NotReadyError
from skep.model.spec import Key
from skep.model.state import Desired, Entry, Member, Observed, Record
from skep.ports import Actuator, Advance
from skep.store.documents import SpecDocument


@dataclass(frozen=True, slots=True)
class DrainScope:
    """The groups among which only one machine may be drained at a time: those of one Swarm.

    cluster: the group's Swarm, or "" if it has none.
    beside: the other groups in that Swarm.
    drain_wait_s: the drain timeout.
    """

    cluster: str = ""
    beside: tuple[Key, ...] = ()
    drain_wait_s: float = 0.0


ALONE = DrainScope()
"""The scope of an object that shares no Swarm with other groups."""


@dataclass(frozen=True, slots=True)
class Resolved:
    """A spec translated for the planner, with an actuator bound to that spec.

    record: includes values pinned while resolving, such as the image digest.
    actuator: a running action keeps its actuator even if the spec changes.
    cluster: empty if the object has no cluster, or it is unknown.
    poll_s: polling interval for plugins without an event stream.
    refusal: a hold that only the user can clear. Dry runs show it too.
    share: the other groups of a group's Swarm.
    discard_canary: removes a service's canary. Called when the workload is held, deleted or freed.
    before_acting: stores a group's home. A reconcile calls it, and a dry run does not.
    lingers: why a deleted object must stay although it has no members, if so.
    """

    desired: Desired
    record: Record
    actuator: Actuator
    cluster: str = ""
    poll_s: float | None = None
    refusal: str = ""
    share: DrainScope = ALONE
    discard_canary: Callable[[], Awaitable[None]] | None = None
    before_acting: Callable[[], Awaitable[None]] | None = None
    lingers: str = ""


class Backend(Protocol):
    """Translates the specs of one kind into desired state and actuators."""

    async def resolve(self, document: SpecDocument, record: Record, world: Sequence[SpecDocument]) -> Resolved:
        """Resolve a spec. A missing dependency is a hold, not an error.

        `world` holds the specs of all groups. For a group, it also holds those of all workloads, and for a workload,
        the deleted ones with its mounts.
        """

    async def forgotten(self, document: SpecDocument, world: Sequence[SpecDocument]) -> None:
        """Drop the state kept for an object whose deletion is complete. Idempotent."""


class UnavailableActuator:
    """Implements ports.Actuator without a usable cluster: returns a fixed observation and rejects all actions."""

    def __init__(self, left: Observed) -> None:
        self._left = left

    async def observe(self, desired: Desired) -> Observed:
        return self._left

    async def create(self, desired: Desired, entry: Entry, advance: Advance) -> None:
        raise self._nothing()

    async def start(self, desired: Desired, member: Member) -> None:
        raise self._nothing()

    async def stop(self, desired: Desired, member: Member) -> None:
        raise self._nothing()

    async def update(self, desired: Desired, member: Member, entry: Entry, advance: Advance) -> None:
        raise self._nothing()

    async def adopt(self, desired: Desired, member: Member, advance: Advance) -> None:
        raise self._nothing()

    async def remove(self, desired: Desired, member: Member, entry: Entry, advance: Advance) -> None:
        raise self._nothing()

    def _nothing(self) -> NotReadyError:
        return NotReadyError("the workload's cluster is unavailable")
