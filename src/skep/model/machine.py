"""The InfraKit objects that group, instance and flavor plugins exchange (infrakit-compat.md 2.4)."""

from collections.abc import Mapping
from dataclasses import dataclass, field
from functools import partial
from types import MappingProxyType

from skep.model.docker.engine import Node
from skep.model.json import NULL, RawJson
from skep.model.state import Health, Life, Role
from skep.model.swarm.nodes import MachineNode, summary_of

NO_TAGS: Mapping[str, str] = MappingProxyType({})

ADDRESS_TAG = "skep.address"
"""Tag in which an instance plugin reports the address at which skep can reach a machine."""

LOGIN_TAG = "skep.login"
"""Tag of a machine that was given skep's key. Its value identifies the key."""


@dataclass(frozen=True, slots=True)
class Attachment:
    """An external resource attached to a machine, such as a disk. Instance plugins define the types."""

    id: str
    type: str


@dataclass(frozen=True, slots=True)
class InstanceSpec:
    """The machine that an instance plugin should create. `init` is a shell script and may hold a join token."""

    properties: RawJson = NULL
    tags: Mapping[str, str] = field(default_factory=lambda: NO_TAGS)
    init: str = field(default="", repr=False)
    logical_id: str | None = None
    attachments: tuple[Attachment, ...] = ()


@dataclass(frozen=True, slots=True)
class InstanceDescription:
    """A machine as its instance plugin reports it. InfraKit plugins always report RUNNING.

    `votes` is set by the flavor for a manager whose machine is gone: whether it is still a Raft member.
    """

    id: str
    logical_id: str | None = None
    tags: Mapping[str, str] = field(default_factory=lambda: NO_TAGS)
    life: Life = Life.RUNNING
    created_s: float = 0.0
    detail: str = ""
    votes: bool = True


@dataclass(frozen=True, slots=True)
class MemberHealth:
    """A machine's health as its flavor reports it. `leader` marks a Swarm's leading manager.

    `dropped` marks a manager that is down and that its Swarm has dropped. It is replaced at once.
    `drift` names the node labels that differ from the spec.
    """

    health: Health
    leader: bool = False
    detail: str = ""
    dropped: bool = False
    node: MachineNode | None = None
    drift: tuple[str, ...] = ()


def node_health(role: Role, node: Node) -> MemberHealth:
    """Return the health of a machine that should have this role, from its Swarm node."""
    health = partial(MemberHealth, node=summary_of(node))
    because = f": {node.message}" if node.message else ""
    if node.state == "down":
        # Quorum recovery drops managers. One that returns rejoins Raft by itself (semantics.md 4.8).
        dropped = role is Role.MANAGER and node.role == "manager" and not node.reachability
        why = " and no longer counts towards the quorum" if dropped else because
        return health(Health.UNHEALTHY, detail=f"node is down{why}", dropped=dropped)
    if node.state != "ready":
        return health(Health.UNKNOWN, detail=f"node is {node.state}{because}")
    if role is Role.MANAGER and node.reachability != "reachable":
        what = f"manager is {node.reachability}" if node.reachability else "node is a worker"
        return health(Health.UNHEALTHY, detail=what)
    return health(Health.HEALTHY, node.leader)


@dataclass(frozen=True, slots=True)
class Membership:
    """The Swarm role and cluster of a group's machines. An empty `cluster` means the only one.

    `elsewhere` marks workers of a Swarm that is not one of skep's clusters. `labels` are the labels of their nodes.
    `init_fields` names the properties in use that take effect only on a new machine.
    `address_pool` is that of a Swarm that they found. If it is empty, skep chooses.
    """

    role: Role
    cluster: str = ""
    elsewhere: bool = False
    labels: Mapping[str, str] = field(default_factory=lambda: NO_TAGS, compare=False)
    init_fields: tuple[str, ...] = field(default=(), compare=False)
    address_pool: str = field(default="", compare=False)


@dataclass(frozen=True, slots=True)
class CommittedGroup:
    """A group as InfraKit's Group interface takes it: an ID, and properties that only the group plugin reads."""

    id: str
    properties: RawJson = NULL


@dataclass(frozen=True, slots=True)
class GroupDescription:
    """A group's machines as its instance plugin lists them. `converged`: all exist, up to date and healthy.

    `error` is the last unresolved error. InfraKit's programs leave it empty.
    """

    instances: tuple[InstanceDescription, ...] = ()
    converged: bool = False
    error: str = ""
