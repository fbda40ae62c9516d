"""The command `exec`, which connects this terminal, or this process's pipes, to a command in a replica."""

import errno
import json
import os
import select
import signal
import socket
import termios
import tty as terminal_modes
from collections.abc import Iterator, Sequence
from contextlib import ExitStack, closing, contextmanager, suppress
from typing import TypedDict
from urllib.parse import quote

from websockets.client import ClientProtocol
from websockets.frames import Frame, Opcode
from websockets.http11 import Response
from websockets.uri import parse_uri

from skep.cli.connection.client import Client
from skep.cli.responses import ExecExited, ExecStarted, SessionFailed
from skep.cli.terminal.errors import CommandError, ConnectionLostError

STDIN = 0
STDOUT = 1
STDERR = 2
CHUNK = 64 * 1024

SILENCE_S = 90.0
"""The longest silence of a session. The server pings every 20 s, so a longer one means that it hangs."""

SERVER_STOPS = 1012
"""The WebSocket close code of a server that shuts down, and of a change of leader."""


class _Start(TypedDict):
    """The client's first message, without the size of the window."""

    command: Sequence[str]
    tty: bool
    stdin: bool
    user: str
    workdir: str
    env: list[str]


def exec_command(
    client: Client,
    name: str,
    command: Sequence[str] = (),
    *,
    interactive: bool = False,
    tty: bool = False,
    no_tty: bool = False,
    user: str = "",
    workdir: str = "",
    environment: Sequence[str] = (),
) -> int:
    """Run a command or a shell in a replica.

    Name a stack and its SERVICE, or a workload such as shop_web. skep selects a running replica, unless you name one,
    as in web.3 or agent.NODE. Without a COMMAND, skep opens a shell.
    The command gets a terminal if stdin and stdout are terminals.

    The exit code is the command's own, 126 if it cannot start, 127 if it is not found, and 125 if skep fails.

    psql and mysql take half a file for a whole one, and exit 0. pg_restore -1 loads all or nothing. docs/load.md has
    safe commands for dumps, tables and files.

    \b
    Examples:
      skep exec shop web
      skep exec -u root -w /etc shop web.3 -- ls -l
      skep exec shop db -- pg_dump -U postgres -Fc -t prices shop > prices.dump
      skep exec shop_db -- pg_restore -U postgres -1 -d shop < prices.dump
    """
    if tty and no_tty:
        raise CommandError("--tty and --no-tty cannot be combined")
    name = name.removeprefix("workload/")
    if not name or "/" in name:
        raise CommandError(f"{name!r} is not a workload or a replica, such as web or web.3")
    _open_standard_streams()
    has_keyboard = os.isatty(STDIN)
    if tty and not has_keyboard and (interactive or not command):
        # A terminal cannot signal the end of the input reliably, so a shell would wait forever.
        raise CommandError("stdin is not a terminal, so the session cannot be interactive: remove -t")
    tty = tty or (not no_tty and has_keyboard and os.isatty(STDOUT))
    # In `skep exec web -- cat log | less`, the keyboard belongs to less.
    stdin = interactive or tty or not has_keyboard or not command
    start = _Start(command=command, tty=tty, stdin=stdin, user=user, workdir=workdir, env=_variables(environment))
    with closing(client.connect(SILENCE_S)) as connection, _handled_signals() as signals:
        session = _Session(client, connection, name, start)
        last = session.run(signals)
    if last["type"] == "error":
        raise CommandError(last["error"])
    if last["error"]:
        CommandError(f"{session.replica}: {last['error']}").show()
    return last["code"]


def _variables(words: Sequence[str]) -> list[str]:
    """The --env options as NAME=VALUE.

    As in docker, a name without a value takes this process's value, and is skipped if there is none.
    """
    if any(word.startswith("=") for word in words):
        raise CommandError("--env needs a variable name, as in NAME=VALUE")
    return [
        word if "=" in word else f"{word}={os.environ[word]}" for word in words if "=" in word or word in os.environ
    ]


class _Session:
    """One WebSocket session with the server.

    Binary frames carry the streams, and the first byte of an incoming one names stdout or stderr. Text frames carry
    JSON messages. A single loop serves both directions, so that blocked input never stops the output.
    """

    def __init__(self, client: Client, connection: socket.SocketType, name: str, start: _Start) -> None:
        self.replica = name
        self._client = client
        self._socket = connection
        self._start = start
        self._protocol = ClientProtocol(parse_uri(f"ws://skep/v1/workloads/{quote(os.fsencode(name), safe='')}/exec"))
        self._terminal = ExitStack()
        self._unsent = b""
        self._requested = False
        self._reads_stdin = False
        self._last: ExecExited | SessionFailed | None = None

    def run(self, signals: int) -> ExecExited | SessionFailed:
        """Return the server's last message, `exit` or `error`. `signals` becomes readable when the window changes."""
        self._socket.setblocking(False)
        self._protocol.send_request(self._protocol.connect())
        server = self._socket.fileno()
        with self._terminal:
            while self._last is None:
                self._unsent += b"".join(self._protocol.data_to_send())
                sources = [server, signals]
                if self._reads_stdin and not self._unsent:  # read no more input until the last is sent
                    sources.append(STDIN)
                readable, writable, _ = select.select(sources, [server] if self._unsent else [], [], SILENCE_S)
                if not readable and not writable and not select.select([server], [], [], 0)[0]:  # after Ctrl-Z
                    raise self._client.failure(TimeoutError(), SILENCE_S)
                if signals in readable and os.read(signals, CHUNK) and self._requested and self._start["tty"]:
                    self._queue("resize", **_window_size())
                if STDIN in readable:
                    self._read_stdin()
                if writable:
                    self._send()
                if server in readable:
                    self._receive()
        return self._last

    def _queue(self, kind: str, **fields: object) -> None:
        try:
            self._protocol.send_text(json.dumps({"type": kind, **fields}, ensure_ascii=False).encode())
        except UnicodeEncodeError:
            raise CommandError("the command and its options must be valid UTF-8") from None

    def _read_stdin(self) -> None:
        try:
            data = os.read(STDIN, CHUNK)
        except BlockingIOError:
            return
        except OSError as error:
            if error.errno != errno.EBADF:  # nohup opens stdin for writing
                raise CommandError(f"cannot read standard input: {error.strerror}") from error
            data = b""
        if data:
            self._protocol.send_binary(data)
        else:
            self._reads_stdin = False
            self._queue("eof")

    def _send(self) -> None:
        try:
            self._unsent = self._unsent[self._socket.send(self._unsent) :]
        except self._client.would_block:
            return
        except OSError:  # the server's last messages may still be unread
            self._unsent = b""
            self._reads_stdin = False

    def _receive(self) -> None:
        try:
            data = self._socket.recv(4 * CHUNK)
        except self._client.would_block:  # only a part of a TLS record has arrived
            return
        except OSError:
            data = b""
        self._protocol.receive_data(data)
        for event in self._protocol.events_received():
            if not isinstance(event, Frame):
                assert isinstance(event, Response)
                self._on_handshake(event)
            elif event.opcode is Opcode.BINARY:
                _write(STDERR if event.data[0] == STDERR else STDOUT, memoryview(event.data)[1:])
            elif event.opcode is Opcode.TEXT:
                self._on_message(json.loads(bytes(event.data)))
        close = self._protocol.close_rcvd
        if self._last is None and (close or not data or self._protocol.parser_exc):
            is_planned = close and close.code == SERVER_STOPS
            reason = "it is shutting down, or the leader has changed" if is_planned else (close or "it stopped")
            note = "; the command may still be running" if self._requested else ""
            raise ConnectionLostError(f"lost the connection to the server at {self._client.path}: {reason}{note}")

    def _on_handshake(self, response: Response) -> None:
        if response.status_code in (403, 503):
            self._client.decode(response.status_code, bytes(response.body))
        if self._protocol.handshake_exc is not None:
            raise CommandError(f"the server at {self._client.path} does not support exec: upgrade and restart it")
        if self._protocol.close_rcvd is None:  # the server may close right after the handshake
            self._queue("start", **self._start, **_window_size())
            self._requested = True

    def _on_message(self, message: ExecStarted | ExecExited | SessionFailed) -> None:
        if message["type"] == "started":
            self.replica = message["replica"]
            self._reads_stdin = self._start["stdin"]
            if self._start["tty"] and os.isatty(STDIN):
                self._terminal.enter_context(_raw_mode())
            if self._start["tty"] and os.isatty(STDOUT):
                self._terminal.callback(self._reset_screen)
        elif message["type"] in ("exit", "error"):
            self._last = message

    def _reset_screen(self) -> None:
        """Clean up after a program that was cut off or killed."""
        code = self._last["code"] if self._last and self._last["type"] == "exit" else None
        if code is None or code == 128 + signal.SIGKILL:
            with suppress(OSError):
                os.write(STDOUT, RESET_SCREEN)


# --- The terminal

RESET_SCREEN = (
    b"\x1b7\x1b[r\x1b[?1049l\x1b8"  # no scroll region; the normal screen, without moving its cursor
    b"\x1b[0m\x1b[?25h\x1b[?7h"  # default colours, a visible cursor, line wrap
    b"\x1b[?1l\x1b>\x1b[?2004l"  # normal cursor keys, keypad and paste
    b"\x1b[?1000l\x1b[?1002l\x1b[?1003l\x1b[?1004l\x1b[?1006l\r\n"  # no mouse and focus reports
)


def _open_standard_streams() -> None:
    """Open closed streams on /dev/null. Otherwise the socket would get their number."""
    while (descriptor := os.open(os.devnull, os.O_RDWR)) <= STDERR:
        pass
    os.close(descriptor)


def _write(descriptor: int, data: memoryview) -> None:
    """Write everything. While this blocks, the server stops reading from the command."""
    while data:
        try:
            data = data[os.write(descriptor, data) :]
        except BlockingIOError:
            select.select([], [descriptor], [])
        except BrokenPipeError:
            raise
        except OSError as error:
            raise CommandError(f"cannot write the output: {error.strerror}") from error


def _window_size() -> dict[str, int]:
    for descriptor in (STDOUT, STDIN):
        with suppress(OSError):
            columns, rows = os.get_terminal_size(descriptor)
            return {"rows": rows, "columns": columns}
    return {"rows": 0, "columns": 0}


@contextmanager
def _raw_mode() -> Iterator[None]:
    """Pass all keys to the command, including Ctrl-C and those already typed."""
    saved = termios.tcgetattr(STDIN)
    try:
        terminal_modes.setraw(STDIN, termios.TCSANOW)
        yield
    finally:
        with suppress(termios.error):  # the terminal may have been closed
            termios.tcsetattr(STDIN, termios.TCSANOW, saved)


@contextmanager
def _handled_signals() -> Iterator[int]:
    """Yield a descriptor that SIGWINCH makes readable. Fatal signals raise SystemExit, which restores the terminal."""

    def handle(number: int, frame: object) -> None:
        if number != signal.SIGWINCH:
            raise SystemExit(128 + number)

    with ExitStack() as stack:
        reader, writer = map(stack.enter_context, socket.socketpair())
        writer.setblocking(False)
        previous_fd = signal.set_wakeup_fd(writer.fileno(), warn_on_full_buffer=False)
        stack.callback(signal.set_wakeup_fd, previous_fd)
        for number in (signal.SIGWINCH, signal.SIGTERM, signal.SIGHUP, signal.SIGQUIT):
            if signal.getsignal(number) != signal.SIG_IGN:
                previous_handler = signal.signal(number, handle)
                stack.callback(signal.signal, number, previous_handler)
        yield reader.fileno()
