"""A loopback port that passes TCP connections on, and can be cut like a network cable. It does not decode TLS."""

import asyncio
import contextlib
import threading
from collections.abc import Iterator
from concurrent.futures import Future

WITHIN_S = 60.0


class TcpRelay:
    """Listens at `endpoint` inside its `with` block, on a thread of its own. `target` is HOST:PORT."""

    def __init__(self, target: str) -> None:
        self._target = target.rpartition(":")[::2]
        self._is_connected, self._is_over = asyncio.Event(), asyncio.Event()
        self._is_connected.set()
        self._listening: Future[tuple[asyncio.AbstractEventLoop, int]] = Future()
        self._thread = threading.Thread(target=lambda: asyncio.run(self._listen()), name="relay")

    def __enter__(self) -> "TcpRelay":
        self._thread.start()
        self._loop, port = self._listening.result(WITHIN_S)
        self.endpoint = f"127.0.0.1:{port}"
        return self

    def __exit__(self, *_: object) -> None:
        self._loop.call_soon_threadsafe(self._is_over.set)
        self._thread.join(WITHIN_S)

    @contextlib.contextmanager
    def cut(self) -> Iterator[None]:
        """Nothing gets through in the block. All that was sent arrives afterwards, even if its sender has left."""
        self._loop.call_soon_threadsafe(self._is_connected.clear)
        try:
            yield
        finally:
            self._loop.call_soon_threadsafe(self._is_connected.set)

    async def _listen(self) -> None:
        server = await asyncio.start_server(self._serve, "127.0.0.1", 0)
        self._listening.set_result((asyncio.get_running_loop(), server.sockets[0].getsockname()[1]))
        await self._is_over.wait()
        server.close()

    async def _serve(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        with contextlib.suppress(OSError, asyncio.CancelledError), contextlib.closing(writer):
            await self._is_connected.wait()
            target_reader, target_writer = await asyncio.open_connection(*self._target)
            with contextlib.closing(target_writer):
                await asyncio.gather(self._pump(reader, target_writer), self._pump(target_reader, writer))

    async def _pump(self, source: asyncio.StreamReader, sink: asyncio.StreamWriter) -> None:
        with contextlib.suppress(OSError), contextlib.closing(sink):
            while chunk := await source.read(65536):
                await self._is_connected.wait()
                sink.write(chunk)
                await sink.drain()
