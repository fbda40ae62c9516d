"""Decides which entries of several containers' folders a fill joins into one volume.

The first part that has a name gives that entry, and folders of the same name are joined. An SQLite file and its
journals come from one part, since a foreign journal would damage the database.
"""

import posixpath
from dataclasses import dataclass
from enum import Enum, auto

from skep.model.unsaved import SQLITE_COMPANIONS, SQLITE_HEADER
from skep.planner.unsaved.data_folders import SQLITE_ENDINGS


class EntryKind(Enum):
    """The kinds of entries that a merge tells apart. A link is a `FILE`, so nothing is written through one."""

    FOLDER = auto()
    DATABASE = auto()
    FILE = auto()


def kind_of_file(name: str, start: bytes) -> EntryKind:
    """The kind of a regular file with these first bytes. A database that is new or encrypted has only its name."""
    is_database = start.startswith(SQLITE_HEADER) or name.endswith(SQLITE_ENDINGS)
    return EntryKind.DATABASE if is_database else EntryKind.FILE


@dataclass(frozen=True, slots=True)
class MergeEntry:
    """An entry of a part. Two entries with the same `digest` have the same content."""

    kind: EntryKind
    digest: bytes = b""


class Merge:
    """The entries of a fill so far, by their names in the volume. Each part lists a folder before its entries."""

    def __init__(self) -> None:
        self._earlier: dict[str, MergeEntry] = {}
        self._taken: dict[str, MergeEntry] = {}
        self._refused: dict[str, MergeEntry] = {}

    def takes(self, name: str, kind: EntryKind) -> bool:
        """Whether the volume gets this entry of the present part."""
        if name in self._earlier or self._is_closed(posixpath.dirname(name)) or self._is_foreign_journal(name):
            return False
        return kind is not EntryKind.DATABASE or not any(name + ending in self._earlier for ending in SQLITE_COMPANIONS)

    def add(self, name: str, entry: MergeEntry) -> None:
        """Note an entry of the present part, whether or not the volume gets it."""
        (self._taken if self.takes(name, entry.kind) else self._refused)[name] = entry

    def entry_of(self, name: str) -> MergeEntry | None:
        """The present part's entry of this name."""
        return self._taken.get(name) or self._refused.get(name)

    def has_taken(self, name: str) -> bool:
        """Whether the volume's entry of this name is the present part's."""
        return name in self._taken

    def end_part(self) -> list[str]:
        """Go on to the next part. Returns the names of the present one's files whose content the volume lacks."""
        files = {name: entry for name, entry in self._refused.items() if entry.kind is not EntryKind.FOLDER}
        left_out = [name for name, entry in files.items() if entry != self._earlier.get(name)]
        self._earlier |= self._taken
        self._taken = {}
        self._refused = {}
        return left_out

    def _is_closed(self, folder: str) -> bool:
        """Whether the volume has no folder in the place of this one of the present part."""
        return folder in self._refused and not _is(self._earlier.get(folder), EntryKind.FOLDER)

    def _is_foreign_journal(self, name: str) -> bool:
        """Whether SQLite would take this name for a journal, although the volume does not get the part's database."""
        bases = [name.removesuffix(ending) for ending in SQLITE_COMPANIONS if name.endswith(ending)]
        return any(_is(side.get(base), EntryKind.DATABASE) for base in bases for side in (self._earlier, self._refused))


def _is(entry: MergeEntry | None, kind: EntryKind) -> bool:
    return entry is not None and entry.kind is kind
