"""The findings of `skep doctor`, and the reports of its jobs.

The docstrings of `Finding` and `Checkup` become OpenAPI descriptions, so they use the JSON field names.
"""

from dataclasses import dataclass, field
from enum import StrEnum
from ipaddress import IPv4Network

from skep.model.disks.disks import DiskUse
from skep.model.doctor.forwarding import Forwarding
from skep.model.stack_backups.gaps import Gap

PROBE_LABEL = "skep.doctor"
"""The label of the temporary services and networks of a checkup. They never outlast it for long."""


class Check(StrEnum):
    """The subject of a finding, in the order of the output."""

    QUORUM = "quorum"
    NODES = "nodes"
    VERSIONS = "versions"
    SUBNET = "subnet"
    OVERLAP = "overlap"
    TRAFFIC = "traffic"
    PROXIES = "proxies"
    DOMAINS = "domains"
    IPV6 = "ipv6"
    PORTS = "ports"
    PASSWORDS = "passwords"
    CERTIFICATES = "certificates"
    DISK = "disk"
    INODES = "inodes"
    CLOCK = "clock"
    LOGS = "logs"
    IPVS = "ipvs"
    MEMORY = "memory"
    VOLUMES = "volumes"
    MOUNTS = "mounts"
    FORWARDING = "forwarding"
    EXPOSURE = "exposure"
    NAMES = "names"
    OVERLAY = "overlay"


class CheckResult(StrEnum):
    """The result of a check, worst first."""

    FAILED = "failed"
    UNKNOWN = "unknown"
    """The check should have been made, and could not."""
    WARNING = "warning"
    NOT_CHECKED = "not-checked"
    """The node is down, drained or paused, or the check does not apply."""
    OK = "ok"

    @property
    def fails(self) -> bool:
        """Whether it makes the whole checkup fail."""
        return self in (CheckResult.FAILED, CheckResult.UNKNOWN)


@dataclass(frozen=True, slots=True)
class Finding:
    """The result of one check. `detail` says what was seen, and `advice` what to do about it.

    `node` and `nodeId` are empty if the check is of the whole Swarm. `network` is the name of a subnet's network, or
    the kind of network that was probed if that is not the default one.
    """

    check: Check
    result: CheckResult
    detail: str
    advice: str = ""
    node: str = ""
    node_id: str = ""
    network: str = ""


@dataclass(frozen=True, slots=True)
class Checkup:
    """One run of `skep doctor` on a Swarm, with all findings at the wall time `atSeconds`.

    It has `passed` unless a finding is `failed` or `unknown`.
    `gaps` lists the things that would not come back after the loss of all hosts. They fail nothing.
    `suggestions` are optional improvements, such as newer defaults.
    """

    cluster: str
    at_s: float
    passed: bool
    findings: tuple[Finding, ...]
    gaps: tuple[Gap, ...] = ()
    suggestions: tuple[str, ...] = ()


@dataclass(frozen=True, slots=True)
class CheckupRecord:
    """The stored state of a cluster's schedule: its latest due time, and the findings that are problems."""

    last_due_s: float = 0.0
    findings: tuple[Finding, ...] = ()


# --- Reports of jobs


class Obstacle(StrEnum):
    """The kind of reason for which a node has not reported."""

    ABSENT = "absent"
    """It takes no jobs: it is down, drained or paused, or does not run Linux."""
    NO_IMAGE = "no-image"
    NO_SPACE = "no-space"
    UPDATE = "update"
    """The probe would disturb the unfinished update of a global service."""
    OTHER = "other"


@dataclass(frozen=True, slots=True)
class NoReport:
    """Why a node has not reported."""

    obstacle: Obstacle
    message: str


@dataclass(frozen=True, slots=True)
class AnonymousMount:
    """A container's mount of a volume that Docker has named.

    is_written: a search has seen a new regular file in it.
    is_unread: the search has seen only a part of it, so it may have any data.
    """

    volume: str
    path: str
    is_written: bool = False
    is_unread: bool = False


@dataclass(frozen=True, slots=True)
class DatabaseFile:
    """A file of a database that a container has written outside its named volumes and bind mounts.

    path: its place in the container.
    root: the path of its anonymous volume, or `/` in the container's own layer.
    own_folder: the outermost folder around it, up to `root`, that has no file of the image. Empty beside such files.
    """

    path: str
    root: str = "/"
    own_folder: str = ""


@dataclass(frozen=True, slots=True)
class UploadFolder:
    """A folder into which a container has written uploads. `root` is as in `DatabaseFile`."""

    path: str
    root: str = "/"


@dataclass(frozen=True, slots=True)
class ContainerFiles:
    """The files of a container that would be deleted with it.

    uploads: its folders with uploads.
    """

    mounts: tuple[AnonymousMount, ...] = ()
    databases: tuple[DatabaseFile, ...] = ()
    uploads: tuple[UploadFolder, ...] = ()


class Ipvs(StrEnum):
    """Whether a kernel has the load balancer behind virtual IPs and the routing mesh."""

    LOADED = "loaded"
    LOADABLE = "loadable"
    MISSING = "missing"


@dataclass(frozen=True, slots=True)
class Validity:
    """The wall times between which a certificate is valid."""

    from_s: float
    until_s: float


@dataclass(frozen=True, slots=True)
class HostNetwork:
    """A node's own network.

    ranges: its IPv4 addresses, and the destinations and gateways of its routes.
    gateway: its IPv4 address on `docker_gwbridge`, or "".
    """

    addresses: tuple[str, ...] = ()
    ranges: tuple[IPv4Network, ...] = ()
    forwarding: Forwarding = field(default_factory=Forwarding)
    gateway: str = ""


@dataclass(frozen=True, slots=True)
class NodeReport:
    """The facts that a probe job has collected on its node. A field is None if the job could not find it out.

    disks: the file systems of the images, of the containers and of the volumes, which may be the same.
    clock_s: by how much its clock is certainly ahead of skep's. Negative if it is behind.
    logs: the bytes of each container's log, by the container's name. Only the largest are listed.
    volumes: those of the pinned volumes of which it has a copy that is not empty.
    limits_memory: whether its kernel has the cgroup controller that enforces memory limits.
    """

    disks: tuple[DiskUse, ...] = ()
    clock_s: float | None = None
    logs: tuple[tuple[str, int], ...] | None = None
    ipvs: Ipvs | None = None
    volumes: frozenset[str] | None = None
    certificate: Validity | None = None
    root_certificate: Validity | None = None
    limits_memory: bool | None = None
