"""Finds values in a well-formed workload that Docker would reject, before a cluster is contacted.

`faults_on` checks new input only: for stored specs, the cluster reports the error. Limits are those of Docker Engine
20.10 to 28.5 and of SwarmKit (manager/controlapi/service.go, manager/constraint/constraint.go).
"""

import posixpath
import re
from collections.abc import Iterable, Iterator, Sequence

from skep.model.docker.cron_labels import ENABLE, TRUE
from skep.model.docker.engine import ClusterKind, EngineState
from skep.model.errors import Fault
from skep.model.placeholders import OF_NODES, placeholders_in, templated_fields
from skep.model.spec import Mount, WorkloadSpec
from skep.planner.render.constraints import constraint_parts

LIMIT_NANO_CPUS_MIN = 10_000_000
"""A hundredth of a core: the kernel refuses a smaller quota, and so the container never starts."""

MEMORY_MIN = 6 * 1024 * 1024
"""The Engine's minimum. SwarmKit accepts 4 MiB, but the tasks are then rejected."""

ARGUMENT_MAX = 128 * 1024 - 1
"""The kernel's limit for one argument or variable (MAX_ARG_STRLEN)."""

REPOSITORY_MAX = 255
"""Characters of an image's name without tag and digest (distribution/reference)."""

_SERVICE = re.compile(r"[a-zA-Z0-9](?:[-_]*[A-Za-z0-9]+)*")
_VALUE = re.compile(r"[a-z0-9:\-_ \t.*()?+\[\]\\^$|/]+", re.IGNORECASE | re.ASCII)
_ID = re.compile(r"[0-9a-f]{64}")

_ALONE = ("host", "none")
_NOT_FOR_SERVICES = {
    "none": "a Swarm has no such network; leave it out, or run the workload on plain Engines",
    "ingress": "is reserved for the routing mesh, which Ports use automatically; leave it out",
}


def faults_on(kind: ClusterKind, spec: WorkloadSpec) -> Iterator[Fault]:
    """The fields that this kind of cluster rejects. For an unknown kind, those that every cluster rejects."""
    yield from _always(spec)
    if kind is ClusterKind.SWARM:
        yield from _on_swarm(spec)
    if kind in (ClusterKind.ENGINE, ClusterKind.CLASSIC) and 0 < spec.resources.reserve_memory_bytes < MEMORY_MIN:
        yield Fault("must be at least 6MiB on plain Engines", "Resources.Reservations.Memory")
    if kind is ClusterKind.CLASSIC:
        yield from _of_nodes(spec)


def _always(spec: WorkloadSpec) -> Iterator[Fault]:
    """The faults that every kind of cluster rejects."""
    if 0 < spec.resources.limit_nano_cpus < LIMIT_NANO_CPUS_MIN:
        yield Fault("must be at least 0.01: the kernel has no smaller limit", "Resources.Limits.Cpus")
    if 0 < spec.resources.limit_memory_bytes < MEMORY_MIN:
        yield Fault("must be at least 6MiB: Docker cannot start a container with less", "Resources.Limits.Memory")
    if len(_repository(spec.image)) > REPOSITORY_MAX:
        yield Fault(f"the name before the tag must have at most {REPOSITORY_MAX} characters", "Image")
    yield from _mounts(spec.mounts)
    yield from _too_long(spec)
    yield from _of_schedule(spec)
    if len(spec.networks) > 1:
        for index, name in enumerate(spec.networks):
            if name in _ALONE:
                yield Fault(f"{name} can't be combined with other networks", f"Networks[{index}]")


def _of_schedule(spec: WorkloadSpec) -> Iterator[Fault]:
    if not spec.schedule:
        unused = {"Timezone": bool(spec.timezone), "Overlap": spec.overlap != "skip"}
        yield from (Fault("is used only with Schedule; leave it out", name) for name in unused if unused[name])
        return
    if spec.never_exits:
        fix = "Restart to none" if spec.mode == "global" else "Count to 0"
        yield Fault(f"the workload would also run all the time; set {fix}", "Schedule")
    if dict((*spec.labels, *spec.service_labels)).get(ENABLE) in TRUE:
        yield Fault(f"swarm-cronjob would run the workload too; remove the label {ENABLE}", "Schedule")


def _repository(image: str) -> str:
    name = image.partition("@")[0]
    head, slash, last = name.rpartition("/")
    return f"{head}{slash}{last.partition(':')[0]}"


def _mounts(mounts: Sequence[Mount]) -> Iterator[Fault]:
    """The faults of mount targets. The Engine compares normalised paths."""
    first: dict[str, int] = {}
    for index, mount in enumerate(mounts):
        target = posixpath.normpath(f"/{mount.target.lstrip('/')}")
        path = f"Mounts[{index}].Target"
        if target == "/":
            yield Fault("cannot be the root directory /", path)
        elif (other := first.setdefault(target, index)) != index and mounts[other].target != mount.target:
            yield Fault(f"is the same directory as Mounts[{other}].Target", path)


def _too_long(spec: WorkloadSpec) -> Iterator[Fault]:
    told = "exceeds the kernel's limit of 128 KiB; mount a file instead"
    for name, value in spec.env:
        if _is_long(f"{name}={value}"):
            yield Fault(told, f"Env.{name}")
    for field, words in (("Command", spec.command), ("Args", spec.args)):
        yield from (Fault(told, f"{field}[{index}]") for index, word in enumerate(words) if _is_long(word))


def _is_long(text: str) -> bool:
    return len(text) > ARGUMENT_MAX // 4 and len(text.encode()) > ARGUMENT_MAX


def _of_nodes(spec: WorkloadSpec) -> Iterator[Fault]:
    """The faults of placeholders for the node on a classic Swarm.

    Node placeholders cannot be filled before the manager has chosen a node.
    """
    for path, text in templated_fields(spec):
        for name in sorted(placeholders_in(text) & OF_NODES):
            yield Fault(f"{{{{.{name}}}}} is not supported on a classic Swarm: its manager chooses the node", path)


def _on_swarm(spec: WorkloadSpec) -> Iterator[Fault]:
    if not _SERVICE.fullmatch(spec.name):
        yield Fault("a Swarm service name may contain only letters and digits, with - or _ between them", "Name")
    if _ID.fullmatch(spec.image):
        yield Fault("a Swarm does not accept an image ID; use the image's name", "Image")
    yield from _constraints(spec.constraints)
    for index, name in enumerate(spec.networks):
        if name in _NOT_FOR_SERVICES:
            yield Fault(_NOT_FOR_SERVICES[name], f"Networks[{index}]")
    if spec.endpoint_mode == "dnsrr" and any(port.mode == "ingress" for port in spec.ports):
        yield Fault("dnsrr can't be combined with the routing mesh; set Mode to host for all Ports", "EndpointMode")
    if "host" in spec.networks:
        for index, port in enumerate(spec.ports):
            if port.mode == "ingress":
                told = "the routing mesh cannot reach the host network; set Mode to host, or leave Ports out"
                yield Fault(told, f"Ports[{index}].Mode")


def _constraints(constraints: Iterable[str]) -> Iterator[Fault]:
    for index, constraint in enumerate(constraints):
        key, _, value = constraint_parts(constraint)
        if key == constraint or not value:
            yield Fault(f"{constraint!r} must have the form KEY == VALUE or KEY != VALUE", f"Constraints[{index}]")
        elif not _VALUE.fullmatch(value):
            yield Fault(
                f"a Swarm does not accept the value {value}: use only letters, digits, spaces and "
                ": - _ . / * ( ) ? + |, without quotes",
                f"Constraints[{index}]",
            )


# --- Unsupported fields


def swarm_refusal(spec: WorkloadSpec) -> str:
    """One sentence for each field that Swarm mode does not support."""
    asked = {
        "Privileged: Swarm mode has no privileged containers": spec.privileged,
        "Devices: Swarm mode gives no devices to containers": bool(spec.devices),
        "Restart.MaxAttempts: Swarm mode does not tell when it gives up a job": spec.restart.policy == "never"
        and spec.restart.attempts_max > 1,
        "GPUs: Swarm mode takes no requests for GPUs": spec.gpus is not None,
        "Ports.HostIP: Swarm mode publishes ports on all addresses": any(port.host_ip for port in spec.ports),
        "Mounts: Swarm mode does not mount images": any(mount.type == "image" for mount in spec.mounts),
        "ShmSize: Swarm mode needs a tmpfs mount at /dev/shm instead": bool(spec.shm_size),
        "SecurityOptions: Swarm mode takes no security options": bool(spec.security_options),
        "PidMode: Swarm mode does not share process namespaces": spec.pid_mode is not None,
        "IpcMode: Swarm mode does not share IPC namespaces": spec.ipc_mode is not None,
    }
    return "; ".join(
        f"{told}; run it on plain Engines, or leave the field out" for told, is_asked in asked.items() if is_asked
    )


_DOCKER_BY_API = {42: "23", 44: "25", 45: "26", 46: "27", 48: "28"}
"""The first Docker release with each minor version of the Engine API."""


def newer_fields(spec: WorkloadSpec, *, swarm: bool) -> dict[str, int]:
    """The spec's fields that Docker 20.10 lacks, each with the minor API version that it needs."""
    types = {mount.type for mount in spec.mounts}
    fields = (
        ("Mounts.Type cluster", 42, swarm and "cluster" in types),
        ("HealthCheck.StartInterval", 44, spec.health_check and spec.health_check.start_interval_s),
        ("Mounts.Subpath", 45, any(mount.subpath for mount in spec.mounts)),
        ("OomScoreAdj", 46, swarm and spec.oom_score_adj),
        ("Mounts.Type image", 48, "image" in types),
    )
    return {field: minor for field, minor, is_used in fields if is_used}


def version_refusal(spec: WorkloadSpec, engine: str, api_version: str, *, swarm: bool = False) -> str:
    """One sentence for each field that is newer than the engine. The engine would drop it without an error."""
    minor = api_version.partition(".")[2]
    return "; ".join(
        f"{field}: needs Docker {_DOCKER_BY_API[needed]} (API 1.{needed}); "
        f"leave it out, or upgrade {engine} (API {api_version})"
        for field, needed in newer_fields(spec, swarm=swarm).items()
        if not minor.isdecimal() or int(minor) < needed
    )


def endpoint_refusal(kind: ClusterKind, cluster: str, engines: Sequence[EngineState]) -> str:
    """The reason why a cluster's endpoints cannot run workloads, with advice; empty if they can."""
    told = (e for e in engines if e.kind is not ClusterKind.UNKNOWN)
    if kind is ClusterKind.WORKER:
        return f"cluster {cluster} lists only workers of a Swarm ({_sources(told)}): list the managers instead"
    if kind is ClusterKind.MIXED:
        kinds = ", ".join(f"{e.source} is {_KINDS[e.kind]} {e.cluster_id[:8]}".rstrip() for e in told)
        return f"the endpoints of cluster {cluster} don't belong together: {kinds}; put them in separate clusters"
    return ""


_KINDS = {
    ClusterKind.UNKNOWN: "unreachable",
    ClusterKind.ENGINE: "a plain Engine",
    ClusterKind.SWARM: "a manager of Swarm",
    ClusterKind.WORKER: "a worker of a Swarm",
    ClusterKind.CLASSIC: "a classic Swarm",
    ClusterKind.MIXED: "of mixed kinds",
}


def _sources(engines: Iterable[EngineState]) -> str:
    return ", ".join(e.source for e in engines)
