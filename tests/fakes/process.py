"""A stand-in for `cat; echo done >&2; exit 3` in a container."""

import asyncio
from typing import Self

from skep.model.docker.exec import STDERR, STDOUT, ExecRequest, ExecResult


class EchoProcess:
    """Implements ports.Process. It holds one piece of data, so it stops reading while its output is unread."""

    def __init__(self, request: ExecRequest) -> None:
        self.request, self.size = request, (request.rows, request.columns)
        self.ended: str | None = None
        """The error that ended the session, or "" after a normal end."""
        self._output: asyncio.Queue[tuple[int, bytes] | None] = asyncio.Queue(1)

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(self, kind: object, error: BaseException | None, traceback: object) -> None:
        self.ended = str(error or "")

    async def read(self) -> tuple[int, bytes] | None:
        return await self._output.get() if self.request.stdin else None

    async def write(self, data: bytes) -> None:
        await self._output.put((STDOUT, data))

    async def close_stdin(self) -> None:
        await self._output.put((STDERR, b"done\n"))
        await self._output.put(None)

    async def resize(self, rows: int, columns: int) -> None:
        self.size = rows, columns

    async def hang_up(self) -> bool:
        """Without a terminal, it stands for a command that ignores the end of its input."""
        return self.request.tty

    async def result(self) -> ExecResult:
        return ExecResult(3)
