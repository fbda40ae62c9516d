"""Finds the files that a clone has not fetched, although a build takes them. Git calls such a clone clean."""

from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path

from skep.installation.build_contexts import CopiedFiles
from skep.installation.checkout import git_paths
from skep.system.files import read_limited

_SUBMODULE_MODE = "160000 "
_LFS_POINTER = b"version https://git-lfs.github.com/spec/"
_LFS_POINTER_BYTES_MAX = 1024
"""The limit in the specification of Git LFS."""


@dataclass(frozen=True, slots=True)
class ContextCheckout:
    """One context of a build, at `root`. Paths are relative to that."""

    root: Path
    copied: CopiedFiles

    def empty_submodules(self) -> list[str]:
        """The submodules, at any depth, that are not checked out although the build takes files from them."""
        return [path for path in self._empty_below(Path()) if self.copied.reaches(path)]

    def _empty_below(self, place: Path) -> Iterator[str]:
        for entry in git_paths(self.root / place, "ls-files", "--stage"):
            path = place / entry.partition("\t")[2]
            if not entry.startswith(_SUBMODULE_MODE) or path == place:
                continue
            if any((self.root / path).glob("*")):
                yield from self._empty_below(path)
            else:
                yield path.as_posix()

    def lfs_pointers(self) -> list[str]:
        """The files of Git LFS that the build takes, and whose content was not downloaded."""
        paths = git_paths(self.root, "ls-files", "--", ":(attr:filter=lfs)")
        return [path for path in paths if self.copied.has(path) and _is_pointer(self.root / path)]


def _is_pointer(path: Path) -> bool:
    try:
        return path.stat().st_size < _LFS_POINTER_BYTES_MAX and read_limited(path).startswith(_LFS_POINTER)
    except OSError:
        return False
