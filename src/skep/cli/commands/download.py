"""The command `stack download`, which saves a dump, a file or a folder from a backup on this computer."""

import io
import json
import posixpath
import shlex
import signal
from collections.abc import Iterator, Mapping
from contextlib import ExitStack, closing, contextmanager
from pathlib import Path
from typing import TYPE_CHECKING, NotRequired, TypedDict

import msgspec

from skep.cli import download_target
from skep.cli.connection.api_requests import stack_path
from skep.cli.connection.client import Client
from skep.cli.connection.websocket import session_messages
from skep.cli.terminal.errors import CommandError
from skep.cli.terminal.output import moment, plain, print_data, say, tell
from skep.cli.views.volume_tables import short_id
from skep.installation.checkout import would_be_added
from skep.model.formats.sizes import size_text
from skep.model.stack_backups.downloads import Download

if TYPE_CHECKING:
    from _typeshed import WriteableBuffer

SILENCE_S = 90.0
"""The longest silence of the server, which sends several heartbeats in this time."""


def download(
    client: Client, name: str, source: str, target: str, at: Mapping[str, object] | None, repository: str
) -> None:
    """Save a dump, a file or a folder from a stack's backup.

    SERVICE alone takes its dump, and prints how to load it. SERVICE:PATH takes a file or folder of a volume, by its
    path in the service's containers. The stack runs on, and may have been removed.

    TARGET must not exist. It appears only when it is complete, and only you can read it. Links that lead out of a
    folder are named, and left out. An SQLite file brings its journal along, as TARGET-wal or TARGET-journal.

    A download has no owners. To put it back into a service, follow docs/load.md.

    \b
    Examples:
      skep stack download shop db ../shop.sql
      skep stack download shop web:/uploads/logo.png logo.png --at 2d
      skep stack download shop web:/uploads uploads
    """
    if target in ("", "-"):
        raise CommandError("TARGET must name a new file or folder. In a pipe, a download that breaks off looks whole")
    when = {"setId" if field == "snapshot" else field: value for field, value in (at or {}).items()}
    start = {**_source_fields(source), **when, "repository": repository}
    try:
        with _exit_on_signals(), download_target.staged(Path(target)) as partial:
            started, warnings = _receive(client, name, start, partial)
            journals = started.inventory.journals
            for suffix in journals:
                request = _journal_request(source, suffix, started, repository)
                _receive(client, name, request, download_target.beside(partial, suffix))
    except OSError as error:
        raise CommandError(f"cannot write {target}: {error.strerror}") from error
    if would_be_added(Path(target)):
        warnings.append(f"move {target} out of its git repository, or a commit may publish your data")
    tell(*(plain(f"Warning: {warning}") for warning in warnings))
    names = " and ".join([target, *(str(download_target.beside(Path(target), suffix)) for suffix in journals)])
    say(plain(f"Saved {started.title} as {names}."))
    if started.load:
        _show_load(started, Path(target))
    say(*(plain(f"Note: {note}") for note in started.notes))


def _source_fields(source: str) -> dict[str, str]:
    service, colon, path = source.partition(":")
    if not service or "/" in service or (colon and not path.startswith("/")):
        raise CommandError(f"{source!r} is neither a service such as db, nor a full path in one such as web:/uploads")
    try:
        source.encode()
    except UnicodeEncodeError:
        raise CommandError("the path must be valid UTF-8. For such a file, download its folder") from None
    return {"service": service, "path": path}


def _journal_request(source: str, suffix: str, file: Download, repository: str) -> dict[str, str]:
    """The start message for a journal. It names the file's backup, because a newer one may have appeared meanwhile."""
    fields = _source_fields(source)
    path = posixpath.normpath(fields["path"]) + suffix
    return {**fields, "path": path, "setId": file.backup, "repository": repository}


def _receive(client: Client, stack: str, start: Mapping[str, object], path: Path) -> tuple[Download, list[str]]:
    """Request one download, and write it to the path. Returns its description, and the warnings."""
    with closing(session_messages(client, stack_path(stack, "download"), start, SILENCE_S)) as messages:
        stream = _Stream(messages)
        started = stream.start()
        backup = f"backup {short_id(started.backup)} of {moment(started.taken)}"
        tell(f"Downloading {size_text(started.inventory.size)} from {backup}.")
        try:
            return started, download_target.write(io.BufferedReader(stream), started.inventory, path)
        except CommandError as error:
            raise CommandError(f"{error}\nNothing was saved.") from error


def _show_load(started: Download, target: Path) -> None:
    """Print the commands as one chain, so that a container which has the name already gets no dump."""
    *first, last = map(plain, started.load)
    print_data("To load it into a new container on this computer, run:")
    print_data(*(f"  {command} &&" for command in first), f"  {last} <{shlex.quote(str(target))}")
    print_data(plain(f"Then open it with: {started.shell}"))


class _Stream(io.RawIOBase):
    """The content of a download. It ends only if the server confirms that, and otherwise raises CommandError."""

    def __init__(self, messages: Iterator[str | bytes]) -> None:
        self._messages = messages
        self._unread = memoryview(b"")
        self._has_ended = False

    def start(self) -> Download:
        """Wait for the description that precedes the content."""
        while True:
            message = _decoded(next(self._messages))
            if message["type"] == "started":
                return msgspec.convert(message, Download)

    def readable(self) -> bool:
        return True

    def readinto(self, buffer: "WriteableBuffer") -> int:
        while not (self._unread or self._has_ended):
            message = next(self._messages)
            if isinstance(message, bytes):
                self._unread = memoryview(message)
            else:
                self._has_ended = _decoded(message)["type"] == "end"
        target = memoryview(buffer)
        size = min(len(target), len(self._unread))
        target[:size] = self._unread[:size]
        self._unread = self._unread[size:]
        return size


class _Message(TypedDict):
    """A text message of a download's session. One of the type `started` also has the fields of `Download`."""

    type: str
    error: NotRequired[str]


def _decoded(text: str | bytes) -> _Message:
    message: _Message = json.loads(text)
    if message["type"] == "error":
        raise CommandError(message["error"])
    return message


@contextmanager
def _exit_on_signals() -> Iterator[None]:
    """Let SIGTERM and a closed terminal clean up, as Ctrl-C does."""

    def handle(number: int, _frame: object) -> None:
        raise SystemExit(128 + number)

    with ExitStack() as handlers:
        for number in (signal.SIGTERM, signal.SIGHUP):
            if signal.getsignal(number) != signal.SIG_IGN:
                handlers.callback(signal.signal, number, signal.signal(number, handle))
        yield
