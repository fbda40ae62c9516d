"""Carries many connections to a server's socket over the standard streams of one ssh session.

Both ends run this module. `ssh_client` sends it to the host with its imports, so they must work in any `python3` from
3.8 on, without skep. OpenSSH's own forwarding is often turned off, and cannot find the socket or say why it is closed.
"""

from __future__ import annotations

import errno
import json
import os
import socket
import struct
import sys
import threading
from collections.abc import Callable
from contextlib import suppress
from queue import SimpleQueue
from typing import IO

from skep.system.server_socket import (
    SOCKET_NAME,
    SUDO_NAME,
    SYSTEM_STATE_DIR,
    SettingsError,
    find_socket,
    is_closed,
    socket_fault,
)

GREETING = b"skep-relay "
"""Begins the relay's first line, which ends with the login's user ID. Earlier lines are from the login shell."""

LOADER = "import sys; exec(eval(sys.stdin.buffer.readline()))"
"""The program that ssh starts. It reads the relay's source as one line from stdin, and runs it."""
AGAIN = b"skep-relay-again\n"
"""Asks for the program once more, for a loader under sudo. As an argument, it would fill sudo's log."""

# The kinds of frames. TAKEN acknowledges one DATA chunk, and REFUSED answers an OPEN that has failed.
OPEN, DATA, TAKEN, CLOSE, REFUSED = range(5)
_HEAD = struct.Struct("!BII")  # kind, channel, length

CHUNK_BYTES = 1 << 16
WINDOW_CHUNKS = 32
"""Chunks that one channel may have in flight: 2 MiB, as in ssh. A reader that pauses holds up no other channel."""

CONNECT_S = 5.0


class Relay:
    """One end of the session. Each connection is a numbered channel."""

    def __init__(self, source: IO[bytes], sink: IO[bytes]) -> None:
        self._source = source
        self._sink = sink
        self._channels: dict[int, _Channel] = {}
        self._sending = threading.Lock()
        self._changing = threading.Lock()
        self._has_ended = False

    def send(self, kind: int, number: int, data: bytes = b"") -> None:
        """Write one frame. Does nothing once the session has ended."""
        with self._sending, suppress(OSError, ValueError):
            self._sink.write(_HEAD.pack(kind, number, len(data)) + data)
            self._sink.flush()

    def attach(self, number: int, connection: socket.socket, *, opens: bool = False) -> None:
        """Carry the connection until either end closes it. `opens` asks the other end for its half."""
        with self._changing:
            if self._has_ended:
                connection.close()
            else:
                channel = _Channel(self, number, connection)
                self._channels[number] = channel
                channel.start(opens=opens)

    def run(self, handle: Callable[[int, int, bytes], None]) -> None:
        """Serve the channels until the session ends. `handle` gets the frames OPEN and REFUSED.

        This thread never waits for a connection, so the two ends cannot block each other.
        """
        while len(head := self._source.read(_HEAD.size)) == _HEAD.size:
            kind, number, size = _HEAD.unpack(head)
            if kind > REFUSED or size > CHUNK_BYTES:
                raise ValueError("another program wrote to the output of the session")
            data = self._source.read(size)
            if kind in (OPEN, REFUSED):
                handle(kind, number, data)
            if channel := self._channels.get(number):
                if kind == TAKEN:
                    channel.window.release()
                elif kind != OPEN:
                    channel.inbox.put(data if kind == DATA else b"")
                if kind in (CLOSE, REFUSED):
                    with self._changing:
                        del self._channels[number]

    def end(self) -> None:
        """Close all connections, after they have got their data."""
        with self._changing:
            self._has_ended = True
            for channel in self._channels.values():
                channel.inbox.put(b"")


class _Channel:
    """One connection, with a thread for each direction. An empty chunk in `inbox` ends it."""

    def __init__(self, relay: Relay, number: int, connection: socket.socket) -> None:
        self.inbox: SimpleQueue[bytes] = SimpleQueue()
        self.window = threading.Semaphore(WINDOW_CHUNKS)
        self._relay = relay
        self._number = number
        self._connection = connection
        self._is_over = False

    def start(self, *, opens: bool) -> None:
        sender = threading.Thread(target=self._send, args=(opens,), daemon=True)
        sender.start()
        threading.Thread(target=self._deliver, args=(sender,), daemon=True).start()

    def _send(self, opens: bool) -> None:
        if opens:
            self._relay.send(OPEN, self._number)
        with suppress(OSError):
            while self.window.acquire() and not self._is_over and (data := self._connection.recv(CHUNK_BYTES)):
                self._relay.send(DATA, self._number, data)
        self._relay.send(CLOSE, self._number)

    def _deliver(self, sender: threading.Thread) -> None:
        for data in iter(self.inbox.get, b""):
            with suppress(OSError):  # a server may reject a request before reading all of it
                self._connection.sendall(data)
            self._relay.send(TAKEN, self._number)
        self._is_over = True
        self.window.release()
        with suppress(OSError):
            self._connection.shutdown(socket.SHUT_RDWR)
        sender.join()
        self._connection.close()


# --- The end on the server's host


def serve(named: str, as_root: bool) -> None:
    """Connect each channel to the socket `named`, or to the one that `skep` would use here. Ends with its input.

    If the user may not open the socket, the relay starts again under sudo. With `as_root`, it runs as root already.
    """
    uid = os.getuid()
    sudo_fault = ""
    if sys.argv[1:]:  # the second start, under sudo
        uid = int(sys.argv[1])
        named = sys.argv[2]
    elif uid and (for_root := _closed_socket(named)) is not None:
        sudo_fault = _restart_as_root(for_root)
    relay = Relay(sys.stdin.buffer, sys.stdout.buffer)

    def open_channel(_kind: int, number: int, _data: bytes) -> None:
        opened = _open(named, uid, as_root)
        if isinstance(opened, socket.socket):
            relay.attach(number, opened)
        else:
            relay.send(REFUSED, number, json.dumps((opened[0] + sudo_fault, opened[1])).encode())

    os.write(1, b"\n%s%d\n" % (GREETING, uid))
    relay.run(open_channel)
    os._exit(0)  # the threads may still hold the streams


def _closed_socket(named: str) -> str | None:
    """The socket to open under sudo, or None if the user needs no sudo.

    Empty for the system's server, whose settings only root can read.
    """
    with suppress(SettingsError):
        if is_closed(path := find_socket(named, None, os.environ)):
            return named if path == f"{SYSTEM_STATE_DIR}/{SOCKET_NAME}" else path
    return None


def _restart_as_root(named: str) -> str:
    """Replace this process with a relay under sudo. Returns only if sudo refuses, with the end of a message."""
    import subprocess  # noqa: PLC0415 - few logins get here, and all would wait for the import

    python = ["sudo", "-n", sys.executable, "-ISc"]
    try:
        trial = subprocess.run([*python, "pass"], stdin=subprocess.DEVNULL, capture_output=True, check=False)
        if trial.returncode == 0:
            os.write(1, b"\n" + AGAIN)
            os.execvp("sudo", [*python, LOADER, str(os.getuid()), named])
        words = trial.stderr.decode(errors="replace")
    except OSError as error:
        words = f"sudo: {error.strerror}"
    return sudo_refusal(words)


def sudo_refusal(words: str) -> str:
    """The end of a message about a login that sudo has refused with these words."""
    last_line = words.strip().rpartition("\n")[2]
    return f". This login cannot use sudo without a password ({last_line})"


def _open(named: str, uid: int, as_root: bool) -> socket.socket | tuple[str, bool]:
    """Connect to the server's socket, or return a refusal: its text, and whether waiting is useless."""
    connection = socket.socket(socket.AF_UNIX)
    connection.settimeout(CONNECT_S)
    try:
        path = find_socket(named, None, os.environ)
        if uid != os.getuid():
            connection.bind(SUDO_NAME + f"{uid}/{os.urandom(8).hex()}".encode())
        connection.connect(path)
    except SettingsError as error:
        refusal = f"{error}; add the socket's path to the address", True
    except OSError as error:
        fact = f"no server listens on {path} ({error.strerror or error})"
        usual = f"{fact}: start it there, or add its socket's path to the address"
        text = fact if as_root else (socket_fault(path, error, os.environ) or usual)
        refusal = text, error.errno == errno.EACCES
    else:
        connection.settimeout(None)
        return connection
    connection.close()
    return refusal
