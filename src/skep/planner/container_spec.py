"""Workload to container body; constraints."""

import math
from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence

from skep.model.engine import ClusterKind, Container, EngineState, runs_on
from skep.model.json import Json, JsonObject
from skep.model.placeholders import OF_NODES, asked_for, filled
from skep.model.spec import Device, Gpus, Mount, Port, Resources, Rolling, WorkloadSpec
from skep.model.state import Health, Life
from skep.planner.constraints import ENGINE_LABEL, constraint_parts, is_met
from skep.planner.service_spec import (
    CONTROLLER_LABEL,
    FINGERPRINT_LABEL,
    FORMAT,
    FORMAT_LABEL,
    NANOSECONDS,
    STATE_LABEL,
    UID_LABEL,
    WORKLOAD_LABEL,
    format_label,
    health_check,
    pruned,
    surge_of,
    unavailable_of,
)

# --- What a workload asks of its host beyond a container's own: rights, devices and GPUs. Only an Engine gives them.

GPU = "gpu"
"""The capability that docker's client asks of a device driver with each `--gpus`."""


def host_rights(spec: WorkloadSpec) -> dict[str, Json]:
    """Parts of a container's HostConfig; empty ones are not asked for."""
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
    """As `docker run --gpus` makes it: one set of capabilities, `gpu` last, that one driver has to have."""
    return {
        "Driver": gpus.driver,
        "Count": gpus.count,
        "DeviceIDs": list(gpus.ids) or None,
        "Capabilities": [[*(c for c in gpus.capabilities if c != GPU), GPU]],
        "Options": {},
    }


def swarm_refusal(spec: WorkloadSpec) -> str:
    """Which fields ask for what Swarm mode can't do, a sentence for each; empty when it can do all of it."""
    asked = {
        "Privileged: Swarm mode has no privileged containers": spec.privileged,
        "Devices: Swarm mode gives no devices to containers": bool(spec.devices),
        "Restart.MaxAttempts: Swarm mode does not tell when it gives up a job": spec.restart.once
        and spec.restart.attempts_max > 1,
        "GPUs: Swarm mode takes no requests for GPUs": spec.gpus is not None,
    }
    return "; ".join(
        f"{told}; run it on plain Engines, or leave the field out" for told, is_asked in asked.items() if is_asked
    )


# --- A workload as containers of plain Engines: what is sent, where it may run, and what such Engines can't do.

"""The life of the workload's name that the container was made in (semantics.md W22)."""
SLOT_LABEL = "skep.slot"
REQUEST_LABEL = "skep.request"
"""The ledger's ID of the creation, so that one whose answer was lost is found again (W26)."""

OWNERS = frozenset({CONTROLLER_LABEL, WORKLOAD_LABEL, UID_LABEL, SLOT_LABEL, REQUEST_LABEL})
"""Labels by which a skep tells its own. Images may bring others of its names with them."""

TASK_LABEL = "com.docker.swarm.task.id"
"""On the containers of Swarm's own tasks, which are nobody else's business (5.3)."""

SHARES_OF_A_CORE = 1024
"""The kernel's weight of one core: what Kubernetes makes of a request for one."""

SEVERAL_NETWORKS_API = (1, 44)
"""From this version of the Engine API on, a container is created on more than one network at once."""

BUILTIN_NETWORKS = frozenset({"bridge", "host", "none", "default"})
"""Docker's own: they have no names for their containers."""


# --- what is sent -----------------------------------------------------------------------------------------------


def render(spec: WorkloadSpec, image: str, controller: str, format: int = FORMAT) -> dict[str, Json]:
    """What all containers of this revision have in common: count, placement and restarts are not in it (W39).

    An earlier `format` gives what earlier releases wrote.
    """
    body: dict[str, Json] = {
        "Image": image,
        "Labels": {
            **dict(spec.labels),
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
        "Env": [f"{name}={value}" for name, value in spec.env],
        "User": spec.user,
        "ExposedPorts": {_target(p): {} for p in spec.ports},
        "Healthcheck": health_check(spec.health_check) if spec.health_check else {},
        "NetworkingConfig": _networking(spec),
    }
    body |= {name: value for name, value in optional.items() if value}
    if spec.stop_grace_s is not None:
        body["StopTimeout"] = math.ceil(spec.stop_grace_s)
    return body


def labelled(rendered: JsonObject, uid: str, slot: str, request: str, fingerprint: str) -> dict[str, Json]:
    """The body of one container: it carries who it is, for a container's labels never change (W20)."""
    labels = rendered["Labels"]
    assert isinstance(labels, dict)
    own = {UID_LABEL: uid, SLOT_LABEL: slot, REQUEST_LABEL: request, FINGERPRINT_LABEL: fingerprint}
    return {**rendered, "Labels": {**labels, **own}}


def placed(body: JsonObject, values: Mapping[str, str]) -> dict[str, Json]:
    """The body of one container whose placeholders have these values."""
    host = body["HostConfig"]
    assert isinstance(host, Mapping)
    env = [f"{name}={filled(value, values)}" for name, value in _variables(body)]
    mounts: list[Json] = [
        {name: filled(part, values) if isinstance(part, str) else part for name, part in mount.items()}
        for mount in _mounts(body)
    ]
    return {
        **body,
        **({"Env": env} if env else {}),
        "HostConfig": {**host, **({"Mounts": mounts} if mounts else {})},
    }


def asks_for_node(body: JsonObject) -> bool:
    """Whether it has placeholders that differ from engine to engine."""
    mounted = (str(mount.get(field, "")) for mount in _mounts(body) for field in ("Source", "Target"))
    return any(asked_for(text) & OF_NODES for text in (*(value for _, value in _variables(body)), *mounted))


def _variables(body: JsonObject) -> Iterator[tuple[str, str]]:
    env = body.get("Env")
    for variable in env if isinstance(env, list) else ():
        name, _, value = str(variable).partition("=")
        yield name, value


def _mounts(body: JsonObject) -> Sequence[JsonObject]:
    host = body["HostConfig"]
    mounts = host.get("Mounts") if isinstance(host, Mapping) else None
    return [mount for mount in mounts if isinstance(mount, Mapping)] if isinstance(mounts, list) else []


def name_of(workload: str, slot: str, request: str) -> str:
    """W25: the same for every try of one creation, and for no other."""
    return f"{workload}.{slot}.{request[:8]}"


def _host_config(spec: WorkloadSpec) -> dict[str, Json]:
    """W31: who makes containers anew is skep alone, so that Docker must not."""
    bindings: dict[str, Json] = {_target(p): _bindings(spec.ports, _target(p)) for p in spec.ports}
    optional: dict[str, Json] = {
        "PortBindings": bindings,
        "Mounts": [_mount(m) for m in spec.mounts],
        "NetworkMode": spec.networks[0] if spec.networks else "",
        **_resources(spec.resources),
        **host_rights(spec),
    }
    return {"RestartPolicy": {"Name": "no"}} | {name: value for name, value in optional.items() if value}


def _target(port: Port) -> str:
    return f"{port.target}/{port.protocol}"


def _bindings(ports: Iterable[Port], target: str) -> list[Json]:
    """Whatever the mode, a port is published on the host of the container; without a number Docker chooses one."""
    return [{"HostPort": str(p.published) if p.published else ""} for p in ports if _target(p) == target]


def _mount(mount: Mount) -> JsonObject:
    there: JsonObject = {"Type": mount.type, "Target": mount.target, "ReadOnly": mount.read_only}
    return {**there, "Source": mount.source} if mount.source else there


def _resources(resources: Resources) -> dict[str, Json]:
    return {
        "NanoCpus": resources.limit_nano_cpus,
        "Memory": resources.limit_memory_bytes,
        "PidsLimit": resources.limit_pids,
        "CpuShares": math.ceil(resources.reserve_nano_cpus * SHARES_OF_A_CORE / NANOSECONDS),
        "MemoryReservation": resources.reserve_memory_bytes,
    }


def _networking(spec: WorkloadSpec) -> JsonObject:
    """On networks of the user's own, containers find each other by the workload's name, as on Swarm mode."""
    ends: dict[str, Json] = {n: {"Aliases": [spec.name]} for n in spec.networks if n not in BUILTIN_NETWORKS}
    return {"EndpointsConfig": ends} if ends else {}


# --- where it may run -------------------------------------------------------------------------------------------


def takes_one_each(spec: WorkloadSpec) -> bool:
    """Whether an engine has room for only one of them: a published port is taken once on a host."""
    return spec.mode == "global" or any(p.published for p in spec.ports)


def fits(spec: WorkloadSpec, engine: EngineState) -> bool:
    """Whether the constraints let it run there; of an engine that was never heard that is known only without any."""
    keys = {constraint: constraint_parts(constraint)[0] for constraint in spec.constraints}
    return not keys or (engine.heard and all(is_met(c, _fact(key, engine)) for c, key in keys.items()))


def places(spec: WorkloadSpec, engines: Iterable[EngineState], platforms: Collection[str] = ()) -> tuple[str, ...]:
    """The sources of those that it may run on, its image made for `platforms`. Where none is of these, all are tried:
    an engine may emulate one."""
    fitting = [e for e in engines if fits(spec, e)]
    able = [e for e in fitting if e.kind is ClusterKind.CLASSIC or runs_on(platforms, e.os_type, e.architecture)]
    return tuple(e.source for e in able or fitting)


def _fact(key: str, engine: EngineState) -> str | None:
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


def room_to_roll(size: int, engines: int, one_each: bool, updating: Rolling) -> tuple[int, int]:
    """Surge and unavailable of W41, never both 0.

    `engines`: how many there are for it. Where each takes only one, no more can be too many than engines are left.
    """
    surge, unavailable = surge_of(updating, size), unavailable_of(updating, size)
    if one_each:
        surge = min(surge, max(0, engines - size))
    return (surge, unavailable) if surge else (0, max(1, unavailable))


# --- what such Engines can't do -----------------------------------------------------------------------------------


def refusal(spec: WorkloadSpec, engines: Sequence[EngineState]) -> str:
    """Which fields ask for what these engines can't do, a sentence for each; empty when they can do all of it."""
    return "; ".join(filter(None, (*_lastingly_refused(spec, engines), _network_refusal(spec, engines))))


def is_refused_for_good(spec: WorkloadSpec, engines: Sequence[EngineState]) -> bool:
    """Whether any of that is so until the spec is another; a network may come by itself."""
    return any(_lastingly_refused(spec, engines))


def _lastingly_refused(spec: WorkloadSpec, engines: Sequence[EngineState]) -> tuple[str, ...]:
    return (*_always_refused(spec), *_classic_refused(spec, engines), _constraint_refusal(spec))


def _always_refused(spec: WorkloadSpec) -> tuple[str, ...]:
    kept = "only Swarm mode keeps {}; mount a file of the host instead, or run it on a Swarm"
    secrets = f"Secrets: {kept.format('secrets')}" if spec.secrets else ""
    return (secrets, f"Configs: {kept.format('configs')}" if spec.configs else "")


RESCHEDULE_LABEL = "com.docker.swarm.reschedule-policies"
"""With it a classic Swarm manager makes a container of a lost node anew itself, as skep does (5.4, 9)."""


def _classic_refused(spec: WorkloadSpec, engines: Iterable[EngineState]) -> tuple[str, ...]:
    if not any(e.kind is ClusterKind.CLASSIC for e in engines):
        return ()
    everywhere = (
        "Mode: a classic Swarm manager chooses the node of each container, and so global can't be had; give a Count, "
        "or make a cluster of its engines"
    )
    twice = f"Labels.{RESCHEDULE_LABEL}: skep makes what is lost anew, and the manager would do it too; leave it out"
    is_twice = any(name == RESCHEDULE_LABEL for name, _ in spec.labels)
    return (everywhere if spec.mode == "global" else "", twice if is_twice else "")


def _constraint_refusal(spec: WorkloadSpec) -> str:
    keys = {c: constraint_parts(c)[0] for c in spec.constraints}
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
    old = [e for e in engines if e.heard and fits(spec, e) and _api(e) < SEVERAL_NETWORKS_API]
    if len(spec.networks) < 2 or not old:
        return ""
    names = ", ".join(f"{e.source} ({e.api_version})" for e in old)
    return f"Networks: Docker before 25 (API 1.44) takes one network for a container, and so does {names}; name one"


def _api(engine: EngineState) -> tuple[int, ...]:
    """The version as numbers; one that can't be read counts as old."""
    parts = engine.api_version.split(".")
    return tuple(map(int, parts)) if all(p.isdecimal() for p in parts) else (0,)


def endpoint_refusal(kind: ClusterKind, cluster: str, engines: Sequence[EngineState]) -> str:
    """What is wrong with the endpoints of a cluster, and what to do; empty where workloads can live on it."""
    told = [e for e in engines if e.kind is not ClusterKind.UNKNOWN]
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


# --- what is seen -------------------------------------------------------------------------------------------------


def life_of(container: Container) -> Life:
    """W28: one that was only created does not run, and can be started.

    A classic Swarm lists what is on a node that does not answer, and does not know how it is (5.4).
    """
    return _LIVES.get(container.state, Life.RUNNING)


_LIVES = {"created": Life.STOPPED, "exited": Life.DEAD, "dead": Life.DEAD, "unknown": Life.UNKNOWN}


def health_of(container: Container) -> Health:
    """W37; one that runs and has no health check is as well as can be known."""
    if container.state != "running":
        return Health.UNKNOWN
    return _HEALTHS.get(container.health, Health.UNKNOWN)


_HEALTHS = {"": Health.HEALTHY, "healthy": Health.HEALTHY, "unhealthy": Health.UNHEALTHY}


def detail_of(container: Container) -> str:
    """What a user should know of it beyond its life: `exited with code 137`; empty when there is nothing."""
    if life_of(container) is Life.DEAD:
        return f"exited with code {container.exit_code}" if container.exit_code is not None else "exited"
    return container.state if container.state in ("paused", "restarting") else ""


def is_unowned(container: Container) -> bool:
    """W21: whether nobody has it: it bears a workload's name alone, as all did that the state manager of 2015 made."""
    return STATE_LABEL in container.labels and OWNERS.isdisjoint(container.labels)


def is_task(container: Container) -> bool:
    """Whether it is a task of a Swarm's service."""
    return TASK_LABEL in container.labels


# --- Whether a container that is there was made from what would be sent now: by what its engine tells of it.
#
# Needed where the hash that a container bears can't be checked, since its key is lost with the state. Both sides are
# brought into one form: what the image brings by itself is added to ours, as an engine does when it makes a container.

_OWN_LABELS = OWNERS | {FINGERPRINT_LABEL, FORMAT_LABEL}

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
)
"""What skep may ever have asked for, and what a person would notice. All else is the engine's own choice."""

_DEFAULT_NETWORKS = ("", "default", "bridge")


def is_like(ours: JsonObject, live: JsonObject, image: JsonObject) -> bool:
    """Whether `live`, an answer of GET /containers/ID/json, comes of the body `ours`.

    `image`: the Config of the image that it runs. Which image that is has to be compared apart, by its ID.
    """
    config, host = _mapping(live.get("Config")), _mapping(live.get("HostConfig"))
    ours_host = _mapping(ours.get("HostConfig"))
    return (
        _of_config(ours, image) == _of_config(config, {})
        and _same(_chosen(ours_host), _chosen(host))
        and _network(ours_host) == _network(host)
        and _ends(ours) <= _ends(_mapping(live.get("NetworkSettings")), "Networks")
    )


def image_asked_for(live: JsonObject) -> str:
    """The image as it was named when the container was made."""
    return str(_mapping(live.get("Config")).get("Image") or "")


def _of_config(config: JsonObject, image: JsonObject) -> JsonObject:
    """The parts that an image has a say in, with what it says where the container does not."""
    own_start = bool(config.get("Entrypoint"))
    start = config.get("Entrypoint") or image.get("Entrypoint")
    return {
        "Entrypoint": _list(start),
        "Cmd": _list(config.get("Cmd") or (None if own_start else image.get("Cmd"))),
        "Env": _live_variables(image) | _live_variables(config),
        "User": str(config.get("User") or image.get("User") or ""),
        "ExposedPorts": sorted({*_mapping(image.get("ExposedPorts")), *_mapping(config.get("ExposedPorts"))}),
        "Healthcheck": {**_check(image), **_check(config)},
        "Labels": _labels(image) | _labels(config),
        "StopTimeout": config.get("StopTimeout"),
    }


def _labels(config: JsonObject) -> dict[str, Json]:
    return {name: value for name, value in _mapping(config.get("Labels")).items() if name not in _OWN_LABELS}


def _live_variables(config: JsonObject) -> dict[str, Json]:
    parts = (str(one).partition("=") for one in _list(config.get("Env")))
    return {name: value for name, _, value in parts}


def _check(config: JsonObject) -> dict[str, Json]:
    return dict(_mapping(pruned(config.get("Healthcheck"))))


def _chosen(host: JsonObject) -> dict[str, Json]:
    wanted = {name: host.get(name) for name in _HOST_FIELDS}
    if _mapping(wanted["RestartPolicy"]).get("Name") in ("", "no"):
        wanted["RestartPolicy"] = None
    return dict(_mapping(pruned(wanted)))


def _same(ours: Json, live: Json) -> bool:
    """Engines write some objects with more fields than they were given; what we gave has to be there, and no more
    entries in a list."""
    if isinstance(ours, Mapping) and isinstance(live, Mapping):
        return all(_same(value, live.get(name)) for name, value in ours.items()) and _keys(live) <= _keys(ours)
    if _is_list(ours) and _is_list(live):
        mine, theirs = _list(ours), _list(live)
        return len(mine) == len(theirs) and all(map(_same, mine, theirs))
    return ours == live


def _keys(live: Mapping[str, Json]) -> set[str]:
    """Names that tell of something asked for: engines add only details in camel case to what they were given."""
    return {name for name in live if name in _HOST_FIELDS or "/" in name}


def _network(host: JsonObject) -> str:
    name = str(host.get("NetworkMode") or "")
    return "" if name in _DEFAULT_NETWORKS else name


def _ends(given: JsonObject, name: str = "") -> set[str]:
    """The networks that a container was given an end on."""
    told = given.get(name) if name else _mapping(given.get("NetworkingConfig")).get("EndpointsConfig")
    return set(_mapping(told))


def _mapping(value: Json) -> Mapping[str, Json]:
    return value if isinstance(value, Mapping) else {}


def _is_list(value: Json) -> bool:
    return isinstance(value, Sequence) and not isinstance(value, str)


def _list(value: Json) -> list[Json]:
    if isinstance(value, str):
        return [value]
    return list(value) if isinstance(value, Sequence) else []
