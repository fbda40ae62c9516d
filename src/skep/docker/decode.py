"""Decodes the Engine API's responses into the types of model/docker/engine.py or into errors, without I/O.

A `Struct` declares the fields of a response that skep uses, and a `read_*` function converts it. A `*_kind`
function selects the error class for a failed request. *Classic* Swarm is the standalone one that preceded Swarm mode.
"""

import re
from collections.abc import Callable, Iterable, Mapping, Sequence
from datetime import datetime
from hashlib import sha256
from typing import Any

import msgspec
from msgspec import Raw, Struct, field, json

from skep.model.docker.engine import (
    Compute,
    Container,
    EngineEvent,
    EngineInfo,
    Image,
    JoinTokens,
    Network,
    Node,
    PinnedImage,
    Service,
    SwarmLabels,
    Task,
    UseCounters,
    Volume,
    VolumeUse,
    platform,
)
from skep.model.docker.swarm_errors import MANAGER_FAULTS
from skep.model.errors import (
    ConflictError,
    NoImageError,
    NotFoundError,
    RecreateRequiredError,
    RejectedError,
    SkepError,
    SpecRefusedError,
    UnavailableError,
    shortened,
)
from skep.model.json import JsonObject, value_at
from skep.model.phrases import failed_on
from skep.model.runs.runs import RUN_LABEL
from skep.model.swarm.stop_signals import ContainerProcess, StopTarget
from skep.model.text_cache import cache_recent
from skep.specs.hidden_values import HiddenValues, values_of_service

# --- Differences of classic Swarm (semantics.md 5.4)

SHARES_OF_A_CORE = 1024
"""An Engine's CPU shares per core. The manager expects a number of cores and scales it to the node (5.4, 7)."""

_NO_PLACE = ("no resources available", "Unable to find a node", "unable to find a node")
"""The scheduler rejected the container, so nothing was created."""

_NO_IMAGE = (
    "pull access denied",
    "manifest unknown",
    "manifest for ",
    "repository does not exist",
    "Error: image ",
    "unauthorized: ",
    "toomanyrequests",
    "Get http",
    'Get "http',
)
"""The manager pulls a missing image during create, and returns the registry's error with status 500 (5.4, 6)."""


def classic_body(body: JsonObject) -> JsonObject:
    """Converts the CPU shares of a create request to cores, rounded up: the manager accepts no fractions."""
    config = body.get("HostConfig")
    shares = config.get("CpuShares") if isinstance(config, Mapping) else None
    if not isinstance(config, Mapping) or not isinstance(shares, int) or not shares:
        return body
    cores = (shares + SHARES_OF_A_CORE - 1) // SHARES_OF_A_CORE
    return {**body, "HostConfig": {**config, "CpuShares": cores}}


def create_kind(status: int, message: str) -> type[SkepError]:
    """Classifies a failed create. Unless it is a known rejection, the container may exist (W26)."""
    if any(text in message for text in _NO_PLACE):
        return RejectedError
    if status >= 500 and any(text in message for text in _NO_IMAGE):
        return pull_kind(status, message)
    return answer_kind(status, message)


def remove_kind(status: int, message: str) -> type[SkepError]:
    """Classifies a failed removal. The manager does not return 404 for a removed container that it still caches."""
    return NotFoundError if "No such container" in message else answer_kind(status, message)


_NODE = " "
_DETAIL = "└"
_UNNAMED = "(unknown)"
_DOWN = frozenset({"Unhealthy", "Disconnected", "Maintenance"})
"""States of a node that was reachable before. Its containers are listed as Host Down."""


def read_nodes(status: Sequence[Sequence[str]]) -> tuple[tuple[str, bool], ...]:
    """The name and reachability of each engine in `SystemStatus` of GET /info.

    Each has a ` NAME` line, then detail lines that begin with `└`. An engine that was never reached has no name and no
    containers, and is skipped.
    """
    nodes: dict[str, bool] = {}
    name = ""
    for label, value in (line for line in status if len(line) == 2):
        detail = label.strip().startswith(_DETAIL)
        if label.startswith(_NODE) and not detail:
            name = label.strip()
            nodes[name] = True
        elif detail and label.endswith(" Status") and value in _DOWN:
            nodes[name] = False
    nodes.pop(_UNNAMED, None)
    return tuple(nodes.items())


# --- Engine info, volumes, networks, images, events and logs


class _Peer(Struct, rename="pascal"):
    addr: str = ""
    node_id: str = field(name="NodeID", default="")


class _ClusterInfo(Struct, rename="pascal"):
    id: str = field(name="ID", default="")
    spec: dict[str, Any] | None = None


class _SwarmInfo(Struct, rename="pascal"):
    local_node_state: str = "inactive"
    node_addr: str = ""
    control_available: bool = False
    error: str = ""
    cluster: _ClusterInfo | None = None
    remote_managers: list[_Peer] | None = None
    node_id: str = field(name="NodeID", default="")

    @property
    def own_address(self) -> str:
        """The address and port that this manager advertises."""
        return next((peer.addr for peer in self.remote_managers or () if peer.node_id == self.node_id), "")


class InfoAnswer(Struct, rename="pascal"):
    """GET /info."""

    name: str = ""
    server_version: str = ""
    operating_system: str = ""
    cgroup_version: str = "1"
    driver: str = ""
    labels: list[str] | None = None
    architecture: str = ""
    swarm: _SwarmInfo = field(default_factory=_SwarmInfo)
    system_status: list[list[str]] | None = None
    id: str = field(name="ID", default="")
    os_type: str = field(name="OSType", default="linux")
    cpus: int = field(name="NCPU", default=0)
    mem_total: int = 0
    docker_root_dir: str = ""


def read_info(answer: InfoAnswer, api_version: str) -> EngineInfo:
    """Convert an engine's info.

    A manager without quorum still reports ControlAvailable, and sets Error.

    A classic Swarm manager has no ID, so its name is used.
    """
    swarm = answer.swarm
    return EngineInfo(
        id=answer.id or answer.name,
        name=answer.name,
        version=answer.server_version,
        api_version=api_version,
        data_folder=answer.docker_root_dir,
        operating_system=answer.operating_system,
        swarm_state=swarm.local_node_state or "inactive",
        node_id=swarm.node_id,
        node_addr=swarm.node_addr,
        control=swarm.control_available and not swarm.error,
        cluster_id=swarm.cluster.id if swarm.cluster else "",
        error=shortened(swarm.error),
        cgroup_version=answer.cgroup_version,
        storage_driver=answer.driver,
        labels=dict(label.partition("=")[::2] for label in answer.labels or []),
        os_type=answer.os_type,
        architecture=answer.architecture,
        classic=answer.server_version.startswith("swarm/"),
        managers=len(swarm.remote_managers or ()),
        nodes=read_nodes(answer.system_status or []),
        capacity=Compute(answer.cpus * 10**9, answer.mem_total),
        autolock=bool(swarm.cluster and value_at(swarm.cluster.spec, "EncryptionConfig", "AutoLockManagers")),
    )


class VolumeAnswer(Struct, rename="pascal"):
    """An item of GET /volumes."""

    name: str
    labels: dict[str, str] | None = None
    created_at: str = ""
    driver: str = "local"
    options: dict[str, str] | None = None


class VolumesAnswer(Struct, rename="pascal"):
    """GET /volumes."""

    volumes: list[VolumeAnswer] | None = None


def read_volume(answer: VolumeAnswer) -> Volume:
    """Convert a volume."""
    return Volume(answer.name, answer.labels or {}, unix_s(answer.created_at), answer.driver, answer.options or {})


class _Pool(Struct, rename="pascal"):
    subnet: str = ""


class _Ipam(Struct, rename="pascal"):
    config: list[_Pool] | None = None


class _Attached(Struct):
    address: str = field(name="IPv4Address", default="")


class NetworkAnswer(Struct, rename="pascal"):
    """An item of GET /networks, or an inspected network. Only the latter lists its containers."""

    id: str
    name: str
    driver: str = ""
    scope: str = ""
    labels: dict[str, str] | None = None
    ipam: _Ipam | None = field(name="IPAM", default=None)
    containers: dict[str, _Attached] | None = None


def read_network(answer: NetworkAnswer) -> Network:
    """A network. It has addresses only if it was inspected."""
    pools = (answer.ipam.config if answer.ipam else None) or []
    addresses = (attached.address.partition("/")[0] for attached in (answer.containers or {}).values())
    return Network(
        id=answer.id or answer.name,
        name=answer.name,
        labels=answer.labels or {},
        driver=answer.driver,
        subnets=tuple(pool.subnet for pool in pools if pool.subnet),
        addresses=tuple(sorted(address for address in addresses if address)),
    )


class _ImageCheck(Struct, rename="pascal"):
    test: list[str] | None = None


class _ImageSettings(Struct, rename="pascal"):
    healthcheck: _ImageCheck | None = None
    env: list[str] | None = None
    volumes: dict[str, Any] | None = None
    user: str | None = None


class _RootFs(Struct, rename="pascal"):
    layers: list[str] | None = None


class ImageDetails(Struct, rename="pascal"):
    """GET /images/NAME/json."""

    id: str
    config: _ImageSettings | None = None
    repo_digests: list[str] | None = None
    root_fs: _RootFs | None = field(name="RootFS", default=None)
    os: str = ""
    architecture: str = ""


class _ManifestPlatform(Struct):
    os: str = ""
    architecture: str = ""


class _Descriptor(Struct):
    digest: str


class ManifestAnswer(Struct):
    """GET /distribution/NAME/json."""

    descriptor: _Descriptor = field(name="Descriptor")
    platforms: list[_ManifestPlatform] | None = field(name="Platforms", default=None)


def read_platforms(answer: ManifestAnswer) -> tuple[str, ...]:
    """Platforms such as `linux/amd64`. Skips entries without one, such as build attestations."""
    found = (platform(entry.os, entry.architecture) for entry in answer.platforms or [])
    return tuple(dict.fromkeys(filter(None, found)))


def read_pinned(image: str, answer: ManifestAnswer) -> PinnedImage:
    """The image with its digest, and its platforms.

    Like the Docker CLI, keeps every entry and omits the architecture `arm`, which nodes report by other names.
    """
    platforms = (f"{p.os}/{'' if p.architecture.lower() == 'arm' else p.architecture}" for p in answer.platforms or [])
    return PinnedImage(image if "@" in image else f"{image}@{answer.descriptor.digest}", tuple(platforms))


def read_image(answer: ImageDetails) -> Image:
    """An image, without the `<none>` digest that a locally built image may have.

    Only in the containerd image store is an image's ID also its digest.
    """
    digests = tuple(digest for digest in answer.repo_digests or [] if not digest.startswith("<none>"))
    is_containerd = any(digest.endswith(f"@{answer.id}") for digest in digests)
    config = answer.config or _ImageSettings()
    volumes = tuple(config.volumes or ())
    variables = dict(entry.split("=", 1) for entry in config.env or () if "=" in entry)
    layers = tuple(answer.root_fs.layers or ()) if answer.root_fs else ()
    test = (config.healthcheck or _ImageCheck()).test or ["NONE"]
    has_check = test[0].startswith("CMD")
    confirmed, unconfirmed = ((), digests) if is_containerd else (digests, ())
    return Image(answer.id, confirmed, unconfirmed, volumes, layers, variables, has_check, config.user or "")


class ImageAnswer(Struct, rename="pascal"):
    """An item of GET /images/json."""

    id: str
    repo_tags: list[str] | None = None


def read_images(answers: list[ImageAnswer]) -> Mapping[str, str]:
    """The ID of each `name:tag`. Untagged images are left out."""
    return {tag: answer.id for answer in answers for tag in answer.repo_tags or [] if tag != "<none>:<none>"}


class _Actor(Struct):
    id: str = field(name="ID", default="")
    attributes: dict[str, str] | None = field(name="Attributes", default=None)


class _EventAnswer(Struct, rename="pascal"):
    type: str = ""
    action: str = ""
    actor: _Actor = field(default_factory=_Actor)


_event_decoder = msgspec.json.Decoder(_EventAnswer)


def read_event(value: bytes) -> EngineEvent:
    """Decodes one value of /events. Raises msgspec.DecodeError, a ValueError."""
    event = _event_decoder.decode(value)
    return EngineEvent(event.type, event.action, event.actor.id, event.actor.attributes or {})


def matches_filters(event: EngineEvent, filters: Mapping[str, Sequence[str]]) -> bool:
    """Whether the event matches the type, event and label filters, by the engine's rules."""
    labels = event.attributes
    facts = {
        "type": {event.type},
        "event": {event.action, event.action.partition(":")[0]},
        "label": set(labels) | {f"{name}={value}" for name, value in labels.items()},
    }
    for name, known in facts.items():
        if name in filters:
            # An event must have all of the labels, but only one of the types and one of the actions.
            matches = (value in known for value in filters[name])
            is_match = all(matches) if name == "label" else any(matches)
            if not is_match:
                return False
    return True


class _StreamDetail(Struct):
    message: str = ""


class ProgressLine(Struct):
    """One value of a progress stream: pull, import, load."""

    status: str = ""
    stream: str = ""
    error: str = ""
    detail: _StreamDetail | None = field(name="errorDetail", default=None)

    @property
    def failure(self) -> str:
        """The error message, or empty. Falls back to `errorDetail`, because `error` is deprecated.

        The containerd store reports a loaded image that it cannot unpack, as on a full disk, only in the text.
        """
        if self.stream.startswith("Error unpacking image"):
            return self.stream.strip()
        if self.error or self.detail is None:
            return self.error
        return self.detail.message or "no reason given"


def unix_s(text: str) -> float:
    """Converts RFC 3339 with up to nine decimals to Unix time; 0 if empty or invalid."""
    try:
        return max(0.0, datetime.fromisoformat(text).timestamp())
    except ValueError:
        return 0.0


def log_text(data: bytes) -> str:
    """Decodes a container's log: frames with an 8-byte header, or raw bytes from a TTY."""
    if not _is_framed(data):
        return data.decode(errors="replace")
    out = bytearray()
    at = 0
    while at + 8 <= len(data):
        size = int.from_bytes(data[at + 4 : at + 8], "big")
        out += data[at + 8 : at + 8 + size]
        at += 8 + size
    return out.decode(errors="replace")


def _is_framed(data: bytes) -> bool:
    return len(data) >= 8 and data[0] in (0, 1, 2) and data[1:4] == b"\0\0\0"


# --- Containers

HOST_DOWN = "Host Down"
"""Classic Swarm's status for a container on an unreachable engine (semantics.md 5.4)."""


class _Endpoint(Struct):
    address: str = field(name="IPAddress", default="")


_Networks = dict[str, _Endpoint | None] | None


class _NetworkSettings(Struct, rename="pascal"):
    networks: _Networks = None


class _PortAnswer(Struct, rename="pascal"):
    private_port: int
    type: str
    public_port: int = 0


class _MountAnswer(Struct, rename="pascal"):
    name: str = ""
    destination: str = ""


def _volumes(mounts: list[_MountAnswer] | None) -> tuple[VolumeUse, ...]:
    """A container's volumes, sorted by their targets.

    Only volumes have a name. An engine lists mounts in no fixed order.
    """
    named = sorted((mount.destination, mount.name) for mount in mounts or () if mount.name)
    return tuple(VolumeUse(name, target) for target, name in named)


class ContainerAnswer(Struct, rename="pascal"):
    """An item of GET /containers/json."""

    id: str
    names: list[str] | None = None
    image: str = ""
    image_id: str = field(default="", name="ImageID")
    state: str = ""
    status: str = ""
    created: int = 0
    labels: dict[str, str] | None = None
    network_settings: _NetworkSettings | None = None
    ports: list[_PortAnswer] | None = None
    mounts: list[_MountAnswer] | None = None


_HEALTH = re.compile(r"\((healthy|unhealthy|health: starting)\)$")
_EXIT = re.compile(r"^Exited \((-?\d+)\)")


def read_container(answer: ContainerAnswer) -> Container:
    """A container with its address on each network, empty while it does not run."""
    health = _HEALTH.search(answer.status)
    code = _EXIT.match(answer.status)
    return Container(
        id=answer.id,
        name=own_name(answer.names or []),
        image=answer.image,
        state="unknown" if answer.status == HOST_DOWN else answer.state,
        labels=answer.labels or {},
        created_s=float(answer.created),
        status=answer.status,
        networks=_addresses(answer.network_settings.networks if answer.network_settings else None),
        health=health[1].removeprefix("health: ") if health else "",
        exit_code=int(code[1]) if code else None,
        ports=_published((port.public_port, port.private_port, port.type) for port in answer.ports or []),
        node=node_of(answer.names or []),
        image_id=answer.image_id,
        volumes=_volumes(answer.mounts),
    )


class _CpuUsage(Struct):
    total_usage: int = 0


class _CpuStats(Struct):
    cpu_usage: _CpuUsage = field(default_factory=_CpuUsage)


class _MemoryStats(Struct):
    usage: int = 0
    stats: dict[str, int] | None = None


class StatsAnswer(Struct):
    """GET /containers/ID/stats: two samples, taken about a second apart. With `one-shot`, the earlier is empty."""

    read: str = ""
    preread: str = ""
    cpu_stats: _CpuStats = field(default_factory=_CpuStats)
    precpu_stats: _CpuStats = field(default_factory=_CpuStats)
    memory_stats: _MemoryStats = field(default_factory=_MemoryStats)


def read_counters(answer: StatsAnswer) -> UseCounters:
    """A container's counters. Like `docker stats`, this excludes the inactive file cache of cgroup v1 and v2."""
    details = answer.memory_stats.stats or {}
    cache = details.get("total_inactive_file", details.get("inactive_file", 0))
    return UseCounters(answer.cpu_stats.cpu_usage.total_usage, max(0, answer.memory_stats.usage - cache))


def read_use(answer: StatsAnswer) -> Compute:
    """A container's use between the two samples."""
    elapsed_s = unix_s(answer.read) - unix_s(answer.preread)
    busy_ns = max(0, answer.cpu_stats.cpu_usage.total_usage - answer.precpu_stats.cpu_usage.total_usage)
    nano_cpus = round(busy_ns / elapsed_s) if elapsed_s > 0 else 0
    return Compute(nano_cpus, read_counters(answer).memory_bytes)


class _CheckAnswer(Struct, rename="pascal"):
    exit_code: int = 0
    output: str = ""


class _HealthAnswer(Struct, rename="pascal"):
    status: str = ""
    log: list[_CheckAnswer] | None = None


class _StateAnswer(Struct, rename="pascal"):
    status: str = ""
    pid: int = 0
    exit_code: int = 0
    started_at: str = ""
    oom_killed: bool = field(name="OOMKilled", default=False)
    health: _HealthAnswer | None = None


class _CheckSettings(Struct, rename="pascal"):
    retries: int = 0


class _ConfigAnswer(Struct, rename="pascal"):
    entrypoint: list[str] | str | None = None
    healthcheck: _CheckSettings | None = None
    image: str = ""
    stop_signal: str = ""
    labels: dict[str, str] | None = None


class _Binding(Struct, rename="pascal"):
    host_port: str = ""


class _InspectedNetwork(Struct, rename="pascal"):
    networks: _Networks = None
    ports: dict[str, list[_Binding] | None] | None = None


class _NodeAnswer(Struct, rename="pascal"):
    name: str = ""


class InspectAnswer(Struct, rename="pascal"):
    """GET /containers/ID/json."""

    id: str
    name: str = ""
    image: str = ""
    node: _NodeAnswer = field(default_factory=_NodeAnswer)
    created: str = ""
    state: _StateAnswer = field(default_factory=_StateAnswer)
    config: _ConfigAnswer = field(default_factory=_ConfigAnswer)
    network_settings: _InspectedNetwork = field(default_factory=_InspectedNetwork)
    mounts: list[_MountAnswer] | None = None


PS_ARGUMENTS = "-o pid,ppid,comm"
"""The columns of a `TopAnswer`. The engine runs the host's `ps`."""


class TopAnswer(Struct, rename="pascal"):
    """GET /containers/ID/top."""

    processes: list[tuple[str, str, str]] | None = None


def read_stop_target(inspected: InspectAnswer, top: TopAnswer) -> StopTarget:
    """The processes and the stop signal of a running container."""
    processes = [ContainerProcess(int(id), int(parent_id), name) for id, parent_id, name in top.processes or ()]
    return StopTarget(processes, inspected.state.pid, inspected.config.stop_signal or "SIGTERM")


def read_inspected(answer: InspectAnswer) -> Container:
    """Like `read_container`, but without `status`. Ignores the health of a container that is not running."""
    state = answer.state
    running = answer.state.status == "running"
    health = state.health.status if state.health and running else ""
    entry_point = answer.config.entrypoint
    return Container(
        id=answer.id,
        name=own_name([answer.name]),
        image=answer.config.image,
        state=state.status,
        labels=answer.config.labels or {},
        created_s=unix_s(answer.created),
        networks=_addresses(answer.network_settings.networks),
        health="" if health == "none" else health,
        exit_code=state.exit_code if state.status in ("exited", "dead") else None,
        ports=_published(_bound(answer.network_settings.ports or {})),
        node=answer.node.name,
        image_id=answer.image,
        binds=tuple(sorted(mount.destination for mount in answer.mounts or () if not mount.name)),
        volumes=_volumes(answer.mounts),
        started_s=unix_s(state.started_at),
        oom_killed=state.oom_killed if state.status in ("exited", "dead") else None,
        failed_check=_failure_of(state.health.log[-1]) if state.health and state.health.log else "",
        check_retries=answer.config.healthcheck.retries if answer.config.healthcheck else 0,
        entry_point=(entry_point,) if isinstance(entry_point, str) else tuple(entry_point or ()),
    )


def _failure_of(check: _CheckAnswer) -> str:
    if not check.exit_code:
        return ""
    return check.output.strip() or f"exit code {check.exit_code}"


def _bound(ports: Mapping[str, list[_Binding] | None]) -> Iterable[tuple[int, int, str]]:
    """The host port, container port and protocol of each binding."""
    for target, bindings in ports.items():
        port, _, protocol = target.partition("/")
        for binding in bindings or []:
            yield int(binding.host_port or 0), int(port), protocol


def _published(ports: Iterable[tuple[int, int, str]]) -> tuple[tuple[int, int, str], ...]:
    """Published ports, without IPv4/IPv6 duplicates and ports that are only exposed."""
    return tuple(sorted({port for port in ports if port[0]}))


def _addresses(networks: _Networks) -> dict[str, str]:
    return {name: endpoint.address if endpoint else "" for name, endpoint in (networks or {}).items()}


def own_name(names: list[str]) -> str:
    """The container's name, ignoring link names (`/other/alias`).

    A classic Swarm manager prefixes it with the engine: `/node/name` (semantics.md 5.4).
    """
    return min(names, key=lambda name: (name.count("/"), name), default="").rpartition("/")[2]


def node_of(names: list[str]) -> str:
    """The engine prefix of a container's name on classic Swarm; otherwise empty."""
    own = min(names, key=lambda name: (name.count("/"), name), default="").strip("/")
    return own.rpartition("/")[0]


# --- Swarm tokens, nodes, services and tasks


class _Version(Struct, frozen=True):
    index: int = field(name="Index", default=0)


_NO_VERSION = _Version()


class _Tokens(Struct, rename="pascal"):
    worker: str
    manager: str


class SwarmAnswer(Struct, rename="pascal"):
    """GET /swarm."""

    join_tokens: _Tokens


class SwarmSpecAnswer(Struct, rename="pascal"):
    """GET /swarm without its secrets; the spec is kept whole, to be sent back with changes."""

    spec: dict[str, Any]
    version: _Version = _NO_VERSION


def read_swarm_labels(answer: SwarmSpecAnswer) -> SwarmLabels:
    """The Swarm's own labels."""
    history = (answer.spec.get("Orchestration") or {}).get("TaskHistoryRetentionLimit", 0)
    return SwarmLabels(answer.version.index, answer.spec.get("Labels") or {}, history)


def read_tokens(answer: SwarmAnswer) -> JoinTokens:
    """The join tokens of a Swarm."""
    return JoinTokens(worker=answer.join_tokens.worker, manager=answer.join_tokens.manager)


class _NodeSpec(Struct, rename="pascal"):
    role: str = ""
    availability: str = ""
    labels: dict[str, str] | None = None


class _EngineDescription(Struct, rename="pascal"):
    engine_version: str = ""
    labels: dict[str, str] | None = None


class _Platform(Struct, rename="pascal"):
    architecture: str = ""
    os: str = field(name="OS", default="")


class _Compute(Struct, frozen=True):
    nano_cpus: int = field(name="NanoCPUs", default=0)
    memory_bytes: int = field(name="MemoryBytes", default=0)

    def read(self) -> Compute:
        return Compute(self.nano_cpus, self.memory_bytes)


class _NodeDescription(Struct, rename="pascal"):
    resources: _Compute = field(default_factory=_Compute)
    hostname: str = ""
    platform: _Platform = field(default_factory=_Platform)
    engine: _EngineDescription | None = None


class _NodeStatus(Struct, rename="pascal"):
    state: str = "unknown"
    message: str = ""
    addr: str = ""


class _ManagerStatus(Struct, rename="pascal"):
    leader: bool = False
    reachability: str = "unknown"
    addr: str = ""


class NodeAnswer(Struct, rename="pascal"):
    """An item of GET /nodes."""

    id: str = field(name="ID")
    version: _Version = _NO_VERSION
    spec: _NodeSpec = field(default_factory=_NodeSpec)
    description: _NodeDescription = field(default_factory=_NodeDescription)
    status: _NodeStatus = field(default_factory=_NodeStatus)
    manager_status: _ManagerStatus | None = None
    created_at: str = ""


def read_node(answer: NodeAnswer) -> Node:
    """A node. The manager fields are empty for a worker."""
    manager = answer.manager_status
    engine = answer.description.engine
    return Node(
        id=answer.id,
        version=answer.version.index,
        hostname=answer.description.hostname,
        addr=answer.status.addr,
        role=answer.spec.role,
        availability=answer.spec.availability,
        state=answer.status.state,
        message=shortened(answer.status.message),
        reachability=manager.reachability if manager else "",
        leader=manager.leader if manager else False,
        manager_addr=manager.addr if manager else "",
        labels=answer.spec.labels or {},
        engine_labels=(engine.labels if engine else None) or {},
        created_s=unix_s(answer.created_at),
        os_type=answer.description.platform.os,
        architecture=answer.description.platform.architecture,
        capacity=answer.description.resources.read(),
        engine_version=engine.engine_version if engine else "",
    )


class NodeSpecAnswer(Struct, rename="pascal"):
    """A node whose spec is kept whole, to be sent back with changes (semantics.md N26)."""

    id: str = field(name="ID")
    spec: dict[str, Any]
    version: _Version = _NO_VERSION


class _UpdateStatus(Struct, rename="pascal"):
    state: str = ""
    started_at: str = ""
    message: str = ""


class _JobStatus(Struct, rename="pascal"):
    job_iteration: _Version = _NO_VERSION


class _PortStatus(Struct, rename="pascal"):
    target_port: int = 0
    published_port: int = 0
    publish_mode: str = ""
    protocol: str = "tcp"


class _ServiceEndpoint(Struct, rename="pascal"):
    ports: list[_PortStatus] | None = None


class ServiceAnswer(Struct, rename="pascal"):
    """An item of GET /services; the spec is kept whole."""

    id: str = field(name="ID")
    spec: dict[str, Any]
    version: _Version = _NO_VERSION
    created_at: str = ""
    update_status: _UpdateStatus | None = None
    job_status: _JobStatus | None = None
    previous_spec: dict[str, Any] | None = None
    endpoint: _ServiceEndpoint | None = None


def read_service(answer: ServiceAnswer) -> Service:
    """A service with its live spec."""
    update = answer.update_status or _UpdateStatus()
    ports = (answer.endpoint.ports if answer.endpoint else None) or []
    return Service(
        id=answer.id,
        version=answer.version.index,
        name=str(answer.spec.get("Name", "")),
        labels=answer.spec.get("Labels") or {},
        spec=answer.spec,
        update_state=update.state,
        update_message=shortened(update.message),
        created_s=unix_s(answer.created_at),
        update_began_s=unix_s(update.started_at) if update.started_at else 0.0,
        template=_hash_of(answer.spec.get("TaskTemplate")),
        placement=_hash_of(answer.spec.get("TaskTemplate"), _PLACED),
        job_iteration=answer.job_status.job_iteration.index if answer.job_status else None,
        previous_spec=answer.previous_spec,
        mesh_ports=tuple(p.published_port for p in ports if (p.publish_mode, p.protocol) == ("ingress", "tcp")),
    )


class _ContainerStatus(Struct, rename="pascal"):
    container_id: str = field(name="ContainerID", default="")
    pid: int = field(name="PID", default=0)
    exit_code: int | None = None


class _PortStatuses(Struct, rename="pascal"):
    ports: list[_PortStatus] | None = None


class _TaskStatus(Struct, rename="pascal"):
    timestamp: str = ""
    state: str = ""
    message: str = ""
    err: str = ""
    container_status: _ContainerStatus | None = None
    port_status: _PortStatuses | None = None


class TaskAnswer(Struct, rename="pascal"):
    """An item of GET /tasks."""

    id: str = field(name="ID")
    service_id: str = field(name="ServiceID", default="")
    node_id: str = field(name="NodeID", default="")
    slot: int = 0
    desired_state: str = ""
    status: _TaskStatus = field(default_factory=_TaskStatus)
    spec_version: _Version = _NO_VERSION
    created_at: str = ""
    spec: Raw = Raw()
    job_iteration: _Version | None = None


def _desired_state(answer: TaskAnswer) -> str:
    """A task's desired state.

    A job's task is desired `complete` from its start. It gets the states that other tasks have.
    """
    if answer.desired_state != "complete":
        return answer.desired_state
    return "shutdown" if answer.status.state == "complete" else "running"


def read_task(answer: TaskAnswer) -> Task:
    """A task, with its host-mode ports only."""
    status = answer.status
    ports = (status.port_status.ports if status.port_status else None) or []
    # Engine 26 lists each port twice, for IPv4 and for IPv6.
    on_host = dict.fromkeys((port.published_port, port.target_port) for port in ports if port.publish_mode == "host")
    image, reserved, run, networks = _facts_of_template(bytes(answer.spec))
    return Task(
        id=answer.id,
        service_id=answer.service_id,
        node_id=answer.node_id,
        slot=answer.slot,
        state=status.state,
        desired_state=_desired_state(answer),
        message=shortened(status.message),
        error=shortened(_without_hidden(status.err, bytes(answer.spec))) if status.err else "",
        container_id=status.container_status.container_id if status.container_status else "",
        spec_version=answer.spec_version.index,
        ports=tuple(on_host),
        since_s=unix_s(status.timestamp) if status.timestamp else 0.0,
        created_s=unix_s(answer.created_at) if answer.created_at else 0.0,
        template=_hash_of_text(bytes(answer.spec)),
        placement=_hash_of_text(bytes(answer.spec), _PLACED),
        reserved=reserved,
        image=image,
        run=run,
        networks=networks,
        job_iteration=answer.job_iteration.index if answer.job_iteration else None,
        exit_code=_exit_code(status),
    )


def _exit_code(status: _TaskStatus) -> int | None:
    """The exit code of a task's container, or None if it is unknown.

    A node that cannot inspect the container repeats its last report, with a process ID and code 0.
    """
    container = status.container_status
    has_ended = status.state in ("complete", "shutdown", "failed")
    if has_ended and container and container.container_id and not container.pid:
        return container.exit_code
    return None


@cache_recent
def _without_hidden(error: str, template: bytes) -> str:
    """A task's error without the hidden values of its own spec, which may be older than its service's."""
    body = {"TaskTemplate": json.decode(template) if template else {}}
    return HiddenValues(lambda: [values_of_service(body)]).removed_from(error)


class _TaskResources(Struct, rename="pascal"):
    reservations: _Compute | None = None


class _TaskLabels(Struct):
    run: str = field(name=RUN_LABEL, default="")


class _TaskContainer(Struct, rename="pascal"):
    image: str = ""
    labels: _TaskLabels | None = None


class _TaskNetwork(Struct, rename="pascal"):
    target: str = ""


class _TaskSpec(Struct, rename="pascal"):
    networks: list[_TaskNetwork] | None = None
    container_spec: _TaskContainer | None = None
    resources: _TaskResources | None = None


@cache_recent
def _facts_of_template(text: bytes) -> tuple[str, Compute, str, tuple[str, ...]]:
    """A task's image, its reservations, the name of its run, and its networks."""
    try:
        spec = json.decode(text, type=_TaskSpec)
    except msgspec.DecodeError:
        return "", Compute(), "", ()
    reservations = spec.resources.reservations if spec.resources else None
    container = spec.container_spec or _TaskContainer()
    run = container.labels.run if container.labels else ""
    networks = tuple(network.target for network in spec.networks or ())
    return container.image, reservations.read() if reservations else Compute(), run, networks


_HASHED = ("ContainerSpec", "Resources", "Networks", "RestartPolicy", "LogDriver", "ForceUpdate")
"""Fields whose change replaces tasks; a change of placement alone does not. Other fields can differ between a service
and its tasks (`Runtime` in 20.10). The engine omits empty fields from both (W39)."""


_PLACED = ("Placement",)
"""The fields of the placement's hash.

Swarm distinguishes a missing placement from an empty one. That change plus a new login replaces the tasks.
"""


@cache_recent
def _hash_of_text(spec: bytes, fields: tuple[str, ...] = _HASHED) -> str:
    """Like `_hash_of`, for JSON text. Cached, because most tasks of a service have identical specs."""
    return _hash_of(json.decode(spec), fields) if spec else ""


def _hash_of(template: object, fields: tuple[str, ...] = _HASHED) -> str:
    """A hash of these fields of a task template, or an empty string if there is no template."""
    if not isinstance(template, dict):
        return ""
    kept = {}
    for name in fields:
        value = template.get(name)
        if value or (name in _PLACED and value is not None):
            kept[name] = value
    return sha256(json.encode(kept, order="sorted")).hexdigest()


# --- Error responses, classified by what the caller should do next

_TOKEN = re.compile(r"SWMTKN-[\w.-]+")

# The text takes precedence over the status: the engine also returns 500 for many client errors (semantics.md 5.2).
_CONFLICTS = (
    "update out of sequence",  # a version on /nodes or /services that is out of date
    "code = AlreadyExists",
    "Address already in use",  # a fixed address that another container took in the meantime
    "has active endpoints",  # 403: a network that containers are still on
)
_UNAVAILABLE = (
    *MANAGER_FAULTS,
    "deadline exceeded",
    "DeadlineExceeded",
    "code = Unavailable",
    "cannot connect to the docker daemon",
)
_REFUSALS = (
    "must be demoted first",
    "code = InvalidArgument",
    "code = FailedPrecondition",
    "code = PermissionDenied",
    "code = Unimplemented",
    "OCI runtime",
    "oci runtime error",
    "failed to create shim",
    "unable to apply caps",
    "port is already allocated",
    "Pool overlaps",
    "message is too large",  # raft takes 1.5 MB, and gRPC 4 MiB
    "message larger than max",
    "invalid",
    "not supported",
)
_MISSING = ("code = NotFound",)
_TEMPORARY = (
    "is already in use by service",  # a published port
    "not found",  # a secret or config that was removed a moment ago
    "no ingress network is present",
    "code = PermissionDenied",
)
_MODE_CHANGE = "service mode change is not allowed"
"""SwarmKit checks this last, so the rest of the spec is valid."""


class UnreachableError(OSError):
    """The reason why an engine cannot be reached. `Connection` turns it into an UnavailableError.

    It is an OSError so that the connection pool passes it through.
    """


def redact(text: str) -> str:
    """Hide the join tokens in a text."""
    return _TOKEN.sub("SWMTKN-…", text)


def _contains(text: str, parts: tuple[str, ...]) -> bool:
    return any(part in text for part in parts)


Classifier = Callable[[int, str], type[SkepError]]
"""Maps the status and text of an error response to an error class."""


def answer_kind(status: int, message: str) -> type[SkepError]:
    """Classifies an error response by its text, and then by its status. This is the default classifier."""
    if _contains(message, _CONFLICTS):
        return ConflictError
    if _contains(message, _UNAVAILABLE):
        return UnavailableError
    if status == 404 or _contains(message, _MISSING):
        return NotFoundError
    if status == 409:
        return ConflictError
    if status < 500 or _contains(message, _REFUSALS):
        return RejectedError
    return UnavailableError


def pull_kind(status: int, message: str) -> type[SkepError]:
    """Classifies a failed pull. The engine relays the registry's error under any status, so permanent and temporary
    failures look the same and get the same back-off (semantics.md W32)."""
    return NoImageError


def start_kind(status: int, message: str) -> type[SkepError]:
    """Classifies a failed start. A 404 can also mean a missing dependency (`network x not found`)."""
    kind = answer_kind(status, message)
    return RejectedError if kind is NotFoundError and not message.startswith("No such container") else kind


def membership_kind(status: int, message: str) -> type[SkepError]:
    """Classifies a failure to found, join or leave a Swarm. The engine answers 503 for its own state too."""
    if "not part of a swarm" in message:
        return NotFoundError
    is_refused = _contains(message, ("already part of a swarm", "incompatible with swarm mode"))
    return RejectedError if is_refused else answer_kind(status, message)


def in_use_kind(status: int, message: str) -> type[SkepError]:
    """Classifies a failed removal of a network, config or secret."""
    return ConflictError if "is in use by" in message else answer_kind(status, message)


def service_kind(status: int, message: str) -> type[SkepError]:
    """Classifies a rejected service spec: permanent, unless a cluster resource is missing or in use."""
    if _MODE_CHANGE in message:
        return RecreateRequiredError
    kind = answer_kind(status, message)
    return SpecRefusedError if kind is RejectedError and not _contains(message, _TEMPORARY) else kind


def engine_error(
    status: int, message: str, what: str, endpoint: str, classifier: Classifier = answer_kind
) -> SkepError:
    """The error for a failed response. `what` is the attempted action ("start x").

    Status 0 stands for an error inside a stream whose HTTP status was 200.
    """
    answer = f"the engine answered {status or 'in its stream'}: {shortened(message.strip())}"
    error_type = classifier(status, message)
    return error_type(redact(failed_on(endpoint, what, answer)))
