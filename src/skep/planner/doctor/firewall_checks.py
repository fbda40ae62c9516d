"""Judges the live table of a host's firewall, for `skep doctor` and for `skep status`."""

from collections.abc import Iterable
from dataclasses import dataclass

from skep.model.docker.engine import Node
from skep.model.doctor.doctor import Check, CheckResult, Finding
from skep.model.hosts.firewall import GOSSIP_PORT, FirewallTable
from skep.model.hosts.host_networks import own_addresses
from skep.model.suggest import INSTALL
from skep.model.swarm.nodes import address_of
from skep.model.views.overview import Attention, ProblemView
from skep.planner.doctor.node_checks import on_node
from skep.planner.explain.object_problems import listing

NOT_LOADED = "FirewallNotLoaded"
STALE = "FirewallStale"

SUGGESTION = (
    "skep can close the cluster's ports to all but its hosts. Write the subnet of the machines that it creates into "
    f"`firewall_allow` in skep.toml, and run `{INSTALL}`. If another firewall does that, write `firewall = false`."
)


@dataclass(frozen=True, slots=True)
class FirewallVerdict:
    """The finding `exposure` of the host at `address`. `reason` is that of its problem, or empty."""

    address: str
    finding: Finding
    reason: str = ""


def judge_table(address: str, node: Node, table: FirewallTable | None, nodes: Iterable[Node]) -> FirewallVerdict:
    """Judge the table of a host that should have one. It must admit all other `nodes`."""
    if table is None or GOSSIP_PORT not in table.tcp_ports or GOSSIP_PORT not in table.udp_ports:
        detail = "skep's firewall is not loaded or was edited, so the cluster's ports may be open"
        advice = f"run `{INSTALL}`, which loads it or says why it cannot. To go without, set `firewall = false`"
        return FirewallVerdict(address, on_node(Check.EXPOSURE, node, CheckResult.FAILED, detail, advice), NOT_LOADED)
    members = {*own_addresses(address_of(other) for other in nodes if other.id != node.id)} - {"0.0.0.0"}
    if lacking := table.lacking(sorted(members)):
        detail = f"its firewall does not admit {listing(lacking)}, so containers there cannot reach this host's"
        advice = f"run `{INSTALL}` in the installation's folder"
        return FirewallVerdict(address, on_node(Check.EXPOSURE, node, CheckResult.FAILED, detail, advice), STALE)
    detail = f"skep's firewall closes the ports {table.ports_text} to outsiders"
    return FirewallVerdict(address, on_node(Check.EXPOSURE, node, CheckResult.OK, detail))


def unread_table(address: str, node: Node, error: str) -> FirewallVerdict:
    """The verdict on a host whose table could not be read. A node that is down fails another check."""
    result = CheckResult.UNKNOWN if node.state == "ready" else CheckResult.NOT_CHECKED
    return FirewallVerdict(address, on_node(Check.EXPOSURE, node, result, error, "check the servers' login to it"))


def firewall_problem(cluster: str, verdict: FirewallVerdict) -> ProblemView:
    """The verdict as a problem. Each host has at most one."""
    finding = verdict.finding
    return ProblemView(
        id=f"firewall/{cluster}/{verdict.address}",
        attention=Attention.NEEDS_YOU,
        kind="node",
        subject=f"{cluster}/{finding.node_id}",
        name=finding.node,
        reason=verdict.reason,
        cause=finding.detail,
        cluster=cluster,
        advice=f"{finding.advice[:1].upper()}{finding.advice[1:]}.",
        command=INSTALL,
    )


def with_firewalls(found: Iterable[Finding], firewalls: Iterable[Finding]) -> list[Finding]:
    """A checkup's findings, in which a node's firewall takes the place of the guess from its addresses."""
    by_node = {finding.node_id: finding for finding in firewalls}
    return [by_node.get(finding.node_id, finding) if finding.check is Check.EXPOSURE else finding for finding in found]
