"""Overrides the settings of a stack's service with which Swarm would harm its data.

- A job's `failure_action: rollback` becomes `pause`. Swarm can take its exit for a failed update, and would then run
  its earlier version again. So does that of a release that moves a database, which the earlier version would not find.
- A job loses the `HEALTHCHECK` of its image. That is meant for a server, and Swarm ends a container that fails it.
- The text command of a `release` first prints a line. See `planner/stacks/release_commands.py`.
- A broker gets a host name that outlasts its container. See `planner/stacks/brokers.py`.

None is part of a stored spec or its fingerprint, so an override reaches a service only with an update that is due
anyway. A label lists the overrides of a live service, so that comparisons can undo them.
"""

from skep.model.json import JsonObject, list_at, object_at, value_at

OVERRIDES_LABEL = "skep.overrides"

FIRST_LINE = "skep: starting the release command"

_PRINTS_FIRST_LINE = ":; echo 'skep: starting' 'the release command'\n"
"""The shell joins the line from two pieces, since an entry point with `set -x` prints its arguments.

After `:;`, the line also comes from an entry point that evaluates its joined arguments, and so runs the command itself.
"""

_LINE = "first-line"
_PAUSE = "failure-action"
_CHECK = "healthcheck"
_HOSTNAME = "hostname"

_CONTAINER = ("TaskTemplate", "ContainerSpec")


def with_pause(spec: JsonObject) -> JsonObject:
    """The spec whose failed update Swarm does not roll back."""
    return _marked(_with_action(spec, "pause"), {_PAUSE}) if _has_action(spec, "rollback") else spec


def inherits_check(spec: JsonObject) -> bool:
    """Whether the spec leaves its health check to the image."""
    return not list_at(spec, *_CONTAINER, "Healthcheck", "Test")


def without_check(spec: JsonObject) -> JsonObject:
    """The spec that turns the image's health check off."""
    check: JsonObject = {**object_at(spec, *_CONTAINER, "Healthcheck"), "Test": ["NONE"]}
    return _marked(_with_container(spec, {**object_at(spec, *_CONTAINER), "Healthcheck": check}), {_CHECK})


def with_hostname(spec: JsonObject, hostname: str) -> JsonObject:
    """The spec with a host name that its file lacks."""
    return _marked(_with_container(spec, {**object_at(spec, *_CONTAINER), "Hostname": hostname}), {_HOSTNAME})


def with_first_line(spec: JsonObject) -> JsonObject:
    """The spec whose script, which is its last argument, prints FIRST_LINE."""
    *shell, script = list_at(spec, *_CONTAINER, "Args")
    container: JsonObject = {**object_at(spec, *_CONTAINER), "Args": [*shell, f"{_PRINTS_FIRST_LINE}{script}"]}
    return _marked(_with_container(spec, container), {_LINE})


def prints_first_line(live: JsonObject) -> bool:
    """Whether the spec is from `with_first_line`, and no other tool has changed its script since."""
    script = list_at(live, *_CONTAINER, "Args")[-1:]
    return _LINE in _marks(live) and any(str(text).startswith(_PRINTS_FIRST_LINE) for text in script)


def with_marks_of(live: JsonObject, spec: JsonObject) -> JsonObject:
    """The update that keeps the live template, with the label that explains the overrides in it."""
    marks = _marks(live) & {_CHECK, _HOSTNAME, _LINE}
    return _marked(spec, marks) if marks else spec


def as_written(live: JsonObject) -> JsonObject:
    """The spec without its overrides and their label."""
    marks = _marks(live)
    if not marks:
        return live
    container = object_at(live, *_CONTAINER)
    if _CHECK in marks and list(list_at(container, "Healthcheck", "Test")) == ["NONE"]:
        times = _without(object_at(container, "Healthcheck"), "Test")
        container = {**container, "Healthcheck": times} if times else _without(container, "Healthcheck")
    if _HOSTNAME in marks:
        container = _without(container, "Hostname")
    if prints_first_line(live):
        *shell, script = list_at(container, "Args")
        container = {**container, "Args": [*shell, str(script).removeprefix(_PRINTS_FIRST_LINE)]}
    if _PAUSE in marks and _has_action(live, "pause"):
        live = _with_action(live, "rollback")
    return {**_with_container(live, container), "Labels": _without(object_at(live, "Labels"), OVERRIDES_LABEL)}


def _marks(spec: JsonObject) -> set[str]:
    return set(str(value_at(spec, "Labels", OVERRIDES_LABEL) or "").split())


def _marked(spec: JsonObject, marks: set[str]) -> JsonObject:
    return {**spec, "Labels": {**object_at(spec, "Labels"), OVERRIDES_LABEL: " ".join(sorted(_marks(spec) | marks))}}


def _has_action(spec: JsonObject, action: str) -> bool:
    return str(value_at(spec, "UpdateConfig", "FailureAction")).lower() == action


def _with_action(spec: JsonObject, action: str) -> JsonObject:
    return {**spec, "UpdateConfig": {**object_at(spec, "UpdateConfig"), "FailureAction": action}}


def _with_container(spec: JsonObject, container: JsonObject) -> JsonObject:
    return {**spec, "TaskTemplate": {**object_at(spec, "TaskTemplate"), "ContainerSpec": container}}


def _without(fields: JsonObject, key: str) -> JsonObject:
    return {name: value for name, value in fields.items() if name != key}
