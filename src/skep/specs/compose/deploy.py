"""Builds the parts of a service spec that come from `deploy`, or from Compose's service-level equivalents."""

import re
from typing import Any

from skep.model.json import Json, JsonObject
from skep.specs.compose.bodies import has_job_mode, omit_empty, omit_none, renamed
from skep.specs.compose.report import Report
from skep.specs.compose.scalars import NANO
from skep.specs.compose.shapes import Section

GPU_RESOURCE = "NVIDIA-GPU"
"""The generic resource under which Swarm nodes advertise GPUs, by the convention of Docker's manual."""
CPU_PERIOD_US = 100_000

_EQUIVALENTS = {
    "scale": ("replicas",),
    "cpus": ("resources", "limits", "cpus"),
    "mem_limit": ("resources", "limits", "memory"),
    "pids_limit": ("resources", "limits", "pids"),
    "mem_reservation": ("resources", "reservations", "memory"),
}
"""Service-level keys of Compose, and the same setting below `deploy`."""
_RESTART = re.compile(r"(no|false|always|unless-stopped|on-failure)(?::([0-9]{0,9}))?")
_UPDATE = {"delay": "Delay", "failure_action": "FailureAction", "monitor": "Monitor"}


def _setting(service: Section, key: str, report: Report) -> Any:
    """The value of a setting that has two spellings. The one below `deploy` wins."""
    *parents, name = _EQUIVALENTS[key]
    value = service.section("deploy", *parents).get(name, service.get(key))
    if service.get(key, value) != value:
        report.warn(service.at(key), f"ignored: deploy.{'.'.join(_EQUIVALENTS[key])} overrides it")
    return value


def mode(service: Section, report: Report) -> JsonObject:
    """The `Mode` of a service."""
    deploy = service.section("deploy")
    replicas = _setting(service, "scale", report)
    match deploy.get("mode"):
        case "global" | "global-job" as name:
            if replicas is not None:
                place = deploy.at("replicas") if "replicas" in deploy else service.at("scale")
                report.error(place, f"can't be used with mode {name}, which runs one task on each node")
            return {"Global" if name == "global" else "GlobalJob": {}}
        case "replicated-job":
            return {"ReplicatedJob": omit_none(MaxConcurrent=replicas, TotalCompletions=replicas)}
        case _:
            return {"Replicated": omit_none(Replicas=replicas)}


def update_config(config: Section | None) -> Json:
    """An `UpdateConfig` or `RollbackConfig`."""
    if config is None:
        return None
    return {
        "Parallelism": config.get("parallelism", 1),
        **renamed(config, _UPDATE),
        "MaxFailureRatio": config.get("max_failure_ratio", 0),
        "Order": config.get("order", ""),
    }


def placement(section: Section) -> JsonObject:
    """The `Placement` of a service."""
    return omit_empty(
        Constraints=section.get("constraints"),
        Preferences=[{"Spread": {"SpreadDescriptor": one.get("spread", "")}} for one in section.get("preferences", ())],
        MaxReplicas=section.get("max_replicas_per_node"),
    )


def restart_policy(service: Section, report: Report, *, must_complete: bool) -> Json:
    """The `RestartPolicy`. With `must_complete`, another service waits for this one to exit."""
    if (policy := service.section("deploy").get("restart_policy")) is not None:
        if "restart" in service:
            report.warn(service.at("restart"), "ignored: deploy.restart_policy overrides it")
        if policy.get("condition", "").lower() == "none" and not must_complete and _is_started_as_server(service):
            message = "--wait does not wait for this service to exit; for that, use mode: replicated-job"
            report.warn_occasionally(policy.at("condition"), message, service.place.path)
        return omit_none(
            Condition=policy.get("condition") or None,
            Delay=policy.get("delay"),
            MaxAttempts=policy.get("max_attempts"),
            Window=policy.get("window"),
        )
    match = _RESTART.fullmatch(service.get("restart") or "no")
    if match is None:
        report.error(service.at("restart"), "must be no, always, unless-stopped, on-failure or on-failure:N")
        return None
    name = match[1]
    attempts = int(match[2] or 0)
    if name == "on-failure":
        return {"Condition": "on-failure", "MaxAttempts": attempts}
    if name in ("always", "unless-stopped"):
        return {"Condition": "any"}
    follows_compose = bool(service.get("restart")) if report.has_compose_key else report.as_compose
    if must_complete or (follows_compose and not has_job_mode(service)):
        return {"Condition": "none"}
    return None


def _is_started_as_server(service: Section) -> bool:
    """Whether a deploy starts the service, and counts it as ready while it runs."""
    settings = service.section("deploy")
    return not has_job_mode(service) and settings.get("replicas", service.get("scale")) != 0


def resources(service: Section, gpus: Section | None, report: Report) -> JsonObject:
    """The `Resources` of a service. Like Docker, this keeps a section that is written but empty."""
    written = service.section("deploy", "resources")
    limits = omit_empty(
        NanoCPUs=_cpu_limit(service, report),
        MemoryBytes=_setting(service, "mem_limit", report),
        Pids=_setting(service, "pids_limit", report),
    )
    reservations = omit_empty(
        NanoCPUs=written.section("reservations").get("cpus"),
        MemoryBytes=_setting(service, "mem_reservation", report),
        GenericResources=_generic_resources(written.section("reservations"), gpus, report),
    )
    return omit_none(
        Limits=limits if limits or "limits" in written else None,
        Reservations=reservations if reservations or "reservations" in written else None,
    )


def _cpu_limit(service: Section, report: Report) -> int | None:
    """The limit in nano-CPUs, from `cpus` or else from `cpu_quota` and `cpu_period`."""
    cpus: int | None = _setting(service, "cpus", report)
    if cpus is None and service.get("cpu_quota", 0) > 0:
        return int(service["cpu_quota"] * NANO // (service.get("cpu_period") or CPU_PERIOD_US))
    for key in ("cpu_quota", "cpu_period"):
        if key in service:
            report.warn(service.at(key), "ignored: it applies only with a positive cpu_quota and without cpus")
    return cpus


def gpu_request(service: Section, report: Report) -> Section | None:
    """The request for GPUs in `gpus` or `deploy.resources.reservations.devices`."""
    requests: list[Section] = list(service.get("gpus", ()))
    for device in service.section("deploy", "resources", "reservations").get("devices", ()):
        if "gpu" in device.get("capabilities", ()) or device.get("driver") == "nvidia":
            requests.append(device)
        else:
            report.warn(device.place, "ignored: only devices with the capability gpu can be reserved")
    for request in requests[1:]:
        report.error(request.place, "a service can have only one request for GPUs")
    if requests and "count" in requests[0] and requests[0].get("device_ids"):
        report.error(requests[0].place, "takes only one of count and device_ids")
    return requests[0] if requests and requests[0].get("count") != 0 else None


def _generic_resources(reservations: Section, gpus: Section | None, report: Report) -> list[Json]:
    """The `GenericResources` to reserve. A request for GPUs adds one, unless the file already reserves GPUs."""
    specs = [resource.get("discrete_resource_spec") for resource in reservations.get("generic_resources", ())]
    if gpus is not None and not any(spec and "gpu" in spec.get("kind", "").lower() for spec in specs):
        count = gpus.get("count")
        if not isinstance(count, int):  # `all`, or a list of devices
            count = len(gpus.get("device_ids", ())) or 1
        specs.append(Section(gpus.place, kind=GPU_RESOURCE, value=count))
        message = f"on a Swarm, this reserves {count} of the generic resource {GPU_RESOURCE}"
        report.warn_on_swarm(gpus.place, f"{message}; nodes must list it in node-generic-resources")
    fields = {"kind": "Kind", "value": "Value"}
    return [{} if spec is None else {"DiscreteResourceSpec": renamed(spec, fields)} for spec in specs]
