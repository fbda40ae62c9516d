"""Serves one receiver: keeps its outbox, and sends each message until it is accepted.

A message is stored before its first attempt and deleted after its acceptance, so a crash can only repeat it.
"""

import asyncio
from collections.abc import Awaitable, Callable, Sequence
from contextlib import suppress
from dataclasses import dataclass, replace
from itertools import count

from skep.controller.alerts.results import ResultFinder
from skep.controller.alerts.server_health import ALERTS, ServerHealth
from skep.controller.loop.supervisor import RETRY_S, Supervisor
from skep.controller.state.events import EventLog
from skep.controller.state.site_pause import SitePause
from skep.controller.status.overview.monitor import Monitor
from skep.model.alerts import Message, Outbox, Receiver, ReceiverAnswer, ReceiverKind, Topic
from skep.model.domains.urls import DomainView
from skep.model.errors import SkepError, StaleTermError
from skep.planner.alerts.outbox import (
    RECEIVER,
    Findings,
    blank_message,
    collect,
    compose,
    receiver_problem,
    retry_after_s,
    watch,
)
from skep.ports import Clock, Senders, Store
from skep.store.documents import OUTBOXES_PATH, encode
from skep.system.logs import log

TICK_S = 1.0
"""The pause between two decisions about an outbox. They read only memory."""

HEARTBEAT_S = 60.0


@dataclass(frozen=True, slots=True)
class CourierParts:
    """The dependencies of all couriers. `controller` signs their messages.

    is_new: whether `skep install` may still pause this server's site before it stores the first spec.
    domains: returns the last known state of all domains.
    """

    store: Store
    clock: Clock
    senders: Senders
    monitor: Monitor
    event_log: EventLog
    results: ResultFinder
    controller: str
    supervisor: Supervisor
    health: ServerHealth
    pause: SitePause
    is_new: Callable[[], Awaitable[bool]]
    domains: Callable[[], Sequence[DomainView]]


class Courier:
    """Delivers to one receiver. Call `run` for a receiver of messages, and `beat` for a heartbeat."""

    def __init__(self, receiver: Receiver, parts: CourierParts) -> None:
        self.receiver = receiver
        self._parts = parts
        self._clock = parts.clock
        self._outbox = Outbox()
        self._stored: Outbox | None = None
        """The outbox as this courier last wrote it. None before its first write."""
        self._saving = asyncio.Lock()
        self._has_message = asyncio.Event()
        self._retry = asyncio.Event()
        self._is_failing = False
        self._is_store_failing = False

    async def run(self, outbox: Outbox, newest_event: int) -> None:
        """Continue a stored outbox: fill it every TICK_S, and deliver its messages in a second task.

        `newest_event` is the number of the last event that was stored before this server began to lead.
        """
        if self._stored is None:  # after a restart of this task, the outbox in memory is newer
            # A crash frees the numbers of unstored events, so the cursor may be ahead. New topics get no past events.
            cursor = min(outbox.cursor, newest_event) if outbox.on == self.receiver.on else newest_event
            self._outbox = replace(outbox, on=self.receiver.on, cursor=cursor)
        async with asyncio.TaskGroup() as group:
            group.create_task(self._deliver_all())
            while True:
                with self._parts.supervisor.guard(ALERTS, f"results for {self.receiver.name}"):
                    await self._collect_results()
                with self._parts.supervisor.guard(ALERTS, self.receiver.name):
                    self._decide()
                    await self._save()
                if self._outbox.message:
                    self._has_message.set()
                await self._clock.sleep(TICK_S)

    # --- The outbox

    async def _collect_results(self) -> None:
        """Queue the results of deploys and runs from the events since the outbox's cursor."""
        if not {Topic.DEPLOYS, Topic.JOBS}.intersection(self.receiver.on):
            return
        before = self._outbox
        events = self._parts.event_log.since(self._outbox.cursor)
        found, deploying = await self._parts.results.find(before.on, events, before.deploying, self._clock.wall_s())
        unread = events[-1].seq - before.cursor - len(events) if events else 0
        if unread and self._stored:
            log.warning("events expired before alerts read them: raise events_kept", events=unread)
        cursor = events[-1].seq if events else before.cursor
        # Not `before`: a delivery may have changed the outbox during the await.
        self._outbox = replace(collect(self._outbox, found, deploying), cursor=cursor)

    def _decide(self) -> None:
        """Update the watched problems from the overview, and compose a message if one is due."""
        monitor = self._parts.monitor
        alerts = [problem.alert for problem in self._outbox.watched]
        ruled_out = {alert.id for alert in alerts if monitor.rules_out(alert.id, alert.kind, alert.name, alert.cluster)}
        findings = Findings(monitor.known_problems, ruled_out, self._clock.wall_s(), self._parts.domains())
        outbox = watch(self._outbox, self.receiver, findings)
        self._outbox = compose(
            outbox, self.receiver, findings, self._parts.controller, is_paused=self._parts.pause.is_on
        )

    async def _save(self) -> None:
        """Store the outbox if it has changed. A moved cursor alone is not worth a write.

        A failed write is only logged: alerts are needed most when the store fails, so they go on.
        """
        async with self._saving:
            outbox = self._outbox
            if self._stored and replace(self._stored, cursor=outbox.cursor) == outbox:
                return
            try:
                await self._parts.store.put(OUTBOXES_PATH + self.receiver.name, encode(outbox))
            except StaleTermError:
                raise
            except SkepError as error:
                if not self._is_store_failing:
                    log.warning("cannot store an outbox", receiver=self.receiver.name, error=str(error))
                self._is_store_failing = True
            else:
                self._stored = outbox
                self._is_store_failing = False

    # --- Sending

    async def _deliver_all(self) -> None:
        while await self._has_message.wait():
            assert self._outbox.message is not None
            await self._deliver(self._outbox.message)
            self._outbox = replace(self._outbox, message=None)
            self._has_message.clear()
            await self._save()

    async def _deliver(self, message: Message) -> None:
        """Send the message until the receiver accepts it, with a back-off between the attempts."""
        for attempts in count(1):
            answer = await self._attempt(message)
            self._report(answer, retry_after_s(attempts))
            if answer.accepted:
                break
            await self._pause(retry_after_s(attempts))
        log.info("sent an alert", receiver=self.receiver.name, id=message.id, attempts=attempts)
        if message.dropped:
            text = f"its outbox was full; dropped problems and results: {message.dropped}"
            await self._parts.event_log.announce(f"{RECEIVER}/{self.receiver.name}", "AlertsDropped", text)

    async def beat(self) -> None:
        """Send a heartbeat every minute. A failed one is retried earlier, so that it raises no false alarm."""
        failures = 0
        while True:
            began_s = self._clock.monotonic_s()
            if await self._is_muted() or not await self._parts.health.is_healthy():
                await self._clock.sleep(RETRY_S)
                continue
            answer = await self._attempt(None)
            failures = 0 if answer.accepted else failures + 1
            pause_s = retry_after_s(failures) if failures else began_s + HEARTBEAT_S - self._clock.monotonic_s()
            self._report(answer, pause_s)
            await self._pause(pause_s)

    async def _is_muted(self) -> bool:
        """Whether heartbeats are withheld, because this site is paused or may still be paused.

        A paused site may be the rehearsal of a rebuild. Its heartbeat would hide the death of the real site.
        """
        return await self._parts.is_new() or self._parts.pause.is_on

    async def test(self) -> ReceiverAnswer:
        """Send a test message or a heartbeat now, past the outbox. If it arrives, a back-off ends at once."""
        if self.receiver.kind is ReceiverKind.HEARTBEAT and self._parts.pause.is_on:
            return ReceiverAnswer(False, "the site is paused, and sends no heartbeat until `skep resume`")
        message = blank_message(self._parts.controller, self.receiver, self._clock.wall_s())
        message = replace(message, rehearsal=self._parts.pause.is_on)
        answer = await self._attempt(None if self.receiver.kind is ReceiverKind.HEARTBEAT else message)
        if answer.accepted and self._is_failing:
            self._retry.set()
        return answer

    async def _attempt(self, message: Message | None) -> ReceiverAnswer:
        """Send the message once, or a heartbeat for None.

        An unexpected error becomes a failed answer. Only its type is shown, because its text may hold the URL.
        """
        senders = self._parts.senders
        try:
            if message:
                return await senders.send(self.receiver, message)
            return await senders.ping(self.receiver)
        except StaleTermError:
            raise
        except Exception as error:
            return ReceiverAnswer(False, f"cannot send: {type(error).__name__}")

    async def _pause(self, seconds: float) -> None:
        """Wait for the next attempt. A successful `test` ends the wait early."""
        self._retry.clear()
        with suppress(TimeoutError):
            async with asyncio.timeout(seconds):
                await self._retry.wait()

    def _report(self, answer: ReceiverAnswer, pause_s: float) -> None:
        """Set or clear the problem of a failing receiver. `pause_s` is the time until the next attempt."""
        self._is_failing = not answer.accepted
        retry_s = self._clock.wall_s() + pause_s
        site = self._parts.monitor.site
        failing = [] if answer.accepted else [receiver_problem(self.receiver, answer, retry_s, site)]
        self._parts.monitor.set_problems(f"{RECEIVER}/{self.receiver.name}", failing)
