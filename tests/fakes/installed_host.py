"""Hosts for `skep install`, in memory. `tests/installation/test_host_contract.py` compares them with real ones."""

import asyncio
import itertools
from collections.abc import AsyncIterator, Callable, Collection, Mapping
from contextlib import asynccontextmanager
from dataclasses import dataclass, field, replace
from pathlib import Path
from typing import Any

from skep.installation.hosts.host import UP_S, LockedError
from skep.model.disks.disks import BuilderDisk, BuilderSample
from skep.model.errors import RefusedError, RejectedError, UnavailableError
from skep.model.hosts.firewall import FirewallTable, HostFirewall
from skep.model.hosts.host_obstacles import HostObstacles
from skep.model.hosts.swarm_links import SwarmLink
from skep.model.installation.installation import (
    Database,
    ForeignSkep,
    HostState,
    Login,
    ManagerKey,
    Membership,
    Setup,
    Stamp,
    StoreKind,
    why_not_up,
)
from skep.model.leadership import LeaderView
from skep.model.logs.kept_logs import LogKeeper
from skep.settings.installed import AGE_KEY_FILE
from tests.fakes.probes import ROOMY

_NUMBERS = itertools.count(1)


@dataclass
class FakeHosts:
    """The hosts of one test, which sets each `state.swarm` itself.

    hook: gets the address, the operation, and `before` or `after`. It may raise, as a kill. A move also has `midway`.
    changes: the address and name of each operation that has changed something.
    broken: the builds and settings whose server exits. `invalid`: those that fail the check.
    """

    hosts: dict[str, "FakeHost"] = field(default_factory=dict)
    hook: Callable[[str, str, str], None] = lambda *_: None
    changes: list[tuple[str, str]] = field(default_factory=list)
    broken: set[str] = field(default_factory=set)
    invalid: set[str] = field(default_factory=set)
    leader: str = ""

    def add(self, address: str, **state: Any) -> "FakeHost":
        """A new host, or a rebuilt one."""
        number = next(_NUMBERS)
        login = Login(address, "admin", 22, (f"ssh-ed25519 host{number}",))
        usual = HostState(login, address, f"machine{number}", "Debian", (address,), glibc=(2, 41), python=(3, 13))
        self.hosts[address] = FakeHost(self, replace(usual, **state))
        return self.hosts[address]

    def elect(self) -> str:
        """The leader of the store in the Swarm, or an empty string."""
        serving = [host for host in self.hosts.values() if host.served_store is StoreKind.SWARM]
        candidates = [host.address for host in serving if host.state.swarm.has_quorum]
        if self.leader not in candidates:
            self.leader = next(iter(candidates), "")
        return self.leader


class FakeHost:
    """Implements Host."""

    def __init__(self, network: FakeHosts, state: HostState) -> None:
        self._network, self.state = network, state
        self.is_dead, self.holder = False, ""
        self.refuses_logins = False
        self.only_client = ""
        self.firewall_error = ""
        self.keeper_error = ""
        self.routes: dict[str, str] = {}
        """Its source address towards each peer, if that is not its usual one."""
        self.in_the_way = HostObstacles()
        self.prepared: dict[Setup, Mapping[str, bytes]] = {}
        self._adopted: ForeignSkep | None = None
        self.links: frozenset[SwarmLink] = frozenset()
        self.images: dict[str, str] = {}
        self.checked_ids: set[str] = set()
        self.disk = ROOMY
        self.image_bytes = 0
        self.memory_kills = 0

    @property
    def address(self) -> str:
        return self.state.address

    @property
    def served_store(self) -> StoreKind | None:
        server = self.state.setup if self.state.is_running else self.state.foreign
        return server.store if server and not self.is_dead else None

    def change(self, **fields: Any) -> None:
        self.state = replace(self.state, **fields)

    @asynccontextmanager
    async def _operation(self, name: str, *, needs_lock: bool = True) -> AsyncIterator[None]:
        await asyncio.sleep(0)
        self._network.hook(self.address, name, "before")
        if self.is_dead or self.refuses_logins:
            raise UnavailableError(f"cannot log in to {self.address}: No route to host")
        if needs_lock and not self.holder:
            raise RefusedError(f"{self.address}: this command has lost its lock")
        before = self.state
        yield
        if self.state != before or name == "back_up":
            self._network.changes.append((self.address, name))
        self._network.hook(self.address, name, "after")

    def _require(self, condition: object, fault: str) -> None:
        if not condition:
            raise RejectedError(f"{self.address}: {fault}")

    @asynccontextmanager
    async def lock(self, holder: str) -> AsyncIterator[None]:
        async with self._operation("lock", needs_lock=False):
            if self.holder:
                raise LockedError(self.address, self.holder, silence_s=120)
        self.holder = holder
        try:
            yield
        finally:
            self.holder = ""

    def has_lock(self) -> bool:
        return bool(self.holder) and not self.is_dead

    async def examine(self, peers: Collection[str] = ()) -> HostState:
        async with self._operation("examine", needs_lock=False):
            saved = self.state.firewall.saved
            asked = {*peers, *(saved.data_paths if saved else ())}
            senders = (*self.state.traffic.senders, *(own for peer, own in self.routes.items() if peer in asked))
            state = replace(self.state, view=self._view(), traffic=replace(self.state.traffic, senders=senders))
            if state.database is Database.OPEN and not (state.setup or state.foreign):
                return replace(state, foreign=ForeignSkep("the state in /var/lib/skep"))
            return state

    async def examine_briefly(self) -> HostState:
        state = await self.examine()
        swarm = replace(state.swarm, stores=None, controllers=(), published=frozenset())
        brief = HostState(replace(state.login, host_keys=()), architecture=state.architecture, swarm=swarm)
        return replace(brief, has_docker=state.has_docker, stamp=state.stamp, setup=state.setup)

    def _view(self) -> LeaderView | None:
        if self.served_store is None:
            return None
        if self.served_store is StoreKind.SQLITE:
            return LeaderView(self.address, "leader", self.address, "", 1, "/var/lib/skep/skep.db")
        if not self.state.swarm.has_quorum:
            return LeaderView(self.address, "follower", "", "", 0, "swarm://prod", None, "the Swarm has no leader")
        leader = self._network.elect()
        role = "leader" if leader == self.address else "follower"
        return LeaderView(self.address, role, leader, f"{leader}:7538", 1, "swarm://prod")

    async def obstacles(self) -> HostObstacles:
        async with self._operation("examine", needs_lock=False):
            return self.in_the_way

    async def stamp(self, stamp: Stamp) -> None:
        async with self._operation("stamp"):
            self.change(stamp=stamp)

    async def make_key(self) -> str:
        async with self._operation("make_key"):
            self.change(key=self.state.key or f"ssh-ed25519 key{next(_NUMBERS)}")
            return self.state.key

    async def authorize(self, keys: Collection[ManagerKey]) -> None:
        async with self._operation("authorize"):
            self.change(authorized=frozenset(keys))

    async def set_logins(self, logins: Collection[Login]) -> None:
        async with self._operation("set_logins"):
            self.change(logins=frozenset(logins))

    async def try_logins(self, addresses: Collection[str]) -> Mapping[str, str]:
        async with self._operation("try_logins", needs_lock=False):
            return {address: "Permission denied" for address in addresses if not self.can_log_in(address)}

    async def login_rules(self, client: str) -> list[str]:
        async with self._operation("login_rules", needs_lock=False):
            return [f"AllowUsers {self.state.login.user}@{self.only_client}"] if self.only_client else []

    def can_log_in(self, address: str) -> bool:
        other, key = self._network.hosts[address], ManagerKey(self.address, self.state.key)
        if other.only_client not in ("", self.address):
            return False
        return not other.is_dead and other.state.login in self.state.logins and key in other.state.authorized

    async def try_firewall(self, table: FirewallTable) -> None:
        async with self._operation("try_firewall"):
            self._require(not self.firewall_error, self.firewall_error)
            self.change(firewall=replace(self.state.firewall, live=replace(table, senders={})))

    async def keep_firewall(self, table: FirewallTable) -> None:
        async with self._operation("keep_firewall"):
            self._require(not self.firewall_error, self.firewall_error)
            self.change(firewall=HostFirewall(replace(table, senders={}), table, loads_at_boot=True, has_files=True))

    async def remove_firewall(self) -> None:
        async with self._operation("remove_firewall"):
            self.change(firewall=HostFirewall())

    def admits(self, address: str) -> bool:
        table = self.state.firewall.live
        return table is None or not table.lacking([address])

    async def keep_logs(self, days: int) -> None:
        async with self._operation("keep_logs"):
            self._require(self.state.has_python, "Python is not installed")
            self._require(not self.keeper_error, self.keeper_error)
            self.change(log_keeper=LogKeeper(days))

    async def remove_kept_logs(self) -> None:
        async with self._operation("remove_kept_logs"):
            self.change(log_keeper=None)

    async def add_shutdown_hook(self) -> None:
        async with self._operation("add_shutdown_hook"):
            self.change(has_shutdown_hook=True)

    async def install_python(self) -> None:
        async with self._operation("install_python"):
            self.change(has_python=True)

    async def install_git(self) -> None:
        async with self._operation("install_git"):
            self.change(has_git=True)

    async def upload(self, build: str, archive: Path) -> None:
        async with self._operation("upload"):
            self._require(self.state.has_python, "Python is not installed")
            self.change(builds=self.state.builds | {build})

    async def prepare(self, setup: Setup, files: Mapping[str, bytes]) -> None:
        async with self._operation("prepare"):
            self._require(setup.build in self.state.builds, "the build is not uploaded")
            self._require(not {setup.build, setup.settings} & self._network.invalid, "unknown setting")
            self.prepared[setup] = files
            self.change(has_source=self.state.has_source or AGE_KEY_FILE in files)

    async def switch(self, setup: Setup) -> None:
        async with self._operation("switch"):
            self._require(setup in self.prepared or setup == self.state.setup, "the settings are not prepared")
            if self.state.setup and self.state.setup.store is not setup.store:
                raise RefusedError(f"{self.address}: its server has another kind of store")
            self._adopted = self.state.foreign or self._adopted
            if not (self.state.is_running and self.state.setup == setup):
                self._start(setup)

    def _start(self, setup: Setup) -> None:
        self.change(setup=setup, is_running=False, foreign=None)
        self._network.elect()
        database = Database.OPEN if setup.store is StoreKind.SQLITE else Database.CLOSED
        is_broken = {setup.build, setup.settings} & self._network.broken
        if not is_broken and self.state.database in (Database.ABSENT, database):
            self.change(is_running=True, database=database)
            if setup.store is StoreKind.SWARM and self.state.swarm.has_quorum:
                self._create_store()

    def _create_store(self) -> None:
        for host in self._network.hosts.values():
            if (swarm := host.state.swarm).id == self.state.swarm.id and swarm.has_quorum:
                host.change(swarm=replace(swarm, stores=swarm.stores or ("skep",)))

    async def wait_until_up(self, timeout_s: float = UP_S) -> LeaderView:
        async with self._operation("wait_until_up"):
            view = self._view()
            self._require(not why_not_up(view), f"the server did not come up: {why_not_up(view)}")
            assert view
            if (setup := self.state.setup) and self.state.is_switching:
                older = list(itertools.takewhile(lambda other: other != setup, self.prepared))
                for other in older:
                    if (setup.store, other.store) != (StoreKind.SQLITE, StoreKind.SWARM):
                        del self.prepared[other]
                unused = {other.build for other in older} - {other.build for other in self.prepared}
                self.change(last_up=setup, builds=self.state.builds - unused)
                self._adopted = None
            return view

    async def go_back(self) -> bool:
        async with self._operation("go_back"):
            if self._adopted:
                self.change(setup=None, is_running=False, foreign=self._adopted)
                self._adopted = None
            elif (last := self.state.last_up) and last.build and self.state.is_switching:
                self._start(last)
            else:
                return False
            return True

    async def remove_source(self) -> None:
        async with self._operation("remove_source"):
            keyed = {setup for setup, files in self.prepared.items() if AGE_KEY_FILE in files}
            if keyed & {self.state.setup, self.state.last_up}:
                raise RefusedError(f"{self.address}: its server still has a source")
            self.prepared = {setup: files for setup, files in self.prepared.items() if setup not in keyed}
            self.change(has_source=False)

    async def back_up(self, copy_to: Path | None = None) -> str:
        async with self._operation("back_up"):
            setup = self.state.setup or next(reversed(self.prepared), None)
            is_shared = setup and setup.store is StoreKind.SWARM
            can_read = self.state.swarm.stores if is_shared else self.state.database is Database.OPEN
            self._require(setup and can_read, "cannot back up the store")
            if copy_to:
                copy_to.touch(0o600)  # noqa: ASYNC240
                copy_to.write_bytes(b"SQLite format 3\0")  # noqa: ASYNC240
            return f"/var/lib/skep/backups/{next(_NUMBERS)}.db"

    async def move_store(self, setup: Setup) -> None:
        async with self._operation("move_store"):
            self._require(setup in self.prepared, "the settings are not prepared")
            state = self.state
            self._require(state.setup, "it has no server")
            if state.setup and state.setup.store is StoreKind.SQLITE:
                self.change(is_moving=True)
                self._require(state.swarm.has_quorum, "cannot move the store: the Swarm has no leader")
                self._require(state.is_moving or not state.swarm.stores, "cannot move the store: not empty")
                self._create_store()
                self.change(is_running=False, database=Database.CLOSED)
                self._network.hook(self.address, "move_store", "midway")
                self.change(last_up=None)
            if not (self.state.is_running and self.state.setup == setup):
                self._start(setup)
            self.change(is_moving=False)

    async def set_state_aside(self) -> str:
        async with self._operation("set_state_aside"):
            had_state = self.state.database is not Database.ABSENT
            self.change(is_running=False, is_moving=False, database=Database.ABSENT)
            return "/var/lib/skep.20260101T000000Z" * had_state

    async def remove_server(self) -> None:
        async with self._operation("remove_server"):
            self._remove_server()

    def _remove_server(self) -> None:
        setup, self.prepared = self.state.setup, {}
        if setup and setup.store is StoreKind.SWARM and self.state.database is Database.CLOSED:
            self.change(database=Database.ABSENT)
        self.change(setup=None, last_up=None, is_running=False, builds=frozenset(), key="", logins=frozenset())
        self.change(has_source=False)

    async def remove(self) -> None:
        async with self._operation("remove"):
            self._remove_server()
            self.change(stamp=None, authorized=frozenset(), is_moving=False, firewall=HostFirewall(), log_keeper=None)
            self.change(has_shutdown_hook=False)

    async def image_ids(self, images: Collection[str]) -> Mapping[str, str]:
        async with self._operation("image_ids", needs_lock=False):
            self._require(self.state.has_docker, "docker: not found")
        return {image: self.images[image] for image in images if image in self.images}

    async def has_health_check(self, image: str) -> bool:
        async with self._operation("has_health_check", needs_lock=False):
            self._require(image in self.images, f"No such image: {image}")
        return self.images[image] in self.checked_ids

    async def builder_disk(self, images: Collection[str]) -> BuilderDisk:
        async with self._operation("builder_disk", needs_lock=False):
            self._require(self.state.has_docker, "docker: not found")
        return BuilderDisk(self.disk, f"node-{self.address}", self.image_bytes if self.images.keys() & images else 0)

    async def watch_builds(self, on_sample: Callable[[BuilderSample], None], *, yields: bool) -> None:
        kills_before = self.memory_kills
        while True:
            on_sample(BuilderSample(self.disk, self.memory_kills - kills_before))
            await asyncio.sleep(0.2)

    async def rename_image(self, image: str, name: str) -> None:
        async with self._operation("rename_image", needs_lock=False):
            self.images[name] = self.images.pop(image)

    @asynccontextmanager
    async def engine_socket(self) -> AsyncIterator[Path]:
        """The path is the host's address, by which a fake bake finds the host."""
        self._require(self.state.has_docker, "docker: not found")
        yield Path(self.address)

    async def recover_swarm(self, why: str) -> None:
        async with self._operation("recover_swarm"):
            swarm = self.state.swarm
            if swarm.has_quorum or swarm.membership is not Membership.MANAGER:
                raise RefusedError(f"{self.address}: it is not a manager without a quorum")
            self.change(swarm=replace(swarm, managers=(self.address,), has_quorum=True, stores=("skep",)))

    async def swarm_links(self) -> frozenset[SwarmLink]:
        async with self._operation("swarm_links", needs_lock=False):
            return self.links
