"""The users of this computer: who has logged in, and who owns a TCP socket. See sock_diag(7) for the latter."""

import os
import socket
import struct
from contextlib import suppress
from pathlib import Path

LOGIN_UID_FILE = "/proc/self/loginuid"

_NO_UID = 2**32 - 1
"""The login UID of a process outside a login session."""

_NETLINK_SOCK_DIAG = 4
_SOCK_DIAG_BY_FAMILY = 20
_NLM_F_REQUEST = 1
_LISTENING = 10
_REQUEST = struct.Struct("=IHH8x BB6x HH16s16s4xq")  # nlmsghdr, inet_diag_req_v2, inet_diag_sockid
_RESPONSE = struct.Struct("=4xH10x xB62xII")  # nlmsg_type, idiag_state, idiag_uid, idiag_inode


def login_uid() -> int:
    """The user who logged in, before any sudo or su. The browser or SSH tunnel runs as this user."""
    with suppress(OSError, ValueError):
        if (uid := int(Path(LOGIN_UID_FILE).read_bytes())) != _NO_UID:
            return uid
    sudo_uid = os.environ.get("SUDO_UID", "")
    return int(sudo_uid) if sudo_uid.isdecimal() else os.getuid()


def identifies_clients(listener: tuple[str, int]) -> bool:
    """Whether this system names the users that connect to one of its listeners. Only Linux does."""
    return socket_owner(listener, (listener[0], 0)) is not None


def socket_owner(local: tuple[str, int], remote: tuple[str, int]) -> int | None:
    """The user ID of the TCP socket with these addresses, or None if it is unknown. A listener's remote port is 0.

    The kernel reports a closed socket as root's, without an inode. For a socket that is gone, it reports any listener.
    """
    if not hasattr(socket, "AF_NETLINK"):
        return None
    family = socket.AF_INET6 if ":" in local[0] else socket.AF_INET
    header = (_REQUEST.size, _SOCK_DIAG_BY_FAMILY, _NLM_F_REQUEST, family, socket.IPPROTO_TCP)
    ports = (socket.htons(local[1]), socket.htons(remote[1]))
    try:
        hosts = (socket.inet_pton(family, local[0]), socket.inet_pton(family, remote[0]))
        with socket.socket(socket.AF_NETLINK, socket.SOCK_RAW | socket.SOCK_NONBLOCK, _NETLINK_SOCK_DIAG) as kernel:
            kernel.send(_REQUEST.pack(*header, *ports, *hosts, -1))
            kind, state, uid, inode = _RESPONSE.unpack_from(kernel.recv(4096))
    except (OSError, struct.error):
        return None
    is_found = kind == _SOCK_DIAG_BY_FAMILY and inode and (state == _LISTENING) == (remote[1] == 0)
    return int(uid) if is_found else None
