"""A workload as a Swarm service: its spec for the Engine API, and what of a live spec is drift."""

import hashlib
import json
import math
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, replace
from enum import IntEnum

from skep.model import placeholders
from skep.model.json import Json, JsonObject
from skep.model.spec import FileRef, HealthCheck, Mount, Port, Resources, Restart, Rolling, WorkloadSpec, share
from skep.planner import constraints

STATE_LABEL = "swarm.cluster.state"
"""On the service and its containers: the reference document's label (semantics.md W20)."""

UID_LABEL = "skep.uid"
"""Which life of the workload's name (semantics.md W22)."""

CONTROLLER_LABEL = "skep.controller"
WORKLOAD_LABEL = "skep.workload"
FINGERPRINT_LABEL = "skep.fingerprint"
LABELS_LABEL = "skep.labels"
"""Which of the service's labels came from the spec, so that one that is dropped there goes from the service too."""

FORMAT_LABEL = "skep.format"
"""The format that a service or container was written in; there was no such label before format 2."""

FIRST_FORMAT = 1
"""Fingerprints are made of this one for ever, whatever is written."""

FORMAT = 2
"""What is written today. What exists stays as it was written until its spec changes (architecture.md, Upgrades)."""

NANOSECONDS = 1_000_000_000

QUARTER = "25%"
"""semantics.md W41: the default of both."""

MONITOR_S = 5.0
"""SwarmKit's own (semantics.md W47), and no less where a shorter MinReady is asked for."""


RATIO_DIGITS = 6
"""The engine keeps a float of 32 bits, which gives so many back as they were; others would pass for drift."""


INTERRUPTED = "an update that it stopped for tasks on a node that went"
MOVED = "tasks that were moved as often as they may end"
DOUBLED = "tasks beside others of the same replica"
FAILED = "a release that failed, so that the one before it is to serve on"
RENEWED = "a newer login for the image's registry"
LEFT_SO = frozenset({INTERRUPTED, MOVED, DOUBLED, FAILED})
"""As drift: nobody changed anything, and the Swarm goes on when it is told of its service again. Of what was moved it
does so with ForceUpdate alone. Tasks that are too many it stops by itself only while its updates are not cut short by
others, or by nodes that are drained."""


@dataclass(frozen=True, slots=True)
class Names:
    """What the cluster calls the secrets, configs and networks that a spec names: name to ID."""

    secrets: Mapping[str, str]
    configs: Mapping[str, str]
    networks: Mapping[str, str]


NO_NAMES = Names({}, {}, {})


class Zero(IntEnum):
    """A zero that is sent and compared, where the engine has a default of its own for what is left out."""

    MEANT = 0


def render(spec: WorkloadSpec, image: str, controller: str, names: Names, format: int = FORMAT) -> dict[str, Json]:
    """The complete service spec, empty fields included: those are ours too, and something in them is drift.

    An earlier `format` gives what earlier releases wrote.
    """
    template: dict[str, Json] = {
        "ContainerSpec": _container(spec, image, names, format),
        "Resources": _resources(spec.resources),
        "Placement": {
            "Constraints": list(constraints.for_swarm(spec.constraints) if format >= 2 else spec.constraints)
        },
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
    """By which `format_kept` knows the format again."""
    return {} if format == FIRST_FORMAT else {FORMAT_LABEL: str(format)}


def format_kept(labels: Mapping[str, str], wanted: str) -> int:
    """The format in which something live is compared and mended: its own while its fingerprint is as `wanted`, so that
    nothing restarts only because skep writes something else by now."""
    if labels.get(FINGERPRINT_LABEL) != wanted:
        return FORMAT
    written = labels.get(FORMAT_LABEL, "")
    return min(int(written), FORMAT) if written.isdecimal() and int(written) else FIRST_FORMAT


def format_of_service(
    labels: Mapping[str, str], template: Json, rendered: Mapping[int, JsonObject], wanted: str
) -> int:
    """The same of a service, which also keeps its own while the `template` of its tasks stays: it is scaled. What no
    node of a Swarm could ever run has nothing to restart."""
    own = format_kept(labels, labels.get(FINGERPRINT_LABEL, ""))
    ours = rendered[own]["TaskTemplate"]
    differs = drift(ours, template) or dropped(rendered[own], {"Labels": labels, "TaskTemplate": template})
    is_kept = labels.get(FINGERPRINT_LABEL) == wanted or not differs
    return own if is_kept and not (own == FIRST_FORMAT and _fits_nowhere(ours)) else FORMAT


def _fits_nowhere(template: Json) -> bool:
    """Whether it asks for an architecture by a name that no node says."""
    assert isinstance(template, Mapping) and isinstance(template["Placement"], Mapping)
    asked = template["Placement"]["Constraints"]
    assert isinstance(asked, list)
    return any(
        constraints.constraint_parts(one)[1] == "==" and [*constraints.for_swarm([one])] != [one] for one in asked
    )


def update_config(spec: WorkloadSpec, format: int = FORMAT) -> dict[str, Json]:
    """How Swarm moves replicas to a new template, and back: semantics.md W41 to W44 and W47 in its words.

    Swarm starts first or stops first, and never both: what may be too many comes before what may be missing. A task
    that fails within the monitor time pauses it, unless the spec says otherwise; but for a job's: Swarm takes their
    every end for a failure.
    """
    surge, unavailable = _room(spec, format)
    config: dict[str, Json] = {
        "Parallelism": at_once(spec) if format >= 2 else surge or max(1, unavailable),
        "FailureAction": "continue" if spec.restart.once else spec.updating.failure_action or "pause",
        "MaxFailureRatio": round(spec.updating.failure_ratio_max, RATIO_DIGITS),
        "Order": "start-first" if surge else "stop-first",
    }
    ready_s = spec.updating.min_ready_s
    if ready_s:
        config["Delay"] = round(ready_s * NANOSECONDS)
        config["Monitor"] = round(max(MONITOR_S, ready_s) * NANOSECONDS)
    elif format >= 2 and pause_s(spec):
        config["Delay"] = round(pause_s(spec) * NANOSECONDS)
    return config


def rollback_config(spec: WorkloadSpec, format: int = FORMAT) -> dict[str, Json]:
    """The same pace. A rollback is never rolled back: it pauses (W47). What it goes back to has run before, and is not
    waited for unasked."""
    config = update_config(spec, format)
    if not spec.updating.min_ready_s:
        config.pop("Delay", None)
    return config | ({"FailureAction": "pause"} if config["FailureAction"] == "rollback" else {})


def at_once(spec: WorkloadSpec) -> int:
    """How many replicas move to a new template at a time: as many as a template that fails may take away, for the Swarm
    stops an old one as soon as the new one runs. It is one at least. With a health check, a surge that is asked for is
    taken at its word."""
    surge, unavailable = _room(spec)
    may_fail = max(1, unavailable)
    is_asked_for = bool(spec.updating.max_surge) and has_health_check(spec)
    return surge if surge and (is_asked_for or surge < may_fail) else may_fail


def pause_s(spec: WorkloadSpec) -> float:
    """Without a health check, and without a word of the spec: how long the next ones wait, so that a template that
    fails at once is stopped before. Nobody follows the last ones."""
    is_blind = spec.updating.min_ready_s is None and not has_health_check(spec) and not spec.restart.once
    return MONITOR_S if is_blind and (spec.mode == "global" or spec.count > at_once(spec)) else 0.0


def has_health_check(spec: WorkloadSpec) -> bool:
    """Whether the spec has one; an image may have one of its own."""
    return spec.health_check is not None and spec.health_check.test[:1] != ("NONE",)


def clash_of(spec: WorkloadSpec) -> str:
    """Why a replica can't run beside its successor, as the end of "both would ..."; empty if it can."""
    numbered = any(placeholders.NUMBER in placeholders.asked_for(m.source) and not m.read_only for m in spec.mounts)
    if numbered or (spec.count == 1 and writes_to_data(spec)):
        return "write to the same data"
    return "listen on the same ports of the host" if "host" in spec.networks else ""


def writes_to_data(spec: WorkloadSpec) -> bool:
    """Whether replicas write to what outlives them: a named volume or a folder of the node."""
    return any(m.source and m.type in ("volume", "bind") and not m.read_only for m in spec.mounts)


def updating_of(spec: WorkloadSpec) -> Rolling:
    """What the spec asks for. Where the old replica holds what the new one needs, there is no surge unasked."""
    is_unasked = spec.updating.max_surge is None and bool(clash_of(spec))
    return replace(spec.updating, max_surge=0) if is_unasked else spec.updating


def _room(spec: WorkloadSpec, format: int = FORMAT) -> tuple[int, int]:
    """Surge and unavailable. Where a node has room for only one, a surge may have no place: nobody gets one unasked."""
    updating = updating_of(spec) if format >= 2 else spec.updating
    on_hosts = any(p.published and p.mode == "host" for p in spec.ports)
    if spec.mode == "global" or (on_hosts and updating.max_surge is None):
        return 0, unavailable_of(updating, spec.count)
    return surge_of(updating, spec.count), unavailable_of(updating, spec.count)


def surge_of(updating: Rolling, size: int) -> int:
    """W41: a quarter more, rounded up, and one at least."""
    if updating.max_surge is None:
        return max(1, share(QUARTER, size, up=True))
    return share(updating.max_surge, size, up=True)


def unavailable_of(updating: Rolling, size: int) -> int:
    """W41: a quarter fewer, rounded down."""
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
    """A Swarm leaves out what is no whole second."""
    if format < 2:
        return round(grace_s * NANOSECONDS)
    return math.ceil(grace_s) * NANOSECONDS or Zero.MEANT


def _restart_policy(restart: Restart) -> JsonObject:
    """SwarmKit keeps the count (semantics.md W38); what is not asked for is left to its defaults."""
    if restart.once:
        return {"Condition": "none"}
    return {
        "Condition": "any",
        "MaxAttempts": restart.attempts_max,
        "Window": round(restart.window_s * NANOSECONDS),
    }


def health_check(check: HealthCheck) -> JsonObject:
    """As the Engine API takes it, of services and of containers."""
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
    """The same without what is empty, zero or false: how the engine stores it, and what is sent to it.

    A replica count of zero stays, and so do labels without a value.
    """
    if isinstance(value, Mapping):
        kept = {k: v if k == "Labels" else pruned(v) for k, v in value.items()}
        return {k: v for k, v in kept.items() if not is_empty(v) or k in ("Replicas", "Global")}
    if isinstance(value, Sequence) and not isinstance(value, str):
        return [pruned(v) for v in value]
    return value


def is_empty(value: Json) -> bool:
    """What the engine does not store: nothing, zero, false, and containers of nothing."""
    if value is Zero.MEANT:
        return False
    return value is None or value is False or value in (0, "") or (isinstance(value, Mapping | list) and not value)


def drift(ours: Json, live: Json, path: str = "") -> tuple[str, ...]:
    """Paths at which a live spec differs from ours, looking only at what we set; engine defaults are no drift.

    Of maps, keys that we do not set are not looked at (labels of other tools); lists are ours as a whole.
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


def dropped(ours: JsonObject, live: JsonObject) -> tuple[str, ...]:
    """Paths in the task template that an earlier spec set and `ours` leaves out. `drift` does not report them."""
    labels = str(_at(live, ("Labels", LABELS_LABEL)) or "").split(",")
    container = ("TaskTemplate", "ContainerSpec")
    optional = (
        ("TaskTemplate", "RestartPolicy"),
        (*container, "Healthcheck"),
        (*container, "StopGracePeriod"),
        *((*container, "Labels", name) for name in labels),
    )
    return tuple(".".join(p) for p in optional if _at(ours, p) in (None, {}) and _at(live, p) not in (None, {}))


def _at(value: Json, path: Sequence[str]) -> Json:
    for name in path:
        value = value.get(name) if isinstance(value, Mapping) else None
    return value


def _list_drift(ours: Sequence[Json], live: Json, path: str) -> tuple[str, ...]:
    if not isinstance(live, Sequence) or isinstance(live, str) or len(live) != len(ours):
        return (path,)
    same = all(not drift(mine, theirs, path) for mine, theirs in zip(ours, live, strict=True))
    return () if same else (path,)


def image_of(live: JsonObject) -> str:
    """The image of a live service."""
    template = live.get("TaskTemplate")
    container = template.get("ContainerSpec") if isinstance(template, Mapping) else None
    return str(container.get("Image", "")) if isinstance(container, Mapping) else ""


def _all_empty(value: Mapping[str, Json]) -> bool:
    return all(is_empty(pruned(v)) for v in value.values())


def fingerprint(rendered: JsonObject, keyed_hash: Callable[[str], str]) -> str:
    """A hash of the whole spec, rendered in FIRST_FORMAT; keyed, since values of Env are in it and must not be guessed
    from it."""
    text = json.dumps(rendered, sort_keys=True, separators=(",", ":"), ensure_ascii=False)
    return keyed_hash(hashlib.sha256(text.encode()).hexdigest())[:32]


def labelled(rendered: JsonObject, uid: str, fingerprint_of_it: str) -> dict[str, Json]:
    """What is sent: pruned, and carrying whose it is (W20) and its fingerprint, so that a change from outside shows."""
    labels = rendered["Labels"]
    assert isinstance(labels, Mapping)
    sent = pruned({**rendered, "Labels": {**labels, UID_LABEL: uid, FINGERPRINT_LABEL: fingerprint_of_it}})
    assert isinstance(sent, dict)
    return sent


def merged_labels(live: Json, ours: Json) -> dict[str, Json]:
    """Ours over those of others; what came from an earlier spec of ours and is not in this one goes."""
    theirs = dict(live) if isinstance(live, Mapping) else {}
    earlier = theirs.get(LABELS_LABEL)
    for name in earlier.split(",") if isinstance(earlier, str) else ():
        theirs.pop(name, None)
    theirs.pop(LABELS_LABEL, None)
    assert isinstance(ours, Mapping)
    return {**theirs, **ours}
