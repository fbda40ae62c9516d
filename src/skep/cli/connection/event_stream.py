"""Reads a stream of server-sent events from the API."""

import json
from collections.abc import Callable, Iterable, Iterator
from socket import SHUT_RDWR, socket
from typing import Generic, Literal, NamedTuple, TypeVar, cast

from skep.cli.connection.api_requests import api_request
from skep.cli.connection.client import Client, stale_age_s
from skep.cli.responses import (
    Event,
    LogEnd,
    LogSource,
    LogWarning,
    LostEvents,
    OutputLine,
    Overview,
    OverviewChange,
    ReleaseMark,
)
from skep.system.blocking_http import ResponseError, Stream, send

SILENCE_S = 60.0
"""The longest silence of a stream. The server sends a heartbeat every 15 s, so a longer one means that it hangs."""

Kind = TypeVar("Kind")
Data = TypeVar("Data")


class Sent(NamedTuple, Generic[Kind, Data]):
    """A server-sent event with its parsed data. An event without a type has the kind "message"."""

    kind: Kind
    data: Data


EventMessage = Sent[Literal["message"], Event] | Sent[Literal["gap"], LostEvents]
OverviewMessage = Sent[Literal["snapshot"], Overview] | Sent[Literal["change"], OverviewChange]
LogLines = Sent[Literal["lines"], list[OutputLine]]
LogMessage = (
    Sent[Literal["sources"], list[LogSource]]
    | LogLines
    | Sent[Literal["release"], ReleaseMark]
    | Sent[Literal["warning"], LogWarning]
    | Sent[Literal["end"], LogEnd]
)
Message = TypeVar("Message", bound=EventMessage | OverviewMessage | LogMessage)


class EventStream(Generic[Message]):
    """Yields each message of a stream. Its type argument says which ones the path sends, and is not checked.

    Each iteration opens a connection, and resumes after the last event that had an ID. It raises the same errors as
    the requests of `Client`. `stale_s` is the age of the data if no leader responded when the connection was opened.
    """

    def __init__(
        self, client: Client, path: str, timeout_s: float = SILENCE_S, parse: Callable[[bytes], object] = json.loads
    ) -> None:
        self.last_id = ""
        self.stale_s: float | None = None
        self._client = client
        self._path = path
        self._timeout_s = timeout_s
        self._parse = parse
        self._connection: socket | None = None
        self.closed = False

    def __iter__(self) -> Iterator[Message]:
        connection = self._client.connect(self._timeout_s)
        self._connection = connection
        try:
            if not self.closed:
                yield from self._read(connection)
        except (OSError, ResponseError, ValueError) as error:
            if not self.closed:
                raise self._client.failure(error, self._timeout_s) from error
        finally:
            connection.close()

    def close(self) -> None:
        """End the iteration without an error. Another thread may call this."""
        self.closed = True
        try:
            if self._connection is not None:
                socket.shutdown(self._connection, SHUT_RDWR)  # a TLS socket's own method is not safe during a read
        except OSError:
            pass  # not connected

    def _read(self, connection: socket) -> Iterator[Message]:
        asked = {"Accept": "text/event-stream"} | ({"Last-Event-ID": self.last_id} if self.last_id else {})
        request = api_request("GET", self._path, headers=asked)
        receive = self._client.receiver(connection, self._timeout_s)
        with self._client.waiting(self._path):
            send(connection, request)
            response = Stream(connection, receive)
        self.stale_s = stale_age_s(response.headers)
        if response.status == 503:
            self._client.move_on()
        if response.status >= 400:
            self._client.decode(response.status, response.read())
        self._client.note_headers(response.headers)
        for fields in split_events(response.lines()):
            if b"id" in fields:
                self.last_id = fields[b"id"].decode()
            if b"data" in fields:
                kind = fields.get(b"event", b"message").decode()
                yield cast(Message, Sent(kind, self._parse(fields[b"data"])))


def split_events(lines: Iterable[bytes]) -> Iterator[dict[bytes, bytes]]:
    """The fields of each complete event. The server writes each field on one line."""
    fields: dict[bytes, bytes] = {}
    for line in lines:
        if line == b"\n":
            yield fields
            fields = {}
        elif (colon := line.find(b":")) >= 0:
            # A snapshot has megabytes, and other threads wait during each copy. A slice needs only one.
            start = colon + 2 if line.startswith(b" ", colon + 1) else colon + 1
            fields[line[:colon]] = line[start:-1]
