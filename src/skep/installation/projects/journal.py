"""Replaces several files of a stack, so that no deploy reads a mix of the old and the new ones.

A *barrier* takes the place of `generated.yaml` first, and leaves it last. The reader of stacks refuses the barrier.
The *journal* is a hidden folder beside the stack, with the old and the new files. If the process is killed, the next
update finds the barrier, and restores the old files from the journal.
"""

import shutil
from collections.abc import Iterable, Iterator
from contextlib import contextmanager, suppress
from pathlib import Path

from skep.installation.copies import update_command
from skep.installation.folder import PUBLIC_MODE
from skep.installation.projects.trial import Changes
from skep.model.folder import GENERATED_FILE, STACK_FILE_NAMES
from skep.system.files import read_limited, sync_folder, write_atomically


class Journal:
    """The journal of the stack in the folder `home`. Its user holds the lock of all stacks. Methods raise OSError."""

    def __init__(self, home: Path) -> None:
        self.path = home.with_name(f".update-{home.name}")
        self._home = home
        self._old = self.path / "old"
        self._new = self.path / "new"
        self._generated = self.path / GENERATED_FILE
        # A variable that is required and never set is an error for every release of skep.
        advice = f"an update of this stack was interrupted, so run `{update_command(home.name)}` again"
        self._barrier = f'x-interrupted: "${{SKEP_UPDATE:?{advice}}}"\n'.encode()

    @contextmanager
    def opened(self, files: Changes) -> Iterator[None]:
        """Replace these files behind the barrier. Unless the block calls `commit`, the old files return."""
        changes = {**files, GENERATED_FILE: self._barrier}
        self.path.mkdir()
        try:
            self._write(self._generated, files.get(GENERATED_FILE) or read_limited(self._home / GENERATED_FILE))
            for name, content in changes.items():
                self._note(name, content)
            for name in self._in_order(changes):
                self._put(name, changes[name])
            yield
        finally:
            self.close()

    def commit(self) -> None:
        """Put `generated.yaml` in the barrier's place. This one rename decides between the old and the new stack."""
        self._generated.replace(self._home / GENERATED_FILE)

    def close(self) -> bool:
        """Restore the old files if the barrier stands, and return whether it did. Then remove the journal.

        A file that the user has changed since the update stays as it is.
        """
        is_interrupted = self.path.is_dir() and _content(self._home / GENERATED_FILE) == self._barrier
        if is_interrupted:
            for name in reversed(self._in_order({*_files_in(self._old), *_files_in(self._new)})):
                if _content(self._home / name) == _content(self._new / name):
                    self._restore(name)
                remove_empty((self._home / name).parent, self._home)
        if self._home.is_dir():
            sync_folder(self._home)
        shutil.rmtree(self.path, ignore_errors=True)
        return is_interrupted

    def _in_order(self, names: Iterable[str]) -> list[str]:
        """The order of the writes.

        The user's file changes only to include `generated.yaml`, so the barrier needs that change to take effect.
        Removals precede the other writes, since a file may give way to a folder.
        """

        def rank(name: str) -> tuple[bool, bool, bool]:
            return name != GENERATED_FILE, name not in STACK_FILE_NAMES, (self._new / name).is_file()

        return sorted(names, key=rank)

    def _note(self, name: str, content: bytes | None) -> None:
        """Keep a file's new and old content. To restore the old one then needs no room on the disk."""
        if content is not None:
            self._write(self._new / name, content)
        if (self._home / name).is_file():
            (self._old / name).parent.mkdir(parents=True, exist_ok=True)
            shutil.copy2(self._home / name, self._old / name, follow_symlinks=False)

    def _put(self, name: str, content: bytes | None) -> None:
        path = self._home / name
        if content is None:
            path.unlink()
            remove_empty(path.parent, self._home)
        else:
            self._write(path, content)

    def _restore(self, name: str) -> None:
        if (self._old / name).is_file():
            _move(self._old / name, self._home / name)
        elif (self._home / name).is_file():
            (self._home / name).unlink()

    def _write(self, path: Path, content: bytes) -> None:
        """The temporary file lies in the journal. In a folder of settings, containers would get it."""
        write_atomically(self.path / "next", content, sync=True, mode=PUBLIC_MODE)
        _move(self.path / "next", path)


def remove_empty(folder: Path, top: Path) -> None:
    """Remove a folder and its parents below `top`, as far as they are empty. git would not keep them either."""
    with suppress(OSError):
        while folder != top:
            folder.rmdir()
            folder = folder.parent


def _move(source: Path, path: Path) -> None:
    path.parent.mkdir(parents=True, exist_ok=True)
    source.replace(path)
    sync_folder(path.parent)


def _content(path: Path) -> bytes | None:
    return read_limited(path) if path.is_file() else None


def _files_in(folder: Path) -> list[str]:
    return [path.relative_to(folder).as_posix() for path in folder.rglob("*") if path.is_file()]
