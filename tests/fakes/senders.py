"""Receivers of alerts in memory."""

import asyncio
from dataclasses import dataclass, field

from skep.model.alerts import Message, Receiver, ReceiverAnswer
from skep.ports import Fence, no_fence


@dataclass(frozen=True)
class Attempt:
    at_s: float
    receiver: str
    message: Message | None
    accepted: bool


@dataclass
class FakeSenders:
    """Implements ports.Senders. The `down` receivers refuse, and the `silent` ones time out after a minute."""

    attempts: list[Attempt] = field(default_factory=list)
    down: set[str] = field(default_factory=set)
    silent: set[str] = field(default_factory=set)
    fence: Fence = no_fence

    async def send(self, receiver: Receiver, message: Message | None) -> ReceiverAnswer:
        self.fence()
        accepted = receiver.name not in self.down | self.silent
        self.attempts.append(Attempt(asyncio.get_running_loop().time(), receiver.name, message, accepted))
        await asyncio.sleep(60 if receiver.name in self.silent else 0.1)
        return ReceiverAnswer(accepted, "HTTP 200" if accepted else "HTTP 503")

    async def ping(self, receiver: Receiver) -> ReceiverAnswer:
        return await self.send(receiver, None)

    def accepted(self, receiver: str) -> list[Message]:
        """With repeats."""
        return [one.message for one in self.attempts if one.message and one.accepted and one.receiver == receiver]
