"""The schema of a workload, and its conversion to `WorkloadSpec`.

The order of a schema's fields is their order in the stored JSON. Do not reorder existing fields.
"""

import math
import re
from collections.abc import Callable, Iterator, Mapping
from dataclasses import replace
from typing import Annotated, Literal, get_args

import msgspec
from msgspec import Meta

from skep.model.errors import Fault
from skep.model.placeholders import example
from skep.model.runs.runs import TIMEOUT_S
from skep.model.spec import (
    Amount,
    Capabilities,
    CredentialSpec,
    Dns,
    FailureAction,
    FileRef,
    HealthCheck,
    Isolation,
    Logging,
    Mount,
    MountType,
    NetworkAttachment,
    Order,
    Port,
    Propagation,
    Resources,
    Restart,
    RestartPolicy,
    Rollback,
    Rolling,
    WorkloadSpec,
)
from skep.model.stack import LeftField, Overlap
from skep.specs import short_forms
from skep.specs.backup_policy import BackupPart
from skep.specs.devices import DevicePart, GpusPart, expand_device, expand_gpus
from skep.specs.runtime_options import (
    Address,
    CapabilitiesPart,
    CredentialSpecPart,
    DnsPart,
    ExtraHosts,
    Hostname,
    LoggingPart,
    Options,
    SecurityOption,
    Signal,
    Ulimits,
    Word,
    expand_dns,
    expand_logging,
)
from skep.specs.schema import After, Around, Before, Properties, Short
from skep.specs.short_forms import (
    VARIABLE,
    constraint_fault,
    image_fault,
    label_fault,
    network_fault,
    scoped_label_fault,
)
from skep.specs.validation import (
    COUNT_MAX,
    OCTAL,
    ByteSize,
    Duration,
    Image,
    Name,
    Zone,
    duplicate_faults,
    duration_s,
    objects,
    schedule_faults,
    size_bytes,
    validated_by,
)

# --- Rollout settings

_PERCENT = re.compile(r"(100|[1-9]?[0-9])%")
_ZERO = (0, "0%")

PROGRESS_DEADLINE_S = Rolling().progress_deadline_s


def amount_of(what: str) -> Before:
    """A validator for a number of `what`, or a percentage of the desired count."""

    def check(given: object) -> object:
        if isinstance(given, bool) or not isinstance(given, int | str):
            raise ValueError(f'must be a number of {what} or a percentage such as "25%"')
        if isinstance(given, str) and not _PERCENT.fullmatch(given):
            raise ValueError(f'must be a number of {what} or a percentage from "0%" to "100%"')
        if isinstance(given, int) and not 0 <= given <= COUNT_MAX:
            raise ValueError("must not be negative" if given < 0 else f"must be at most {COUNT_MAX}")
        return given

    return Before(check)


def both_zero(given: Mapping[str, object]) -> Iterator[Fault]:
    """Reject limits under which a rollout could never replace a member."""
    if given.get("MaxSurge") in _ZERO and given.get("MaxUnavailable") in _ZERO:
        yield Fault("MaxSurge and MaxUnavailable can't both be 0: nothing could ever be replaced")


Containers = Annotated[Amount, amount_of("containers")]

_ACTIONS: tuple[str, ...] = get_args(FailureAction)


def _is_action(given: object) -> object:
    if given not in _ACTIONS:
        raise ValueError(f"must be {', '.join(_ACTIONS[:-1])} or {_ACTIONS[-1]}")
    return given


def _is_ratio(given: object) -> object:
    if isinstance(given, bool) or not isinstance(given, int | float) or not 0 <= given <= 1:
        raise ValueError("must be a number from 0 to 1")
    return given


Action = Annotated[FailureAction, Before(_is_action)]
Ratio = Annotated[float, Before(_is_ratio)]
Count = Annotated[int, Meta(ge=0, le=COUNT_MAX)]

_ALTERNATIVES = {("Parallelism", "Order"): ("MaxSurge", "MaxUnavailable"), ("Delay", "Monitor"): ("MinReady",)}
"""Docker's rollout settings, and the settings that they replace."""


class RollingPart(Properties):
    """The rollout settings in a workload's `Updating`."""

    max_surge: Containers | None = None
    max_unavailable: Containers | None = None
    min_ready: Duration | None = None
    progress_deadline: Duration = PROGRESS_DEADLINE_S
    failure_action: Action | None = None
    max_failure_ratio: Ratio = 0.0
    parallelism: Count | None = None
    order: Order | None = None
    delay: Duration | None = None
    monitor: Duration | None = None

    @classmethod
    def check(cls, given: Mapping[str, object]) -> Iterator[Fault]:
        """Reject limits that allow no rollout, and Docker's settings together with those that they replace.

        With a MinReady of ProgressDeadline or more, every rollout would miss its deadline.
        """
        yield from both_zero(given)
        deadline_s = _seconds(given, "ProgressDeadline", PROGRESS_DEADLINE_S)
        for field in ("MinReady", "Delay", "Monitor"):
            if 0 < deadline_s <= _seconds(given, field, 0.0):
                yield Fault("must be shorter than ProgressDeadline (default 10m)", field)
        for fields, others in _ALTERNATIVES.items():
            if not given.keys().isdisjoint(others):
                message = f"can't be combined with {' or '.join(others)}; leave one out"
                yield from (Fault(message, field) for field in fields if field in given)

    def spec(self) -> Rolling:
        return Rolling(
            self.max_surge,
            self.max_unavailable,
            self.min_ready,
            self.progress_deadline,
            self.failure_action,
            self.max_failure_ratio,
            self.parallelism,
            self.order,
            self.delay,
            self.monitor,
        )


class RollbackPart(Properties):
    """The pace of an automatic rollback, in `Rollback`."""

    parallelism: Count = 1
    order: Order = "stop-first"
    delay: Duration | None = None
    monitor: Duration | None = None
    failure_action: Literal["pause", "continue"] = "pause"
    max_failure_ratio: Ratio = 0.0

    def spec(self) -> Rollback:
        return Rollback(
            self.parallelism, self.order, self.delay, self.monitor, self.failure_action, self.max_failure_ratio
        )


def _seconds(given: Mapping[str, object], field: str, default_s: float) -> float:
    """The duration in a field. An invalid one counts as the default, because its own validator reports it."""
    try:
        read = duration_s(given.get(field, default_s))
    except ValueError:
        return default_s
    return float(read) if isinstance(read, int | float) else default_s


def faults_of_jobs(updating: object, policy: object) -> Iterator[Fault]:
    """Reject a `FailureAction` other than continue for a job.

    A job serves no traffic, so a pause or rollback has nothing to protect. Its failures are only reported.
    """
    if isinstance(updating, Mapping) and updating.get("FailureAction", "continue") != "continue":
        yield Fault(f"must be continue for a job (Restart {policy})", "Updating.FailureAction")


def faults_of_global(updating: object) -> Iterator[Fault]:
    """Reject rollout limits that need a surge in a global workload.

    With `Mode: global`, an engine never runs a second replica, not even during a rollout.
    """
    if not isinstance(updating, Mapping):
        return
    if updating.get("MaxSurge", 0) not in _ZERO:
        yield Fault("must be 0 with Mode global: each node runs one replica", "Updating.MaxSurge")
    if updating.get("MaxUnavailable") in _ZERO:
        yield Fault("must be at least 1 with Mode global: each node runs one replica", "Updating.MaxUnavailable")


# --- The workload and its parts

MEMORY_MIN = 4 * 1024 * 1024
"""SwarmKit refuses a smaller limit or reservation (validateResources)."""

# SwarmKit's bounds: at least 1e6 nano-CPUs, and nano-CPUs are a signed 64-bit number.
CPUS_MIN = 0.001
CPUS_MAX = 9_000_000

_SPREAD = re.compile(r"(node|engine)\.labels\.\S+", re.IGNORECASE)
_VOLUME = re.compile(r"[a-zA-Z0-9][a-zA-Z0-9_.-]+")
_WINDOWS_PATH = re.compile(r"[a-zA-Z]:[\\/]|\\\\")
_ID = re.compile(r"[0-9]{1,10}")

NANO = 1_000_000_000
"""Nano-CPUs of one core: the engine's unit."""

DURATION_MIN_S = 0.001
"""The shortest health check duration that the engine accepts. 0 selects its default."""

RESTARTS_MAX = 10_000
"""The highest `MaxAttempts`: a month of attempts at the longest back-off of five minutes. 0 means unlimited."""

RESTART_WINDOW_S = Restart().window_s
WINDOW_MIN_S = 1.0
"""The shortest restart window. A shorter run does not count as a successful start."""

INHERIT = ("INHERIT",)
"""The health test that keeps the test of the image."""

FOREVER = "forever"
"""The restart window that never resets the attempts."""

FILE_MODE = 0o444
"""The default mode of secrets and configs: world-readable, as in Docker."""


def _path_fault(path: str) -> str:
    return "" if _is_absolute(path) and path.strip("/") else "must be an absolute path other than /"


def _variable_fault(name: str) -> str:
    return "" if VARIABLE.fullmatch(name) else "a variable needs a name without ="


def _id_fault(text: str) -> str:
    return "" if _ID.fullmatch(text) else 'must be a number in quotes such as "1000"'


def _spread_fault(label: str) -> str:
    return "" if _SPREAD.fullmatch(label) else "must look like node.labels.NAME or engine.labels.NAME"


def _directory_fault(path: str) -> str:
    return "" if not path or _is_absolute(path) else "must be an absolute path"


def _subpath_fault(path: str) -> str:
    return "must be a relative path without .." if path.startswith("/") or ".." in path.split("/") else ""


def _is_absolute(path: str) -> bool:
    return path.startswith("/") or _WINDOWS_PATH.match(path) is not None


def _or_forever(given: object, validate: Callable[[object], float]) -> float:
    return math.inf if given == FOREVER else validate(given)


def _at_least(least: float, shown: str, *, or_zero: bool = True) -> After:
    """A validator for a minimum. With `or_zero`, it also accepts 0, which means unset."""

    def check(amount: float) -> float:
        if amount < least and not (or_zero and amount == 0):
            raise ValueError(f"must be at least {shown}")
        return amount

    return After(check)


def _octal(given: object) -> object:
    if not isinstance(given, str):
        return given
    if OCTAL.fullmatch(given) is None:
        raise ValueError('must be an octal number such as 0o440 or "0440"')
    return int(given.replace("o", ""), 8)


Words = Annotated[tuple[str, ...], Short(short_forms.words)]
Cpus = Annotated[float, Meta(ge=0, le=CPUS_MAX), _at_least(CPUS_MIN, f"{CPUS_MIN:g}")]
Memory = Annotated[ByteSize, _at_least(MEMORY_MIN, "4MiB")]
CheckTime = Annotated[Duration, _at_least(DURATION_MIN_S, "1ms")]
Label = Annotated[str, validated_by(label_fault)]
ScopedLabels = Annotated[dict[Annotated[str, validated_by(scoped_label_fault)], str], Short(short_forms.labels)]
Variable = Annotated[str, validated_by(_variable_fault)]
RunTimeout = Annotated[Duration, _at_least(1, "1s: every run has a deadline", or_zero=False)]
ReplicasPerRun = Annotated[int, Meta(ge=1, le=COUNT_MAX)]
FileMode = Annotated[int, Before(_octal), Meta(ge=0, le=0o7777)]

_MOUNT_TYPES_BY_FIELD = {
    "Driver": ("volume",),
    "Options": ("volume",),
    "Labels": ("volume",),
    "NoCopy": ("volume",),
    "Subpath": ("volume", "image"),
    "Propagation": ("bind",),
    "Size": ("tmpfs",),
    "Mode": ("tmpfs",),
    "Disposable": ("volume",),
    "Backup": ("volume",),
}


class PortPart(Properties):
    """An entry of `Ports`."""

    target: Annotated[int, Meta(ge=1, le=65535)]
    published: Annotated[int, Meta(ge=0, le=65535)] = 0
    protocol: Literal["tcp", "udp", "sctp"] = "tcp"
    mode: Literal["ingress", "host"] = "ingress"
    host_ip: Address = ""

    def spec(self) -> Port:
        return Port(self.target, self.published, self.protocol, self.mode, self.host_ip)


class MountPart(Properties, kw_only=True):
    """An entry of `Mounts`."""

    type: MountType | None = None
    target: Annotated[str, validated_by(_path_fault)]
    source: str = ""
    read_only: bool = False
    driver: Word = ""
    options: Options = msgspec.field(default_factory=dict)
    labels: ScopedLabels = msgspec.field(default_factory=dict)
    no_copy: bool = False
    subpath: Annotated[str, validated_by(_subpath_fault)] = ""
    propagation: Propagation | None = None
    size: ByteSize = 0
    mode: FileMode = 0
    disposable: bool = False
    backup: BackupPart | None = None

    @classmethod
    def check(cls, given: Mapping[str, object]) -> Iterator[Fault]:
        source = given.get("Source", "")
        if not isinstance(source, str):
            return
        type_ = given.get("Type") or _mount_type(source)
        yield from _source_faults(type_, source)
        for field, types in _MOUNT_TYPES_BY_FIELD.items():
            if given.get(field) and type_ not in types:
                yield Fault(f"is used only with Type {' or '.join(types)}; leave it out", field)
        if given.get("Subpath") and not source:
            yield Fault("needs a Source", "Subpath")

    def spec(self) -> Mount:
        return Mount(
            self.type or _mount_type(self.source),
            self.target,
            self.source,
            self.read_only,
            self.driver,
            tuple(self.options.items()),
            tuple(self.labels.items()),
            self.no_copy,
            self.subpath,
            self.propagation,
            self.size,
            self.mode,
            self.disposable,
            self.backup.spec() if self.backup else None,
        )


def _mount_type(source: str) -> Literal["volume", "bind"]:
    return "bind" if source.startswith("/") else "volume"


def _source_faults(type_: object, source: str) -> Iterator[Fault]:
    if type_ in ("bind", "npipe") and not _is_absolute(source):
        yield Fault(f"must be an absolute path on the node for Type {type_}", "Source")
    if type_ == "image" and (message := image_fault(source)):
        yield Fault(message, "Source")
    if type_ == "cluster" and not source:
        yield Fault("must be the name of a cluster volume, or group:NAME", "Source")
    if type_ == "tmpfs" and source:
        yield Fault("is not used with Type tmpfs; leave it out", "Source")


def _volume_name_faults(given: Mapping[str, object]) -> Iterator[Fault]:
    """Check the names of volumes. Names with a Go template are skipped, because only a Swarm can evaluate them."""
    for index, mount in enumerate(objects(given, "Mounts")):
        source = mount.get("Source")
        if not source or not isinstance(source, str) or (given.get("GoTemplates") and "{{" in source):
            continue
        if (mount.get("Type") or _mount_type(source)) == "volume" and not _VOLUME.fullmatch(example(source)):
            message = "must be the name of a volume (letters, digits, - _ .); bind mounts need an absolute path"
            yield Fault(message, f"Mounts[{index}].Source")


class NetworkPart(Properties):
    """An entry of `Networks`."""

    name: Annotated[str, validated_by(network_fault)]
    aliases: tuple[Word, ...] = ()
    options: Options = msgspec.field(default_factory=dict)

    @classmethod
    def check(cls, given: Mapping[str, object]) -> Iterator[Fault]:
        if given.get("Aliases") and given.get("Name") in ("bridge", "host", "none", "default"):
            yield Fault("only user-defined networks have aliases; leave it out", "Aliases")

    def spec(self) -> NetworkAttachment:
        return NetworkAttachment(self.name, self.aliases, tuple(self.options.items()))


class LimitsPart(Properties):
    """The most that a container may use, in `Resources.Limits`."""

    cpus: Cpus = 0.0
    memory: Memory = 0
    pids: Annotated[int, Meta(ge=0, le=2**31 - 1)] = 0


class ReservationsPart(Properties):
    """The capacity that a node must have free, in `Resources.Reservations`."""

    cpus: Cpus = 0.0
    memory: Memory = 0
    generic: dict[Word, Annotated[int, Meta(ge=1, le=2**63 - 1)]] = msgspec.field(default_factory=dict)


class ResourcesPart(Properties):
    """The limits and reservations of each container, in `Resources`."""

    limits: LimitsPart = LimitsPart()
    reservations: ReservationsPart = ReservationsPart()

    def spec(self) -> Resources:
        return Resources(
            limit_nano_cpus=round(self.limits.cpus * NANO),
            limit_memory_bytes=self.limits.memory,
            limit_pids=self.limits.pids,
            reserve_nano_cpus=round(self.reservations.cpus * NANO),
            reserve_memory_bytes=self.reservations.memory,
            reserve_generic=tuple(self.reservations.generic.items()),
        )


class HealthCheckPart(Properties):
    """The health check in `HealthCheck`, as in Docker."""

    test: Annotated[tuple[str, ...], Short(short_forms.health_test)]
    interval: CheckTime = 0.0
    timeout: CheckTime = 0.0
    retries: Annotated[int, Meta(ge=0, le=2**31 - 1)] = 0
    start_period: CheckTime = 0.0
    start_interval: CheckTime = 0.0

    @classmethod
    def check(cls, given: Mapping[str, object]) -> Iterator[Fault]:
        test = given.get("Test")
        if isinstance(test, tuple) and (message := _test_fault(test)):
            yield Fault(message, "Test")

    def spec(self) -> HealthCheck:
        test = () if self.test == INHERIT else self.test
        return HealthCheck(test, self.interval, self.timeout, self.retries, self.start_period, self.start_interval)


def _test_fault(test: tuple[object, ...]) -> str:
    match test:
        case ("NONE" | "INHERIT",) | ("CMD-SHELL", _) | ("CMD", _, *_):
            return ""
        case ("NONE" | "CMD-SHELL" | "CMD", *_):
            return "takes one line after CMD-SHELL, a command after CMD, nothing after NONE"
        case _:
            return "must be a shell command, or a list that starts with CMD, CMD-SHELL or NONE"


class FilePart(Properties):
    """An entry of `Secrets` or `Configs`."""

    source: Annotated[str, Meta(min_length=1)]
    target: str = ""
    uid: Annotated[str, validated_by(_id_fault)] = "0"
    gid: Annotated[str, validated_by(_id_fault)] = "0"
    mode: FileMode = FILE_MODE

    def spec(self) -> FileRef:
        return FileRef(self.source, self.target, self.uid, self.gid, self.mode)


class RestartPart(Properties):
    """The settings in `Restart`: whether and how often an exited container is replaced."""

    policy: RestartPolicy = "always"
    max_attempts: Annotated[int, Meta(ge=0, le=RESTARTS_MAX)] = 0
    window: Annotated[Duration, _at_least(WINDOW_MIN_S, "1s", or_zero=False), Around(_or_forever)] = RESTART_WINDOW_S
    delay: Duration | None = None

    @classmethod
    def check(cls, given: Mapping[str, object]) -> Iterator[Fault]:
        if (policy := _job_policy(given)) and "Window" in given:
            yield Fault(f"is not used with Policy {policy}, which never resets the attempts; leave it out", "Window")

    def spec(self) -> Restart:
        return Restart(self.max_attempts, self.window, self.policy, self.delay)


Files = tuple[Annotated[FilePart, Short(short_forms.file_ref)], ...]


class WorkloadDocument(Properties, kw_only=True):
    """A workload in a spec file."""

    kind: Literal["workload"] = "workload"
    name: Name
    image: Image
    count: Count | None = None
    cluster: Name | None = None
    command: Words = ()
    args: Words = ()
    env: Annotated[dict[Variable, str], Short(short_forms.env)] = msgspec.field(default_factory=dict)
    labels: Annotated[dict[Label, str], Short(short_forms.labels)] = msgspec.field(default_factory=dict)
    ports: tuple[Annotated[PortPart, Short(short_forms.port)], ...] = ()
    mounts: tuple[Annotated[MountPart, Short(short_forms.mount)], ...] = ()
    networks: tuple[Annotated[NetworkPart, Short(short_forms.network)], ...] = ()
    constraints: tuple[Annotated[str, validated_by(constraint_fault)], ...] = ()
    resources: ResourcesPart | None = None
    health_check: HealthCheckPart | None = None
    stop_grace: Duration | None = None
    mode: Literal["replicated", "global"] = "replicated"
    user: str = ""
    secrets: Files = ()
    configs: Files = ()
    restart: Annotated[RestartPart, Short(short_forms.restart)] = RestartPart()
    updating: RollingPart = RollingPart()
    privileged: bool = False
    devices: tuple[Annotated[DevicePart, Short(expand_device)], ...] = ()
    gpus: Annotated[GpusPart | None, Short(expand_gpus)] = None
    service_labels: ScopedLabels = msgspec.field(default_factory=dict)
    container_labels: ScopedLabels = msgspec.field(default_factory=dict)
    unset_env: tuple[Variable, ...] = ()
    go_templates: bool = False
    hostname: Hostname = ""
    working_dir: Annotated[str, validated_by(_directory_fault)] = ""
    groups: tuple[Word, ...] = ()
    init: bool | None = None
    read_only: bool = False
    tty: bool = False
    stdin: bool = False
    stop_signal: Signal = ""
    capabilities: CapabilitiesPart | None = None
    ulimits: Ulimits = msgspec.field(default_factory=dict)
    sysctls: Options = msgspec.field(default_factory=dict)
    oom_score_adj: Annotated[int, Meta(ge=-1000, le=1000)] = 0
    logging: Annotated[LoggingPart | None, Short(expand_logging)] = None
    dns: Annotated[DnsPart | None, Short(expand_dns)] = None
    extra_hosts: ExtraHosts = ()
    isolation: Isolation = "default"
    credential_spec: CredentialSpecPart | None = None
    endpoint_mode: Literal["vip", "dnsrr"] = "vip"
    spread: tuple[Annotated[str, validated_by(_spread_fault)], ...] = ()
    max_per_node: Count = 0
    rollback: RollbackPart | None = None
    shm_size: ByteSize = 0
    security_options: tuple[SecurityOption, ...] = ()
    pid_mode: Literal["host"] | None = None
    ipc_mode: Literal["host", "private", "shareable", "none"] | None = None
    leave: tuple[LeftField, ...] = ()
    schedule: str = ""
    timezone: Zone = ""
    overlap: Overlap = "skip"
    timeout: RunTimeout = TIMEOUT_S
    replicas_per_run: ReplicasPerRun = 1

    @classmethod
    def check(cls, given: Mapping[str, object]) -> Iterator[Fault]:
        yield from _count_faults(given)
        yield from schedule_faults(given)
        if given.get("Mode") == "global":
            yield from faults_of_global(given.get("Updating"))
        if policy := _job_policy(given.get("Restart")):
            yield from faults_of_jobs(given.get("Updating"), policy)
        yield from _volume_name_faults(given)
        yield from _unset_env_faults(given)
        yield from duplicate_faults(given, "Ports", map(_published, objects(given, "Ports")))
        yield from duplicate_faults(given, "Mounts", [item.get("Target") for item in objects(given, "Mounts")])
        yield from duplicate_faults(
            given, "Devices", [item.get("Target") or item.get("Source") for item in objects(given, "Devices")]
        )
        yield from duplicate_faults(given, "Networks", [item.get("Name") for item in objects(given, "Networks")])
        yield from duplicate_faults(given, "Spread")
        yield from duplicate_faults(given, "Constraints")
        for field in ("Secrets", "Configs"):
            yield from duplicate_faults(
                given, field, [item.get("Target") or item.get("Source") for item in objects(given, field)]
            )
        yield from _resource_faults(given.get("Resources"))

    def spec(self) -> WorkloadSpec:
        return replace(
            self._unscheduled(),
            schedule=self.schedule,
            timezone=self.timezone,
            overlap=self.overlap,
            timeout_s=self.timeout,
            replicas_per_run=self.replicas_per_run,
        )

    def _unscheduled(self) -> WorkloadSpec:
        return WorkloadSpec(
            name=self.name,
            image=self.image,
            count=self.count or 0,
            cluster=self.cluster or "",
            command=self.command,
            args=self.args,
            env=tuple(self.env.items()),
            labels=tuple(self.labels.items()),
            ports=tuple(part.spec() for part in self.ports),
            mounts=tuple(part.spec() for part in self.mounts),
            networks=tuple(part.name for part in self.networks),
            constraints=self.constraints,
            resources=self.resources.spec() if self.resources else Resources(),
            health_check=self.health_check.spec() if self.health_check else None,
            stop_grace_s=self.stop_grace,
            mode=self.mode,
            user=self.user,
            secrets=tuple(part.spec() for part in self.secrets),
            configs=tuple(part.spec() for part in self.configs),
            restart=self.restart.spec(),
            updating=self.updating.spec(),
            privileged=self.privileged,
            devices=tuple(part.spec() for part in self.devices),
            gpus=self.gpus.spec() if self.gpus else None,
            attachments=tuple(part.spec() for part in self.networks if part.aliases or part.options),
            service_labels=tuple(self.service_labels.items()),
            container_labels=tuple(self.container_labels.items()),
            unset_env=self.unset_env,
            go_templates=self.go_templates,
            hostname=self.hostname,
            working_dir=self.working_dir,
            groups=self.groups,
            init=self.init,
            read_only=self.read_only,
            tty=self.tty,
            stdin=self.stdin,
            stop_signal=self.stop_signal,
            capabilities=self.capabilities.spec() if self.capabilities else Capabilities(),
            ulimits=tuple((name, part.spec()) for name, part in self.ulimits.items()),
            sysctls=tuple(self.sysctls.items()),
            oom_score_adj=self.oom_score_adj,
            logging=self.logging.spec() if self.logging else Logging(),
            dns=self.dns.spec() if self.dns else Dns(),
            extra_hosts=tuple(part.spec() for part in self.extra_hosts),
            isolation=self.isolation,
            credential_spec=self.credential_spec.spec() if self.credential_spec else CredentialSpec(),
            endpoint_mode=self.endpoint_mode,
            spread=self.spread,
            max_per_node=self.max_per_node,
            rollback=self.rollback.spec() if self.rollback else None,
            shm_size=self.shm_size,
            security_options=self.security_options,
            pid_mode=self.pid_mode,
            ipc_mode=self.ipc_mode,
            leave=self.leave,
        )


def _job_policy(restart: object) -> object:
    """The restart policy if it makes the workload a job, otherwise None."""
    policy = restart.get("Policy") if isinstance(restart, Mapping) else restart
    return policy if policy in ("never", "until-success") else None


def _unset_env_faults(given: Mapping[str, object]) -> Iterator[Fault]:
    env = given.get("Env")
    unset = given.get("UnsetEnv")
    if isinstance(env, Mapping) and isinstance(unset, tuple):
        for index, name in enumerate(unset):
            if isinstance(name, str) and name in env:
                yield Fault("is also set in Env; leave one out", f"UnsetEnv[{index}]")


def _count_faults(given: Mapping[str, object]) -> Iterator[Fault]:
    is_global = given.get("Mode") == "global"
    if is_global and "Count" in given:
        yield Fault("is not used with Mode global, which runs one replica on each node; leave it out", "Count")
    if not is_global and given.keys().isdisjoint(("Count", "Schedule")):
        yield Fault("is required", "Count")


def _published(port: Mapping[str, object]) -> str | None:
    """The address, published port and protocol. Together they must be unique."""
    published = port.get("Published")
    return f"{port.get('HostIP', '')}:{published}/{port.get('Protocol', 'tcp')}" if published else None


def _resource_faults(resources: object) -> Iterator[Fault]:
    parts = resources if isinstance(resources, Mapping) else {}
    limits = parts.get("Limits")
    reservations = parts.get("Reservations")
    if not (isinstance(limits, Mapping) and isinstance(reservations, Mapping)):
        return
    for field, read in (("Cpus", lambda given: given), ("Memory", _bytes)):
        limit = read(limits.get(field))
        reserved = read(reservations.get(field))
        if isinstance(limit, int | float) and isinstance(reserved, int | float) and 0 < limit < reserved:
            yield Fault("must not be more than the limit", f"Resources.Reservations.{field}")


def _bytes(given: object) -> object:
    try:
        return size_bytes(given)
    except ValueError:
        return given
