"""Holds the build records that one command works with, and writes `builds.json` for a folder that keeps it."""

from skep.installation.folder import PUBLIC_MODE, Folder, writing
from skep.installation.stack_files import read_records
from skep.model.builds.build_record import BuildRecord, Records, encode_records
from skep.model.folder import BUILDS_FILE
from skep.system.files import write_atomically


class FolderRecords:
    """The records of the command's own builds, over those that it has taken from elsewhere, over the file's.

    If the records are `on_servers`, the file is neither read nor written.
    are_known: a service without a record has never been built. False while the servers cannot be asked.
    """

    def __init__(self, folder: Folder, *, on_servers: bool = False) -> None:
        self._folder = folder
        self._taken: dict[str, BuildRecord] = {}
        self._built: dict[str, BuildRecord] = {}
        self.path = folder.path / BUILDS_FILE
        self.on_servers = on_servers
        self.are_known = True
        self.written_stacks: set[str] = set()

    @property
    def has_written(self) -> bool:
        return bool(self.written_stacks)

    def current(self) -> Records:
        """Each service's record. Raises InvalidError for a damaged file."""
        of_file = {} if self.on_servers else read_records(self._folder)
        return {**of_file, **self._taken, **self._built}

    def overrides(self) -> Records | None:
        """The records for the reader of stacks, or None if it can read them from the file, and report its faults."""
        return self.current() if self.on_servers or self._taken or self._built else None

    def take(self, records: Records) -> None:
        """Use these records, without writing them."""
        self._taken.update(records)

    def drop_taken(self) -> None:
        self._taken = {}

    def add(self, built: Records) -> bool:
        """Record new builds, and return whether a record has changed."""
        before = self.current()
        if not self.on_servers:
            self.write(built)
        self._built.update(built)
        return self.current() != before

    def write(self, records: Records) -> None:
        """Add to the file as it is now. The entries of other services stay, since a revert may need them."""
        before = read_records(self._folder)
        after = {**before, **records}
        if after != before:
            with writing(self.path):
                write_atomically(self.path, encode_records(after), sync=True, mode=PUBLIC_MODE)
            self.written_stacks |= {name.partition("/")[0] for name in after if after[name] != before.get(name)}
