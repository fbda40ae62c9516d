"""Merges a workload's spec into an adopted Swarm service, which was created outside skep.

A service can have many fields that specs lack, and dropping one would replace its tasks. Fields that the spec does not
set therefore keep their values.
"""

from collections.abc import Collection, Iterator, Mapping

from skep.model.json import Json, JsonObject, object_at, value_at
from skep.model.spec import Rolling, WorkloadSpec
from skep.planner.render.constraints import constraint_parts
from skep.planner.render.service_spec import (
    CONTROLLER_LABEL,
    LABELS_LABEL,
    OPTION_MAPS,
    drift,
    is_empty,
    merged_labels,
    pruned,
    with_removals,
)

KEPT_LABEL = "skep.kept"
"""Label of an adopted service: the fields that keep their original values until a spec sets them."""

_SECTIONS = ("TaskTemplate", "EndpointSpec")
"""Sections that are merged field by field."""

_PACE = ("UpdateConfig", "RollbackConfig")
"""Sections that are kept or replaced as a whole."""

_OPTIONAL = ("RestartPolicy", "StopGracePeriod")
"""Fields that are sent only if the spec sets them."""

_UNORDERED = (
    "Env",
    "Mounts",
    "Networks",
    "Secrets",
    "Configs",
    "Constraints",
    "Ports",
    "CapabilityAdd",
    "CapabilityDrop",
    "Ulimits",
    "Groups",
    "Hosts",
)
"""Lists that are compared in any order. Reordering one would make Swarm replace the tasks."""

_ENGINE_DEFAULTS = ("default", "container", "vip")
"""Default values that the engine adds to every service."""


def is_adopted(labels: Mapping[str, str]) -> bool:
    """Whether the service with these labels was created outside skep."""
    return KEPT_LABEL in labels or CONTROLLER_LABEL not in labels


def said(rendered: JsonObject, spec: WorkloadSpec) -> JsonObject:
    """The rendered spec, without update settings unless it sets Updating. The service may need to stop first."""
    unset: tuple[str, ...] = ()
    if spec.updating == Rolling():
        unset = ("UpdateConfig",) if spec.rollback else _PACE
    return {name: part for name, part in rendered.items() if name not in unset}


def staying(live: JsonObject, said: JsonObject) -> tuple[str, ...]:
    """The paths that the live service sets and the spec does not."""
    return tuple(path for path, _ in _left_out(live, said))


def over_adopted(live: JsonObject, said: JsonObject, sent: JsonObject) -> dict[str, Json]:
    """The spec to send for an adopted service. `sent` is the spec for a service that skep created."""
    labels = object_at(live, "Labels")
    kept = [path for path, is_known in _left_out(live, said) if is_known]
    if KEPT_LABEL in labels:
        kept = [path for path in kept if path in str(labels[KEPT_LABEL]).split(",")]
    pace = {section: live[section] for section in _PACE if section in kept}
    marks = {"Labels": {**object_at(sent["Labels"]), KEPT_LABEL: ",".join(kept)}}
    return {**sent, **_parts(live, with_removals(said, live), kept), **pace, **marks}


def _left_out(live: JsonObject, said: JsonObject) -> Iterator[tuple[str, bool]]:
    """Each path that only the live service sets, and whether a spec could set it."""
    for section in _SECTIONS:
        yield from _unset_paths(live.get(section), said[section], section)
    yield from ((section, True) for section in _PACE if section in live and section not in said)


def _unset_paths(live: Json, ours: Json, path: str) -> Iterator[tuple[str, bool]]:
    assert isinstance(ours, Mapping)
    for name, theirs in object_at(live).items():
        mine = ours.get(name)
        where = f"{path}.{name}"
        if name in ("Labels", "ForceUpdate") or is_empty(theirs) or theirs in _ENGINE_DEFAULTS:
            continue
        if isinstance(mine, Mapping) and mine and name not in OPTION_MAPS:
            yield from _unset_paths(theirs, mine, where)
        elif is_empty(mine) and (name, mine) != ("Init", False):
            yield where, name in ours or name in _OPTIONAL


def _parts(live: JsonObject, rendered: JsonObject, kept: Collection[str]) -> dict[str, Json]:
    """The `rendered` sections, plus the `kept` fields and all fields that specs lack.

    Container labels change only together with another field, so that a label alone replaces no container. Labels
    that are meant only for containers are the exception.
    """
    parts = {section: _merged(live.get(section), rendered[section], kept, section) for section in _SECTIONS}
    if parts["TaskTemplate"] == live.get("TaskTemplate") and not _container_labels_differ(live, rendered):
        return parts
    template = object_at(parts["TaskTemplate"])
    container = object_at(template["ContainerSpec"])
    own = object_at(object_at(rendered["TaskTemplate"])["ContainerSpec"])
    earlier = {LABELS_LABEL: object_at(live, "Labels").get(LABELS_LABEL, "")}
    labels = merged_labels({**object_at(container, "Labels"), **earlier}, own["Labels"])
    return {**parts, "TaskTemplate": {**template, "ContainerSpec": {**container, "Labels": labels}}}


def _container_labels_differ(live: JsonObject, rendered: JsonObject) -> bool:
    """Whether a label that this spec or the previous one sets only on containers has to change."""
    path = ("TaskTemplate", "ContainerSpec", "Labels")
    return any(
        value_at(live, *path, name) != value_at(rendered, *path, name)
        for service in (live, rendered)
        for name in str(value_at(service, "Labels", LABELS_LABEL) or "").split(",")
        if value_at(service, *path, name) is not None and value_at(service, "Labels", name) is None
    )


def _merged(live: Json, ours: Json, kept: Collection[str], path: str) -> Json:
    """Merge one object. Matching values keep their live form, including the engine's defaults."""
    mine = object_at(ours)
    theirs = object_at(live)
    merged: dict[str, Json] = {}
    for name in dict.fromkeys((*theirs, *mine)):
        where = f"{path}.{name}"
        said = mine.get(name)
        there = theirs.get(name)
        is_kept = where in kept or not (name in mine or name in _OPTIONAL)
        if name in theirs and (name == "Labels" or (is_kept and is_empty(said)) or _agrees(where, said, there)):
            merged[name] = there
        elif name == "Init" and said is False:
            merged[name] = False
        elif name != "Labels" and not is_empty(part := _merged_value(said, there, kept, where)):
            merged[name] = part
    return merged


def _agrees(path: str, said: Json, there: Json) -> bool:
    """Whether the spec's value of a field means the same as the live one."""
    name = path.rpartition(".")[2]
    if name not in _UNORDERED or not isinstance(said, list) or not isinstance(there, list):
        return not drift(said, there, path)
    if name == "Constraints":
        return {constraint_parts(str(one)) for one in said} == {constraint_parts(str(one)) for one in there}
    return len(said) == len(there) and all(any(not drift(each, one) for one in there) for each in said)


def _merged_value(said: Json, there: Json, kept: Collection[str], path: str) -> Json:
    if path.rpartition(".")[2] in OPTION_MAPS:
        return said
    if isinstance(said, Mapping) and isinstance(there, Mapping):
        return _merged(there, said, kept, path)
    if isinstance(said, list) and isinstance(there, list):
        return [next((one for one in there if not drift(each, one)), pruned(each)) for each in said]
    return pruned(said)
