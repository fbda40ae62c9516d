"""Follows skep's events with long polls, across restarts and changes of leader."""

import time
from collections import deque
from collections.abc import Callable, Iterator

from skep.cli.connection.client import OUTAGE_S_MAX, Client, is_outage
from skep.cli.responses import Event
from skep.cli.terminal.errors import CommandError, NoServerError

Events = list[Event]

LISTEN_S = 25.0
"""Duration of one long poll."""

RETRY_S = 0.3

REMEMBERED = 1000
"""How many of the latest events are kept, to be compared with those of the next leader."""


def poll_events(
    client: Client, since: int, path_after: Callable[[int], str], select: Callable[[Events], Events]
) -> Iterator[Events]:
    """Yield each event after the number `since` once. `select` filters a batch, and may call the server.

    A server that crashes may not have stored its last events, and its successor gives their numbers to new ones. So
    after each interruption the latest events are read again, and are recognised by their number and time.
    """
    seen: deque[tuple[int, float]] = deque(maxlen=REMEMBERED)
    after = since
    must_reread = True
    failed_s = None
    has_started = False
    while True:
        source = client.source
        began_s = time.monotonic()
        try:
            if must_reread:
                after = min(seen)[0] - 1 if seen else since
            path = f"{path_after(after)}&wait_s={0 if must_reread else LISTEN_S:g}"
            found = client.get(path, LISTEN_S + 10, returns=list[Event])
            if not must_reread and client.source != source:
                must_reread = True
                continue
            known = set(seen) if must_reread else ()
            new = [event for event in found if (event["seq"], event["atSeconds"]) not in known]
            selected = select(new) if new else []
        except CommandError as error:
            failed_s = failed_s or time.monotonic()
            # A server that has never responded is not waited for.
            is_absent = isinstance(error, NoServerError) and not has_started
            if is_absent or not is_outage(error) or time.monotonic() - failed_s >= OUTAGE_S_MAX:
                raise
            must_reread = True
            time.sleep(RETRY_S)
            continue
        seen.extend((event["seq"], event["atSeconds"]) for event in new)
        is_cut_short = not found and not must_reread and time.monotonic() - began_s < LISTEN_S
        if found:
            after = found[-1]["seq"]
        must_reread = is_cut_short
        failed_s = None
        has_started = True
        if is_cut_short:
            time.sleep(RETRY_S)
        yield selected
