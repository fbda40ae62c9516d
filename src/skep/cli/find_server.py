"""Chooses the client for a command's options: a socket on this host, TLS, ssh, or several servers."""

import os
from collections.abc import Mapping
from typing import Any

from skep.cli.client import Client
from skep.cli.errors import Failure
from skep.cli.server_list import ServerList
from skep.cli.ssh_client import SshClient
from skep.cli.tls_client import TlsClient
from skep.system import server_socket

FORMS = "ssh://USER@HOST, https://HOST:PORT or unix://PATH"


def named_servers(text: str, cert_path: str) -> Client:
    """The client for a comma-separated list of servers. Raises Failure for invalid addresses and certificates."""
    names = list(dict.fromkeys(filter(None, map(str.strip, text.split(",")))))
    if not names:
        raise Failure(f"--server names no server: use {FORMS}, separated by commas")
    servers = [_server(name, cert_path) for name in names]
    return servers[0] if len(servers) == 1 and servers[0].is_local else ServerList(servers, cert_path)


def _server(name: str, cert_path: str) -> Client:
    if name.startswith("https://"):
        return TlsClient(name, cert_path)
    if name.startswith("ssh://"):
        return SshClient(name)
    path = name.removeprefix("unix://")
    if "://" in path or not path or (path == name and "/" not in path):
        raise Failure(f"{name!r} is not a server's address: use {FORMS} in --server")
    return Client(os.path.expanduser(path))  # noqa: PTH111 - messages show the path as it was written


def find_client(options: Mapping[str, Any], environ: Mapping[str, str] = os.environ) -> Client:
    """The client for a command's connection options. Any flag overrides SKEP_SERVER, which overrides SKEP_SOCKET."""
    servers, socket, folder = (options.get(name) for name in ("server", "socket", "state_dir"))
    if servers is not None and (socket or folder):
        raise Failure(f"--server and {'--socket' if socket else '--state-dir'} cannot be combined")
    if servers is None and not socket and not folder:
        servers = environ.get("SKEP_SERVER") or None
    if servers is None:
        return Client(socket_path(socket, folder, environ))
    return named_servers(servers, options.get("cert_path") or environ.get("SKEP_CERT_PATH", ""))


def socket_path(socket: str | None, folder: str | None, environ: Mapping[str, str] = os.environ) -> str:
    """The socket on this host. Raises Failure if skep.toml is invalid or unreadable."""
    try:
        return server_socket.find_socket(socket, folder, environ)
    except server_socket.SettingsError as error:
        raise Failure(f"{error}; name the socket with --socket or SKEP_SOCKET") from error
