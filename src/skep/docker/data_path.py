"""Finds the address from which a node sends its overlay traffic: Docker's `--data-path-addr`."""

from typing import Any

from skep.docker.connection import Connection
from skep.model.errors import NotFoundError, UnavailableError
from skep.model.json import list_at, value_at


async def read_data_path(connection: Connection) -> str:
    """The node's address, or "" if Docker does not show it.

    The API has it only as the host of the node's own endpoint in the network `ingress`.
    """
    try:
        ingress = await connection.read("read the data path", "networks/ingress", dict[str, Any], [("verbose", "true")])
    except (NotFoundError, UnavailableError):
        return ""
    own = value_at(ingress, "Containers", "ingress-sbox", "EndpointID")
    for endpoint in list_at(ingress, "Services", "", "Tasks"):
        if value_at(endpoint, "EndpointID") == own:
            return str(value_at(endpoint, "Info", "Host IP") or "")
    return ""
