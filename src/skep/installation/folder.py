"""An installation's folder: its marker, its hosts, and the places of its other files."""

import os
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from functools import lru_cache
from pathlib import Path

from skep.installation.folder_commit import FolderCommit
from skep.installation.machines import FolderHost, read_hosts
from skep.installation.marker import Marker, damaged, find_marker, read_marker
from skep.installation.selection import FOLDER_FLAG, FOLDER_VARIABLE, real_folder, repeat_folder, selected_marker
from skep.model.errors import Fault, InvalidError, NotFoundError, RefusedError, RejectedError
from skep.model.folder import MACHINES_FILE, MARKER_FILE
from skep.model.user_text import decode
from skep.specs.endpoints import SshTarget, is_address, ssh_target
from skep.specs.parse import SourceFile, prepared
from skep.system.files import read_limited, unreadable, write_atomically
from skep.system.server_socket import CONFIG_NAME

PUBLIC_MODE = 0o644
"""The folder holds nothing secret in the clear, and a team may share it."""


class FolderMovedError(RefusedError):
    """The folder has a new commit or marker since a command read it. Nothing was changed."""


class Folder:
    """The files of one installation on this computer.

    `path` is absolute. The folders `secrets_path` and `stacks_path` may be missing, since git drops empty ones.
    `commit` is known only after `open_with_commit`. This command has left `stamped_commit` on the hosts.
    """

    def __init__(self, path: Path, marker: Marker) -> None:
        self.path = path
        self.marker = marker
        self.commit = FolderCommit(path)
        self.stamped_commit = ""
        self.machines_path = path / MACHINES_FILE
        self.settings_path = path / CONFIG_NAME
        self.secrets_path = path / "secrets"
        self.stacks_path = path / "stacks"

    @classmethod
    def find(cls, start: Path) -> "Folder | None":
        """The installation at or above `start`. Raises a SkepError for a damaged or newer marker."""
        found = find_marker(start)
        return cls(*found) if found else None

    @classmethod
    def selected(cls) -> "Folder | None":
        """The installation of this command, if any. Raises as `selected_marker` does."""
        found = selected_marker()
        return cls(*found) if found else None

    @classmethod
    def at(cls, path: Path | str) -> "Folder":
        """The installation at exactly this path. Raises NotFoundError."""
        if marker := read_marker(Path(path)):
            return cls(Path(path).resolve(), marker)
        raise _not_found(str(path), "")

    @classmethod
    def open(cls, path: Path | str | None = None) -> "Folder":
        """The installation that a command's argument names, or else the selected one. Raises a SkepError."""
        if path is None:
            if folder := cls.selected():
                repeat_folder(str(folder.path))
                return folder
            raise _not_found("this folder or above it", f" with -C or {FOLDER_VARIABLE}")
        if FOLDER_FLAG.path is not None and real_folder(FOLDER_FLAG.path) != real_folder(str(path)):
            raise RefusedError(f"name one installation, not both {FOLDER_FLAG.path} and {path}")
        folder = cls.at(path)
        repeat_folder(str(path))
        return folder

    @classmethod
    def open_with_commit(cls, path: Path | str | None = None) -> "Folder":
        """Like `open`, for a command that compares the folder with the hosts' stamps."""
        folder = cls.open(path)
        folder.commit = FolderCommit.read(folder.path)
        return folder

    def require_unmoved(self) -> None:
        """Raise FolderMovedError after a pull, or after a change by another command from this folder."""
        if read_marker(self.path) not in (None, self.marker) or self.commit.has_moved():
            raise FolderMovedError("the folder has changed in the meantime")

    def require_same_key(self) -> None:
        """Raise RefusedError if the key was rotated since the marker was read. A write would bring the old one back."""
        stored = read_marker(self.path)
        if stored and stored.recipient != self.marker.recipient:
            raise RefusedError(f"{stored.name} got a new key while this command ran: run it again")

    def save_marker(self, marker: Marker) -> None:
        """Replace the marker in one step. Raises RejectedError, or as `require_same_key` does."""
        self.require_same_key()
        with writing(self.path / MARKER_FILE):
            write_atomically(self.path / MARKER_FILE, marker.encode(), sync=True, mode=PUBLIC_MODE)
        self.marker = marker

    def machines(self) -> SourceFile:
        """The text of machines.yaml. Raises InvalidError."""
        name = display_path(self.machines_path)
        try:
            return _parsed_once(SourceFile(name, decode(read_limited(self.machines_path))))
        except OSError as error:
            raise InvalidError([Fault(unreadable("file", name, error))]) from error
        except UnicodeDecodeError as error:
            raise InvalidError([Fault("the file is not UTF-8 text", file=name)]) from error

    def hosts(self) -> tuple[FolderHost, ...]:
        """The hosts in machines.yaml: at least one manager, then the workers. InvalidError lists all faults."""
        return read_hosts(self.machines(), self.marker.name)

    def installed_hosts(self) -> dict[str, SshTarget]:
        """The logins to the hosts that have files of skep's, listed or not. Raises InvalidError."""
        with suppress(ValueError):
            if all(map(is_address, self.marker.hosts)):
                return {address: ssh_target(str(login)) for address, login in self.marker.hosts.items()}
        raise damaged(self.path / MARKER_FILE, "hosts")


@lru_cache(maxsize=1)
def _parsed_once(file: SourceFile) -> SourceFile:
    """A command asks for the hosts about ten times."""
    return prepared(file)


def _not_found(where: str, how: str) -> NotFoundError:
    advice = f"name an installation's folder{how}, or create one with `skep init`"
    return NotFoundError(f"there is no {MARKER_FILE} of skep in {where}: {advice}")


def display_path(path: Path) -> str:
    """A path for messages: relative if it is below the working directory."""
    try:
        return str(path.relative_to(Path.cwd()))
    except (OSError, ValueError):
        return os.fspath(path)


@contextmanager
def writing(path: Path) -> Iterator[None]:
    """Turn the block's OSError into a RejectedError about `path`."""
    try:
        yield
    except OSError as error:
        raise RejectedError(f"can't write {display_path(path)}: {error.strerror or error}") from error
