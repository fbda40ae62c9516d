"""Rounds of maintenance, which run a command on each host of a Swarm and reboot it.

The docstrings of `Work`, `NodeOutage`, `DomainOutage`, `RoundNode`, `RoundPlan` and `Round` become OpenAPI
descriptions, so they use the JSON field names.
"""

from dataclasses import dataclass, field
from enum import StrEnum
from typing import Literal

from skep.model.domains.urls import UrlView

Reboot = Literal["never", "if-required", "always"]

COMMAND_S = 3600.0
"""The default timeout of the command on a host."""

REBOOT_S = 900.0
"""The default time for a host to return after a reboot."""

WINDOW_S = 4 * 3600.0
"""The default time after its due time in which a scheduled round begins its nodes."""

COMMAND_MAX = 16_000
"""The longest command, in characters. A longer script belongs in a file on the hosts."""


def command_fault(text: str) -> str:
    """The reason why a shell cannot get this command, or ""."""
    if text and not text.strip():
        return "must not be blank"
    if "\0" in text or any("\ud800" <= character <= "\udfff" for character in text):
        return "must be text without NUL characters"
    return f"must have at most {COMMAND_MAX} characters" if len(text) > COMMAND_MAX else ""


@dataclass(frozen=True, slots=True)
class Work:
    """The work on each host: `run` is a command for root's shell, or empty.

    The round stops if the command takes more than `timeoutSeconds`, or a reboot more than `rebootTimeoutSeconds`.
    """

    run: str = field(default="", repr=False)
    reboot: Reboot = "never"
    timeout_s: float = COMMAND_S
    reboot_timeout_s: float = REBOOT_S


@dataclass(frozen=True, slots=True)
class MaintenancePolicy:
    """A group's scheduled rounds. No node begins later than `window_s` after the due time."""

    schedule: str
    work: Work
    timezone: str = ""
    window_s: float = WINDOW_S
    allow_outages: bool = False


@dataclass(frozen=True, slots=True)
class RoundRequest:
    """A request for a round. `nodes` and `ignored` have any names of nodes, and no `nodes` stands for all.

    `losses` are the services whose data outside volumes may be lost.
    A schedule's request names its `group`, and the wall time at which its window ends.
    """

    cluster: str
    work: Work
    who: str
    why: str = ""
    nodes: tuple[str, ...] = ()
    ignored: tuple[str, ...] = ()
    force: bool = False
    group: str = ""
    window_end_s: float = 0.0
    losses: tuple[str, ...] = ()


class RoundStep(StrEnum):
    """The steps of each node, in order, and then those that spread the replicas again."""

    CHECK = "check"
    DRAIN = "drain"
    RUN = "run"
    REBOOT = "reboot"
    RETURN = "return"
    ACTIVATE = "activate"
    TEST = "test"
    SETTLE = "settle"
    SPREAD = "spread"
    MOVE = "move"


class RoundState(StrEnum):
    """The state of a round. A stopped round has not ended: it can be resumed or cancelled."""

    RUNNING = "running"
    STOPPED = "stopped"
    SUCCEEDED = "succeeded"
    CANCELLED = "cancelled"


class NodeProgress(StrEnum):
    """How far a round is with one node."""

    PENDING = "pending"
    BEGUN = "begun"
    DONE = "done"
    SKIPPED = "skipped"


@dataclass(frozen=True, slots=True)
class NodeOutage:
    """An outage of `service`, or of the managers if that is empty.

    `isBrief`: it ends once a replacement runs elsewhere. That needs no force, nor does a wait for a pinned volume.
    `leavesData`: the service would start without its data on another node. No scheduled round accepts that.
    `losesFiles`, `isUnseen`: as in the effects of a drain. Only `acceptLoss` accepts that.
    """

    service: str
    detail: str
    needs_force: bool = True
    leaves_data: bool = False
    loses_files: bool = False
    is_brief: bool = False
    is_unseen: bool = False

    def __str__(self) -> str:
        return f"{self.service}: {self.detail}" if self.service else self.detail


@dataclass(frozen=True, slots=True)
class DomainOutage:
    """A reason why `domain` is down during the turn of the node named `node`: the outage of `service`.

    Without `isCertain`, skep only suspects that the domain needs that service.
    """

    domain: str
    node: str
    service: str
    detail: str
    is_certain: bool = True


@dataclass(frozen=True, slots=True)
class RoundNode:
    """A node in a round. `role` is manager, leader or worker. `note` says why it is skipped, or what was done.

    `hasLeft`: it is skipped because it is no longer in the Swarm.
    """

    id: str
    name: str
    role: str
    state: NodeProgress = NodeProgress.PENDING
    note: str = ""
    outages: tuple[NodeOutage, ...] = ()
    has_left: bool = False


@dataclass(frozen=True, slots=True)
class RoundPlan:
    """The nodes of a round, in order. It starts only if there are no `obstacles`.

    `urls` have the cluster's domains, just probed. `domainOutages` are in the order of the nodes.
    `proxyNodes` names the nodes that run a proxy. A domain whose DNS leads to one node alone is also down in its turn.
    """

    cluster: str
    nodes: tuple[RoundNode, ...]
    warnings: tuple[str, ...] = ()
    obstacles: tuple[str, ...] = ()
    urls: tuple[UrlView, ...] = ()
    domain_outages: tuple[DomainOutage, ...] = ()
    proxy_nodes: tuple[str, ...] = ()


@dataclass(frozen=True, slots=True)
class Round:
    """A round of maintenance. Times are wall times, or 0.

    `nodeId` is the node that it works on, if any, and `message` says what its `step` waits for.
    `error` says why it has stopped, and `output` has the last lines of the command on that node.
    `ignored` are the IDs of the nodes that may be down. `force` accepts all outages.
    `losses` are the services that may lose their data outside volumes.
    A scheduled round has a `group`, and begins no node after `windowEndSeconds`.
    `cancelledBy` is set from the request on. `moved` counts the replicas that were spread again.
    """

    id: str
    cluster: str
    work: Work
    who: str
    why: str
    created_s: float
    nodes: tuple[RoundNode, ...]
    warnings: tuple[str, ...] = ()
    ignored: tuple[str, ...] = ()
    force: bool = False
    group: str = ""
    window_end_s: float = 0.0
    state: RoundState = RoundState.RUNNING
    step: RoundStep = RoundStep.CHECK
    node_id: str = ""
    message: str = ""
    error: str = ""
    output: str = field(default="", repr=False)
    cancelled_by: str = ""
    moved: int = 0
    ended_s: float = 0.0
    losses: tuple[str, ...] = ()

    @property
    def is_open(self) -> bool:
        return self.state in (RoundState.RUNNING, RoundState.STOPPED)

    @property
    def node(self) -> RoundNode | None:
        return next((node for node in self.nodes if node.id == self.node_id), None)


# --- What only the store has


@dataclass(frozen=True, slots=True)
class Visit:
    """The progress on the present node. It outlives a stop, so that a resumed round repeats nothing that succeeded.

    is_impatient: the next node may be any that is free, whatever its role.
    is_forced: a user has told the round to override its current obstacle.
    is_given_up: the node only has to be activated.
    watched: the IDs of the services that had replicas on it, and lacked none.
    accepted: the names of the services that may have an outage.
    brief: those of them that start again on other nodes.
    clients: the names of the services that may crash for the lack of them.
    may_halt_swarm: the managers may have one too.
    attempt: the number of the command's attempts that have failed.
    boot_id: the boot that is to end. It is stored before the reboot is requested.
    reboot_reason: why the host still needs a reboot after its turn.
    has_tried_ports: the published ports and the URLs have answered in the present step.
    dependants: the names of the services whose runs would fail while the node is out.
    has_awaited_runs: those that were due just before the turn have had a moment to show their tasks.
    """

    is_impatient: bool = False
    is_forced: bool = False
    is_given_up: bool = False
    endpoint: str = ""
    version: str = ""
    watched: tuple[str, ...] = ()
    accepted: tuple[str, ...] = ()
    may_halt_swarm: bool = False
    is_queued: bool = False
    attempt: int = 0
    is_started: bool = False
    has_run: bool = False
    boot_id: str = ""
    has_rebooted: bool = False
    reboot_reason: str = ""
    has_tried_ports: bool = False
    dependants: tuple[str, ...] = ()
    has_awaited_runs: bool = False
    brief: tuple[str, ...] = ()
    clients: tuple[str, ...] = ()

    @property
    def awaits_command(self) -> bool:
        """Whether the command has started, and its end was not seen."""
        return self.is_started and not self.has_run


@dataclass(frozen=True, slots=True)
class Move:
    """The move of one replica from the node `source_id` to one of `target_ids`, which spreads a service again.

    replicas, replicas_there: the service's replicas on the source, and on all targets, before the move.
    """

    service_id: str
    service: str
    source_id: str
    source: str
    replicas: int
    target_ids: tuple[str, ...]
    replicas_there: int
    is_over: bool = False
    failure: str = ""


class PortReply(StrEnum):
    """The reaction of a TCP port to a client that connects, sends nothing and hangs up. The best comes last.

    Docker itself listens on the ports of the routing mesh. So without its firewall rules, they are still CONNECTED.
    """

    NONE = "none"
    CONNECTED = "connected"
    ANSWERED = "answered"

    @property
    def rank(self) -> int:
        return [*PortReply].index(self)


@dataclass(frozen=True, slots=True)
class PublishedPort:
    """A service's TCP port `number` on a node. `name` identifies it on every node, also if each task gets a number."""

    service: str
    name: str
    node_id: str
    number: int
    is_in_mesh: bool
    reply: PortReply = PortReply.NONE


@dataclass(frozen=True, slots=True, order=True)
class Route:
    """The way to a domain through the proxy on the node with this name."""

    domain: str
    node: str


@dataclass(frozen=True, slots=True)
class StoredRound:
    """A round together with the progress that a new leader needs to resume it.

    unmoved: the IDs of the services that are spread no further.
    ports: the published ports, with the replies that they gave before the nodes' turns.
    urls: the names of the services whose URLs have answered before a turn.
    routes: those that have worked before a turn.
    recovering: the `Visit.clients` of recent turns. Their crashes are excused until the wall time `recovered_s`.
    """

    round: Round
    visit: Visit = Visit()
    move: Move | None = None
    unmoved: tuple[str, ...] = ()
    ports: tuple[PublishedPort, ...] = ()
    urls: tuple[str, ...] = ()
    routes: tuple[Route, ...] = ()
    recovering: tuple[str, ...] = ()
    recovered_s: float = 0.0


@dataclass(frozen=True, slots=True)
class Due:
    """A group's last due time. It `is_waiting` until its round starts.

    `shortfall` says what was left undone at the wall time `noted_s`. `left` are the IDs of those nodes, if known.
    """

    group: str
    due_s: float
    is_waiting: bool = False
    shortfall: str = ""
    left: tuple[str, ...] = ()
    noted_s: float = 0.0


@dataclass(frozen=True, slots=True)
class Maintenance:
    """A cluster's last round, and the last due time of each of its groups."""

    cluster: str
    last: StoredRound | None = None
    dues: tuple[Due, ...] = ()

    def due(self, group: str) -> Due | None:
        return next((due for due in self.dues if due.group == group), None)


@dataclass(frozen=True, slots=True)
class Turn:
    """A round's claim on its cluster, for which drains, releases and the rollouts of groups wait.

    node_id: the node that is out. Empty while a replica is spread.
    is_queued: that node's drain may still be behind another one in the queue.
    """

    why: str
    node_id: str = ""
    is_queued: bool = False
