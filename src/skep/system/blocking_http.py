"""HTTP for the command lines: `http.client` on a connection that the caller opens and closes, with size limits.

A broken connection raises OSError, and a response that is not HTTP raises ResponseError.
"""

# `http.client` brings `email` and `ssl`, a sixth of a command's start. They load during its login: see `preload`.
# ruff: noqa: PLC0415

import io
from collections.abc import Callable, Iterator, Mapping
from contextlib import contextmanager
from dataclasses import dataclass
from importlib import import_module
from socket import socket
from typing import Any, cast

READ_BYTES = 1 << 16
HEAD_BYTES_MAX = 1 << 16
"""Real headers take a few hundred bytes."""
ANSWER_BYTES_MAX = 1 << 28
"""Fits the status of ten thousand workloads, and stops an endless response."""

_ENDED = "the response ended early"
_LONG_HEAD = "the response headers are too long"

Receive = Callable[[int], bytes]
"""Replaces a connection's `recv`."""


class ResponseError(Exception):
    """The response is not valid HTTP, or is too long."""


@dataclass(frozen=True, slots=True)
class Request:
    """A request. Only these headers are sent, and the length of the body."""

    method: str
    path: str
    headers: Mapping[str, str]
    body: bytes | None = None


@dataclass(frozen=True, slots=True)
class Response:
    """A complete response. The names of its headers are in lower case."""

    status: int
    headers: dict[str, str]
    body: bytes


def preload() -> None:
    """Load the libraries that the first request needs, for a caller that has to wait anyway."""
    import_module("http.client")


def exchange(connection: socket, request: Request, receive: Receive | None = None) -> Response:
    """Send a request, and read its whole response."""
    send(connection, request)
    return read_response(connection, receive)


def send(connection: socket, request: Request) -> None:
    """Send a request, without waiting for its response."""
    from http.client import HTTPConnection, HTTPException

    http = HTTPConnection("")
    http.sock = _Wire(connection, connection.recv)
    length = {} if request.body is None else {"Content-Length": str(len(request.body))}
    try:
        http.putrequest(request.method, request.path, skip_host=True, skip_accept_encoding=True)
        for name, value in {**request.headers, **length}.items():
            http.putheader(name, value)
    except (HTTPException, ValueError) as error:
        raise ResponseError("the request is not HTTP") from error
    http.endheaders(request.body)


def read_response(connection: socket, receive: Receive | None = None) -> Response:
    """Read the whole response to the request that was sent."""
    response = Stream(connection, receive)
    return Response(response.status, response.headers, response.read())


class Stream:
    """A response whose body is read on demand. The constructor reads the status and headers.

    The names of the headers are in lower case.
    """

    def __init__(self, connection: socket, receive: Receive | None = None) -> None:
        from http.client import HTTPResponse

        self._wire = _Wire(connection, receive or connection.recv)
        self._response = HTTPResponse(cast("socket", self._wire))
        with self._reading(HEAD_BYTES_MAX, _LONG_HEAD):
            self._response.begin()
        if self._wire.has_ended:  # http.client takes the end of the connection for the end of the headers
            raise ConnectionResetError(_ENDED)
        self.status = self._response.status
        self.headers = {name.lower(): value for name, value in self._response.getheaders()}
        if "content-length" in self.headers and self._response.length is None and not self._response.chunked:
            raise ResponseError("the response has an invalid length")

    def read(self) -> bytes:
        """The whole body."""
        chunks = iter(lambda: self._response.read(READ_BYTES), b"")
        return self._body(lambda: b"".join(chunks))

    def lines(self) -> Iterator[bytes]:
        """The lines of the body as they arrive. The size limit applies to each line, so the body may be endless."""
        return iter(lambda: self._body(self._response.readline), b"")

    def _body(self, read: Callable[[], bytes]) -> bytes:
        with self._reading(ANSWER_BYTES_MAX, f"the response is longer than {ANSWER_BYTES_MAX >> 20} MiB"):
            data = read()
        if self._wire.has_ended and (self._response.length or self._response.chunked):
            raise ConnectionResetError(_ENDED)
        return data

    @contextmanager
    def _reading(self, bytes_max: int, too_long: str) -> Iterator[None]:
        """Limit the bytes that the block may read, and convert the errors of `http.client`."""
        from http.client import HTTPException, LineTooLong

        self._wire.bytes_left = bytes_max
        self._wire.too_long = too_long
        try:
            yield
        except (HTTPException, ValueError, OverflowError) as error:
            if self._wire.has_ended:
                raise ConnectionResetError(_ENDED) from error
            raise ResponseError(_LONG_HEAD if isinstance(error, LineTooLong) else "the response is not HTTP") from error


class _Wire(io.RawIOBase):
    """The socket that `http.client` sees. It counts the bytes of the response, and notes the end of the connection."""

    def __init__(self, connection: socket, receive: Receive) -> None:
        self._connection = connection
        self._receive = receive
        self.bytes_left = 0
        self.too_long = ""
        self.has_ended = False

    def sendall(self, data: bytes) -> None:
        try:
            self._connection.sendall(data)
        except TimeoutError:
            raise
        except OSError:
            pass  # the server may reject a request before reading all of it; its response gives the reason

    def makefile(self, mode: str) -> io.BufferedReader:
        return io.BufferedReader(self, READ_BYTES)

    def readable(self) -> bool:
        return True

    def readinto(self, buffer: Any) -> int:
        if self.bytes_left < 0:
            raise ResponseError(self.too_long)
        data = self._receive(len(buffer))
        buffer[: len(data)] = data
        self.bytes_left -= len(data)
        self.has_ended = not data
        return len(data)

    def close(self) -> None:
        """Do nothing: the connection belongs to the caller."""
