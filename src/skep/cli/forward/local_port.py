"""Listens on a port of this computer's loopback."""

import errno
import os
import socket
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager

from skep.cli.errors import CommandError

LOOPBACK = "127.0.0.1"
PROBE_S = 1.0

_NO_IPV6 = (errno.EADDRNOTAVAIL, errno.EAFNOSUPPORT)


@contextmanager
def listening(port: int, remote_port: int) -> Iterator[list[socket.socket]]:
    """The listeners of a port, or of a free one for 0. Raises CommandError, whose advice has `remote_port`.

    They have both addresses of `localhost`, so that this name cannot lead to another program.
    """
    with ExitStack() as stack:
        try:
            listeners = [stack.enter_context(_listen(socket.AF_INET, LOOPBACK, port))]
            port = listeners[0].getsockname()[1]
            try:
                listeners.append(stack.enter_context(_listen(socket.AF_INET6, "::1", port)))
            except OSError as error:
                if error.errno not in _NO_IPV6:
                    raise
        except OSError as error:
            raise CommandError(
                f"cannot listen on port {port} of this computer: {os.strerror(error.errno or 0)}. "
                f"Choose another with LOCAL:{remote_port}, or a free one with 0:{remote_port}"
            ) from error
        yield listeners


def _listen(family: socket.AddressFamily, address: str, port: int) -> socket.socket:
    # macOS binds loopback beside a listener on all addresses. A local database's clients would then reach production.
    with socket.socket(family) as probe:
        probe.settimeout(PROBE_S)
        if port and probe.connect_ex((address, port)) == 0:
            raise OSError(errno.EADDRINUSE, os.strerror(errno.EADDRINUSE))
    return socket.create_server((address, port), family=family)
