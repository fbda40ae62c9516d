"""Observes the Swarm and the host, as far as the present step of a round needs them."""

import asyncio
from collections.abc import Awaitable, Callable, Collection, Mapping, Sequence
from dataclasses import dataclass, replace
from random import Random

from skep.controller.clusters.registry import ClusterRegistry
from skep.controller.domains.urls import Urls
from skep.controller.loop.backend import DrainScope
from skep.controller.loop.observations import Observations
from skep.controller.loop.supervisor import Supervisor
from skep.controller.maintenance.blocks import MaintenanceBlocks
from skep.controller.node_facts.facts import NodeFacts
from skep.controller.operations.drain_queue import DrainQueue
from skep.controller.operations.node_engines import NodeEngines
from skep.controller.operations.nodes import LIST_S
from skep.controller.state.specs import SpecCatalog
from skep.controller.state.volume_transfers import TransferRecords
from skep.controller.workloads.swarm.group_readiness import Readiness
from skep.model.docker.engine import ALIVE_STATES, WANTED_STATES, Node
from skep.model.domains.held_requests import without_carriers
from skep.model.errors import RefusedError, SkepError, StaleTermError, UnavailableError, shortened
from skep.model.maintenance import PortReply, RoundStep, StoredRound
from skep.model.plan import ActionKind
from skep.model.sandboxes import SANDBOX_LABEL
from skep.model.spec import Kind
from skep.model.swarm.nodes import address_of, serves
from skep.model.swarm.service_drain import is_updating
from skep.node_drain import NodeDrain
from skep.planner.explain.object_problems import listing
from skep.planner.maintenance.steps import RoundFacts, command_id, needs_urls, ports_to_try
from skep.planner.volume_backups.reports import subject_of
from skep.planner.volumes.sites import SwarmData
from skep.ports import Clock, Engines, HostControl
from skep.system.logs import log

MESSAGE_MAX = 1000

HOST_S = 900.0
"""The longest observation of a host. The test of its overlay takes longest, and may first wait for a checkup."""


@dataclass(frozen=True, slots=True)
class MaintenanceParts:
    """The dependencies of all rounds.

    `scope` returns a cluster's `DrainScope`, which names the groups that share its Swarm.
    """

    catalog: SpecCatalog
    observations: Observations
    clusters: ClusterRegistry
    engines: Engines
    node_engines: NodeEngines
    host_control: HostControl | None
    queue: DrainQueue
    transfers: TransferRecords
    holds: MaintenanceBlocks
    groups: Readiness
    scope: Callable[[str], Awaitable[DrainScope]]
    node_facts: NodeFacts
    urls: Urls
    clock: Clock
    rng: Random
    supervisor: Supervisor

    @property
    def hosts(self) -> HostControl:
        if self.host_control is None:
            raise RefusedError("this server cannot log in to hosts")
        return self.host_control

    def steps(self, cluster: str) -> NodeDrain:
        """The steps that drain, pause and activate the cluster's nodes, and move their replicas."""
        return NodeDrain(self.clusters, cluster, self.clock, self.rng)

    async def swarm(self, cluster: str, *, only_nodes: bool = False) -> SwarmData:
        """List the nodes, the services outside sandboxes, and the tasks that should run.

        Raises UnavailableError after a timeout.
        """
        try:
            async with asyncio.timeout(LIST_S if only_nodes else 3 * LIST_S):
                manager = await self.clusters.manager(cluster)
                if only_nodes:
                    return SwarmData(await manager.nodes(), (), (), {})
                listed = without_carriers(await manager.services())
                services = [service for service in listed if SANDBOX_LABEL not in service.labels]
                tasks = await manager.tasks({"desired-state": sorted(WANTED_STATES)})
                return SwarmData(await manager.nodes(), services, tasks, {})
        except TimeoutError:
            self.clusters.doubt(cluster)
            raise UnavailableError(f"the managers of cluster {cluster} do not respond") from None
        except UnavailableError:
            self.clusters.doubt(cluster)
            raise


def error_text(error: SkepError | TimeoutError) -> str:
    """The message of a failed call, for a round."""
    return shortened(str(error) or "no response", MESSAGE_MAX)


async def observe(parts: MaintenanceParts, stored: StoredRound) -> RoundFacts:
    """Collect the facts for the round's present step. The first error becomes one of the facts.

    Each part is read on its own: the host may respond while the managers do not, and the reverse. The Swarm is read
    after the host, so that its state is fresh.
    """
    facts = RoundFacts(0.0)
    for read in (_observe_host, _observe_swarm, _observe_ports, _observe_urls):
        try:
            async with asyncio.timeout(HOST_S):
                facts = await read(parts, stored, facts)
        except StaleTermError:
            raise
        except (SkepError, TimeoutError) as error:
            facts = replace(facts, error=facts.error or error_text(error))
    return replace(facts, now_s=parts.clock.wall_s())


async def _observe_host(parts: MaintenanceParts, stored: StoredRound, facts: RoundFacts) -> RoundFacts:
    """Add the facts that come from the present node itself: its boot, its command, its engine or its network."""
    round = stored.round
    visit = stored.visit
    match round.step:
        case RoundStep.DRAIN if not visit.endpoint:
            node = (await parts.swarm(round.cluster, only_nodes=True)).node(round.node_id)
            endpoint = await parts.node_engines.login_of(round.cluster, node) if node else ""
            boot = await parts.hosts.boot(endpoint) if endpoint else None
            # `RoundFacts.predict` uses the finds that this search stores.
            await parts.queue.finds.look(round.cluster, node_id=round.node_id)
            return replace(facts, endpoint=endpoint, boot=boot)
        case RoundStep.RUN | RoundStep.ACTIVATE if _needs_command(stored):
            return replace(facts, command=await parts.hosts.command(visit.endpoint, command_id(round, visit.attempt)))
        case RoundStep.REBOOT:
            return replace(facts, boot=await parts.hosts.boot(visit.endpoint))
        case RoundStep.RETURN:
            return replace(facts, engine=await parts.engines.engine(visit.endpoint).info())
        case RoundStep.TEST if not (round.cancelled_by or visit.is_forced):
            fault = await parts.node_facts.forwarding_fault(round.cluster, round.node_id)
            return replace(facts, network=fault or await parts.node_facts.overlay_of(round.cluster, round.node_id))
    return facts


def _needs_command(stored: StoredRound) -> bool:
    """Whether the present step needs the state of the user's command on the host."""
    round = stored.round
    visit = stored.visit
    if round.step is RoundStep.RUN:
        return bool(round.work.run) and not visit.has_run
    return visit.awaits_command and not round.cancelled_by


async def _observe_swarm(parts: MaintenanceParts, stored: StoredRound, facts: RoundFacts) -> RoundFacts:
    """Add the managers' view, the transfers that need nodes, and the progress of a drain or a move."""
    round = stored.round
    cluster = stored.round.cluster
    only_nodes = round.step in (RoundStep.RUN, RoundStep.REBOOT, RoundStep.RETURN, RoundStep.ACTIVATE, RoundStep.TEST)
    swarm = await parts.swarm(cluster, only_nodes=only_nodes)
    node = swarm.node(stored.move.source_id if stored.move else round.node_id)
    if round.step in (RoundStep.CHECK, RoundStep.DRAIN, RoundStep.SPREAD):
        busy = parts.transfers.busy_nodes(cluster).items()
        transfers = {node_id: subject_of(transfer) for node_id, transfer in busy}
        if parts.holds.is_starting_backup(cluster):  # its node is not known yet, so all nodes count as busy
            transfers = {other.id: "a backup that is starting" for other in swarm.nodes} | transfers
        facts = replace(facts, transfers=transfers, predict=await parts.queue.predictor(cluster, stored.round.losses))
    if node and round.step in (RoundStep.DRAIN, RoundStep.RUN, RoundStep.REBOOT):
        tasks = await parts.steps(cluster).tasks_on(node)
        count = sum(task.state in ALIVE_STATES for task in tasks)
        facts = replace(facts, tasks_here=count, trouble=parts.queue.detail(cluster, node))
    if node and round.step is RoundStep.MOVE:
        facts = replace(facts, trouble=await parts.steps(cluster).moves.failure(node))
    return replace(facts, swarm=swarm)


async def _observe_ports(parts: MaintenanceParts, stored: StoredRound, facts: RoundFacts) -> RoundFacts:
    """Add the replies of the published ports that the present step tests."""
    if facts.swarm is None:
        return facts
    wanted = ports_to_try(stored, facts.swarm)
    tried = []
    up = sorted(filter(serves, facts.swarm.nodes), key=lambda node: node.name)
    for node in up:
        if ports := [port for port in wanted if port.node_id == node.id]:
            peers = [peer for peer in up if peer is not node and peer.id not in stored.round.ignored]
            replies = await _try_ports(parts, stored.round.cluster, node, {port.number for port in ports}, peers)
            tried += [replace(port, reply=replies[port.number]) for port in ports]
    return replace(facts, ports=tried)


async def _observe_urls(parts: MaintenanceParts, stored: StoredRound, facts: RoundFacts) -> RoundFacts:
    if facts.swarm and needs_urls(stored, facts.swarm):
        return replace(facts, urls=await parts.urls.probe_cluster(stored.round.cluster))
    return facts


async def _try_ports(
    parts: MaintenanceParts, cluster: str, node: Node, ports: Collection[int], peers: Sequence[Node]
) -> Mapping[int, PortReply]:
    """Connect to the node's ports from the first of the `peers` that can do it, or else from this server.

    This server is the last choice: it may run on the node, or outside the nodes' network.
    """
    for peer in peers:
        try:
            endpoint = await parts.node_engines.login_of(cluster, peer)
            return await parts.hosts.try_ports(endpoint, address_of(node), ports)
        except StaleTermError:
            raise
        except SkepError as error:
            log.debug("cannot try ports from a node", node=peer.name, error=str(error))
    return await parts.hosts.try_ports("", address_of(node), ports)


async def with_competing_work(parts: MaintenanceParts, scope: DrainScope, facts: RoundFacts) -> RoundFacts:
    """Add the work for which a round waits: drains and rollouts of groups, and updates of services.

    The caller keeps the groups from planning until it has decided.
    """
    observations = parts.observations
    groups = await parts.catalog.list(Kind.GROUP)
    busy = await parts.groups.moves(scope.cluster, groups) or await observations.drains().held_by_groups(scope)
    services = facts.swarm.services if facts.swarm else ()
    names = {service.name for service in services if is_updating(service)}
    for key in observations.keys_on(scope.cluster):
        if key.kind is not Kind.WORKLOAD:
            continue
        # The ledger lists the actions that skep has begun. Swarm may not show such an update yet.
        record = await observations.record(key)
        if any(entry.kind is ActionKind.UPDATE for entry in record.ledger.entries):
            names.add(key.name)
    return replace(facts, busy=busy, releasing=f"{listing(sorted(names))} is being updated" if names else "")
