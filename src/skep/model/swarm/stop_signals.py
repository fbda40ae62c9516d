"""Knows the programs that may get their stop signal twice, and finds the program that a container's signal reaches."""

import re
from collections.abc import Sequence
from dataclasses import dataclass

DRAIN_GUNICORN = "drain-gunicorn"
"""The script in a written Dockerfile that passes SIGTERM on to Gunicorn."""

_TOLERATED = {
    **dict.fromkeys(("gunicorn", DRAIN_GUNICORN, "uvicorn", "redis-server", "valkey-server"), ("TERM",)),
    **dict.fromkeys(("mysqld", "mariadbd", "mongod", "memcached"), ("TERM",)),
    "nginx": ("QUIT",),
    "postgres": ("INT", "TERM"),
}
"""By program, the signals that begin its orderly shutdown, and that change nothing once it has begun.

The signal matters: Redis and Uvicorn quit at once on a second SIGINT, and nginx cuts its requests on the first SIGTERM.
Apache is not listed, because a second SIGWINCH makes its prefork module cut the open requests. Nor is PHP-FPM,
which cuts them on the first SIGQUIT.
"""

_INITS = ("docker-init", "tini")
"""The programs that pass each signal to their first child, and to no other process."""


@dataclass(frozen=True, slots=True)
class ContainerProcess:
    """A process in a container. The IDs are the host's, and `name` is the kernel's, of at most 15 characters."""

    id: int
    parent_id: int
    name: str


@dataclass(frozen=True, slots=True)
class StopTarget:
    """A running container's processes, the ID of its first one, and the signal that a stop sends to that."""

    processes: Sequence[ContainerProcess]
    first_id: int
    signal: str


def tolerates_second_signal(target: StopTarget) -> bool:
    """Whether the container is known to finish its work if its stop signal is repeated."""
    receivers = [process for process in target.processes if process.id == target.first_id]
    if receivers and receivers[0].name in _INITS:
        receivers = [process for process in target.processes if process.parent_id == target.first_id]
    if len(receivers) != 1:
        return False
    program = re.split(r"[:\s]", receivers[0].name)[0]  # some add their role, as in `gunicorn: master`
    return target.signal.upper().removeprefix("SIG") in _TOLERATED.get(program, ())
