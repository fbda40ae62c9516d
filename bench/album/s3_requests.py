"""Counts the requests that arrive at the site's S3 server, which has no access log.

A raw socket in the server's network namespace gets a copy of each packet for its address. The kernel keeps the copies
until they are read, so counting takes no time from a measurement.
"""

import re
import socket
import struct
from collections import Counter
from collections.abc import Iterator
from contextlib import contextmanager, suppress

from tests.e2e.site.internet import S3_PORT
from tests.engines.host import NAME_SERVER, HostEngine

BUFFER_BYTES = 1_000_000_000
"""Several times the album's data."""
_SO_RCVBUFFORCE = 33
_REQUEST = re.compile(rb"(GET|HEAD|PUT|POST|DELETE) /[\w-]+/?(\w*)(\S*) HTTP/1\.1\r\n")
_LISTING = re.compile(r"prefix=(\w+)")


@contextmanager
def counting_requests(engine: HostEngine) -> Iterator[Counter[str]]:
    """After the block, the counter has its requests by kind, such as `PUT locks` or `LIST index`."""
    with engine.network():
        copies = socket.socket(socket.AF_INET, socket.SOCK_RAW, socket.IPPROTO_TCP)
    with copies:
        copies.setsockopt(socket.SOL_SOCKET, _SO_RCVBUFFORCE, BUFFER_BYTES)
        copies.bind((NAME_SERVER, 0))
        counter = Counter[str]()
        yield counter
        counter.update(_read_requests(copies))


def _read_requests(copies: socket.socket) -> list[str]:
    """A packet that was sent again has the same port and sequence number, and counts once."""
    kinds: dict[tuple[int, int], str] = {}
    with suppress(BlockingIOError):
        while packet := copies.recv(2048, socket.MSG_DONTWAIT):
            segment = packet[4 * (packet[0] & 0xF) :]
            source_port, port, sequence = struct.unpack_from("!HHI", segment)
            payload = segment[4 * (segment[12] >> 4) :]
            if port == S3_PORT and (request := _REQUEST.match(payload)):
                kinds[source_port, sequence] = _kind(*map(bytes.decode, request.groups()))
    return list(kinds.values())


def _kind(method: str, folder: str, rest: str) -> str:
    listing = _LISTING.search(rest)
    return f"LIST {listing[1]}" if listing else f"{method} {folder or 'bucket'}"
