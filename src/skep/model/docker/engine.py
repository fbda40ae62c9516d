"""Docker Engine objects, clusters and platforms. Field names follow the Engine API."""

from collections.abc import Collection, Iterator, Mapping
from dataclasses import dataclass, field
from enum import StrEnum

from skep.model.docker.lookups import Unresolved
from skep.model.json import JsonObject, list_at, object_at, value_at


@dataclass(frozen=True, slots=True)
class Compute:
    """An amount of CPU and memory. 1e9 nano-CPUs are one core."""

    nano_cpus: int = 0
    memory_bytes: int = 0

    def __add__(self, other: "Compute") -> "Compute":
        return Compute(self.nano_cpus + other.nano_cpus, self.memory_bytes + other.memory_bytes)


NO_COMPUTE = Compute()


@dataclass(frozen=True, slots=True)
class UseCounters:
    """A container's CPU time since its last start, and its current memory. 0 means that Docker cannot measure it."""

    cpu_ns: int
    memory_bytes: int


@dataclass(frozen=True, slots=True)
class EngineInfo:
    """An engine's description of itself, from GET /info. That works on every node without a quorum (semantics.md 5.2).

    swarm_state: inactive, pending, active, error or locked.
    control: the engine is a manager that has a quorum.
    classic: the engine is a classic Swarm manager. `nodes` then lists its engines as (name, reachable).
    managers: the last known number of managers in its Swarm.
    autolock: it is a manager that needs the Swarm's unlock key after each start.
    data_folder: the folder of its containers and volumes on its host.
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
    capacity: Compute = NO_COMPUTE
    autolock: bool = False
    data_folder: str = ""

    @property
    def lacks_leader(self) -> bool:
        """Whether it is a manager without a leader. After a restart it stays pending until there is one."""
        return self.swarm_state in ("active", "pending") and bool(self.error)


NO_SWARM_ID = "none"
"""Stands for plain Engines in `skep cluster accept`."""


@dataclass(frozen=True, slots=True)
class JoinTokens:
    """A Swarm's join tokens. They are never logged or stored, and are read just before use (semantics.md N22)."""

    worker: str = field(repr=False)
    manager: str = field(repr=False)


@dataclass(frozen=True, slots=True)
class SwarmLabels:
    """A Swarm's own labels, and the version of the Swarm object.

    task_history: the tasks that it keeps for each replica, with their containers. Negative for all.
    """

    version: int
    labels: Mapping[str, str]
    task_history: int = 5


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
    capacity: Compute = NO_COMPUTE
    engine_version: str = ""

    @property
    def name(self) -> str:
        """The hostname, or the ID until the node has reported one."""
        return self.hostname or self.id


def is_global(spec: JsonObject) -> bool:
    """Whether a service's spec asks for a task on each eligible node, as a job or not."""
    return any(value_at(spec, "Mode", mode) is not None for mode in ("Global", "GlobalJob"))


def constraints_of(spec: JsonObject) -> list[str]:
    """The placement constraints in a service's spec."""
    return list(map(str, list_at(spec, "TaskTemplate", "Placement", "Constraints")))


def with_constraints(spec: JsonObject, constraints: list[str]) -> JsonObject:
    """A service's spec with exactly these constraints. It gains no empty part, for which Swarm would restart tasks."""
    if constraints == constraints_of(spec):
        return spec
    template = object_at(spec, "TaskTemplate")
    placement = {**object_at(template, "Placement"), "Constraints": constraints}
    return {**spec, "TaskTemplate": {**template, "Placement": placement}}


def is_job(spec: JsonObject) -> bool:
    """Whether a service's spec has one of Swarm's job modes. Swarm runs it again after any update, even of a label."""
    return any(value_at(spec, "Mode", mode) is not None for mode in ("ReplicatedJob", "GlobalJob"))


@dataclass(frozen=True, slots=True)
class Service:
    """A Swarm service with its live `spec`. Before the first update, `update_state` is empty and `update_began_s` 0.

    `template` hashes the task template, and is empty if unknown. `placement` is hashed separately, because a change of
    placement alone replaces no tasks (W39). `previous_spec` is the spec that a rollback by the Swarm would restore.
    `job_iteration` numbers the runs of a service in a job mode, and is None for other modes.
    `mesh_ports` are its TCP ports in the routing mesh, also those that Swarm has chosen.
    """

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
    previous_spec: JsonObject | None = field(default=None, repr=False)
    job_iteration: int | None = None
    mesh_ports: tuple[int, ...] = ()


EXITED_STATES = frozenset({"complete", "failed", "rejected"})
"""States of tasks that ended without being stopped."""

ENDED_STATES = frozenset({"complete", "shutdown", "failed", "rejected", "remove", "orphaned"})
"""States of tasks that have ended in any way."""

ALIVE_STATES = frozenset({"assigned", "accepted", "preparing", "ready", "starting", "running"})
"""States of a task in which it has, or may still get, a process on its node."""

WANTED_STATES = frozenset({"running", "ready"})
"""Desired states of tasks that should run now or after the restart delay."""


@dataclass(frozen=True, slots=True)
class Task:
    """A task of a Swarm service: one attempt to run a replica.

    since_s: the time at which it entered its current state.
    ports: its host-mode (published, target) pairs.
    template, placement: the service's hashes from when the task was created.
    oom_killed: not in a manager's listing, so the controller asks the task's node.
    run: the name of the run that it belongs to, if any.
    networks: the IDs of those that its spec names.
    exit_code: None until its node has reported its container's end.
    interrupted: its replica stays down because its node's engine was restarted. The controller finds that out too.
    """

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
    reserved: Compute = NO_COMPUTE
    job_iteration: int | None = None
    image: str = ""
    oom_killed: bool = False
    run: str = ""
    networks: tuple[str, ...] = ()
    exit_code: int | None = None
    interrupted: bool = False

    @property
    def runs(self) -> bool:
        """Whether both the actual and the desired state are running."""
        return self.state == "running" and self.desired_state == "running"


@dataclass(frozen=True, slots=True)
class VolumeUse:
    """A volume that a container mounts at the path `target`."""

    name: str
    target: str


@dataclass(frozen=True, slots=True)
class Container:
    """A container from GET /containers/json or from an inspect call.

    state: created, running, paused, restarting, removing, exited or dead; unknown if classic Swarm cannot reach it.
    health: healthy, unhealthy or starting; empty without a health check.
    exit_code: None while running, or if unknown.
    ports: (published, target, protocol).
    node: its engine in a classic Swarm, otherwise empty.
    image, image_id: the image's name and ID at creation.
    oom_killed: the kernel killed it for lack of memory. None in a list, which does not tell.
    started_s: the Unix time of its last start. 0 in a list, and if it has never run.
    binds: the targets of its mounts that are no volumes. Empty in a list.
    failed_check: the output of its last health check, or else its exit code, if that has failed. Empty in a list.
    check_retries: the failed health checks in a row that make it unhealthy. 0 for Docker's default, and in a list.
    entry_point: its own or its image's. Empty in a list.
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
    oom_killed: bool | None = None
    volumes: tuple[VolumeUse, ...] = ()
    started_s: float = field(default=0.0, compare=False)
    failed_check: str = field(default="", repr=False, compare=False)
    binds: tuple[str, ...] = field(default=(), compare=False)
    check_retries: int = field(default=0, repr=False, compare=False)
    entry_point: tuple[str, ...] = field(default=(), repr=False, compare=False)


KILLED_CODE = 137
"""The exit code after SIGKILL."""


@dataclass(frozen=True, slots=True)
class Image:
    """An image on an engine. `digests` are `name@sha256:…` from a registry; a local-only image has none.

    `unconfirmed` are the digests of the containerd image store, which also gives one to built and loaded images.
    `volumes` are the paths of its `VOLUME` instructions. `layers` hash its files, and are the same in both stores.
    `variables` are those of its `ENV` instructions, and may hold a password. `user` is that of its `USER`.
    """

    id: str
    digests: tuple[str, ...] = ()
    unconfirmed: tuple[str, ...] = ()
    volumes: tuple[str, ...] = ()
    layers: tuple[str, ...] = field(default=(), compare=False)
    variables: Mapping[str, str] = field(default_factory=dict, compare=False, repr=False)
    has_health_check: bool = field(default=False, compare=False)
    user: str = field(default="", compare=False)

    @property
    def is_built(self) -> bool:
        """Whether it is known to have been built or loaded."""
        return not self.digests and not self.unconfirmed


@dataclass(frozen=True, slots=True)
class PinnedImage:
    """An image and its platforms (`linux/amd64`), as the Docker CLI writes them into a service.

    `unresolved`: the lookup failed, so this is the running image or the bare tag.
    """

    reference: str
    platforms: tuple[str, ...] = ()
    unresolved: Unresolved | None = None


@dataclass(frozen=True, slots=True)
class ContainerOrigin:
    """The response of GET /containers/ID/json, and the Config of the container's image."""

    container: JsonObject
    image: JsonObject


@dataclass(frozen=True, slots=True)
class Volume:
    """A named volume of one engine. `created_s` is wall time. `options` are its driver's, and may hold a password."""

    name: str
    labels: Mapping[str, str]
    created_s: float
    driver: str = "local"
    options: Mapping[str, str] = field(default_factory=dict, repr=False)


@dataclass(frozen=True, slots=True)
class DataVolume:
    """A volume that holds a config or secret. `users` are container names. It is not `complete` until it is written."""

    name: str
    labels: Mapping[str, str]
    users: tuple[str, ...] = ()
    complete: bool = True


@dataclass(frozen=True, slots=True)
class Network:
    """A Docker network.

    `subnets` are in CIDR notation. `addresses` are those of the containers on it now, without prefix length.
    """

    id: str
    name: str
    labels: Mapping[str, str]
    driver: str
    subnets: tuple[str, ...]
    addresses: tuple[str, ...] = ()


@dataclass(frozen=True, slots=True)
class EngineEvent:
    """An event from an engine. `type` is container, node, service, …; `action` is start, die, create, update, …"""

    type: str
    action: str
    id: str
    attributes: Mapping[str, str]


# --- Clusters from the settings


class ClusterKind(StrEnum):
    """The kind of an endpoint, or of a whole cluster."""

    UNKNOWN = "unknown"
    """No endpoint has responded yet."""
    ENGINE = "engine"
    SWARM = "swarm"
    """Managers of one Swarm in Swarm mode."""
    WORKER = "worker"
    """A Swarm worker. It accepts no services, and Swarm manages its containers."""
    CLASSIC = "classic"
    """A classic Swarm manager (semantics.md 5.4)."""
    MIXED = "mixed"
    """Endpoints that don't belong together: engines and a Swarm, or managers of different Swarms."""


@dataclass(frozen=True, slots=True)
class StaticCluster:
    """A cluster from the settings. `Engines` resolves each endpoint URL, including its TLS files."""

    name: str
    endpoints: tuple[str, ...]

    def __str__(self) -> str:
        return f"{self.name}={','.join(self.endpoints)}"


@dataclass(frozen=True, slots=True)
class TlsFiles:
    """Paths of the PEM files for a connection.

    ca: the CAs trusted for the engine's certificate; empty for the host's trust store.
    cert, key: the client certificate; both empty for none.
    verify: False only if the Docker client is configured to skip verification.
    """

    ca: str = ""
    cert: str = ""
    key: str = ""
    verify: bool = True


@dataclass(frozen=True, slots=True)
class EngineState:
    """The known state of one endpoint of a cluster.

    source: its stable, unique name in the cluster, as in `Member.source`: the URL's host if unique, else the URL.
    answers: the last call succeeded. Otherwise `error` has the reason.
    heard: it has responded since this process started.
    lost: unreachable for so long that its containers are replaced (W35).
    nodes: a classic Swarm manager's engines, as (name, reachable).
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
    node_id: str = ""
    capacity: Compute = NO_COMPUTE


@dataclass(frozen=True, slots=True)
class ClusterSnapshot:
    """The known state of a cluster from the settings. `partitioned`: a network partition is suspected (W36)."""

    name: str
    kind: ClusterKind
    engines: tuple[EngineState, ...]
    partitioned: bool = False


# --- Platforms

ARCHITECTURES = {"x86_64": "amd64", "aarch64": "arm64", "armv7l": "arm", "i686": "386", "i386": "386"}
"""Maps kernel names, which GET /info and Swarm nodes report, to image names. The most common name comes first."""

_ALSO_ON = {"arm": ("armv7l", "armv6l", "armv8l", "arm64"), "386": ("i686", "i386", "amd64")}
"""Image architectures that run on several hosts. Swarm compares names, and has aliases only for amd64 and arm64."""

UNKNOWN_PLATFORM = "unknown"
"""The platform of manifest entries that are not images, such as build attestations."""


def architecture(name: str) -> str:
    """Normalise an architecture to the name that images use."""
    return ARCHITECTURES.get(name.lower(), name.lower())


def platform(os_type: str, architecture: str) -> str:
    """A platform such as `linux/amd64`; empty if either part is unknown."""
    known = os_type not in ("", UNKNOWN_PLATFORM) and architecture not in ("", UNKNOWN_PLATFORM)
    return f"{os_type}/{architecture}".lower() if known else ""


def hosts_for(platforms: Collection[str]) -> Iterator[tuple[str, str]]:
    """The (operating system, architecture) of every host that can run one of these platforms."""
    for image_platform in platforms:
        os_type, _, made_for = image_platform.partition("/")
        for name in _ALSO_ON.get(made_for, (made_for,)):
            yield os_type, name


def runs_on(platforms: Collection[str], os_type: str, kernel: str) -> bool:
    """Whether a host can run an image. True if the platform of either is unknown."""
    if not platforms or not os_type or not kernel:
        return True
    here = os_type.lower(), architecture(kernel)
    return any((os, architecture(name)) == here for os, name in hosts_for(platforms))
