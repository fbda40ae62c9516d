"""Tells the leader about the installation's servers.

The leader learns that servers are about to change, which ones to expect afterwards, and whom they must refuse.
"""

from collections.abc import Collection, Mapping
from contextlib import suppress

from skep.cli.connection.client import Client
from skep.cli.connection.polling import poll
from skep.cli.responses import ExpectedServers, PauseView, Revocation
from skep.cli.terminal.errors import CommandError
from skep.cli.terminal.output import say
from skep.model.defaults import DefaultsName

SERVERS_PATH = "/v1/installation/servers"
REVOCATIONS = "/v1/revocations"

RESUME_SOURCE = "To follow the branch, check `skep source plan`, and run `skep source resume`."

ANNOUNCE_S = 4.0
"""The timeout of the announcement. Without a leader, a server would hold the request for 20 s."""


def announce_install(client: Client) -> None:
    """Keep the servers' restarts from becoming problems. A failure is ignored, because a repair needs no leader."""
    with suppress(CommandError):
        client.post("/v1/installation/announce", timeout_s=ANNOUNCE_S)


def expect_servers(
    client: Client,
    build: str,
    digests: Mapping[str, str],
    setup: Mapping[str, str],
    defaults: DefaultsName,
    *,
    firewall: bool | None,
) -> None:
    """Record the build and the settings that the servers should run. Nothing is stored if they are unchanged.

    `digests` are those of the settings of all managers, by address. `setup` has the digests of the folder's
    machines.yaml and skep.toml, or is empty. `defaults` and `firewall` are the folder's. Empty `defaults` leave the
    recorded ones.
    """
    body = {"build": build, "settings": dict(digests), "setup": dict(setup), "defaults": defaults, "firewall": firewall}
    next(poll(client, lambda: client.post(SERVERS_PATH, body), say))


def store_revocations(client: Client, names: Collection[str]) -> list[str]:
    """Copy the folder's revoked names into the store, and return the failure, if any.

    They then also hold on a server that this install has skipped, and after an install from a copy without the list.
    """

    def store() -> None:
        stored = {one["name"] for one in client.get(REVOCATIONS, returns=list[Revocation]) if one["whenSeconds"]}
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
    expected = client.get(SERVERS_PATH, returns=ExpectedServers)
    return expected["build"] == build and not expected["installingSinceSeconds"]


def pause_site(client: Client, *, is_rebuild: bool) -> bool:
    """Pause a site with a new Swarm. Returns False if it was resumed before, and so stays active.

    A new server sends heartbeats once it has a group, so call this before the machines are applied.
    """
    path = "/v1/installation/pause" if is_rebuild else "/v1/installation/pause?rebuild=false"
    return next(poll(client, lambda: client.post(path, returns=PauseView), say))["isPaused"]
