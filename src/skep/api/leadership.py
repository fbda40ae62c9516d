"""The interface between the API and a server's part in the election."""

from typing import Protocol

from skep.controller.control_plane import ControlPlane
from skep.model.leadership import LeaderView


class Leadership(Protocol):
    """One of several servers that share a store."""

    def view(self) -> LeaderView: ...

    def plane(self) -> ControlPlane:
        """This server's control plane. It is a new object in each term, and `is_ready` while it acts.

        At other times it serves reads from the local copy of the store, and its writes raise StaleTermError. A former
        leader also keeps its last observations until another server leads.
        """

    def holder_address(self) -> str:
        """The peer address of the other server that holds the lease, even if it has expired. Empty if none does."""

    def renewals(self) -> int:
        """How often the lease has been renewed in its term, as far as this server has seen."""

    async def peer_secret(self) -> bytes | None:
        """The 32 random bytes with which the servers authenticate each other. None until a leader has stored them."""

    async def refresh(self) -> None:
        """Update the lease and the local copy of the store. Raises UnavailableError."""

    async def ask_to_lead(self) -> None:
        """Ask the leader to hand over to this server, which it does within a few seconds."""
