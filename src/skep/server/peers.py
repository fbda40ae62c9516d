"""Remembers the other servers of a shared store, and asks them for a leader when this one sees none.

The lease names the leader to its followers, and each follower introduces itself to the leader.
"""

import asyncio
from dataclasses import dataclass, field, replace
from pathlib import Path

from skep.api.leadership import Leadership
from skep.api.listeners.server import shown_address
from skep.api.peers.forwarding import leader_known_to, setup_of
from skep.api.peers.keys import PeerKeys
from skep.model.installation.installed import ServerReply
from skep.server.local_document import LocalDocument
from skep.specs.endpoints import listen_address

PEERS_FILE = "peers.json"

PEERS_MAX = 16
"""Only this many of the newest addresses are kept. Servers in containers get a new one at each start."""

REPLY_TIMEOUT_S = 5.0


@dataclass(frozen=True, slots=True)
class _KnownPeers:
    """The content of PEERS_FILE. `secret` is a copy of that in the `store`, for a server that starts without it."""

    store: str
    secret: bytes | None = field(default=None, repr=False)
    addresses: tuple[str, ...] = ()


class Peers:
    """The other servers that this one knows, kept in the state directory. `address` is this server's own."""

    def __init__(self, leadership: Leadership, address: str, state_dir: Path) -> None:
        self._leadership = leadership
        self._address = address
        no_peers = _KnownPeers(leadership.view().store)
        self._known = LocalDocument(state_dir / PEERS_FILE, _KnownPeers, no_peers)
        if self._known.value.store != no_peers.store:
            self._known.set(no_peers)
        self._keys = PeerKeys(self)
        self._introduced_in_term: int | None = None

    async def peer_secret(self) -> bytes | None:
        """The servers' secret from the store, or else the copy in the state directory."""
        if secret := await self._leadership.peer_secret():
            self._known.set(replace(self._known.value, secret=secret))
        return self._known.value.secret

    def meet(self, address: str) -> None:
        """Remember another server's peer address."""
        known = self._known.value
        if address not in ("", self._address, *known.addresses):
            self._known.set(replace(known, addresses=(*known.addresses, address)[-PEERS_MAX:]))

    async def has_leader(self) -> bool:
        """Whether this server or another one knows a leader. Call it regularly, so that the servers meet in time."""
        await self._keys.update()
        view = self._leadership.view()
        if not view.leader:
            return any(await asyncio.gather(*map(self._knows_leader, self._known.value.addresses)))
        self.meet(view.address)
        is_new_leader = view.role == "follower" and view.term != self._introduced_in_term
        if is_new_leader and await self._knows_leader(view.address):
            self._introduced_in_term = view.term
        return True

    async def ask(self, host: str) -> ServerReply:
        """Ask the installed server on this host, which has the same port as this one."""
        await self._keys.update()
        address = shown_address(host, listen_address(self._address)[1])
        return await setup_of(address, self._keys.client, self._address, REPLY_TIMEOUT_S)

    async def _knows_leader(self, address: str) -> bool:
        leader = await leader_known_to(address, self._keys.client, self._address, REPLY_TIMEOUT_S)
        self.meet(leader)
        return bool(leader)
