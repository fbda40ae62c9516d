"""Calls the API on the server's unix socket. The clients for TLS, ssh and several servers extend it."""

import json
import os
import re
import threading
from collections.abc import Callable, Iterator, Mapping
from contextlib import AbstractContextManager, contextmanager, nullcontext
from os import PathLike
from socket import AF_UNIX, SOCK_STREAM, socket
from typing import TypeVar, cast

from skep import __version__
from skep.cli.connection.api_requests import api_request
from skep.cli.responses import Problem
from skep.cli.terminal.errors import (
    CommandError,
    ConnectionLostError,
    NoAccessError,
    NoServerError,
    ServerRefusalError,
    StaleAnswerError,
)
from skep.cli.terminal.output import age
from skep.model.formats.durations import is_decimal
from skep.model.person import person_headers
from skep.system import server_socket
from skep.system.blocking_http import Request, Response, ResponseError, exchange

Answer = TypeVar("Answer")

TIMEOUT_S = 30.0
"""The timeout of an ordinary request. It only stores or reads, and the server does the slow work afterwards."""

OUTAGE_S_MAX = 20.0
"""Time allowed for a server to restart, or for another one to take over after a crash."""

NOTICE_S = 5.0
"""After this time without a response, a command says that it is waiting."""

NO_LEADER = "no server leads"

UNKNOWN_OUTCOME = "The change may or may not have been made. Check `skep events` before you run the command again."


class UnusableError(OSError):
    """A server cannot be used, and waiting will not help."""


def is_outage(error: CommandError) -> bool:
    """Whether a read may succeed after a restart or a change of leader."""
    if isinstance(error, ServerRefusalError):
        return error.status == 503
    return isinstance(error, NoServerError | ConnectionLostError | StaleAnswerError)


def stale_age_s(headers: Mapping[str, str]) -> float | None:
    """The age of a response that no leader has given. None for a current response."""
    if "skep-stale" not in headers:
        return None
    text = headers["skep-stale"]
    return float(text) if is_decimal(text) else 0.0


def _takes_long(path: str) -> bool:
    """Whether a healthy server may need minutes: for a long poll, a build, a recovery, or jobs on nodes."""
    return bool(
        re.match(r"/v1/(images/|volumes/|installation/(repositories|rebuild))", path)
        or re.match(r"/v1/stacks/[^/]+/(backup|restore|rescue|drill)", path)
        or path.endswith(("/recover", "/doctor", "/clean", "/builds/save"))
        or "wait_s=" in path
    )


class Client:
    """Calls the server on the unix socket `path`. One request per connection; answers are parsed JSON.

    `on_stale` gets a description of each stale response. By default it warns once.
    `stale_cause`: why the last such response was stale.
    `announces_waits`: the next slow response is announced on stderr.
    `installation`: its name, if the working directory has chosen the servers.
    `person` looks up the user's name, which each change carries as a label.
    `source` changes when the responses begin to come from another leader, or from none.
    `server_version`: that of the last response. `warns_of_version`: the first one that differs gets a warning.
    """

    installation = ""

    is_local = True
    would_block: tuple[type[OSError], ...] = (BlockingIOError,)
    """The errors of a non-blocking connection that is not ready."""

    def __init__(self, path: str | PathLike[str]) -> None:
        self.path = path
        self.on_stale: Callable[[str], None] = self._warn
        self.stale_cause = NO_LEADER
        self.announces_waits = True
        self.person: Callable[[], str] = str
        self.source: object = None
        self.server_version = __version__
        self.warns_of_version = True
        self._has_warned = False

    def get(self, path: str, timeout_s: float = TIMEOUT_S, *, returns: type[Answer] | None = None) -> Answer:
        """Read a path. `returns` names the response's type in `responses.pyi`, and is only for the type checker."""
        return cast(Answer, self._call("GET", path, None, timeout_s))

    def post(
        self, path: str, body: object = None, timeout_s: float = TIMEOUT_S, *, returns: type[Answer] | None = None
    ) -> Answer:
        """Send a change, or ask for its plan. `returns` is as in `get`."""
        return cast(Answer, self._call("POST", path, body, timeout_s))

    def delete(self, path: str, *, returns: type[Answer] | None = None) -> Answer:
        """Delete the object at a path. `returns` is as in `get`."""
        return cast(Answer, self._call("DELETE", path, None, TIMEOUT_S))

    def reading_together(self, *paths: str) -> AbstractContextManager[None]:
        """Let a block that changes nothing `get` these paths in one round trip. A local socket has none to save."""
        return nullcontext()

    def each(self) -> list["Client"]:
        """A separate client for each server."""
        return [self]

    def flags(self) -> list[str]:
        """The options that lead another command to the same servers."""
        return ["--socket", str(self.path)]

    def address(self) -> str:
        """This server's entry in the --server of such a command."""
        return f"unix://{self.path}" if self.is_local else str(self.path)

    @property
    def login_s(self) -> float:
        """The time that the next connection may need for a login, on top of its timeout."""
        return 0.0

    @property
    def may_prompt(self) -> bool:
        """Whether the next connection may ask the user a question on the terminal."""
        return False

    def allow_prompts(self) -> bool:
        """Let a login that has failed without questions ask them. False if that would not help."""
        return False

    def stop_prompts(self) -> None:
        """From now on, a login that needs the user fails."""

    def remote_user(self) -> tuple[int, list[str]] | None:
        """For a server behind ssh: the ID of the user there, and ssh's arguments for the login. May log in."""
        return None

    def close(self) -> None:
        """End all logins."""

    def move_on(self) -> None:
        """Try another server first from now on, if there is one."""

    def _call(self, method: str, path: str, body: object, timeout_s: float) -> object:
        """Send a request, and return the parsed response.

        Raises NoServerError, ServerRefusalError or ConnectionLostError, or a plain CommandError for errors that waiting
        does not fix.
        """
        is_read = method == "GET" or path.partition("?")[0].endswith(("/v1/check", "/plan"))
        headers = {} if is_read else person_headers(self.person())
        with self.waiting(path):
            response = self._exchange(api_request(method, path, body, headers), is_read, timeout_s)
        self._note_version(response)
        answer = self.decode(response.status, response.body)
        self.note_headers(response.headers)
        return answer

    @contextmanager
    def waiting(self, path: str) -> Iterator[None]:
        """Announce the wait for a response, if the block lasts for NOTICE_S."""
        notice = threading.Timer(NOTICE_S, self._tell_wait)
        notice.daemon = True
        if self.announces_waits and not _takes_long(path):
            notice.start()
        try:
            yield
        finally:
            notice.cancel()

    def _tell_wait(self) -> None:
        self.announces_waits = False
        CommandError(f"still waiting for the server at {self.path}, which may be busy or waiting for a leader").show()

    def _exchange(self, request: Request, is_read: bool, timeout_s: float) -> Response:
        connection = self.connect(timeout_s)
        try:
            return exchange(connection, request)
        except (OSError, ResponseError) as error:
            if is_read:
                raise self.failure(error, timeout_s) from error
            raise self.failed_change(error, timeout_s) from error
        finally:
            connection.close()

    def _note_version(self, response: Response) -> None:
        """Update `server_version`. Older servers name none, and neither does a listener that refuses the client."""
        is_from_api = response.status < 400 or response.status in (404, 422)
        if is_from_api and response.body.startswith((b"{", b"[")):
            self.server_version = response.headers.get("skep-version", "0.8.0 or older")
        if self.warns_of_version and self.server_version != __version__:
            self.warns_of_version = False
            CommandError(f"warning: {self.other_version()}").show()

    def other_version(self) -> str:
        """The message for a server with another version."""
        advice = "Upgrade the older one. `skep install` upgrades the servers of an installation"
        return f"this is skep {__version__}, and the server has {self.server_version}. {advice}"

    def note_headers(self, headers: Mapping[str, str]) -> None:
        """Update `source`, and report a stale response."""
        age_s = stale_age_s(headers)
        leader = headers.get("skep-leader")
        self.source = leader, age_s is None
        if age_s is None:
            return
        self.stale_cause = "the server cannot reach the leader" if leader else NO_LEADER
        staleness = "not current" if leader else f"{age(age_s)} old"
        self.on_stale(f"{self.stale_cause}, and this data is {staleness}")

    def _warn(self, text: str) -> None:
        if not self._has_warned:
            self._has_warned = True
            CommandError(f"warning: {text}. Running replicas may be missing. See `skep leader`").show()

    def failure(self, error: Exception, timeout_s: float) -> CommandError:
        """The message for an error of the connection, or for a response that is not HTTP."""
        if isinstance(error, TimeoutError):
            return ConnectionLostError(f"the server at {self.path} did not respond within {timeout_s:g} s")
        if isinstance(error, OSError):
            return ConnectionLostError(
                f"lost the connection to the server at {self.path}: {error or type(error).__name__}"
            )
        return CommandError(f"the process at {self.path} is not a skep server: {error}")

    def failed_change(self, error: Exception, timeout_s: float) -> CommandError:
        """Like `failure`, for a change that was sent. After a lost connection, it adds that the outcome is unknown."""
        failure = self.failure(error, timeout_s)
        if isinstance(failure, ConnectionLostError):
            return ConnectionLostError(f"{failure}\n{UNKNOWN_OUTCOME}")
        return failure

    def connect(self, timeout_s: float) -> socket:
        """A new connection with this timeout. Raises NoServerError if no server listens."""
        try:
            return self.open(timeout_s)
        except TimeoutError as error:
            raise self.failure(error, timeout_s) from error
        except OSError as error:
            error_type = NoAccessError if isinstance(error, PermissionError) else NoServerError
            raise error_type(
                server_socket.socket_fault(str(self.path), error, os.environ)
                or f"cannot reach the server at {self.path} ({error.strerror or error}): "
                "if you have an installation, run this command in its folder. For a server of your own, "
                "start it with `skep serve`, or set its socket with --socket or SKEP_SOCKET"
            ) from error

    def open(self, timeout_s: float) -> socket:
        """Like `connect`, but raises OSError."""
        connection = socket(AF_UNIX, SOCK_STREAM)
        connection.settimeout(timeout_s)
        try:
            connection.connect(str(self.path))
        except OSError:
            connection.close()
            raise
        return connection

    def explained(self, error: Exception) -> Exception:
        """An error of a new connection, in words for the user."""
        if self.is_local and isinstance(error, PermissionError):
            return UnusableError(server_socket.socket_fault(str(self.path), error, os.environ))
        return error

    def receiver(self, connection: socket, timeout_s: float) -> Callable[[int], bytes]:
        """The function that reads a stream from the connection that `connect` has just returned."""
        return connection.recv

    def decode(self, status: int, text: bytes) -> object:
        """Parse the body of a response. Raises ServerRefusalError for an error status."""
        try:
            answer = json.loads(text)
        except ValueError as error:
            raise CommandError(f"the process at {self.path} is not a skep server (status {status})") from error
        if status >= 400:
            raise ServerRefusalError(status, cast(Problem, answer if isinstance(answer, dict) else {}))
        return answer
