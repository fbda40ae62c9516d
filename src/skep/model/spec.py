"""Parsed specs of groups, workloads and stacks, with defaults filled in."""

from dataclasses import dataclass, field
from enum import StrEnum
from typing import Literal

from skep.model.backup_policy import BackupPolicy
from skep.model.json import NULL, RawJson
from skep.model.maintenance import MaintenancePolicy
from skep.model.runs.runs import TIMEOUT_S
from skep.model.sandboxes import SandboxKind
from skep.model.stack import LeftField, Overlap, ResolveImage, StackContents, StackOrigin

Pairs = tuple[tuple[str, str], ...]
"""An immutable map of names to values."""


class Kind(StrEnum):
    """The kinds of objects."""

    GROUP = "group"
    WORKLOAD = "workload"
    STACK = "stack"


@dataclass(frozen=True, slots=True, order=True)
class Key:
    """An object's kind and name: `group/workers`, `workload/web`."""

    kind: Kind
    name: str

    def __str__(self) -> str:
        return f"{self.kind}/{self.name}"

    @classmethod
    def parse(cls, text: str) -> "Key":
        """Parse `kind/name`. Raises ValueError for an unknown kind."""
        kind, _, name = text.partition("/")
        return cls(Kind(kind), name)


@dataclass(frozen=True, slots=True)
class Allocation:
    """A group's members: either `size` unnamed machines (cattle), or one for each of `logical_ids` (pets).

    With logical IDs, `size` is 0 on the wire and their number in the planner.
    """

    size: int = 0
    logical_ids: tuple[str, ...] = ()

    @property
    def count(self) -> int:
        return len(self.logical_ids) if self.logical_ids else self.size


@dataclass(frozen=True, slots=True)
class PluginRef:
    """A plugin by its socket name, and properties that only the plugin understands."""

    plugin: str
    properties: RawJson = NULL


@dataclass(frozen=True, slots=True)
class Updating:
    """A group's rollout settings. None selects the default for its kind (N7, N35).

    A rollout may have `max_surge` more members than desired, and `max_unavailable` fewer.
    """

    max_surge: int | None = None
    max_unavailable: int | None = None


Amount = int | str
"""A number of members, or a percentage of the desired count: `25%`."""


def share(amount: Amount, count: int, *, up: bool) -> int:
    """Convert an amount to a number of members out of `count`, rounded up or down (W41)."""
    if isinstance(amount, int):
        return amount
    hundredths = int(amount[:-1]) * count
    if up:
        return -(-hundredths // 100)  # ceiling division
    return hundredths // 100


FailureAction = Literal["pause", "rollback", "continue"]
Order = Literal["stop-first", "start-first"]


@dataclass(frozen=True, slots=True)
class Rolling:
    """A workload's rollout settings. None selects the default for its kind of cluster (W41, W44).

    Amounts stay as written, so that a percentage follows the count. `failure_action` applies if more than
    `failure_ratio_max` (0 to 1) of the replacements fail, or after `progress_deadline_s` (0: never) without progress
    (W46, W47).

    `parallelism` (0: all at once) and `order` are Docker's alternative to the two amounts. `delay_s` and `monitor_s`
    are its alternative to `min_ready_s`.
    """

    max_surge: Amount | None = None
    max_unavailable: Amount | None = None
    min_ready_s: float | None = None
    progress_deadline_s: float = 600.0
    failure_action: FailureAction | None = None
    failure_ratio_max: float = 0.0
    parallelism: int | None = None
    order: Order | None = None
    delay_s: float | None = None
    monitor_s: float | None = None


@dataclass(frozen=True, slots=True)
class Rollback:
    """The settings of an automatic rollback, with Docker's defaults."""

    parallelism: int = 1
    order: Order = "stop-first"
    delay_s: float | None = None
    monitor_s: float | None = None
    failure_action: Literal["pause", "continue"] = "pause"
    failure_ratio_max: float = 0.0


@dataclass(frozen=True, slots=True)
class GroupSpec:
    """A group of machines: InfraKit's spec with skep's extensions.

    `images` are copied from this host's engine to each machine. Neither they nor `maintenance` are part of the hash.
    """

    id: str
    allocation: Allocation
    instance: PluginRef
    flavor: PluginRef
    images: tuple[str, ...] = ()
    updating: Updating = Updating()
    maintenance: MaintenancePolicy | None = None

    @property
    def key(self) -> Key:
        return Key(Kind.GROUP, self.id)


@dataclass(frozen=True, slots=True)
class Port:
    """A port of the container (`target`) and where it is published; `published` 0 lets the engine choose."""

    target: int
    published: int = 0
    protocol: Literal["tcp", "udp", "sctp"] = "tcp"
    mode: Literal["ingress", "host"] = "ingress"
    host_ip: str = ""


MountType = Literal["volume", "bind", "tmpfs", "image", "npipe", "cluster"]
Propagation = Literal["private", "rprivate", "shared", "rshared", "slave", "rslave"]


@dataclass(frozen=True, slots=True)
class Mount:
    """A volume, a folder of the node, or memory. `source` is empty for tmpfs and anonymous volumes.

    `driver`, `options` and `labels` apply when a node creates the volume. `size` and `mode` belong to tmpfs.
    The data of a `disposable` volume may be lost.
    """

    type: MountType
    target: str
    source: str = ""
    read_only: bool = False
    driver: str = ""
    options: Pairs = field(default=(), repr=False)
    labels: Pairs = ()
    no_copy: bool = False
    subpath: str = ""
    propagation: Propagation | None = None
    size: int = 0
    mode: int = 0
    disposable: bool = False
    backup: BackupPolicy | None = None


@dataclass(frozen=True, slots=True)
class NetworkAttachment:
    """A workload's additional DNS names and driver options on one of its networks."""

    name: str
    aliases: tuple[str, ...] = ()
    options: Pairs = ()


@dataclass(frozen=True, slots=True)
class Resources:
    """A container's limits and reservations, in nano-CPUs (1e9 is a core), bytes and processes. 0 is none."""

    limit_nano_cpus: int = 0
    limit_memory_bytes: int = 0
    limit_pids: int = 0
    reserve_nano_cpus: int = 0
    reserve_memory_bytes: int = 0
    reserve_generic: tuple[tuple[str, int], ...] = ()


@dataclass(frozen=True, slots=True)
class HealthCheck:
    """Docker's health check; 0 selects the engine's default (W37).

    `test` has Docker's form: `("CMD", …)`, `("CMD-SHELL", line)` or `("NONE",)`. If empty, the image's test is used.
    """

    test: tuple[str, ...]
    interval_s: float = 0
    timeout_s: float = 0
    retries: int = 0
    start_period_s: float = 0
    start_interval_s: float = 0


@dataclass(frozen=True, slots=True)
class FileRef:
    """A secret or config that exists on the cluster, and the file that it becomes in the container."""

    source: str
    target: str = ""
    uid: str = "0"
    gid: str = "0"
    mode: int = 0o444


RestartPolicy = Literal["always", "on-failure", "none", "never", "until-success"]


@dataclass(frozen=True, slots=True)
class Restart:
    """The policy for replacing exited containers. `attempts_max` 0 means no limit (W38).

    The count resets after a container has run for `window_s`. `policy` never makes the workload a job: exit code 0
    completes a replica, and a failed one is replaced only if `attempts_max` is above 1 (W54). until-success is a job
    that retries by default. on-failure and none are not jobs: a replica is ready while it runs, but it may complete.
    """

    attempts_max: int = 0
    window_s: float = 600.0
    policy: RestartPolicy = "always"
    delay_s: float | None = None

    @property
    def once(self) -> bool:
        """Whether the workload is a job."""
        return self.policy in ("never", "until-success")

    @property
    def is_one_shot(self) -> bool:
        """Whether the workload is a job, or nothing restarts it."""
        return self.once or self.policy == "none"

    @property
    def may_complete(self) -> bool:
        """Whether a replica that exits with code 0 stays stopped."""
        return self.policy != "always"


@dataclass(frozen=True, slots=True)
class Device:
    """A host device (`source`) and its path in the container. A folder stands for all devices in it.

    `permissions` is a subset of `rwm`: read, write and mknod.
    """

    source: str
    target: str
    permissions: str = "rwm"


@dataclass(frozen=True, slots=True)
class Gpus:
    """A GPU request: any `count` GPUs (-1 for all), or the given `ids` if `count` is 0.

    An empty `driver` lets the engine choose. `capabilities` are requested in addition to `gpu`.
    """

    count: int = 0
    ids: tuple[str, ...] = ()
    driver: str = ""
    capabilities: tuple[str, ...] = ()


@dataclass(frozen=True, slots=True)
class Capabilities:
    """Changes to Docker's default Linux capabilities. Names have the prefix `CAP_`, except `ALL`."""

    add: tuple[str, ...] = ()
    drop: tuple[str, ...] = ()


@dataclass(frozen=True, slots=True)
class Ulimit:
    """A resource limit of a process; -1 is unlimited."""

    soft: int
    hard: int


@dataclass(frozen=True, slots=True)
class Logging:
    """A log driver and its options. An empty `driver` selects the engine's default."""

    driver: str = ""
    options: Pairs = field(default=(), repr=False)


@dataclass(frozen=True, slots=True)
class Dns:
    """The contents of a container's resolv.conf."""

    servers: tuple[str, ...] = ()
    search: tuple[str, ...] = ()
    options: tuple[str, ...] = ()


@dataclass(frozen=True, slots=True)
class ExtraHost:
    """An entry of a container's /etc/hosts."""

    name: str
    ip: str


@dataclass(frozen=True, slots=True)
class CredentialSpec:
    """The source of a Windows container's managed service account. At most one field is set."""

    config: str = ""
    file: str = ""
    registry: str = ""


Isolation = Literal["default", "process", "hyperv"]


@dataclass(frozen=True, slots=True)
class WorkloadSpec:
    """A workload: `count` containers of `image` on a cluster. For /submit, this is a cluster state object.

    `cluster` is empty where there is only one. `command` replaces the image's entrypoint, `args` its command.
    With `mode` global there is one container on each node and `count` is not used.
    `attachments` has an entry for each of `networks` that has aliases or options.
    `leave` names the fields that another tool owns.

    At each due time of `schedule`, a copy of the workload runs as a job with `replicas_per_run` replicas, for at most
    `timeout_s`. An empty `timezone` is UTC. These fields and `overlap` enter no request and no fingerprint.
    """

    name: str
    image: str
    count: int
    cluster: str = ""
    command: tuple[str, ...] = ()
    args: tuple[str, ...] = ()
    env: tuple[tuple[str, str], ...] = field(default=(), repr=False)
    labels: tuple[tuple[str, str], ...] = ()
    ports: tuple[Port, ...] = ()
    mounts: tuple[Mount, ...] = ()
    networks: tuple[str, ...] = ()
    constraints: tuple[str, ...] = ()
    resources: Resources = Resources()
    health_check: HealthCheck | None = None
    stop_grace_s: float | None = None
    mode: Literal["replicated", "global"] = "replicated"
    user: str = ""
    secrets: tuple[FileRef, ...] = ()
    configs: tuple[FileRef, ...] = ()
    restart: Restart = Restart()
    updating: Rolling = Rolling()
    privileged: bool = False
    devices: tuple[Device, ...] = ()
    gpus: Gpus | None = None
    attachments: tuple[NetworkAttachment, ...] = ()
    service_labels: Pairs = ()
    container_labels: Pairs = ()
    unset_env: tuple[str, ...] = ()
    go_templates: bool = False
    hostname: str = ""
    working_dir: str = ""
    groups: tuple[str, ...] = ()
    init: bool | None = None
    read_only: bool = False
    tty: bool = False
    stdin: bool = False
    stop_signal: str = ""
    capabilities: Capabilities = Capabilities()
    ulimits: tuple[tuple[str, Ulimit], ...] = ()
    sysctls: Pairs = ()
    oom_score_adj: int = 0
    logging: Logging = Logging()
    dns: Dns = Dns()
    extra_hosts: tuple[ExtraHost, ...] = ()
    isolation: Isolation = "default"
    credential_spec: CredentialSpec = CredentialSpec()
    endpoint_mode: Literal["vip", "dnsrr"] = "vip"
    spread: tuple[str, ...] = ()
    max_per_node: int = 0
    rollback: Rollback | None = None
    shm_size: int = 0
    security_options: tuple[str, ...] = ()
    pid_mode: Literal["host"] | None = None
    ipc_mode: Literal["host", "private", "shareable", "none"] | None = None
    leave: tuple[LeftField, ...] = ()
    schedule: str = ""
    timezone: str = ""
    overlap: Overlap = "skip"
    timeout_s: float = TIMEOUT_S
    replicas_per_run: int = 1
    stack: StackOrigin | None = None

    @property
    def never_exits(self) -> bool:
        """Whether the workload has replicas, and starts them again even after exit code 0."""
        return not self.restart.may_complete and (self.count > 0 or self.mode == "global")

    @property
    def key(self) -> Key:
        return Key(Kind.WORKLOAD, self.name)


@dataclass(frozen=True, slots=True)
class StackSpec:
    """A stack, and the options of its deploy. Each of its services runs as a workload.

    prune: remove the services that `contents` no longer has.
    rollback_on_failure: if the deploy fails, return all services to the last successful deploy.
    """

    name: str
    contents: StackContents = field(default_factory=StackContents, hash=False)
    cluster: str = ""
    prune: bool = False
    rollback_on_failure: bool = False
    resolve_image: ResolveImage = "always"

    @property
    def key(self) -> Key:
        return Key(Kind.STACK, self.name)

    @property
    def sandbox_kind(self) -> SandboxKind | None:
        """None for a stack that is no sandbox."""
        return self.contents.sandbox.kind(self.name) if self.contents.sandbox else None


Spec = GroupSpec | WorkloadSpec | StackSpec
