"""One of several servers on a shared store: takes part in the election, and builds a control plane for each term."""

import asyncio
import gc
import ipaddress
import secrets
import socket
from collections.abc import Iterator
from contextlib import AsyncExitStack, suppress
from typing import Never

from skep.api.listeners.server import shown_address
from skep.api.revocations import Revocations
from skep.controller.control_plane import ControlPlane
from skep.controller.leadership.election import POLL_S, Election
from skep.controller.leadership.term import Term, TermStore
from skep.controller.state.records import RESTORED_PATH
from skep.model.errors import NotFoundError, RefusedError, SkepError, UnavailableError
from skep.model.leadership import Candidate, Host, LeaderView, LeaseLosses
from skep.notify.senders import UrlSenders
from skep.planner.explain.server_problems import lease_problem
from skep.ports import SharedStore, Store
from skep.server.assembly import HostEngine, StoreAccess, assemble, check_host, has_machines
from skep.server.peers import Peers
from skep.server.store_alerts import StoreAlerts
from skep.server.stores import open_shared
from skep.settings import Settings
from skep.settings.store import with_port
from skep.specs.endpoints import listen_address
from skep.store.documents import SERVERS_PATH, ServerSettings, decode, encode, require_open
from skep.store.state_dir import KEY_BYTES, KEY_DOCUMENT, KEY_FILE, PEERS_DOCUMENT, StoredSecrets, host_id
from skep.system.clock import BootClock
from skep.system.logs import log

FIRST_CONTACT_S = 3.0
"""How long a starting server waits for the store, to report a wrong key or certificate at once."""


class SharedServer:
    """A server that takes part in the election, and always has one control plane. Implements
    `api.leadership.Leadership`.

    The leader's plane acts for one *term*: this server's time as the holder of the lease. A follower's plane is
    passive: it reads from the local copy of the store, and its writes fail.
    """

    def __init__(self, settings: Settings, store: SharedStore, engine: HostEngine, me: Candidate) -> None:
        self._settings = settings
        self._store = store
        self._engine = engine
        self._clock = BootClock()
        self._host = Host(host_id(settings.state_dir), me.name)
        self._election = Election(store, self._clock, me, settings.lease_s)
        self._connections = AsyncExitStack()
        self._has_led = False
        self._last_leader = ""
        self.revocations = Revocations(store, settings.installation)
        self.peers = Peers(self, me.address, settings.state_dir)
        self._plane = self._assemble(self._connections, self._no_term(), _unknown_secrets())

    @classmethod
    async def join(cls, settings: Settings, stack: AsyncExitStack) -> "SharedServer":
        """Open the shared store, and create a server for it.

        Raises RefusedError if the store refuses this server. An unreachable store is no error: it may return.
        """
        store = open_shared(settings, stack)
        engine = await _host_engine(settings)
        with suppress(UnavailableError, TimeoutError):
            async with asyncio.timeout(FIRST_CONTACT_S):
                await store.refresh()
            await require_open(store)
            await _differing_clusters(settings, store)
        me = Candidate(settings.server_name, await asyncio.to_thread(advertised, settings), secrets.token_hex(8))
        log.info("sharing the store", store=str(settings.store), server=me.name, advertise=me.address)
        server = cls(settings, store, engine, me)
        stack.push_async_callback(server._close)
        return server

    async def run(self) -> Never:
        """Leads or follows until cancelled."""
        senders = UrlSenders(self._clock)
        alerts = StoreAlerts(
            self._settings, self._store, self.view, self.peers.has_leader, self._losses, senders, self._clock
        )
        async with asyncio.TaskGroup() as group:
            group.create_task(alerts.run(), name="store alerts")
            group.create_task(self._follow(), name="follow")
            await self._election.run(self._lead)
        raise AssertionError

    # --- Leadership

    def view(self) -> LeaderView:
        election = self._election
        leader = election.leader() or Candidate("")
        responded_s = election.responded_s
        return LeaderView(
            server=election.me.name,
            role="leader" if leader == election.me else "follower",
            leader=leader.name,
            address=leader.address,
            term=election.lease.term,
            store=str(self._settings.store),
            store_age_s=None if responded_s is None else self._clock.monotonic_s() - responded_s,
            store_error=election.error,
        )

    def plane(self) -> ControlPlane:
        return self._plane

    def holder_address(self) -> str:
        holder = self._election.lease.holder
        return "" if holder is None or holder == self._election.me else holder.address

    def renewals(self) -> int:
        return self._election.lease.renewals

    async def peer_secret(self) -> bytes | None:
        return await self._stored(PEERS_DOCUMENT)

    async def refresh(self) -> None:
        await self._election.refresh()

    async def ask_to_lead(self) -> None:
        await self._election.ask_to_lead()

    # --- Control planes

    async def _lead(self, term: Term) -> None:
        """Run a new control plane for one term. It starts from the store, exactly as after a restart."""
        store = TermStore(self._store, term)
        await require_open(store)
        await _differing_clusters(self._settings, store)
        if self._election.went_back:  # the store has returned to an older state
            await store.put(RESTORED_PATH, b"1")
            self._election.went_back = False
        await store.put(SERVERS_PATH, encode(_shared_settings(self._settings)))
        if await self.peer_secret() is None:
            await store.put(PEERS_DOCUMENT, secrets.token_bytes(KEY_BYTES), version=0)
        stored_secrets = await StoredSecrets.of(store, self._settings.state_dir / KEY_FILE)
        connections = AsyncExitStack()
        plane = self._assemble(connections, term, stored_secrets)
        await self._switch(plane, connections, has_led=True)
        announcing = asyncio.create_task(self._announce(plane, term))
        reporting = asyncio.create_task(self._report_losses(plane))
        try:
            await plane.run(self._host.name)
        finally:
            announcing.cancel()
            reporting.cancel()

    async def _report_losses(self, plane: ControlPlane) -> None:
        """Show a series of lost leases as a problem, until this term has outlasted it."""
        while problem := lease_problem(self._settings.controller, self._losses(), self._clock.wall_s()):
            plane.status.monitor.set_problems("lease", [problem])
            await self._clock.sleep(POLL_S)
        plane.status.monitor.set_problems("lease", [])

    def _losses(self) -> LeaseLosses:
        return self._election.lease.losses

    async def _announce(self, plane: ControlPlane, term: Term) -> None:
        """Record the change of leader as an event.

        Events continue the stored numbering, so this one waits until the control plane has loaded them.
        """
        name = self._host.name
        before = self._last_leader
        self._last_leader = name
        await plane.ready.wait()
        if before == name:
            after = " again"
        elif before:
            after = f" instead of {before}"
        else:
            after = ""
        await plane.event_log.announce(f"server/{name}", "LeaderChanged", f"{name} leads{after}, in term {term.number}")

    async def _follow(self) -> Never:
        """Rebuilds a follower's control plane whenever a leader comes or goes, so that it starts from current data."""
        election = self._election
        built_for = None
        checked_settings = None
        while True:
            leader_settings = await self._stored(SERVERS_PATH)
            if leader_settings != checked_settings:
                checked_settings = leader_settings
                if differing := await _differing_clusters(self._settings, self._store):
                    log.warning("this server and the leader have different clusters", only_on_one=", ".join(differing))
            if (holder := election.lease.holder) and holder != election.me:
                self._last_leader = holder.name
            term = election.lease.term
            leader = election.leader()
            key = await self._stored(KEY_DOCUMENT)
            if (term, leader, key) != built_for and self._is_follower():
                with suppress(SkepError):  # the store is not loaded yet
                    await self._switch_to_passive_plane(key)
                    built_for = (term, leader, key)
            await self._clock.sleep(POLL_S)

    def _is_follower(self) -> bool:
        """Whether this server should have a passive control plane.

        A former leader keeps its observations until another server leads.
        """
        is_replaced = self._election.lease.holder not in (None, self._election.me)
        return not self._election.is_leading() and (is_replaced or not self._has_led)

    async def _switch_to_passive_plane(self, key: bytes | None) -> None:
        connections = AsyncExitStack()
        plane = self._assemble(connections, self._no_term(), StoredSecrets(key) if key else _unknown_secrets())
        await plane.stand_by()
        if self._is_follower():
            await self._switch(plane, connections, has_led=False)

    def _assemble(self, connections: AsyncExitStack, term: Term, stored_secrets: StoredSecrets) -> ControlPlane:
        access = StoreAccess(TermStore(self._store, term), stored_secrets, self._host, term.check, self.peers.ask)
        return assemble(self._settings, connections, self._engine, access)

    def _no_term(self) -> Term:
        """A term that has already ended, so that a follower's control plane can change nothing."""
        term = Term(0, self._clock, 0.0)
        term.end("it is a follower")
        return term

    async def _switch(self, plane: ControlPlane, connections: AsyncExitStack, *, has_led: bool) -> None:
        """Make `plane` the current control plane, and close the connections of the previous one."""
        before = self._connections
        self._connections = connections
        if self._has_led:
            gc.unfreeze()  # the former term's objects have cycles, and would otherwise stay frozen for an hour
        self._plane = plane
        self._has_led = has_led
        await asyncio.shield(before.aclose())

    async def _close(self) -> None:
        await self._connections.aclose()

    async def _stored(self, key: str) -> bytes | None:
        """A document's value, or None if it is missing or the store is unavailable."""
        try:
            stored = await self._store.get(key)
        except UnavailableError:
            return None
        return stored.value if stored else None


async def _host_engine(settings: Settings) -> HostEngine:
    """Check this host's engine, like `check_host`.

    A failing engine may be the way to the store. The server must start all the same, or it could not alert.
    """
    try:
        return await check_host(settings)
    except UnavailableError as error:
        if settings.store.kind != "swarm" or has_machines(settings):
            raise
        return HostEngine("", error=NotFoundError(f"restart the server, whose engine failed at its start: {error}"))


def _shared_settings(settings: Settings) -> ServerSettings:
    """This server's values of the settings on which all servers must agree."""
    return ServerSettings(settings.controller, tuple(sorted(cluster.name for cluster in settings.clusters)))


async def _differing_clusters(settings: Settings, store: Store) -> list[str]:
    """The clusters that only this server or only the last leader has. They may differ while a new one is rolled out.

    Raises RefusedError for another controller name, under which this server would create everything a second time.
    """
    stored = await store.get(SERVERS_PATH)
    own = _shared_settings(settings)
    others = decode(ServerSettings, stored.value) if stored else own
    if others.controller != own.controller:
        raise RefusedError(
            f"the store {settings.store} belongs to the controller {others.controller}, but this server's is "
            f"{own.controller}: start it with --controller {others.controller}, or give it another store"
        )
    return sorted(set(own.clusters) ^ set(others.clusters))


def _unknown_secrets() -> StoredSecrets:
    """Secrets with a throwaway key, for a store that no leader has written to. It holds nothing to hash."""
    return StoredSecrets(secrets.token_bytes(KEY_BYTES))


# --- This server's address

_ELSEWHERE = "192.0.2.1"
"""An address that only the default route covers (RFC 5737)."""


def advertised(settings: Settings) -> str:
    """The HOST:PORT at which the other servers reach this one. May block on a name look-up."""
    host, port = listen_address(settings.peer_listen)
    if settings.advertise:
        return with_port(settings.advertise, port)
    if host in ("", "0.0.0.0", "::"):
        external = (address for address in _own_addresses(settings) if not ipaddress.ip_address(address).is_loopback)
        host = next(external, "127.0.0.1")
    return shown_address(host, port)


def _own_addresses(settings: Settings) -> Iterator[str]:
    """The addresses that face etcd, the address of the host name, and the one on the default route."""
    for endpoint in settings.store.endpoints:
        yield from _address_facing(listen_address(endpoint)[0])
    with suppress(OSError):
        yield socket.gethostbyname(socket.gethostname())
    yield from _address_facing(_ELSEWHERE)


def _address_facing(host: str) -> Iterator[str]:
    """This host's address on the route to `host`, if there is one. Connecting a UDP socket sends nothing."""
    with suppress(OSError), socket.socket(socket.AF_INET6 if ":" in host else socket.AF_INET, socket.SOCK_DGRAM) as udp:
        udp.connect((host, 9))
        yield udp.getsockname()[0]
