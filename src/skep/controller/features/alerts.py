"""Builds the parts that send alerts and heartbeats."""

from skep.controller.alerts.alerts import Alerts
from skep.controller.alerts.courier import CourierParts
from skep.controller.alerts.results import Results
from skep.controller.alerts.server_health import ALERTS, ServerHealth
from skep.controller.features.core import Core, Feature
from skep.controller.loop.supervisor import Supervisor
from skep.model.spec import Kind


class AlertFeature(Feature):
    """Alerts come from the overview, so they need it."""

    def __init__(self, core: Core) -> None:
        store = core.store
        clock = core.clock
        supervisor = core.supervisor
        monitor = core.status.monitor
        self._core = core
        self._is_on = core.options.overview
        name = core.options.controller
        health = ServerHealth(store, supervisor, clock, name, core.publish)
        self._health = health
        supervisor.has_outage = lambda: health.is_store_failing or monitor.has_outage()
        results = Results(core.catalog, core.observations)
        senders = core.world.senders
        parts = CourierParts(
            store, clock, senders, monitor, core.event_log, results, name, supervisor, health, core.pause, self._is_new
        )
        self.alerts = Alerts(core.options.receivers, parts)

    async def _is_new(self) -> bool:
        return self._core.options.installed is not None and not await self._core.catalog.list(Kind.GROUP)

    def start(self, supervisor: Supervisor) -> None:
        if self._is_on:
            supervisor.start(ALERTS, self.alerts.run)
            supervisor.start("the store", self._health.run)
