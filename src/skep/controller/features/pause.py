"""Begins, shows and ends the pause of a site with a new Swarm. The parts that it holds ask `Core.pause`."""

from skep.controller.features.core import Core, Feature
from skep.controller.loop.supervisor import Supervisor
from skep.model.alerts import ReceiverKind
from skep.model.errors import RefusedError
from skep.model.installation.installed import NO_RESUME, PauseView
from skep.planner.explain.server_problems import SERVER, pause_problem
from skep.store.documents import REBUILDS_PATH


class PauseFeature(Feature):
    """The pause of a site with a new Swarm, which holds schedules, heartbeats and writes to repositories.

    Every server has this feature, since the state of an installation can move to any other.
    """

    def __init__(self, core: Core) -> None:
        self._core = core
        self._pause = core.pause

    def start(self, supervisor: Supervisor) -> None:
        self._pause.listeners.append(self._report)
        self._report()

    def _report(self, *_: object) -> None:
        record = self._pause.record if self._pause.is_on else None
        self._core.publish("pause", [pause_problem(self._core.options.controller, record.since_s)] if record else [])

    async def view(self) -> PauseView:
        self._core.observations.require_started()
        options = self._core.options
        return PauseView(
            self._pause.is_on,
            tuple([schedule for scheduler in self._core.schedulers for schedule in await scheduler.in_force()]),
            tuple(receiver.name for receiver in options.receivers if receiver.kind is ReceiverKind.HEARTBEAT),
            tuple(options.repositories),
            is_rebuilding=bool(await self._core.store.list(REBUILDS_PATH)),
            has_source=options.source is not None,
            is_rehearsal=options.is_rehearsal,
        )

    async def pause(self, who: str) -> PauseView:
        self._core.observations.require_started()
        if await self._pause.begin(who):
            await self._announce("SitePaused", f"paused by {who}")
        return await self.view()

    async def resume(self, who: str) -> PauseView:
        self._core.observations.require_started()
        if self._core.options.is_rehearsal:
            raise RefusedError(NO_RESUME)
        if await self._pause.end():
            await self._announce("SiteResumed", f"resumed by {who}")
        return await self.view()

    async def _announce(self, reason: str, change: str) -> None:
        message = f"schedules, heartbeats and writes to repositories were {change}"
        await self._core.event_log.announce(f"{SERVER}/{self._core.options.controller}", reason, message)
