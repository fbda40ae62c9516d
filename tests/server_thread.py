"""Runs a server in an event loop of its own, on another thread than its test."""

import asyncio
import socket
import threading
from abc import ABC, abstractmethod
from collections.abc import Callable, Coroutine, Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any, Self

DEADLINE_S = 30


class ServerThread(ABC):
    """The server's own loop decides when the start is over, between two steps of the server.

    Another thread would see a port before the line that logs it, and that line would land in the output of the test.
    """

    def __init__(self) -> None:
        self._started = threading.Event()
        self._failed: BaseException | None = None
        self._thread = threading.Thread(target=lambda: asyncio.run(self._run()))

    @abstractmethod
    async def serve(self, stop: asyncio.Event) -> None: ...

    @abstractmethod
    def listens(self) -> bool: ...

    def start(self) -> None:
        """Return once the server listens or has ended."""
        self._thread.start()
        assert self._started.wait(DEADLINE_S)

    def stop(self) -> None:
        """Raises what made the server fail."""
        if self._thread.is_alive():
            self.soon(self._stop.set)
        self._thread.join(DEADLINE_S)
        assert not self._thread.is_alive()
        if self._failed is not None:
            raise self._failed

    @contextmanager
    def running(self) -> Iterator[Self]:
        try:
            self.start()
            yield self
        finally:
            self.stop()

    def soon(self, act: Callable[[], object]) -> None:
        """Call `act` in the server's loop."""
        self._loop.call_soon_threadsafe(act)

    def run(self, work: Coroutine[Any, Any, object]) -> object:
        """The result of `work` in the server's loop."""
        return asyncio.run_coroutine_threadsafe(work, self._loop).result(DEADLINE_S)

    async def _run(self) -> None:
        self._loop, self._stop = asyncio.get_running_loop(), asyncio.Event()
        serving = asyncio.create_task(self.serve(self._stop))
        while not self._started.is_set():
            await asyncio.wait([serving], timeout=0.001)
            if serving.done() or self.listens():
                self._started.set()
        try:
            await serving
        except BaseException as error:
            self._failed = error
        await self._stop.wait()  # `stop` needs the loop, even if the server has ended by itself


def is_listening(path: Path) -> bool:
    """A socket file may be left from a program that has ended."""
    with socket.socket(socket.AF_UNIX) as probe:
        return probe.connect_ex(str(path)) == 0
