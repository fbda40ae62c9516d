"""The command `events`, and the events that `logs` prints."""

import json
import sys
from typing import Literal

from skep.cli.connection.api_requests import quoted
from skep.cli.connection.client import Client
from skep.cli.connection.event_polls import poll_events
from skep.cli.grammar.periods import EventRange, parse_event_range
from skep.cli.responses import Event, KeyView
from skep.cli.terminal.output import emit, flush, is_utf8, moment, plain, print_data, printable_json, say, show, tell
from skep.cli.views import tables
from skep.cli.views.keys import event_key, warn_if_misspelt


def events(client: Client, follow: bool, since: str, until: str | None, form: str) -> None:
    """List events, oldest first.

    --since and --until also take the number of an event.

    \b
    Examples:
      skep events --since 21:00 --until 22:30
      skep events --since 10m --follow
      skep events --since 120 -o json
    """
    wanted = parse_event_range(since, until, follow=follow)
    if follow:
        _follow(client, "", wanted, form)
        return
    found = _read(client, "", wanted)
    emit(found, form, lambda: show(tables.events(found), "No events found."))


def print_decisions(client: Client, key: str, follow: bool, since: str, until: str | None, form: str) -> None:
    """Print a line for each event of one object, or of all if `key` is empty."""
    wanted = parse_event_range(since, until, follow=follow)
    named = event_key(client, key) if key else ""
    found = [] if follow else _read(client, named, wanted)
    is_misspelt = not follow and not found and "/" in key and warn_if_misspelt(client, key)
    # Users who know `docker logs` expect the output of containers here.
    needs_hint = named.startswith(("workload/", "stack/")) if named else sys.stdout.isatty() and sys.stderr.isatty()
    if form == "table" and needs_hint and not is_misspelt:
        command = "skep " + plain(named or "workload/NAME").replace("/", " logs ", 1)
        tell(f"These are skep's decisions. For the output of containers, run `{command}`.")
    if follow:
        _follow(client, named, wanted, form)
        return
    emit(found, form, lambda: _EventColumns().lines(found))


def _read(client: Client, key: str, wanted: EventRange) -> list[Event]:
    found = _select(client, key, client.get(_query(key, wanted.after), returns=list[Event]))
    return [event for event in found if wanted.includes(event)]


def _follow(client: Client, key: str, wanted: EventRange, form: str) -> None:
    """Print events as they happen, until interrupted."""
    columns = _EventColumns()
    number = wanted.after
    for polled in poll_events(client, number, lambda after: _query(key, after), lambda all: _select(client, key, all)):
        batch = [found for found in polled if wanted.includes(found)]
        for found, line in zip(batch, columns.lines(batch), strict=True):
            if form == "json":
                print_data(printable_json(json.dumps(found, ensure_ascii=False), ascii_only=not is_utf8()))
            elif form == "yaml":
                say("---")
                emit(found, form, list)
            else:
                say(line)
        flush()


def _query(key: str, number: int) -> str:
    return f"/v1/events?since={number}" + (f"&key={quoted(key)}" if key and not key.startswith("stack/") else "")


def _select(client: Client, key: str, found: list[Event]) -> list[Event]:
    """For a stack, keep its own events and those of its present and former services. The server filters other keys."""
    kind, _, name = key.partition("/")
    if kind != "stack":
        return found
    others = {view["key"] for view in client.get("/v1/workloads", returns=list[KeyView]) if view["stack"] != name}
    services = {event["key"] for event in found if event["key"].startswith(f"workload/{name}_")} - others
    return [event for event in found if event["key"] == key or event["key"] in services]


class _EventColumns:
    """Aligns events. With --follow, a later event can widen a column, which then stays wide."""

    def __init__(self) -> None:
        self._widths: dict[Literal["key", "reason"], int] = {"key": 24, "reason": len("RevisionFailed")}

    def lines(self, found: list[Event]) -> list[str]:
        for column, width in self._widths.items():
            self._widths[column] = max([width, *(len(event[column]) for event in found)])
        return [self._line(event) for event in found]

    def _line(self, event: Event) -> str:
        padded = (event[column].ljust(width) for column, width in self._widths.items())
        return "  ".join((moment(event["atSeconds"]), *padded, plain(event["message"])))
