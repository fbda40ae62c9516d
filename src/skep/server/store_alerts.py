"""Alerts from each server's own settings while no server leads. All other alerts need a leader, and so the store."""

import asyncio
from collections.abc import Awaitable, Callable
from contextlib import suppress
from dataclasses import replace
from typing import Never

from skep.controller.state.site_pause import is_paused
from skep.model.alerts import Message, Outbox, Receiver, ReceiverAnswer, ReceiverKind
from skep.model.errors import SkepError
from skep.model.leadership import LeaderView, LeaseLosses
from skep.model.suggest import SiteKind
from skep.planner.alerts.lost_store import lost_store_problem, next_outbox, untold_lease_problem
from skep.planner.alerts.outbox import retry_after_s
from skep.ports import Clock, Senders, Store
from skep.server.local_document import LocalDocument
from skep.settings import Settings
from skep.store.documents import OUTBOXES_PATH, decode
from skep.system.logs import log

OUTBOXES_FILE = "outboxes.json"
PAUSED_FILE = "paused.json"

TICK_S = 2.0


class StoreAlerts:
    """Tells the receivers of alerts that no server leads, or none for long, without writing to the store.

    Each receiver has an *outbox* with its unsent message. The outboxes are kept in the state directory, so they
    outlast a restart, which is a usual end of such an outage.
    """

    def __init__(
        self,
        settings: Settings,
        store: Store,
        view: Callable[[], LeaderView],
        has_leader: Callable[[], Awaitable[bool]],
        losses: Callable[[], LeaseLosses],
        senders: Senders,
        clock: Clock,
    ) -> None:
        self._settings = settings
        self._view = view
        self._has_leader = has_leader
        self._losses = losses
        self._store = store
        self._senders = senders
        self._clock = clock
        self._is_paused = LocalDocument(settings.state_dir / PAUSED_FILE, bool, False)
        self._outboxes = LocalDocument(settings.state_dir / OUTBOXES_FILE, dict[str, Outbox], {})
        self._lost_s: float | None = clock.monotonic_s()
        """The monotonic time since which no leader is known."""

    async def run(self) -> Never:
        """Watch whether a leader is known, and serve each receiver, until cancelled."""
        async with asyncio.TaskGroup() as group:
            for receiver in self._settings.notify:
                if receiver.kind is not ReceiverKind.HEARTBEAT:
                    group.create_task(self._serve(receiver), name=f"store alerts {receiver.name}")
            while True:
                with suppress(SkepError):
                    self._is_paused.set(await is_paused(self._store))
                asked_s = self._clock.monotonic_s()
                if await self._has_leader():
                    self._lost_s = None
                elif self._lost_s is None:
                    self._lost_s = asked_s
                await self._clock.sleep(TICK_S)
        raise AssertionError

    async def _serve(self, receiver: Receiver) -> Never:
        """Send one receiver's messages, and retry failures with a back-off."""
        failures = 0
        while True:
            outbox = await self._decide(receiver)
            self._save(receiver, outbox)
            if outbox.message and await self._send(receiver, outbox.message):
                self._save(receiver, replace(outbox, message=None))
                failures = 0
            elif outbox.message:
                failures += 1
            await self._clock.sleep(retry_after_s(failures) if failures else TICK_S)

    async def _decide(self, receiver: Receiver) -> Outbox:
        """The receiver's next outbox, given whether a leader is known now."""
        settings = self._settings
        now_s = self._clock.wall_s()
        outbox = self._outboxes.value.get(receiver.name, Outbox())
        problem = None
        if self._lost_s is not None:
            since_s = now_s - (self._clock.monotonic_s() - self._lost_s)
            site = SiteKind.FOLDER if settings.installation else SiteKind.PLAIN
            problem = lost_store_problem(self._view(), settings.store.kind, since_s, site)
        elif self._losses().count_at(now_s):
            leaders = await self._leaders_outbox(receiver)
            problem = untold_lease_problem(self._view().server, self._losses(), outbox, leaders, now_s)
        return next_outbox(outbox, receiver, problem, settings.controller, now_s, is_paused=self._is_paused.value)

    async def _leaders_outbox(self, receiver: Receiver) -> Outbox:
        """The receiver's outbox in this server's copy of the store. Empty if it cannot be read."""
        with suppress(SkepError):
            if stored := await self._store.get(OUTBOXES_PATH + receiver.name):
                return decode(Outbox, stored.value)
        return Outbox()

    def _save(self, receiver: Receiver, outbox: Outbox) -> None:
        self._outboxes.set(self._outboxes.value | {receiver.name: outbox})

    async def _send(self, receiver: Receiver, message: Message) -> bool:
        try:
            answer = await self._senders.send(receiver, message)
        except Exception as error:  # its text may hold the URL
            answer = ReceiverAnswer(False, type(error).__name__)
        if answer.accepted:
            log.info("sent an alert", receiver=receiver.name, id=message.id)
        else:
            log.warning("cannot send an alert", receiver=receiver.name, reason=answer.status)
        return answer.accepted
