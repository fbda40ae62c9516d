"""The backend for Swarm mode: creates, observes and updates one service for each workload."""

import contextlib
import random
from collections.abc import Awaitable, Callable, Collection, Mapping, Sequence
from dataclasses import dataclass, replace
from functools import partial
from itertools import takewhile
from typing import Any, TypeVar

from skep.controller.clusters import service_pages
from skep.controller.clusters.registry import ClusterRegistry, Topology, unplaced
from skep.controller.loop import rounds
from skep.controller.loop.backend import Resolved
from skep.controller.repository.image_digests import is_awaited, is_due, pin_on_swarm, pinned, settled_image
from skep.controller.repository.revisions import (
    apply_pause,
    as_begun,
    failure_action,
    is_automatic,
    pause_on_failure,
    settled_spec,
)
from skep.controller.volume_pins import Pins, VolumeUser
from skep.controller.workloads.ownership import Owner, OwnerProbes, taken_over
from skep.controller.workloads.swarm import canary as service_canary
from skep.controller.workloads.swarm import completions as service_completions
from skep.controller.workloads.swarm import status as service_status
from skep.controller.workloads.swarm import undo as service_undo
from skep.controller.workloads.swarm.group_images import GroupImages
from skep.controller.workloads.swarm.group_readiness import Readiness, is_newer
from skep.controller.workloads.swarm.memory_kills import MemoryKills
from skep.controller.workloads.swarm.returning_drift import ReturningDrift
from skep.controller.workloads.swarm.status import TaskCounts, kind_of
from skep.controller.workloads.swarm.undo import SERVED_LABEL
from skep.model.engine import Service, Task, hosts_for
from skep.model.errors import (
    BugError,
    ConflictError,
    NotFoundError,
    NotReadyError,
    RecreateRequiredError,
    RejectedError,
    SkepError,
    UnavailableError,
)
from skep.model.images import ALIAS_PREFIX, is_id, is_of_tag, same_image
from skep.model.json import Json, JsonObject, object_at, value_at
from skep.model.plan import NoteKind, Reason
from skep.model.service_drain import UNDONE_LABEL, halts_on_failure, leaving, nodes_left, returned
from skep.model.service_update import LOGIN_LABEL, Login, replaces_tasks, wants_renewal
from skep.model.spec import Key, WorkloadSpec
from skep.model.spec_time import spec_ms_of
from skep.model.stack import LeftField
from skep.model.state import EVERYTHING, Desired, Entry, Health, Life, Limits, Member, Observed, Phase, Record
from skep.model.volumes import is_single, kept_volumes, local_volumes, pins_of, volumes_on, with_pins
from skep.planner.explain.messages import LOST_BUILD
from skep.planner.members import lasting_s
from skep.planner.render import left_fields, service_adoption, service_spec, stack_service
from skep.planner.render.docker_limits import newer_fields, swarm_refusal, version_refusal
from skep.planner.render.service_spec import (
    DOUBLED,
    FAILED,
    FINGERPRINT_LABEL,
    FIRST_FORMAT,
    FORMAT,
    INTERRUPTED,
    MOVED,
    NO_NAMES,
    RENEWED,
    STALE_CANARY,
    UID_LABEL,
    Names,
)
from skep.planner.volumes.pins import ServicePins
from skep.ports import Actuator, Advance, Clock, Engine, Secrets
from skep.service_updates import send_update
from skep.store.documents import SpecDocument, readable, spec_of

DOUBLED_S = 10.0
"""How long a replica may have two tasks before skep intervenes. A start-first update has two briefly."""


class Timers:
    """Measures how long a state of a service has lasted. Kept in memory: a restart of skep restarts the timers."""

    def __init__(self) -> None:
        self._since: dict[Key, dict[str, tuple[object, float]]] = {}

    def elapsed_s(self, key: Key, timer: str, state: object, now_s: float) -> float:
        """Seconds since `state` last changed. A false `state` resets the timer."""
        timers = self._since.setdefault(key, {})
        if not state or timer not in timers or timers[timer][0] != state:
            timers[timer] = state, now_s
        return now_s - timers[timer][1]

    def forget(self, key: Key) -> None:
        self._since.pop(key, None)


T = TypeVar("T")


class LastResults:
    """Keeps each workload's last result of a pure computation. Rendering and comparing are most of a resync's work."""

    def __init__(self) -> None:
        self._known: dict[Key, dict[str, tuple[object, Any]]] = {}

    def of(self, key: Key, name: str, inputs: object, compute: Callable[[], T]) -> T:
        """Call `compute`, unless its `inputs` are the same as last time."""
        known = self._known.setdefault(key, {})
        if name not in known or known[name][0] != inputs:
            known[name] = inputs, compute()
        result: T = known[name][1]
        return result

    def forget(self, key: Key) -> None:
        self._known.pop(key, None)


# --- Registry logins

MarkOfLogin = Callable[[str], Awaitable[str]]
"""Maps an image to a string that changes with its registry's credentials. Empty without credentials."""


async def no_logins(image: str) -> str:
    """The MarkOfLogin of a host without registry credentials."""
    return ""


# --- Workloads

SLOT = "service"
"""A workload's only slot on Swarm mode. Swarm manages the replicas itself."""

TRIES = 10
"""Attempts at an update that fails with a version conflict (N26)."""

FORMATS = range(FIRST_FORMAT, FORMAT + 1)

NODES_WAIT_S = 60.0
"""How long a revision waits for new machines, or for an image that groups copy to their machines.

Only the first revision waits for machines, because Swarm never rebalances running tasks. A request to resolve a
tag again waits for the image without a limit, because it would otherwise pin the old build and report success.
"""


@dataclass(frozen=True, slots=True)
class Workload:
    """The inputs of one reconcile.

    engine: a manager, or None while the cluster is unreachable.
    rendered: the service spec in each format. Empty while a secret, config or network is missing.
    gone: the cluster is deleted.
    login: a hash of this host's login for the image's registry, or empty.
    is_asked_anew: the newest generation has not been reconciled yet.
    drops_grace: this revision changes StopGrace to 0, which FIRST_FORMAT cannot express.
    platforms: the image's platforms, if known.
    accepted_s: the wall time at which the revision was stored.
    has_run: its service has existed.
    last_complete: the revision to restore if this release fails.
    awaits_image: groups are still copying the image to their machines, so the tag is not pinned yet.
    completed_of: the fingerprint with which all replicas have completed, or empty.
    released: the fields that this release sets even if they are left to another tool.
    """

    spec: WorkloadSpec
    cluster: str
    owner: Owner
    engine: Engine | None
    rendered: Mapping[int, JsonObject]
    adopt: bool
    gone: bool
    formed: bool
    login: str = ""
    is_asked_anew: bool = False
    drops_grace: bool = False
    platforms: tuple[str, ...] = ()
    accepted_s: float = 0.0
    spec_ms: int = 0
    has_run: bool = False
    last_complete: "Workload | None" = None
    awaits_image: bool = False
    group_images: GroupImages | None = None
    memory_kills: MemoryKills | None = None
    completed_of: str = ""
    released: frozenset[LeftField] = frozenset()
    returning_drift: ReturningDrift | None = None

    async def image_alias(self) -> str:
        """Implements image_digests.FindAlias."""
        images, manager = self.group_images, self.engine
        return await images.alias_on(self.cluster, self.spec, manager) if images and manager else ""

    def left(self, found: Service, fingerprint: str) -> frozenset[LeftField]:
        """The fields in which the service keeps its live values."""
        fields = left_fields.left_fields(self.spec, found.spec)
        return fields if found.labels.get(FINGERPRINT_LABEL) == fingerprint else fields - self.released

    def _rendered_for(self, found: Service, fingerprint: str) -> JsonObject:
        """The desired spec, in the format that the service uses."""
        left = self.left(found, fingerprint)
        rendered = {format: left_fields.with_left(one, found.spec, left) for format, one in self.rendered.items()}
        format = service_spec.format_of_service(found.labels, found.spec.get("TaskTemplate"), rendered, fingerprint)
        if self.drops_grace and found.labels.get(FINGERPRINT_LABEL) != fingerprint:
            format = FORMAT
        return rendered[format]

    def changed(self, found: Service, fingerprint: str) -> tuple[str, ...]:
        """The paths at which the service differs. Before an adoption, also names the fields that are kept."""
        wanted = self._rendered_for(found, fingerprint)
        if not service_adoption.is_adopted(found.labels):
            is_outdated = found.labels.get(FINGERPRINT_LABEL) != fingerprint or UNDONE_LABEL in found.labels
            return (service_spec.changes if is_outdated else service_spec.drift)(wanted, found.spec)
        said = service_adoption.said(wanted, self.spec)
        merged = service_adoption.over_adopted(found.spec, said, wanted)
        changed = service_spec.drift(service_spec.with_removals(merged, found.spec), found.spec)
        if service_adoption.KEPT_LABEL in found.labels:
            return changed
        kept = ", ".join(service_spec.spec_fields(service_adoption.staying(found.spec, said)))
        others = [path for path in changed if not path.startswith("Labels.")]
        return (*others, *([f"keeps {kept}"] if kept else []))

    def spec_for(self, found: Service, fingerprint: str) -> JsonObject:
        """The spec that updates the service to this revision."""
        wanted = self._rendered_for(found, fingerprint)
        spec = service_spec.labelled(wanted, self.owner.uid, fingerprint, self.spec_ms)
        if service_adoption.is_adopted(found.labels):
            spec = service_adoption.over_adopted(found.spec, service_adoption.said(wanted, self.spec), spec)
        return _with_platforms(found.spec, spec, self.platforms)


STOPPING_POLL_S = 0.5
"""Poll interval while containers stop."""

MOVES_POLL_S = 2.0
"""Poll interval while a service waits for machines, secrets, configs or networks."""


VOLUME_POLL_S = 10.0
"""Poll interval while the node of a volume is open. Each attempt asks all nodes."""


@dataclass(frozen=True, slots=True)
class Prepared:
    """A workload that is ready to be observed. `missing` names absent secrets, configs and networks."""

    record: Record
    desired: Desired
    actuator: "ServiceActuator"
    missing: str
    refusal: str = ""


Prepare = Callable[[SpecDocument, Record, Workload, Desired], Awaitable[Prepared]]
"""Pins the image, renders the service and chooses the actuator. Services of stacks have their own implementation."""


class ServiceBackend:
    """Resolves workload specs into the desired state of Swarm services."""

    def __init__(
        self,
        topology: Topology,
        clusters: ClusterRegistry,
        secrets: Secrets,
        clock: Clock,
        rng: random.Random,
        controller: str,
        limits: Limits,
        surroundings: Readiness,
        prepare_stack_service: Prepare,
        mark_of_login: MarkOfLogin = no_logins,
        owner_probes: OwnerProbes | None = None,
        keep_log: service_canary.KeepLog | None = None,
        group_images: GroupImages | None = None,
        memory_kills: MemoryKills | None = None,
        pins: Pins | None = None,
    ) -> None:
        """`owner_probes` detects services that another running skep manages."""
        self._surroundings, self._mark_of_login, self._owner_probes = surroundings, mark_of_login, owner_probes
        self._topology, self._clusters, self._secrets = topology, clusters, secrets
        self._clock, self._rng, self._controller, self._limits = clock, rng, controller, limits
        self._prepare_stack_service, self._pins = prepare_stack_service, pins
        self._timers, self._results, self._returning_drift = Timers(), LastResults(), ReturningDrift()
        self._keep_log, self._group_images, self._memory_kills = keep_log, group_images, memory_kills

    async def resolve(
        self,
        document: SpecDocument,
        record: Record,
        world: Sequence[SpecDocument],
        cluster: str,
        *,
        static: bool = False,
    ) -> Resolved:
        """`static`: the cluster is defined in the settings, so it exists even while unreachable."""
        asked, document = document, as_begun(document)
        spec = spec_of(document.spec)
        if not isinstance(spec, WorkloadSpec):
            raise BugError(f"{document.key} holds no workload")
        spec = pause_on_failure(spec) if is_automatic(document) else spec
        engine, hold, formed = await self._reach(cluster)
        owner_probes = None if document.removed else self._owner_probes
        accepted_s = document.history[0].when_s if document.history else 0.0
        may_wait = not hold and 0 <= self._clock.wall_s() - accepted_s < NODES_WAIT_S
        pins = not (hold or document.removed) and is_due(asked, record, spec.image)
        loading = ""
        if may_wait or (pins and not spec.stack and is_awaited(asked, record)):
            loading = await self._surroundings.pending_image(cluster, spec.image, world, pins=pins)
        workload = Workload(
            spec,
            cluster,
            Owner(self._controller, document.uid, frozenset(document.lives), document.generation, owner_probes),
            engine,
            rendered={},
            adopt=document.adopt,
            gone=engine is None and not static and self._clusters.is_deleted(cluster, self._topology.places(world)),
            formed=formed or static,
            is_asked_anew=document.generation > record.observed_generation,
            accepted_s=accepted_s,
            spec_ms=asked.spec_ms,
            has_run=bool(record.settled or record.ledger.applied),
            awaits_image=bool(loading) and pins,
            group_images=self._group_images,
            memory_kills=self._memory_kills,
            completed_of=record.ledger.completed_of if record.ledger.completed else "",
            returning_drift=self._returning_drift,
        )
        prepare = self._prepare_stack_service if spec.stack else self._prepare
        prepared = await prepare(asked, record, workload, self._desired(document, spec))
        record, actuator, missing = prepared.record, prepared.actuator, prepared.missing
        refusal = "" if document.removed else prepared.refusal or (missing if engine is not None else "")
        # An unknown cluster is an error only before the service has been created.
        is_known = document.removed or bool(record.made_in) or (engine is not None and bool(cluster))
        nowhere = "" if is_known else unplaced(cluster, self._topology.names(world))
        hold = prepared.desired.hold or refusal or nowhere or hold or missing or loading
        if not hold and may_wait:
            hold = await self._awaited_nodes(document, record, engine, cluster, world)
        moves = "" if hold or not is_newer(document, record) else await self._surroundings.moves(cluster, world)
        desired = replace(prepared.desired, hold="" if document.removed else hold or moves, refused=bool(refusal))
        waits = is_awaited(asked, record)
        desired = apply_pause(replace(desired, withheld=waits and workload.awaits_image), asked, document, waits=waits)
        poll_s = MOVES_POLL_S if moves or missing or loading else None
        refusal = refusal or nowhere
        resolved = Resolved(desired, record, actuator, cluster, poll_s, refusal, discard_canary=actuator.discard_canary)
        return await self._with_pins(document, resolved, actuator)

    async def _with_pins(self, document: SpecDocument, resolved: Resolved, actuator: "ServiceActuator") -> Resolved:
        """Find the nodes of the workload's volumes. This comes last: no node is chosen while machines come and go."""
        workload, desired, record = actuator.workload, resolved.desired, resolved.record
        if self._pins is None or document.removed or not workload.spec.mounts:
            return resolved
        if workload.engine is None:
            actuator.pins = ServicePins.unknown(kept_volumes(workload.spec), desired.hold)
            return resolved
        service = {} if desired.hold else workload.rendered.get(FORMAT, {})
        earlier = [spec_of(one.spec) for one in readable(document.history) if one.generation in record.complete]
        is_sent = workload.spec.restart.once or record.ledger.applied == desired.fingerprint
        user = VolumeUser(
            workload.spec,
            workload.cluster,
            workload.engine,
            _with_platforms({}, service, workload.platforms) if service and workload.platforms else service,
            fingerprint="" if is_sent else desired.fingerprint,
            is_asked_anew=workload.is_asked_anew,
            was_deployed={volume for one in earlier if isinstance(one, WorkloadSpec) for volume in kept_volumes(one)},
        )
        plan = await self._pins.plan(user)
        actuator.pins = pins = plan.pins
        return replace(
            resolved,
            desired=replace(desired, hold=desired.hold or pins.hold, volume_trouble=pins.trouble),
            poll_s=resolved.poll_s or (VOLUME_POLL_S if pins.hold else None),
            before_acting=partial(self._pins.carry_out, user, plan),
        )

    async def _prepare(self, asked: SpecDocument, record: Record, workload: Workload, desired: Desired) -> Prepared:
        """Implements Prepare for a workload that belongs to no stack."""
        document, spec, engine = as_begun(asked), workload.spec, workload.engine
        names, missing = await _names_of(spec, engine)
        is_taken = document.adopt and not record.settled
        if engine is not None and (is_taken or is_due(asked, record, spec.image)):
            record = await _with_live_image(asked, record, spec, workload.owner, engine)
        manager = None if workload.awaits_image else engine
        record = await pin_on_swarm(asked, record, spec.image, manager, workload.image_alias)
        image = pinned(record, spec.image)
        formats = () if missing else FORMATS
        # The dry run of a new workload leaves nothing behind.
        results = self._results if document.uid else LastResults()
        rendered = results.of(
            spec.key,
            "rendered",
            (document.spec, spec, image, names, formats),
            lambda: {f: service_spec.render(spec, image, self._controller, names, f) for f in formats},
        )
        workload = replace(
            workload,
            rendered=rendered,
            login=await self._login(image) if engine else "",
            drops_grace=spec.stop_grace_s == 0 and _grace_before(document) != 0,
            platforms=record.platforms,
            released=released_fields(document, record, spec),
        )
        workload = replace(workload, last_complete=await self._last_complete(document, record, workload))
        refusal = "" if document.removed else swarm_refusal(spec) or await _version_refusal(workload)
        made = results.of(spec.key, "fingerprint", (rendered, refusal), lambda: self._fingerprint(rendered, refusal))
        actuator = ServiceActuator(
            workload, self._clusters, self._clock, self._rng, self._timers, self._keep_log, results
        )
        return Prepared(record, replace(desired, fingerprint=made), actuator, missing, refusal)

    async def _last_complete(self, document: SpecDocument, record: Record, workload: Workload) -> Workload | None:
        """The last fully rolled-out revision, while a release with another template or Mode is unfinished."""
        if record.settled == document.generation or document.removed or workload.spec.restart.once:
            return None
        text = settled_spec(document, record) if workload.rendered else None
        spec = spec_of(text) if text else None
        if not isinstance(spec, WorkloadSpec) or spec.stack or not same_image(spec.image, record.settled_image_spec):
            return None
        names, missing = await _names_of(spec, workload.engine)
        if missing:
            return None
        rendered = {f: service_spec.render(spec, settled_image(record), self._controller, names, f) for f in FORMATS}
        then, now = rendered[FORMAT], workload.rendered[FORMAT]
        if spec.mode == workload.spec.mode and then["TaskTemplate"] == now["TaskTemplate"]:
            return None
        return replace(workload, spec=spec, rendered=rendered, drops_grace=False, platforms=record.settled_platforms)

    def _desired(self, document: SpecDocument, spec: WorkloadSpec) -> Desired:
        return Desired(
            key=document.key,
            generation=document.generation,
            size=0 if document.removed else 1,
            slots=(SLOT,),
            fingerprint="",
            in_place=True,
            once=spec.restart.once,
            lasting_s=0.0 if spec.restart.once else lasting_s(spec.updating.min_ready_s),
            removed=document.removed,
            limits=self._limits_of(document, spec),
        )

    def _limits_of(self, document: SpecDocument, spec: WorkloadSpec) -> Limits:
        return replace(
            self._limits,
            # Jobs have no progress deadline.
            progress_s=0.0 if spec.restart.once else spec.updating.progress_deadline_s,
            failure_action=failure_action(document, spec),
            failure_ratio_max=spec.updating.failure_ratio_max,
        )

    def _fingerprint(self, rendered: Mapping[int, JsonObject], refusal: str) -> str:
        """Includes the refusal, so that no existing service matches a refused spec."""
        if not rendered:
            return ""
        asked = rendered[FIRST_FORMAT]
        return service_spec.fingerprint({**asked, "Refused": refusal} if refusal else asked, self._secrets.keyed_hash)

    async def _login(self, image: str) -> str:
        mark = await self._mark_of_login(image)
        return self._secrets.keyed_hash(mark) if mark else ""

    async def _reach(self, cluster: str) -> tuple[Engine | None, str, bool]:
        """Return a manager, the reason if there is none, and whether the cluster was ever formed."""
        try:
            state = await self._clusters.state(cluster)
        except NotReadyError as error:
            return None, str(error), False
        try:
            return await self._clusters.manager(state.name), "", True
        except NotReadyError as error:
            return None, str(error), bool(state.id)

    async def _awaited_nodes(
        self,
        document: SpecDocument,
        record: Record,
        engine: Engine | None,
        cluster: str,
        world: Sequence[SpecDocument],
    ) -> str:
        """A message while a new workload waits for nodes, otherwise empty."""
        is_new = document.generation == 1 and not record.ledger.applied
        if engine is None or not is_new:
            return ""
        expected = self._topology.machines(cluster, world)
        ready = sum(node.state == "ready" for node in await rounds.shared(engine, engine.nodes)) if expected else 0
        return f"{ready} of {expected} nodes are ready" if ready < expected else ""

    async def forgotten(self, document: SpecDocument, world: Sequence[SpecDocument]) -> None:
        """Drop the timers of a deleted or freed workload."""
        self._timers.forget(document.key)
        self._results.forget(document.key)
        self._returning_drift.forget(document.key)


class ServiceActuator:
    """Implements ports.Actuator for one workload. `tasks` and `template` are as last observed, for status views."""

    def __init__(
        self,
        workload: Workload,
        clusters: ClusterRegistry,
        clock: Clock,
        rng: random.Random,
        timers: Timers | None = None,
        keep_log: service_canary.KeepLog | None = None,
        results: LastResults | None = None,
    ) -> None:
        """`timers` and `results` are shared between reconciles."""
        self._timers, self._results = timers or Timers(), results or LastResults()
        self._keep_log = keep_log
        self.workload = self._workload = workload
        self._clusters = clusters
        self._clock, self._rng = clock, rng
        self._canary: Service | None = None
        self._expects_canary = self._is_leaving = False
        self._observed: Service | None = None
        self.tasks: tuple[Task, ...] = ()
        self.template = ""
        self.pins = ServicePins()

    async def observe(self, desired: Desired) -> Observed:
        observed, workload = await self._observe_on_any_manager(desired), self._workload
        if workload.engine and observed.complete and not (desired.removed or observed.deployed_elsewhere):
            observed = self._with_outside_changes(observed, desired) if observed.members else self._vanished(desired)
        return replace(observed, members=tuple([await self._with_advice(member) for member in observed.members]))

    def _vanished(self, desired: Desired) -> Observed:
        """The observation without a service. The fingerprint is empty while a secret, config or network is missing."""
        workload = self._workload
        if not workload.completed_of or desired.fingerprint not in ("", workload.completed_of):
            return Observed()
        member = Member(workload.spec.name, SLOT, workload.completed_of, source=workload.cluster)
        return service_completions.removed(member, workload.spec.count or 1)

    def _with_outside_changes(self, observed: Observed, desired: Desired) -> Observed:
        """Withhold the repairs that would run a completed service again, and report what other tools keep changing."""
        workload, found, [member] = self._workload, self._observed, observed.members
        spec, fingerprint = workload.spec, desired.fingerprint
        if found is None or member.foreign or not fingerprint or member.fingerprint != fingerprint:
            return observed
        if "replicas" in workload.left(found, fingerprint):
            observed = replace(observed, drifted=left_fields.stopped_notice(spec, found.spec))
        elif workload.completed_of == fingerprint or (0 < member.wanted <= member.completed and not member.running):
            repairs = workload.is_asked_anew
            observed = service_completions.unrepaired(member, found, self.tasks, spec.count, repairs=repairs)
        if observed.drifted or workload.returning_drift is None:
            return observed
        now_s, has_drift = self._clock.monotonic_s(), bool(member.drift)
        notice = workload.returning_drift.notice(spec, desired.generation, now_s, has_drift=has_drift)
        return replace(observed, drifted=notice)

    async def _with_advice(self, member: Member) -> Member:
        workload = self._workload
        if member.trouble is not NoteKind.IMAGE_PULL_FAILED or workload.group_images is None:
            return member
        images, cluster, image = workload.group_images, workload.cluster, workload.spec.image
        advice = [await images.pull_advice(cluster, image)]
        references = {service_spec.image_of(spec) for spec in workload.rendered.values()}
        if any(map(is_id, references)) and not (is_id(image) or workload.spec.stack or any(advice)):
            advice.append(f"{LOST_BUILD}: if the tag {image} has moved, `skep apply --resolve` releases its new build")
        if any(reference.startswith(ALIAS_PREFIX) for reference in references):
            with contextlib.suppress(SkepError):
                if workload.engine and not await images.reaches_all(cluster, image, workload.engine):
                    how = "deploy the stack again" if workload.spec.stack else "apply with --resolve"
                    advice.append(f"some nodes get no copy from this host: to use a registry, {how}")
        return replace(member, detail="; ".join(filter(None, [member.detail, *advice])))

    async def _observe_on_any_manager(self, desired: Desired) -> Observed:
        workload = self._workload
        if workload.gone or (workload.engine is None and not workload.formed):
            return Observed()
        if workload.engine is None:
            return Observed(silent=frozenset({EVERYTHING}), why=await self._clusters.why_apart(workload.cluster))
        try:
            return await self._observe_confirmed(workload.engine, desired)
        except (UnavailableError, NotFoundError, NotReadyError):
            self._clusters.doubt(workload.cluster)
        rounds.leave()
        try:
            # This manager may be cut off from the leader, so try another one.
            engine = await self._clusters.manager(workload.cluster)
            self.workload = self._workload = replace(workload, engine=engine)
            return await self._observe_confirmed(engine, desired)
        except (UnavailableError, NotFoundError, NotReadyError) as error:
            self._clusters.doubt(workload.cluster)
            return Observed(silent=frozenset({EVERYTHING}), why=str(error))

    async def _observe_confirmed(self, engine: Engine, desired: Desired) -> Observed:
        observed = await self._observe(engine, desired)
        if self._workload.has_run and not observed.members:
            await self._clusters.confirm(self._workload.cluster, engine)
        return observed

    async def _observe(self, engine: Engine, desired: Desired) -> Observed:
        workload = self._workload
        found = await self._find(engine, workload)
        found, tasks = await self._with_tasks(engine, found) if found else (None, ())
        needs_nodes = found is not None and service_status.needs_nodes(workload.spec, found, tasks)
        nodes = await service_pages.nodes_of(engine, found) if found and needs_nodes else ()
        interrupted = found is not None and service_status.is_interrupted(found, tasks, nodes)
        needs_undo = found is not None and not interrupted and await self._needs_undo(engine, found, tasks)
        self.tasks, self.template = tuple(tasks), found.template if found else ""
        if found is None:
            return Observed()
        last = workload.last_complete
        in_old_mode = last is not None and service_spec.modes_differ(found.spec, workload.rendered[FORMAT])
        spec = last.spec if last and in_old_mode else workload.spec
        if "replicas" in workload.left(found, desired.fingerprint):
            spec = replace(spec, count=stack_service.replicas_of(found.spec))
        counted = service_status.counted(spec, found, tasks, nodes, self._clock.wall_s())
        renewed = self._wants_renewal(found, tasks, counted)
        member = self._member(workload, desired, found, counted, interrupted=interrupted, renewed=renewed)
        if new := self._unmonitored(found, tasks):
            running_s = self._elapsed_s("monitor", {t.id for t in new if t.runs})
            if member.running and running_s < service_spec.monitor_s(workload.spec):
                member = replace(member, health=Health.UNHEALTHY)
        if UNDONE_LABEL in found.labels:
            member = _as_undone(member, found.labels[UNDONE_LABEL], desired.fingerprint)
        # Hide the errors of an earlier release, unless Swarm has just rolled back to it.
        is_earlier = desired.fingerprint not in ("", member.fingerprint)
        if is_earlier and (workload.is_asked_anew or not found.update_state.startswith("rollback")):
            member = replace(member, detail="", trouble=None)
        self._expects_canary = (is_earlier or member.rolled_back) and self._needs_canary(desired, found, tasks)
        if self._expects_canary:
            member = replace(member, canary="started" if self._has_canary(desired) else "needed")
        # A failed release is reported after it has been undone.
        return Observed((replace(member, drift=(FAILED,), rolled_back=False) if needs_undo else member,))

    async def _with_tasks(self, engine: Engine, found: Service) -> tuple[Service, Sequence[Task]]:
        """The service without its pins and the effects of drains in progress, and its tasks."""
        spec = self.pins.hidden(returned(found.spec, await drained_nodes(engine, found)))
        self._is_leaving = bool(nodes_left(found.spec))
        tasks = await self._explained(
            engine, service_status.current_run(found, await service_pages.tasks_of(engine, found))
        )
        state = service_status.update_state(self._workload.spec, found, tasks)
        self._observed = replace(found, spec=spec, update_state=state)
        return self._observed, tasks

    def _login(self, found: Service | None) -> Login:
        """The login to send with an update, or to create the service with."""
        return Login(None, {LOGIN_LABEL: self._workload.login} if self._workload.login else {})

    def _wants_renewal(self, found: Service, tasks: Sequence[Task], counts: TaskCounts) -> bool:
        """`found` is as observed: without the constraints of a drain."""
        login = replace(self._login(found), is_urgent=counts.trouble.kind is NoteKind.IMAGE_PULL_FAILED)
        return wants_renewal(found, tasks, login) and (login.is_urgent or not self._is_leaving)

    def _own(self, found: Service) -> Service:
        """The service without the constraints of pins and drains."""
        return replace(found, spec=self.pins.hidden(without_drains(found).spec))

    async def _explained(self, engine: Engine, tasks: Sequence[Task]) -> Sequence[Task]:
        workload = self._workload
        kills, limited = workload.memory_kills, bool(workload.spec.resources.limit_memory_bytes)
        return await kills.explained(workload.cluster, engine, tasks, limited=limited) if kills else tasks

    async def _needs_undo(self, engine: Engine, found: Service, tasks: Sequence[Task]) -> bool:
        """Whether the release failed and can be undone. A paused rollback stays: neither version is known to work."""
        spec = self._workload.spec
        if spec.restart.once or UNDONE_LABEL in found.labels or left_fields.is_scheduled(found.spec):
            return False
        is_stopped = found.update_state == "paused" or service_undo.crashes_late(found, tasks, spec.updating)
        has_failed = (is_stopped and service_undo.is_failing(found, tasks)) or self._fails_to_start(found, tasks)
        return has_failed and await self._undo_target(engine, found, tasks) is not None

    def _elapsed_s(self, timer: str, state: object) -> float:
        return self._timers.elapsed_s(self._workload.spec.key, timer, state, self._clock.monotonic_s())

    def _is_incomplete(self, found: Service) -> bool:
        """Whether the service has another template or Mode than the last fully rolled-out revision."""
        last = self._workload.last_complete
        return last is not None and (
            service_spec.modes_differ(found.spec, last.rendered[FORMAT])
            or any(path.startswith("TaskTemplate") for path in last.changed(self._own(found), ""))
        )

    def _unmonitored(self, found: Service, tasks: Sequence[Task]) -> Sequence[Task]:
        """The new tasks that skep monitors because Swarm does not: after a change of Mode, or from 0 replicas."""
        if service_spec.tolerates_failures(self._workload.spec.updating) or not self._is_incomplete(found):
            return ()
        new = service_undo.unmonitored(found, tasks, self._workload.accepted_s)
        return [t for t in new if t.state != "complete" or not self._workload.spec.restart.may_complete]

    def _fails_to_start(self, found: Service, tasks: Sequence[Task]) -> bool:
        return service_undo.fails_to_start(found, tasks, self._unmonitored(found, tasks))

    async def _undo_target(self, engine: Engine, found: Service, tasks: Sequence[Task]) -> JsonObject | None:
        """The spec to restore. Swarm's own copy comes first: it matches the old replicas exactly, so none restarts."""
        known, last = await engine.earlier_specs(found.id), self._workload.last_complete
        if last is not None and self._is_incomplete(found):
            own = self._own(found)
            spec = _merged_with_live(own.spec, last.spec_for(own, ""), is_forced=False)
            if service_spec.modes_differ(found.spec, spec) or found.labels.get(SERVED_LABEL) not in known:
                return spec
        return known.get(service_undo.template_before(found, tasks, known))

    async def _find(self, engine: Engine, workload: Workload) -> Service | None:
        """The service that the workload owns, inherits or may adopt. The same request refreshes `_canary`."""
        names = [workload.spec.name, service_spec.canary_name(workload.spec.name)]
        named, canary = map((await service_pages.services_of(engine, workload.spec.name, canary=True)).get, names)
        self._canary = canary if canary and workload.owner.is_of_this_name(canary) else None
        if named is None or workload.adopt or workload.owner.owns(named):
            return named
        return named if await workload.owner.inherits(named, engine) else None

    def _changed(self, found: Service, fingerprint: str) -> tuple[str, ...]:
        workload = self._workload
        wanted = (fingerprint, workload.spec, workload.rendered, workload.drops_grace, workload.released)
        inputs = (found.spec, found.labels, *wanted)
        return self._results.of(workload.spec.key, "changed", inputs, lambda: workload.changed(found, fingerprint))

    def _member(
        self,
        workload: Workload,
        desired: Desired,
        found: Service,
        counted: TaskCounts,
        *,
        interrupted: bool,
        renewed: bool,
    ) -> Member:
        # A service with an earlier uid counts as outdated, so that it gets the current uid.
        is_of_now = found.labels.get(UID_LABEL, workload.owner.uid) == workload.owner.uid
        applied = found.labels.get(FINGERPRINT_LABEL, "") if is_of_now else ""
        undone = found.update_state in service_status.UNDONE and not interrupted
        busy = found.update_state in ("updating", "rollback_started")
        healthy = counted.is_through and not undone and not busy
        doubled_s = self._elapsed_s("doubled", counted.doubled and not busy and (found.version,))
        changed = self._changed(found, desired.fingerprint) if workload.rendered else ()
        if workload.rendered and service_spec.modes_differ(found.spec, workload.rendered[FORMAT]):
            changed = ("Mode", *changed)
        return Member(
            id=found.id,
            slot=SLOT,
            fingerprint=applied,
            life=Life.RUNNING,
            health=Health.HEALTHY if healthy else Health.UNHEALTHY,
            source=workload.cluster,
            created_s=found.created_s,
            spec_ms=spec_ms_of(found.labels),
            drift=(
                *changed,
                *[INTERRUPTED] * interrupted,
                *[MOVED] * counted.stranded,
                *[DOUBLED] * (doubled_s >= DOUBLED_S),
                *[STALE_CANARY] * (self._canary is not None and applied == desired.fingerprint),
                *[RENEWED] * renewed,
            ),
            rolled_back=undone,
            running=counted.running,
            wanted=counted.wanted,
            updated=counted.updated,
            foreign=not workload.owner.owns(found),
            completed=counted.completed,
            failed=counted.failed,
            detail=counted.trouble.text or (found.update_message if undone else ""),
            trouble=counted.trouble.kind,
            crash=counted.crash,
            recovered=counted.trouble.is_over,
        )

    async def create(self, desired: Desired, entry: Entry, advance: Advance) -> None:
        workload, _ = self._ready()
        spec = service_spec.labelled(workload.rendered[FORMAT], workload.owner.uid, entry.fingerprint, workload.spec_ms)
        await self._create(_with_platforms({}, spec, workload.platforms), advance)

    async def _create(self, spec: JsonObject, advance: Advance) -> None:
        (workload, engine), login = self._ready(), self._login(None)
        await advance(Phase.PROVISION)
        if service_spec.writes_to_data(workload.spec):
            await until_stopped(engine, workload.spec.name, self._clock)
        try:
            labelled = {**spec, "Labels": {**object_at(spec, "Labels"), **login.marks}}
            await engine.create_service(self.pins.on_new(labelled), login.value)
        except ConflictError as error:
            if await self._find(engine, workload) is None:
                named = await service_named(engine, workload.spec.name)
                raise RejectedError(self._conflict(named) if named else str(error)) from None

    def _conflict(self, service: Service) -> str:
        """The error for a service name that is already taken (W25)."""
        whose = "that skep did not create"
        owner = self._workload.owner
        if owner.is_of_this_name(service):
            whose = f"that is managed by another running skep with the controller name {owner.controller}"
        return (
            f"NameConflict: cluster {self._workload.cluster} has a service {service.name} {whose}; "
            "remove it, choose another name, or take it over with --adopt"
        )

    async def start(self, desired: Desired, member: Member) -> None:
        raise BugError("services are never stopped")

    async def stop(self, desired: Desired, member: Member) -> None:
        raise BugError("services are never stopped")

    async def update(self, desired: Desired, member: Member, entry: Entry, advance: Advance) -> None:
        if FAILED in member.drift and entry.reason is Reason.DRIFTED:
            await self._undo(advance)
            return
        if entry.reason is Reason.OUTDATED and not self._workload.spec.restart.once:
            await self._undo(advance)
        is_failed = bool(member.failed) and member.fingerprint == desired.fingerprint
        # Repairing drift does not run a failed job again (W54).
        is_retry = MOVED in member.drift or (is_failed and entry.reason is Reason.OUTDATED)
        if entry.reason is Reason.OUTDATED and not await self._passes_canary(desired):
            return
        await self._apply(desired.fingerprint, advance, is_retry, entry.reason)

    def _needs_canary(self, desired: Desired, found: Service, tasks: Sequence[Task]) -> bool:
        workload = self._workload
        if not workload.rendered or not any(t.runs for t in tasks):
            return False
        changed = workload.changed(self._own(found), desired.fingerprint)
        recreates = service_spec.modes_differ(found.spec, workload.rendered[FORMAT])
        return service_spec.needs_canary(workload.spec, changed, recreates=recreates)

    def _has_canary(self, desired: Desired) -> bool:
        return self._canary is not None and self._canary.labels.get(FINGERPRINT_LABEL) == desired.fingerprint

    async def _passes_canary(self, desired: Desired) -> bool:
        """Test the release on a canary if it needs one, and mark a failure on the service.

        Raises NotReadyError until the result is known. The update is then retried, so a newer spec never has to wait.
        """
        workload, engine = self._ready()
        found = await self._find(engine, workload)
        if found is None:
            return True
        tasks = await engine.tasks({"service": [found.id]})
        if not self._needs_canary(desired, found, tasks):
            return True
        spec = workload.spec_for(self._own(found), desired.fingerprint)
        recreates = service_spec.modes_differ(found.spec, spec)
        if not (error := await self._canary_error(desired, spec, recreates)):
            return True
        before = await self._undo_target(engine, found, tasks) if found.update_state == "updating" else None
        failed = _merged_with_live(found.spec, spec, is_forced=False, served=self._served(found, tasks))
        await self._remove_canary(engine)
        undone = service_undo.undo_spec(failed, before or found.spec, error, stops_first=False)
        pinned_again = await self._pinned_again(found, undone)
        await send_update(engine, found, pinned_again, self._login(found), may_rerun=True, tasks=tasks)
        return False

    async def _canary_error(self, desired: Desired, spec: JsonObject, recreates: bool) -> str:
        workload, engine = self._ready()
        if not self._has_canary(desired):
            await self._remove_canary(engine)
            await engine.create_service(self.pins.on_new(service_canary.spec_of(spec)))
        tasks = await engine.tasks({"service": [self._canary.id]}) if self._canary else ()
        for task in await self._explained(engine, tasks):
            if (error := service_canary.verdict(workload.spec, task, recreates=recreates)) is not None:
                await self._read_canary_log([task] if error else [])
                return error
        starting_s = self._elapsed_s(
            "canary start", self._canary and not any(t.runs for t in tasks) and self._canary.id
        )
        if 0 < desired.limits.progress_s <= starting_s:
            state = tasks[-1].state if tasks else "missing"
            await self._read_canary_log(tasks[-1:])
            return f"the canary did not start within {desired.limits.progress_s:g} s: its task is {state}"
        monitor_s = service_spec.monitor_s(workload.spec)
        if self._elapsed_s("canary", {t.id for t in tasks if t.runs}) < monitor_s:
            name = service_spec.canary_name(workload.spec.name)
            raise NotReadyError(f"testing the release: service {name} must run for {monitor_s:g} s")
        return ""

    async def _read_canary_log(self, failed: Sequence[Task]) -> None:
        if self._keep_log and failed:
            workload, engine = self._ready()
            node = next((node for node in await engine.nodes() if node.id == failed[0].node_id), None)
            await self._keep_log(workload.spec.name, workload.cluster, failed[0], node)

    async def discard_canary(self) -> None:
        """Remove the canary of a workload that is held, deleted or freed. It may be newer than the last observation."""
        workload = self._workload
        if workload.engine is not None and (self._canary or self._expects_canary):
            canary = await service_named(workload.engine, service_spec.canary_name(workload.spec.name))
            if canary is not None and workload.owner.owns(canary):
                await workload.engine.remove_service(canary.id)

    async def _remove_canary(self, engine: Engine) -> None:
        if self._canary is not None:
            await engine.remove_service(self._canary.id)
            self._canary = None

    def _served(self, found: Service, tasks: Sequence[Task]) -> str:
        """The value for SERVED_LABEL. Empty for a template that neither Swarm nor skep has finished monitoring."""
        is_unproven = not found.update_state and self._is_incomplete(found)
        return "" if is_unproven else service_undo.template_serving(found, tasks)

    async def _undo(self, advance: Advance) -> None:
        """Undo a failed or stalled release. Waits for the old replicas, because the next release may fail too."""
        _, engine = self._ready()
        found = await self._find(engine, self._workload)
        tasks = await engine.tasks({"service": [found.id]}) if found else ()
        if found is None or left_fields.is_scheduled(found.spec):
            return
        await advance(Phase.BEGUN)
        is_stalled = service_undo.is_stalled(found, tasks)
        is_unfit = is_stalled or service_undo.is_failing(found, tasks) or self._fails_to_start(found, tasks)
        if UNDONE_LABEL not in found.labels and is_unfit and (before := await self._undo_target(engine, found, tasks)):
            explained = await self._explained(engine, tasks)
            counted = service_status.counted(self._workload.spec, found, explained, (), self._clock.wall_s())
            why, stops_first = (
                counted.trouble.text or found.update_message,
                not service_undo.serves_in_part(found, tasks),
            )
            spec = service_undo.undo_spec(found.spec, before, why, stops_first=stops_first, one_by_one=is_stalled)
            with contextlib.suppress(ConflictError):
                await self._send(found, tasks, await self._pinned_again(found, spec), advance)
        await service_undo.until_restored(engine, found, self._clock)

    async def _apply(
        self, fingerprint: str, advance: Advance, is_retry: bool = False, reason: Reason = Reason.OUTDATED
    ) -> None:
        """Send the complete spec, and retry on version conflicts."""
        workload, engine = self._ready()
        for _ in range(TRIES):
            found = await self._find(engine, workload)
            if found is None:
                return
            try:
                await self._apply_to(found, fingerprint, advance, is_retry, reason)
            except ConflictError:
                await self._clock.sleep(0.05 + 0.1 * self._rng.random())
                continue
            return
        raise UnavailableError(f"service {workload.spec.name} changed {TRIES} times while it was being updated")

    async def _apply_to(
        self, found: Service, fingerprint: str, advance: Advance, is_retry: bool, reason: Reason
    ) -> None:
        workload, engine = self._ready()
        await self._remove_canary(engine)
        drained, own = await drained_nodes(engine, found), self._own(found)
        spec, changed = workload.spec_for(own, fingerprint), workload.changed(own, fingerprint)
        is_same = not any(path.startswith("TaskTemplate") for path in changed)
        tasks = await engine.tasks({"service": [found.id]})
        is_forced = is_retry or (is_same and service_undo.is_mixed(found, tasks))
        merged = _merged_with_live(own.spec, spec, is_forced, self._served(found, tasks))
        await advance(Phase.BEGUN)
        merged = await self._pinned(found, merged, replaces=replaces_tasks(found.spec, merged))
        await self._send(found, tasks, leaving(merged, drained, halt=halts_on_failure(found.spec)), advance, reason)

    async def _pinned(self, found: Service, spec: JsonObject, *, replaces: bool) -> JsonObject:
        """The spec of an update with its pins. `replaces`: the update creates new tasks anyway.

        Swarm's rollback restores the previous spec, so a new pin must be in that one too. It is sent ahead, and
        ConflictError makes the caller read the service again.
        """
        workload, engine = self._ready()
        spec = self.pins.on_update(spec, found.spec, replaces=replaces)
        ahead = with_pins(found.spec, pins_of(spec))
        if (
            ahead != found.spec
            and replaces
            and not workload.spec.restart.once
            and await send_update(engine, found, ahead)
        ):
            raise ConflictError(f"service {found.name} has been pinned")
        return spec

    async def _pinned_again(self, found: Service, earlier: JsonObject) -> JsonObject:
        """An earlier spec with today's pins, and those of the volumes that the failed release has dropped."""
        _, engine = self._ready()
        dropped = set(local_volumes(earlier)).difference(local_volumes(found.spec)) if is_single(earlier) else set()
        labelled = [volume for node in (await engine.nodes() if dropped else ()) for volume in volumes_on(node)]
        return with_pins(earlier, [*pins_of(found.spec), *dropped.intersection(labelled)])

    async def _send(
        self,
        found: Service,
        tasks: Sequence[Task],
        spec: JsonObject,
        advance: Advance,
        reason: Reason = Reason.OUTDATED,
    ) -> None:
        """Update the service, or recreate it if its Mode changes. Only the user's request may run a job again."""
        workload, engine = self._ready()
        is_repair = reason is Reason.DRIFTED and not workload.is_asked_anew
        trouble = service_status.counted(workload.spec, found, tasks, (), self._clock.wall_s()).trouble
        login = replace(self._login(found), is_urgent=trouble.kind is NoteKind.IMAGE_PULL_FAILED)
        spec = left_fields.unscheduled(spec, found.spec, workload.rendered[FORMAT])
        try:
            is_sent = await send_update(engine, found, spec, login, may_rerun=not is_repair, tasks=tasks)
        except RecreateRequiredError:
            if not self._may_remove(found):
                raise
            await engine.remove_service(found.id)
            await self._create(returned(spec, nodes_left(spec)), advance)
            return
        if is_sent and is_repair and workload.returning_drift:
            undone = stack_service.field_views(stack_service.differences(found.spec, spec, {}))
            generation, now_s = workload.owner.generation, self._clock.monotonic_s()
            workload.returning_drift.repaired(workload.spec.key, generation, undone, now_s)

    def _may_remove(self, found: Service) -> bool:
        """Adoption never removes a service."""
        return self._workload.owner.owns(found)

    async def adopt(self, desired: Desired, member: Member, advance: Advance) -> None:
        """Take over a service. An inherited service only gets new labels; any other gets the spec."""
        workload, engine = self._ready()
        found = await self._find(engine, workload)
        if found is None or not await workload.owner.inherits(found, engine):
            await self._apply(desired.fingerprint, advance)
            return
        await advance(Phase.BEGUN)
        spec = taken_over(found, workload.rendered, workload.owner.uid, desired.fingerprint)
        await send_update(engine, found, spec, self._login(found), may_rerun=True)

    async def remove(self, desired: Desired, member: Member, entry: Entry, advance: Advance) -> None:
        workload = self._workload
        if workload.engine is None:
            raise NotReadyError(f"cluster {workload.cluster} is unreachable")
        await advance(Phase.DESTROYED)
        await self._remove_canary(workload.engine)
        await workload.engine.remove_service(member.id)
        await until_stopped(workload.engine, workload.spec.name, self._clock)

    def _ready(self) -> tuple[Workload, Engine]:
        workload = self._workload
        if workload.engine is None or not workload.rendered:
            raise NotReadyError(f"cluster {workload.cluster} is unreachable")
        return workload, workload.engine


def is_reached(actuator: Actuator) -> bool:
    """Whether the actuator belongs to a reachable Swarm."""
    return isinstance(actuator, ServiceActuator) and actuator.workload.engine is not None


async def service_named(engine: Engine, name: str) -> Service | None:
    """The service with this name, regardless of its owner."""
    return (await service_pages.services_of(engine, name)).get(name)


async def _with_live_image(
    document: SpecDocument, record: Record, spec: WorkloadSpec, owner: Owner, manager: Engine
) -> Record:
    """Pin the record to the image of an inherited or adopted service, if that image came from the spec's tag."""
    left = await service_named(manager, spec.name)
    if left is None or owner.owns(left) or not (document.adopt or await owner.inherits(left, manager)):
        return record
    live, held = service_spec.image_of(left.spec), await manager.image(spec.image)
    id = live if held and held.id == live else ""
    return (
        replace(record, image=live, image_spec=spec.image, image_id=id, resolved=document.resolve, platforms=())
        if id or is_of_tag(live, spec.image)
        else record
    )


def released_fields(document: SpecDocument, record: Record, spec: WorkloadSpec) -> frozenset[LeftField]:
    """The fields that have changed since the last revision that was fully rolled out."""
    since = takewhile(lambda one: one.generation >= record.settled and not one.removed, document.history)
    earlier = [one for revision in readable(list(since)) if isinstance(one := spec_of(revision.spec), WorkloadSpec)]
    return left_fields.released_fields(spec, earlier, has_new_build=record.settled_image not in ("", record.image))


def _grace_before(document: SpecDocument) -> float | None:
    """The StopGrace of the revision before this one."""
    before = [spec_of(revision.spec) for revision in readable(document.history[1:2])]
    return before[0].stop_grace_s if before and isinstance(before[0], WorkloadSpec) else None


async def until_stopped(engine: Engine, name: str, clock: Clock) -> None:
    """Wait until the containers of a removed service have stopped, which can take up to StopGrace.

    Tasks of a new service with the same name are ignored.
    """
    while True:
        named = await service_named(engine, name)
        tasks = await engine.tasks({"name": [f"{name}."]})
        left = [t for t in tasks if named is None or t.service_id != named.id]
        if not left or not service_status.running_on(left, await engine.nodes()):
            return
        await clock.sleep(STOPPING_POLL_S)


async def drained_nodes(engine: Engine, service: Service) -> frozenset[str]:
    """The nodes that the service avoids for a drain in progress. Constraints left by other drains are drift."""
    nodes = nodes_left(service.spec)
    listed = await service_pages.nodes_of(engine, service) if nodes else ()
    return frozenset(n.id for n in listed if n.id in nodes and n.availability != "active")


def without_drains(service: Service) -> Service:
    """The service without the temporary constraints that move its replicas off a node."""
    return replace(service, spec=returned(service.spec, nodes_left(service.spec)))


async def _version_refusal(workload: Workload) -> str:
    """The fields for which the Swarm is too old. The manager is asked only if the spec has a newer field."""
    if workload.engine is None or not newer_fields(workload.spec, swarm=True):
        return ""
    info = await rounds.shared(workload.engine, workload.engine.info)
    return version_refusal(workload.spec, f"cluster {workload.cluster}", info.api_version, swarm=True)


async def _names_of(spec: WorkloadSpec, engine: Engine | None) -> tuple[Names, str]:
    secrets, configs = [ref.source for ref in spec.secrets], service_spec.config_names(spec)
    names, missing = await look_up_names(engine, secrets, configs, spec.networks)
    used = ((names.secrets, secrets), (names.configs, configs), (names.networks, spec.networks))
    return Names(*({name: ids[name] for name in wanted if name in ids} for ids, wanted in used)), missing


async def look_up_names(
    engine: Engine | None, secrets: Sequence[str], configs: Sequence[str], networks: Sequence[str]
) -> tuple[Names, str]:
    """The IDs of secrets, configs and networks, and a message that lists the missing ones."""
    if engine is None:
        return NO_NAMES, ("the cluster is unreachable" if secrets or configs or networks else "")
    secret_ids, config_ids = (
        await _ids(secrets, engine, engine.secret_ids),
        await _ids(configs, engine, engine.config_ids),
    )
    named = await _ids(networks, engine, engine.network_ids)
    network_ids = {**{id: id for id in named.values()}, **named}
    wanted = (("secret", secrets, secret_ids), ("config", configs, config_ids), ("network", networks, network_ids))
    missing = [f"{kind} {name}" for kind, names, ids in wanted for name in names if name not in ids]
    text = f"the cluster has no {', no '.join(missing)}; create it there, or change the spec" if missing else ""
    return Names(secret_ids, config_ids, network_ids), text


async def _ids(
    wanted: Sequence[str], engine: Engine, ask: Callable[[], Awaitable[Mapping[str, str]]]
) -> Mapping[str, str]:
    return await rounds.shared(engine, ask) if wanted else {}


def _as_undone(member: Member, why: str, fingerprint: str) -> Member:
    """Mark the member of an undone release as failed. Its differences count only against a newer spec."""
    restarting = tuple(path for path in member.drift if path == "Mode" or path.startswith("TaskTemplate"))
    return replace(
        member,
        health=Health.UNHEALTHY,
        rolled_back=True,
        drift=() if member.fingerprint == fingerprint else restarting,
        updated=0,
        detail=why,
        trouble=kind_of(why),
    )


def _with_platforms(live: JsonObject, ours: JsonObject, platforms: Collection[str]) -> JsonObject:
    """Add the image's platforms to the placement. They change only with the image, so they never move a task."""
    template = object_at(ours, "TaskTemplate")
    placement, known = object_at(template, "Placement"), object_at(live, "TaskTemplate", "Placement")
    told: Json = [{"Architecture": architecture, "OS": os_type} for os_type, architecture in hosts_for(platforms)]
    told = known.get("Platforms") if service_spec.image_of(live) == service_spec.image_of(ours) else told
    rest = {name: part for name, part in placement.items() if name != "Platforms"}
    placed = {**rest, "Platforms": told} if told else rest
    return {**ours, "TaskTemplate": {**template, "Placement": placed}} if placed != placement else ours


def _merged_with_live(live: JsonObject, ours: JsonObject, is_forced: bool, served: str = "") -> JsonObject:
    """Merge our spec with the live service's other labels and its ForceUpdate counter.

    `is_forced` raises the counter, which replaces all tasks. `served` is the template that all replicas run.
    """
    template, force = object_at(ours, "TaskTemplate"), value_at(live, "TaskTemplate", "ForceUpdate") or 0
    force = force + is_forced if isinstance(force, int) else force
    labels = service_spec.merged_labels(live.get("Labels"), ours["Labels"])
    labels.pop(UNDONE_LABEL, None)
    labels |= {SERVED_LABEL: served} if served else {}
    return {**ours, "Labels": labels, "TaskTemplate": {**template, "ForceUpdate": force}}
