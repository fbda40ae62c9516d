"""Builds the parts that send alerts and heartbeats."""

from skep.controller.alerts.alerts import Alerts
from skep.controller.alerts.courier import CourierParts
from skep.controller.alerts.results import ResultFinder
from skep.controller.alerts.server_health import ALERTS, ServerHealth
from skep.controller.domains.urls import Urls
from skep.controller.features.core import Core, Feature
from skep.controller.loop.supervisor import Supervisor
from skep.model.alerts import ReceiverKind, Topic
from skep.model.spec import Kind


class AlertFeature(Feature):
    """Alerts and heartbeats. They come from the overview, so they run only if that is on."""

    def __init__(self, core: Core, urls: Urls) -> None:
        store = core.store
        clock = core.clock
        supervisor = core.supervisor
        monitor = core.status.monitor
        self._core = core
        self._is_on = core.options.overview
        name = core.options.controller
        health = ServerHealth(store, supervisor, clock, name, core.publish)
        self._health = health
        results = ResultFinder(core.catalog, core.observations, core.builds.commits)
        senders = core.world.senders
        parts = CourierParts(
            store,
            clock,
            senders,
            monitor,
            core.event_log,
            results,
            name,
            supervisor,
            health,
            core.pause,
            self._is_new,
            urls.domains,
        )
        self.alerts = Alerts(core.options.receivers, parts)
        own = core.options.installed
        is_heard = any(Topic.NEEDS_YOU in receiver.on for receiver in core.options.receivers)
        self.lacks_receiver = own is not None and own.wants_alerts and not is_heard
        has_heartbeat = any(receiver.kind is ReceiverKind.HEARTBEAT for receiver in core.options.receivers)
        self.wants_heartbeat = own is not None and own.wants_alerts and not has_heartbeat

    def has_outage(self) -> bool:
        """Whether the store fails, or the overview reports an outage."""
        return self._health.is_store_failing or self._core.status.monitor.has_outage()

    async def _is_new(self) -> bool:
        """Whether this is an installation that has no hosts yet."""
        return self._core.options.installed is not None and not await self._core.catalog.list(Kind.GROUP)

    def start(self, supervisor: Supervisor) -> None:
        if self._is_on:
            supervisor.start(ALERTS, self.alerts.run)
            supervisor.start("the store", self._health.run)
