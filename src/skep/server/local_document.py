"""A document in the state directory, for the little that a server must know without its shared store."""

from pathlib import Path
from typing import Generic, TypeVar

import msgspec

from skep.system.files import write_atomically
from skep.system.logs import log

T = TypeVar("T")


class LocalDocument(Generic[T]):
    """A value that is kept in a JSON file. I/O errors are logged, and never raised.

    `value` is `empty` if the file is missing or damaged. After a failed write, it lasts only in memory.
    """

    def __init__(self, path: Path, kind: type[T], empty: T) -> None:
        self._path = path
        self.value = empty
        try:
            self.value = msgspec.json.decode(path.read_bytes(), type=kind)
        except FileNotFoundError:
            pass
        except (OSError, ValueError, msgspec.MsgspecError) as error:
            log.warning("cannot read a file of the state directory", path=str(path), error=type(error).__name__)

    def set(self, value: T) -> None:
        if value == self.value:
            return
        self.value = value
        try:
            write_atomically(self._path, msgspec.json.encode(value))
        except OSError as error:
            log.warning("cannot write a file of the state directory", path=str(self._path), error=error.strerror)
