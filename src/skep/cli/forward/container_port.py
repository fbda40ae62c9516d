"""Reaches a port inside a container, over the user's SSH login to its host.

Docker's client dials from the container's network namespace. That needs nothing in the image, no Python on the host,
and no port forwarding in sshd.
"""

import asyncio
import shlex
import socket
from collections.abc import Mapping
from contextlib import suppress

from skep.cli.terminal.errors import CommandError
from skep.installation.hosts.passphrases import Passphrases
from skep.model.swarm.forward import ForwardTarget
from skep.specs.endpoints import SshTarget, ssh_target
from skep.system.ssh.connections import STOP_TIMEOUT_S, Session, Ssh, as_root
from skep.system.ssh.streams import BEGIN, relay, skip_login

FIND_S = 60.0
"""The time for a host to find the container and its port, after the login."""

_CLOSED = 75
"""The exit code if the container has stopped, or does not listen."""

_LOADER = 'read -rd "" script && eval "$script"'
"""Runs the script that precedes the data, up to a NUL. As an argument, it would fill sudo's log."""

_FIND = rf"""
engine=$1 container=$2 port=$3
closed() {{ echo "$1" >&2; exit {_CLOSED}; }}
pid=$(docker --host "unix://$engine" container inspect --format '{{{{.State.Pid}}}}' -- "$container") || exit {_CLOSED}
[ "$pid" != 0 ] || closed 'its container has stopped'
sockets=$(nsenter --net --target "$pid" ss -Hltn) || exit {_CLOSED}
address= others=
while read -r _ _ _ bound _; do
    case $bound in
        '' | 127.0.0.11:*) ;;  # Docker's name server
        "0.0.0.0:$port" | "*:$port" | "127.0.0.1:$port") address=127.0.0.1:$port ;;
        "[::]:$port") address=${{address:-[::1]:$port}} ;;
        *":$port") address=${{address:-$bound}} ;;
        *) others="$others ${{bound##*:}}" ;;
    esac
done <<<"$sockets"
others=$(printf '%s\n' $others | sort -nu | paste -sd ' ')
[ "$address" ] || closed "nothing listens there${{others:+ (open TCP ports: $others)}}"
echo {BEGIN}
"""
"""Finds the address at which the container listens: its loopback if possible."""

_DIAL = """
nsenter --net --target "$pid" env -i PATH="$PATH" docker --host "tcp://$address" system dial-stdio <&0 &
dial=$!
tail --pid=$dial -f /dev/null &
wait -n
kill -KILL $dial 2>/dev/null
kill $! 2>/dev/null
wait $dial
"""
"""Kills the dial when sshd closes the output. Docker's client would wait for a busy server, and ignores SIGTERM.

`tail` ends then: GNU's with a failure, and that of uutils with a success.
"""


class PortClosedError(CommandError):
    """The container does not run or listen. No data was sent, so the connection can try again."""


class ContainerPorts:
    """The way to the ports of containers. `logins` has this computer's own logins, by the hosts' addresses."""

    def __init__(self, ssh: Ssh, logins: Mapping[str, SshTarget]) -> None:
        self._ssh = ssh
        self._logins = logins
        self._passphrases = Passphrases()

    async def check(self, target: ForwardTarget) -> None:
        """Log in, and see that the port is open, without connecting to it. Raises a SkepError."""
        await self._open(target, None)

    async def carry(self, target: ForwardTarget, client: socket.socket) -> None:
        """Join a connection to the port until it ends. Raises a SkepError."""
        await self._open(target, client)

    async def _open(self, target: ForwardTarget, client: socket.socket | None) -> None:
        login = self._logins.get(target.address) or ssh_target(target.login)
        script = _FIND + _DIAL if client else _FIND
        arguments = (login.path or "/var/run/docker.sock", target.container, str(target.port))
        command = as_root(login, shlex.join(["bash", "-c", _LOADER, "skep-forward", *arguments]))

        async def converse(channel: socket.socket, session: Session) -> None:
            with channel:
                first = await _begin(target, script, channel, session)
                if client and await relay(client, channel, first):
                    await asyncio.wait([session.ended], timeout=STOP_TIMEOUT_S)
                    if session.code:
                        raise CommandError(f"a connection to {place_of(target)} broke: {_cause(session)}")
            session.terminate()

        await self._passphrases.retry(lambda: self._ssh.open(login, command, converse))


def place_of(target: ForwardTarget) -> str:
    """The target in a message."""
    return f"port {target.port} of {target.replica} on {target.node}"


async def _begin(target: ForwardTarget, script: str, channel: socket.socket, session: Session) -> bytes:
    """Send the script, wait until it has found the port, and return the first data."""
    with suppress(OSError):  # sudo may have refused, and its message follows
        await asyncio.get_running_loop().sock_sendall(channel, f"{script}\0".encode())
    try:
        first = await asyncio.wait_for(skip_login(channel, session), FIND_S)
    except TimeoutError:
        raise CommandError(f"cannot reach {place_of(target)}: the host did not respond in {FIND_S:g} s") from None
    if first is None:
        kind = PortClosedError if session.code == _CLOSED else CommandError
        raise kind(f"cannot reach {place_of(target)}: {_cause(session)}")
    return first


def _cause(session: Session) -> str:
    return session.stderr.strip().rpartition("\n")[2] or f"ssh ended with exit code {session.code}"
