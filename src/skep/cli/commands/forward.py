"""The command `forward`, which leads from a port of this computer to a port of a replica."""

import asyncio
import os
from contextlib import suppress

from skep.cli.connection.client import Client
from skep.cli.forward.container_port import ContainerPorts
from skep.cli.forward.forwarder import Forwarder, listening
from skep.cli.forward.session import targets
from skep.cli.inputs.user_flag import uid_of
from skep.cli.terminal.errors import CommandError
from skep.cli.terminal.values import PortPair
from skep.installation.folder import Folder
from skep.model.swarm.forward import ForwardTarget
from skep.system.local_users import login_uid
from skep.system.ssh.connections import Ssh


def forward(client: Client, name: str, service: str, ports: PortPair | None = None, user: str | None = None) -> None:
    """Reach a service's port from this computer, without publishing it.

    skep listens on loopback until Ctrl-C, and carries each TCP connection to a running replica over your SSH login to
    its host. If the container is replaced, new connections go to the new one.

    For a database, PORT is optional. LOCAL is the same as PORT by default, and 0 chooses a free port.
    On Linux, only you and root can connect.

    \b
    Examples:
      skep forward shop db
      skep forward shop db 15432:5432
      skep forward shop web.2 8080
    """
    workload = _workload(name.removeprefix("stack/"), service)
    users = _admitted(user)
    logins = {host.address: host.target for host in Folder.open(None).hosts()} if client.installation else {}
    later = targets(client, workload, ports.remote if ports else 0)
    first = next(later)
    assert isinstance(first, ForwardTarget)

    async def run() -> None:
        ssh = Ssh()
        try:
            with listening(ports.local if ports else first.port, first.port) as listeners:
                await Forwarder(ContainerPorts(ssh, logins), listeners, users).run(first, later)
        finally:
            await ssh.close()

    try:
        asyncio.run(run())
    finally:
        # Left to Python's exit, closing the WebSocket would wait forever for its thread.
        with suppress(ValueError):  # a daemon thread is reading it, and ends with the process
            later.close()


def _admitted(user: str | None) -> set[int] | None:
    """The IDs of the users who may connect, or None for all. A database's image asks loopback for no password."""
    other = uid_of(user) if user else os.geteuid()
    return None if other is None else {0, os.geteuid(), login_uid(), other}


def _workload(stack: str, service: str) -> str:
    if not stack or not service or "/" in stack + service:
        raise CommandError("name a stack and one of its services, as in `skep forward shop db`")
    return f"{stack}_{service}"
