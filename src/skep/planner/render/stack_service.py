"""Builds the Swarm spec for a service of a stack, and compares it with the live service.

Swarm replaces tasks if their template differs in any way, even in the order of a list. Specs are therefore compared by
meaning, and the parts of a live spec that mean the same as the stack file are sent back unchanged.
"""

import json
from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, replace

from skep.model.builds.builds import readable
from skep.model.docker.engine import Node, PinnedImage, Service, is_global, is_job
from skep.model.docker.images import is_of_tag, unaliased
from skep.model.errors import BugError
from skep.model.formats.addresses import normal_address
from skep.model.json import Json, JsonObject, list_at, number_at, object_at, value_at
from skep.model.spec import WorkloadSpec
from skep.model.stack import IMAGE_LABEL, LeftField, StackOrigin
from skep.model.swarm.service_drain import UNDONE_LABEL, excluded_nodes, with_nodes_allowed
from skep.model.swarm.service_stop import without_stop
from skep.model.swarm.service_update import LOGIN_LABELS
from skep.model.views.views import FieldView
from skep.model.volumes.volumes import without_pins
from skep.planner.render.constraints import node_meets
from skep.planner.render.left_fields import with_left
from skep.planner.render.overrides import as_written
from skep.planner.render.service_spec import (
    NANOSECONDS,
    NEVER_RAN_LABEL,
    RATIO_DIGITS,
    REPEATS_LABEL,
    RESTART_LABEL,
    Names,
    handover_s,
    image_of,
    is_empty,
)

_CONTAINER = ("TaskTemplate", "ContainerSpec")
_PLACEMENT = ("TaskTemplate", "Placement")
_NETWORKS = ("TaskTemplate", "Networks")
_FORCE_UPDATE = ("TaskTemplate", "ForceUpdate")
_CREDENTIAL_CONFIG = (*_CONTAINER, "Privileges", "CredentialSpec", "Config")


def origin_of(spec: WorkloadSpec) -> StackOrigin:
    """The origin of a workload that is known to belong to a stack."""
    if spec.stack is None:
        raise BugError(f"{spec.key} does not belong to a stack")
    return spec.stack


def mode_of(service: JsonObject) -> str:
    """The service's mode: Replicated, Global, ReplicatedJob or GlobalJob."""
    return next((mode for mode, value in object_at(service, "Mode").items() if value is not None), "Replicated")


def replicas_of(service: JsonObject) -> int:
    """The number of replicas or completions. The engine's default is 1."""
    mode = object_at(service, "Mode", mode_of(service))
    counts = (mode.get(name) for name in ("Replicas", "TotalCompletions", "MaxConcurrent"))
    return next((count for count in counts if isinstance(count, int)), 1)


def with_mode_of(spec: WorkloadSpec, live: JsonObject) -> WorkloadSpec:
    """The workload with the mode and count of the live service, which another tool may have changed."""
    return replace(spec, mode="global" if is_global(live) else "replicated", count=replicas_of(live))


def progress_deadline_s(spec: WorkloadSpec) -> float:
    """The workload's deadline, extended by the waits that the stack file asks for."""
    waits = (("UpdateConfig", "Delay"), ("UpdateConfig", "Monitor"), (*_CONTAINER, "Healthcheck", "StartPeriod"))
    waits_s = sum(number_at(origin_of(spec).body, *path) for path in waits) / NANOSECONDS
    return spec.updating.progress_deadline_s + waits_s + handover_s(spec)


# --- The desired spec


def running_image(live: JsonObject, body: JsonObject) -> PinnedImage | None:
    """The image of the live service, or None if the stack file now names another one."""
    written = value_at(body, "Labels", IMAGE_LABEL)
    is_unchanged = written is not None and value_at(live, "Labels", IMAGE_LABEL) == written
    if not is_unchanged and not is_of_tag(image_of(live), image_of(body)):
        return None
    return live_image(live)


def live_image(live: JsonObject) -> PinnedImage:
    """The image and platforms of a live service."""
    platforms = map(object_at, list_at(live, *_PLACEMENT, "Platforms"))
    return PinnedImage(image_of(live), tuple(f"{p.get('OS', '')}/{p.get('Architecture', '')}" for p in platforms))


def desired_spec(spec: WorkloadSpec, image: PinnedImage) -> JsonObject:
    """Docker's body with the workload's count and the pinned image. It refers to other objects by name."""
    body = _with_value(origin_of(spec).body, (*_CONTAINER, "Image"), image.reference)
    if image.platforms:
        parts = (platform.partition("/") for platform in image.platforms)
        body = _with_value(body, (*_PLACEMENT, "Platforms"), [{"Architecture": a, "OS": os} for os, _, a in parts])
    if mode_of(body) == "Replicated":
        return {**body, "Mode": {"Replicated": {"Replicas": spec.count}}}
    if mode_of(body) == "ReplicatedJob":
        return {**body, "Mode": {"ReplicatedJob": {"MaxConcurrent": spec.count, "TotalCompletions": spec.count}}}
    return body


def references(service: JsonObject) -> tuple[list[str], list[str], list[str]]:
    """The names of the secrets, configs and networks that a spec uses."""
    return (
        [str(value_at(reference, "SecretName")) for reference in list_at(service, *_CONTAINER, "Secrets")],
        [str(value_at(reference, "ConfigName")) for reference in list_at(service, *_CONTAINER, "Configs")],
        [str(value_at(reference, "Target")) for reference in list_at(service, *_NETWORKS)],
    )


def with_ids(service: JsonObject, names: Names) -> JsonObject:
    """Add the IDs of secrets, configs and networks to a spec."""
    for kind, ids in (("Secret", names.secrets), ("Config", names.configs)):
        path = (*_CONTAINER, f"{kind}s")
        if used := [object_at(reference) for reference in list_at(service, *path)]:
            service = _with_value(
                service, path, [{**reference, f"{kind}ID": ids[str(reference[f"{kind}Name"])]} for reference in used]
            )
    return _with_references(service, names.networks, names.configs)


def _with_names(service: JsonObject, network_names: Mapping[str, str]) -> JsonObject:
    configs = list_at(service, *_CONTAINER, "Configs")
    config_names = {str(value_at(one, "ConfigID")): str(value_at(one, "ConfigName")) for one in configs}
    return _with_references(service, network_names, config_names)


def body_of(live: JsonObject, networks: Mapping[str, str]) -> JsonObject:
    """A live spec in the form of a stack's service: with names, and without a digest. `networks` are IDs by name."""
    body = _with_names(as_written(without_pins(without_stop(live, 0))), {id: name for name, id in networks.items()})
    return _with_value(body, (*_CONTAINER, "Image"), unaliased(image_of(live)).partition("@")[0])


def _with_references(service: JsonObject, networks: Mapping[str, str], configs: Mapping[str, str]) -> JsonObject:
    """Translate the fields that hold either a name or an ID: network targets, and the config of a credential spec."""
    if attached := [(object_at(one), str(value_at(one, "Target"))) for one in list_at(service, *_NETWORKS)]:
        service = _with_value(service, _NETWORKS, [{**one, "Target": networks.get(t, t)} for one, t in attached])
    if config := str(value_at(service, *_CREDENTIAL_CONFIG) or ""):
        service = _with_value(service, _CREDENTIAL_CONFIG, configs.get(config, config))
    return service


def _with_value(document: JsonObject, path: Sequence[str], value: Json) -> JsonObject:
    """A copy of the document with this value at the path."""
    first, *rest = path
    return {**document, first: _with_value(object_at(document, first), rest, value) if rest else value}


# --- Comparison

OLDEST_API = "1.41"

_SINCE_API = {
    "StartInterval": 44,
    "NoNewPrivileges": 44,
    "Seccomp": 44,
    "AppArmor": 44,
    "Subpath": 45,
    "OomScoreAdj": 46,
}
"""Fields that engines drop below this minor version of the API."""

_PRIVILEGES_ENGINE = 25

_IGNORED = frozenset({"ForceUpdate", "SecretID", "ConfigID", "Consistency", "ImageOptions", "CreateMountpoint"})
"""Fields that do not come from the stack file, and mount options that Swarm does not store."""

_DEFAULTS = {
    "Runtime": "container",
    "Isolation": "default",
    "Mode": "vip",
    "Protocol": "tcp",
    "PublishMode": "ingress",
    "Type": "bind",
    "Propagation": "rprivate",
    "Condition": "any",
    "FailureAction": "pause",
    "Order": "stop-first",
}
"""Values that the engine reports for fields that were left out. It reports all of these fields in lower case."""

_ZERO_IS_A_VALUE = (".Replicas", ".Parallelism", ".Init", ".StopGracePeriod", ".RestartPolicy.Delay")
"""Fields for which zero or false differs from the default."""

_USER_MAPS = frozenset({"Labels", "Sysctls", "Options", "DriverOpts"})
"""Maps with keys of the user's choice. An empty value counts."""

_UNORDERED = frozenset(
    {"Mounts", "Secrets", "Configs", "Networks", "Aliases", "Hosts", "Ulimits", "Ports", "Constraints", "Platforms"}
    | {"CapabilityAdd", "CapabilityDrop"}
)
"""Lists whose order depends on the Docker client that wrote them."""

_OWN_LABELS = frozenset(
    {*LOGIN_LABELS, NEVER_RAN_LABEL, REPEATS_LABEL, RESTART_LABEL, UNDONE_LABEL}
    | {f"skep.{name}" for name in ("controller", "workload", "uid", "fingerprint", "spec_time")}
)


@dataclass(frozen=True, slots=True)
class Difference:
    """A field in which two service specs differ. A value of None means that the field is not set."""

    path: tuple[str, ...]
    old: Json
    new: Json

    @property
    def name(self) -> str:
        """A short name for users, such as `Image`, `Replicas` or `Env.TOKEN`."""
        name = ".".join(self.path).removeprefix("TaskTemplate.")
        if name.startswith("ContainerSpec.Labels."):
            return name.replace("Spec.", "", 1)
        return "Ports" if name == "EndpointSpec.Ports" else name.removeprefix("ContainerSpec.")

    @property
    def is_placement(self) -> bool:
        return self.path[:2] == _PLACEMENT

    @property
    def replaces_tasks(self) -> bool:
        """Whether Swarm replaces every task for it. This is the rule of SwarmKit's IsTaskDirty."""
        return self.path[0] in ("TaskTemplate", "EndpointSpec", "Mode") and not self.is_placement


def differences(
    live: JsonObject, desired: JsonObject, networks: Mapping[str, str], api_version: str = ""
) -> tuple[Difference, ...]:
    """Compare two whole specs by meaning. `networks` are IDs by name. Without `api_version`, all fields count."""
    minor = api_version.partition(".")[2]
    ignored = _IGNORED | {name for name, since in _SINCE_API.items() if minor.isdecimal() and int(minor) < since}
    names = {id: name for name, id in networks.items() if id != name}
    old = _normalised(_comparable(live, names), "", ignored)
    new = _normalised(_comparable(desired, names), "", ignored)
    return tuple(_differences(old, new, ()))


def needs_newer_api(service: JsonObject) -> bool:
    """Whether the spec sets a field that the oldest supported engine drops."""
    return _normalised(service, "", frozenset()) != _normalised(service, "", frozenset(_SINCE_API))


def privileges_warning(service: JsonObject, nodes: Iterable[Node]) -> str:
    """The warning that some nodes ignore the spec's security options, or "". Engine 25 is the first with API 1.44."""
    if not needs_newer_api(object_at(service, *_CONTAINER, "Privileges")):
        return ""
    majors = {node.name: node.engine_version.partition(".")[0] for node in nodes if node.state != "down"}
    old = sorted(name for name, major in majors.items() if major.isdecimal() and int(major) < _PRIVILEGES_ENGINE)
    return f"`security_opt` needs Docker Engine {_PRIVILEGES_ENGINE}: upgrade {', '.join(old)}" if old else ""


def _comparable(service: JsonObject, network_names: Mapping[str, str]) -> JsonObject:
    """The spec with names instead of IDs, a flat mode, the image's own name, and none of skep's labels."""
    service = _with_value(as_written(service), (*_CONTAINER, "Image"), unaliased(image_of(service)))
    return {
        **_with_names(service, network_names),
        "Labels": {name: value for name, value in object_at(service, "Labels").items() if name not in _OWN_LABELS},
        "Mode": mode_of(service).replace("Job", "-job"),
        "Replicas": replicas_of(service) if mode_of(service).startswith("Replicated") else None,
    }


def _normalised(value: Json, path: str, ignored: frozenset[str]) -> Json:
    """One form for all values that mean the same. It is None for a default."""
    name = path.rpartition(".")[2]
    if name == "Env":
        return {str(entry).partition("=")[0]: entry for entry in list_at(value)} or None
    if name == "Nameservers":
        return list(map(normal_address, list_at(value))) or None
    if isinstance(value, Mapping) and name not in _USER_MAPS:
        parts = {key: _normalised(part, f"{path}.{key}", ignored) for key, part in value.items() if key not in ignored}
        value = {key: part for key, part in parts.items() if part is not None}
    elif isinstance(value, list | tuple):
        items = [_normalised(item, path, ignored) if isinstance(item, Mapping) else item for item in value]
        value = sorted(items, key=_text) if name in _UNORDERED else items
    elif isinstance(value, str) and name in _DEFAULTS:
        value = None if value.lower() == _DEFAULTS[name] else value.lower()
    elif isinstance(value, float):
        value = round(value, RATIO_DIGITS)
    return None if is_empty(value) and not path.endswith(_ZERO_IS_A_VALUE) else value


def _differences(old: Json, new: Json, path: tuple[str, ...]) -> Iterator[Difference]:
    if old == new:
        return
    if isinstance(old, Mapping | None) and isinstance(new, Mapping | None):
        for name in {**(new or {}), **(old or {})}:
            yield from _differences(value_at(old, name), value_at(new, name), (*path, name))
    else:
        yield Difference(path, old, new)


def _text(value: Json) -> str:
    if value is None or isinstance(value, str):
        return value or ""
    return json.dumps(value, ensure_ascii=False, separators=(",", ":"), sort_keys=True)


# --- Updates


def update_spec(live: JsonObject, desired: JsonObject, changed: Sequence[Difference], *, force: bool) -> JsonObject:
    """The spec that updates `live` and replaces no task needlessly. `force` replaces all of them."""
    if force or any(difference.replaces_tasks for difference in changed):
        counter = number_at(live, *_FORCE_UPDATE)
        return _with_value(desired, _FORCE_UPDATE, counter + 1 if force else counter)
    kept = {**desired, "TaskTemplate": live["TaskTemplate"], "EndpointSpec": live.get("EndpointSpec")}
    is_moved = any(difference.is_placement for difference in changed)
    return _with_value(kept, _PLACEMENT, object_at(desired, *_PLACEMENT)) if is_moved else kept


@dataclass(frozen=True, slots=True)
class ServiceChange:
    """The effect of a deploy on a service.

    restarts: tasks are replaced, or a job runs again.
    recreates: the mode changes, so the service is removed and created again.
    is_placed_anew: the placement changes, which also replaces the tasks that have an earlier registry login.
    """

    fields: tuple[FieldView, ...]
    restarts: bool
    recreates: bool
    is_placed_anew: bool = False


def service_change(
    live: Service,
    spec: WorkloadSpec,
    networks: Mapping[str, str],
    *,
    api_version: str = "",
    image: PinnedImage | None = None,
    nodes: Sequence[Node] | None = None,
    left: Collection[LeftField] = (),
) -> ServiceChange:
    """Preview a deploy. Without `image`, the running image stays unless the file names another one.

    `nodes` are the nodes that run the service's tasks. Without them, any new constraint counts as a restart.
    `left` are the fields that keep their live values.
    """
    body = origin_of(spec).body
    current = without_pins(with_nodes_allowed(live.spec, excluded_nodes(live.spec)))
    desired = desired_spec(spec, image or running_image(current, body) or PinnedImage(image_of(body)))
    changed = differences(current, with_left(desired, current, left), networks, api_version)
    old = set(map(str, list_at(current, *_PLACEMENT, "Constraints")))
    new = set(map(str, list_at(desired, *_PLACEMENT, "Constraints")))
    moves = any(nodes is None or not all(node_meets(constraint, node) for node in nodes) for constraint in new - old)
    return ServiceChange(
        fields=field_views(changed),
        restarts=moves or any(difference.replaces_tasks or is_job(desired) for difference in changed),
        recreates=mode_of(current) != mode_of(desired),
        is_placed_anew=any(difference.is_placement for difference in changed),
    )


def significant(changed: Sequence[Difference]) -> Sequence[Difference]:
    """The differences to show: a new image implies its label and its platforms."""
    implied = (
        (f"Labels.{IMAGE_LABEL}", "Placement.Platforms")
        if any(difference.name == "Image" for difference in changed)
        else ()
    )
    return [difference for difference in changed if difference.name not in implied]


def field_views(changed: Sequence[Difference]) -> tuple[FieldView, ...]:
    """The differences as a plan shows them."""
    return tuple(map(_field_view, significant(changed)))


def _field_view(difference: Difference) -> FieldView:
    change = "changed"
    if difference.old is None:
        change = "added"
    elif difference.new is None:
        change = "removed"
    if difference.name.startswith("Env."):
        return FieldView(difference.name, change, secret=True)
    old = _text(difference.old)
    new = _text(difference.new)
    if difference.name == "Image":
        return FieldView(difference.name, change, readable(old), readable(new))
    return FieldView(difference.name, change, old, new)
