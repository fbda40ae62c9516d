"""Logins to the servers that need no SSH."""

from collections.abc import Sequence

from skep.cli.connection.client import Client
from skep.cli.install.logins import ServerLogins
from skep.specs.endpoints import SshTarget


class LoginsTo(ServerLogins):
    """Every login leads to this client."""

    def __init__(self, client: Client) -> None:
        super().__init__()
        self._client = client

    def client(self, servers: Sequence[SshTarget]) -> Client:
        return self._client
