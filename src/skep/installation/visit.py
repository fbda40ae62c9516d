"""Finds, locks and examines the hosts of an installation, for one command."""

from collections.abc import Callable, Collection, Mapping
from contextlib import AsyncExitStack, suppress
from functools import cache

from skep.installation.folder import Folder
from skep.installation.hosts.host import Host, LockedError, on_each_host
from skep.installation.surroundings import Connect
from skep.model.errors import RejectedError, SkepError, UnavailableError
from skep.model.installation.installation import Ancestry, HostState, Stamp
from skep.planner.installation.stamps import reached_stamp
from skep.specs.endpoints import SshTarget


class HostVisit(AsyncExitStack):
    """One command's logins to the hosts, their locks, and the states that it has read.

    It keeps the logins and locks until its block ends. Each address of `targets` has a state or an error.
    `on_locked` gets the address of each host that has been locked, once, before that is examined.
    `peers` are as in `Host.examine`. A visit that `is_brief` reads only the facts of `Host.examine_briefly`.
    """

    def __init__(
        self,
        folder: Folder,
        connect: Connect,
        holder: str,
        *,
        locks: bool,
        on_locked: Callable[[str], None] = lambda address: None,
        peers: Collection[str] = (),
        is_brief: bool = False,
    ) -> None:
        super().__init__()
        self.folder = folder
        self._connect = connect
        self._holder = holder
        self._locks = locks
        self._on_locked = cache(on_locked)
        self._ancestry_of = cache(folder.commit.ancestry_of)
        self._peers = peers
        self._is_brief = is_brief
        self.targets: dict[str, SshTarget] = {}
        self.hosts: dict[str, Host] = {}
        self.states: dict[str, HostState] = {}
        self.errors: dict[str, SkepError] = {}

    async def add_listed(self) -> None:
        """Visit the hosts in machines.yaml. Raises LockedError if another command has one of them."""
        await self._add({host.address: host.target for host in self.folder.hosts()})

    async def add_unlisted(self) -> None:
        """Visit the hosts that only the marker or the managers know."""
        await self._add(self.folder.installed_hosts())
        logins = [login for state in self.states.values() if self._is_current(state) for login in state.logins]
        await self._add({login.address: SshTarget(login.address, login.user, login.port) for login in logins})

    async def leave(self) -> None:
        """Release all locks, and forget the hosts. They can be added again."""
        await self.aclose()
        self.targets.clear()
        self.hosts.clear()
        self.states.clear()
        self.errors.clear()

    async def require_free(self, address: str) -> None:
        """Raise LockedError if another command still has this listed host. No other host sees a login."""
        targets = {host.address: host.target for host in self.folder.hosts() if host.address == address}
        async with self._connect(targets) as hosts:
            for host in hosts.values():
                with suppress(UnavailableError, RejectedError):  # adding the host reports these
                    async with host.lock(self._holder):
                        pass

    async def examine_again(self, more_peers: Collection[str] = ()) -> None:
        self._peers = {*self._peers, *more_peers}
        await on_each_host(list(self.states), self._examine)

    @property
    def own(self) -> list[HostState]:
        """The hosts that this installation has stamped, in the folder's order."""
        states = (self.states[address] for address in self.targets if address in self.states)
        return [state for state in states if state.stamp and state.stamp.installation == self.folder.marker.id]

    @property
    def folder_stamp(self) -> Stamp:
        """The last change that the folder's marker records."""
        marker = self.folder.marker
        return Stamp(marker.id, marker.serial, change=marker.change)

    @property
    def ancestry(self) -> Ancestry:
        """The place of the stamps' commits in the folder's history."""
        commits = frozenset(state.stamp.commit for state in self.own if state.stamp and state.stamp.commit)
        return self._ancestry_of(commits)

    @property
    def silent(self) -> dict[str, str]:
        """The hosts that could not be examined, with the texts of their errors, in the folder's order."""
        return {address: str(self.errors[address]) for address in self.targets if address in self.errors}

    async def _add(self, targets: Mapping[str, SshTarget]) -> None:
        """Connect to the hosts that are new to this visit, lock them if it locks, and examine them."""
        for address, target in targets.items():
            if address not in self.targets and (owner := self._current_owner(address, target)):
                self.targets[address] = target
                self.errors[address] = UnavailableError(f"its login now leads to {owner}")
        if new := {address: target for address, target in targets.items() if address not in self.targets}:
            self.targets |= new
            self.hosts |= await self.enter_async_context(self._connect(new))
            await on_each_host(new, lambda address: self._examine(address, locks=self._locks))
        for address in new:
            if isinstance(error := self.errors.get(address), LockedError):
                raise error

    def _current_owner(self, address: str, target: SshTarget) -> str:
        """The visited host that has this address or login now, or "". A second visit would meet its own lock."""
        for other, state in self.states.items():
            login = self.targets[other]
            if address in state.addresses or (login.host, login.port) == (target.host, target.port):
                return other
        return ""

    async def _examine(self, address: str, *, locks: bool = False) -> None:
        host = self.hosts[address]
        try:
            if locks:
                await self.enter_async_context(host.lock(self._holder))
                self._on_locked(address)
            self.states[address] = await (host.examine_briefly() if self._is_brief else host.examine(self._peers))
        except (UnavailableError, RejectedError, LockedError) as error:
            self.states.pop(address, None)
            self.errors[address] = error

    def _is_current(self, state: HostState) -> bool:
        """Whether the host has this installation's stamp, with the serial that the folder has reached or a higher one.

        A manager that has missed an install may know hosts that have left since.
        """
        stamp = state.stamp
        reached = reached_stamp(self.folder_stamp, self.own, self.ancestry)
        return stamp is not None and stamp.installation == reached.installation and stamp.serial >= reached.serial
