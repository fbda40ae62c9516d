"""Renders a workload as a Swarm service spec, and compares it with the live service."""

import hashlib
import json
import math
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from enum import IntEnum

from skep.model import placeholders
from skep.model.engine import ARCHITECTURES, architecture
from skep.model.json import Json, JsonObject, object_at, value_at
from skep.model.spec import FileRef, HealthCheck, Mount, Port, Resources, Restart, Rolling, WorkloadSpec, share
from skep.planner.constraints import ARCHITECTURE_KEY, constraint_parts

STATE_LABEL = "swarm.cluster.state"
"""The state manager's label, set on the service and its containers (W20)."""

UID_LABEL = "skep.uid"
"""Distinguishes a workload from earlier ones with the same name (W22)."""

CONTROLLER_LABEL = "skep.controller"
WORKLOAD_LABEL = "skep.workload"
FINGERPRINT_LABEL = "skep.fingerprint"
LABELS_LABEL = "skep.labels"
"""Lists the labels that came from the spec, so that skep can remove them when the spec drops them."""

FORMAT_LABEL = "skep.format"
"""The format that a service or container was written in; there was no such label before format 2."""

FIRST_FORMAT = 1
"""Fingerprints are always computed from this format."""

FORMAT = 2
"""The current format. Existing services and containers keep theirs until the spec changes."""

NANOSECONDS = 1_000_000_000

QUARTER = "25%"
"""The default of MaxSurge and MaxUnavailable (W41)."""

MONITOR_S = 5.0
"""Swarm's default time to monitor a new task, and skep's minimum (W47)."""


RATIO_DIGITS = 6
"""Digits that survive the engine's 32-bit float. More would show up as drift."""


INTERRUPTED = "the rollout stopped because a node became unavailable"
MOVED = "rescheduling used up the restart attempts"
DOUBLED = "a replica has more than one running task"
FAILED = "the release failed; restoring the previous version"
RENEWED = "a newer login for the image's registry"
STALE_CANARY = "the canary of an earlier release is no longer needed"
LEFT_SO = frozenset({INTERRUPTED, MOVED, DOUBLED, FAILED, STALE_CANARY})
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
        "Placement": {"Constraints": list(_swarm_constraints(spec.constraints) if format >= 2 else spec.constraints)},
        "Networks": [{"Target": names.networks[n]} for n in spec.networks],
    }
    if spec.restart != Restart():
        template["RestartPolicy"] = _restart_policy(spec.restart)
    return {
        "Name": spec.name,
        "Labels": {
            **dict(spec.labels),
            STATE_LABEL: spec.name,
            CONTROLLER_LABEL: controller,
            WORKLOAD_LABEL: spec.name,
            LABELS_LABEL: ",".join(sorted(name for name, _ in spec.labels)),
            **format_label(format),
        },
        "TaskTemplate": template,
        "Mode": {"Global": {}} if spec.mode == "global" else {"Replicated": {"Replicas": spec.count}},
        "UpdateConfig": update_config(spec, format),
        "RollbackConfig": rollback_config(spec, format),
        "EndpointSpec": {"Ports": [_port(p) for p in spec.ports]},
    }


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
    return any(constraint_parts(one)[1] == "==" and [*_swarm_constraints([one])] != [one] for one in asked)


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
    return config


def rollback_config(spec: WorkloadSpec, format: int = FORMAT) -> dict[str, Json]:
    """Like `update_config`, but without the default delay. A failed rollback pauses (W47)."""
    config = update_config(spec, format)
    if not spec.updating.min_ready_s:
        config.pop("Delay", None)
    return config | ({"FailureAction": "pause"} if config["FailureAction"] == "rollback" else {})


def at_once(spec: WorkloadSpec) -> int:
    """How many replicas are replaced at a time: at least one, and at most MaxUnavailable.

    Swarm stops an old replica as soon as the new one runs, so a bad template can take down the whole batch. With a
    health check, an explicit MaxSurge is used as written.
    """
    surge, unavailable = _rollout_limits(spec)
    may_fail = max(1, unavailable)
    is_asked_for = bool(spec.updating.max_surge) and has_health_check(spec)
    return surge if surge and (is_asked_for or surge < may_fail) else may_fail


def pause_s(spec: WorkloadSpec) -> float:
    """The default delay between batches without a health check or MinReady. It gives a bad release time to fail."""
    is_blind = spec.updating.min_ready_s is None and not has_health_check(spec) and not spec.restart.once
    return MONITOR_S if is_blind and (spec.mode == "global" or spec.count > at_once(spec)) else 0.0


def monitor_s(spec: WorkloadSpec) -> float:
    """How long a new replica must run before it counts as a success."""
    return max(MONITOR_S, spec.updating.min_ready_s or 0.0)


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
    return spec.health_check is not None and spec.health_check.test[:1] != ("NONE",)


def clash_of(spec: WorkloadSpec) -> str:
    """Why a replica cannot run beside its replacement, to follow "both would". Empty if it can."""
    numbered = any(placeholders.NUMBER in placeholders.asked_for(m.source) and not m.read_only for m in spec.mounts)
    if numbered or (spec.count == 1 and writes_to_data(spec)):
        return "write to the same data"
    return "listen on the same ports of the host" if "host" in spec.networks else ""


def writes_to_data(spec: WorkloadSpec) -> bool:
    """Whether replicas have a writable named volume or bind mount."""
    return any(m.source and m.type in ("volume", "bind") and not m.read_only for m in spec.mounts)


def updating_of(spec: WorkloadSpec) -> Rolling:
    """The spec's Updating. MaxSurge defaults to 0 if a replica cannot run beside its replacement."""
    is_unasked = spec.updating.max_surge is None and bool(clash_of(spec))
    return replace(spec.updating, max_surge=0) if is_unasked else spec.updating


def _rollout_limits(spec: WorkloadSpec, format: int = FORMAT) -> tuple[int, int]:
    """MaxSurge and MaxUnavailable as numbers. Global services never surge; fixed host ports do only on request."""
    updating = updating_of(spec) if format >= 2 else spec.updating
    on_hosts = any(p.published and p.mode == "host" for p in spec.ports)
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
    text = placeholders.for_swarm if format >= 2 else str
    container: dict[str, Json] = {
        "Image": image,
        "Labels": {**dict(spec.labels), STATE_LABEL: spec.name},
        "Command": list(spec.command),
        "Args": list(spec.args),
        "Env": [f"{name}={text(value)}" for name, value in spec.env],
        "User": spec.user,
        "Mounts": [_mount(m, text) for m in spec.mounts],
        "Healthcheck": health_check(spec.health_check) if spec.health_check else {},
        "Secrets": [_file_ref(r, "Secret", names.secrets) for r in spec.secrets],
        "Configs": [_file_ref(r, "Config", names.configs) for r in spec.configs],
    }
    if spec.stop_grace_s is not None:
        container["StopGracePeriod"] = _grace(spec.stop_grace_s, format)
    return container


def _mount(mount: Mount, text: Callable[[str], str]) -> JsonObject:
    where: JsonObject = {"Type": mount.type, "Source": text(mount.source), "Target": text(mount.target)}
    return {**where, "ReadOnly": mount.read_only}


def _grace(grace_s: float, format: int) -> int:
    """StopGrace in nanoseconds. It is rounded up to whole seconds, because Swarm drops fractions."""
    if format < 2:
        return round(grace_s * NANOSECONDS)
    return math.ceil(grace_s) * NANOSECONDS or Zero.MEANT


def _restart_policy(restart: Restart) -> JsonObject:
    """Swarm counts the attempts itself. Unset fields use its defaults (W38)."""
    if restart.once:
        return {"Condition": "none"}
    return {
        "Condition": "any",
        "MaxAttempts": restart.attempts_max,
        "Window": round(restart.window_s * NANOSECONDS),
    }


def health_check(check: HealthCheck) -> JsonObject:
    """A health check in the Engine API's form, for services and containers."""
    return {
        "Test": list(check.test),
        "Interval": round(check.interval_s * NANOSECONDS),
        "Timeout": round(check.timeout_s * NANOSECONDS),
        "Retries": check.retries,
        "StartPeriod": round(check.start_period_s * NANOSECONDS),
    }


def _file_ref(ref: FileRef, kind: str, ids: Mapping[str, str]) -> JsonObject:
    file: JsonObject = {"Name": ref.target or ref.source, "UID": ref.uid, "GID": ref.gid, "Mode": ref.mode}
    return {f"{kind}ID": ids[ref.source], f"{kind}Name": ref.source, "File": file}


def _resources(resources: Resources) -> JsonObject:
    return {
        "Limits": {
            "NanoCPUs": resources.limit_nano_cpus,
            "MemoryBytes": resources.limit_memory_bytes,
            "Pids": resources.limit_pids,
        },
        "Reservations": {
            "NanoCPUs": resources.reserve_nano_cpus,
            "MemoryBytes": resources.reserve_memory_bytes,
        },
    }


def _port(port: Port) -> JsonObject:
    return {
        "Protocol": port.protocol,
        "TargetPort": port.target,
        "PublishedPort": port.published,
        "PublishMode": port.mode,
    }


def pruned(value: Json) -> Json:
    """Remove empty, zero and false values, as the engine does. Keeps a replica count of 0 and empty labels."""
    if isinstance(value, Mapping):
        kept = {k: v if k == "Labels" else pruned(v) for k, v in value.items()}
        return {k: v for k, v in kept.items() if not is_empty(v) or k in ("Replicas", "Global")}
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
    if is_empty(ours) and is_empty(live):
        return ()
    if isinstance(ours, Mapping):
        theirs = live if isinstance(live, Mapping) else {}
        inner = (drift(v, theirs.get(k), f"{path}.{k}" if path else k) for k, v in ours.items())
        found = tuple(p for paths in inner for p in paths)
        return found or (() if isinstance(live, Mapping) or _all_empty(ours) else (path,))
    if isinstance(ours, Sequence) and not isinstance(ours, str):
        return _list_drift(ours, live, path)
    return () if ours == live else (path,)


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
    return (*drift(ours, live), *map(".".join, dropped))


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


def labelled(rendered: JsonObject, uid: str, fingerprint_of_it: str) -> dict[str, Json]:
    """The spec to send: pruned, and labelled with the workload's uid and fingerprint (W20)."""
    labels = rendered["Labels"]
    assert isinstance(labels, Mapping)
    sent = pruned({**rendered, "Labels": {**labels, UID_LABEL: uid, FINGERPRINT_LABEL: fingerprint_of_it}})
    assert isinstance(sent, dict)
    return sent


def merged_labels(live: Json, ours: Json) -> dict[str, Json]:
    """Merge our labels into the live ones, and remove those that only an earlier spec set."""
    theirs = dict(live) if isinstance(live, Mapping) else {}
    earlier = theirs.get(LABELS_LABEL)
    for name in earlier.split(",") if isinstance(earlier, str) else ():
        theirs.pop(name, None)
    theirs.pop(LABELS_LABEL, None)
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
