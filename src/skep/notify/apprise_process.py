"""Runs `apprise_program.py` for each message. Apprise is large and blocks, so the server never loads it."""

import asyncio
import json
import re
import subprocess
import sys
from collections.abc import Sequence
from functools import reduce
from importlib.util import find_spec

from skep.model.alerts import AlertState, Message, Receiver, ReceiverAnswer, ReceiverKind
from skep.model.errors import Fault, InvalidError, shortened
from skep.notify.redaction import without_url
from skep.planner.alerts.text import has_failed, still_down, text_of, title_of

COMMAND = (sys.executable, "-P", "-m", "skep.notify.apprise_program")
"""The child's command. The URL goes through standard input, because every user of a host can read command lines."""

TIMEOUT_S = 45.0
"""The time limit for one message. Loading takes a second, or many on a busy host. A mail takes several round trips."""


async def send(receiver: Receiver, message: Message) -> ReceiverAnswer:
    """Send the message through Apprise. The process is killed after the timeout, and when the call is cancelled."""
    request = {"url": receiver.url, "title": title_of(message), "text": text_of(message), "type": _type(message)}
    process = await asyncio.create_subprocess_exec(
        *COMMAND, stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=subprocess.PIPE
    )
    try:
        async with asyncio.timeout(TIMEOUT_S):
            output, errors = await process.communicate(json.dumps(request).encode())
    except TimeoutError:
        return ReceiverAnswer(False, f"no response within {TIMEOUT_S:g} s")
    finally:
        if process.returncode is None:
            process.kill()
            await process.wait()
    if process.returncode:
        return ReceiverAnswer(False, f"Apprise exited with code {process.returncode}", _last_line(errors))
    return ReceiverAnswer(**json.loads(output))


def _last_line(errors: bytes) -> str:
    """The end of the child's stderr, which names the exception of a crash."""
    return errors.decode(errors="replace").strip().rpartition("\n")[2]


def _type(message: Message) -> str:
    """Apprise's type of the message, by which services choose a colour or a sound."""
    states = {alert.state for alert in message.problems}
    if states and still_down(message):
        return "failure"
    if AlertState.NEW in states or states == {AlertState.OPEN} or any(map(has_failed, message.events)):
        return "failure"
    return "success" if states or message.events else "info"


def check(receivers: Sequence[Receiver], file: str) -> None:
    """Raise InvalidError if Apprise is needed and missing, or rejects a URL. Blocks for a second if it is needed."""
    needing = [receiver for receiver in receivers if receiver.kind is ReceiverKind.APPRISE]
    if not needing:
        return
    found = _faults([receiver.url for receiver in needing])
    faults = [
        Fault(text, f"notify.{receiver.name}", file) for receiver, text in zip(needing, found, strict=True) if text
    ]
    if faults:
        raise InvalidError(faults)


def _faults(urls: Sequence[str]) -> list[str]:
    """The error for each URL, or "" for one that Apprise accepts."""
    if find_spec("apprise") is None:
        missing = "this URL needs Apprise: install skep-swarm with the extra `notify`, or use an https:// webhook"
        return [missing] * len(urls)
    done = subprocess.run(COMMAND, input=json.dumps({"check": urls}).encode(), capture_output=True, check=False)
    if done.returncode:
        cause = shortened(reduce(without_url, urls, _last_line(done.stderr)))
        broken = f"Apprise exited with code {done.returncode} ({cause})"
        return [f"{broken}. If its files are damaged, install skep-swarm again with the extra `notify`"] * len(urls)
    answers = zip(urls, json.loads(done.stdout), strict=True)
    return ["" if answer["accepted"] else _rejection(url, answer["warning"]) for url, answer in answers]


def _rejection(url: str, warning: str) -> str:
    """The error for a URL that Apprise rejects with this warning. The values that Apprise quotes are left out."""
    if not warning or "://" in warning:  # it only repeats the URL
        return "Apprise does not accept this URL: check its scheme and its parts in Apprise's list of services"
    reason = re.sub(r" ?\(.*\)|: .*", "", warning, flags=re.DOTALL)
    return f"Apprise does not accept this URL: {without_url(reason, url)}"
