"""Translates a workload into containers for plain Engines, and compares existing containers with it."""

import math
from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from dataclasses import replace

from skep.model.docker.engine import ClusterKind, Container, EngineState, runs_on
from skep.model.formats.addresses import normal_address
from skep.model.json import Json, JsonObject, list_at, map_strings, object_at, value_at
from skep.model.phrases import OUT_OF_MEMORY
from skep.model.placeholders import OF_NODES, filled, go_template_fields
from skep.model.spec import Device, Gpus, Logging, Mount, Pairs, Port, Resources, Rolling, WorkloadSpec
from skep.model.stack import CREATED_SOURCES, NAMESPACE_LABEL
from skep.model.state import Health, Life
from skep.model.swarm.spec_time import SPEC_TIME_LABEL, time_label
from skep.planner.render import data_mounts
from skep.planner.render.constraints import ENGINE_LABEL, constraint_parts, is_met
from skep.planner.render.docker_limits import version_refusal
from skep.planner.render.service_spec import (
    CONTROLLER_LABEL,
    FINGERPRINT_LABEL,
    FORMAT,
    FORMAT_LABEL,
    NANOSECONDS,
    STATE_LABEL,
    UID_LABEL,
    WORKLOAD_LABEL,
    attachments_of,
    format_label,
    health_check,
    if_set,
    mount_options,
    pruned,
    shared_options,
    surge_of,
    unavailable_of,
)

SLOT_LABEL = "skep.slot"
REQUEST_LABEL = "skep.request"
"""The creation's ledger ID, which finds the container again after a lost response (W26)."""

OWNERS = frozenset({CONTROLLER_LABEL, WORKLOAD_LABEL, UID_LABEL, SLOT_LABEL, REQUEST_LABEL})
"""Labels that mark a container as managed by skep. Its other labels may be inherited from an image."""

TASK_LABEL = "com.docker.swarm.task.id"
"""Marks the containers of Swarm tasks, which only Swarm manages (semantics.md 5.3)."""

SHARES_OF_A_CORE = 1024
"""The CPU shares for one reserved core, as in Kubernetes."""

SEVERAL_NETWORKS_API = (1, 44)
"""The first Engine API version that can create a container on several networks."""

BUILTIN_NETWORKS = frozenset({"bridge", "host", "none", "default"})
"""Docker's built-in networks, which do not support aliases."""

# --- Request body


def render(spec: WorkloadSpec, image: str, controller: str, format: int = FORMAT) -> dict[str, Json]:
    """The body shared by all containers of a revision. It excludes count, placement and restarts (W39).

    An earlier `format` gives the body that earlier releases of skep wrote.
    """
    body: dict[str, Json] = {
        "Image": image,
        "Labels": {
            **dict(spec.labels + spec.service_labels + spec.container_labels + _stack_labels(spec)),
            STATE_LABEL: spec.name,
            CONTROLLER_LABEL: controller,
            WORKLOAD_LABEL: spec.name,
            **format_label(format),
        },
        "HostConfig": _host_config(spec),
    }
    optional: dict[str, Json] = {
        "Entrypoint": list(spec.command),
        "Cmd": list(spec.args),
        "Env": [*(f"{name}={value}" for name, value in spec.env), *spec.unset_env],
        "User": spec.user,
        "ExposedPorts": {_target(p): {} for p in spec.ports},
        "Healthcheck": health_check(spec.health_check) if spec.health_check else {},
        "NetworkingConfig": _networking(spec, format),
        "Hostname": spec.hostname,
        "WorkingDir": spec.working_dir,
        "Tty": spec.tty,
        "OpenStdin": spec.stdin,
        "StopSignal": spec.stop_signal,
    }
    body |= {name: value for name, value in optional.items() if value}
    if spec.stop_grace_s is not None:
        body["StopTimeout"] = math.ceil(spec.stop_grace_s)
    return body


def _stack_labels(spec: WorkloadSpec) -> Pairs:
    return ((NAMESPACE_LABEL, spec.stack.stack),) if spec.stack else ()


def labelled(
    rendered: JsonObject, uid: str, slot: str, request: str, fingerprint: str, spec_ms: int = 0
) -> dict[str, Json]:
    """Add one container's identity labels. Labels cannot be changed after creation (W20)."""
    labels = rendered["Labels"]
    assert isinstance(labels, dict)
    own = {UID_LABEL: uid, SLOT_LABEL: slot, REQUEST_LABEL: request, FINGERPRINT_LABEL: fingerprint}
    return {**rendered, "Labels": {**labels, **own, **time_label(spec_ms)}}


def placed(body: JsonObject, values: Mapping[str, str]) -> dict[str, Json]:
    """Fill in the placeholders of a container's body."""
    host = object_at(body, "HostConfig")
    variables = (str(variable).partition("=") for variable in list_at(body, "Env"))
    env = [name + equals + filled(value, values) for name, equals, value in variables]
    return {
        **body,
        **if_set(Env=env, Hostname=_filled(body.get("Hostname"), values)),
        "HostConfig": {**host, **if_set(Mounts=_filled(host.get("Mounts"), values))},
    }


def _filled(value: Json, values: Mapping[str, str]) -> Json:
    return map_strings(value, lambda text: filled(text, values))


def asks_for_node(body: JsonObject) -> bool:
    """Whether the body has placeholders that depend on the engine."""
    return placed(body, dict.fromkeys(OF_NODES, "node")) != placed(body, {})


def name_of(workload: str, slot: str, request: str) -> str:
    """A container name that is unique to one creation and the same for its retries (W25)."""
    return f"{workload}.{slot}.{request[:8]}"


def _host_config(spec: WorkloadSpec) -> dict[str, Json]:
    """The HostConfig. Docker's restart policy is off, because skep replaces exited containers itself (W31)."""
    bindings: dict[str, Json] = {_target(p): _bindings(spec.ports, _target(p)) for p in spec.ports}
    binds = _created_binds(spec)
    optional: dict[str, Json] = {
        "PortBindings": bindings,
        "Binds": list(binds.values()),
        "Mounts": [_mount(replace(m, labels=m.labels + _stack_labels(spec))) for m in spec.mounts if m not in binds]
        + data_mounts.render(spec),
        "NetworkMode": spec.networks[0] if spec.networks else "",
        **_resources(spec.resources),
        **host_rights(spec),
    }
    return {"RestartPolicy": {"Name": "no"}, **if_set(**optional), **_runtime_options(spec)}


def _created_binds(spec: WorkloadSpec) -> dict[Mount, str]:
    """The bind mounts whose source the engine must create, each with its text for `Binds`.

    An engine creates a missing source only for this older form, which has no room for a colon or a placeholder.
    """
    targets = list_at(spec.stack.engine_only, CREATED_SOURCES) if spec.stack else ()
    return {
        m: f"{m.source}:{m.target}:{'ro' if m.read_only else 'rw'}{f',{m.propagation}' if m.propagation else ''}"
        for m in spec.mounts
        if m.type == "bind" and m.target in targets and not {":", "{"} & set(m.source + m.target)
    }


def _runtime_options(spec: WorkloadSpec) -> dict[str, Json]:
    logging: Json = {"Type": spec.logging.driver, "Config": dict(spec.logging.options)}
    accounts = if_set(file=spec.credential_spec.file, registry=spec.credential_spec.registry)
    return shared_options(spec) | if_set(
        GroupAdd=list(spec.groups),
        ReadonlyRootfs=spec.read_only,
        CapAdd=list(spec.capabilities.add),
        CapDrop=list(spec.capabilities.drop),
        LogConfig=None if spec.logging == Logging() else logging,
        Dns=list(spec.dns.servers),
        DnsSearch=list(spec.dns.search),
        DnsOptions=list(spec.dns.options),
        ExtraHosts=[f"{host.name}:{host.ip}" for host in spec.extra_hosts],
        SecurityOpt=[*spec.security_options, *(f"credentialspec={kind}://{name}" for kind, name in accounts.items())],
        ShmSize=spec.shm_size,
        PidMode=spec.pid_mode,
        IpcMode=spec.ipc_mode,
    )


def _target(port: Port) -> str:
    return f"{port.target}/{port.protocol}"


def _bindings(ports: Iterable[Port], target: str) -> list[Json]:
    """The host's bindings for one port of the container.

    Ports are published on the container's host in either mode. Without a number, Docker chooses one.
    """
    return [
        {"HostPort": str(p.published) if p.published else "", **if_set(HostIp=p.host_ip)}
        for p in ports
        if _target(p) == target
    ]


def _mount(mount: Mount) -> JsonObject:
    there: JsonObject = {
        "Type": mount.type,
        "Target": mount.target,
        "ReadOnly": mount.read_only,
        **mount_options(mount),
    }
    return {**there, "Source": mount.source} if mount.source else there


def _resources(resources: Resources) -> dict[str, Json]:
    return {
        "NanoCpus": resources.limit_nano_cpus,
        "Memory": resources.limit_memory_bytes,
        "PidsLimit": resources.limit_pids,
        "CpuShares": math.ceil(resources.reserve_nano_cpus * SHARES_OF_A_CORE / NANOSECONDS),
        "MemoryReservation": resources.reserve_memory_bytes,
    }


def _networking(spec: WorkloadSpec, format: int) -> JsonObject:
    """The NetworkingConfig, with the aliases and options of each network.

    On user-defined networks, containers find each other by the workload's name, as in Swarm mode.
    """
    tasks = (f"tasks.{spec.name}", f"tasks.{spec.stack.service}") if spec.stack else ()
    further = [name for name in spec.networks[1:] if spec.stack or (format >= 2 and name == "bridge")]
    ends: dict[str, Json] = {
        network.name: if_set(
            Aliases=None
            if network.name in BUILTIN_NETWORKS
            else list(dict.fromkeys((spec.name, *network.aliases, *tasks))),
            DriverOpts=dict(network.options),
        )
        for network in attachments_of(spec)
        if network.options or network.name not in BUILTIN_NETWORKS or network.name in further
    }
    return {"EndpointsConfig": ends} if ends else {}


def split_networks(body: JsonObject) -> tuple[dict[str, Json], JsonObject]:
    """The body with its first network only, and the other endpoints. Docker before 25 needs a call for each."""
    first = value_at(body, "HostConfig", "NetworkMode")
    ends = object_at(body, "NetworkingConfig", "EndpointsConfig")
    others = {name: endpoint for name, endpoint in ends.items() if name != first}
    kept = {name: endpoint for name, endpoint in ends.items() if name == first}
    if not others:
        return dict(body), others
    return {**body, "NetworkingConfig": {"EndpointsConfig": kept}}, others


# --- Privileges, devices and GPUs

GPU = "gpu"
"""The device driver capability that `docker run --gpus` always requests."""


def host_rights(spec: WorkloadSpec) -> dict[str, Json]:
    """The HostConfig fields for privileges, devices and GPUs. The caller drops empty ones."""
    return {
        "Privileged": spec.privileged,
        "Devices": [_device(d) for d in spec.devices],
        "DeviceRequests": [_gpu_request(spec.gpus)] if spec.gpus else [],
    }


def _device(device: Device) -> JsonObject:
    return {
        "PathOnHost": device.source,
        "PathInContainer": device.target,
        "CgroupPermissions": device.permissions,
    }


def _gpu_request(gpus: Gpus) -> JsonObject:
    """The request of `docker run --gpus`: one set of capabilities, `gpu` last, that a single driver must have."""
    return {
        "Driver": gpus.driver,
        "Count": gpus.count,
        "DeviceIDs": list(gpus.ids) or None,
        "Capabilities": [[*(c for c in gpus.capabilities if c != GPU), GPU]],
        "Options": {},
    }


# --- Placement


def takes_one_each(spec: WorkloadSpec) -> bool:
    """Whether an engine can hold only one replica: in global mode, or with a fixed published port."""
    return spec.mode == "global" or any(p.published for p in spec.ports)


def per_engine_max(spec: WorkloadSpec) -> int:
    """The most replicas on one engine; 0 is no limit."""
    return 1 if takes_one_each(spec) else spec.max_per_node


def constraints_of(spec: WorkloadSpec) -> tuple[str, ...]:
    """The constraints that apply. A stack has a single engine, which stands in for any node of its platform."""
    return tuple(c for c in spec.constraints if not spec.stack or c.strip().lower().startswith("node.platform."))


def fits(spec: WorkloadSpec, engine: EngineState) -> bool:
    """Whether the engine meets the constraints. An engine that has never responded fits only if there are none."""
    keys = {constraint: constraint_parts(constraint)[0] for constraint in constraints_of(spec)}
    return not keys or (engine.heard and all(is_met(c, _fact(key, engine)) for c, key in keys.items()))


def places(spec: WorkloadSpec, engines: Iterable[EngineState], platforms: Collection[str] = ()) -> tuple[str, ...]:
    """The eligible sources for an image built for `platforms`. If no platform matches, emulation is assumed."""
    fitting = [e for e in engines if fits(spec, e)]
    able = [e for e in fitting if e.kind is ClusterKind.CLASSIC or runs_on(platforms, e.os_type, e.architecture)]
    return tuple(e.source for e in able or fitting)


def _fact(key: str, engine: EngineState) -> str | None:
    """The engine's value for the key of a constraint; None if it has none."""
    if _is_engine_label(key):
        return dict(engine.labels).get(key[len(ENGINE_LABEL) :])
    facts = {
        "node.hostname": engine.hostname,
        "node.id": engine.id,
        "node.platform.os": engine.os_type,
        "node.platform.arch": engine.architecture,
    }
    return facts.get(key.lower())


def _is_engine_label(key: str) -> bool:
    return key.lower().startswith(ENGINE_LABEL)


def rollout_limits(size: int, engines: int, per_engine: int, updating: Rolling) -> tuple[int, int]:
    """A rollout's surge and unavailable limits, never both 0 (W41).

    `engines` counts the eligible engines. If each holds at most `per_engine` replicas, the surge must fit too.
    """
    surge = surge_of(updating, size)
    unavailable = unavailable_of(updating, size)
    if per_engine:
        surge = min(surge, max(0, engines * per_engine - size))
    return (surge, unavailable) if surge else (0, max(1, unavailable))


def refusal(spec: WorkloadSpec, engines: Sequence[EngineState]) -> str:
    """All `refusals` as one message."""
    return "; ".join(refusals(spec, engines))


def refusals(spec: WorkloadSpec, engines: Sequence[EngineState]) -> list[str]:
    """One sentence for each field that these engines do not support."""
    too_old = (version_refusal(spec, e.source, e.api_version) for e in engines if e.heard and fits(spec, e))
    return list(filter(None, (*_permanent_refusals(spec, engines), _network_refusal(spec, engines), *too_old)))


def is_refused_for_good(spec: WorkloadSpec, engines: Sequence[EngineState]) -> bool:
    """Whether a refusal lasts until the spec changes. An engine upgrade can end the others."""
    return any(_permanent_refusals(spec, engines))


def _permanent_refusals(spec: WorkloadSpec, engines: Sequence[EngineState]) -> tuple[str, ...]:
    return (
        *((stack_refusal(engines),) if spec.stack else _data_refused(spec)),
        *_classic_refused(spec, engines),
        _constraint_refusal(spec),
        *_swarm_only(spec, engines),
    )


def _swarm_only(spec: WorkloadSpec, engines: Sequence[EngineState]) -> Iterator[str]:
    """One sentence for each field that needs a Swarm.

    A single engine satisfies any Spread. A request for GPUs replaces their generic resource.
    """
    generic = [kind for kind, _ in spec.resources.reserve_generic if not (spec.gpus and GPU in kind.lower())]
    has_nodes = len(engines) > 1 or any(e.kind is ClusterKind.CLASSIC for e in engines)
    used = {
        "Spread: only a Swarm spreads replicas by label": spec.spread and has_nodes,
        "Resources.Reservations.Generic: only a Swarm has generic resources": generic,
        "CredentialSpec.Config: only a Swarm reads it from a config": spec.credential_spec.config,
        "Mounts: only a Swarm has cluster volumes": any(m.type == "cluster" for m in spec.mounts),
    }
    if spec.go_templates:
        used |= {f"{path}: only a Swarm evaluates this Go template": True for path in go_template_fields(spec)}
    return (f"{reason}; leave it out, or run the workload on a Swarm" for reason, is_used in used.items() if is_used)


def stack_refusal(engines: Sequence[EngineState]) -> str:
    """The reason why no stack can run on these engines; empty if stacks can."""
    advice = "Deploy to a Swarm, or to a cluster of one Engine"
    if any(e.kind is ClusterKind.CLASSIC for e in engines):
        return f"a stack cannot run on a classic Swarm. {advice}"
    return f"a stack's networks cannot span {len(engines)} plain Engines. {advice}" if len(engines) > 1 else ""


def _data_refused(spec: WorkloadSpec) -> tuple[str, ...]:
    kept = "only Swarm mode keeps {}; mount a file of the host instead, or run it on a Swarm"
    secrets = f"Secrets: {kept.format('secrets')}" if spec.secrets else ""
    return (secrets, f"Configs: {kept.format('configs')}" if spec.configs else "")


RESCHEDULE_LABEL = "com.docker.swarm.reschedule-policies"
"""Makes a classic Swarm manager replace the containers of a lost node, which skep also does (semantics.md 5.4)."""


def _classic_refused(spec: WorkloadSpec, engines: Iterable[EngineState]) -> tuple[str, ...]:
    if not any(e.kind is ClusterKind.CLASSIC for e in engines):
        return ()
    everywhere = (
        "Mode: a classic Swarm manager chooses the node of each container, so global is unsupported; set Count, "
        "or list its engines as a cluster"
    )
    twice = f"Labels.{RESCHEDULE_LABEL}: skep already replaces lost containers; remove this label"
    is_twice = any(name == RESCHEDULE_LABEL for name, _ in spec.labels)
    limited = "MaxPerNode: a classic Swarm manager chooses the node of each container; leave it out"
    return (
        everywhere if spec.mode == "global" else "",
        twice if is_twice else "",
        limited if spec.max_per_node else "",
    )


def _constraint_refusal(spec: WorkloadSpec) -> str:
    keys = {c: constraint_parts(c)[0] for c in constraints_of(spec)}
    unknown = [c for c, key in keys.items() if not _is_engine_label(key) and not _is_known(key)]
    if not unknown:
        return ""
    return (
        f"Constraints: {', '.join(unknown)}: only a Swarm gives its nodes roles, labels and addresses; engines have "
        "node.hostname, node.id, node.platform.os, node.platform.arch and engine.labels.NAME"
    )


def _is_known(key: str) -> bool:
    return key.lower() in ("node.hostname", "node.id", "node.platform.os", "node.platform.arch")


def _network_refusal(spec: WorkloadSpec, engines: Sequence[EngineState]) -> str:
    """The refusal of several networks on a classic Swarm before Docker 25, or "".

    On a plain Engine, further networks are connected after the creation.
    """
    old = [e for e in engines if e.kind is ClusterKind.CLASSIC and fits(spec, e) and _api(e) < SEVERAL_NETWORKS_API]
    if len(spec.networks) < 2 or not old:
        return ""
    names = ", ".join(f"{e.source} ({e.api_version})" for e in old)
    return f"Networks: Docker before 25 (API 1.44) takes one network for a container; list one, or upgrade {names}"


def _api(engine: EngineState) -> tuple[int, ...]:
    """The API version as numbers. An unreadable version counts as old."""
    parts = engine.api_version.split(".")
    return tuple(map(int, parts)) if all(p.isdecimal() for p in parts) else (0,)


# --- Observed containers


def life_of(container: Container) -> Life:
    """A container's life. A container that was only created is STOPPED and can be started (W28).

    So is one that has exited because a user stopped its workload.
    Classic Swarm lists the containers of an unreachable node as unknown (semantics.md 5.4).
    """
    if container.state == "exited" and container.name.endswith(STOPPED_SUFFIX):
        return Life.STOPPED
    return _LIVES.get(container.state, Life.RUNNING)


STOPPED_SUFFIX = ".stopped"
"""Ends the name of a container from the stop of its workload until its start. Labels cannot be changed."""

_LIVES = {"created": Life.STOPPED, "exited": Life.DEAD, "dead": Life.DEAD, "unknown": Life.UNKNOWN}


def health_of(container: Container) -> Health:
    """A container's health. A running container without a health check is healthy (W37)."""
    if container.state != "running":
        return Health.UNKNOWN
    return _HEALTHS.get(container.health, Health.UNKNOWN)


_HEALTHS = {"": Health.HEALTHY, "healthy": Health.HEALTHY, "unhealthy": Health.UNHEALTHY}


def detail_of(container: Container) -> str:
    """Extra status for users, such as `exited with code 137`; may be empty."""
    if life_of(container) is Life.DEAD:
        exited = f"exited with code {container.exit_code}" if container.exit_code is not None else "exited"
        return f"{exited}: {OUT_OF_MEMORY}" if container.oom_killed and container.exit_code else exited
    return container.state if container.state in ("paused", "restarting") else ""


def is_unowned(container: Container) -> bool:
    """Whether a container has a workload's name label but no owner, like those of the 2015 state manager (W21)."""
    return STATE_LABEL in container.labels and OWNERS.isdisjoint(container.labels)


def is_task(container: Container) -> bool:
    """Whether a container is a task of a Swarm service."""
    return TASK_LABEL in container.labels


# --- Comparing a container with its spec

_OWN_LABELS = OWNERS | {FINGERPRINT_LABEL, FORMAT_LABEL, SPEC_TIME_LABEL}

_HOST_FIELDS = (
    "Binds",
    "CapAdd",
    "CapDrop",
    "CpuShares",
    "DeviceRequests",
    "Devices",
    "Memory",
    "MemoryReservation",
    "Mounts",
    "NanoCpus",
    "PidsLimit",
    "PortBindings",
    "Privileged",
    "RestartPolicy",
    *(
        "Dns",
        "DnsOptions",
        "DnsSearch",
        "ExtraHosts",
        "GroupAdd",
        "OomScoreAdj",
        "PidMode",
        "ReadonlyRootfs",
        "Sysctls",
    ),
)
"""HostConfig fields that skep sets or that a user would notice. The engine chooses the rest."""

_DEFAULTED_HOST_FIELDS = ("Init", "IpcMode", "Isolation", "LogConfig", "ShmSize")
_EXTENDED_HOST_FIELDS = ("SecurityOpt", "Ulimits")
"""HostConfig fields that the engine fills in or extends from its own settings. Only our values are compared."""

_DEFAULT_NETWORKS = ("", "default", "bridge")


def matches_body(ours: JsonObject, live: JsonObject, image: JsonObject) -> bool:
    """Whether `live`, a response of GET /containers/ID/json, was created from the body `ours`.

    Used when the fingerprint cannot be checked because its key was lost with the state. The defaults of `image`, the
    image's Config, are added to `ours` as an engine would. The caller compares the image ID.
    """
    config = object_at(live, "Config")
    host = object_at(live, "HostConfig")
    ours_host = object_at(ours, "HostConfig")
    return (
        _of_config(ours, image) == _of_config(config, {})
        and _same(_chosen(ours_host), _chosen(host))
        and _network(ours_host) == _network(host)
        and _ends(ours) <= _ends(object_at(live, "NetworkSettings"), "Networks")
        and _has_options(ours, live)
    )


def _has_options(ours: JsonObject, live: JsonObject) -> bool:
    """Whether `live` has our values in the fields to which an engine adds its own."""
    host = object_at(ours, "HostConfig")
    live_host = object_at(live, "HostConfig")
    lists = [(host.get(name), live_host.get(name)) for name in _EXTENDED_HOST_FIELDS]
    values = [(host.get(name), live_host.get(name)) for name in _DEFAULTED_HOST_FIELDS]
    values.append((ours.get("Hostname"), value_at(live, "Config", "Hostname")))
    for network, endpoint in object_at(ours, "NetworkingConfig", "EndpointsConfig").items():
        found = object_at(live, "NetworkSettings", "Networks", network)
        lists.append((list_at(endpoint, "Aliases")[1:], found.get("Aliases")))  # the first is the workload's name
        values.append((value_at(endpoint, "DriverOpts"), found.get("DriverOpts")))
    has_items = all(item in _list(theirs) for mine, theirs in lists for item in _list(mine))
    return has_items and all(mine is None or _same(pruned(mine), theirs) for mine, theirs in values)


def image_asked_for(live: JsonObject) -> str:
    """The image name with which the container was created."""
    return str(object_at(live, "Config").get("Image") or "")


def _of_config(config: JsonObject, image: JsonObject) -> JsonObject:
    """The container's Config with the image's defaults filled in."""
    own_start = bool(config.get("Entrypoint"))
    start = config.get("Entrypoint") or image.get("Entrypoint")
    return {
        "Entrypoint": _list(start),
        "Cmd": _list(config.get("Cmd") or (None if own_start else image.get("Cmd"))),
        "Env": _live_variables(image) | _live_variables(config),
        "User": str(config.get("User") or image.get("User") or ""),
        "ExposedPorts": sorted({*object_at(image, "ExposedPorts"), *object_at(config, "ExposedPorts")}),
        "Healthcheck": {**_check(image), **_check(config)},
        "Labels": _labels(image) | _labels(config),
        "StopTimeout": config.get("StopTimeout"),
        **{name: config.get(name) or image.get(name) or "" for name in ("WorkingDir", "StopSignal")},
        **{name: bool(config.get(name)) for name in ("Tty", "OpenStdin")},
    }


def _labels(config: JsonObject) -> dict[str, Json]:
    return {name: value for name, value in object_at(config, "Labels").items() if name not in _OWN_LABELS}


def _live_variables(config: JsonObject) -> dict[str, Json]:
    parts = (str(variable).partition("=") for variable in _list(config.get("Env")))
    return {name: value for name, _, value in parts}


def _check(config: JsonObject) -> dict[str, Json]:
    return dict(object_at(pruned(config.get("Healthcheck"))))


def _chosen(host: JsonObject) -> dict[str, Json]:
    """The `_HOST_FIELDS` of a HostConfig, in a form that can be compared."""
    wanted = {name: host.get(name) for name in _HOST_FIELDS}
    wanted["Dns"] = list(map(normal_address, _list(host.get("Dns"))))
    if object_at(wanted["RestartPolicy"]).get("Name") in ("", "no"):
        wanted["RestartPolicy"] = None
    return dict(object_at(pruned(wanted)))


def _same(ours: Json, live: Json) -> bool:
    """Whether `live` contains `ours`. Engines may add fields to objects, but no items to lists."""
    if isinstance(ours, Mapping) and isinstance(live, Mapping):
        return all(_same(value, live.get(name)) for name, value in ours.items()) and _keys(live) <= _keys(ours)
    if _is_list(ours) and _is_list(live):
        mine = _list(ours)
        theirs = _list(live)
        return len(mine) == len(theirs) and all(map(_same, mine, theirs))
    return ours == live


def _keys(live: Mapping[str, Json]) -> set[str]:
    """Keys that stand for a request: host fields and ports. Engines add only other keys."""
    return {name for name in live if name in _HOST_FIELDS or "/" in name}


def _network(host: JsonObject) -> str:
    name = str(host.get("NetworkMode") or "")
    return "" if name in _DEFAULT_NETWORKS else name


def _ends(given: JsonObject, name: str = "") -> set[str]:
    """The networks on which a container has an endpoint."""
    told = given.get(name) if name else object_at(given, "NetworkingConfig").get("EndpointsConfig")
    return set(object_at(told))


def _is_list(value: Json) -> bool:
    return isinstance(value, Sequence) and not isinstance(value, str)


def _list(value: Json) -> list[Json]:
    if isinstance(value, str):
        return [value]
    return list(value) if isinstance(value, Sequence) else []
