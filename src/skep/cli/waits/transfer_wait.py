"""Follows a backup, restore, move or drill to its end. Progress goes to stderr."""

import math
import time
from collections.abc import Iterator
from itertools import chain
from typing import TypeGuard, TypeVar, cast

from skep.cli.connection.api_requests import quoted
from skep.cli.connection.client import Client
from skep.cli.connection.polling import poll, wait_ended
from skep.cli.responses import StackTransfer, StackTransferPlanView, Transfer, TransferPlanView
from skep.cli.terminal.errors import CommandError
from skep.cli.views.volume_tables import AnyPlan, AnyTransfer, percent, progress_text
from skep.cli.waits.wait import LiveProgress, ProgressDisplay, open_progress
from skep.model.formats.durations import duration_text

SomeTransfer = TypeVar("SomeTransfer", bound=AnyTransfer)

REFRESH_S = 1.0
"""The server holds each request this long, unless the transfer ends. Its jobs report once a second."""

OUTAGE_S = 120.0
"""How long a command waits for a server to return."""

PERCENT_STEP = 20
"""Without a terminal, a copy gets a line each time it has advanced by this much."""


def is_of_volume(transfer: AnyTransfer | AnyPlan) -> TypeGuard[Transfer | TransferPlanView]:
    """Whether a transfer or its plan is about a volume, and not about a stack."""
    return "volume" in transfer


def subject(transfer: AnyTransfer | AnyPlan) -> tuple[str, str]:
    """The word `volume` or `stack`, and its name."""
    if is_of_volume(transfer):
        return "volume", transfer["volume"]
    return "stack", cast(StackTransfer | StackTransferPlanView, transfer)["stack"]


def transfer_path(transfer: AnyTransfer) -> str:
    """The API path of a transfer."""
    noun, name = subject(transfer)
    return f"/v1/{noun}s/{quoted(name)}/transfers/{quoted(transfer['id'])}"


def title(transfer: AnyTransfer | AnyPlan) -> str:
    """The transfer's name in a sentence, such as `the move of volume shop_data`."""
    return f"the {transfer['kind']} of {' '.join(subject(transfer))}"


def until_ended(client: Client, transfer: SomeTransfer, timeout_s: float, advice: str) -> SomeTransfer:
    """Return the ended transfer. If the wait ends first, the user gets `advice`. A timeout of 0 means none."""
    deadline_s = time.monotonic() + (timeout_s or math.inf)
    cluster = f"cluster={quoted(transfer['cluster'])}&" if is_of_volume(transfer) else ""
    path = f"{transfer_path(transfer)}?{cluster}wait_s={REFRESH_S}"
    try:
        with open_progress() as progress:
            display = _Display(progress)
            polls: Iterator[SomeTransfer] = poll(
                client,
                lambda: client.get(path, returns=type(transfer)),
                display.say,
                advice,
                outage_s=OUTAGE_S,
                deadline_s=deadline_s,
                pause_s=lambda: 0,
            )
            for current in chain([transfer], polls):
                if current["state"] != "running":
                    display.say(current["state"])
                    return current
                display.show(current)
    except KeyboardInterrupt:
        CommandError(f"{title(transfer)} continues. {advice}").show()
        raise
    late = f"has not ended after {duration_text(timeout_s)}"
    raise wait_ended(f"{title(transfer)} {late}: {progress_text(current)}", advice)


class _Display:
    """Shows the progress of a transfer.

    One line that is redrawn on a terminal. Elsewhere, a line for each step and for each fifth of a copy.
    """

    def __init__(self, progress: ProgressDisplay) -> None:
        self._progress = progress
        self._shown: object = None

    def show(self, transfer: AnyTransfer) -> None:
        stage = (transfer["step"], transfer["message"], (percent(transfer) or 0) // PERCENT_STEP)
        if stage != self._shown or isinstance(self._progress, LiveProgress):
            self._progress.say(progress_text(transfer))
        self._shown = stage

    def say(self, text: str) -> None:
        self._progress.say(text)
        self._shown = None
