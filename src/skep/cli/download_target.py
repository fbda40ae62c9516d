"""Writes a download to this computer. It gets its name only when it is complete, and replaces nothing.

An application's visitors may have chosen the names and links in a folder, so none of them is trusted. tarfile's own
filters are missing before Python 3.11.4.
"""

import os
import shutil
import tarfile
from collections.abc import Iterator, Mapping
from contextlib import ExitStack, contextmanager, suppress
from itertools import dropwhile
from pathlib import Path, PurePosixPath
from tempfile import TemporaryDirectory
from typing import IO

from skep.cli.terminal.errors import CommandError
from skep.model.formats.sizes import size_text
from skep.model.stack_backups.downloads import JOURNAL_SUFFIXES, Inventory
from skep.specs.compose.paths import SQLITE

CHUNK_BYTES = 64 * 1024

PARTIAL_PREFIX = "skep-partial-"
"""Begins the name of the folder beside the target that holds an unfinished download."""


@contextmanager
def staged(target: Path) -> Iterator[Path]:
    """Yield the path at which to write. It becomes `target` if the block succeeds, and is removed otherwise.

    The journals that the block writes beside that path come along.
    """
    if os.path.lexists(target):
        raise _taken(target)
    with TemporaryDirectory(prefix=PARTIAL_PREFIX, dir=target.parent) as folder:
        partial = Path(folder, "data")
        yield partial
        suffixes = [suffix for suffix in JOURNAL_SUFFIXES if beside(partial, suffix).exists()]
        if suffixes or is_sqlite(partial):
            _refuse_stale_journals(target)
        # The file comes last, so that even after a crash it is never there without its journals.
        _publish({beside(partial, suffix): beside(target, suffix) for suffix in (*suffixes, "")})


def beside(path: Path, suffix: str) -> Path:
    """The path with a suffix after its whole name, as in `app.db-wal`."""
    return path.with_name(path.name + suffix)


def is_sqlite(path: Path) -> bool:
    """Whether the path is a file with SQLite's header."""
    if not path.is_file():
        return False
    with path.open("rb") as file:
        return file.read(len(SQLITE)) == SQLITE


def _refuse_stale_journals(target: Path) -> None:
    """SQLite would apply the journal of an earlier file of this name, and so damage the new one."""
    paths = (beside(target, suffix) for suffix in (*JOURNAL_SUFFIXES, "-shm"))
    if stale := [str(path) for path in paths if os.path.lexists(path)]:
        raise CommandError(
            f"SQLite would take the existing {' and '.join(stale)} for a part of {target}. Choose another name\n"
            "Nothing was saved."
        )


def _publish(targets: Mapping[Path, Path]) -> None:
    """Move each path to its target, in order. If one fails, the earlier ones are removed."""
    with ExitStack() as undo:
        for partial, target in targets.items():
            try:  # a rename alone would replace a file that has appeared meanwhile
                if partial.is_dir():
                    target.mkdir(0o700)
                else:
                    target.touch(0o600, exist_ok=False)
                    undo.callback(target.unlink)
            except FileExistsError:
                raise _taken(target) from None
            partial.replace(target)
        undo.pop_all()


def _taken(target: Path) -> CommandError:
    return CommandError(f"{target} exists, and a download overwrites nothing. Name a new file or folder")


def write(content: IO[bytes], inventory: Inventory, path: Path) -> list[str]:
    """Read the content to its end, and check it against the inventory. Returns a warning for each omission."""
    free = shutil.disk_usage(path.parent).free
    if inventory.size > free:
        raise CommandError(f"the download has {size_text(inventory.size)}, and this disk has {size_text(free)} free")
    if inventory.folder:
        return _unpack(content, inventory, path)
    with _create(path, 0o600) as file:
        shutil.copyfileobj(content, file, CHUNK_BYTES)
        _require_size(file.tell(), inventory)
        file.flush()
        os.fsync(file.fileno())
    return []


def _create(path: Path, mode: int) -> IO[bytes]:
    """Open a new file. This follows no link at its name."""
    return os.fdopen(os.open(path, os.O_WRONLY | os.O_CREAT | os.O_EXCL, mode), "wb")


def _require_size(size: int, inventory: Inventory) -> None:
    if size != inventory.size:
        raise CommandError(f"{size:,} bytes have arrived, and the backup has {inventory.size:,}")


def _unpack(content: IO[bytes], inventory: Inventory, root: Path) -> list[str]:
    folder = _Folder(root)
    try:
        with tarfile.open(fileobj=content, mode="r|", bufsize=CHUNK_BYTES) as archive:
            while member := archive.next():
                if member.name not in inventory.specials:  # restic sends some of these as empty files
                    folder.add(archive, member)
                archive.members.clear()  # type: ignore[attr-defined]  # it would keep every header
    except tarfile.TarError as error:
        raise CommandError(f"the folder's archive is damaged: {error}") from error
    while content.read(CHUNK_BYTES):
        pass  # restic closes the archive also after a failure, which only the stream's end tells
    _require_size(folder.size, inventory)
    if folder.entries < inventory.entries:
        raise CommandError(f"{folder.entries:,} entries have arrived, and the backup has {inventory.entries:,}")
    specials = (f"{name!r} is left out, because it is a socket, pipe or device" for name in inventory.specials)
    return [*folder.warnings, *specials]


class _Folder:
    """A new, private folder. Each entry must be new, and lie in a real folder that an earlier entry has made."""

    def __init__(self, root: Path) -> None:
        root.mkdir(0o700)
        self._root = root
        self._folders = {PurePosixPath()}
        self.size = 0
        self.entries = 0
        self.warnings: list[str] = []

    def add(self, archive: tarfile.TarFile, member: tarfile.TarInfo) -> None:
        name = PurePosixPath(member.name)
        is_ordinary = member.isfile() or member.isdir() or member.issym()
        if not is_ordinary or name.parent not in self._folders or name.name in ("", ".."):
            raise CommandError(f"the folder's archive has the unsafe entry {member.name!r}")
        try:
            self._make(archive, member, name)
        except OSError as error:
            raise CommandError(f"cannot write {member.name!r}: {error.strerror}") from error
        self.entries += 1

    def _make(self, archive: tarfile.TarFile, member: tarfile.TarInfo, name: PurePosixPath) -> None:
        path = self._root / name
        mode = member.mode & 0o755
        if member.isdir():
            path.mkdir(mode | 0o700)
            self._folders.add(name)
        elif member.isfile():
            content = archive.extractfile(member)
            assert content is not None
            with _create(path, mode | 0o600) as file:
                shutil.copyfileobj(content, file, CHUNK_BYTES)
                self.size += file.tell()
            with suppress(OverflowError):
                os.utime(path, (member.mtime, member.mtime))
        elif _stays_inside(name, PurePosixPath(member.linkname)):
            path.symlink_to(member.linkname)
        else:
            self.warnings.append(f"the link {member.name!r} is left out, because {member.linkname!r} may lie outside")


def _stays_inside(link: PurePosixPath, target: PurePosixPath) -> bool:
    """Whether a link certainly leads into the folder. It may climb only at first: any name could be another link."""
    descent = [*dropwhile(lambda part: part == "..", target.parts)]
    climbs = len(target.parts) - len(descent)
    return not target.is_absolute() and ".." not in descent and climbs < len(link.parts)
