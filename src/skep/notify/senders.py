"""Implements ports.Senders, and keeps a receiver's URL and key out of every answer."""

from dataclasses import replace

from skep.model.alerts import Message, Receiver, ReceiverAnswer, ReceiverKind
from skep.notify import apprise_process, webhook
from skep.notify.redaction import without_url
from skep.ports import Clock, Fence, no_fence

ANSWER_MAX = 500
"""The most characters that are kept of an answer's status or detail."""


class UrlSenders:
    """Sends to a webhook itself, and to any other URL through Apprise.

    `fence` is called before each request, and raises if this server no longer leads.
    """

    def __init__(self, clock: Clock, fence: Fence = no_fence) -> None:
        self._clock = clock
        self._fence = fence

    async def send(self, receiver: Receiver, message: Message) -> ReceiverAnswer:
        self._fence()
        if receiver.kind is ReceiverKind.APPRISE:
            return _redacted(await apprise_process.send(receiver, message), receiver)
        return _redacted(await webhook.post(receiver, message, self._clock.wall_s()), receiver)

    async def ping(self, receiver: Receiver) -> ReceiverAnswer:
        self._fence()
        return _redacted(await webhook.ping(receiver), receiver)


def _redacted(answer: ReceiverAnswer, receiver: Receiver) -> ReceiverAnswer:
    """The answer without the parts of the receiver's URL, with each text on one short line.

    The hiding comes before the shortening: a secret that is cut in two would not be found.
    """

    def shown(text: str) -> str:
        line = " ".join(without_url(text, receiver.url).split())
        return line if len(line) <= ANSWER_MAX else f"{line[:ANSWER_MAX]}…"

    return replace(answer, status=shown(answer.status), detail=shown(answer.detail))
