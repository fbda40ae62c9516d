"""Starts the couriers on the leader. Each receiver has tasks of its own, so a slow one delays no other."""

import asyncio
from collections.abc import Sequence

from skep.controller.alerts.courier import Courier, CourierParts
from skep.model.alerts import Outbox, Receiver, ReceiverAnswer, ReceiverKind
from skep.model.errors import NotFoundError, RefusedError, UnavailableError, did_you_mean
from skep.planner.alerts.outbox import RECEIVER
from skep.store.documents import OUTBOXES_PATH, decode
from skep.system.logs import log


class Alerts:
    """Serves the receivers in this server's settings, and deletes the outboxes of all others."""

    def __init__(self, receivers: Sequence[Receiver], parts: CourierParts) -> None:
        self._parts = parts
        self._couriers = {receiver.name: Courier(receiver, parts) for receiver in receivers}
        self._newest_event = 0

    def begin(self) -> None:
        """Note where the stored events end, before this leader adds any."""
        self._newest_event = self._parts.event_log.newest

    async def run(self) -> None:
        stored = {
            entry.key.removeprefix(OUTBOXES_PATH): _decode_outbox(entry.key, entry.value)
            for entry in await self._parts.store.list(OUTBOXES_PATH)
        }
        async with asyncio.TaskGroup() as group:
            for name, courier in self._couriers.items():
                if courier.receiver.kind is ReceiverKind.HEARTBEAT:
                    group.create_task(courier.beat(), name=f"heartbeat {name}")
                else:
                    group.create_task(courier.run(stored.pop(name, Outbox()), self._newest_event), name=f"alert {name}")
            for name, outbox in stored.items():
                await self._discard(name, outbox)

    async def _discard(self, name: str, outbox: Outbox) -> None:
        """Delete the outbox of a receiver that has left the settings. An event counts what it was never told."""
        in_message = (*outbox.message.problems, *outbox.message.events) if outbox.message else ()
        untold = [problem for problem in outbox.watched if problem.has_lasted and not problem.told]
        count = len(in_message) + len(outbox.events) + len(untold)
        if count:
            text = f"it is no longer in the settings; undelivered problems and results: {count}"
            await self._parts.event_log.announce(f"{RECEIVER}/{name}", "AlertsDropped", text)
        try:
            await self._parts.store.delete(OUTBOXES_PATH + name)
        except UnavailableError as error:  # the next term repeats it
            log.warning("cannot delete an outbox", receiver=name, error=str(error))

    async def test(self, name: str) -> ReceiverAnswer:
        """Send a test to one receiver, and return its answer."""
        courier = self._couriers.get(name)
        if courier is None:
            hint = did_you_mean(name, self._couriers) or f"; receivers: {', '.join(self._couriers) or 'none'}"
            raise NotFoundError(f"the server was started without [notify.{name}]{hint}")
        return await courier.test()


def _decode_outbox(path: str, value: bytes) -> Outbox:
    """Decode a stored outbox. An unreadable one starts empty, so its receiver is told all open problems again."""
    try:
        return decode(Outbox, value)
    except RefusedError as error:
        log.warning("cannot read an outbox", path=path, error=str(error))
        return Outbox()
