"""The containers that run a service's own image for a stack transfer, and their scratch volumes."""

from dataclasses import dataclass
from enum import StrEnum

OWNER_LABEL = "skep.scratch"
"""The label on each service, network and scratch volume of a stack transfer. Its value is that one's `owner` ID."""

SCRATCH_PREFIX = "skep-scratch-"
"""Begins the name of each scratch volume. skep removes no other volume, whatever its labels say."""


class AppRole(StrEnum):
    """A command of the service's `x-skep`, or the copy of the service that `load` and `verify` connect to."""

    DUMP = "dump"
    COPY = "copy"
    LOAD = "load"
    VERIFY = "verify"


@dataclass(frozen=True, slots=True)
class AppOrder:
    """The description of one job: a dump, copy, load or verification. All calls about the job need the same order.

    name: of its service, never used before. At most 58 letters and digits, with `-` inside.
    node: the ID of the node that runs it.
    owner: the `owner` ID of its stack transfer.
    service: the short name, as in the stack file.
    image: replaces that of the live service, or of the stack file if there is no such service.
    dump: the scratch volume that `dump` writes and `load` reads.
    copy: for `load` and `verify`, the name of the copy. Its network has that name too.
    volumes: for a copy, pairs of a service's volume and the one to mount instead. They are equal for a load in place.
    recipe: that of the dump which is written or loaded. Empty for the dump of a user's command.
    measured: the database's volume, if a dump measures it. The dump then begins only if `room_bytes` are free.
    """

    name: str
    cluster: str
    node: str
    role: AppRole
    owner: str
    stack: str
    service: str
    image: str = ""
    dump: str = ""
    copy: str = ""
    volumes: tuple[tuple[str, str], ...] = ()
    recipe: str = ""
    measured: str = ""
    room_bytes: int = 0


def scratch_name(owner: str, suffix: str) -> str:
    """The name of a scratch volume. `suffix` tells those of one stack transfer apart."""
    return f"{SCRATCH_PREFIX}{owner}-{suffix}"
