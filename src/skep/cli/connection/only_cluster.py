"""Chooses the cluster of a command whose user has named none."""

import click

from skep.cli.connection.client import Client
from skep.cli.responses import ClusterView


def named_or_only(client: Client, name: str | None) -> str:
    """The given name, or that of the installation, or of the server's only cluster. Raises UsageError otherwise.

    An empty name, which usually comes from an unset shell variable, is not replaced.
    """
    if name is not None:
        return name
    if client.installation:
        return client.installation
    names = [view["name"] for view in client.get("/v1/clusters", returns=list[ClusterView])]
    if len(names) == 1:
        return names[0]
    choices = f"Name one of: {', '.join(names)}" if names else "The server has no cluster"
    raise click.UsageError(f"Missing argument 'CLUSTER'. {choices}.", click.get_current_context(silent=True))
