"""Observes, creates, stops and removes the containers of one workload on plain Engines."""

import asyncio
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, field, replace

from skep.controller.clusters.static import StaticClusters
from skep.controller.workloads.containers.adoption import Adopter, AdoptionChoice, Adoptions, adoption_room, left_alone
from skep.controller.workloads.containers.inventory import ContainerInventory, Found, Listing
from skep.controller.workloads.containers.launch import connect_networks, with_data_files
from skep.controller.workloads.ownership import OwnerProbe, adopted_name, owner_from_name
from skep.model import placeholders
from skep.model.docker.engine import ClusterKind, ClusterSnapshot, Container
from skep.model.docker.images import is_of_tag
from skep.model.errors import (
    BugError,
    ConflictError,
    NotFoundError,
    NotReadyError,
    RejectedError,
    SkepError,
    UnavailableError,
)
from skep.model.json import Json, JsonObject
from skep.model.phrases import CONTAINER_CREATED, CONTAINER_REMOVED, NAME_CONFLICT
from skep.model.plan import ActionKind, Reason
from skep.model.spec import WorkloadSpec
from skep.model.state import Adopted, Desired, Entry, Health, Life, Member, Observed, Phase
from skep.model.swarm.spec_time import spec_ms_of
from skep.planner.render import anonymous_volumes, container_spec, service_spec
from skep.planner.render.container_spec import STOPPED_SUFFIX, image_asked_for, matches_body
from skep.ports import Advance, Engine, InspectsContainers, can
from skep.system.logs import log

_UNHEALTHY = ".unhealthy"
"""Ends the name of a container that skep stopped for bad health. Its exit code 0 does not mean success."""


@dataclass(frozen=True, slots=True)
class ContainerWorkload:
    """The inputs of one reconcile.

    lives: UIDs of predecessors with the same name that are still being deleted.
    adopt: take over foreign and unowned containers that have the workload's name.
    rendered: the create request, without the values specific to one container.
    sources: the eligible engines.
    settled: like `rendered`, for the last template that all replicas followed.
    entries: the actions in flight when the reconcile began.
    completed: the slots that had completed by then.
    """

    spec: WorkloadSpec
    cluster: str
    kind: ClusterKind
    uid: str
    lives: frozenset[str]
    adopt: bool
    rendered: dict[str, Json]
    sources: tuple[str, ...]
    settled: dict[str, Json] = field(default_factory=dict)
    entries: tuple[Entry, ...] = ()
    completed: tuple[str, ...] = ()


@dataclass(frozen=True, slots=True)
class _Identity:
    """A container's identity: from its labels, or from the store if it was adopted (W20).

    foreign: its adoption is pending.
    half: it was renamed for an adoption that is not in the store.
    """

    slot: str
    uid: str
    fingerprint: str
    request: str = ""
    foreign: bool = False
    half: bool = False


class ContainerActuator:
    """Implements ports.Actuator for one workload spec.

    `found` holds the last observed containers, including those to adopt, for status views. `foreign` holds containers
    with the workload's name but another UID. Foreign and unowned containers are touched only to adopt them.
    """

    def __init__(
        self, workload: ContainerWorkload, static: StaticClusters, inventory: ContainerInventory, adoptions: Adoptions
    ) -> None:
        self.workload = workload
        self._static = static
        self._inventory = inventory
        self._adoptions = adoptions
        self.found: tuple[Found, ...] = ()
        self.foreign: tuple[Found, ...] = ()
        self._orphan_ids: frozenset[str] = frozenset()
        """IDs of orphaned containers to adopt."""
        self._vanished: frozenset[str] = frozenset()
        """IDs of adopted containers that no longer exist."""

    __hash__ = None  # type: ignore[assignment]

    def __eq__(self, other: object) -> bool:
        """Compare workloads and observations, so that the reconciler can reuse the older actuator."""
        if not isinstance(other, ContainerActuator) or self._inventory is not other._inventory:
            return False
        seen = (self.found, self.foreign, self._vanished)
        known = (other.found, other.foreign, other._vanished)
        return seen == known and self.workload == other.workload

    def snapshot(self) -> ClusterSnapshot:
        """Return the cached state of the engines."""
        return self._static.known(self.workload.cluster)

    def silences(self) -> dict[str, float]:
        """Return how many seconds each unreachable engine has been unreachable."""
        return self._static.silences(self.workload.cluster)

    def losses(self) -> dict[str, float]:
        """Return the monotonic time at which each unreachable engine counts as lost."""
        return self._static.losses(self.workload.cluster)

    async def observe(self, desired: Desired) -> Observed:
        """List the workload's containers, and decide which of them are its members.

        Each container with the workload's name is one of three sorts. It is *own* if it has our UID. It is *unowned* if
        no skep created it, and then `--adopt` can take it over. Otherwise it has another UID, and is an *orphan* that
        is adopted if no running skep owns that UID.
        """
        listing = await self._inventory.take(self.snapshot(), [entry.source for entry in self.workload.entries])
        adopted = await self._adopted(desired)
        identified = [(f, _identity_of(f.container, adopted)) for f in listing.found]
        unowned = [f for f, identity in identified if not identity.uid and container_spec.is_unowned(f.container)]
        owned = [
            (f, identity) for f, identity in identified if identity.uid or not container_spec.is_unowned(f.container)
        ]
        own = [(f, identity) for f, identity in owned if self._is_ours(identity)]
        others = [(f, identity) for f, identity in owned if not self._is_ours(identity)]
        alive = [f for f, _ in own if container_spec.life_of(f.container) is not Life.DEAD]
        # Adopt orphans only while replicas are missing.
        orphans = await self._orphans(desired, others) if len(alive) < max(1, desired.size) else []
        self._orphan_ids = frozenset(f.container.id for f, identity in orphans if identity.foreign)
        taken_over = {f.container.id for f, _ in orphans}
        left_over = [(f, identity) for f, identity in others if f.container.id not in taken_over]
        workload = self.workload
        # With --adopt, the containers of other UIDs become outdated members, and so are replaced.
        replaced = [(f, identity) for f, identity in left_over if workload.adopt and identity.uid != workload.uid]
        ours = [*own, *orphans, *replaced]
        members = [self._member(f, identity) for f, identity in ours]
        if stopped_ids := {f.container.id for f, _ in ours if f.container.name.endswith(STOPPED_SUFFIX)}:
            members = [_after_stop(m, desired) if m.id in stopped_ids else m for m in members]
        if workload.spec.restart.policy == "on-failure":
            members = await self._with_checked_completions(members)
        choice = AdoptionChoice()
        if self.workload.adopt and not desired.removed:
            place = adoption_room(desired, members, self.workload.entries, adopted)
            choice = await self._adopter().choose(place, listing, unowned, desired.hold)
        taken = [f for f in unowned if f.container.id in choice.slots]
        members += [self._member(f, self._identity_to_be(desired, choice.slots[f.container.id])) for f in taken]
        self.found = (*(f for f, _ in ours), *taken)
        self.foreign = () if self.workload.adopt else tuple(f for f, _ in left_over)
        await self._adopt_ended(desired, [(f, identity) for f, identity in orphans if not identity.foreign])
        self._vanished = self._gone(listing, adopted)
        left = [f for f in unowned if f.container.id not in choice.slots]
        return self._observed(listing, members, choice.unsure, left_alone(desired.key.name, left, choice.refused))

    async def _with_checked_completions(self, members: Sequence[Member]) -> list[Member]:
        """Do not count an engine's shutdown as a completion: most servers exit with code 0 when they are stopped."""
        by_age = sorted(members, key=lambda m: (m.life is not Life.DEAD, m.created_s, m.completed))
        newest = {member.slot: member for member in by_age}
        new = {m for m in members if m.completed and m.slot not in self.workload.completed}
        starts = {source: await self._started_s(source) for source in {m.source for m in new if newest[m.slot] is m}}

        def checked(member: Member) -> Member:
            if newest[member.slot] is not member:
                return replace(member, completed=0)
            if (started_s := starts[member.source]) is None:
                return replace(member, completed=0, life=Life.UNKNOWN)
            return replace(member, completed=int(member.created_s >= int(started_s)))

        return [checked(member) if member in new else member for member in members]

    async def _started_s(self, source: str) -> float | None:
        """Return the engine's start time, or None if it is unreachable."""
        if self.workload.kind is ClusterKind.CLASSIC:
            return 0.0
        try:
            return None if source in self.silences() else await self._engine(source).started_s()
        except SkepError as error:
            self._static.doubt(self.workload.cluster, source, str(error))
            return None

    async def _orphans(
        self, desired: Desired, others: Sequence[tuple[Found, _Identity]]
    ) -> list[tuple[Found, _Identity]]:
        """Return the containers that no running skep owns, each with the identity it gets on adoption.

        The content decides whether a container is current, since the key of its fingerprint is lost.
        """
        is_asked = self._adoptions.owner_probes is not None and self.workload.kind is not ClusterKind.CLASSIC
        if not is_asked or desired.removed:
            return []
        places = {
            (identity.uid, f.source) for f, identity in others if not f.stale and identity.uid != self.workload.uid
        }
        answers = await asyncio.gather(*(self._is_kept(desired, uid, source) for uid, source in places))
        with_owner = {uid for (uid, _), is_kept in zip(places, answers, strict=True) if is_kept}
        free = {self.workload.uid, *(uid for uid, _ in places)} - with_owner
        found = [(f, identity) for f, identity in others if identity.uid in free and not f.stale]
        fingerprints = await asyncio.gather(*(self._fingerprint_of(desired, f) for f, _ in found))
        orphans = []
        for (orphan, identity), fingerprint in zip(found, fingerprints, strict=True):
            foreign = container_spec.life_of(orphan.container) is Life.RUNNING
            orphans.append((orphan, replace(identity, uid=self.workload.uid, fingerprint=fingerprint, foreign=foreign)))
        return orphans

    async def _adopt_ended(self, desired: Desired, ended: Sequence[tuple[Found, _Identity]]) -> None:
        """Adopt orphans that are not running, which needs no action. A dry run stores nothing."""
        if not self.workload.uid:
            return
        for found, identity in ended:
            adopted = Adopted(found.container.id, found.source, identity.slot, identity.uid, identity.fingerprint)
            await self._adoptions.take(desired.key, adopted)

    async def _is_kept(self, desired: Desired, uid: str, source: str) -> bool:
        """Whether a running skep owns the UID. Assumes so if the engine is unreachable."""
        assert self._adoptions.owner_probes is not None
        try:
            return await self._adoptions.owner_probes.is_kept(OwnerProbe(uid, desired.generation), self._engine(source))
        except SkepError:
            return True

    async def _fingerprint_of(self, desired: Desired, found: Found) -> str:
        """Return the current fingerprint if the container matches the spec, or "". A moved tag is ignored (W40)."""
        engine = self._engine(found.source)
        workload = self.workload
        labels = found.container.labels
        name = str(workload.rendered["Image"])
        try:
            image = await engine.image(name)
            made = await engine.container_origin(found.container.id) if can(engine, InspectsContainers) else None
        except NotFoundError:  # any other error fails the reconcile, or a matching container would be replaced
            return ""
        if made is None:
            return ""
        is_held = image is not None and image.id == found.container.image_id
        if not is_held and not is_of_tag(image_asked_for(made.container), workload.spec.image):
            return ""
        written = service_spec.format_kept(labels, labels.get(service_spec.FINGERPRINT_LABEL, ""))
        rendered = container_spec.render(workload.spec, name, labels[service_spec.CONTROLLER_LABEL], written)
        if written > service_spec.FIRST_FORMAT:
            rendered = await self._placed(engine, rendered, labels.get(container_spec.SLOT_LABEL, ""))
        try:
            rendered = await with_data_files(engine, rendered)
        except RejectedError:
            return ""
        rendered = anonymous_volumes.as_created(rendered, made.container, made.image)
        return desired.fingerprint if matches_body(rendered, made.container, made.image) else ""

    def _adopter(self) -> Adopter:
        workload = self.workload
        return Adopter(workload.spec, str(workload.rendered["Image"]), workload.sources, self._engine)

    async def _adopted(self, desired: Desired) -> Mapping[str, Adopted]:
        """Return the stored adoptions of this workload and its predecessors, by container ID."""
        lives = (self.workload.uid, *self.workload.lives)
        return {a.id: a for a in (await self._adoptions.of(desired.key)).values() if a.uid in lives}

    def _identity_to_be(self, desired: Desired, slot: str) -> _Identity:
        """Return the identity that an unowned container gets once it is adopted."""
        return _Identity(slot, self.workload.uid, desired.fingerprint, foreign=True)

    def _gone(self, listing: Listing, adopted: Mapping[str, Adopted]) -> frozenset[str]:
        """Return the adopted containers that no longer exist. Empty unless every engine was listed."""
        if not adopted or listing.silent or listing.unlisted or listing.lost:
            return frozenset()
        sources = {e.source for e in self.snapshot().engines}
        there = {f.container.id for f in listing.found}
        return frozenset(a.id for a in adopted.values() if a.source in sources and a.id not in there)

    def _observed(self, listing: Listing, members: Iterable[Member], unsure: frozenset[str], beside: str) -> Observed:
        """Build the observation. `unsure` names the engines whose adoption candidates could not be checked."""
        engines = self.snapshot().engines if listing.silent else ()
        return Observed(
            members=tuple(members),
            silent=listing.silent,
            unlisted=listing.unlisted | unsure,
            lost=listing.lost,
            partitioned=listing.partitioned,
            why="; ".join(e.error for e in engines if e.source in listing.silent and e.error),
            beside=beside,
        )

    def _is_ours(self, identity: _Identity) -> bool:
        """Whether this workload owns the container. A half-finished adoption does not count (W21, W22)."""
        is_coming = identity.half and identity.uid == self.workload.uid
        return not is_coming and identity.uid in (self.workload.uid, *self.workload.lives)

    def _member(self, found: Found, identity: _Identity) -> Member:
        """Convert a container for the planner. It is outdated if it has another UID or violates the constraints.

        An exited container stays exited while its engine is unreachable, since only skep would restart it (W7).
        """
        container = found.container
        workload = self.workload
        fits = identity.uid == workload.uid and found.source in workload.sources
        life = container_spec.life_of(container)
        if found.stale and life is not Life.DEAD:
            life = Life.UNKNOWN
        succeeded = life is Life.DEAD and container.exit_code == 0 and not container.name.endswith(_UNHEALTHY)
        return Member(
            id=container.id,
            slot=identity.slot,
            fingerprint=identity.fingerprint if fits else "",
            life=life,
            health=Health.UNKNOWN if found.stale else container_spec.health_of(container),
            source=found.source,
            request=identity.request,
            created_s=container.created_s,
            drift=("owner",) if identity.foreign else (),
            running=int(life is Life.RUNNING),
            foreign=identity.foreign,
            completed=int(workload.spec.restart.may_complete and succeeded),
            detail=container_spec.detail_of(container),
            spec_ms=spec_ms_of(container.labels),
        )

    # --- Actions

    async def create(self, desired: Desired, entry: Entry, advance: Advance) -> None:
        """Create and start a container. A retry finds the earlier attempt's container by its name (W26)."""
        self._refuse_beside_others()
        engine = self._engine(entry.source)
        resumed = entry.phase is not Phase.BEGUN
        await advance(Phase.PROVISION)
        container = await self._find_earlier_attempt(engine, entry) if resumed else None
        if container is None and resumed and self._inventory.hidden.may_be_done(entry.request):
            raise _not_shown(self._name(entry), entry.source)
        if container is None:
            container = await self._create_container(engine, desired, entry)
        self._inventory.made(entry.source, container)
        log.info(CONTAINER_CREATED, key=str(desired.key), container=container.id, engine=entry.source)
        await advance(Phase.CREATED)
        # Never start a container twice, even if it has exited (W27).
        if container.state == "created":
            await self._start_new(engine, entry.source, container.id, self._template(desired, entry)[0])
        if self._vanished:
            await self._adoptions.release(desired.key, self._vanished)

    def _refuse_beside_others(self) -> None:
        """Refuse to create the first container while another workload's containers use the name."""
        if self.foreign and not self.found:
            places = ", ".join(sorted({f.source for f in self.foreign}))
            name = self.workload.spec.name
            why = (
                f"containers of another workload {name} with the same controller name exist on {places}. "
                "Remove them, choose another name, or replace them with --adopt"
            )
            raise RejectedError(NAME_CONFLICT(why=why))

    async def _find_earlier_attempt(self, engine: Engine, entry: Entry) -> Container | None:
        """Return the container of an earlier attempt. Raises RejectedError if a foreign one has the name (W25)."""
        name = self._name(entry)
        found = await engine.container(name)
        if found is not None and found.labels.get(container_spec.REQUEST_LABEL) != entry.request:
            raise RejectedError(NAME_CONFLICT(why=f"container {name} on {entry.source} was not created by skep"))
        return found

    async def _create_container(self, engine: Engine, desired: Desired, entry: Entry) -> Container:
        """Create the container, or return it if the engine has already created it."""
        body = await self._placed(engine, self._body(desired, entry), entry.slot or "")
        body, _ = container_spec.split_networks(await with_data_files(engine, body))
        try:
            id = await self._create_with_image(engine, self._name(entry), body, desired.size)
        except (ConflictError, UnavailableError) as error:
            found = await self._find_earlier_attempt(engine, entry)
            if found is not None:
                return found
            self._inventory.hidden.unanswered(entry.request)
            if isinstance(error, ConflictError) and self._inventory.hidden.is_possible:
                raise _not_shown(self._name(entry), entry.source) from error
            if isinstance(error, ConflictError):
                raise RejectedError(str(error)) from error
            raise
        labels = {name: str(value) for name, value in _mapping(body["Labels"]).items()}
        return Container(id, self._name(entry), str(body["Image"]), "created", labels, entry.began_s)

    def _name(self, entry: Entry) -> str:
        return container_spec.name_of(self.workload.spec.name, entry.slot or "", entry.request)

    def _body(self, desired: Desired, entry: Entry) -> dict[str, Json]:
        """Build the create request from the template that the entry was planned with."""
        rendered, fingerprint = self._template(desired, entry)
        uid = self.workload.uid
        slot = entry.slot or ""
        return container_spec.labelled(rendered, uid, slot, entry.request, fingerprint, desired.spec_ms)

    def _template(self, desired: Desired, planned: Entry | Member) -> tuple[JsonObject, str]:
        """Return the rendered template of a new container, and its fingerprint."""
        if desired.settled and planned.fingerprint == desired.settled:
            return self.workload.settled, desired.settled
        return self.workload.rendered, desired.fingerprint

    async def _placed(self, engine: Engine, body: dict[str, Json], slot: str) -> dict[str, Json]:
        """Fill in the placeholders. On a classic Swarm, the node is not known yet."""
        values = {placeholders.WORKLOAD: self.workload.spec.name, placeholders.NUMBER: slot}
        if self.workload.kind is not ClusterKind.CLASSIC and container_spec.asks_for_node(body):
            info = await engine.info()
            values |= {placeholders.NODE_NAME: info.name, placeholders.NODE_ID: info.id}
        return container_spec.placed(body, values)

    async def _create_with_image(self, engine: Engine, name: str, body: dict[str, Json], size: int) -> str:
        """Create the container, pulling a missing image once. Anything else missing, such as a network, is an error."""
        image = str(body["Image"])

        async def create(body: JsonObject) -> str:
            if not self.workload.spec.stack:
                return await engine.create_container(name, body)
            async with self._inventory.volumes.mounted(engine, body, size) as with_volumes:
                return await engine.create_container(name, with_volumes)

        try:
            return await create(body)
        except NotFoundError as error:
            if await engine.image(image) is not None:
                raise RejectedError(str(error)) from error
        # After a rebuild, the containerd image store finds the earlier image only by its digest alone.
        digest = image.partition("@")[2]
        if digest and await engine.image(digest) is not None:
            return await create({**body, "Image": digest})
        await engine.fetch_image(image)
        return await create(body)

    async def _start_new(self, engine: Engine, source: str, container: str, template: JsonObject) -> None:
        """Start a new container, and remove it if the start is rejected (F3)."""
        try:
            await connect_networks(engine, container, template)
            await self._start(engine, source, container)
        except (RejectedError, NotFoundError, ConflictError) as error:
            await engine.remove_container(container)
            self._inventory.removed(source, container)
            raise RejectedError(str(error)) from error

    async def _start(self, engine: Engine, source: str, container: str) -> None:
        """Start a container. Engines report many rejections as 500, so inspect it after that error (W26)."""
        try:
            await engine.start_container(container)
        except NotFoundError as error:
            if self._inventory.hidden.may_hide(container):
                raise _not_shown(container[:12], source) from error
            raise
        except UnavailableError as error:
            found = await engine.container(container)
            if found is None or found.state == "created":
                raise RejectedError(str(error)) from error
        self._inventory.started(source, container)

    async def start(self, desired: Desired, member: Member) -> None:
        """Start a container that is stopped, or was never started.

        A stopped container is renamed last: without its suffix, its exit would count as a crash or completion.
        """
        engine = self._engine(member.source)
        name = self._name_of(member)
        if not name.endswith(STOPPED_SUFFIX):
            await connect_networks(engine, member.id, self._template(desired, member)[0])
        await self._start(engine, member.source, member.id)
        if name.endswith(STOPPED_SUFFIX) and can(engine, InspectsContainers):
            await engine.rename_container(member.id, name.removesuffix(STOPPED_SUFFIX))

    def _name_of(self, member: Member) -> str:
        return next((f.container.name for f in self.found if f.container.id == member.id), "")

    async def _stop_for_later(self, engine: Engine, member: Member) -> None:
        """Stop a container so that it can be started again, with its files and anonymous volumes."""
        found = await engine.container(member.id)
        if found is None or container_spec.life_of(found) is not Life.RUNNING:
            return
        if self.workload.spec.stack:
            await self._inventory.volumes.release(engine, found)  # `docker system prune` removes stopped containers
        if not found.name.endswith(STOPPED_SUFFIX) and can(engine, InspectsContainers):
            await engine.rename_container(member.id, found.name + STOPPED_SUFFIX)
        await engine.stop_container(member.id, None)

    async def stop(self, desired: Desired, member: Member) -> None:
        """Stop a container, for a user's stop or for bad health.

        A suffix in its name keeps the exit from counting as a completion.
        """
        engine = self._engine(member.source)
        if desired.stopped:
            await self._stop_for_later(engine, member)
            return
        found = await engine.container(member.id) if desired.may_complete else None
        if found is not None and not found.name.endswith(_UNHEALTHY) and can(engine, InspectsContainers):
            await engine.rename_container(member.id, found.name + _UNHEALTHY)
        await engine.stop_container(member.id, None)

    async def update(self, desired: Desired, member: Member, entry: Entry, advance: Advance) -> None:
        raise BugError("a container is never changed in place")

    async def adopt(self, desired: Desired, member: Member, advance: Advance) -> None:
        """Check the container again and store it as ours, without a restart (W20, W21).

        An orphan is also renamed, so that its previous owner sees the adoption if it returns.
        """
        uid = self.workload.uid
        if member.id in self._orphan_ids:
            engine = self._engine(member.source)
            there = await engine.container(member.id)
            if there is not None and can(engine, InspectsContainers):
                await engine.rename_container(member.id, adopted_name(there.name, uid))
        else:
            await self._adopter().check(member.source, member.id)
        adopted = Adopted(member.id, member.source, member.slot or "", uid, member.fingerprint)
        await self._adoptions.take(desired.key, adopted)
        log.info("adopted a container", key=str(desired.key), container=member.id, engine=member.source)

    async def remove(self, desired: Desired, member: Member, entry: Entry, advance: Advance) -> None:
        """Remove a container, after a graceful stop for DRAIN. A missing container counts as removed (W12, W29)."""
        source = member.source or entry.source
        engine = self._engine(source)
        keeps_volumes = self.workload.spec.stack is not None
        if keeps_volumes and (container := await engine.container(member.id)):
            await self._inventory.volumes.release(engine, container)
        if entry.kind is ActionKind.DRAIN and entry.phase is not Phase.DESTROYED:
            if self.workload.spec.stack and entry.reason is Reason.OUTDATED and not desired.removed:
                await _ensure_image(engine, str(self.workload.rendered["Image"]))
            await advance(Phase.DRAIN)
            await engine.stop_container(member.id, None)
        await advance(Phase.DESTROYED)
        if self._inventory.hidden.may_hide(member.id) and await engine.container(member.id) is None:
            raise _not_shown(member.id[:12], source)
        failed_to_start = entry.reason is Reason.DEAD and self._name_of(member).endswith(STOPPED_SUFFIX)
        await engine.remove_container(member.id, keep_volumes=keeps_volumes or failed_to_start)
        self._inventory.removed(source, member.id)
        await self._adoptions.release(desired.key, {member.id})
        log.info(CONTAINER_REMOVED, key=str(desired.key), container=member.id, engine=source)

    def _engine(self, source: str) -> Engine:
        """Return the engine to act on. Listings decide its reachability, since actions fail for many reasons."""
        if not source:
            raise NotReadyError(f"the container's engine in cluster {self.workload.cluster} is not known yet")
        return self._static.engine(self.workload.cluster, source)


def _after_stop(member: Member, desired: Desired) -> Member:
    """Adjust a member whose container has the suffix of a stop.

    If it runs, a crash has interrupted its start, which is repeated.
    An outdated one never runs again, not even as a fallback: the data may have been migrated meanwhile.
    """
    if member.fingerprint != desired.fingerprint:
        return replace(member, fingerprint="")
    is_half_started = member.life is Life.RUNNING and not desired.stopped
    return replace(member, life=Life.STOPPED, health=Health.UNKNOWN) if is_half_started else member


async def _ensure_image(engine: Engine, image: str) -> None:
    """Pull before an outdated container stops, as Swarm does. A slow or failed pull then causes no outage."""
    if await engine.image(image) is None:
        await engine.fetch_image(image)


def _identity_of(container: Container, adopted: Mapping[str, Adopted]) -> _Identity:
    """Return a container's identity: from its stored adoption, or else from its name and labels."""
    known = adopted.get(container.id)
    labels = container.labels
    keeper = owner_from_name(container.name)
    if known is not None and keeper in ("", known.uid):
        return _Identity(known.slot, known.uid, known.fingerprint)
    return _Identity(
        labels.get(container_spec.SLOT_LABEL, ""),
        keeper or labels.get(service_spec.UID_LABEL, ""),
        labels.get(service_spec.FINGERPRINT_LABEL, ""),
        labels.get(container_spec.REQUEST_LABEL, ""),
        half=bool(keeper),
    )


def _not_shown(container: str, source: str) -> NotReadyError:
    """Return the error that waits for a classic Swarm's cache.

    An early retry could create a duplicate on another engine (W26).
    """
    return NotReadyError(f"cannot tell yet whether {container} exists; waiting for {source} to refresh its list")


def _mapping(value: Json) -> dict[str, Json]:
    assert isinstance(value, dict)
    return value
