"""Tests a new template on one temporary replica, the canary, before the service is changed.

Swarm stops an old replica as soon as its replacement starts, and a change of Mode removes all replicas at once. Neither
can be held back within a service, so the canary runs as a separate service.
"""

from collections.abc import Awaitable, Callable

from skep.controller.workloads.swarm.status import error_of
from skep.model.docker.engine import EXITED_STATES, Node, Task
from skep.model.json import Json, JsonObject, map_strings, object_at
from skep.model.placeholders import with_workload
from skep.model.spec import WorkloadSpec
from skep.planner.render.service_spec import CONTROLLER_LABEL, FINGERPRINT_LABEL, UID_LABEL, WORKLOAD_LABEL, canary_name

KeepLog = Callable[[str, str, Task, Node | None], Awaitable[None]]
"""Keeps the last output of a failed canary. Takes the workload, the cluster, the task and its node."""


def spec_of(service: JsonObject) -> JsonObject:
    """Build the canary: one replica of the service's template.

    It has no ports, aliases or user labels, so it receives no traffic.
    """
    labels = object_at(service, "Labels")
    template = object_at(service, "TaskTemplate")
    networks = template.get("Networks")
    container = object_at(template, "ContainerSpec")
    named = {
        key: _with_name(container[key], str(service["Name"]))
        for key in ("Env", "Mounts", "Hostname")
        if key in container
    }
    return {
        "Name": canary_name(str(service["Name"])),
        "Labels": {name: labels[name] for name in (CONTROLLER_LABEL, WORKLOAD_LABEL, UID_LABEL, FINGERPRINT_LABEL)},
        "Mode": {"Replicated": {"Replicas": 1}},
        "TaskTemplate": {
            **template,
            "ContainerSpec": {**container, **named, "Labels": {}},
            "Networks": [{"Target": object_at(n)["Target"]} for n in networks] if isinstance(networks, list) else [],
        },
    }


def _with_name(value: Json, name: str) -> Json:
    """Expand {{.Service.Name}} to `name`. Swarm would expand it to the canary's name."""
    return map_strings(value, lambda text: with_workload(text, name))


def verdict(spec: WorkloadSpec, task: Task, *, recreates: bool) -> str | None:
    """The error that fails the release, an empty string to go ahead, or None to keep watching the task.

    If the task fits no node, a start-first rollout can safely wait for one. A recreated service would be down.
    """
    if task.state in EXITED_STATES:
        return error_of(spec, task) or "the canary failed"
    if task.state == "pending" and task.error:
        return task.error if recreates else ""
    return None
