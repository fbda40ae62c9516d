"""The connections that the nodes of a Swarm need between them."""

from dataclasses import dataclass
from enum import StrEnum


class Channel(StrEnum):
    """A kind of traffic between nodes. Each has its own port."""

    OVERLAY = "overlay"
    GOSSIP = "gossip"
    MANAGEMENT = "management"


@dataclass(frozen=True, slots=True, order=True)
class SwarmLink:
    """A round trip from the host `source` to another node.

    `peer` is that node's address in the Swarm. For the overlay, it is its data path address.
    """

    source: str
    peer: str
    channel: Channel

    def __str__(self) -> str:
        return f"{self.source} to {self.peer} ({self.channel})"
