"""A FastAPI application that builds its routes on first use, and answers HEAD wherever it answers GET."""

from collections.abc import Callable, Iterable
from contextlib import suppress
from typing import Any

from fastapi import APIRouter, FastAPI
from starlette.requests import ClientDisconnect
from starlette.types import Message, Receive, Scope, Send

from skep.api.errors import problem_schemas

Routers = Callable[[], Iterable[APIRouter]]


class Application(FastAPI):
    """Building all routes takes a third as long as the rest of the server's start, and most clients use few of them."""

    def __init__(self, **options: Any) -> None:
        super().__init__(**options)
        self._routers: dict[str, Routers | None] = {}

    def include_lazily(self, prefix: str, routers: Routers) -> None:
        """Include the routers at the first request below `prefix`. A path belongs to its longest prefix."""
        self._routers[prefix] = routers

    def _include(self, prefix: str) -> None:
        if routers := self._routers.get(prefix):
            for router in routers():
                self.include_router(router, prefix=prefix)
            self._routers[prefix] = None

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        below = f"{scope['path']}/"
        self._include(max((one for one in self._routers if below.startswith(f"{one}/")), key=len, default=""))
        if scope.get("method") == "HEAD":
            await self._head(scope, receive, send)
        else:
            await super().__call__(scope, receive, send)

    async def _head(self, scope: Scope, receive: Receive, send: Send) -> None:
        """Run the GET route until its headers are sent. A stream would never end by itself."""

        async def send_headers(message: Message) -> None:
            if message["type"] == "http.response.start":
                await send(message)
                await send({"type": "http.response.body"})
            elif message.get("more_body"):
                raise ClientDisconnect

        with suppress(ClientDisconnect):
            await super().__call__({**scope, "method": "GET"}, receive, send_headers)

    def openapi(self) -> dict[str, Any]:
        """The document of all routes. Its order does not depend on earlier requests."""
        if self.openapi_schema is None:
            for prefix in self._routers:
                self._include(prefix)
            document = super().openapi()
            document["paths"] = dict(sorted(document["paths"].items()))
            document["components"]["schemas"] |= problem_schemas()
        return super().openapi()
