"""Servers with real gateways and listeners, whose election is whatever a test says."""

import asyncio
import json
from collections.abc import AsyncIterator, Callable
from contextlib import AsyncExitStack, asynccontextmanager
from pathlib import Path
from typing import Any

import aiohttp
from starlette.types import Receive, Scope, Send

from skep.api.gateway import Gateway, Waits
from skep.api.listeners.server import ApiServer
from skep.api.peers.listener import PeerServer
from skep.model.errors import UnavailableError
from skep.model.leadership import LeaderView
from tests.api.front_double import GROUP, WORKLOAD, FrontDouble
from tests.api.running import Answer
from tests.conditions import until
from tests.server_thread import DEADLINE_S

SECRET = bytes(range(32))
PATIENT = Waits(DEADLINE_S * 2, DEADLINE_S * 2, DEADLINE_S * 2)
"""A test fails before any of these waits ends."""


class Server:
    """Implements api.Leadership. It begins as a follower that knows of no leader.

    `arrived` has the paths that reached its gateway from clients, and `forwarded` those from other servers.
    """

    def __init__(self, name: str, folder: Path, waits: Waits) -> None:
        self.name, self.socket = name, folder / name
        self.front = FrontDouble([GROUP, WORKLOAD])
        self.front.ready = False
        self.leader, self.holder, self.term = "", "", 0
        self.store_age_s: float | None = 0.0
        self.store_error, self.refreshes, self.asked = "", 0, 0
        self.secret: bytes | None = SECRET
        self.arrived: list[str] = []
        self.forwarded: list[str] = []
        self.running = self.renewed = 0
        self.stop = asyncio.Event()
        self.gateway = Gateway(self, None, waits)
        self.peers = PeerServer("127.0.0.1:0", self.app, self)
        connector = aiohttp.UnixConnector(str(self.socket))
        self.client = aiohttp.ClientSession(
            "http://skep", connector=connector, timeout=aiohttp.ClientTimeout(DEADLINE_S)
        )

    async def app(self, scope: Scope, receive: Receive, send: Send) -> None:
        (self.forwarded if scope["state"].get("is_forwarded") else self.arrived).append(scope["path"])
        self.running += 1
        try:
            await self.gateway(scope, receive, send)
        finally:
            self.running -= 1

    def view(self) -> LeaderView:
        role: Any = "leader" if self.leader == self.name else "follower"
        address = self.holder if self.leader else ""
        return LeaderView(
            self.name, role, self.leader, address, self.term, "etcd://db:2379", self.store_age_s, self.store_error
        )

    def plane(self) -> FrontDouble:
        return self.front

    def holder_address(self) -> str:
        return self.holder

    def renewals(self) -> int:
        return self.renewed

    async def peer_secret(self) -> bytes | None:
        return self.secret

    async def refresh(self) -> None:
        if self.store_error:
            raise UnavailableError(self.store_error)
        self.refreshes += 1

    async def ask_to_lead(self) -> None:
        await self.refresh()
        self.asked += 1

    @property
    def address(self) -> str:
        return f"127.0.0.1:{self.peers.port}"

    def follow(self, leader: "Server | None") -> None:
        """Begin a term. A server that follows itself leads."""
        self.term += 1
        self.leader = leader.name if leader else ""
        self.holder = leader.address if leader and leader is not self else ""
        self.front.ready = leader is self

    def lose_store(self, age_s: float | None = 42.0) -> None:
        """The lease has expired, and its holder stays known."""
        self.leader, self.front.ready = "", False
        self.store_error, self.store_age_s = "no member responds", age_s

    async def ask(self, method: str, path: str, body: object = None, **options: Any) -> Answer:
        if body is not None:
            options |= {"data": json.dumps(body), "headers": {"Content-Type": "application/json"}}
        async with self.client.request(method, path, **options) as response:
            headers = {name.lower(): value for name, value in response.headers.items()}
            return Answer(response.status, headers, await response.read())


@asynccontextmanager
async def serving(name: str, folder: Path, waits: Waits = PATIENT) -> AsyncIterator[Server]:
    server = Server(name, folder, waits)
    async with AsyncExitStack() as stack:
        stack.push_async_callback(server.gateway.close)
        listeners = [ApiServer(server.socket, server.app).serve(server.stop), server.peers.serve(server.stop)]
        listening = asyncio.gather(*listeners)
        stack.push_async_callback(lambda: listening)
        stack.callback(server.stop.set)
        stack.push_async_callback(server.client.close)
        await seen(lambda: server.peers.port and server.socket.exists())
        yield server


async def seen(condition: Callable[[], object]) -> None:
    async def holds() -> bool:
        return bool(condition())

    await asyncio.sleep(0)
    await until(holds, True)
