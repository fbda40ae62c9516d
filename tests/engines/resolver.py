"""A name server that knows no name and says so at once: resolver.py ADDRESS FOLDER. Ends with its parent.

An engine without a network gets no answer from one, and each task that a Swarm starts asks a registry first: with
nobody to say no, that costs 5 s a task. While FOLDER/silent exists, the server answers nothing, as at a site without
internet, and appends each sender's address to that file.
"""

import os
import socket
import sys
from pathlib import Path

HEADER = 12
NO_SUCH_NAME = b"\x81\x83" + b"\x00\x01" + b"\x00\x00" * 3
"""Flags of an answer with RCODE 3, and the counts: one question, nothing else (RFC 1035, 4.1.1)."""


def refusal(query: bytes) -> bytes:
    """The answer to a query of one question: the question, and that there is no such name."""
    end = query.index(b"\x00", HEADER) + 5
    return query[:2] + NO_SUCH_NAME + query[HEADER:end]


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
                    server.sendto(refusal(query), peer)
            except (TimeoutError, ValueError):
                continue


if __name__ == "__main__":
    main()
