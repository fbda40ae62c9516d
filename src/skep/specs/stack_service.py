"""Derives a workload from the Engine API body of a stack's service.

The body is not validated here, because Docker accepts more than the workload schema does. A value of the wrong type
counts as unset.
"""

import json
import math
from collections.abc import Iterator
from dataclasses import replace
from typing import Literal, TypeVar, get_args

from skep.model.docker.engine import is_global, is_job
from skep.model.errors import Fault, InvalidError
from skep.model.json import Json, JsonObject, RawJson, list_at, object_at, value_at
from skep.model.placeholders import go_template_fields
from skep.model.spec import (
    Capabilities,
    CredentialSpec,
    Dns,
    ExtraHost,
    FailureAction,
    FileRef,
    HealthCheck,
    Isolation,
    Logging,
    Mount,
    MountType,
    NetworkAttachment,
    Order,
    Pairs,
    Port,
    Propagation,
    Resources,
    Restart,
    Rollback,
    Rolling,
    Ulimit,
    WorkloadSpec,
)
from skep.model.stack import CREATED_SOURCES, UNSUPPORTED, ResolveImage, ServiceOptions, StackOrigin, StackService
from skep.specs.short_forms import scoped_label_fault
from skep.specs.validation import INT64_MAX, read
from skep.specs.workload import NANO, PROGRESS_DEADLINE_S, RESTART_WINDOW_S, WorkloadDocument

T = TypeVar("T")

_ENGINE_ONLY = (
    "Privileged",
    "Devices",
    "GPUs",
    "Ports",
    "Networks",
    "Mounts",
    "ShmSize",
    "SecurityOptions",
    "PidMode",
    "IpcMode",
    "Restart",
)


def workload_of(
    service: StackService, stack: str, cluster: str, resolve_image: ResolveImage = "always"
) -> WorkloadSpec:
    """The workload that runs a stack's service. Raises InvalidError only for invalid `engine_only` fields."""
    body = service.body
    task = object_at(body, "TaskTemplate")
    mode = object_at(body, "Mode")
    restart = _restart(task.get("RestartPolicy"), is_job=is_job(body))
    networks = [_network(one) for one in list_at(task, "Networks") or list_at(body, "Networks")]
    spec = replace(
        _container(_text(body, "Name") or f"{stack}_{service.name}", task.get("ContainerSpec"), service.options),
        count=0 if is_global(body) else _count(mode),
        cluster=cluster,
        mode="global" if is_global(body) else "replicated",
        service_labels=_labels(body),
        ports=tuple(dict.fromkeys(map(_port, list_at(body, "EndpointSpec", "Ports")))),
        endpoint_mode="dnsrr" if _text(body, "EndpointSpec", "Mode").lower() == "dnsrr" else "vip",
        networks=tuple(one.name for one in networks),
        attachments=tuple(one for one in networks if one.aliases or one.options),
        constraints=tuple(dict.fromkeys(_texts(task, "Placement", "Constraints"))),
        spread=tuple(_text(one, "Spread", "SpreadDescriptor") for one in list_at(task, "Placement", "Preferences")),
        max_per_node=_number(task, "Placement", "MaxReplicas"),
        resources=_resources(task.get("Resources")),
        logging=Logging(_text(task, "LogDriver", "Name"), _pairs(task, "LogDriver", "Options")),
        restart=restart,
        updating=_updating(body.get("UpdateConfig"), is_job=restart.once),
        rollback=_rollback(body),
        leave=service.options.leave,
        schedule=service.options.schedule,
        timezone=service.options.timezone,
        overlap=service.options.overlap,
        timeout_s=service.options.timeout_s,
        replicas_per_run=service.options.replicas_per_run,
        stack=StackOrigin(stack, service.name, body, resolve_image, service.engine_only, service.options),
    )
    if go_template_fields(spec):
        spec = replace(spec, go_templates=True)
    return _with_engine_fields(spec, service.engine_only) if service.engine_only else spec


def _with_engine_fields(spec: WorkloadSpec, fields: JsonObject) -> WorkloadSpec:
    """Add the fields that only a plain Engine supports.

    `Mounts` are added to those of the body. `Ports` and `Networks` replace them.
    """
    fields = {name: value for name, value in fields.items() if name not in (UNSUPPORTED, CREATED_SOURCES)}
    if unknown := [name for name in fields if name not in _ENGINE_ONLY]:
        raise InvalidError([Fault(f"unknown field; valid fields are {', '.join(_ENGINE_ONLY)}", n) for n in unknown])
    document = json.dumps({"Name": "unused", "Image": "unused", "Count": 0, **fields})
    given = read(RawJson(document.encode()), WorkloadDocument).spec()
    if given.networks:
        spec = replace(spec, networks=given.networks, attachments=given.attachments)
    return replace(
        spec,
        privileged=given.privileged,
        devices=given.devices,
        gpus=given.gpus,
        ports=given.ports or spec.ports,
        mounts=(*spec.mounts, *given.mounts),
        shm_size=given.shm_size,
        security_options=given.security_options,
        pid_mode=given.pid_mode,
        ipc_mode=given.ipc_mode,
    )


# --- The container


def _container(name: str, container: Json, options: ServiceOptions) -> WorkloadSpec:
    variables = [variable.partition("=") for variable in _texts(container, "Env")]
    env = {variable: value if equals else None for variable, equals, value in variables}
    init = value_at(container, "Init")
    dns = value_at(container, "DNSConfig")
    return WorkloadSpec(
        name=name,
        image=_text(container, "Image"),
        count=0,
        command=_texts(container, "Command"),
        args=_texts(container, "Args"),
        env=tuple((variable, value) for variable, value in env.items() if value is not None),
        unset_env=tuple(variable for variable, value in env.items() if value is None),
        container_labels=_labels(container),
        mounts=tuple(dict.fromkeys(_mount(one, options) for one in list_at(container, "Mounts"))),
        health_check=_health_check(value_at(container, "Healthcheck")),
        stop_grace_s=_seconds(container, "StopGracePeriod"),
        stop_signal=_text(container, "StopSignal"),
        user=_text(container, "User"),
        groups=_texts(container, "Groups"),
        secrets=tuple(_files(container, "Secret")),
        configs=tuple(_files(container, "Config")),
        hostname=_text(container, "Hostname"),
        working_dir=_text(container, "Dir"),
        init=init if isinstance(init, bool) else None,
        read_only=value_at(container, "ReadOnly") is True,
        tty=value_at(container, "TTY") is True,
        stdin=value_at(container, "OpenStdin") is True,
        capabilities=Capabilities(_texts(container, "CapabilityAdd"), _texts(container, "CapabilityDrop")),
        ulimits=tuple(
            (_text(one, "Name"), Ulimit(_number(one, "Soft"), _number(one, "Hard")))
            for one in list_at(container, "Ulimits")
        ),
        sysctls=_pairs(container, "Sysctls"),
        oom_score_adj=_number(container, "OomScoreAdj"),
        dns=Dns(_texts(dns, "Nameservers"), _texts(dns, "Search"), _texts(dns, "Options")),
        extra_hosts=tuple(
            ExtraHost(host, line[0]) for line in map(str.split, _texts(container, "Hosts")) for host in line[1:]
        ),
        isolation=_choice(container, "Isolation", get_args(Isolation)) or "default",
        credential_spec=_credential_spec(container),
    )


def _labels(parent: Json) -> Pairs:
    """The labels, except those that mark an object as managed by Docker or skep."""
    return tuple((name, value) for name, value in _pairs(parent, "Labels") if not scoped_label_fault(name))


def _mount(mount: Json, options: ServiceOptions) -> Mount:
    volume = value_at(mount, "VolumeOptions")
    return Mount(
        type=_choice(mount, "Type", get_args(MountType)) or "volume",
        target=_text(mount, "Target"),
        source=_text(mount, "Source"),
        read_only=value_at(mount, "ReadOnly") is True,
        driver=_text(volume, "DriverConfig", "Name"),
        options=_pairs(volume, "DriverConfig", "Options"),
        labels=_labels(volume),
        no_copy=value_at(volume, "NoCopy") is True,
        subpath=_text(volume, "Subpath") or _text(mount, "ImageOptions", "Subpath"),
        propagation=_choice(value_at(mount, "BindOptions"), "Propagation", get_args(Propagation)),
        size=_number(mount, "TmpfsOptions", "SizeBytes"),
        mode=_number(mount, "TmpfsOptions", "Mode"),
        disposable=_text(mount, "Source") in options.disposable,
        backup=dict(options.backups).get(_text(mount, "Source")),
    )


def _health_check(check: Json) -> HealthCheck | None:
    found = HealthCheck(
        test=_texts(check, "Test"),
        interval_s=_number(check, "Interval") / NANO,
        timeout_s=_number(check, "Timeout") / NANO,
        retries=_number(check, "Retries"),
        start_period_s=_number(check, "StartPeriod") / NANO,
        start_interval_s=_number(check, "StartInterval") / NANO,
    )
    return None if found == HealthCheck(()) else found


def _files(container: Json, kind: str) -> Iterator[FileRef]:
    for reference in list_at(container, f"{kind}s"):
        if file := object_at(reference, "File"):
            uid = _text(file, "UID") or "0"
            gid = _text(file, "GID") or "0"
            yield FileRef(_text(reference, f"{kind}Name"), _text(file, "Name"), uid, gid, _number(file, "Mode"))


def _credential_spec(container: Json) -> CredentialSpec:
    """The container's credential spec.

    The name of its config is in a `Runtime` reference. The credential spec itself may hold an ID.
    """
    given = value_at(container, "Privileges", "CredentialSpec")
    names = (_text(one, "ConfigName") for one in list_at(container, "Configs") if value_at(one, "Runtime") is not None)
    return CredentialSpec(next(names, _text(given, "Config")), _text(given, "File"), _text(given, "Registry"))


# --- The service


def _count(mode: Json) -> int:
    """The number of replicas, or of a job's completions."""
    concurrent = _number(mode, "ReplicatedJob", "MaxConcurrent", default=1)
    completions = _number(mode, "ReplicatedJob", "TotalCompletions", default=concurrent)
    return _number(mode, "Replicated", "Replicas", default=completions)


def _port(port: Json) -> Port:
    protocols: tuple[Literal["tcp", "udp", "sctp"], ...] = ("tcp", "udp", "sctp")
    return Port(
        target=_number(port, "TargetPort"),
        published=_number(port, "PublishedPort"),
        protocol=_choice(port, "Protocol", protocols) or "tcp",
        mode="host" if _text(port, "PublishMode").lower() == "host" else "ingress",
    )


def _network(network: Json) -> NetworkAttachment:
    return NetworkAttachment(_text(network, "Target"), _texts(network, "Aliases"), _pairs(network, "DriverOpts"))


def _resources(resources: Json) -> Resources:
    limits = value_at(resources, "Limits")
    reservations = value_at(resources, "Reservations")
    generic = [value_at(one, "DiscreteResourceSpec") for one in list_at(reservations, "GenericResources")]
    return Resources(
        limit_nano_cpus=_number(limits, "NanoCPUs"),
        limit_memory_bytes=_number(limits, "MemoryBytes"),
        limit_pids=max(0, _number(limits, "Pids")),
        reserve_nano_cpus=_number(reservations, "NanoCPUs"),
        reserve_memory_bytes=_number(reservations, "MemoryBytes"),
        reserve_generic=tuple((_text(one, "Kind"), _number(one, "Value")) for one in generic if _number(one, "Value")),
    )


def _restart(policy: Json, *, is_job: bool) -> Restart:
    """The restart settings for a `RestartPolicy`. Without a window, Swarm never resets the attempts."""
    condition = _text(policy, "Condition")
    attempts = _number(policy, "MaxAttempts")
    delay_s = _seconds(policy, "Delay")
    if condition == "none":
        return Restart(policy="never" if is_job else "none")
    if is_job:
        return Restart(attempts, policy="until-success", delay_s=delay_s)
    window_s = _seconds(policy, "Window") or (math.inf if attempts else RESTART_WINDOW_S)
    return Restart(attempts, window_s, "on-failure" if condition == "on-failure" else "always", delay_s)


def _updating(config: Json, *, is_job: bool = False) -> Rolling:
    """The rollout settings for an `UpdateConfig`.

    Docker has no progress deadline, so the deadline is extended if the waits would use up most of it.
    """
    delay_s = _seconds(config, "Delay") or None
    monitor_s = _seconds(config, "Monitor") or None
    ratio = value_at(config, "MaxFailureRatio")
    return Rolling(
        progress_deadline_s=max(PROGRESS_DEADLINE_S, 2 * (delay_s or 0), 2 * (monitor_s or 0)),
        failure_action=None if is_job else _choice(config, "FailureAction", get_args(FailureAction)),
        failure_ratio_max=float(ratio) if isinstance(ratio, int | float) and 0 <= ratio <= 1 else 0.0,
        parallelism=_number(config, "Parallelism", default=1),
        order=_choice(config, "Order", get_args(Order)) or "stop-first",
        delay_s=delay_s,
        monitor_s=monitor_s,
    )


def _rollback(body: JsonObject) -> Rollback | None:
    """The rollback settings, or None if the body has neither an `UpdateConfig` nor a `RollbackConfig`.

    A workload without Rollback uses its update settings, whereas Docker uses the defaults.
    """
    if not body.get("UpdateConfig") and not body.get("RollbackConfig"):
        return None
    pace = _updating(body.get("RollbackConfig"))
    return Rollback(
        parallelism=pace.parallelism or 0,
        order=pace.order or "stop-first",
        delay_s=pace.delay_s,
        monitor_s=pace.monitor_s,
        failure_action="continue" if pace.failure_action == "continue" else "pause",
        failure_ratio_max=pace.failure_ratio_max,
    )


# --- Typed values


def _text(parent: Json, *path: str) -> str:
    value = value_at(parent, *path)
    return value if isinstance(value, str) else ""


def _texts(parent: Json, *path: str) -> tuple[str, ...]:
    return tuple(value for value in list_at(parent, *path) if isinstance(value, str))


def _pairs(parent: Json, *path: str) -> Pairs:
    """The string entries of an object. They are sorted, because the order of keys is not stored."""
    return tuple(sorted((name, value) for name, value in object_at(parent, *path).items() if isinstance(value, str)))


def _number(parent: Json, *path: str, default: int = 0) -> int:
    value = value_at(parent, *path)
    return value if type(value) is int and abs(value) <= INT64_MAX else default


def _seconds(parent: Json, name: str) -> float | None:
    return None if value_at(parent, name) is None else max(0, _number(parent, name)) / NANO


def _choice(parent: Json, name: str, choices: tuple[T, ...]) -> T | None:
    return next((choice for choice in choices if choice == _text(parent, name).lower()), None)
