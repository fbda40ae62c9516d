"""A name server that knows only the names in FOLDER: resolver.py ADDRESS FOLDER. Ends with its parent.

An engine without a network gets no answer from one, and each task that a Swarm starts asks a registry first: with
nobody to say no, that costs 5 s a task. While FOLDER/silent exists, the server answers nothing, as at a site without
internet, and appends each sender's address to that file.
"""

import os
import socket
import sys
from collections.abc import Iterator
from ipaddress import IPv4Address
from pathlib import Path

HEADER = 12
NO_SUCH_NAME = b"\x81\x83" + b"\x00\x01" + b"\x00\x00" * 3
"""Flags of an answer with RCODE 3, and the counts: one question, nothing else (RFC 1035, 4.1.1)."""
FOUND = b"\x81\x80" + b"\x00\x01"
TYPE_A, TYPE_NS, TYPE_SOA, TYPE_TXT = (number.to_bytes(2) for number in (1, 2, 6, 16))
OWN_NAME = b"\xc0\x0c"
"""A pointer to the question's name (4.1.4)."""


def answer(query: bytes, folder: Path) -> bytes:
    """The answer to a query of one question."""
    question = query[HEADER : query.index(b"\x00", HEADER) + 5]
    known = list(_records(question[:-5].lower(), folder))
    if not known:
        return query[:2] + NO_SUCH_NAME + question
    head = OWN_NAME + question[-4:] + bytes(4)  # the name, type, class, and a lifetime of 0 (4.1.3)
    records = [head + len(data).to_bytes(2) + data for kind, data in known if kind == question[-4:-2]]
    return b"".join((query[:2], FOUND, len(records).to_bytes(2), bytes(4), question, *records))


def _records(name: bytes, folder: Path) -> Iterator[tuple[bytes, bytes]]:
    """The type and data of each record of a name.

    names/NAME has its IPv4 address. zones/NAME makes it a zone, and its own name server.
    texts/NAME/VALUE is a TXT record.
    """

    def find(kind: str) -> list[Path]:
        return [path for path in folder.glob(f"{kind}/*") if _counted(*path.name.split(".")) == name]

    for file in find("names"):
        yield TYPE_A, IPv4Address(file.read_text()).packed
    if find("zones"):
        yield TYPE_NS, OWN_NAME
        yield TYPE_SOA, OWN_NAME * 2 + bytes(20)
    for texts in find("texts"):
        yield from ((TYPE_TXT, _counted(file.name)) for file in texts.iterdir())


def _counted(*texts: str) -> bytes:
    """Each text behind its length."""
    return b"".join(bytes([len(text)]) + text.encode() for text in texts)


def main() -> None:
    """Answer until the parent has gone."""
    parent, silent = os.getppid(), Path(sys.argv[2], "silent")
    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as server:
        server.bind((sys.argv[1], 53))
        server.settimeout(1)
        while os.getppid() == parent:
            try:
                query, peer = server.recvfrom(4096)
                if silent.exists():
                    with silent.open("a") as senders:
                        print(peer[0], file=senders)
                else:
                    server.sendto(answer(query, silent.parent), peer)
            except (TimeoutError, ValueError):
                continue


if __name__ == "__main__":
    main()
