"""Holds a backup's freeze on a real host, so that a test can strike during it."""

import shlex
from collections.abc import Iterator
from contextlib import contextmanager

from tests.engines.ssh_hosts import SshHost

_WRAPPER = "/usr/local/bin/cp"
_WAITING_CP = '#!/bin/sh\nwhile [ -e /run/hold-cp ]; do sleep 0.1; done\nexec /usr/bin/cp "$@"'


@contextmanager
def held_freezes(host: SshHost) -> Iterator[None]:
    """The host's `cp` waits until the end of the block, as on a stalled disk."""
    host.run(f"touch /run/hold-cp; echo {shlex.quote(_WAITING_CP)} >{_WRAPPER}; chmod +x {_WRAPPER}")
    try:
        yield
    finally:
        host.run("rm /run/hold-cp")


@contextmanager
def noted_runs(host: SshHost, program: str, command: str) -> Iterator[dict[str, str]]:
    """Run a command before each run of a program. After the block, the result has its output by the first argument."""
    wrapper = f"/usr/local/sbin/{program}"
    script = f'#!/bin/sh\necho "$1:$({command})" >>/run/noted\nexec /usr/bin/{program} "$@"'
    host.run(f": >/run/noted; printf %s {shlex.quote(script)} >{wrapper}; chmod +x {wrapper}")
    outputs: dict[str, str] = {}
    try:
        yield outputs
    finally:
        outputs.update(line.split(":", 1) for line in host.run(f"rm {wrapper}; cat /run/noted").splitlines())


def paused(host: SshHost) -> list[str]:
    """The names of the host's frozen containers."""
    return sorted(host.docker("ps", "--filter=status=paused", "--format={{.Names}}").split())
