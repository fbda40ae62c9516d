"""Implements ports.Senders, and keeps a receiver's URL and key out of every answer."""

import base64
import re
from dataclasses import replace
from urllib.parse import quote, unquote

from skep.model.alerts import Message, Receiver, ReceiverAnswer, ReceiverKind
from skep.notify import apprise_process, webhook
from skep.ports import Clock, Fence, no_fence

ANSWER_MAX = 500
"""The most characters that are kept of an answer's status or detail."""

WORD_MIN = 6
"""A shorter part of a URL is hidden only where it is a whole word, or little of an answer would remain."""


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


def without_url(text: str, url: str) -> str:
    """Replace each part of the URL with `***`. Services keep their tokens anywhere, even in the place of the host."""
    # Drop the scheme and the names of query parameters. Any of the rest may be secret.
    rest = re.sub(r"(?<=[?&])[^=&]*=", "", url.partition("://")[2])
    parts = {part for spelling in (rest, unquote(rest)) for part in re.split(r"[/:@?&#,]", spelling) if part}
    parts -= {"yes", "no", "true", "false"}  # the values of Apprise's options
    parts |= {quote(part, safe="") for part in parts}
    if "@" in rest:  # as in the header Authorization
        parts.add(base64.b64encode(unquote(rest.partition("@")[0]).encode()).decode())
    patterns = [
        re.escape(part) if len(part) >= WORD_MIN else rf"(?<![^\W_]){re.escape(part)}(?![^\W_])"
        for part in sorted(parts, key=len, reverse=True)
    ]
    return re.sub("|".join(patterns), "***", text, flags=re.IGNORECASE) if patterns else text
