"""A name server that knows only the names in FOLDER/names: resolver.py ADDRESS FOLDER. Ends with its parent.

An engine without a network gets no answer from one, and each task that a Swarm starts asks a registry first: with
nobody to say no, that costs 5 s a task. While FOLDER/silent exists, the server answers nothing, as at a site without
internet, and appends each sender's address to that file.
"""

import os
import socket
import sys
from ipaddress import IPv4Address
from pathlib import Path

HEADER = 12
NO_SUCH_NAME = b"\x81\x83" + b"\x00\x01" + b"\x00\x00" * 3
"""Flags of an answer with RCODE 3, and the counts: one question, nothing else (RFC 1035, 4.1.1)."""
FOUND = b"\x81\x80" + b"\x00\x01"
TYPE_A = b"\x00\x01"
ADDRESS_RECORD = b"\xc0\x0c" + TYPE_A + b"\x00\x01" + bytes(4) + b"\x00\x04"
"""The question's name, type, class, a lifetime of 0, and the length of the address that follows (4.1.3)."""


def answer(query: bytes, names: Path) -> bytes:
    """The answer to a query of one question. Each file in `names` has the IPv4 address of its name."""
    question = query[HEADER : query.index(b"\x00", HEADER) + 5]
    for file in names.glob("*"):
        if question[:-5].lower() == b"".join(bytes([len(label)]) + label.encode() for label in file.name.split(".")):
            records = [ADDRESS_RECORD + IPv4Address(file.read_text()).packed] if question[-4:-2] == TYPE_A else []
            return b"".join((query[:2], FOUND, len(records).to_bytes(2), bytes(4), question, *records))
    return query[:2] + NO_SUCH_NAME + question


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
                    server.sendto(answer(query, silent.with_name("names")), peer)
            except (TimeoutError, ValueError):
                continue


if __name__ == "__main__":
    main()
