"""Serves a connection after its upgrade to a WebSocket."""

import asyncio
import socket
from typing import Any

from uvicorn.protocols.websockets.websockets_sansio_impl import WebSocketsSansIOProtocol

from skep.api.listeners.transports import cut_off

SEND_BYTES = 64 * 1024
"""The send buffer of a Unix socket. With the large one for lists, output would scroll on long after Ctrl-C."""


class WebSocketProtocol(WebSocketsSansIOProtocol):
    """A WebSocket connection that a route can close, and whose end it can await.

    Puts `close_websocket` and the future `closed` into the scope's state. The future's result says which side closed.
    ASGI reports a disconnect only after all earlier messages, which a route under back-pressure does not read.
    """

    def __init__(self, upgraded_from: asyncio.Protocol, **options: Any) -> None:
        super().__init__(**options)
        self._upgraded_from = upgraded_from  # the TLS listener tracks its connections by weak references to these
        self._closed: asyncio.Future[str] = self.loop.create_future()
        self.app_state = {**self.app_state, "closed": self._closed, "close_websocket": self.shutdown}

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        super().connection_made(transport)
        connection = transport.get_extra_info("socket")
        if connection.family == socket.AF_UNIX:
            connection.setsockopt(socket.SOL_SOCKET, socket.SO_SNDBUF, SEND_BYTES)

    async def send(self, message: Any) -> None:
        """Count an HTTP error response as a finished handshake. uvicorn would log it as a bug."""
        await super().send(message)
        if self.close_sent:
            self.handshake_complete = True

    def data_received(self, data: bytes) -> None:
        super().data_received(data)
        if not self.handshake_initiated:  # the request is complete, but `websockets` cannot parse it
            self.transport.close()

    def handle_parser_exception(self) -> None:
        if self.handshake_initiated:
            super().handle_parser_exception()

    def connection_lost(self, exc: Exception | None) -> None:
        super().connection_lost(exc)
        if not self._closed.done():
            self._closed.set_result("the client disconnected")

    def shutdown(self) -> None:
        """Close with code 1012, without waiting for a client that does not read."""
        if not self._closed.done():
            self._closed.set_result("the server closed the session")
        if not self.transport.is_closing():
            super().shutdown()
        cut_off(self.transport)
