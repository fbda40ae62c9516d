"""Examines a Swarm through one of its managers. `planner/doctor/` judges what is seen."""

from collections.abc import Awaitable, Callable, Sequence
from dataclasses import dataclass, replace

from skep.controller.clusters.registry import NO_SWARM
from skep.controller.clusters.registry_lookups import RegistryLookups
from skep.controller.clusters.topology import unplaced
from skep.controller.doctor.forming import Forming
from skep.controller.doctor.records import CheckupRecords
from skep.controller.node_facts.facts import NodeFacts
from skep.controller.node_facts.session import ProbeSession, gather_findings
from skep.controller.unsaved.finds import Finds
from skep.controller.volume_pins import Pins
from skep.model.docker.engine import Node
from skep.model.doctor.doctor import Check, Checkup, Finding
from skep.model.errors import NotFoundError, RefusedError
from skep.model.spec import WorkloadSpec
from skep.model.stack_backups.gaps import Gap, GapKind
from skep.planner.doctor import output, requests, subnets
from skep.planner.doctor.domain_checks import domain_findings
from skep.planner.doctor.firewall_checks import with_firewalls
from skep.planner.doctor.lost_images import loss_of, pinned_images
from skep.planner.doctor.mounts import mount_finding
from skep.planner.doctor.network_checks import network_findings
from skep.planner.doctor.node_checks import Context, Home, node_findings
from skep.planner.doctor.port_checks import port_findings
from skep.planner.doctor.problems import beside_maintenance, open_findings
from skep.planner.doctor.proxy_lines import proxy_suggestions
from skep.planner.doctor.public_traffic import encryption_suggestions, traffic_findings
from skep.planner.doctor.swarm_checks import swarm_findings
from skep.planner.stacks.samples import sample_findings
from skep.planner.volume_backups.records import old_copies_by_node
from skep.planner.volumes.sites import SwarmData, sites
from skep.ports import Clock

OVERLAY_GRACE_S = 10.0
"""The grace period of the overlay test, in which the nodes tell each other about a new container."""


@dataclass(frozen=True, slots=True)
class Doctor:
    """Runs checkups. UnavailableError and NotReadyError mean that no manager responds.

    `gaps` lists what would not come back after the loss of all hosts. A checkup shows those, but does not fail for
    them. `workloads` lists the declared workloads of a cluster. Only an installed server has `suggestions`, and reads
    `firewalls`. `login_for` returns a client's registry login for an image, or None for the login of skep's host.
    """

    facts: NodeFacts
    mounts: Finds
    records: CheckupRecords
    forming: Forming
    pins: Pins
    clock: Clock
    gaps: Callable[[str, SwarmData], Awaitable[tuple[Gap, ...]]]
    workloads: Callable[[str], Awaitable[Sequence[WorkloadSpec]]]
    login_for: Callable[[str], str | None]
    suggestions: Callable[[], Awaitable[tuple[str, ...]]] | None = None
    firewalls: Callable[[Sequence[Node]], Awaitable[list[Finding]]] | None = None

    async def examine(self, cluster: str, *, lists_gaps: bool = True) -> Checkup:
        """Make every check. With a schedule, this updates the problems, unless the Swarm is forming.

        Only `lists_gaps` asks registries about the running images, which may count against a pull limit.
        """
        await self._require_swarm(cluster)
        was_forming = await self.forming.is_forming(cluster)
        mounts = await self.mounts.look(cluster)
        async with self.facts.session(cluster) as session:
            nodes = session.nodes
            data, usage = await self._read(cluster)
            found = [*swarm_findings(nodes), *subnets.subnet_findings(usage)]
            workloads = await self.workloads(cluster)
            found += port_findings(data.services, workloads)
            found += sample_findings(workloads)
            checks = [
                self._check_nodes(session, data, usage),
                _check_networks(session, data, usage, workloads),
                session.overlays(nodes, OVERLAY_GRACE_S),
            ]
            found += await gather_findings(checks)
            found += (mount_finding(node, mounts) for node in nodes)
            if self.firewalls:
                found = with_firewalls(found, await self.firewalls(nodes))
            lasting = beside_maintenance(found, nodes)
            if not (was_forming or await self.forming.is_forming(cluster)):
                await self.records.update(
                    cluster, lambda old: replace(old, findings=open_findings(old.findings, lasting))
                )
        found.sort(key=lambda finding: ([*Check].index(finding.check), finding.network, finding.node, finding.node_id))
        passed = not any(finding.result.fails for finding in found)
        suggestions = await self.suggestions() if self.suggestions else ()
        suggestions += (*proxy_suggestions(data), *encryption_suggestions(nodes, usage))
        gaps = await self._gaps(cluster, data, workloads) if lists_gaps else ()
        return Checkup(cluster, self.clock.wall_s(), passed, tuple(found), gaps, suggestions)

    async def _gaps(self, cluster: str, data: SwarmData, workloads: Sequence[WorkloadSpec]) -> tuple[Gap, ...]:
        """The cluster's gaps, with the images that their registries have lost. The worst kinds come first."""
        gaps = [*await self.gaps(cluster, data)]
        registries = RegistryLookups(self.login_for)
        async with self.facts.jobs.manager(cluster) as manager:
            for image, services in pinned_images(data, {workload.name for workload in workloads}).items():
                if loss := loss_of(image, services, await registries.ask(manager, image)):
                    gaps.append(loss)
        return tuple(sorted(gaps, key=lambda gap: [*GapKind].index(gap.kind)))

    async def _require_swarm(self, cluster: str) -> None:
        """Raise unless the cluster exists, is a Swarm, and has a manager that responds."""
        jobs = self.facts.jobs
        if why := unplaced(cluster, await jobs.clusters.names()):
            raise NotFoundError(why)
        if jobs.static.has(cluster):
            kind = (await jobs.static.snapshot(cluster)).kind
            if kind in NO_SWARM:
                raise RefusedError(f"cluster {cluster} is not a Swarm: {NO_SWARM[kind]}")
        await jobs.clusters.manager(cluster)

    async def _read(self, cluster: str) -> tuple[SwarmData, subnets.Usage]:
        """Read the Swarm's objects from a manager, and work out the use of its subnets."""
        async with self.facts.jobs.manager(cluster) as manager:
            data = await self.pins.read(cluster, manager)
            tasks = [*data.tasks, *await manager.tasks({"runtime": ["attachment"]})]
            return data, subnets.live_usage(await manager.cluster_objects("network"), data.services, tasks, data.nodes)

    async def _check_nodes(self, session: ProbeSession, data: SwarmData, usage: subnets.Usage) -> list[Finding]:
        homes = self._homes(session.cluster, data)
        reports = await session.reports(homes)
        context = Context(session.cluster, self.clock.wall_s(), homes, subnets.balanced_services(usage, data.services))
        return [finding for node in session.nodes for finding in node_findings(node, reports[node.id], context)]

    def _homes(self, cluster: str, data: SwarmData) -> dict[str, Home]:
        """The node of each pinned volume, and the nodes with its old copies, by the volume's name.

        A pin keeps a service on the node that has its volume, so only that node's copy counts.
        """
        if cluster in self.pins.shared:  # all nodes see the same files
            return {}
        found = {}
        for site in sites(data):
            if site.pin and not site.pin.exempt and (site.pin.labelled or site.volume in data.pins):
                copies = old_copies_by_node(self.pins.transfers.document(cluster, site.volume), data.nodes)
                found[site.volume] = Home(site.pin.node_id, site.pin.node_name, frozenset(copies))
        return found


async def _check_networks(
    session: ProbeSession, data: SwarmData, usage: subnets.Usage, workloads: Sequence[WorkloadSpec]
) -> list[Finding]:
    """Check the hosts' own networks, and the way from visitors to the domains."""
    reports = await session.read(session.nodes, "network", requests.network_job, output.host_network)
    return [
        *network_findings(session.nodes, reports, usage),
        *traffic_findings(session.nodes, usage),
        *domain_findings(data, workloads, reports),
    ]
