"""Calls the API on the servers in --server, and moves to another server when one fails."""

import json
import math
import threading
import time
from collections.abc import Callable, Iterator, Sequence
from contextlib import ExitStack, contextmanager, suppress
from itertools import groupby
from queue import Empty, SimpleQueue
from socket import socket

from skep.cli.connection.api_requests import api_request
from skep.cli.connection.client import Client, UnusableError, stale_age_s
from skep.cli.responses import Problem
from skep.cli.terminal.errors import CommandError, NoServerError, unreachable
from skep.system.blocking_http import Request, Response, ResponseError, exchange, read_response, send

HEAD_START_S = 1.0
"""After this time the next server is tried as well. The first to respond is used, so a slow one is not ruled out."""

CONNECT_S = 10.0
"""The time for any server to respond."""

SECOND_OPINION_S = 2.0
"""The time for another server to respond, after one has responded without current data."""

QUIET_S = 2.0
"""After this silence in a read, the client checks that the server is still alive."""

RECENT_S = 2.0
"""For this time after a server's response, a read goes to it without `PROBE`."""

AHEAD_MAX = 16
"""The most reads that leave together with one request."""

PROBE = api_request("GET", "/healthz", headers={"Connection": "keep-alive"})
"""Precedes a request on its connection. The kernel accepts connections for a frozen process, and TLS 1.3 reports a
rejected certificate only after the handshake. A change that was sent to such a server could not be sent again."""

_ASKING = threading.Lock()
"""Keeps the questions of logins apart, when a command calls each server on a thread."""


class ServerList(Client):
    """A client for several servers, which fails over from one to the next.

    It stays with the server that responded last, and `path` is that server's address. A read may be repeated on another
    server. A change is sent again only if the response shows that it has reached no leader. `advice` ends the error if
    no server can be reached.
    """

    def __init__(self, servers: Sequence[Client], cert_path: str = "", advice: str = "") -> None:
        super().__init__(servers[0].path)
        self._servers = list(servers)
        self._cert_path = cert_path
        self._advice = advice
        self._frozen: Client | None = None
        self._responded_s: dict[Client, float] = {}
        self._ahead = _ReadsAhead()
        self._use(servers[0])

    @contextmanager
    def reading_together(self, *paths: str) -> Iterator[None]:
        added = self._ahead.expect(paths)
        try:
            yield
        finally:
            self._ahead.drop(added)

    def each(self) -> list[Client]:
        return [ServerList([server], self._cert_path) for server in self._servers]

    def flags(self) -> list[str]:
        names = (server.address() for server in self._in_order())
        return ["--server", ",".join(names), *(["--cert-path", self._cert_path] if self._cert_path else [])]

    @property
    def may_prompt(self) -> bool:
        return any(server.may_prompt for server in self._servers)

    def stop_prompts(self) -> None:
        for server in self._servers:
            server.stop_prompts()

    def remote_user(self) -> tuple[int, list[str]] | None:
        return self._current.remote_user()

    def close(self) -> None:
        for server in self._servers:
            server.close()

    def failure(self, error: Exception, timeout_s: float) -> CommandError:
        return super().failure(self._current.explained(error), timeout_s)

    def _tell_wait(self) -> None:
        if not self.may_prompt:  # the line would run into a question
            super()._tell_wait()

    def move_on(self) -> None:
        self._use(self._in_order()[1 % len(self._servers)])

    def connect(self, timeout_s: float) -> socket:
        return self._connect(self._in_order(), min(timeout_s, CONNECT_S), {}, timeout_s)[1]

    def receiver(self, connection: socket, timeout_s: float) -> Callable[[int], bytes]:
        return self._watched(connection, timeout_s, self._in_order())

    def _use(self, server: Client) -> None:
        self._current = server
        self._frozen = None
        self.path = server.path
        self.is_local = server.is_local
        self.would_block = server.would_block

    def _in_order(self) -> list[Client]:
        """The servers in the order of trying: the current one first, or last if it has frozen."""
        first = self._servers.index(self._current)
        if self._current is self._frozen:
            first += 1
        return self._servers[first:] + self._servers[:first]

    def _exchange(self, request: Request, is_read: bool, timeout_s: float) -> Response:
        """Try each server until one has a leader. Otherwise return the response with the newest data."""
        left = self._in_order()
        errors: dict[Client, Exception] = {}
        responses: dict[Client, Response] = {}
        while left:
            limit_s = min(timeout_s, SECOND_OPINION_S if responses else CONNECT_S)
            sent = self._ahead.take(left[0], request, timeout_s)
            try:
                server, connection = sent or self._connect(left, limit_s, errors, timeout_s, is_read=is_read)
            except CommandError:
                break
            left = [other for other in left if other is not server and other not in errors]
            try:
                if not sent:
                    send(connection, request)
                    self._ahead.send_to(server)
                receive = self._watched(connection, timeout_s, [server, *left]) if is_read else None
                response = read_response(connection, receive)
                responses[server] = response
                self._responded_s[server] = time.monotonic()
            except (OSError, ResponseError) as error:
                self._responded_s.pop(server, None)
                self._ahead.discard_responses()
                if not is_read:
                    raise self.failed_change(error, timeout_s) from error
                errors[server] = server.explained(error)
                continue
            finally:
                connection.close()
            lacks_leader = _age_s(response) >= 0 if is_read else _reached_no_leader(response)
            if not lacks_leader:
                return response
            self._ahead.discard_responses()
        if not responses:
            raise self._unreachable(errors)
        best = min(responses, key=lambda other: _age_s(responses[other]))
        self._use(best)
        return responses[best]

    def _connect(
        self,
        servers: Sequence[Client],
        limit_s: float,
        errors: dict[Client, Exception],
        timeout_s: float,
        *,
        is_read: bool = False,
    ) -> tuple[Client, socket]:
        """Connect to the first server that responds, and make it the current one.

        If none does, the logins that may ask the user a question get another try.
        """
        is_recent = time.monotonic() - self._responded_s.get(servers[0], -math.inf) < RECENT_S
        found = _first_to_respond(servers, limit_s, errors, servers[0] if is_read and is_recent else None)
        if found is None and (asking := [server for server in servers if server.allow_prompts()]):
            with _ASKING:
                found = _first_to_respond(asking, limit_s, errors)
        if found is None:
            raise self._unreachable(errors)
        responder, connection = found
        errors.pop(responder, None)
        self._use(responder)
        connection.settimeout(timeout_s)
        return responder, connection

    def _watched(self, connection: socket, timeout_s: float, servers: Sequence[Client]) -> Callable[[int], bytes]:
        """Receive from the first of the servers. Gives up early if it has frozen and another one responds."""
        if len(servers) == 1:
            return connection.recv

        def receive(size: int) -> bytes:
            deadline_s = time.monotonic() + timeout_s
            while True:
                connection.settimeout(min(QUIET_S, timeout_s))
                try:
                    return connection.recv(size)
                except TimeoutError:
                    if time.monotonic() >= deadline_s:
                        raise
                if found := _first_to_respond(servers, SECOND_OPINION_S + len(servers) * HEAD_START_S, {}):
                    responder, probe_connection = found
                    probe_connection.close()
                    if responder is not servers[0]:
                        self._frozen = servers[0]
                        raise ConnectionAbortedError("it stopped responding")

        return receive

    def _unreachable(self, errors: dict[Client, Exception]) -> CommandError:
        reasons = [(server.path, _reason(errors[server])) for server in self._servers if server in errors]
        is_final = all(isinstance(error, UnusableError) for error in errors.values())
        kind = CommandError if is_final else NoServerError
        if len(self._servers) == 1:
            lines = [unreachable(*reasons[0])]
        else:
            lines = ["cannot reach any server:", *(f"  {path}: {reason}" for path, reason in reasons)]
        return kind("\n".join(filter(None, [*lines, self._advice])))


class _ReadsAhead:
    """The reads that a command is about to make. They leave with its next request, each on a connection of its own.

    A response is used at most once, and only while its server is still the first choice.
    """

    def __init__(self) -> None:
        self._unsent: list[str] = []
        self._sent: dict[str, tuple[Client, socket]] = {}

    def expect(self, paths: Sequence[str]) -> list[str]:
        """Add these paths, and return those that are new."""
        new = [path for path in dict.fromkeys(paths) if path not in self._unsent and path not in self._sent]
        self._unsent += new
        return new

    def drop(self, paths: Sequence[str]) -> None:
        self._unsent = [path for path in self._unsent if path not in paths]
        for path in self._sent.keys() & paths:
            _, connection = self._sent.pop(path)
            connection.close()

    def discard_responses(self) -> None:
        """Forget the reads that were sent. Their responses would repeat an outage that may be over by their turn."""
        self.drop([*self._sent])

    def send_to(self, server: Client) -> None:
        """Send the expected reads. After a failure, the others are made in their turn, which reports it."""
        paths = self._unsent[:AHEAD_MAX]
        del self._unsent[:AHEAD_MAX]
        with suppress(OSError):
            for path in paths:
                with ExitStack() as on_error:
                    connection = on_error.enter_context(server.open(QUIET_S))
                    send(connection, api_request("GET", path))
                    on_error.pop_all()
                self._sent[path] = server, connection

    def take(self, server: Client, request: Request, timeout_s: float) -> tuple[Client, socket] | None:
        """The server and the connection, if this request was sent there. Otherwise the caller has to send it."""
        asked, connection = self._sent.get(request.path, (None, None))
        if connection is None or asked is not server or request.method != "GET":
            self.drop([request.path])
            return None
        connection.settimeout(timeout_s)
        return self._sent.pop(request.path)


def _age_s(response: Response) -> float:
    """The age of a response's data: negative for current data, and infinite for none."""
    if response.status == 503:
        return math.inf
    age_s = stale_age_s(response.headers)
    return -1.0 if age_s is None else age_s


def _reached_no_leader(response: Response) -> bool:
    if response.status != 503:
        return False
    try:
        problem: Problem = json.loads(response.body)
        return problem["reason"] == "NoLeader"
    except (ValueError, LookupError, TypeError):
        return False


def _reason(error: Exception) -> str:
    if isinstance(error, TimeoutError):
        return "no response"
    if isinstance(error, ResponseError):
        return f"not a skep server ({error})"
    return getattr(error, "strerror", None) or str(error) or type(error).__name__


def _first_to_respond(
    servers: Sequence[Client], limit_s: float, errors: dict[Client, Exception], unprobed: Client | None = None
) -> tuple[Client, socket] | None:
    """The first server to respond and its connection, or None. Adds the failures to `errors`.

    A login that may prompt runs alone, so that questions neither mix nor vanish during the answer.
    For the server `unprobed`, an open connection counts as a response.
    """
    for _, rivals in groupby(servers, lambda server: server.may_prompt and server):
        if found := _Race(limit_s, unprobed).run(list(rivals), errors):
            return found
    return None


class _Race:
    """Connects to one server after the other, without waiting long for any. Threads also bound a name's lookup."""

    def __init__(self, limit_s: float, unprobed: Client | None) -> None:
        self._unprobed = unprobed
        self._limit_s = limit_s
        self._results: SimpleQueue[tuple[Client, socket | Exception]] = SimpleQueue()
        self._lock = threading.Lock()
        self._is_over = False

    def run(self, servers: Sequence[Client], errors: dict[Client, Exception]) -> tuple[Client, socket] | None:
        """The first server to respond, and its connection. Adds the error of each server that has failed."""
        waiting = list(servers)
        running: set[Client] = set()
        deadlines_s = {server: time.monotonic() + self._limit_s + server.login_s for server in servers}
        head_start_s = min(HEAD_START_S, self._limit_s / len(servers))
        try:
            while waiting or any(time.monotonic() < deadlines_s[rival] for rival in running):
                if waiting:
                    running.add(waiting[0])
                    threading.Thread(target=self._try, args=(waiting.pop(0),), daemon=True).start()
                try:
                    left_s = max(0.0, *(deadlines_s[rival] - time.monotonic() for rival in running))
                    server, result = self._results.get(timeout=head_start_s if waiting else left_s)
                except Empty:
                    continue
                if not isinstance(result, Exception):
                    return server, result
                running.remove(server)
                errors[server] = result
        finally:
            self._finish()
        errors.update(dict.fromkeys(running, TimeoutError()))
        return None

    def _try(self, server: Client) -> None:
        result: socket | Exception
        try:
            result = server.open(self._limit_s) if server is self._unprobed else _probed(server, self._limit_s)
        except (OSError, ResponseError) as error:
            result = server.explained(error)
        with self._lock:
            self._results.put((server, result))
        if self._is_over:
            self._finish()

    def _finish(self) -> None:
        """Close the connections that came too late."""
        with self._lock:
            self._is_over = True
            while not self._results.empty():
                _, result = self._results.get()
                if not isinstance(result, Exception):
                    result.close()


def _probed(server: Client, timeout_s: float) -> socket:
    """Open a connection, and check with `PROBE` that the server responds on it."""
    connection = server.open(timeout_s)
    try:
        response = exchange(connection, PROBE)
        if response.status != 200:
            server.decode(response.status, response.body)
    except CommandError as error:
        connection.close()
        raise UnusableError(str(error)) from error
    except BaseException:
        connection.close()
        raise
    return connection
