"""The backend for workloads on plain Engines and classic Swarms, where skep manages each container.

To *pin* an image is to store the exact build that its tag names, so that all replicas run the same one. The *settled*
template is the last one that was rolled out completely.
"""

import asyncio
from collections.abc import Awaitable, Callable, Collection, Mapping, Sequence
from dataclasses import replace
from itertools import islice
from math import inf
from typing import TypeVar

from skep.controller.clusters.static import StaticClusters
from skep.controller.loop.backend import Resolved
from skep.controller.state.image_digests import (
    answer_of,
    confirmed,
    has_tag_moved,
    image_held,
    is_awaited,
    is_due,
    pin,
    pin_settled,
    pinned,
    settled_image,
    was_provided,
)
from skep.controller.state.revisions import apply_pause, as_settled, failure_action, is_automatic, settled_spec
from skep.controller.workloads.containers.actuator import ContainerActuator, ContainerWorkload
from skep.controller.workloads.containers.adoption import Adoptions
from skep.controller.workloads.containers.engine_choices import EngineChoices
from skep.controller.workloads.containers.engine_listings import LISTING_S
from skep.controller.workloads.containers.inventory import (
    CLASSIC_AGE_S,
    ClusterEngines,
    ContainerInventory,
    UnlistedContainers,
)
from skep.model.docker.engine import ClusterKind, ClusterSnapshot, Image
from skep.model.docker.images import same_image
from skep.model.docker.lookups import RegistryError
from skep.model.errors import BugError, SkepError
from skep.model.spec import Key, WorkloadSpec
from skep.model.state import FEW_ENGINES, Desired, Limits, Record
from skep.planner.members import PROVEN_S, lasting_s
from skep.planner.render import container_spec, service_spec
from skep.planner.render.anonymous_volumes import are_used
from skep.planner.stacks.on_engine import with_restart
from skep.ports import Engine, Secrets
from skep.store.documents import SpecDocument, spec_of

T = TypeVar("T")

PARALLEL_MAX = 100
"""Maximum concurrent creations per workload. Each costs a task and a ledger entry."""


QUEUED = 2
"""Creations in flight per call slot of an engine, so that it stays busy between reconciles.

Measured: 6 % less time for 30 containers.
"""


class ContainerBackend:
    """Resolves container workloads, and keeps their inventories in memory.

    call_limit: concurrent calls per engine.
    classic_age_s: maximum age of a classic Swarm's cache.
    """

    def __init__(
        self,
        static: StaticClusters,
        adoptions: Adoptions,
        secrets: Secrets,
        controller: str,
        limits: Limits,
        call_limit: int,
        classic_age_s: float = CLASSIC_AGE_S,
    ) -> None:
        self._static = static
        self._adoptions = adoptions
        self._secrets = secrets
        self._controller = controller
        self._limits = limits
        self._call_limit = call_limit
        self._classic_age_s = classic_age_s
        self._inventories: dict[Key, ContainerInventory] = {}
        self._clusters = {name: ClusterEngines(static, name) for name in static.names()}

    async def resolve(
        self, document: SpecDocument, record: Record, snapshot: ClusterSnapshot, refusal: str = ""
    ) -> Resolved:
        """Resolve a workload. `refusal` says why the cluster accepts no new containers, regardless of the spec."""
        asked = document
        document = as_settled(document)  # differs from `asked` while a pause withholds a newer template
        spec = spec_of(document.spec)
        if not isinstance(spec, WorkloadSpec):
            raise BugError(f"{document.key} holds no workload")
        if spec.stack:
            spec = with_restart(spec)
        pin_error = ""
        if not document.removed:
            record = pin_settled(asked, record, spec.image) or record
            record, pin_error = await self._pin_if_due(asked, spec, record, snapshot)
            record = await self._with_running_build(asked, record, snapshot)
        image = pinned(record, spec.image)
        workload = self._workload(document, spec, image, snapshot, record.platforms)
        followed = self._settled(asked, record, workload, snapshot)
        settled = container_spec.render(followed, settled_image(record), self._controller) if followed else {}
        workload = replace(workload, settled=settled, entries=record.ledger.entries, completed=record.ledger.completed)
        # Hash the original image reference, so that replacements get the same fingerprint as existing containers.
        as_made = self._fingerprint(document, followed, record.settled_image) if followed else ""
        is_blocked = bool(refusal)
        refusal = refusal or self._choices(snapshot).refusal(spec) or _unmet_constraints(workload, snapshot)
        inventory = self._inventory_of(document, record, snapshot)
        actuator = ContainerActuator(workload, self._static, inventory, self._adoptions)
        desired = self._desired(document, workload, as_made, snapshot)
        if spec.stack and desired.max_surge and are_used(await inventory.last_seen(snapshot)):
            # A replacement can take over the volumes only after the old container has stopped.
            desired = replace(desired, max_surge=0, max_unavailable=max(1, desired.max_unavailable))
        desired = apply_pause(desired, asked, document, waits=is_awaited(asked, record))
        if document.removed:
            return Resolved(desired, record, actuator, snapshot.name)
        is_refused = self._choices(snapshot).is_refused_for_good(spec)
        desired = replace(desired, hold=refusal or pin_error, refused=is_refused, blocked=is_blocked)
        return Resolved(desired, record, actuator, snapshot.name, refusal=refusal)

    async def forget(self, key: Key) -> None:
        """Drop the inventory and adoptions of a deleted workload."""
        self._inventories.pop(key, None)
        await self._adoptions.forget(key)

    def _choices(self, snapshot: ClusterSnapshot) -> EngineChoices:
        return self._clusters[snapshot.name].choices(snapshot)

    def _inventory_of(self, document: SpecDocument, record: Record, snapshot: ClusterSnapshot) -> ContainerInventory:
        """Return the workload's inventory. The dry run of a new workload gets a temporary one."""
        known = self._inventories.get(document.key)
        if known is not None and known.cluster == snapshot.name:
            return known
        labels = {service_spec.CONTROLLER_LABEL: self._controller, service_spec.WORKLOAD_LABEL: document.key.name}
        age_s = self._classic_age_s if snapshot.kind is ClusterKind.CLASSIC else 0.0
        hidden = UnlistedContainers(age_s, self._static.now_s, unknown_before=bool(record.made_on))
        made = ContainerInventory(
            self._static, snapshot.name, document.key.name, labels, hidden, self._clusters[snapshot.name]
        )
        if document.uid:
            self._inventories[document.key] = made
        return made

    def _workload(
        self,
        document: SpecDocument,
        spec: WorkloadSpec,
        image: str,
        snapshot: ClusterSnapshot,
        platforms: Collection[str],
    ) -> ContainerWorkload:
        return ContainerWorkload(
            spec=spec,
            cluster=snapshot.name,
            kind=snapshot.kind,
            uid=document.uid,
            lives=frozenset(document.lives),
            adopt=document.adopt,
            rendered=container_spec.render(spec, image, self._controller),
            sources=self._choices(snapshot).places(spec, platforms),
        )

    def _settled(
        self, document: SpecDocument, record: Record, workload: ContainerWorkload, snapshot: ClusterSnapshot
    ) -> WorkloadSpec | None:
        """Return the settled template, if it can supply replacements during a rollout.

        It must fit every eligible engine, and its exact image must be known. A paused workload already uses it (W49).
        """
        stays = document.removed or document.paused or record.settled in (0, document.generation)
        told = None if stays or workload.spec.restart.once else settled_spec(document, record)
        spec = spec_of(told) if told is not None else None
        if not isinstance(spec, WorkloadSpec) or not same_image(record.settled_image_spec, spec.image):
            return None
        choices = self._choices(snapshot)
        fits = spec.constraints == workload.spec.constraints or set(choices.places(spec)).issuperset(workload.sources)
        crowded = (container_spec.per_engine_max(spec) or inf) < (container_spec.per_engine_max(workload.spec) or inf)
        if crowded or not fits or choices.refusal(spec):
            return None
        image = settled_image(record)
        if has_tag_moved(record) and same_image(image, spec.image):
            # The tag has moved, and the old image is unknown.
            return None
        return None if container_spec.render(spec, image, self._controller) == workload.rendered else spec

    def _desired(
        self, document: SpecDocument, workload: ContainerWorkload, settled: str, snapshot: ClusterSnapshot
    ) -> Desired:
        """Build the desired state. `settled` is the settled template's fingerprint, or "" if that is not used."""
        spec = workload.spec
        per_engine = container_spec.per_engine_max(workload.spec)
        spec = service_spec.rolling_back(spec) if is_automatic(document) else spec
        choices = self._choices(snapshot)
        there = len(workload.sources) - sum(source in workload.sources for source in choices.lost)
        # A global workload wants at least one replica, since 0 of 0 would count as ready.
        wanted = max(1, there) if spec.mode == "global" else spec.count
        size = 0 if document.removed else wanted
        surge, unavailable = container_spec.rollout_limits(size, there, per_engine, service_spec.updating_of(spec))
        # Hash the refusal too, so that no existing container matches an unsupported spec.
        refused = choices.refusal(spec)
        fingerprint = self._fingerprint(document, spec, str(workload.rendered["Image"]), refused)
        # Exits before MinReady count as consecutive.
        window_s = max(spec.restart.window_s, spec.updating.min_ready_s or 0.0)
        return Desired(
            key=document.key,
            generation=document.generation,
            size=size,
            fingerprint=fingerprint,
            settled="" if settled == fingerprint else settled,
            max_surge=surge,
            # A job serves no traffic, so all old containers may stop at once.
            max_unavailable=size if spec.restart.once else unavailable,
            removed=document.removed,
            spec_ms=document.spec_ms,
            limits=replace(
                self._limits,
                parallel=min(PARALLEL_MAX, QUEUED * self._call_limit * max(1, there)),
                # Docker has counted a health check's retries already (W37).
                unhealthy_after_s=inf if _may_be_migration(spec) else 0.0,
                restarts_max=_exits_max(spec),
                restart_delay_s=spec.restart.delay_s or 0.0,
                restart_window_s=inf if spec.restart.once else window_s,
                min_ready_s=_min_ready_s(document, spec),
                progress_s=0.0 if spec.restart.once else spec.updating.progress_deadline_s,
                failure_action=failure_action(document, spec),
                failure_ratio_max=spec.updating.failure_ratio_max,
            ),
            numbered=True,
            once=spec.restart.once,
            may_complete=spec.restart.may_complete,
            lasting_s=0.0 if spec.restart.once else lasting_s(spec.updating.min_ready_s),
            sources=workload.sources,
            # A classic Swarm is one source, and its manager finds a node with a free port.
            per_source_max=0 if snapshot.kind is ClusterKind.CLASSIC else per_engine,
        )

    def _fingerprint(self, document: SpecDocument, spec: WorkloadSpec, image: str, refused: str = "") -> str:
        """Hash the rendered template. The newest restart counts too, so that it outdates all earlier containers."""
        asked = container_spec.render(spec, image, self._controller, service_spec.FIRST_FORMAT)
        if document.restarted:
            asked |= {"Restarted": document.restarted.spec_ms}
        return service_spec.fingerprint({**asked, "Refused": refused} if refused else asked, self._secrets.keyed_hash)

    async def _with_running_build(self, asked: SpecDocument, record: Record, snapshot: ClusterSnapshot) -> Record:
        """During a restart, name a local image by its ID if its tag has moved to another build."""
        is_new = asked.restarted is not None and asked.restarted.generation > record.settled
        if not is_new or record.image_id in ("", record.image) or "@" in record.image:
            return record
        sources = [e.source for e in snapshot.engines if e.answers]
        tagged, _ = await self._ask_all(
            snapshot, sources[:FEW_ENGINES], lambda engine: engine.image(record.image), LISTING_S
        )
        if all(one and one.id == record.image_id for one in tagged.values()):
            return record
        held, _ = await self._ask_all(snapshot, sources, lambda engine: engine.image(record.image_id), LISTING_S)
        return replace(record, image=record.image_id) if held and all(held.values()) else record

    async def _pin_if_due(
        self, asked: SpecDocument, spec: WorkloadSpec, record: Record, snapshot: ClusterSnapshot
    ) -> tuple[Record, str]:
        """Pin the image once per revision. Returns the record, and an error if no engine responds (W40).

        Resolving again asks the registry, since the engines still hold the previous pull. In a large cluster, a few
        engines are enough if they agree on a digest.
        """
        if not is_due(asked, record, spec.image):
            return record, ""
        if len(snapshot.engines) > FEW_ENGINES:
            few = list(islice((e.source for e in snapshot.engines if e.answers), FEW_ENGINES))
            done, error = await self._pin_image(asked, spec, record, snapshot, few)
            if not error and "@" in done.image:
                return done, ""
        return await self._pin_image(asked, spec, record, snapshot, [e.source for e in snapshot.engines if e.answers])

    async def _pin_image(
        self,
        asked: SpecDocument,
        spec: WorkloadSpec,
        record: Record,
        snapshot: ClusterSnapshot,
        answering: Sequence[str],
    ) -> tuple[Record, str]:
        """Pin the image to the build that the `answering` engines hold, or else to the registry's digest.

        Returns the record, and an error if no engine responds.
        """
        held, error = await self._ask_all(snapshot, answering, lambda engine: engine.image(spec.image), LISTING_S)
        if not held:
            return record, error
        is_new = not same_image(record.image_spec, spec.image)
        insist = was_provided(record.image, spec.image)
        if is_new:
            held = await self._confirmed(snapshot, spec.image, held)
        images = [i for i in held.values() if i is not None]
        local = image_held(spec.image, images) if is_new else ""
        told: str | RegistryError | None = local
        if not local or (is_awaited(asked, record) and not any(one.is_built for one in images)):
            answers, error = await self._ask_all(
                snapshot, held, lambda engine: answer_of(engine.resolve_digest(spec.image, insist=insist)), None
            )
            if not answers:
                return record, error
            # Prefer a digest, and then an empty answer, to a registry's error.
            told = max(answers.values(), key=lambda answer: (isinstance(answer, str), answer is None))
        if snapshot.kind is ClusterKind.CLASSIC and not isinstance(told, str):
            told = local or spec.image  # its manager cannot ask a registry
        done = pin(asked, record, spec.image, told, images)
        if "@" in local and not isinstance(told, str):
            done = replace(done, image=local, image_id="")
        return await self._with_platforms(snapshot, held, record, done), ""

    async def _confirmed(
        self, snapshot: ClusterSnapshot, image: str, held: Mapping[str, Image | None]
    ) -> dict[str, Image | None]:
        """Ask the registry once about each build in a containerd image store."""
        known: dict[Image | None, Image] = {}
        for source, one in held.items():
            if one and one.unconfirmed and one not in known:
                known[one] = await confirmed(self._static.engine(snapshot.name, source), image, one)
        return {source: known.get(one, one) for source, one in held.items()}

    async def _with_platforms(
        self, snapshot: ClusterSnapshot, held: Mapping[str, Image | None], before: Record, record: Record
    ) -> Record:
        """Record the platforms of a newly pinned image. A locally built image may differ on each engine."""
        if before.image == record.image or snapshot.kind is ClusterKind.CLASSIC:
            return record
        built = [source for source, image in held.items() if image is not None and not image.digests]
        asked = built or list(held)[:1]
        told, _ = await self._ask_all(snapshot, asked, lambda engine: engine.platforms(record.image), LISTING_S)
        return replace(record, platforms=tuple(sorted({one for some in told.values() for one in some})))

    async def _ask_all(
        self,
        snapshot: ClusterSnapshot,
        sources: Collection[str],
        ask: Callable[[Engine], Awaitable[T]],
        timeout_s: float | None,
    ) -> tuple[dict[str, T], str]:
        """Call the engines concurrently. Returns the successful responses and the last error."""
        errors = [f"no engine of cluster {snapshot.name} is reachable"]
        answers: dict[str, T] = {}

        async def ask_engine(source: str) -> None:
            try:
                async with asyncio.timeout(timeout_s):
                    answers[source] = await ask(self._static.engine(snapshot.name, source))
            except (SkepError, TimeoutError) as error:
                errors.append(str(error) or f"{source} is unreachable")

        await asyncio.gather(*map(ask_engine, sources))
        return {source: answers[source] for source in sources if source in answers}, errors[-1]


def _exits_max(spec: WorkloadSpec) -> int:
    """The failures after which a replica stays down; 0 is no limit. A stack's `max_attempts` omits the first run."""
    attempts = spec.restart.attempts_max
    if spec.restart.policy in ("none", "never"):
        return max(1, attempts)
    return attempts + 1 if attempts and spec.stack else attempts


def _min_ready_s(document: SpecDocument, spec: WorkloadSpec) -> float | None:
    """Return MinReady. An automatic rollback must prove stable even if no outdated replica waits for it (W47)."""
    asked_s = spec.updating.min_ready_s
    if asked_s is None and document.generation > 1:  # Delay and Monitor apply only to updates
        asked_s = max(spec.updating.delay_s or 0.0, spec.updating.monitor_s or 0.0) or None
    return PROVEN_S if asked_s is None and is_automatic(document) else asked_s


def _may_be_migration(spec: WorkloadSpec) -> bool:
    """Whether a stack's service runs once, and has only its image's health check, which must not cut it short."""
    return spec.stack is not None and spec.restart.is_one_shot and not service_spec.has_health_check(spec)


def _unmet_constraints(workload: ContainerWorkload, snapshot: ClusterSnapshot) -> str:
    """Report constraints that no engine satisfies, once all engines have responded."""
    if workload.sources or not all(e.heard for e in snapshot.engines):
        return ""
    return f"Constraints: no engine of cluster {snapshot.name} fulfils {', '.join(workload.spec.constraints)}"
