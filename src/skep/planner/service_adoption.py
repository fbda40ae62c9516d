"""A Swarm service that others made and skep has taken over: what its spec does not speak of stays as it was found.

There is much that a service can have and a spec has no word for, and tasks are made anew for each of it. So the live
service is changed only where the spec says something else.
"""

from collections.abc import Collection, Iterator, Mapping

from skep.model.json import Json, JsonObject
from skep.model.spec import Rolling, WorkloadSpec
from skep.planner.constraints import constraint_parts
from skep.planner.service_spec import CONTROLLER_LABEL, LABELS_LABEL, drift, is_empty, merged_labels, pruned

KEPT_LABEL = "skep.kept"
"""On an adopted service: which fields of specs it had that no spec has named since. They stay until one does."""

_SECTIONS = ("TaskTemplate", "EndpointSpec")
"""What is looked at field by field."""

_PACE = ("UpdateConfig", "RollbackConfig")
"""What is the spec's as a whole, or not."""

_OPTIONAL = ("RestartPolicy", "StopGracePeriod")
"""Fields of specs that are not sent where the spec leaves them out."""

_UNORDERED = ("Env", "Mounts", "Networks", "Secrets", "Configs", "Constraints", "Ports")
"""Lists whose order means nothing. A Swarm replaces tasks for another order all the same."""

_USUAL = ("default", "container", "vip")
"""Words for what every service has."""


def is_adopted(labels: Mapping[str, str]) -> bool:
    """Whether others made the service that has these."""
    return KEPT_LABEL in labels or CONTROLLER_LABEL not in labels


def said(rendered: JsonObject, spec: WorkloadSpec) -> JsonObject:
    """Without the pace, where the spec does not speak of it: what holds data may have to stop first."""
    return {name: part for name, part in rendered.items() if name not in _PACE or spec.updating != Rolling()}


def staying(live: JsonObject, said: JsonObject) -> tuple[str, ...]:
    """What a service has that the spec does not say."""
    return tuple(path for path, _ in _left_out(live, said))


def over_adopted(live: JsonObject, said: JsonObject, sent: JsonObject) -> dict[str, Json]:
    """What is sent for a service that others made; `sent` is that for one which is all ours."""
    labels, kept = _fields(live.get("Labels")), [path for path, is_known in _left_out(live, said) if is_known]
    if KEPT_LABEL in labels:
        kept = [path for path in kept if path in str(labels[KEPT_LABEL]).split(",")]
    pace = {section: live[section] for section in _PACE if section in kept}
    marks = {"Labels": {**_fields(sent["Labels"]), KEPT_LABEL: ",".join(kept)}}
    return {**sent, **_parts(live, said, kept), **pace, **marks}


def _left_out(live: JsonObject, said: JsonObject) -> Iterator[tuple[str, bool]]:
    for section in _SECTIONS:
        yield from _unsaid(live.get(section), said[section], section)
    yield from ((section, True) for section in _PACE if section in live and section not in said)


def _unsaid(live: Json, ours: Json, path: str) -> Iterator[tuple[str, bool]]:
    assert isinstance(ours, Mapping)
    for name, theirs in _fields(live).items():
        mine, where = ours.get(name), f"{path}.{name}"
        if name in ("Labels", "ForceUpdate") or is_empty(theirs) or theirs in _USUAL:
            continue
        if isinstance(mine, Mapping) and mine:
            yield from _unsaid(theirs, mine, where)
        elif is_empty(mine):
            yield where, name in ours or name in _OPTIONAL


def _parts(live: JsonObject, rendered: JsonObject, kept: Collection[str]) -> dict[str, Json]:
    """As `rendered`, with what is `kept`, and with all that specs have no field for.

    Another label alone makes no container anew: it comes with the next change of another field.
    """
    parts = {section: _merged(live.get(section), rendered[section], kept, section) for section in _SECTIONS}
    if parts["TaskTemplate"] == live.get("TaskTemplate"):
        return parts
    template = _fields(parts["TaskTemplate"])
    container, own = _fields(template["ContainerSpec"]), _fields(_fields(rendered["TaskTemplate"])["ContainerSpec"])
    earlier = {LABELS_LABEL: _fields(live.get("Labels")).get(LABELS_LABEL, "")}
    labels = merged_labels({**_fields(container.get("Labels")), **earlier}, own["Labels"])
    return {**parts, "TaskTemplate": {**template, "ContainerSpec": {**container, "Labels": labels}}}


def _merged(live: Json, ours: Json, kept: Collection[str], path: str) -> Json:
    """What agrees is taken as it was found, with all that an engine has added to it."""
    mine, theirs = _fields(ours), _fields(live)
    merged: dict[str, Json] = {}
    for name in dict.fromkeys((*theirs, *mine)):
        where, said, there = f"{path}.{name}", mine.get(name), theirs.get(name)
        is_kept = where in kept or not (name in mine or name in _OPTIONAL)
        if name in theirs and (name == "Labels" or (is_kept and is_empty(said)) or _agrees(name, said, there)):
            merged[name] = there
        elif name != "Labels" and not is_empty(part := _said(said, there, kept, where)):
            merged[name] = part
    return merged


def _agrees(name: str, said: Json, there: Json) -> bool:
    if name not in _UNORDERED or not isinstance(said, list) or not isinstance(there, list):
        return not drift(said, there)
    if name == "Constraints":
        return {constraint_parts(str(one)) for one in said} == {constraint_parts(str(one)) for one in there}
    return len(said) == len(there) and all(any(not drift(each, one) for one in there) for each in said)


def _said(said: Json, there: Json, kept: Collection[str], path: str) -> Json:
    if isinstance(said, Mapping) and isinstance(there, Mapping):
        return _merged(there, said, kept, path)
    if isinstance(said, list) and isinstance(there, list):
        return [next((one for one in there if not drift(each, one)), pruned(each)) for each in said]
    return pruned(said)


def _fields(value: Json) -> Mapping[str, Json]:
    return value if isinstance(value, Mapping) else {}
