"""Adopts containers that have a workload's name but were not created by skep (W21).

For example, the state manager of 2015 set only the label `swarm.cluster.state`. Container labels are immutable, so
adoptions are kept in the store for as long as the workload or its freed spec (W20).
"""

import asyncio
from collections import Counter
from collections.abc import Callable, Collection, Iterable, Mapping, Sequence
from dataclasses import dataclass, field, replace
from itertools import count
from weakref import WeakValueDictionary

from skep.controller.workloads.containers.engine_listings import LISTING_S
from skep.controller.workloads.containers.inventory import Found, Listing
from skep.controller.workloads.ownership import OwnerProbes
from skep.model.docker.engine import Container
from skep.model.errors import NotReadyError, RejectedError, SkepError
from skep.model.plan import ActionKind
from skep.model.spec import Key, Port, WorkloadSpec
from skep.model.state import Adopted, AdoptedContainers, Desired, Entry, Life, Member
from skep.planner.members import ENDED
from skep.planner.render import container_spec
from skep.planner.render.service_spec import STATE_LABEL
from skep.ports import Engine, Store
from skep.store.documents import SpecDocument, adopted_path, decode, encode, spec_path

# --- Choosing containers

NAMED_MAX = 5
"""Maximum containers named in a message."""


@dataclass(frozen=True, slots=True)
class AdoptionChoice:
    """The result of choosing containers to adopt.

    slots: replica numbers of the chosen containers, by ID.
    refused: why each other container was not chosen; empty unless adoption was requested.
    unsure: engines whose containers could not be checked.
    """

    slots: Mapping[str, str] = field(default_factory=dict)
    refused: Mapping[str, str] = field(default_factory=dict)
    unsure: frozenset[str] = frozenset()


@dataclass(frozen=True, slots=True)
class AdoptionRoom:
    """A workload's room for more replicas: `room` in total, and `room_on` per engine (None for no limit).

    taken: replica numbers in use or reserved.
    coming: replica numbers of adoptions in flight, by container ID.
    """

    room: int
    room_on: Mapping[str, int] | None
    taken: Collection[str]
    coming: Mapping[str, str]


@dataclass(frozen=True, slots=True)
class Adopter:
    """Checks candidates against a workload's spec, its `image` and its eligible engines (`sources`)."""

    spec: WorkloadSpec
    image: str
    sources: Collection[str]
    engine: Callable[[str], Engine]

    async def choose(
        self, place: AdoptionRoom, listing: Listing, unowned: Iterable[Found], hold: str
    ) -> AdoptionChoice:
        """Choose the containers to adopt. Jobs and workloads on `hold` adopt none."""
        offered = [f for f in unowned if container_spec.life_of(f.container) is not Life.DEAD]
        if not offered:
            return AdoptionChoice()
        reason = "it is a job" if self.spec.restart.once else (hold or _awaited_listings(listing))
        if reason or place.room <= 0:
            return choose(replace(place, room=0), offered, {f.container.id: reason for f in offered if reason})
        images = await self._images({f.source for f in offered if not f.stale})
        mismatches = {f.container.id: self._mismatch(f, images) for f in offered}
        unsure = frozenset(s for s, image in images.items() if image is None)
        return replace(choose(place, offered, {id: why for id, why in mismatches.items() if why}), unsure=unsure)

    async def check(self, source: str, id: str) -> None:
        """Check a chosen container again. Raises RejectedError on a mismatch, and NotReadyError if inspecting fails."""
        found = await self.engine(source).container(id)
        image = await self._image(source)
        if found is None or image is None:
            raise NotReadyError(f"container {id[:12]} can't be adopted: inspecting it on {source} failed")
        if why := mismatch(self.spec, found, image):
            raise RejectedError(f"container {found.name} on {source} can't be adopted: {why}")

    def _mismatch(self, found: Found, images: Mapping[str, str | None]) -> str:
        """Return why the container cannot be adopted, or ""."""
        if found.stale or images[found.source] is None:
            return "its engine is unreachable"
        if found.source not in self.sources:
            return "its engine does not match Constraints"
        return mismatch(self.spec, found.container, images[found.source] or "")

    async def _images(self, sources: Iterable[str]) -> Mapping[str, str | None]:
        """Return the image's ID on each engine: "" if missing, None if the engine did not respond."""
        asked = tuple(sources)
        return dict(zip(asked, await asyncio.gather(*map(self._image, asked)), strict=True))

    async def _image(self, source: str) -> str | None:
        try:
            async with asyncio.timeout(LISTING_S):
                image = await self.engine(source).image(self.image)
        except (SkepError, TimeoutError):
            return None
        return image.id if image is not None else ""


def _awaited_listings(listing: Listing) -> str:
    """Return the reason to wait for engines that have not been listed, or "".

    Otherwise, skep could adopt too many containers and then remove them.
    """
    return f"waiting for the container list of {', '.join(sorted(listing.unlisted))}" if listing.unlisted else ""


def adoption_room(
    desired: Desired, members: Sequence[Member], entries: Sequence[Entry], adopted: Mapping[str, Adopted]
) -> AdoptionRoom:
    """Compute the room for adoptions from all members, including exited ones, and the actions in flight."""
    seen = {m.request for m in members if m.request}
    making = [e for e in entries if e.kind is ActionKind.CREATE and e.request not in seen]
    alive = [m for m in members if m.life not in ENDED]
    there = Counter([*(m.source for m in alive), *(e.source for e in making)])
    most = desired.per_source_max
    return AdoptionRoom(
        room=desired.size - len(alive) - len(making),
        room_on={source: most - there[source] for source in desired.sources} if most else None,
        taken={x.slot for some in (members, entries, adopted.values()) for x in some if x.slot},
        coming={e.member: e.slot for e in entries if e.kind is ActionKind.ADOPT and e.slot},
    )


def choose(place: AdoptionRoom, unowned: Iterable[Found], mismatches: Mapping[str, str]) -> AdoptionChoice:
    """Assign replica numbers to containers not in `mismatches`. An adoption in flight keeps its number."""
    offered = sorted(unowned, key=_order)
    slots = {f.container.id: place.coming[f.container.id] for f in offered if f.container.id in place.coming}
    refused: dict[str, str] = {}
    free = (str(n) for n in count(1) if str(n) not in place.taken)
    held = Counter(f.source for f in offered if f.container.id in slots)
    for found in offered:
        id = found.container.id
        source = found.source
        if id in slots:
            continue
        full = place.room_on is not None and held[source] >= place.room_on.get(source, 0)
        is_surplus = full or len(slots) >= place.room
        if why := mismatches.get(id, "surplus" if is_surplus else ""):
            refused[id] = why
        else:
            slots[id] = next(free)
            held[source] += 1
    return AdoptionChoice(slots, refused)


def mismatch(spec: WorkloadSpec, container: Container, image_id: str) -> str:
    """Return how a listed container differs from the spec, or "".

    `image_id` is the ID of the spec's image on that engine, or "" if it is missing.
    """
    if container.state != "running":
        return "does not run"
    if not image_id or container.image_id != image_id:
        return "another image"
    return "" if _publishes(spec.ports, container) else "other ports"


def _publishes(wanted: Iterable[Port], container: Container) -> bool:
    """Whether the container publishes exactly the wanted ports. An unspecified host port matches any."""
    there = {(target, protocol) for _, target, protocol in container.ports}
    fixed = {(p.published, p.target, p.protocol) for p in wanted if p.published}
    return there == {(p.target, p.protocol) for p in wanted} and fixed <= set(container.ports)


def left_alone(workload: str, unowned: Iterable[Found], refused: Mapping[str, str]) -> str:
    """Describe the unowned containers that have not exited, or return "". `refused` says why adoption failed."""
    there = sorted((f for f in unowned if container_spec.life_of(f.container) is not Life.DEAD), key=_order)
    if not there:
        return ""
    names = ", ".join(_describe(f, refused.get(f.container.id, "")) for f in there[:NAMED_MAX])
    more = f" and {len(there) - NAMED_MAX} more" if len(there) > NAMED_MAX else ""
    advice = "Remove them if they are not needed" if refused else "Remove them, or take over matching ones with --adopt"
    return (
        f"these containers have the label {STATE_LABEL}={workload} but were not created by skep: {names}{more}. "
        f"{advice}"
    )


def _describe(found: Found, why: str) -> str:
    return f"{found.container.name} on {found.source}" + (f" ({why})" if why else "")


def _order(found: Found) -> tuple[str, str, str]:
    return found.source, found.container.name, found.container.id


# --- Stored adoptions


class Adoptions:
    """Stores adoptions under the leader's term. Writes raise StaleTermError after a change of leader.

    Without `owner_probes`, every foreign container is assumed to have a running owner.
    """

    def __init__(self, store: Store, term: int | None, owner_probes: OwnerProbes | None = None) -> None:
        self._store = store
        self._term = term
        self.owner_probes = owner_probes
        self._locks: WeakValueDictionary[Key, asyncio.Lock] = WeakValueDictionary()

    async def of(self, key: Key) -> Mapping[str, Adopted]:
        """Return the workload's adopted containers, by ID."""
        return (await self._read(key))[0]

    async def take(self, key: Key, adopted: Adopted) -> None:
        """Store an adoption. Idempotent. Raises NotReadyError if the workload was deleted or recreated (W21)."""
        lock = self._locks.setdefault(key, asyncio.Lock())
        async with lock:
            await self._require(key, adopted.uid)
            known, version = await self._read(key)
            if adopted.id not in known or known[adopted.id].uid != adopted.uid:
                await self._write(key, (known | {adopted.id: adopted}).values(), version)

    async def release(self, key: Key, containers: Collection[str]) -> None:
        """Forget containers that no longer exist."""
        lock = self._locks.setdefault(key, asyncio.Lock())
        async with lock:
            known, version = await self._read(key)
            if not known.keys().isdisjoint(containers):
                await self._write(key, (a for a in known.values() if a.id not in containers), version)

    async def forget(self, key: Key) -> None:
        """Forget all adoptions of a deleted workload."""
        await self._store.delete(adopted_path(key), term=self._term)

    async def _require(self, key: Key, uid: str) -> None:
        """Check the stored spec, which may have changed since the adoption was planned."""
        stored = await self._store.get(spec_path(key))
        document = decode(SpecDocument, stored.value) if stored else None
        if document is None or document.removed or document.uid != uid:
            raise NotReadyError(f"adoption cancelled: {key} was deleted")

    async def _read(self, key: Key) -> tuple[dict[str, Adopted], int]:
        stored = await self._store.get(adopted_path(key))
        if stored is None:
            return {}, 0
        return {a.id: a for a in decode(AdoptedContainers, stored.value).containers}, stored.version

    async def _write(self, key: Key, containers: Iterable[Adopted], version: int) -> None:
        value = encode(AdoptedContainers(key, tuple(containers)))
        await self._store.put(adopted_path(key), value, version=version, term=self._term)
