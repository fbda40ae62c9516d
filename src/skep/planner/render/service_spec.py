"""Renders a workload as a Swarm service spec, and compares it with the live service.

`render` builds the spec, `fingerprint` hashes it, and `labelled` prepares it for sending. `drift` and `changes` name
the paths at which a live service differs.
"""

import copy
import hashlib
import json
import math
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from dataclasses import asdict, dataclass, replace
from enum import IntEnum
from operator import itemgetter

from skep.model import placeholders
from skep.model.docker.engine import ARCHITECTURES, architecture
from skep.model.formats.addresses import normal_address
from skep.model.json import Json, JsonObject, list_at, object_at, value_at
from skep.model.spec import (
    Dns,
    FileRef,
    HealthCheck,
    Logging,
    Mount,
    NetworkAttachment,
    Pairs,
    Port,
    Resources,
    Restart,
    Rolling,
    WorkloadSpec,
    share,
)
from skep.model.stack import ServiceOptions
from skep.model.stacks.service_roles import is_routed
from skep.model.swarm.service_stop import SAFE_GRACE_S
from skep.model.swarm.spec_time import time_label
from skep.planner.render.constraints import ARCHITECTURE_KEY, constraint_parts

STATE_LABEL = "swarm.cluster.state"
"""The state manager's label, set on the service and its containers (W20)."""

UID_LABEL = "skep.uid"
"""Distinguishes a workload from earlier ones with the same name (W22)."""

CONTROLLER_LABEL = "skep.controller"
WORKLOAD_LABEL = "skep.workload"
FINGERPRINT_LABEL = "skep.fingerprint"
LABELS_LABEL = "skep.labels"
"""Lists the labels that came from the spec, so that skep can remove them when the spec drops them."""

FIELDS_LABEL = "skep.fields"
"""Lists the optional fields that came from the spec, so that skep can remove them when the spec drops them."""

_OPTIONAL_FIELDS = {
    "TaskTemplate": ("LogDriver",),
    "TaskTemplate.ContainerSpec": (
        *("Hostname", "Dir", "Groups", "Init", "ReadOnly", "TTY", "OpenStdin", "StopSignal", "CapabilityAdd"),
        *("CapabilityDrop", "Ulimits", "Sysctls", "OomScoreAdj", "DNSConfig", "Hosts", "Isolation", "Privileges"),
    ),
    "TaskTemplate.ContainerSpec.Healthcheck": ("StartInterval",),
    "TaskTemplate.ContainerSpec.Mounts": ("VolumeOptions", "BindOptions", "TmpfsOptions", "ImageOptions"),
    "TaskTemplate.Networks": ("Aliases", "DriverOpts"),
    "TaskTemplate.Placement": ("Preferences", "MaxReplicas"),
    "TaskTemplate.Resources.Reservations": ("GenericResources",),
    "TaskTemplate.RestartPolicy": ("Delay",),
    "EndpointSpec": ("Mode",),
}
"""Fields that are rendered only if the spec sets them, by parent. Otherwise, a live value in one is not drift."""

OPTION_MAPS = ("Sysctls", "Options", "DriverOpts")
"""Maps that are compared and replaced as a whole. An empty value in them is significant."""
_OPTION_PATHS = tuple(f".{name}" for name in OPTION_MAPS)

_NULLABLE_PATHS = ("ContainerSpec.Init", "RestartPolicy.Delay")
"""Fields in which false or 0 differs from no value."""

REPEATS_LABEL = "skep.repeats"
"""`GENERATION:COUNT`: how often skep has continued a release after a start that Docker failed by chance."""
NEVER_RAN_LABEL = "skep.never-ran"
"""The service label with the error of a release job whose command has never started."""

RESTART_LABEL = "skep.restart"
"""On a service: the newest restart that has reached it. It is sent with the update that replaces the tasks."""

FORMAT_LABEL = "skep.format"
"""The format that a service or container was written in; there was no such label before format 2."""

FIRST_FORMAT = 1
"""The format of the first requests that skep wrote. Fingerprints are always computed from it."""

FORMAT = 2
"""The current format. Existing services and containers keep theirs until the spec changes."""

NANOSECONDS = 1_000_000_000

QUARTER = "25%"
"""The default of MaxSurge and MaxUnavailable (W41)."""

MONITOR_S = 5.0
"""Swarm's default time to monitor a new task, and skep's minimum (W47)."""


RATIO_DIGITS = 6
"""Digits that survive the engine's 32-bit float. More would show up as drift."""


# Reasons to update a service that are no paths. They appear among the paths of its drift.
INTERRUPTED = "the rollout stopped because a node became unavailable"
MOVED = "rescheduling or a restart of Docker has left a replica down"
DOUBLED = "a replica has more than one running task"
MISCOUNTED = "Swarm has missed a change of the replica count"
FAILED = "the release failed; restoring the previous version"
RENEWED = "a newer login for the image's registry"
STALE_CANARY = "the canary of an earlier release is no longer needed"
HANDOVER = "its next container must wait for the old one to end"
RACED = "Docker failed to start a container by chance"
SHELVED = "the stack was rolled back before this job had completed, so only a deploy runs it"
NEVER_RAN = "its entry point has not started the release command"
STARTED = "started after a stop"
RESTARTED = "restarted by a user"
LEFT_SO = frozenset(
    {INTERRUPTED, MOVED, DOUBLED, MISCOUNTED, FAILED, STALE_CANARY, HANDOVER, RACED, SHELVED, NEVER_RAN}
)
"""Problems that Swarm does not repair by itself. They are reported as drift, so that skep updates the service."""


@dataclass(frozen=True, slots=True)
class Names:
    """The IDs of secrets, configs and networks, by name."""

    secrets: Mapping[str, str]
    configs: Mapping[str, str]
    networks: Mapping[str, str]


NO_NAMES = Names({}, {}, {})


class Zero(IntEnum):
    """A zero that must be sent, because the engine's default for the field is not zero."""

    MEANT = 0


def render(spec: WorkloadSpec, image: str, controller: str, names: Names, format: int = FORMAT) -> dict[str, Json]:
    """The complete service spec. It includes empty fields, so that a live value in one counts as drift.

    An earlier `format` reproduces the output of earlier skep versions.
    """
    template: dict[str, Json] = {
        "ContainerSpec": _container(spec, image, names, format),
        "Resources": _resources(spec.resources),
        "Placement": {
            "Constraints": list(_swarm_constraints(spec.constraints) if format >= 2 else spec.constraints),
            **if_set(
                Preferences=[{"Spread": {"SpreadDescriptor": label}} for label in spec.spread],
                MaxReplicas=spec.max_per_node,
            ),
        },
        "Networks": [
            {
                "Target": names.networks[network.name],
                **if_set(Aliases=list(network.aliases), DriverOpts=dict(network.options)),
            }
            for network in attachments_of(spec)
        ],
    }
    if spec.restart != Restart():
        template["RestartPolicy"] = _restart_policy(spec.restart)
    if spec.logging != Logging():
        template["LogDriver"] = {"Name": spec.logging.driver, "Options": dict(spec.logging.options)}
    endpoint: dict[str, Json] = {"Ports": [_port(p) for p in spec.ports]}
    if spec.endpoint_mode != "vip":
        endpoint["Mode"] = spec.endpoint_mode
    optional = _optional_fields({"TaskTemplate": template, "EndpointSpec": endpoint})
    fields = ",".join(name for name, parent, key in optional if key in parent)
    return {
        "Name": spec.name,
        "Labels": {
            **dict(spec.labels + spec.service_labels),
            STATE_LABEL: spec.name,
            CONTROLLER_LABEL: controller,
            WORKLOAD_LABEL: spec.name,
            LABELS_LABEL: ",".join(sorted(dict(spec.labels + spec.service_labels + spec.container_labels))),
            **({FIELDS_LABEL: fields} if fields else {}),
            **format_label(format),
        },
        "TaskTemplate": template,
        "Mode": {"Global": {}} if spec.mode == "global" else {"Replicated": {"Replicas": spec.count}},
        "UpdateConfig": update_config(spec, format),
        "RollbackConfig": rollback_config(spec, format),
        "EndpointSpec": endpoint,
    }


def if_set(**fields: Json) -> dict[str, Json]:
    """The fields that are not empty."""
    return {name: value for name, value in fields.items() if value}


def attachments_of(spec: WorkloadSpec) -> list[NetworkAttachment]:
    """An attachment for each of the workload's networks, in order."""
    given = {network.name: network for network in spec.attachments}
    return [given.get(name) or NetworkAttachment(name) for name in spec.networks]


def config_names(spec: WorkloadSpec) -> list[str]:
    """The configs that the service refers to: its files and its credential spec."""
    return [name for name in (*(ref.source for ref in spec.configs), spec.credential_spec.config) if name]


def _optional_fields(service: JsonObject) -> Iterator[tuple[str, dict[str, Json], str]]:
    """Each place for an optional field: its name in FIELDS_LABEL, the object that holds it, and its key there."""
    for path, keys in _OPTIONAL_FIELDS.items():
        found = value_at(service, *path.split("."))
        for parent in list_at(found) or [found]:
            if isinstance(parent, dict) and parent:
                item = f"[{parent['Target']}]".replace(",", "%2C") if "Target" in parent else ""
                yield from ((key + item, parent, key) for key in keys)


def with_removals(ours: JsonObject, live: JsonObject) -> JsonObject:
    """Add a null for each optional field that an earlier spec set and `ours` leaves out, so that it counts as drift."""
    earlier = value_at(live, "Labels", FIELDS_LABEL)
    if not earlier or earlier == value_at(ours, "Labels", FIELDS_LABEL):
        return ours
    ours = copy.deepcopy(ours)
    names = str(earlier).split(",")
    for name, parent, key in _optional_fields(ours):
        if name in names:
            parent.setdefault(key, {"CredentialSpec": None} if key == "Privileges" else None)
    return ours


def format_label(format: int) -> dict[str, Json]:
    """The label that `format_kept` reads."""
    return {} if format == FIRST_FORMAT else {FORMAT_LABEL: str(format)}


def format_kept(labels: Mapping[str, str], wanted: str) -> int:
    """The format for a live object. It keeps its own while its fingerprint matches, so upgrades restart nothing."""
    if labels.get(FINGERPRINT_LABEL) != wanted:
        return FORMAT
    written = labels.get(FORMAT_LABEL, "")
    return min(int(written), FORMAT) if written.isdecimal() and int(written) else FIRST_FORMAT


def format_of_service(
    labels: Mapping[str, str], template: Json, rendered: Mapping[int, JsonObject], wanted: str
) -> int:
    """Like `format_kept`, but a service also keeps its format while its task `template` is unchanged.

    A template that fits no node has no task to restart, so it gets the current format.
    """
    own = format_kept(labels, labels.get(FINGERPRINT_LABEL, ""))
    ours = rendered[own]["TaskTemplate"]
    differs = changes({"TaskTemplate": ours}, {"Labels": labels, "TaskTemplate": template})
    is_kept = labels.get(FINGERPRINT_LABEL) == wanted or not differs
    return own if is_kept and not (own == FIRST_FORMAT and _fits_nowhere(ours)) else FORMAT


def _fits_nowhere(template: Json) -> bool:
    """Whether a constraint uses an architecture name that Swarm nodes never report."""
    assert isinstance(template, Mapping) and isinstance(template["Placement"], Mapping)
    asked = template["Placement"]["Constraints"]
    assert isinstance(asked, list)
    return any(
        constraint_parts(constraint)[1] == "==" and [*_swarm_constraints([constraint])] != [constraint]
        for constraint in asked
    )


def update_config(spec: WorkloadSpec, format: int = FORMAT) -> dict[str, Json]:
    """Translate Updating into Swarm's UpdateConfig (W41 to W44, W47).

    Swarm either starts first or stops first; any surge selects start-first. Jobs never pause, because Swarm counts
    every exit as a failure.
    """
    surge, unavailable = _rollout_limits(spec, format)
    config: dict[str, Json] = {
        "Parallelism": at_once(spec) if format >= 2 else surge or max(1, unavailable),
        "FailureAction": "continue" if spec.restart.once else spec.updating.failure_action or "pause",
        "MaxFailureRatio": round(spec.updating.failure_ratio_max, RATIO_DIGITS),
        "Order": "start-first" if surge else "stop-first",
    }
    ready_s = spec.updating.min_ready_s
    if ready_s:
        config["Delay"] = round(ready_s * NANOSECONDS)
        config["Monitor"] = round(monitor_s(spec) * NANOSECONDS)
    elif format >= 2 and pause_s(spec):
        config["Delay"] = round(pause_s(spec) * NANOSECONDS)
    if spec.updating.parallelism is not None:
        config["Parallelism"] = spec.updating.parallelism
    waits = {"Delay": spec.updating.delay_s, "Monitor": spec.updating.monitor_s}
    return config | {name: round(wait_s * NANOSECONDS) for name, wait_s in waits.items() if wait_s}


def rollback_config(spec: WorkloadSpec, format: int = FORMAT) -> dict[str, Json]:
    """Translate Rollback. The default is `update_config` without its default delay, and pauses on failure (W47)."""
    if spec.rollback:
        return update_config(rolling_back(spec), format)
    config = update_config(spec, format)
    if not (spec.updating.min_ready_s or spec.updating.delay_s):
        config.pop("Delay", None)
    if config["FailureAction"] == "rollback":
        config["FailureAction"] = "pause"
    return config


def rolling_back(spec: WorkloadSpec) -> WorkloadSpec:
    """The spec with its Rollback settings, if any, in place of Updating."""
    if spec.rollback is None:
        return spec
    return replace(
        spec, updating=Rolling(progress_deadline_s=spec.updating.progress_deadline_s, **asdict(spec.rollback))
    )


def _has_fixed_batches(updating: Rolling) -> bool:
    """Whether the spec paces its rollout in Swarm's own terms, with Parallelism or Order."""
    return updating.parallelism is not None or updating.order is not None


def at_once(spec: WorkloadSpec) -> int:
    """How many replicas are replaced at a time: at least one, and at most MaxUnavailable.

    Swarm stops an old replica as soon as the new one runs, so a bad template can take down the whole batch. With a
    health check, an explicit MaxSurge is used as written.
    """
    surge, unavailable = _rollout_limits(spec)
    may_fail = max(1, unavailable)
    is_asked_for = _has_fixed_batches(spec.updating) or (bool(spec.updating.max_surge) and has_health_check(spec))
    return surge if surge and (is_asked_for or surge < may_fail) else may_fail


def pause_s(spec: WorkloadSpec) -> float:
    """The delay between batches without MinReady. Without a health check, the default lets a bad release fail."""
    if spec.updating.delay_s is not None or _has_fixed_batches(spec.updating):
        return spec.updating.delay_s or 0.0
    is_blind = spec.updating.min_ready_s is None and not has_health_check(spec) and not spec.restart.once
    return MONITOR_S if is_blind and (spec.mode == "global" or spec.count > at_once(spec)) else 0.0


def monitor_s(spec: WorkloadSpec) -> float:
    """How long a new replica must run before it counts as a success."""
    return spec.updating.monitor_s or max(MONITOR_S, spec.updating.min_ready_s or 0.0)


def tolerates_failures(updating: Rolling) -> bool:
    """Whether a rollout continues after its first failed replica."""
    return updating.failure_action == "continue" or bool(updating.failure_ratio_max)


def needs_canary(spec: WorkloadSpec, changed: Sequence[str], *, recreates: bool) -> bool:
    """Whether a release is tested on one extra replica first. `changed`: its paths. `recreates`: it changes Mode."""
    template = [path for path in changed if path.startswith("TaskTemplate")]
    if spec.restart.once or tolerates_failures(spec.updating) or (spec.mode == "replicated" and not spec.count):
        return False
    if clash_of(spec) or writes_to_data(spec):
        return False
    if recreates:
        return bool(template and surge_of(spec.updating, 1))
    if spec.updating.min_ready_s == 0 and has_health_check(spec):  # Swarm itself waits for the health check
        return False
    surge, unavailable = _rollout_limits(spec)
    restarts = any(not path.startswith("TaskTemplate.Placement") for path in template)
    return restarts and bool(surge) and not unavailable and spec.updating.max_unavailable is not None


def has_health_check(spec: WorkloadSpec) -> bool:
    """Whether the spec has a health check. The image's own check is not considered."""
    check = spec.health_check
    if check is None or check.test[:1] == ("NONE",):
        return False
    if spec.stack and spec.stack.options.compose:  # its start period may be a default, for an image without a check
        return bool(check.test or check.interval_s or check.timeout_s or check.retries)
    return True


def serves(spec: WorkloadSpec) -> bool:
    """Whether the spec has the marks of a server: a health check, a published port, a route or a URL."""
    options = spec.stack.options if spec.stack else ServiceOptions()
    has_route = is_routed({"Labels": dict(spec.service_labels)}, options)
    return has_health_check(spec) or has_route or bool(spec.ports or options.url)


def clash_of(spec: WorkloadSpec) -> str:
    """Why a replica cannot run beside its replacement, to follow "both would". Empty if it can."""
    numbered = any(
        placeholders.NUMBER in placeholders.placeholders_in(m.source) and not m.read_only for m in spec.mounts
    )
    if numbered or (spec.count == 1 and writes_to_data(spec)):
        return "write to the same data"
    return "listen on the same ports of the host" if "host" in spec.networks else ""


def writes_to_data(spec: WorkloadSpec) -> bool:
    """Whether replicas have a writable named volume or bind mount."""
    return any(m.source and m.type in ("volume", "bind") and not m.read_only for m in spec.mounts)


def handover_s(spec: WorkloadSpec) -> float:
    """How long a writer's stop may take, if that is longer than Swarm waits for it. Otherwise 0."""
    grace_s = spec.stop_grace_s or 0.0
    return grace_s if grace_s > SAFE_GRACE_S and writes_to_data(spec) else 0.0


def updating_of(spec: WorkloadSpec) -> Rolling:
    """The spec's Updating, with Parallelism and Order translated into MaxSurge and MaxUnavailable.

    MaxSurge defaults to 0 if a replica cannot run beside its replacement.
    """
    if _has_fixed_batches(spec.updating):
        batch = 1 if spec.updating.parallelism is None else spec.updating.parallelism or "100%"
        if spec.updating.order == "start-first":
            return replace(spec.updating, max_surge=batch, max_unavailable=0)
        return replace(spec.updating, max_surge=0, max_unavailable=batch)
    is_unasked = spec.updating.max_surge is None and bool(clash_of(spec))
    return replace(spec.updating, max_surge=0) if is_unasked else spec.updating


def _rollout_limits(spec: WorkloadSpec, format: int = FORMAT) -> tuple[int, int]:
    """MaxSurge and MaxUnavailable as numbers. Services with a limit for each node surge only on request."""
    if _has_fixed_batches(spec.updating):
        batches = updating_of(spec)
        size = max(1, spec.count)
        return surge_of(batches, size), unavailable_of(batches, size)
    updating = updating_of(spec) if format >= 2 else spec.updating
    on_hosts = spec.max_per_node or any(p.published and p.mode == "host" for p in spec.ports)
    if spec.mode == "global" or (on_hosts and updating.max_surge is None):
        return 0, unavailable_of(updating, spec.count)
    return surge_of(updating, spec.count), unavailable_of(updating, spec.count)


def surge_of(updating: Rolling, size: int) -> int:
    """MaxSurge as a number. The default is 25%, rounded up, and at least 1 (W41)."""
    if updating.max_surge is None:
        return max(1, share(QUARTER, size, up=True))
    return share(updating.max_surge, size, up=True)


def unavailable_of(updating: Rolling, size: int) -> int:
    """MaxUnavailable as a number. The default is 25%, rounded down (W41)."""
    return share(QUARTER if updating.max_unavailable is None else updating.max_unavailable, size, up=False)


def _container(spec: WorkloadSpec, image: str, names: Names, format: int) -> dict[str, Json]:
    text = placeholders.for_swarm if format >= 2 and not spec.go_templates else str
    container: dict[str, Json] = {
        "Image": image,
        "Labels": {**dict(spec.labels + spec.container_labels), STATE_LABEL: spec.name},
        "Command": list(spec.command),
        "Args": list(spec.args),
        "Env": [*(f"{name}={text(value)}" for name, value in spec.env), *spec.unset_env],
        "User": spec.user,
        "Mounts": [_mount(m, text) for m in spec.mounts],
        "Healthcheck": health_check(spec.health_check) if spec.health_check else {},
        "Secrets": [_file_ref(r, "Secret", names.secrets) for r in spec.secrets],
        "Configs": [_file_ref(r, "Config", names.configs) for r in spec.configs],
        **if_set(Hostname=text(spec.hostname)),
        **_runtime_options(spec),
    }
    account = spec.credential_spec
    config_id = names.configs[account.config] if account.config else ""
    if config_id or account.file or account.registry:
        container["Privileges"] = {
            "CredentialSpec": {"Config": config_id, "File": account.file, "Registry": account.registry}
        }
    if config_id:
        reference: Json = {"ConfigID": config_id, "ConfigName": account.config, "Runtime": {}}
        container["Configs"] = [*list_at(container, "Configs"), reference]
    if spec.stop_grace_s is not None:
        container["StopGracePeriod"] = _grace(spec.stop_grace_s, format)
    return container


def _runtime_options(spec: WorkloadSpec) -> dict[str, Json]:
    dns = {"Nameservers": list(spec.dns.servers), "Search": list(spec.dns.search), "Options": list(spec.dns.options)}
    return shared_options(spec) | if_set(
        Dir=spec.working_dir,
        Groups=list(spec.groups),
        ReadOnly=spec.read_only,
        TTY=spec.tty,
        OpenStdin=spec.stdin,
        StopSignal=spec.stop_signal,
        CapabilityAdd=list(spec.capabilities.add),
        CapabilityDrop=list(spec.capabilities.drop),
        DNSConfig=None if spec.dns == Dns() else dns,
        Hosts=[f"{host.ip} {host.name}" for host in spec.extra_hosts],
    )


def shared_options(spec: WorkloadSpec) -> dict[str, Json]:
    """The options that have the same form in a service's ContainerSpec and a container's HostConfig."""
    options = if_set(
        Ulimits=[
            {"Name": name, "Soft": limit.soft, "Hard": limit.hard}
            for name, limit in sorted(spec.ulimits, key=itemgetter(0))
        ],
        Sysctls=dict(spec.sysctls),
        OomScoreAdj=spec.oom_score_adj,
        Isolation=None if spec.isolation == "default" else spec.isolation,
    )
    return options if spec.init is None else {**options, "Init": spec.init}


def _mount(mount: Mount, text: Callable[[str], str]) -> JsonObject:
    where: JsonObject = {"Type": mount.type, "Source": text(mount.source), "Target": text(mount.target)}
    return {**where, "ReadOnly": mount.read_only, **mount_options(mount, text)}


def mount_options(mount: Mount, text: Callable[[str], str] = str) -> dict[str, Json]:
    """The options of a mount's type, for services and containers. `text` escapes values that may have placeholders."""

    def values(pairs: Pairs) -> JsonObject:
        return {name: text(value) for name, value in pairs}

    driver: Json = {"Name": mount.driver, "Options": values(mount.options)} if mount.driver or mount.options else None
    by_type: dict[str, JsonObject] = {
        "volume": {
            "NoCopy": mount.no_copy,
            "Labels": values(mount.labels),
            "DriverConfig": driver,
            "Subpath": mount.subpath,
        },
        "bind": {"Propagation": mount.propagation},
        "tmpfs": {"SizeBytes": mount.size, "Mode": mount.mode},
        "image": {"Subpath": mount.subpath},
    }
    options = by_type.get(mount.type, {})
    return {f"{mount.type.capitalize()}Options": options} if any(options.values()) else {}


def _grace(grace_s: float, format: int) -> int:
    """StopGrace in nanoseconds. It is rounded up to whole seconds, because Swarm drops fractions."""
    if format < 2:
        return round(grace_s * NANOSECONDS)
    return math.ceil(grace_s) * NANOSECONDS or Zero.MEANT


def _restart_policy(restart: Restart) -> JsonObject:
    """Translate Restart into Swarm's RestartPolicy.

    Swarm counts the attempts itself. Unset fields use its defaults (W38).
    """
    if restart.policy in ("never", "none"):
        return {"Condition": "none"}
    policy: dict[str, Json] = {
        "Condition": "on-failure" if restart.may_complete else "any",
        "MaxAttempts": restart.attempts_max,
        "Window": 0 if restart.once or math.isinf(restart.window_s) else round(restart.window_s * NANOSECONDS),
    }
    if restart.delay_s is not None:
        policy["Delay"] = round(restart.delay_s * NANOSECONDS) or Zero.MEANT
    return policy


def health_check(check: HealthCheck) -> JsonObject:
    """A health check in the Engine API's form, for services and containers."""
    return {
        "Test": list(check.test),
        "Interval": round(check.interval_s * NANOSECONDS),
        "Timeout": round(check.timeout_s * NANOSECONDS),
        "Retries": check.retries,
        "StartPeriod": round(check.start_period_s * NANOSECONDS),
        **if_set(StartInterval=round(check.start_interval_s * NANOSECONDS)),
    }


def _file_ref(ref: FileRef, kind: str, ids: Mapping[str, str]) -> JsonObject:
    file: JsonObject = {"Name": ref.target or ref.source, "UID": ref.uid, "GID": ref.gid, "Mode": ref.mode}
    return {f"{kind}ID": ids[ref.source], f"{kind}Name": ref.source, "File": file}


def _resources(resources: Resources) -> JsonObject:
    generic: Json = [{"DiscreteResourceSpec": {"Kind": kind, "Value": n}} for kind, n in resources.reserve_generic]
    return {
        "Limits": {
            "NanoCPUs": resources.limit_nano_cpus,
            "MemoryBytes": resources.limit_memory_bytes,
            "Pids": resources.limit_pids,
        },
        "Reservations": {
            "NanoCPUs": resources.reserve_nano_cpus,
            "MemoryBytes": resources.reserve_memory_bytes,
            **if_set(GenericResources=generic),
        },
    }


def _port(port: Port) -> JsonObject:
    return {
        "Protocol": port.protocol,
        "TargetPort": port.target,
        "PublishedPort": port.published,
        "PublishMode": port.mode,
    }


_SIGNIFICANT: tuple[tuple[str, Json], ...] = (("Init", False), ("Runtime", {}))
"""Empty values that differ from an absent field."""


def pruned(value: Json) -> Json:
    """Remove empty, zero and false values, as the engine does. Keeps a replica count of 0 and empty labels."""
    if isinstance(value, Mapping):
        kept = {k: v if k == "Labels" or k in OPTION_MAPS else pruned(v) for k, v in value.items()}
        return {
            k: v for k, v in kept.items() if not is_empty(v) or k in ("Replicas", "Global") or (k, v) in _SIGNIFICANT
        }
    if isinstance(value, Sequence) and not isinstance(value, str):
        return [pruned(v) for v in value]
    return value


def is_empty(value: Json) -> bool:
    """Whether the engine omits the value: null, zero, false, or an empty string, list or object."""
    if value is Zero.MEANT:
        return False
    return value is None or value is False or value in (0, "") or (isinstance(value, Mapping | list) and not value)


def drift(ours: Json, live: Json, path: str = "") -> tuple[str, ...]:
    """The paths at which the live spec differs from ours.

    Keys that we do not set are ignored, such as engine defaults and other tools' labels. Lists are compared whole.
    """
    if is_empty(ours) and is_empty(live) and not path.endswith(_NULLABLE_PATHS):
        return ()
    if isinstance(ours, Mapping) and not path.endswith(_OPTION_PATHS):
        theirs = live if isinstance(live, Mapping) else {}
        inner = (drift(v, theirs.get(k), f"{path}.{k}" if path else k) for k, v in ours.items())
        found = tuple(p for paths in inner for p in paths)
        if found or isinstance(live, Mapping) or _all_empty(ours):
            return found
        return (path,)
    if isinstance(ours, Sequence) and not isinstance(ours, str):
        return _list_drift(ours, live, path)
    is_same = ours == live or (path.endswith(".Nameservers") and normal_address(ours) == normal_address(live))
    return () if is_same else (path,)


def changes(ours: JsonObject, live: JsonObject) -> tuple[str, ...]:
    """The paths of `drift`, plus template fields that an earlier spec set and `ours` leaves out."""
    labels = str(value_at(live, "Labels", LABELS_LABEL) or "").split(",")
    container = ("TaskTemplate", "ContainerSpec")
    optional = (
        ("TaskTemplate", "RestartPolicy"),
        (*container, "Healthcheck"),
        (*container, "StopGracePeriod"),
        *((*container, "Labels", name) for name in labels),
    )
    dropped = (p for p in optional if value_at(ours, *p) in (None, {}) and value_at(live, *p) not in (None, {}))
    return (*drift(with_removals(ours, live), live), *map(".".join, dropped))


_SPEC_NAMES = {
    "Mode.Replicated.Replicas": "Count",
    "Mode.Replicated": "Mode",
    "Mode.Global": "Mode",
    "EndpointSpec.Ports": "Ports",
    "EndpointSpec": "Ports",
    "StopGracePeriod": "StopGrace",
    "Placement.Constraints": "Constraints",
    "Placement": "Constraints",
    "Resources.Limits.NanoCPUs": "Resources.Limits.Cpus",
    "Resources.Limits.MemoryBytes": "Resources.Limits.Memory",
    "Resources.Reservations.NanoCPUs": "Resources.Reservations.Cpus",
    "Resources.Reservations.MemoryBytes": "Resources.Reservations.Memory",
    "RestartPolicy": "Restart",
    "RestartPolicy.Condition": "Restart.Policy",
    "RestartPolicy.MaxAttempts": "Restart.MaxAttempts",
    "RestartPolicy.Window": "Restart.Window",
    "RestartPolicy.Delay": "Restart.Delay",
    "EndpointSpec.Mode": "EndpointMode",
    "Placement.Preferences": "Spread",
    "Placement.MaxReplicas": "MaxPerNode",
    "Resources.Reservations.GenericResources": "Resources.Reservations.Generic",
    "Dir": "WorkingDir",
    "OpenStdin": "Stdin",
    "CapabilityAdd": "Capabilities.Add",
    "CapabilityDrop": "Capabilities.Drop",
    "Hosts": "ExtraHosts",
    "DNSConfig": "DNS",
    "DNSConfig.Nameservers": "DNS.Servers",
    "DNSConfig.Search": "DNS.Search",
    "DNSConfig.Options": "DNS.Options",
    "LogDriver": "Logging",
    "LogDriver.Name": "Logging.Driver",
    "LogDriver.Options": "Logging.Options",
}
"""The fields that a workload spec names differently from Docker."""


def spec_fields(paths: Iterable[str]) -> tuple[str, ...]:
    """Translate paths of a service into the spec's field names, each once. Other texts pass through.

    skep's own labels change together with other fields, so they are named only if nothing else differs.
    """
    names = tuple(dict.fromkeys(map(_spec_field, paths)))
    return tuple(name for name in names if not name.startswith("Labels.skep.")) or names


def _spec_field(path: str) -> str:
    path = path.removeprefix("TaskTemplate.").removeprefix("ContainerSpec.")
    section, dot, rest = path.partition(".")
    if section in ("UpdateConfig", "RollbackConfig"):
        return "Updating"
    if path.startswith("Privileges.CredentialSpec"):
        return rest
    return f"HealthCheck{dot}{rest}" if section == "Healthcheck" else _SPEC_NAMES.get(path, path)


def _list_drift(ours: Sequence[Json], live: Json, path: str) -> tuple[str, ...]:
    if not isinstance(live, Sequence) or isinstance(live, str) or len(live) != len(ours):
        return (path,)
    same = all(not drift(mine, theirs, path) for mine, theirs in zip(ours, live, strict=True))
    return () if same else (path,)


def image_of(live: JsonObject) -> str:
    """The image of a live service."""
    return str(value_at(live, "TaskTemplate", "ContainerSpec", "Image") or "")


def modes_differ(one: JsonObject, other: JsonObject) -> bool:
    """Whether one service spec is global and the other replicated."""
    return ("Global" in object_at(one, "Mode")) != ("Global" in object_at(other, "Mode"))


def _all_empty(value: Mapping[str, Json]) -> bool:
    return all(is_empty(pruned(v)) for v in value.values())


def fingerprint(rendered: JsonObject, keyed_hash: Callable[[str], str]) -> str:
    """A hash of the spec rendered in FIRST_FORMAT. It is keyed, so that Env values cannot be guessed from it."""
    text = json.dumps(rendered, sort_keys=True, separators=(",", ":"), ensure_ascii=False)
    return keyed_hash(hashlib.sha256(text.encode()).hexdigest())[:32]


def labelled(rendered: JsonObject, uid: str, fingerprint_of_it: str, spec_ms: int = 0) -> dict[str, Json]:
    """The spec to send: pruned, and labelled with the workload's uid and fingerprint (W20)."""
    labels = rendered["Labels"]
    assert isinstance(labels, Mapping)
    own = {UID_LABEL: uid, FINGERPRINT_LABEL: fingerprint_of_it, **time_label(spec_ms)}
    sent = pruned({**rendered, "Labels": {**labels, **own}})
    assert isinstance(sent, dict)
    return sent


def merged_labels(live: Json, ours: Json) -> dict[str, Json]:
    """Merge our labels into the live ones, and remove those that only an earlier spec set."""
    theirs = dict(live) if isinstance(live, Mapping) else {}
    earlier = theirs.get(LABELS_LABEL)
    if isinstance(earlier, str):
        for name in earlier.split(","):
            theirs.pop(name, None)
    theirs.pop(LABELS_LABEL, None)
    theirs.pop(FIELDS_LABEL, None)
    assert isinstance(ours, Mapping)
    return {**theirs, **ours}


def canary_name(workload: str) -> str:
    """The canary's service name. It fits Swarm's limit of 63 characters."""
    return f"{workload[:48].rstrip('-_')}-canary-{hashlib.sha256(workload.encode()).hexdigest()[:6]}"


def _swarm_constraints(constraints: Iterable[str]) -> Iterator[str]:
    """Translate constraints for Swarm, which knows architectures only by their kernel names."""
    for constraint in constraints:
        key, operator, value = constraint_parts(constraint)
        names = [kernels for kernels, images in ARCHITECTURES.items() if images == architecture(value)]
        if key.lower() != ARCHITECTURE_KEY or not names or names == [value.lower()]:
            yield constraint
        elif operator == "==":
            yield f"{key}=={names[0]}"
        else:
            yield from (f"{key}!={name}" for name in names)
