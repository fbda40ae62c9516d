"""Stores the history of each domain, and shows it with the releases and backups of its stack.

A history is written only when it changes. One small *checkpoint* for all domains says until when they were watched.
A killed leader cannot store its end, so the next one counts the time since the checkpoint as unknown.
`planner/domains/history.py` has the rules.
"""

import math
from collections.abc import Callable, Sequence
from dataclasses import replace

from skep.controller.loop.alarm import Alarm
from skep.controller.loop.observations import Observations
from skep.controller.loop.supervisor import Supervisor
from skep.controller.state.documents import Documents
from skep.controller.state.leader_store import LeaderStore
from skep.controller.state.specs import SpecCatalog
from skep.controller.state.stack_transfers import StackTransferRecords
from skep.controller.state.volume_transfers import TransferRecords
from skep.model.domains.domain_history import Annotation, DomainHistory, DomainHistoryView, HistoryCheckpoint
from skep.model.domains.held_requests import HoldEnd
from skep.model.domains.requests import RequestsView
from skep.model.domains.urls import UrlView
from skep.model.spec import Key, Kind, WorkloadSpec
from skep.planner.domains.annotations import of_backups, of_releases
from skep.planner.domains.disruptions import may_need
from skep.planner.domains.history import (
    KEPT_S,
    VALID_S,
    Recording,
    is_watched,
    outages,
    trimmed,
    unwatched_since,
    with_forced_stops,
    with_hold_end,
    with_probe,
)
from skep.planner.domains.targets import targets_of
from skep.planner.domains.watch import INTERVAL_S, Watch
from skep.planner.render.stack_service import origin_of
from skep.ports import Clock
from skep.store.documents import DOMAIN_CHECKPOINT_PATH, DOMAIN_HISTORIES_PATH, spec_of

CHECKPOINT_S = 300.0
"""The time between writes at rest. About this much watched time can turn unknown when a leader ends."""

SPACING_S = 10.0
"""The shortest time between two writes of a history, however often its state changes."""

_ALL = "all"
"""The name of the only checkpoint."""


class DomainHistories:
    """The histories by `service/domain`. A removed domain keeps its history until that expires, for a rollback.

    `specs` returns the workloads that have a domain or a URL.
    """

    def __init__(
        self,
        specs: Callable[[], Sequence[WorkloadSpec]],
        store: LeaderStore,
        catalog: SpecCatalog,
        observations: Observations,
        stack_transfers: StackTransferRecords,
        volume_transfers: TransferRecords,
        requests: Callable[[str, str], RequestsView],
        clock: Clock,
    ) -> None:
        self._specs = specs
        self._catalog = catalog
        self._observations = observations
        self._stack_transfers = stack_transfers
        self._volume_transfers = volume_transfers
        self._requests = requests
        self._clock = clock
        self._stored = Documents(store, DOMAIN_HISTORIES_PATH, DomainHistory, is_disposable=True)
        self._checkpoints = Documents(store, DOMAIN_CHECKPOINT_PATH, HistoryCheckpoint, is_disposable=True)
        self._recordings: dict[str, Recording] = {}
        self._probed_s: dict[str, float] = {}
        self._alarm = Alarm(clock)

    # --- Requests

    async def views(self) -> tuple[DomainHistoryView, ...]:
        """The history of each present domain. A follower knows only the stored ones."""
        if self._observations.is_follower:
            await self.load()
            await self._stack_transfers.load()
            await self._volume_transfers.load()
        views: list[DomainHistoryView] = []
        workloads = await self._workloads()
        for spec in workloads:
            if spec.stack and (targets := targets_of(spec.name, spec.stack.options)):
                annotations = await self._annotations(spec, workloads)
                views += (self._view(spec, target.name, annotations) for target in targets)
        return tuple(views)

    async def _workloads(self) -> list[WorkloadSpec]:
        documents = await self._catalog.list(Kind.WORKLOAD)
        specs = (spec_of(document.spec) for document in documents if not (document.removed or document.fault))
        return [spec for spec in specs if isinstance(spec, WorkloadSpec)]

    async def _annotations(self, service: WorkloadSpec, workloads: list[WorkloadSpec]) -> tuple[Annotation, ...]:
        """The releases and backups of the service, and of the workloads that may be its proxy or database."""
        cluster_of = self._observations.made_in
        cluster = cluster_of(service.key)
        needed = [spec for spec in workloads if cluster_of(spec.key) == cluster and may_need(service, spec)]
        found: list[Annotation] = []
        for stack in sorted({spec.stack.stack for spec in needed if spec.stack}):
            document = await self._catalog.get(Key(Kind.STACK, stack))
            found += of_releases(stack, document.history if document else ())
            found += of_backups(self._stack_transfers.of(stack).transfers)
        for volume in sorted({mount.source for spec in needed for mount in spec.mounts}):
            found += of_backups(self._volume_transfers.of(cluster, volume).transfers)
        start_s = self._clock.wall_s() - KEPT_S
        return tuple(sorted((one for one in found if one.at_s >= start_s), key=lambda one: one.at_s))

    def _view(self, spec: WorkloadSpec, name: str, annotations: tuple[Annotation, ...]) -> DomainHistoryView:
        now_s = self._clock.wall_s()
        service = spec.name
        history = self._current(f"{service}/{name}").history
        changes = tuple(with_forced_stops(history))
        found = tuple(outages(history, now_s))
        requests = self._requests(service, name) if name in origin_of(spec).options.routed_names else None
        return DomainHistoryView(
            name, service, now_s, changes, history.is_truncated, found, annotations, requests, history.waits
        )

    def _current(self, key: str) -> Recording:
        """The history as of now. Its state is unknown if this leader has not probed the domain lately."""
        now_s = self._clock.wall_s()
        recording = self._recordings.get(key) or Recording(self._inherited(key))
        if now_s - self._probed_s.get(key, now_s) > VALID_S:
            recording = Recording(unwatched_since(recording.history, self._probed_s[key]))
        return replace(recording, history=trimmed(recording.history, now_s))

    def _inherited(self, key: str) -> DomainHistory:
        """The history as an earlier leader has left it."""
        checkpoint = self._checkpoints.known.get(_ALL, HistoryCheckpoint())
        return unwatched_since(self._stored.known.get(key, DomainHistory()), checkpoint.at_s)

    # --- Background work

    async def load(self) -> None:
        await self._checkpoints.load()  # first, so that it is never newer than the histories
        await self._stored.load()

    def start(self, supervisor: Supervisor) -> None:
        supervisor.repeat("the history of domains", self._step, self._alarm)

    def note(self, view: UrlView, watch: Watch) -> None:
        """Add the result of a service's probe. This never waits for the store."""
        at_s = watch.last.wall_s if watch.last else self._clock.wall_s()
        for domain in view.domains:
            key = f"{view.service}/{domain.name}"
            self._keep(key, with_probe(self._current(key), domain, watch, at_s))
            self._probed_s[key] = at_s

    def note_hold_end(self, end: HoldEnd) -> None:
        """Add a wait to each domain of a service, or the outage that it has turned into."""
        specs = (spec for spec in self._specs() if spec.name == end.service)
        for domain in (domain for spec in specs for domain in origin_of(spec).options.routed_names):
            key = f"{end.service}/{domain}"
            self._keep(key, with_hold_end(self._current(key), end))
            self._probed_s[key] = self._clock.wall_s()

    def _keep(self, key: str, recording: Recording) -> None:
        if recording.history != self._current(key).history:
            self._alarm.ring()
        self._recordings[key] = recording

    async def _step(self) -> float:
        """Store the changed histories, and then the checkpoint. Returns the time of the next step."""
        recordings = {key: self._current(key) for key in sorted({*self._recordings, *self._stored.known})}
        if not recordings:
            return math.inf
        watched_s = [self._probed_s[key] for key, one in recordings.items() if is_watched(one.history)]
        self._recordings = {key: one for key, one in recordings.items() if one.history.changes}
        self._probed_s = {key: at_s for key, at_s in self._probed_s.items() if key in self._recordings}
        for key, one in recordings.items():
            await self._stored.put(key, one.history if one.history.changes else None)
        if watched_s and self._is_checkpoint_due(min(watched_s)):
            await self._checkpoints.put(_ALL, HistoryCheckpoint(min(watched_s)))
        await self._clock.sleep(SPACING_S)
        return self._clock.wall_s() + INTERVAL_S

    def _is_checkpoint_due(self, at_s: float) -> bool:
        """A new outage gets frequent checkpoints, so that its length survives a leader that ends during it."""
        stored = self._checkpoints.known.get(_ALL, HistoryCheckpoint())
        latest = (change for one in self._recordings.values() for change in one.history.changes[-1:])
        has_new_outage = any(change.state.is_down and at_s - change.at_s < CHECKPOINT_S for change in latest)
        return abs(at_s - stored.at_s) >= (INTERVAL_S if has_new_outage else CHECKPOINT_S)
