"""Finds the logins to an installation's managers.

Each command in the folder waits for them before it can connect, so this module loads none of the specs' models.
"""

from contextlib import suppress
from pathlib import Path
from typing import Literal

from skep.installation.marker import Marker
from skep.model.errors import InvalidError
from skep.model.folder import MACHINES_FILE
from skep.model.json import RawJson
from skep.model.user_text import decode
from skep.specs.endpoints import SshTarget
from skep.specs.file_reader import documents_of, read_file
from skep.specs.schema import Properties
from skep.specs.ssh_hosts import SshProperties, address_fault
from skep.specs.validation import RawProperties, bind, read
from skep.system.files import read_limited


class _Allocation(Properties):
    logical_ids: tuple[str, ...]


class _Instance(Properties):
    plugin: Literal["instance-ssh"]
    properties: RawProperties = "null"


class _Hosts(Properties):
    allocation: _Allocation
    instance: _Instance


class _Group(Properties):
    """The fields of a group of hosts that decide its logins."""

    id: str
    properties: _Hosts


def manager_logins(path: Path, marker: Marker) -> list[SshTarget]:
    """This computer's SSH logins to the managers of the folder at `path`. They run the servers.

    Raises InvalidError with all faults of machines.yaml, if one of them hides the managers.
    """
    with suppress(OSError, UnicodeDecodeError, InvalidError):
        if logins := _logins_in(decode(read_limited(path / MACHINES_FILE)), marker.name):
            return logins
    from skep.installation.folder import Folder  # noqa: PLC0415 - the readers of specs

    return [host.target for host in Folder(path, marker).hosts() if host.group == marker.name]


def _logins_in(text: str, name: str) -> list[SshTarget]:
    """The logins of the group with the installation's name, which has the managers.

    If they are in doubt, it returns none, or raises InvalidError.
    """
    reading = read_file(MACHINES_FILE, text)
    groups = [bind(document, _Group, lenient=True)[0] for document in documents_of(reading)]
    named = [group.properties for group in groups if group and group.id == name]
    if reading.faults or len(named) != 1:
        return []
    addresses = named[0].allocation.logical_ids
    if any(map(address_fault, addresses)):
        return []
    logins = read(RawJson(named[0].instance.properties.encode()), SshProperties)
    return [logins.target(address) for address in addresses]
