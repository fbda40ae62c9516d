"""The API of a server that shares its store. It serves each request itself, or forwards it to the leader.

The leader is the server that holds the lease in the store. It serves every request. A follower serves the
paths that concern itself or need only the store, and forwards the others. If it reaches no leader in time,
a change fails with 503, and a read gets *stale* data, with their age in the header `skep-stale`.

A change that may have reached a leader is never sent again. The client is told that its outcome is unknown.
"""

import asyncio
import re
import time
from collections.abc import Callable
from contextlib import suppress
from dataclasses import dataclass
from functools import partial
from typing import Any
from urllib.parse import quote

from fastapi.dependencies import models
from starlette.exceptions import HTTPException
from starlette.requests import Request
from starlette.types import ASGIApp, Message, Receive, Scope, Send
from starlette.websockets import WebSocket, WebSocketDisconnect

from skep.api.app import create_api
from skep.api.error_body import Problem, problem_response
from skep.api.errors import Incidents, on_http_error
from skep.api.leadership import Leadership
from skep.api.limits import BodyLimit
from skep.api.listeners.server import ServerTimeouts
from skep.api.listeners.web_server import WebServer
from skep.api.peers.forwarding import MISDIRECTED, NOT_LEADING, STARTING, Attempt, Call, probe
from skep.api.peers.keys import PeerKeys
from skep.api.peers.leader_watch import LeaderWatch
from skep.api.revocations import Revocations
from skep.controller.control_plane import ControlPlane
from skep.model.errors import SkepError
from skep.model.leadership import LeaderView
from skep.system.logs import log

LEADER = b"skep-leader"
"""The response header with the leader's name."""

STALE = b"skep-stale"
"""The response header with the age of stale data, in seconds."""

NO_LEADER = "NoLeader"
"""The reason of a request that has reached no leader. A client may send it to another server."""

_LOCAL = re.compile(r"/(healthz|readyz|metrics|v1/(session|web/link|openapi\.json|leader(/take)?))")
"""The paths that concern this server."""

_STORED = re.compile(r"/v1/(groups|workloads|stacks)/[^/]+/(spec|history)")
"""The paths that need only the store."""

STALE_STREAM_S = 5.0
"""A stale stream ends after this time if a leader exists, so that its client tries to reach the leader again."""

RETRY_S = 0.1
"""The interval between attempts to reach the leader."""

GRACE_S = 0.5
"""After a change of leader, the former one may still confirm a change for this long."""


@dataclass(frozen=True, slots=True)
class Waits:
    """The limits for reaching a leader.

    `read_s`, `change_s`: until a read gets stale data, and until a change fails. They outlast the hand-over after a
    crash (17 s), but not a client's timeout (30 s).
    `probe_s`: for a server or a store that may be gone, if there is another way to respond.
    """

    read_s: float = 20.0
    change_s: float = 20.0
    probe_s: float = 2.0


class Gateway:
    """The ASGI application behind all listeners, which decides where each request is served.

    The peer listener sets `is_forwarded` and `accepts_stale` in the scope's state.
    `collect_garbage` frees the application of the previous control plane, so that the next one can reuse its memory.
    """

    def __init__(
        self,
        leadership: Leadership,
        web: WebServer | None,
        waits: Waits | None = None,
        revocations: Revocations | None = None,
        collect_garbage: Callable[[], None] = lambda: None,
    ) -> None:
        self._leadership = leadership
        self._web = web
        self._waits = waits or Waits()
        self._revocations = revocations
        self._collect_garbage = collect_garbage
        self._keys = PeerKeys(leadership)
        self._watch = LeaderWatch(leadership)
        self._built: tuple[ControlPlane, ASGIApp] | None = None
        self._as_follower = Incidents(BodyLimit(self._read_and_route))
        self._last_warning = ""

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        send = partial(self._send_with_leader, send)
        if _LOCAL.fullmatch(scope["path"]):
            await self._api()(scope, receive, send)
        elif self._watch.is_leading():
            await self._serve(scope, receive, send)
        else:
            await self._as_follower(scope, receive, send)

    async def close(self) -> None:
        """End all forwarded requests, and with them their connections."""
        await self._watch.close()

    async def _send_with_leader(self, send: Send, message: Message) -> None:
        """Send a message, and add the leader's name to the headers of a response that lacks it."""
        if message["type"] in ("http.response.start", "websocket.accept"):
            headers = list(message.get("headers", ()))
            leader = self._leadership.view().leader
            if leader and LEADER not in dict(headers):
                message = {**message, "headers": [*headers, (LEADER, quote(leader).encode())]}
        await send(message)

    # --- Serving here

    def _api(self) -> ASGIApp:
        """The application of the current control plane. It is built again whenever the plane is a new one."""
        plane = self._leadership.plane()
        if self._built is not None and self._built[0] is not plane:
            self._built = None
            _forget_routes()
            self._collect_garbage()
        if self._built is None:
            self._built = plane, create_api(plane, self._web, self._leadership, self._revocations)
        return self._built[1]

    async def _serve(self, scope: Scope, receive: Receive, send: Send, limit_s: float | None = None) -> None:
        """Serve a request on this server.

        Streams, long polls and terminals end when the leader changes, or after `limit_s`.
        """
        state = scope["state"]
        stop = asyncio.Event()
        changed = self._watch.next_change()

        async def end() -> None:
            await _wait_for_any(state["stop"], changed, timeout_s=limit_s)
            stop.set()
            if scope["type"] == "websocket":
                state["close_websocket"]()

        ending = asyncio.create_task(end())
        try:
            await self._api()({**scope, "state": {**state, "stop": stop}}, receive, send)
        finally:
            ending.cancel()

    async def _serve_stale(self, call: Call) -> None:
        """Serve a read from this server's old data, and put their age into a header.

        While a leader exists but is unreachable, no change of leader would end a stream. It gets a time limit.
        """
        view = self._leadership.view()
        age_s = self._watch.data_age_s()
        if age_s is None:
            await _refuse(call, _no_leader(view))
            return

        async def send(message: Message) -> None:
            if message["type"] == "http.response.start":
                message = {**message, "headers": [*message["headers"], (STALE, b"%.0f" % age_s)]}
            await call.send(message)

        await self._serve(call.scope, call.receive, send, STALE_STREAM_S if view.leader else None)

    # --- Following

    async def _read_and_route(self, scope: Scope, receive: Receive, send: Send) -> None:
        """Handle a request as a follower.

        The body is read first, because it may have to go to one server after another.
        """
        if scope["type"] == "websocket":
            await self._route(Call(scope, receive, send, b"", scope["state"]["closed"]))
            return
        try:
            body = await Request(scope, receive).body()
        except HTTPException as error:
            response = await on_http_error(Request(scope), error)
            await response(scope, receive, send)
            return
        unread: list[Message] = [{"type": "http.request", "body": body}]
        gone = asyncio.ensure_future(receive())  # after the body, the only message is the disconnect

        async def replay() -> Message:
            return unread.pop() if unread else await asyncio.shield(gone)

        try:
            await self._route(Call(scope, replay, send, body, gone))
        finally:
            gone.cancel()

    async def _route(self, call: Call) -> None:
        """Serve a call here, forward it, or tell the server that has forwarded it that this one does not lead."""
        state = call.scope["state"]
        if self._watch.is_leading() or await self._is_in_store(call):
            await self._serve(call.scope, call.receive, call.send)
        elif not state.get("is_forwarded"):
            await self._reach_leader(call)
        elif state["accepts_stale"] and call.is_read:
            await self._serve_stale(call)
        else:  # a request is forwarded only once, so there are no loops
            problem = Problem("this server does not lead", "NotReady")
            headers = {STARTING: "1"} if self._leadership.view().role == "leader" else None
            await problem_response(MISDIRECTED, problem, headers)(call.scope, call.receive, call.send)

    async def _is_in_store(self, call: Call) -> bool:
        """Whether the local copy of the store can answer. It is updated first, so that clients read their writes."""
        if call.is_read and _STORED.fullmatch(call.scope["path"]) and not self._leadership.view().store_error:
            with suppress(SkepError, TimeoutError):
                async with asyncio.timeout(self._waits.probe_s):
                    await self._leadership.refresh()
                return True
        return False

    async def _reach_leader(self, call: Call) -> None:
        """Forward a call until a leader answers, this server leads, or the wait is over.

        A holder whose lease has expired is tried too: only this server may have lost the store.
        """
        left_s = self._waits.read_s if call.is_read else self._waits.change_s
        while not self._watch.is_leading():
            began_s = time.monotonic()
            is_lost = self._watch.is_store_lost()
            connect_s = self._waits.probe_s if is_lost else max(left_s, self._waits.probe_s)
            attempt = await self._forward(call, connect_s)
            if call.gone.done() or (attempt and attempt.is_answered):
                return
            if attempt and attempt.may_have_arrived:
                if not call.is_repeatable:
                    await _refuse(call, _OUTCOME_UNKNOWN)
                    return
                began_s = time.monotonic()  # the wait for a leader begins only now
                if call.scope["path"] == "/v1/events":  # a long poll must not start over
                    call.scope["query_string"] = re.sub(rb"(^|&)wait_s=[^&]*", b"", call.scope["query_string"])
            if call.scope["state"]["stop"].is_set() or self._watch.is_closed:
                await _refuse(call, "skep is stopping; try another server", NO_LEADER)
                return
            if is_lost or self._watch.is_cut_off() or time.monotonic() - began_s >= left_s:
                await self._give_up(call, attempt)
                return
            await asyncio.sleep(RETRY_S)
            left_s -= time.monotonic() - began_s
        await self._serve(call.scope, call.receive, call.send)

    async def _give_up(self, call: Call, attempt: Attempt | None) -> None:
        """Respond to a call that has reached no leader.

        A change fails. A read gets the last observations of the former leader, or else this server's copy of the store.
        """
        view = self._leadership.view()
        reason = _no_leader(view)
        if attempt and view.leader and not self._watch.is_store_lost():
            reason = (
                f"server {view.server} cannot reach the leader {view.leader} at {view.address}: {attempt.fault}. "
                "If this lasts, check the leader's --advertise and --peer-listen"
            )
            if reason != self._last_warning:
                log.warning("cannot reach the leader", leader=view.leader, address=view.address, reason=attempt.fault)
            self._last_warning = reason
        if not call.is_read:
            await _refuse(call, f"nothing was changed: {reason}", NO_LEADER)
            return
        if attempt and attempt.is_misdirected:
            attempt = await self._forward(call, self._waits.probe_s, accepts_stale=True)
        if not (attempt and attempt.is_answered):
            await self._serve_stale(call)

    async def _forward(self, call: Call, connect_s: float, *, accepts_stale: bool = False) -> Attempt | None:
        """Forward to the lease's holder, until the holder changes. Returns None if no other server holds the lease."""
        await self._keys.update()
        address = self._leadership.holder_address()
        changed = self._watch.next_holder()
        if not address or call.gone.done():
            return None
        attempt = Attempt(call, address, self._keys.client, accepts_stale=accepts_stale)
        running = asyncio.create_task(attempt.run(connect_s))
        try:
            await self._await_attempt(attempt, running, call.gone, changed, call.scope["state"]["stop"])
            if attempt.may_have_arrived and not call.is_repeatable:
                await asyncio.wait([running], timeout=GRACE_S)
        finally:
            running.cancel()
            await asyncio.wait([running])
        if not running.cancelled():
            running.result()  # raises an unexpected error of the attempt
            if not changed.is_set():
                self._watch.note_contact(is_reached=attempt.is_answered or attempt.is_starting)
        await attempt.finish()
        return attempt

    async def _await_attempt(self, attempt: Attempt, *ends: "asyncio.Event | asyncio.Future[Any]") -> None:
        """Wait for one of the ends. Stops early if the leader's address swallows the connection, or falls silent."""
        probe_s = self._waits.probe_s
        earliest_s = time.monotonic() + probe_s
        while not attempt.may_have_arrived:
            if await _wait_for_any(*ends, timeout_s=RETRY_S):
                return
            if attempt.is_answered or not attempt.may_have_arrived:
                self._watch.note_contact(is_reached=attempt.is_answered)
            if not attempt.may_have_arrived and time.monotonic() >= earliest_s and self._expects_no_hand_over():
                return
        while not await _wait_for_any(*ends, timeout_s=probe_s):
            if self._expects_no_hand_over():
                probing = asyncio.create_task(self._is_unreachable(attempt.address))
                try:
                    await _wait_for_any(*ends, probing)
                    if not probing.done() or probing.result():
                        return
                finally:
                    probing.cancel()

    def _expects_no_hand_over(self) -> bool:
        """Whether a request to a silent leader would wait in vain for this server to see another one."""
        return self._watch.is_cut_off() or self._watch.is_store_lost()

    async def _is_unreachable(self, address: str) -> bool:
        """Ask on a new connection. A slow response, or an earlier failure of another request, proves nothing."""
        fault = await probe(address, self._keys.client, self._leadership.view().server, self._waits.probe_s)
        self._watch.note_contact(is_reached=not fault)
        return fault not in ("", NOT_LEADING)


_OUTCOME_UNKNOWN = (
    "the leader received the request but did not respond, so the outcome is unknown: "
    "check with `skep status` before you repeat it"
)


def _no_leader(view: LeaderView) -> str:
    """The message for a client that explains why this server has no leader."""
    if view.store_error:
        return f"server {view.server} has no leader, because it cannot use the store {view.store}: {view.store_error}"
    return f"server {view.server} has no leader yet; run `skep leader` for details, and try again in a moment"


async def _refuse(call: Call, reason: str, code: str = "Unavailable") -> None:
    """Respond with 503. A terminal gets its error as a message, because a browser cannot read a failed handshake."""
    if call.scope["type"] == "http":
        await problem_response(503, Problem(reason, code))(call.scope, call.receive, call.send)
        return
    socket = WebSocket(call.scope, call.receive, call.send)
    with suppress(WebSocketDisconnect, OSError, TimeoutError):
        await socket.accept()
        start = await asyncio.wait_for(socket.receive(), ServerTimeouts().request_s)  # clients send it before they read
        if start["type"] == "websocket.receive":
            await socket.send_json({"type": "error", "error": reason, "reason": "Unavailable"})
            await socket.close()


async def _wait_for_any(*ends: "asyncio.Event | asyncio.Future[Any]", timeout_s: float | None = None) -> bool:
    """Wait until one of the events is set, or one of the futures is done. Returns False after the timeout."""
    waits = [asyncio.create_task(end.wait()) for end in ends if isinstance(end, asyncio.Event)]
    try:
        futures = [end for end in ends if not isinstance(end, asyncio.Event)]
        done, _ = await asyncio.wait([*waits, *futures], timeout=timeout_s, return_when=asyncio.FIRST_COMPLETED)
        return bool(done)
    finally:
        for wait in waits:
            wait.cancel()


def _forget_routes() -> None:
    """Clear FastAPI's caches.

    FastAPI caches the last 4,096 route functions, and each of them keeps its control plane in memory.
    """
    for value in vars(models).values():
        if hasattr(value, "cache_clear"):
            value.cache_clear()
