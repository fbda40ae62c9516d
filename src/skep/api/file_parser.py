"""Parses the spec files of requests without blocking the event loop."""

import asyncio
from collections.abc import Sequence

from skep.specs.parse import SourceFile, prepared

PARSES_MAX = 2
"""Concurrent parses. Python runs one thread at a time, so more would only use more memory."""


class FileParser:
    """Parses files on threads, because a malicious file would block the event loop for over a second."""

    def __init__(self) -> None:
        self.turn = asyncio.Semaphore(PARSES_MAX)

    async def read(self, files: Sequence[tuple[str, str]]) -> tuple[SourceFile, ...]:
        """Parse pairs of name and text. Faults are reported later, when the files are used.

        The files are parsed one at a time, so a cancelled request leaves at most one thread running.
        """
        return tuple([await self._read(SourceFile(name, text)) for name, text in files])

    async def _read(self, file: SourceFile) -> SourceFile:
        async with self.turn:
            return await asyncio.to_thread(prepared, file)
