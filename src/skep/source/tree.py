"""Shows a folder of a commit as files, without a checkout. Links are followed in the listing, never on a disk."""

import errno
import os
import posixpath
import stat
from collections import defaultdict
from collections.abc import Callable, Mapping
from functools import cache
from typing import NamedTuple

from skep.specs.compose.folder import OUTSIDE
from skep.specs.compose.host import FILE_BYTES_MAX, TOO_LARGE

# The most links and characters in one path, as on Linux.
LINKS_MAX = 40
PATH_MAX = 4096

_SUBMODULE = 0o160000
_LFS_POINTER = b"version https://git-lfs.github.com/spec/"


class Entry(NamedTuple):
    """A file, link, folder or submodule, with git's mode and object ID."""

    mode: int
    id: str = ""
    size: int = 0


class Tree:
    """A read-only file system over one `folder` of a commit.

    `listing` has the whole commit by path, and `blob` reads a content by its object ID. The methods take paths relative
    to `folder`, and raise OSError.
    """

    def __init__(self, listing: Mapping[str, Entry], folder: str, blob: Callable[[str], bytes]) -> None:
        self._listing = {**listing, "": Entry(stat.S_IFDIR)}
        self._folder = folder
        self._blob = cache(blob)
        self._children = defaultdict[str, list[str]](list)
        for path in listing:
            parent, _, name = path.rpartition("/")
            self._children[parent].append(name)

    def read(self, path: str) -> bytes:
        entry = self._entry(self.real(path))
        if stat.S_ISDIR(entry.mode):
            raise _error(errno.EISDIR)
        content = self._content(entry)
        if content.startswith(_LFS_POINTER):
            raise OSError(errno.EINVAL, "it is in Git LFS, which skep does not fetch; commit the file itself")
        return content

    def entries(self, path: str) -> list[str]:
        real = self.real(path)
        if not stat.S_ISDIR(self._entry(real).mode):
            raise _error(errno.ENOTDIR)
        return self._children[real]

    def real(self, path: str) -> str:
        """Resolve a path to one in the repository without links. It may be missing, but must not leave the folder."""
        root = self._follow([], self._folder)
        parts = self._follow(root, path)
        if parts[: len(root)] != root:
            raise PermissionError(errno.EACCES, OUTSIDE)
        return "/".join(parts)

    def _follow(self, start: list[str], path: str) -> list[str]:
        """Walk along `path` from the folder `start`, through `..` and links. Returns the names from the repository's
        root.
        """
        parts = start.copy()
        left = _steps(path)
        links = 0
        while left:
            name = left.pop()
            entry = self._listing.get("/".join((*parts, name)), Entry(0))
            if name == "..":
                if not parts:
                    raise PermissionError(errno.EACCES, OUTSIDE)
                parts.pop()
            elif entry.mode == _SUBMODULE:
                raise OSError(errno.EINVAL, f"{name} is a submodule, which skep does not fetch; commit its files")
            elif not stat.S_ISLNK(entry.mode):
                parts.append(name)
            else:
                links += 1
                if links > LINKS_MAX:
                    raise _error(errno.ELOOP)
                left += _steps(self._content(entry).decode(errors="backslashreplace"))
        return parts

    def _entry(self, real: str) -> Entry:
        if real not in self._listing:
            raise _error(errno.ENOENT)
        return self._listing[real]

    def _content(self, entry: Entry) -> bytes:
        if entry.size > FILE_BYTES_MAX:
            raise OSError(errno.EFBIG, TOO_LARGE)
        return self._blob(entry.id)


def _steps(path: str) -> list[str]:
    """The names in a path, last first."""
    if posixpath.isabs(path):
        raise PermissionError(errno.EACCES, OUTSIDE)
    if len(path) > PATH_MAX:
        raise _error(errno.ENAMETOOLONG)
    return [name for name in reversed(path.split("/")) if name not in ("", ".")]


def _error(number: int) -> OSError:
    return OSError(number, os.strerror(number))
