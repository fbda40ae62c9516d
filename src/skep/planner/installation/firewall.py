"""Decides the firewall's table, and the hosts that must change theirs.

An install changes tables twice. Before any host joins, it makes the changes that cannot cut a node off: it widens the
nodes' tables, and gives the hosts outside the Swarm theirs. After all hosts have left, it *tightens*: it narrows
tables, and gives running nodes their first. Those are saved only after a test of the overlay.
"""

from collections.abc import Iterable, Sequence
from dataclasses import replace

from skep.model.hosts.firewall import DATA_PORT, GOSSIP_PORT, TCP_PORTS, FirewallTable, merged
from skep.model.installation.installation import HostState, Membership, newest_last
from skep.planner.installation.survey import InstallationSurvey, Wanted


def wanted_table(wanted: Wanted, hosts: Sequence[HostState]) -> FirewallTable:
    """The table that admits these hosts, all listed ones, the Swarm's other nodes, and the allowed subnets."""
    saved = (host.firewall.saved for host in newest_last(hosts))
    remembered = {address: own for table in saved if table for address, own in table.senders.items()}
    senders = {address: remembered.get(address, ()) for address in wanted.listed}
    senders |= {host.address: host.traffic.senders for host in hosts}
    sources = [*senders, *wanted.firewall.allowed]
    sources += (address for own in senders.values() for address in own)
    sources += (address for host in hosts for address in host.traffic.nodes)
    tcp_ports = TCP_PORTS.union(*(host.traffic.manager_ports for host in hosts))
    ssh_ports = {host.login.port for host in hosts}
    data_port = next((host.traffic.data_port for host in hosts if host.traffic.data_port), DATA_PORT)
    udp_ports = tuple(sorted({data_port, GOSSIP_PORT}))
    return FirewallTable(merged(sources), tuple(sorted(tcp_ports - ssh_ports)), udp_ports, senders, data_paths(hosts))


def data_paths(hosts: Iterable[HostState]) -> tuple[str, ...]:
    """The hosts' separate addresses for the overlays, which machines.yaml does not have."""
    return tuple(sorted({host.traffic.data_path for host in hosts} - {""}))


def lacks_routes(hosts: Sequence[HostState]) -> bool:
    """Whether a host has yet to tell its source towards the data paths, as one that is about to join them."""
    return bool(data_paths(hosts)) and not all(host.firewall.saved and host.firewall.saved.data_paths for host in hosts)


def widened(host: HostState, table: FirewallTable) -> FirewallTable | None:
    """The host's present table, with the sources of `table` added. None unless it has one both loaded and saved."""
    live = host.firewall.live
    saved = host.firewall.saved
    if live is None or saved is None:
        return None
    sources = merged((*live.sources, *saved.sources, *table.sources))
    return replace(table, sources=sources, tcp_ports=saved.tcp_ports, udp_ports=saved.udp_ports)


def to_open(survey: InstallationSurvey) -> list[HostState]:
    """The hosts that lose their table. With the firewall on, an interrupted install has left theirs untested."""
    if not survey.wanted.firewall.is_on:
        return [host for host in survey.hosts if host.firewall.exists]
    return [host for host in survey.hosts if host.firewall.live and not host.firewall.saved]


def early_tables(survey: InstallationSurvey) -> dict[str, FirewallTable]:
    """The tables to load before any host joins, by address. They need no quorum, which an old table may have cost."""
    if not survey.wanted.firewall.is_on:
        return {}
    table = wanted_table(survey.wanted, survey.hosts)
    tables = {}
    for host in survey.hosts:
        if host.swarm.membership is Membership.NONE:
            if host in survey.listed and not host.firewall.keeps(table):
                tables[host.address] = table
        elif (wider := widened(host, table)) and host.firewall.live and host.firewall.live.lacking(wider.sources):
            tables[host.address] = wider
    return tables


def to_tighten(survey: InstallationSurvey, *, has_leavers: bool) -> list[HostState]:
    """The hosts whose tables will still differ from the wanted one after `early_tables`."""
    if not survey.wanted.firewall.is_on:
        return []
    if has_leavers:
        return survey.listed
    table = wanted_table(survey.wanted, survey.hosts)
    early = early_tables(survey)
    return [host for host in survey.listed if early.get(host.address) != table and not host.firewall.keeps(table)]
