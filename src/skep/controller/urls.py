"""Probes the URLs of services: regularly, and on demand for clients that wait and for rounds of maintenance.

A probe is one request to the URL that a stack's service declares. `planner/urls/` decides what the replies mean.
"""

import asyncio
import math
from collections.abc import Iterable
from dataclasses import dataclass, field

from skep.controller.loop.keyed_tasks import KeyedTasks
from skep.controller.loop.observations import Observations
from skep.controller.loop.supervisor import Supervisor
from skep.controller.repository.documents import Documents
from skep.controller.repository.leader_store import LeaderStore
from skep.controller.repository.site_pause import SitePause
from skep.controller.repository.specs import SpecCatalog
from skep.controller.status.status import Status
from skep.model.spec import Key, Kind, WorkloadSpec
from skep.model.urls import UrlCheck, UrlRecord, UrlState, UrlView
from skep.planner.urls.disruptions import Disruptions, disruptions, may_need, outage_of
from skep.planner.urls.reports import url_problems, url_view
from skep.planner.urls.watch import Probe, Watch, after, labels_digest, stopped
from skep.ports import Clock, UrlProbes
from skep.store.documents import URLS_PATH, SpecDocument, spec_of
from skep.system.logs import log

URLS = "the probes of URLs"
"""The name of this work in problems."""

SPACING_S = 1.0
"""The shortest time between two probes of a service, however many clients wait for it."""


@dataclass(slots=True)
class _Service:
    """A service that has a URL, and the state of its probes.

    `watch` is the result of the probes so far. `probed_s` is the monotonic start of the last finished one.
    """

    document: SpecDocument
    spec: WorkloadSpec
    check: UrlCheck
    watch: Watch = field(default_factory=Watch)
    probed_s: float = -math.inf
    lock: asyncio.Lock = field(default_factory=asyncio.Lock)

    @property
    def view(self) -> UrlView:
        return url_view(self.spec, self.check, self.watch)


class Urls:
    """Probes the URL of each service in a task of its own, and reports lasting failures as problems.

    No reconcile reads the results, so they cause no rollback or repair.
    """

    def __init__(
        self,
        probes: UrlProbes,
        store: LeaderStore,
        catalog: SpecCatalog,
        observations: Observations,
        status: Status,
        supervisor: Supervisor,
        clock: Clock,
        pause: SitePause,
    ) -> None:
        self._probes = probes
        self._catalog = catalog
        self._observations = observations
        self._status = status
        self._clock = clock
        self._pause = pause
        self._records = Documents(store, URLS_PATH, UrlRecord, is_disposable=True)
        self._tasks = KeyedTasks(supervisor, URLS, self._step)
        self._services: dict[str, _Service] = {}
        catalog.listeners.append(self._follow)

    # --- Requests

    def view(self, key: Key) -> UrlView | None:
        """The last result. None unless the object has a URL."""
        service = self._services.get(key.name) if key.kind is Kind.WORKLOAD else None
        return service.view if service else None

    async def probe(self, names: Iterable[str]) -> tuple[UrlView, ...]:
        """The results of probes that start after this call. Workloads without a URL are left out."""
        services = [self._services[name] for name in sorted(self._services.keys() & names)]
        if self._observations.is_ready():
            await asyncio.gather(*map(self._refresh, services))
            return tuple(service.view for service in services)
        return tuple(url_view(service.spec, service.check, Watch()) for service in services)

    async def probe_cluster(self, cluster: str) -> tuple[UrlView, ...]:
        await self._observations.ready.wait()
        return await self.probe([name for name in self._services if self._cluster(name) == cluster])

    # --- Background work

    async def begin(self) -> None:
        await self._records.load()
        for name, service in self._services.items():
            service.watch = Watch(self._records.known.get(name, UrlRecord()))

    async def run(self) -> None:
        """Start the tasks. The stored problems are published first, so that those of the former leader have no gap."""
        self._publish()
        for name in sorted({*self._services, *self._records.known}):
            self._tasks.start(name, name)

    def _follow(self, key: Key, document: SpecDocument | None) -> None:
        """Track a changed spec: add, update or drop its service, and wake the service's task."""
        if key.kind is not Kind.WORKLOAD:
            return
        spec = _workload(document) if document and document.owner and not document.removed else None
        if document and spec and spec.stack and spec.stack.options.url:
            check = UrlCheck.of(spec.stack.options)
            service = self._services.setdefault(key.name, _Service(document, spec, check))
            service.document = document
            service.spec = spec
            service.check = check
        elif key.name in self._services:
            del self._services[key.name]  # its task deletes the record
        else:
            return
        self._tasks.start(key.name, key.name)
        self._tasks.wake(key.name)

    async def _step(self, name: str) -> float | None:
        """Probe once, store a changed record, and return the pause. A dropped service's record is deleted."""
        if (service := self._services.get(name)) is None:
            self._publish()
            await self._records.put(name, None)
            return None
        await self._refresh(service)
        if service.watch.record != self._records.known.get(name, UrlRecord()):
            await self._records.put(name, service.watch.record)
        return service.watch.pause_s

    async def _refresh(self, service: _Service) -> None:
        """Make sure of a result from a probe that starts after this call. Callers that wait together share a probe."""
        asked_s = self._clock.monotonic_s()
        async with service.lock:
            if service.probed_s > asked_s:
                return
            await self._clock.sleep(max(0.0, service.probed_s + SPACING_S - self._clock.monotonic_s()))
            began_s = self._clock.monotonic_s()
            self._note(service, await self._observe(service))
            service.probed_s = began_s

    async def _observe(self, service: _Service) -> Watch:
        """Probe the URL, and return the service's next state. A paused site and a stopped service are not probed.

        The rollout is read before the probe, and the disruptions after it, when their effect has been seen.
        """
        if self._pause.is_on:
            return Watch(state=UrlState.PAUSED)
        spec = service.spec
        check = service.check
        (view,) = await self._status.views_of([service.document])
        if outage_of(spec, view) is UrlState.STOPPED:
            return stopped(service.watch)
        at_s = self._clock.monotonic_s()
        wall_s = self._clock.wall_s()
        reply = await self._probes.probe(check)
        found = await self._disruptions(spec, view.cluster)
        is_maintained = view.cluster in self._observations.drains().maintained
        probe = Probe(check, reply, at_s, wall_s, labels_digest(spec), view.converged, found, is_maintained)
        return after(service.watch, probe)

    async def _disruptions(self, spec: WorkloadSpec, cluster: str) -> Disruptions:
        """The known events that may explain a failure of this service, such as a stopped database or a node that is
        down.
        """
        others = ((document, _workload(document)) for document in await self._catalog.list(Kind.WORKLOAD))
        needed = {other.name: (document, other) for document, other in others if other and may_need(spec, other)}
        views = await self._status.views_of([document for document, _ in needed.values()])
        problems = self._status.monitor.known_problems.values()
        return disruptions(cluster, ((needed[view.name][1], view) for view in views), problems)

    def _note(self, service: _Service, watch: Watch) -> None:
        """Keep the new state, and tell the views, the log and the overview about it."""
        before = service.view
        service.watch = watch
        if (view := service.view) != before:
            self._status.cache.changed(service.spec.key)
        if view.state is not before.state:
            log.info("url", service=view.service, state=view.state.value, detail=view.detail)
        self._publish()

    def _publish(self) -> None:
        services = sorted(self._services.items())
        facts = ((name, self._cluster(name), service.check, service.watch.record) for name, service in services)
        self._status.monitor.set_problems(URLS, [*url_problems(facts)])

    def _cluster(self, name: str) -> str:
        return self._observations.made_in(Key(Kind.WORKLOAD, name))


def _workload(document: SpecDocument) -> WorkloadSpec | None:
    """The document's spec, or None unless it is a readable workload."""
    spec = None if document.fault else spec_of(document.spec)
    return spec if isinstance(spec, WorkloadSpec) else None
