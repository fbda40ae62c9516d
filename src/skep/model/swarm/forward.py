"""The place to which `skep forward` leads."""

from dataclasses import dataclass

PORT_MAX = 65535


@dataclass(frozen=True, slots=True)
class ForwardTarget:
    """A TCP port of a running replica, with its node's name and its container's ID.

    address: the node's address in its Swarm. Empty on a plain Engine.
    login: the host's `ssh://` endpoint as the server knows it. An installation's folder may have a better one.
    """

    replica: str
    node: str
    container: str
    port: int
    address: str
    login: str
