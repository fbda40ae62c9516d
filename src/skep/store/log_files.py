"""Keeps saved logs in a folder of the state directory. They are in no store, and in no backup of the state."""

import asyncio
from collections.abc import Collection
from pathlib import Path

from skep.model.errors import UnavailableError
from skep.system.files import write_atomically

LOGS_FOLDER = "saved-logs"


class LogFolder:
    """Reads and writes saved logs as files. Implements `LogFiles`.

    A write also removes the files that are not `kept`.
    """

    def __init__(self, folder: Path) -> None:
        self._folder = folder

    async def read(self, name: str) -> bytes:
        try:
            return await asyncio.to_thread((self._folder / name).read_bytes)
        except FileNotFoundError:
            return b""
        except OSError as error:
            raise UnavailableError(f"cannot read a saved log in {self._folder}: {error.strerror}") from error

    async def write(self, name: str, data: bytes, kept: Collection[str]) -> None:
        try:
            await asyncio.to_thread(self._write, name, data, kept)
        except OSError as error:
            raise UnavailableError(f"cannot save a log in {self._folder}: {error.strerror}") from error

    def _write(self, name: str, data: bytes, kept: Collection[str]) -> None:
        self._folder.mkdir(mode=0o700, exist_ok=True)
        for path in self._folder.iterdir():
            if path.name not in kept:
                path.unlink()
        write_atomically(self._folder / name, data, sync=True)
