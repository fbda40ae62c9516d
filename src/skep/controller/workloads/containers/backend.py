"""The backend for workloads on plain Engines and classic Swarms, where skep manages each container."""

import asyncio
from collections.abc import Awaitable, Callable, Collection, Mapping, Sequence
from dataclasses import replace
from itertools import islice
from math import inf
from typing import TypeVar

from skep.controller.clusters.static import StaticClusters
from skep.controller.loop.backend import Resolved
from skep.controller.repository.image_digests import (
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
from skep.controller.repository.revisions import apply_pause, as_settled, failure_action, is_automatic, settled_spec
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
from skep.model.engine import ClusterKind, ClusterSnapshot, Image
from skep.model.errors import BugError, SkepError
from skep.model.images import same_image
from skep.model.lookups import RegistryError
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
    """Resolves container workloads, and keeps their inventories in memory."""

    def __init__(
        self,
        book: StaticClusters,
        adoptions: Adoptions,
        secrets: Secrets,
        controller: str,
        limits: Limits,
        call_limit: int,
        classic_age_s: float = CLASSIC_AGE_S,
    ) -> None:
        """`call_limit`: concurrent calls per engine. `classic_age_s`: maximum age of a classic Swarm's cache."""
        self._book = book
        self._adoptions = adoptions
        self._secrets = secrets
        self._controller = controller
        self._limits = limits
        self._call_limit = call_limit
        self._classic_age_s = classic_age_s
        self._listings: dict[Key, ContainerInventory] = {}
        self._clusters = {name: ClusterEngines(book, name) for name in book.names()}

    async def resolve(
        self, document: SpecDocument, record: Record, sight: ClusterSnapshot, refusal: str = ""
    ) -> Resolved:
        """Resolve a workload. `refusal` says why the cluster accepts no new containers, regardless of the spec."""
        asked = document
        document = as_settled(document)
        spec = spec_of(document.spec)
        if not isinstance(spec, WorkloadSpec):
            raise BugError(f"{document.key} holds no workload")
        spec = with_restart(spec) if spec.stack else spec
        unfixed = ""
        if not document.removed:
            record = pin_settled(asked, record, spec.image) or record
            record, unfixed = await self._fixed(asked, spec, record, sight)
            record = await self._with_running_build(asked, record, sight)
        image = pinned(record, spec.image)
        workload = self._workload(document, spec, image, sight, record.platforms)
        followed = self._settled(asked, record, workload, sight)
        settled = container_spec.render(followed, settled_image(record), self._controller) if followed else {}
        workload = replace(workload, settled=settled, entries=record.ledger.entries, completed=record.ledger.completed)
        # Hash the original image reference, so that replacements get the same fingerprint as existing containers.
        as_made = self._fingerprint(document, followed, record.settled_image) if followed else ""
        is_blocked = bool(refusal)
        refusal = refusal or self._choices(sight).refusal(spec) or _nowhere(workload, sight)
        listings = self._listings_of(document, record, sight)
        actuator = ContainerActuator(workload, self._book, listings, self._adoptions)
        desired = self._desired(document, workload, as_made, sight)
        if spec.stack and desired.max_surge and are_used(await listings.last_seen(sight)):
            # A replacement can take over the volumes only after the old container has stopped.
            desired = replace(desired, max_surge=0, max_unavailable=max(1, desired.max_unavailable))
        desired = apply_pause(desired, asked, document, waits=is_awaited(asked, record))
        if document.removed:
            return Resolved(desired, record, actuator, sight.name)
        is_refused = self._choices(sight).is_refused_for_good(spec)
        desired = replace(desired, hold=refusal or unfixed, refused=is_refused, blocked=is_blocked)
        return Resolved(desired, record, actuator, sight.name, refusal=refusal)

    async def forget(self, key: Key) -> None:
        """Drop the inventory and adoptions of a deleted workload."""
        self._listings.pop(key, None)
        await self._adoptions.forget(key)

    def _choices(self, sight: ClusterSnapshot) -> EngineChoices:
        return self._clusters[sight.name].choices(sight)

    def _listings_of(self, document: SpecDocument, record: Record, sight: ClusterSnapshot) -> ContainerInventory:
        """Return the workload's inventory. The dry run of a new workload gets a temporary one."""
        known = self._listings.get(document.key)
        if known is not None and known.cluster == sight.name:
            return known
        labels = {service_spec.CONTROLLER_LABEL: self._controller, service_spec.WORKLOAD_LABEL: document.key.name}
        age_s = self._classic_age_s if sight.kind is ClusterKind.CLASSIC else 0.0
        hidden = UnlistedContainers(age_s, self._book.now_s, unknown_before=bool(record.made_on))
        made = ContainerInventory(self._book, sight.name, document.key.name, labels, hidden, self._clusters[sight.name])
        if document.uid:
            self._listings[document.key] = made
        return made

    def _workload(
        self, document: SpecDocument, spec: WorkloadSpec, image: str, sight: ClusterSnapshot, platforms: Collection[str]
    ) -> ContainerWorkload:
        return ContainerWorkload(
            spec=spec,
            cluster=sight.name,
            kind=sight.kind,
            uid=document.uid,
            lives=frozenset(document.lives),
            adopt=document.adopt,
            rendered=container_spec.render(spec, image, self._controller),
            sources=self._choices(sight).places(spec, platforms),
        )

    def _settled(
        self, document: SpecDocument, record: Record, workload: ContainerWorkload, sight: ClusterSnapshot
    ) -> WorkloadSpec | None:
        """Return the settled template, if it can supply replacements during a rollout.

        It must fit every eligible engine, and its exact image must be known. A paused workload already uses it (W49).
        """
        stays = document.removed or document.paused or record.settled in (0, document.generation)
        told = None if stays or workload.spec.restart.once else settled_spec(document, record)
        spec = spec_of(told) if told is not None else None
        if not isinstance(spec, WorkloadSpec) or not same_image(record.settled_image_spec, spec.image):
            return None
        choices = self._choices(sight)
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
        self, document: SpecDocument, workload: ContainerWorkload, settled: str, sight: ClusterSnapshot
    ) -> Desired:
        """Build the desired state. `settled` is the settled template's fingerprint, or "" if that is not used."""
        spec = workload.spec
        per_engine = container_spec.per_engine_max(workload.spec)
        spec = service_spec.rolling_back(spec) if is_automatic(document) else spec
        choices = self._choices(sight)
        there = len(workload.sources) - sum(source in workload.sources for source in choices.lost)
        # A global workload wants at least one replica, since 0 of 0 would count as ready.
        wanted = max(1, there) if spec.mode == "global" else spec.count
        size = 0 if document.removed else wanted
        surge, unavailable = container_spec.rollout_limits(size, there, per_engine, service_spec.updating_of(spec))
        # Hash the refusal too, so that no existing container matches an unsupported spec.
        refused = choices.refusal(spec)
        fingerprint = self._fingerprint(document, spec, str(workload.rendered["Image"]), refused)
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
                unhealthy_after_s=0.0,
                restarts_max=_exits_max(spec),
                restart_delay_s=spec.restart.delay_s or 0.0,
                # Exits before MinReady count as consecutive.
                restart_window_s=inf
                if spec.restart.once
                else max(spec.restart.window_s, spec.updating.min_ready_s or 0.0),
                min_ready_s=_least_ready_s(document, spec),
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
            per_source_max=0 if sight.kind is ClusterKind.CLASSIC else per_engine,
        )

    def _fingerprint(self, document: SpecDocument, spec: WorkloadSpec, image: str, refused: str = "") -> str:
        """Includes the newest restart, if any, so that all earlier containers are outdated."""
        asked = container_spec.render(spec, image, self._controller, service_spec.FIRST_FORMAT)
        asked |= {"Restarted": document.restarted.spec_ms} if document.restarted else {}
        return service_spec.fingerprint({**asked, "Refused": refused} if refused else asked, self._secrets.keyed_hash)

    async def _with_running_build(self, asked: SpecDocument, record: Record, sight: ClusterSnapshot) -> Record:
        """During a restart, name a local image by its ID if its tag has moved to another build."""
        is_new = asked.restarted is not None and asked.restarted.generation > record.settled
        if not is_new or record.image_id in ("", record.image) or "@" in record.image:
            return record
        sources = [e.source for e in sight.engines if e.answers]
        tagged, _ = await self._ask_all(
            sight, sources[:FEW_ENGINES], lambda engine: engine.image(record.image), LISTING_S
        )
        if all(one and one.id == record.image_id for one in tagged.values()):
            return record
        held, _ = await self._ask_all(sight, sources, lambda engine: engine.image(record.image_id), LISTING_S)
        return replace(record, image=record.image_id) if held and all(held.values()) else record

    async def _fixed(
        self, asked: SpecDocument, spec: WorkloadSpec, record: Record, sight: ClusterSnapshot
    ) -> tuple[Record, str]:
        """Pin the image once per revision. Returns the record, and an error if no engine responds (W40).

        Resolving again asks the registry, since the engines still hold the previous pull. In a large cluster, a few
        engines are enough if they agree on a digest.
        """
        if not is_due(asked, record, spec.image):
            return record, ""
        if len(sight.engines) > FEW_ENGINES:
            few = list(islice((e.source for e in sight.engines if e.answers), FEW_ENGINES))
            done, error = await self._pinned(asked, spec, record, sight, few)
            if not error and "@" in done.image:
                return done, ""
        return await self._pinned(asked, spec, record, sight, [e.source for e in sight.engines if e.answers])

    async def _pinned(
        self, asked: SpecDocument, spec: WorkloadSpec, record: Record, sight: ClusterSnapshot, answering: Sequence[str]
    ) -> tuple[Record, str]:
        held, error = await self._ask_all(sight, answering, lambda engine: engine.image(spec.image), LISTING_S)
        if not held:
            return record, error
        is_new = not same_image(record.image_spec, spec.image)
        insist = was_provided(record.image, spec.image)
        if is_new:
            held = await self._confirmed(sight, spec.image, held)
        images = [i for i in held.values() if i is not None]
        local = image_held(spec.image, images) if is_new else ""
        told: str | RegistryError | None = local
        if not local or (is_awaited(asked, record) and not any(one.is_built for one in images)):
            answers, error = await self._ask_all(
                sight, held, lambda engine: answer_of(engine.resolve_digest(spec.image, insist=insist)), None
            )
            if not answers:
                return record, error
            told = max(answers.values(), key=lambda one: (isinstance(one, str), one is None))
        if sight.kind is ClusterKind.CLASSIC and not isinstance(told, str):
            told = local or spec.image  # its manager cannot ask a registry
        done = pin(asked, record, spec.image, told, images)
        if "@" in local and not isinstance(told, str):
            done = replace(done, image=local, image_id="")
        return await self._made_for(sight, held, record, done), ""

    async def _confirmed(
        self, sight: ClusterSnapshot, image: str, held: Mapping[str, Image | None]
    ) -> dict[str, Image | None]:
        """Ask the registry once about each build in a containerd image store."""
        known: dict[Image | None, Image] = {}
        for source, one in held.items():
            if one and one.unconfirmed and one not in known:
                known[one] = await confirmed(self._book.engine(sight.name, source), image, one)
        return {source: known.get(one, one) for source, one in held.items()}

    async def _made_for(
        self, sight: ClusterSnapshot, held: Mapping[str, Image | None], before: Record, record: Record
    ) -> Record:
        """Record the platforms of a newly pinned image. A locally built image may differ on each engine."""
        if before.image == record.image or sight.kind is ClusterKind.CLASSIC:
            return record
        built = [source for source, image in held.items() if image is not None and not image.digests]
        asked = built or list(held)[:1]
        told, _ = await self._ask_all(sight, asked, lambda engine: engine.platforms(record.image), LISTING_S)
        return replace(record, platforms=tuple(sorted({one for some in told.values() for one in some})))

    async def _ask_all(
        self,
        sight: ClusterSnapshot,
        sources: Collection[str],
        ask: Callable[[Engine], Awaitable[T]],
        patience_s: float | None,
    ) -> tuple[dict[str, T], str]:
        """Call the engines concurrently. Returns the successful responses and the last error."""
        errors = [f"no engine of cluster {sight.name} is reachable"]
        answers: dict[str, T] = {}

        async def one(source: str) -> None:
            try:
                async with asyncio.timeout(patience_s):
                    answers[source] = await ask(self._book.engine(sight.name, source))
            except (SkepError, TimeoutError) as error:
                errors.append(str(error) or f"{source} is unreachable")

        await asyncio.gather(*map(one, sources))
        return {source: answers[source] for source in sources if source in answers}, errors[-1]


def _exits_max(spec: WorkloadSpec) -> int:
    """The failures after which a replica stays down; 0 is no limit. A stack's `max_attempts` omits the first run."""
    attempts = spec.restart.attempts_max
    if spec.restart.policy in ("none", "never"):
        return max(1, attempts)
    return attempts + 1 if attempts and spec.stack else attempts


def _least_ready_s(document: SpecDocument, spec: WorkloadSpec) -> float | None:
    """Return MinReady. An automatic rollback must prove stable even if no outdated replica waits for it (W47)."""
    asked_s = spec.updating.min_ready_s
    if asked_s is None and document.generation > 1:  # Delay and Monitor apply only to updates
        asked_s = max(spec.updating.delay_s or 0.0, spec.updating.monitor_s or 0.0) or None
    return PROVEN_S if asked_s is None and is_automatic(document) else asked_s


def _nowhere(workload: ContainerWorkload, sight: ClusterSnapshot) -> str:
    """Report constraints that no engine satisfies, once all engines have responded."""
    if workload.sources or not all(e.heard for e in sight.engines):
        return ""
    return f"Constraints: no engine of cluster {sight.name} fulfils {', '.join(workload.spec.constraints)}"
