"""Carries out the firewall's steps of an install. `planner/installation/firewall.py` decides the tables."""

from collections.abc import Mapping, Sequence

from skep.installation.hosts.host import Host, on_each_host
from skep.installation.surroundings import Console
from skep.installation.swarm_links import lost_links, working_links
from skep.model.errors import RejectedError, SkepError
from skep.model.hosts.firewall import FirewallTable
from skep.model.installation.installation import HostState
from skep.planner.installation.firewall import data_paths, early_tables, wanted_table, widened
from skep.planner.installation.steps import InstallStep
from skep.planner.installation.survey import InstallationSurvey, addresses


class FirewallSteps:
    """The firewall's steps of one install, on locked `hosts`.

    A host that cannot load its first table only gets a warning. A table that cannot be changed fails the install,
    because it would cut off a host that joins.
    """

    def __init__(self, survey: InstallationSurvey, hosts: Mapping[str, Host], console: Console) -> None:
        self._survey = survey
        self._hosts = hosts
        self._report = console.progress
        self._note = console.note
        self._states = {state.address: state for state in survey.hosts}
        self._unable: set[str] = set()

    async def open_ports(self, step: InstallStep) -> None:
        """Remove the tables, with their units."""

        async def remove(address: str) -> None:
            self._report(address, "removing the firewall")
            await self._hosts[address].remove_firewall()

        await on_each_host(step.hosts, remove)

    async def admit(self, step: InstallStep) -> None:
        """Load the tables that cannot cut a node off, and so need no test."""
        tables = early_tables(self._survey)
        await on_each_host(step.hosts, lambda address: self._load(address, tables[address], keeps=True))

    async def tighten(self, step: InstallStep) -> None:
        """Give running nodes the final table, and keep it only if they still reach each other."""
        table = await self._final_table()
        able = (self._states[address] for address in step.hosts if address not in self._unable)
        changing = [state for state in able if not state.firewall.keeps(table)]
        if not changing:
            return
        try:
            await self._try(addresses(changing), table)
        except SkepError as error:
            raise RejectedError(f"{error}\n{await self._roll_back(changing, table)}") from error
        loaded = [address for address in addresses(changing) if address not in self._unable]
        await on_each_host(loaded, lambda address: self._hosts[address].keep_firewall(table))

    async def _final_table(self) -> FirewallTable:
        """Examine the hosts again, since nodes have joined and left, and return the table for them."""
        wanted = self._survey.wanted
        listed = addresses(self._survey.listed)
        peers = (*wanted.listed, *data_paths(self._survey.listed))

        async def examine(address: str) -> None:
            self._states[address] = await self._hosts[address].examine(peers)

        await on_each_host(listed, examine)
        states = [self._states[address] for address in listed]
        if not any(state.traffic.nodes for state in states):
            raise RejectedError("no manager can list the nodes that the firewall must admit. Run `skep install` again")
        return wanted_table(wanted, states)

    async def _try(self, changing: Sequence[str], table: FirewallTable) -> None:
        """Load the table between two tests. Raises RejectedError if a link between nodes has stopped working."""
        hosts = [self._hosts[address] for address in addresses(self._survey.listed)]
        removed = {*self._states, *self._survey.silent}.difference(self._survey.wanted.listed)
        shut_out = table.lacking(removed)
        self._report("", "testing the overlay before the firewall changes")
        before = frozenset(link for link in await working_links(hosts) if link.peer not in shut_out)
        await on_each_host(changing, lambda address: self._load(address, table, keeps=False))
        self._report("", "testing the overlay again")
        if lost := await lost_links(hosts, before):
            raise RejectedError(
                f"the new firewall has cut these links: {', '.join(map(str, lost))}. If a node sends from another "
                "address, as behind NAT, add that to `firewall_allow` in skep.toml."
            )

    async def _load(self, address: str, table: FirewallTable, *, keeps: bool) -> None:
        host = self._hosts[address]
        self._report(address, "loading the firewall")
        try:
            await (host.keep_firewall(table) if keeps else host.try_firewall(table))
        except RejectedError as error:
            if self._states[address].firewall.live:
                raise
            self._unable.add(address)
            cause = " ".join(str(error).split())
            self._note("", f"warning: {cause}. Its ports stay open. Fix that, or set `firewall = false` in skep.toml")

    async def _roll_back(self, changed: Sequence[HostState], table: FirewallTable) -> str:
        """Put the old tables back, and describe the outcome for the user."""

        async def put_back(address: str) -> None:
            host = self._hosts[address]
            old = widened(self._states[address], table)
            await (host.try_firewall(old) if old else host.remove_firewall())

        try:
            await on_each_host(addresses(changed), put_back)
        except SkepError as error:
            return f"The firewall was not rolled back on all hosts, so run `skep install` again: {error}"
        return "The firewall was rolled back."
