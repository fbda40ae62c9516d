"""Runs `skep uninstall`: saves a backup, and removes the servers and their keys. The Swarm runs on."""

from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass
from pathlib import Path

from skep.installation.hosts.host import on_each_host
from skep.installation.surroundings import Console
from skep.installation.visit import HostVisit
from skep.model.errors import RefusedError, RejectedError, SkepError
from skep.model.installation.installation import HostState, StoreKind
from skep.planner.installation.refusals import about, split_refusal
from skep.planner.installation.stamps import old_folder_refusal
from skep.planner.installation.steps import leads
from skep.planner.installation.survey import addresses, named, store_of
from skep.planner.installation.text import OPEN_PORTS, REMOVE_LOGS
from skep.specs.endpoints import SshTarget

CONSEQUENCES = (
    "Backups, scheduled jobs and alerts end, and so do skep's repairs and patch rounds.",
    "The Swarm runs on, with its services, volumes and secrets.",
)


@dataclass
class Uninstaller:
    """One run of `skep uninstall`.

    `open_work` asks a server for the work that would stay half done. `backup` is the file to save, or None for none.
    """

    visit: HostVisit
    console: Console
    open_work: Callable[[SshTarget], Sequence[str]]
    backup: Path | None
    force: bool = False
    overwrite: bool = False
    is_dry: bool = False

    async def run(self) -> bool:
        """Uninstall, and return whether a host had anything to remove. Raises a SkepError if a host was skipped."""
        async with self.visit as visit:
            await visit.add_listed()
            await visit.add_unlisted()
            if visit.own:
                _refuse([*self._obstacles(), *self._work_obstacles()])
                self.console.show({"Hosts": list(self._plan())}, [*CONSEQUENCES, *self._state_notes()])
            if visit.own and not self.is_dry:
                self.console.confirm()
                await self._back_up()
                _refuse(self._work_obstacles())  # a schedule may have come due during the question
                await self._remove()
        if visit.silent:
            skipped = (f"skipped {about(address, why)}" for address, why in visit.silent.items())
            advice = "A skipped host keeps its server and keys. Once it answers, run `skep uninstall` again."
            raise RejectedError("\n".join([*skipped, advice]))
        return bool(visit.own)

    @property
    def _servers(self) -> list[HostState]:
        """The hosts that have a server: the leader first, then the others that are up."""
        servers = (host for host in self.visit.own if host.setup)
        return sorted(servers, key=lambda host: (not leads(host), not host.is_up))

    def _obstacles(self) -> Iterator[str]:
        """The reasons to refuse that the folder and the hosts give."""
        hosts = self.visit.own
        if not self.overwrite:
            yield from old_folder_refusal(self.visit.folder_stamp, hosts, self.visit.ancestry)
            if self._is_other_site():
                yield (
                    f"this folder may be a copy for another site: it lacks the hosts or the Swarm of the servers on "
                    f"{named(self._servers)}. To remove them anyway, add --overwrite"
                )
        yield from split_refusal(hosts)
        if moving := [host for host in hosts if host.is_moving]:
            yield f"the store of {named(moving)} is on its way into the Swarm. Finish that with `skep install`"
        absent = {key.address for host in hosts for key in host.authorized} & self.visit.silent.keys()
        if self.backup and absent and not self._servers:
            yield f"cannot save a backup while {', '.join(sorted(absent))} is unresponsive. To skip it, add --no-backup"

    def _is_other_site(self) -> bool:
        """Whether the folder lists none of the stamped hosts, or records another Swarm than a server's."""
        folder = self.visit.folder
        recorded = folder.marker.swarm_id
        is_listed = any(host.address in addresses(self.visit.own) for host in folder.hosts())
        return any(not is_listed or (recorded and host.swarm.id not in ("", recorded)) for host in self._servers)

    def _work_obstacles(self) -> list[str]:
        """The reasons to refuse that the server's unfinished work gives."""
        if self.force or not self._servers or not self._servers[0].is_up:
            return []
        work = self.open_work(self.visit.targets[self._servers[0].address])
        return [*work, "Services could stay stopped, or a node drained. Wait, or add --force"] if work else []

    def _plan(self) -> Iterator[str]:
        if self._servers:
            yield f"save skep's state on this computer, in {self.backup}" if self.backup else "save no backup"
            yield f"remove the server, with its key and secrets: {named(self._servers)}"
        yield f"remove the managers' keys: {named(self.visit.own)}"
        if guarded := [host for host in self.visit.own if host.firewall.exists]:
            yield f"{OPEN_PORTS}: {named(guarded)}"
        if keeping := [host for host in self.visit.own if host.log_keeper]:
            yield f"{REMOVE_LOGS}: {named(keeping)}"
        if hooked := [host for host in self.visit.own if host.has_shutdown_hook]:
            yield f"remove Docker's hook, so that a reboot deletes data outside volumes: {named(hooked)}"
        yield from (f"skip {about(address, why)}" for address, why in self.visit.silent.items())

    def _state_notes(self) -> Iterator[str]:
        """The notes on where skep's state stays afterwards."""
        if keepers := [host for host in self._servers if store_of(host) is StoreKind.SQLITE]:
            yield f"skep's state stays in /var/lib/skep on {named(keepers)}. `skep install --adopt` continues with it."
        elif self._servers:
            yield "skep's state stays in the Swarm. `skep install` continues with it."
            yield "The backups of it that installs have made in /var/lib/skep/backups are removed."

    async def _back_up(self) -> None:
        """Save a backup from the first server that can make one. Raises RefusedError if all fail."""
        if not self.backup:
            return
        errors = []
        for address in addresses(self._servers):
            try:
                await self.visit.hosts[address].back_up(self.backup)
            except SkepError as error:
                errors.append(str(error))
            else:
                self.console.note("", f"saved skep's state in {self.backup}. It holds secrets: do not commit it")
                return
        if errors:
            _refuse([*errors, "To go without a backup, add --no-backup"])

    async def _remove(self) -> None:
        """Remove the servers, and then the managers' keys.

        The leader's server goes last, so that no other takes over. The keys outlast all servers.
        """

        async def remove_server(address: str) -> None:
            self.console.progress(address, "removing the server")
            await self.visit.hosts[address].remove_server()

        async def release(address: str) -> None:
            self.console.progress(address, "removing the managers' keys")
            await self.visit.hosts[address].remove()

        try:
            await on_each_host(addresses(self._servers[1:]), remove_server)
            await on_each_host(addresses(self._servers[:1]), remove_server)
            await on_each_host(addresses(self.visit.own), release)
        except SkepError as error:
            raise RejectedError(f"{error}\nTo remove the rest, run `skep uninstall` again.") from error


def _refuse(reasons: Sequence[str]) -> None:
    if reasons:
        raise RefusedError("\n".join([*reasons, "Nothing was removed."]))
