"""Turns a workload's service or container into the job of a run, which takes no traffic and is never restarted."""

from collections.abc import Sequence

from skep.model.docker.tool_labels import inert_labels
from skep.model.json import Json, JsonObject, list_at, map_strings, number_at, object_at, value_at, without
from skep.model.placeholders import with_workload
from skep.model.runs.runs import JOB_LABEL, RUN_LABEL, StoredRun
from skep.model.spec import WorkloadSpec
from skep.planner.render.service_spec import CONTROLLER_LABEL, if_set

_NO_CHECK: Json = {"Test": ["NONE"]}
"""Turns the health check off. A server's health check would kill any other program."""


def service_job(service: JsonObject, spec: WorkloadSpec, stored: StoredRun, controller: str) -> JsonObject:
    """The job's service, from the workload's live one.

    It has no job mode, because Engine 20.10 lets the task of such a service run on after the service is removed.
    """
    template = object_at(service, "TaskTemplate")
    name = stored.run.name
    container = dict(object_at(template, "ContainerSpec"))
    for key in container.keys() & {"Env", "Mounts", "Hostname"}:
        container[key] = map_strings(container[key], lambda text: with_workload(text, spec.name))
    container = _as_job(container, spec, stored, controller, "Command", "Args")
    networks = [without(object_at(one), "Aliases") for one in list_at(template, "Networks")]
    return {
        "Name": name,
        "Labels": _labels(object_at(service, "Labels"), name, controller),
        "Mode": {"Replicated": {"Replicas": stored.replicas}} if stored.replicas else {"Global": {}},
        "TaskTemplate": {
            **template,
            "ContainerSpec": without(container, "TTY"),
            "Networks": networks,
            "RestartPolicy": {"Condition": "none"},
        },
        "EndpointSpec": {"Mode": "dnsrr"},
    }


def container_job(body: JsonObject, spec: WorkloadSpec, stored: StoredRun, controller: str) -> JsonObject:
    """The body of the job's containers, from that of the workload's."""
    ends = object_at(body, "NetworkingConfig", "EndpointsConfig")
    return {
        **without(_as_job(body, spec, stored, controller, "Entrypoint", "Cmd"), "ExposedPorts", "Tty"),
        "HostConfig": without(object_at(body, "HostConfig"), "PortBindings"),
        "NetworkingConfig": {"EndpointsConfig": {name: without(object_at(ends, name), "Aliases") for name in ends}},
    }


def _as_job(
    container: JsonObject, spec: WorkloadSpec, stored: StoredRun, controller: str, entrypoint: str, arguments: str
) -> dict[str, Json]:
    """The changes that services and containers share. Only the names of the last two fields differ."""
    labels = _labels(object_at(container, "Labels"), stored.run.name, controller)
    job = {**without(container, "OpenStdin"), "Labels": labels, "Healthcheck": _NO_CHECK}
    if not stored.command:
        return {**job, "Labels": {**labels, JOB_LABEL: spec.name}}
    job = without(job, "Hostname", arguments)  # a host name is also a name in Docker's DNS
    is_alone = stored.replaces_entrypoint or (spec.command and not kept_entrypoint(spec))
    field = entrypoint if is_alone else arguments
    return {**job, field: list(stored.command)}


def kept_entrypoint(spec: WorkloadSpec) -> Sequence[str]:
    """The words that a user's command follows. A stack file's entrypoint stays, as in `docker compose run`."""
    return spec.command if spec.stack else ()


def _labels(labels: JsonObject, name: str, controller: str) -> JsonObject:
    return {**inert_labels(labels), RUN_LABEL: name, CONTROLLER_LABEL: controller}


def restarted(job: JsonObject) -> JsonObject:
    """The spec that gives a job a new task."""
    template = object_at(job, "TaskTemplate")
    return {**job, "TaskTemplate": {**template, "ForceUpdate": number_at(template, "ForceUpdate") + 1}}


# --- Jobs that have ended

_NO_NODE = "node.id==run-has-ended"
_NO_PLATFORM: JsonObject = {"OS": "run-has-ended"}


def sealed(job: JsonObject) -> JsonObject:
    """The spec that stops a job's tasks but keeps their output. It fits no node, and holds no secret or network.

    Without it, Swarm would run the job again on a node that joins, or after its own node was removed.
    """
    container = if_set(Image=value_at(job, "TaskTemplate", "ContainerSpec", "Image"))
    return {
        "Name": job["Name"],
        "Labels": {name: value for name, value in object_at(job, "Labels").items() if name.startswith("skep.")},
        "Mode": job["Mode"],
        "TaskTemplate": {
            "ContainerSpec": container,
            "Placement": _nowhere(job),
            "RestartPolicy": {"Condition": "none"},
        },
        "UpdateConfig": {"Parallelism": 0, "FailureAction": "continue"},
        "EndpointSpec": {"Mode": "dnsrr"},
    }


def _nowhere(job: JsonObject) -> JsonObject:
    """A placement that no node fits.

    When a node changes, Swarm marks its tasks that break their service's constraints as ended, while their containers
    still run. It does not check platforms again. But only a constraint keeps a global service from making new tasks.
    """
    return {"Constraints": [_NO_NODE]} if "Global" in object_at(job, "Mode") else {"Platforms": [_NO_PLATFORM]}


def is_sealed(job: JsonObject) -> bool:
    """Whether the job has the spec of `sealed`."""
    placement = object_at(job, "TaskTemplate", "Placement")
    return _NO_NODE in list_at(placement, "Constraints") or _NO_PLATFORM in list_at(placement, "Platforms")
