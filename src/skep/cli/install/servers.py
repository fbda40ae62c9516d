"""Logs in to the servers, and tells their leader about them.

The leader learns that servers are about to change, which ones to expect afterwards, and whom they must refuse.
"""

from collections.abc import Collection, Mapping, Sequence
from contextlib import suppress

from skep.cli.client import Client
from skep.cli.errors import CommandError
from skep.cli.find_server import installed_server
from skep.cli.output import say
from skep.cli.polling import poll, reject_stale
from skep.cli.server_list import ServerList
from skep.cli.ssh_client import SshClient
from skep.model.defaults import Defaults
from skep.specs.endpoints import SshTarget

SERVERS_PATH = "/v1/installation/servers"
REVOCATIONS = "/v1/revocations"

RESUME_SOURCE = "To follow the branch, check `skep source plan`, and run `skep source resume`."

ANNOUNCE_S = 4.0
"""The timeout of the announcement. Without a leader, a server would hold the request for 20 s."""


class ServerLogins:
    """One SSH login for each server, which all clients share until `close`."""

    def __init__(self) -> None:
        self._clients: dict[frozenset[SshTarget], Client] = {}
        self._logins: dict[SshTarget, SshClient] = {}
        self._preferred: SshTarget | None = None

    def close(self) -> None:
        for login in self._logins.values():
            login.close()

    def begin(self, server: SshTarget) -> None:
        """Start the login to a server, which later clients prefer. Neither waits nor raises."""
        self._preferred = server
        self._login(server).begin_login()

    def client(self, servers: Sequence[SshTarget]) -> Client:
        """The client for any of these servers. It accepts no stale response."""
        key = frozenset(servers)
        if key not in self._clients:
            in_order = sorted(servers, key=lambda server: server != self._preferred)
            client = ServerList([self._login(server) for server in in_order])
            self._clients[key] = client
            client.on_stale = reject_stale
            client.announces_waits = False
        return self._clients[key]

    def _login(self, server: SshTarget) -> SshClient:
        if server not in self._logins:
            self._logins[server] = installed_server(server)
        return self._logins[server]


def announce_install(client: Client) -> None:
    """Keep the servers' restarts from becoming problems. A failure is ignored, because a repair needs no leader."""
    with suppress(CommandError):
        client.post("/v1/installation/announce", timeout_s=ANNOUNCE_S)


def expect_servers(
    client: Client,
    build: str,
    digests: Mapping[str, str],
    setup: Mapping[str, str],
    defaults: Defaults,
    *,
    firewall: bool | None,
) -> None:
    """Record the build and the settings that the servers should run. Nothing is stored if they are unchanged.

    `digests` are those of the settings of all managers, by address. `setup` has the digests of the folder's
    machines.yaml and skep.toml, or is empty. `defaults` and `firewall` are the folder's.
    """
    body: dict[str, object] = {"build": build, "settings": dict(digests), **({"setup": dict(setup)} if setup else {})}
    if defaults.name:
        body["defaults"] = defaults.name
    if firewall is not None:
        body["firewall"] = firewall
    next(poll(client, lambda: client.post(SERVERS_PATH, body), say))


def store_revocations(client: Client, names: Collection[str]) -> list[str]:
    """Copy the folder's revoked names into the store, and return the failure, if any.

    They then also hold on a server that this install has skipped, and after an install from a copy without the list.
    """

    def store() -> None:
        stored = {one["name"] for one in client.get(REVOCATIONS) if one["whenSeconds"]}
        for name in sorted(set(names) - stored):
            client.post(REVOCATIONS, {"name": name})

    try:
        if names:
            next(poll(client, store, say))
    except CommandError as error:
        return [f"The store lacks revoked names, so a server without the list would accept them again: {error}"]
    return []


def is_recorded(client: Client, build: str) -> bool:
    """Whether the leader expects this build. False after an install that has ended before `expect_servers`."""
    expected = client.get(SERVERS_PATH)
    return expected["build"] == build and not expected["installingSinceSeconds"]


def pause_site(client: Client) -> bool:
    """Pause a rebuilt site. Returns False if it was resumed before, and so stays active.

    A new server sends heartbeats once it has a group, so call this before the machines are applied.
    """
    return bool(next(poll(client, lambda: client.post("/v1/installation/pause"), say))["isPaused"])
