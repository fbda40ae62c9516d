"""Chooses the client for a command's options: a socket on this host, TLS, ssh, or an installation's servers."""

import os
from collections.abc import Iterable, Mapping
from functools import cache, partial

from skep.cli.connection.client import Client
from skep.cli.connection.server_list import ServerList
from skep.cli.connection.ssh_client import SshClient
from skep.cli.terminal.errors import CommandError
from skep.installation.checkout import person_at
from skep.installation.selection import FOLDER_FLAG, LOCAL_VARIABLES, selected_marker
from skep.model.errors import NotFoundError, SkepError
from skep.specs.endpoints import SshTarget, ssh_endpoint
from skep.system import server_socket

FORMS = "ssh://USER@HOST, https://HOST:PORT or unix://PATH"


def named_servers(text: str, cert_path: str) -> Client:
    """The client for a comma-separated list of servers. Raises CommandError for invalid addresses and certificates."""
    names = list(dict.fromkeys(filter(None, map(str.strip, text.split(",")))))
    if not names:
        raise CommandError(f"--server names no server: use {FORMS}, separated by commas")
    servers = [_server(name, cert_path) for name in names]
    return servers[0] if len(servers) == 1 and servers[0].is_local else ServerList(servers, cert_path)


def installed_servers(targets: Iterable[SshTarget], advice: str = "") -> Client:
    """The client for root's servers on these hosts, of which there must be one. It logs in at its first request."""
    return ServerList([installed_server(target) for target in targets], advice=advice)


def installed_server(target: SshTarget) -> SshClient:
    """The client for root's server on one host."""
    return SshClient(ssh_endpoint(target), is_installed=True)


def _server(name: str, cert_path: str) -> Client:
    if name.startswith("https://"):
        from skep.cli.connection.tls_client import TlsClient  # noqa: PLC0415 - the TLS library

        return TlsClient(name, cert_path)
    if name.startswith("ssh://"):
        return SshClient(name)
    path = name.removeprefix("unix://")
    if "://" in path or not path or (path == name and "/" not in path):
        raise CommandError(f"{name!r} is not a server's address: use {FORMS} in --server")
    return Client(os.path.expanduser(path))  # noqa: PTH111 - messages show the path as it was written


def find_client(options: Mapping[str, str | None], environ: Mapping[str, str] = os.environ) -> Client:
    """The client for a command's connection options. Any flag overrides SKEP_SERVER, which overrides SKEP_SOCKET.

    If no flag or variable names a target, the selected installation does.
    """
    servers = options.get("server")
    socket = options.get("socket")
    folder = options.get("state_dir")
    if servers is not None and (socket or folder):
        raise CommandError(f"--server and {'--socket' if socket else '--state-dir'} cannot be combined")
    if servers is None and not socket and not folder:
        if FOLDER_FLAG.path is not None and (installed := _servers_of_folder()):
            return installed
        servers = environ.get("SKEP_SERVER") or None
    if servers is None:
        is_named = socket is not None or folder is not None or any(map(environ.get, LOCAL_VARIABLES))
        if not is_named and (installed := _servers_of_folder()):
            return installed
        return Client(socket_path(socket, folder, environ))
    return named_servers(servers, options.get("cert_path") or environ.get("SKEP_CERT_PATH", ""))


def _servers_of_folder() -> Client | None:
    """The client for the managers of the selected installation. None without one."""
    try:
        if (found := selected_marker()) is None:
            return None
        from skep.installation.managers import manager_logins  # noqa: PLC0415 - the reader of YAML

        logins = manager_logins(*found)
    except NotFoundError:
        raise
    except SkepError as error:
        raise CommandError(f"{error}\nUntil this is fixed, name a manager with --server ssh://USER@HOST") from error
    path, marker = found
    advice = (
        f"The managers come from {path}. `skep install` starts or repairs their servers. "
        "If all hosts have lost their data, add --restore."
    )
    if not marker.swarm_id:
        advice = f"{path} has not been installed yet: run `skep install`."
    client = installed_servers(logins, advice)
    client.installation = marker.name
    client.person = cache(partial(person_at, path))
    return client


def socket_path(socket: str | None, folder: str | None, environ: Mapping[str, str] = os.environ) -> str:
    """The socket on this host. Raises CommandError if skep.toml is invalid or unreadable."""
    try:
        return server_socket.find_socket(socket, folder, environ)
    except server_socket.SettingsError as error:
        raise CommandError(f"{error}; name the socket with --socket or SKEP_SOCKET") from error
