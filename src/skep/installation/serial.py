"""The two guards of every change from a folder: the lock against other commands, and the serial against old copies."""

import secrets
from collections.abc import Iterable

from skep.installation.hosts.host import Host
from skep.installation.marker import Marker
from skep.model.errors import RefusedError
from skep.model.installation import HostState, Stamp


def next_stamp(marker: Marker, hosts: Iterable[HostState], version: str, *, is_rebuilding: bool = False) -> Stamp:
    """The stamp of a new change. Save it in the marker first, so that a kill leaves the folder ahead of the hosts."""
    serials = [marker.serial, *(host.stamp.serial for host in hosts if host.stamp)]
    return Stamp(marker.id, max(serials) + 1, version, secrets.token_hex(4), is_rebuilding)


def require_lock(hosts: Iterable[Host]) -> None:
    """Raise RefusedError if this command has lost the locks of all these hosts.

    The API knows no lock. One host's is enough, because another command needs those of all that answer.
    """
    if not any(host.has_lock() for host in hosts):
        raise RefusedError("this command has lost its lock, for example while your computer slept. Run it again")
