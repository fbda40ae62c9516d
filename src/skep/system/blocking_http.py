"""Minimal blocking HTTP/1.1 and JSON for the command lines.

Importing `http.client` takes longer than a whole command, and importing `json` a third as long. This module uses the C
scanner and encoder of `json` directly.
"""

from __future__ import annotations

TYPE_CHECKING = False
if TYPE_CHECKING:
    from _socket import socket
    from collections.abc import Callable, Iterator
    from typing import Any

    Scan = Callable[[str, int], tuple[Any, int]]
    Encode = Callable[[object, int], tuple[str, ...]]


# --- JSON

CONSTANTS = {"NaN": float("nan"), "Infinity": float("inf"), "-Infinity": float("-inf")}


class _Rules:
    """Scanner options: the defaults of `json.loads`."""

    strict = True
    object_hook = object_pairs_hook = None
    parse_float, parse_int, parse_constant = float, int, CONSTANTS.__getitem__


def _scanner() -> Scan | None:
    """None if this Python has no compatible C scanner."""
    try:
        from _json import make_scanner  # noqa: PLC0415

        return make_scanner(_Rules)  # type: ignore[arg-type]
    except (ImportError, AttributeError, TypeError):
        return None


def _encoder() -> Encode | None:
    try:
        from _json import encode_basestring_ascii, make_encoder  # noqa: PLC0415

        return make_encoder({}, _refuse, encode_basestring_ascii, None, ": ", ", ", False, False, True)
    except (ImportError, AttributeError, TypeError):
        return None


def _refuse(value: object) -> object:
    raise TypeError(f"{type(value).__name__} cannot be converted to JSON")


def read_json(text: bytes, scanner: Callable[[], Scan | None] = _scanner) -> Any:
    """Equivalent to `json.loads`. Raises ValueError for invalid JSON."""
    scan = scanner()
    if scan is None:
        from json import loads  # noqa: PLC0415

        return loads(text)
    whole = text.decode().strip(" \t\r\n")
    try:
        value, end = scan(whole, 0)
    except (StopIteration, SystemError) as error:  # the scanner's own error is in `json`, which is not loaded
        raise ValueError("invalid JSON") from error
    if end != len(whole):
        raise ValueError("extra data after the JSON value")
    return value


def write_json(value: object, encoder: Callable[[], Encode | None] = _encoder) -> str:
    """Equivalent to `json.dumps`."""
    encode = encoder()
    if encode is None:
        from json import dumps  # noqa: PLC0415

        return dumps(value)
    return "".join(encode(value, 0))


# --- HTTP

READ_BYTES = 1 << 16
HEAD_BYTES_MAX = 1 << 16
"""Real headers take a few hundred bytes."""
ANSWER_BYTES_MAX = 1 << 28
"""Fits the status of ten thousand workloads, and stops an endless response."""

UNRESERVED = frozenset(b"abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789-._~")
"""Characters that need no percent-encoding (RFC 3986)."""


class ResponseError(Exception):
    """The response is not valid HTTP."""


class Response:
    """A complete response. The names and values of its headers are in lower case."""

    def __init__(self, status: int, headers: dict[bytes, bytes], body: bytes) -> None:
        self.status, self.headers, self.body = status, headers, body


def quoted(text: str) -> str:
    """Percent-encode one part of a URL."""
    raw = text.encode(errors="surrogateescape")
    return "".join(chr(one) if one in UNRESERVED else f"%{one:02X}" for one in raw)


def write_request(method: str, path: str, body: object = None, headers: dict[str, str] | None = None) -> bytes:
    """A request that asks to close the connection after it; a body is sent as JSON."""
    fields = {"Host": "skep", "Accept": "application/json", "Connection": "close", **(headers or {})}
    head = f"{method} {path} HTTP/1.1\r\n" + "".join(f"{name}: {value}\r\n" for name, value in fields.items())
    if body is None:
        return f"{head}\r\n".encode("ascii")
    content = write_json(body).encode("ascii")
    head += f"Content-Type: application/json\r\nContent-Length: {len(content)}\r\n\r\n"
    return head.encode("ascii") + content


def exchange(connection: socket, request: bytes, receive: Callable[[int], bytes] | None = None) -> Response:
    """Send a request, and read the response. `receive` replaces the connection's `recv`."""
    try:
        connection.sendall(request)
    except TimeoutError:
        raise
    except OSError:
        pass  # the server may reject a request before reading all of it; its response gives the reason
    return read_answer(receive or connection.recv)


def read_answer(receive: Callable[[int], bytes]) -> Response:
    """Read a response from `receive`, which works like `socket.recv`. Raises ResponseError."""
    source = _Source(receive)
    try:
        status, headers = _head(source)
        return Response(status, headers, b"".join(_body(source, headers)))
    except ValueError as error:
        raise ResponseError(str(error)) from error


def read_stream(receive: Callable[[int], bytes]) -> tuple[int, dict[bytes, bytes], Iterator[bytes]]:
    """Read the status and headers, and return the parts of the body as they arrive. Raises ValueError for invalid HTTP.

    The size limit applies to each part, so the body may be endless.
    """
    source = _Source(receive)
    status, headers = _head(source)

    def parts() -> Iterator[bytes]:
        for part in _body(source, headers):
            source.reset_limit()
            yield part

    return status, headers, parts()


def _head(source: _Source) -> tuple[int, dict[bytes, bytes]]:
    first, *lines = source.until(b"\r\n\r\n").split(b"\r\n")
    protocol, status, *_ = first.split(b" ", 2)
    if not protocol.startswith(b"HTTP/1."):
        raise ValueError("the response is not HTTP")
    return int(status), dict(map(_header, lines))


def _header(line: bytes) -> tuple[bytes, bytes]:
    name, _, value = line.partition(b":")
    return name.strip().lower(), value.strip().lower()


def _body(source: _Source, headers: dict[bytes, bytes]) -> Iterator[bytes]:
    if headers.get(b"transfer-encoding") == b"chunked":
        return _chunks(source)
    length = headers.get(b"content-length")
    return source.rest() if length is None else iter([source.take(int(length))])


def _chunks(source: _Source) -> Iterator[bytes]:
    """Decode a chunked body. Trailers are ignored."""
    while size := int(source.until(b"\r\n").split(b";")[0], 16):
        yield source.take(size)
        source.take(2)


class _Source:
    """Buffered reader with a size limit."""

    def __init__(self, receive: Callable[[int], bytes]) -> None:
        self._receive = receive
        self._held = b""
        self._received = 0

    def until(self, mark: bytes) -> bytes:
        """Return the bytes before `mark`, and consume `mark`."""
        while mark not in self._held:
            if len(self._held) > HEAD_BYTES_MAX:
                raise ValueError("the response headers are too long")
            self._held += self._more()
        found, _, self._held = self._held.partition(mark)
        return found

    def take(self, size: int) -> bytes:
        if size < 0:
            raise ValueError("the response has a negative length")
        parts, held = [self._held], len(self._held)
        while held < size:
            parts.append(self._more())
            held += len(parts[-1])
        whole = b"".join(parts)
        self._held = whole[size:]
        return whole[:size]

    def rest(self) -> Iterator[bytes]:
        yield self._held
        yield from iter(self._next, b"")

    def reset_limit(self) -> None:
        self._received = 0

    def _more(self) -> bytes:
        more = self._next()
        if not more:
            raise ConnectionResetError("the response ended early")
        return more

    def _next(self) -> bytes:
        more = self._receive(READ_BYTES)
        self._received += len(more)
        if self._received > ANSWER_BYTES_MAX:
            raise ValueError(f"the response is longer than {ANSWER_BYTES_MAX >> 20} MiB")
        return more
