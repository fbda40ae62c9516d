"""The interface through which an install examines and changes one host."""

import asyncio
from collections.abc import Awaitable, Callable, Collection, Iterable, Mapping, Sequence
from contextlib import AbstractAsyncContextManager
from pathlib import Path
from typing import Protocol

from skep.model.disks.disks import BuilderDisk, BuilderSample
from skep.model.errors import RefusedError, RejectedError, SkepError
from skep.model.hosts.firewall import FirewallTable
from skep.model.hosts.host_obstacles import HostObstacles
from skep.model.hosts.swarm_links import SwarmLink
from skep.model.installation.installation import HostState, Login, ManagerKey, Setup, Stamp
from skep.model.leadership import LeaderView

UP_S = 120.0
"""The time for a server to come up. A Swarm's election and skep's own take up to 35 s together."""


class LockedError(RefusedError):
    """Another command, the `holder`, has the lock of the host at `address`."""

    def __init__(self, address: str, holder: str, silence_s: float) -> None:
        super().__init__(
            f"{address} is locked by {holder}. The lock ends with that command, or {silence_s:g} s after its computer "
            "stops responding"
        )
        self.address = address
        self.holder = holder


class Host(Protocol):
    """One host of an installation, with the operations that examine and change it.

    Each operation looks before it acts, and can be repeated after a kill. Changes need the lock.

    Errors name the host. UnavailableError: it is out of reach, and the outcome is unknown. RejectedError: the
    operation has failed there. RefusedError: it would do harm, or the lock is not held, and nothing was changed.
    """

    @property
    def address(self) -> str:
        """Its address in the Swarm."""

    def lock(self, holder: str) -> AbstractAsyncContextManager[None]:
        """Keep other installs away, until the block ends or this laptop falls silent. The event loop may block.

        Waits for an operation that a killed install has left running. Raises LockedError, which names the other
        `holder`, and RejectedError without sudo.
        """

    def has_lock(self) -> bool:
        """Whether the lock is still held. Works while the event loop is blocked."""

    async def examine(self, peers: Collection[str] = ()) -> HostState:
        """Read the host's state. This changes nothing, and needs neither Python nor Docker.

        Its `traffic` is complete only with `peers`, the addresses of the installation's hosts.
        """

    async def examine_briefly(self) -> HostState:
        """Read only the stamp, the setup, the architecture, and the host's place in its Swarm."""

    async def obstacles(self) -> HostObstacles:
        """Read the settings, taken ports and firewalls that may be in the way of a Swarm or a service."""

    async def stamp(self, stamp: Stamp) -> None:
        """Record on the host which installation changes it, and at which serial."""

    # --- Keys

    async def make_key(self) -> str:
        """Return this manager's public key, which is made once."""

    async def authorize(self, keys: Collection[ManagerKey]) -> None:
        """Make these the only keys of skep's that the login accepts. See `keys_of`."""

    async def set_logins(self, logins: Collection[Login]) -> None:
        """Tell this manager's server how to log in to the hosts, without a restart. See `logins_of`."""

    async def try_logins(self, addresses: Collection[str]) -> Mapping[str, str]:
        """Log in to these hosts as this manager's server does. Returns the errors by address."""

    async def login_rules(self, client: str) -> Sequence[str]:
        """The settings of its sshd that may refuse the login from this address, such as `AllowUsers ann@10.0.0.1`."""

    # --- The firewall

    async def try_firewall(self, table: FirewallTable) -> None:
        """Replace the live table in one step, until the next boot. Installs nftables if `nft` is missing."""

    async def keep_firewall(self, table: FirewallTable) -> None:
        """Like `try_firewall`, but each boot loads the table too."""

    async def remove_firewall(self) -> None:
        """Remove the table, its file and its unit. nftables stays installed."""

    # --- The logs

    async def keep_logs(self, days: int) -> None:
        """Install or replace the keeper of the containers' logs, and see it work. It needs Python, and no Docker."""

    async def remove_kept_logs(self) -> None:
        """Remove the keeper and its files. Docker's own logs stay."""

    # --- The shutdown hook

    async def add_shutdown_hook(self) -> None:
        """Install or replace the hook that keeps containers with data when Docker stops. This restarts nothing."""

    # --- The server

    async def install_python(self) -> None:
        """Install the distribution's Python, unless it is there."""

    async def install_git(self) -> None:
        """Install the distribution's git, SSH client and CA certificates, unless they are there."""

    async def upload(self, build: str, archive: Path) -> None:
        """Send a .tar.gz of the contents of site-packages, unless the host has this build."""

    async def prepare(self, setup: Setup, files: Mapping[str, bytes]) -> None:
        """Write the settings for an uploaded build, and have it check them. The running server is not affected.

        `files` has `skep.toml`, and the files that it names by relative paths. Only root can read them.
        """

    async def switch(self, setup: Setup) -> None:
        """Start the server with a prepared setup, unless it responds with it. This takes over root's own unit.

        `wait_until_up` tells the result. Raises RefusedError if the kind of store would change.
        """

    async def wait_until_up(self, timeout_s: float = UP_S) -> LeaderView:
        """Wait until the server has read the store and sees a leader. Then keep its setup, and prune older ones.

        Raises RejectedError with the end of its log, at the timeout or once the server keeps exiting.
        """

    async def go_back(self) -> bool:
        """Start the last setup that came up, or the unit that was taken over. `wait_until_up` tells the result.

        Returns False, and changes nothing, if there is nothing to go back to.
        """

    async def remove_source(self) -> None:
        """Remove all settings with the installation's key, and the copy of the git repository.

        Raises RefusedError if the server uses such settings, or may go back to them.
        """

    async def back_up(self, copy_to: Path | None = None) -> str:
        """Run `skep backup`, and return the file's path on the host. `copy_to` gets a verified, private copy.

        The backup of a foreign skep needs a prepared setup with its kind of store.
        """

    async def move_store(self, setup: Setup) -> None:
        """Stop the server, move its SQLite store into the Swarm, and switch to this prepared setup, for good.

        `wait_until_up` tells the result. If the copy fails, the server starts again as it was.
        """

    async def set_state_aside(self) -> str:
        """Stop the server, and rename its state directory. Returns the new name, or "" if there was none."""

    async def remove_server(self) -> None:
        """Remove the server, with its builds, secrets and key. The host stays in the installation.

        Its state and backups go too, unless the store is this host's SQLite file. A foreign skep is left alone.
        """

    async def remove(self) -> None:
        """Remove the server, the managers' keys, the firewall, the kept logs, the hook and the stamp."""

    # --- Images, which need no lock

    async def image_ids(self, images: Collection[str]) -> Mapping[str, str]:
        """The IDs of those images that the host's Engine has, by name."""

    async def has_health_check(self, image: str) -> bool:
        """Whether an image of the host's Engine has a `HEALTHCHECK`, which may be its base image's."""

    async def builder_disk(self, images: Collection[str]) -> BuilderDisk:
        """Measure the disk of the images, and those of these images that the host has."""

    async def watch_builds(self, on_sample: Callable[[BuilderSample], None], *, yields: bool) -> None:
        """Until cancelled, report samples, and have the kernel kill the steps of builds first if memory runs out.

        With `yields`, the steps also leave busy CPUs to the containers.
        """

    async def rename_image(self, image: str, name: str) -> None:
        """Give an image another name in place of this one."""

    def engine_socket(self) -> AbstractAsyncContextManager[Path]:
        """A private socket on this computer that leads to the host's Engine, while the event loop runs."""

    # --- The Swarm

    async def recover_swarm(self, why: str) -> None:
        """Make this the Swarm's only manager, and note `why` in its journal. The address pool stays.

        Restarts Docker if that has lost its overlay networks.
        Raises RefusedError unless it is a manager without a quorum.
        """

    async def swarm_links(self) -> frozenset[SwarmLink]:
        """Try its links to the other nodes, and return those that work. This changes nothing, and needs no lock."""


async def on_each_host(hosts: Iterable[str], act: Callable[[str], Awaitable[None]]) -> None:
    """Act on the hosts at once. A failure cuts no other host short, and RejectedError then lists all failures."""
    results = await asyncio.gather(*map(act, hosts), return_exceptions=True)
    errors = [result for result in results if result is not None]
    for error in errors:
        if not isinstance(error, SkepError):
            raise error
    if errors:
        raise RejectedError("\n".join(map(str, errors)))
