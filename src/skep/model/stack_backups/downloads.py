"""Downloads: a dump, a file or a folder that goes from a stack's backup to a user's computer."""

from dataclasses import dataclass

JOURNAL_SUFFIXES = ("-wal", "-journal")
"""After the name of an SQLite file, these name its journals. A `-wal` has the newest rows, and a `-journal` undoes an
unfinished transaction. SQLite builds a `-shm` anew."""


@dataclass(frozen=True, slots=True)
class DownloadRequest:
    """A request for a service's dump, or for the `path` at which its containers see a file or folder.

    The other fields are as in a `StackTransferRequest`.
    """

    stack: str
    service: str
    who: str
    path: str = ""
    repository: str = ""
    at_s: float = 0.0
    set_id: str = ""


@dataclass(frozen=True, slots=True)
class Inventory:
    """The content of a download, by which its client knows that nothing is missing. A folder is sent as a tar archive.

    size: the bytes of all files.
    entries: the number of files, folders and links below a folder.
    specials: the relative paths of a folder's first sockets, pipes and devices. They are no part of the download.
    journals: the suffixes of a file's journals that are not empty. The client gets each with a download of its own.
    """

    folder: bool = False
    size: int = 0
    entries: int = 0
    specials: tuple[str, ...] = ()
    journals: tuple[str, ...] = ()


@dataclass(frozen=True, slots=True)
class Download:
    """A download that is about to begin. It reads the backup with the ID `backup`, of the wall time `taken`.

    title: names the data, such as `the dump of shop_db`.
    load: shell commands that load a dump of `x-skep.database` into a new container. The last reads it from stdin.
    shell: the command that then opens the database's client.
    """

    title: str
    backup: str
    taken: float
    inventory: Inventory = Inventory()
    notes: tuple[str, ...] = ()
    load: tuple[str, ...] = ()
    shell: str = ""
