"""Docker Engine objects: container, service, task, node, cluster."""

from collections.abc import Collection, Iterator, Mapping
from dataclasses import dataclass, field
from enum import StrEnum

from skep.model.json import JsonObject

# --- What a Docker Engine tells and takes, as far as skep looks at it. Field names follow the Engine API.


@dataclass(frozen=True, slots=True)
class EngineInfo:
    """GET /info, which works on every node and needs no quorum (semantics.md 5.2).

    `swarm_state`: inactive, pending, active, error or locked. `control` is True on a manager that has a quorum.
    `labels` are the engine's own; `classic`: it is a classic Swarm manager, which answers for many engines (5.4), and
    `nodes` are those, by name, with whether it reaches them. `managers`: how many its Swarm has, as far as it knows.
    """

    id: str
    name: str
    version: str
    api_version: str
    operating_system: str
    swarm_state: str
    node_id: str
    node_addr: str
    control: bool
    cluster_id: str
    error: str
    cgroup_version: str
    storage_driver: str
    labels: Mapping[str, str] = field(default_factory=dict)
    os_type: str = "linux"
    architecture: str = ""
    classic: bool = False
    nodes: tuple[tuple[str, bool], ...] = ()
    managers: int = 0


@dataclass(frozen=True, slots=True)
class JoinTokens:
    """Secrets: never logged, never stored, read just before use (semantics.md N22)."""

    worker: str = field(repr=False)
    manager: str = field(repr=False)


@dataclass(frozen=True, slots=True)
class SwarmLabels:
    """The labels of a Swarm itself, and the version of the Swarm's object that has them."""

    version: int
    labels: Mapping[str, str]


@dataclass(frozen=True, slots=True)
class Node:
    """A node of the Swarm. `state`: ready, down, unknown, disconnected. `reachability` is empty for workers.

    `hostname`, `os_type` and `architecture` are empty until the node has reported for the first time. `created_s`: when
    it joined, 0 if not known.
    """

    id: str
    version: int
    hostname: str
    addr: str
    role: str
    availability: str
    state: str
    message: str
    reachability: str
    leader: bool
    manager_addr: str
    labels: Mapping[str, str]
    engine_labels: Mapping[str, str]
    created_s: float = 0.0
    os_type: str = ""
    architecture: str = ""


@dataclass(frozen=True, slots=True)
class Service:
    """A Swarm service; `spec` is the live spec as the engine gives it. `update_state` is empty before any update, and
    `update_began_s` 0. `template` is a hash of what its tasks are to be made from, their placement left out, for that
    alone makes no new ones (semantics.md W39); empty where that is not known. `placement` is a hash of that."""

    id: str
    version: int
    name: str
    labels: Mapping[str, str]
    spec: JsonObject
    update_state: str
    update_message: str
    created_s: float
    update_began_s: float = 0.0
    template: str = ""
    placement: str = ""


BY_ITSELF = frozenset({"complete", "failed", "rejected"})
"""States of tasks that have ended, and that nobody stopped."""

LIVE = frozenset({"running", "ready"})
"""Desired states of tasks that are to run now, or when the delay after the end of the one before is over."""


@dataclass(frozen=True, slots=True)
class Task:
    """A task of a service. `ports` are (published, target) pairs of host mode; it has its state since `since_s`.
    `template` and `placement` are those of the service when it was made."""

    id: str
    service_id: str
    node_id: str
    slot: int
    state: str
    desired_state: str
    message: str
    error: str
    container_id: str
    spec_version: int
    ports: tuple[tuple[int, int], ...] = ()
    since_s: float = 0.0
    created_s: float = 0.0
    template: str = ""
    placement: str = ""

    @property
    def runs(self) -> bool:
        """Whether it does, and shall."""
        return self.state == "running" and self.desired_state == "running"


@dataclass(frozen=True, slots=True)
class Container:
    """A line of GET /containers/json, or the same of an inspected one.

    `state`: created, running, paused, restarting, removing, exited, dead; unknown behind a classic Swarm manager that
    does not reach its engine. `health`: healthy, unhealthy, starting, or
    empty without a health check. `exit_code` is None while it runs and where nobody knows it. `ports` are (published,
    target, protocol). `node`: where it is behind a classic Swarm manager, else empty. `image` is the name that it was
    made with, `image_id` what that meant then.
    """

    id: str
    name: str
    image: str
    state: str
    labels: Mapping[str, str]
    created_s: float
    status: str = ""
    networks: Mapping[str, str] = field(default_factory=dict)
    health: str = ""
    exit_code: int | None = None
    ports: tuple[tuple[int, int, str], ...] = ()
    node: str = ""
    image_id: str = ""


@dataclass(frozen=True, slots=True)
class Image:
    """An image that an engine holds. `digests` are `name@sha256:…`, empty for one that came from no registry."""

    id: str
    digests: tuple[str, ...] = ()


@dataclass(frozen=True, slots=True)
class ContainerOrigin:
    """What a container was made from: itself as GET /containers/ID/json tells it, and the Config of its image."""

    container: JsonObject
    image: JsonObject


@dataclass(frozen=True, slots=True)
class Volume:
    """A named volume of one engine. `created_s` is wall time."""

    name: str
    labels: Mapping[str, str]
    created_s: float


@dataclass(frozen=True, slots=True)
class Network:
    """`subnets` in CIDR notation; `addresses` are those of the containers on it now, without prefix length."""

    id: str
    name: str
    labels: Mapping[str, str]
    driver: str
    subnets: tuple[str, ...]
    addresses: tuple[str, ...] = ()


@dataclass(frozen=True, slots=True)
class EngineEvent:
    """One event. `type` is container, node, service, …; `action` is start, die, create, update, …"""

    type: str
    action: str
    id: str
    attributes: Mapping[str, str]


# --- Clusters that the settings name: where they are reached, and what their engines turned out to be.


class ClusterKind(StrEnum):
    """What an endpoint, or all endpoints of a cluster, are."""

    UNKNOWN = "unknown"
    """Nobody has answered yet."""
    ENGINE = "engine"
    SWARM = "swarm"
    """Managers of one Swarm in Swarm mode."""
    WORKER = "worker"
    """A worker of a Swarm: it takes no services, and its containers are the Swarm's."""
    CLASSIC = "classic"
    """A classic Swarm manager (semantics.md 5.4)."""
    MIXED = "mixed"
    """Endpoints that don't belong together: engines and a Swarm, or managers of different Swarms."""


@dataclass(frozen=True, slots=True)
class StaticCluster:
    """A cluster of the settings. `endpoints` are URLs that `Engines` knows the way to, TLS files and all."""

    name: str
    endpoints: tuple[str, ...]

    def __str__(self) -> str:
        return f"{self.name}={','.join(self.endpoints)}"


@dataclass(frozen=True, slots=True)
class TlsFiles:
    """Paths of the PEM files that a connection takes.

    ca: who may have signed the engine's certificate; empty for those that this host trusts. cert and key: the client's
    own; both empty for none. verify: False only where docker's own client was told not to look at the engine's
    certificate.
    """

    ca: str = ""
    cert: str = ""
    key: str = ""
    verify: bool = True


@dataclass(frozen=True, slots=True)
class EngineState:
    """What is known of one endpoint of a cluster.

    `source` is its name within the cluster, unique there, the same after a restart, and what members carry as their
    source: the host of the URL where that is unique, else the URL. `answers`: the last call got through; `lost` is
    semantics.md W35. `error` is why it does not answer, in words. `heard`: it has answered since this process began.
    `nodes`: of a classic Swarm manager, the engines behind it, and whether it reaches them.
    """

    source: str
    endpoint: str
    kind: ClusterKind = ClusterKind.UNKNOWN
    answers: bool = False
    heard: bool = False
    lost: bool = False
    error: str = ""
    id: str = ""
    cluster_id: str = ""
    hostname: str = ""
    version: str = ""
    api_version: str = ""
    operating_system: str = ""
    os_type: str = ""
    architecture: str = ""
    labels: tuple[tuple[str, str], ...] = field(default=())
    nodes: tuple[tuple[str, bool], ...] = ()


@dataclass(frozen=True, slots=True)
class ClusterSight:
    """A cluster of the settings as it is known now. `partitioned` is semantics.md W36."""

    name: str
    kind: ClusterKind
    engines: tuple[EngineState, ...]
    partitioned: bool = False


# --- Platforms: what an image is made for, and which hosts run it. Written as images write them: `linux/amd64`.
#
# Kernels have names of their own for an architecture, and with them GET /info and the nodes of a Swarm.

ARCHITECTURES = {"x86_64": "amd64", "aarch64": "arm64", "armv7l": "arm", "i686": "386", "i386": "386"}
"""What kernels say, in the words of images. The usual one of several comes first."""

_ALSO_ON = {"arm": ("armv7l", "armv6l", "armv8l", "arm64"), "386": ("i686", "i386", "amd64")}
"""Architectures whose images run on more than one: a Swarm compares names, and knows only those of amd64 and arm64."""

UNKNOWN_PLATFORM = "unknown"
"""The platform of what is no image, such as where it was built from."""


def architecture(name: str) -> str:
    """By the name that images have for it."""
    return ARCHITECTURES.get(name.lower(), name.lower())


def platform(os_type: str, architecture: str) -> str:
    """Both in one word; empty where either is not known."""
    known = os_type not in ("", UNKNOWN_PLATFORM) and architecture not in ("", UNKNOWN_PLATFORM)
    return f"{os_type}/{architecture}".lower() if known else ""


def hosts_for(platforms: Collection[str]) -> Iterator[tuple[str, str]]:
    """Operating system and architecture of all that run an image for these."""
    for one in platforms:
        os_type, _, made_for = one.partition("/")
        for name in _ALSO_ON.get(made_for, (made_for,)):
            yield os_type, name


def runs_on(platforms: Collection[str], os_type: str, kernel: str) -> bool:
    """Whether a host does. Where nobody knows what an image is made for, or what the host is, it may."""
    if not platforms or not os_type or not kernel:
        return True
    here = os_type.lower(), architecture(kernel)
    return any((os, architecture(name)) == here for os, name in hosts_for(platforms))
