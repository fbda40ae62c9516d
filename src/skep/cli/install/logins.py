"""The SSH logins through which an install or a deploy calls the servers' API."""

from collections.abc import Callable, Sequence

from skep.cli.connection.client import Client
from skep.cli.connection.find_server import installed_server
from skep.cli.connection.polling import reject_stale
from skep.cli.connection.server_list import ServerList
from skep.cli.connection.ssh_client import SshClient
from skep.specs.endpoints import SshTarget


class ServerLogins:
    """One SSH login for each server, which all clients share until `close`.

    `sharing_options` is as in `Ssh`. With it, `begin` uses a connection that the command has already.
    `person` is the user's name, for the history.
    """

    def __init__(self, sharing_options: Callable[[SshTarget], Sequence[str]] = lambda _: (), person: str = "") -> None:
        self._person = person
        self._sharing_options = sharing_options
        self._clients: dict[frozenset[SshTarget], Client] = {}
        self._logins: dict[SshTarget, SshClient] = {}
        self._preferred: SshTarget | None = None

    def close(self) -> None:
        for login in self._logins.values():
            login.close()

    def begin(self, server: SshTarget) -> None:
        """Start the login to a server, which later clients prefer. Neither waits nor raises."""
        self._preferred = server
        self._login(server).begin_login(self._sharing_options(server))

    def client(self, servers: Sequence[SshTarget]) -> Client:
        """The client for any of these servers. It accepts no stale response."""
        key = frozenset(servers)
        if key not in self._clients:
            in_order = sorted(servers, key=lambda server: server != self._preferred)
            client = ServerList([self._login(server) for server in in_order])
            self._clients[key] = client
            client.on_stale = reject_stale
            client.person = lambda: self._person
            client.announces_waits = False
        return self._clients[key]

    def _login(self, server: SshTarget) -> SshClient:
        if server not in self._logins:
            self._logins[server] = installed_server(server)
        return self._logins[server]
