"""Reads the schedule of a service from its `x-skep`, or from the labels of swarm-cronjob."""

from dataclasses import replace

from skep.model.docker.cron_labels import ENABLE, FALSE, PREFIX, TRUE
from skep.model.formats.timetable import schedule_fault
from skep.model.formats.zones import zone_fault
from skep.model.json import JsonObject
from skep.model.stack import ServiceOptions
from skep.model.stacks.zone_advice import zone_advice
from skep.specs.compose import scalars
from skep.specs.compose.report import Report
from skep.specs.compose.shapes import EXTENSION, Section
from skep.specs.validation import COUNT_MAX

_TAKES_LABELS = "takes_cron_labels"
"""The key that marks a service whose file hands swarm-cronjob's labels to skep."""

_NEED_SCHEDULE = ("timezone", "overlap")


def mark_services(project: Section) -> None:
    """Pass a file's `schedule: labels` to its services, which keep it if another file includes them."""
    if project.section(EXTENSION).get("schedule"):
        for service in project.section("services").values():
            service[_TAKES_LABELS] = True


def take_over_labels(project: Section, report: Report) -> None:
    """Move the labels into `x-skep`. The cluster never gets them, so swarm-cronjob can go on serving other stacks."""
    for service in project.section("services").values():
        labels = service.section("deploy", "labels")
        own = service.section(EXTENSION)
        if not service.get(_TAKES_LABELS):
            if labels.get(ENABLE) in TRUE and "schedule" in own:
                message = "swarm-cronjob would run the service too; remove its labels, or x-skep.schedule"
                report.error(labels.at(ENABLE), message)
        elif names := [name for name in labels if name.startswith(PREFIX)]:
            service[EXTENSION] = _with_labels(own, labels, report)
            service["deploy"] = service["deploy"].without()
            service["deploy"]["labels"] = labels.without(*names)


def _with_labels(own: Section, labels: Section, report: Report) -> Section:
    """The service's `x-skep` with the settings of swarm-cronjob's labels added. Those of `x-skep` win."""
    if not _flag(labels, ENABLE, report):
        if ENABLE not in labels:
            report.warn(labels.place, f"ignored: the labels of swarm-cronjob need {ENABLE}=true")
        return own
    merged = own.without()
    name = f"{PREFIX}schedule"
    if "schedule" in own.places and name in labels:
        report.warn(labels.at(name), "ignored: x-skep.schedule overrides it")
    elif name in labels:
        merged.put("schedule", labels[name], labels.at(name))
    elif "schedule" not in own.places:
        report.error(labels.at(ENABLE), f"needs the label {name}")
        return own
    merged.setdefault("overlap", "skip" if _flag(labels, f"{PREFIX}skip-running", report) else "replace")
    merged.setdefault("replicas_per_run", _replicas(labels, report))
    query_registry = f"{PREFIX}query-registry"
    if _flag(labels, query_registry, report):
        report.warn(labels.at(query_registry), "ignored: runs use the image of the last deploy")
    suffixes = ("enable", "schedule", "skip-running", "replicas", "registry-auth", "query-registry")
    known = [PREFIX + suffix for suffix in suffixes]
    for unknown in (label for label in labels if label.startswith(PREFIX) and label not in known):
        report.warn(labels.at(unknown), f"ignored: unknown label{report.suggest(unknown, known)}")
    return merged


def _flag(labels: Section, name: str, report: Report) -> bool:
    if labels.get(name, "false") not in (*TRUE, *FALSE):
        report.error(labels.at(name), "must be true or false")
    return labels.get(name) in TRUE


def _replicas(labels: Section, report: Report) -> int:
    try:
        return replicas_per_run(labels.get(f"{PREFIX}replicas", "1"))
    except ValueError as error:
        report.error(labels.at(f"{PREFIX}replicas"), str(error))
        return 1


def replicas_per_run(text: str) -> int:
    """The number of replicas in one run."""
    return scalars.integer(text, 1, COUNT_MAX)


def zone(name: str) -> str:
    """The name of a time zone."""
    if message := zone_fault(name):
        raise ValueError(message)
    return name


def timeout_s(text: str) -> float:
    """The time that one run may take."""
    if (nanoseconds := scalars.duration(text)) < scalars.NANO:
        raise ValueError("must be at least 1s: every run has a deadline")
    return nanoseconds / scalars.NANO


def with_schedule(options: ServiceOptions, service: Section, report: Report) -> ServiceOptions:
    """Add the service's settings for runs."""
    own = service.section(EXTENSION)
    if "schedule" not in own.places:
        for key in (key for key in _NEED_SCHEDULE if key in own):
            report.warn(own.at(key), "ignored: the service has no schedule")
        own = own.without(*_NEED_SCHEDULE)
    elif "schedule" in own and (message := schedule_fault(own["schedule"], own.get("timezone", ""))):
        report.error(own.at("schedule"), message)
    return replace(
        options,
        schedule=" ".join(own.get("schedule", "").split()),
        timezone=own.get("timezone", ""),
        overlap=own.get("overlap") or options.overlap,
        timeout_s=own.get("timeout", options.timeout_s),
        replicas_per_run=own.get("replicas_per_run", options.replicas_per_run),
    )


def warn_of_zone(options: ServiceOptions, service: Section, body: JsonObject, report: Report) -> None:
    """Warn of a schedule that is read in UTC although its service has another `TZ`. The server refuses a new one."""
    if advice := zone_advice(options, body):
        message = f"the job is due in UTC, because {advice}"
        report.warn_occasionally(service.section(EXTENSION).at("schedule"), message, service.place.path)


def check_deploy(service: Section, *, restarts: bool, is_awaited: bool, report: Report) -> None:
    """Report a scheduled service that a deploy starts or waits for. `restarts`: even after exit code 0."""
    own = service.section(EXTENSION)
    deploy = service.section("deploy")
    if "schedule" not in own:
        return
    is_global = deploy.get("mode", "").startswith("global")
    if not is_global and deploy.get("replicas", service.get("scale")) == 0:
        if is_awaited:
            message = "another service waits for this one to complete, but no deploy runs it; remove that depends_on"
            report.error(own.at("schedule"), message)
    elif restarts:
        fix = "deploy.restart_policy.condition to none" if is_global else "deploy.replicas to 0"
        report.error(own.at("schedule"), f"the service would also run all the time; set {fix}")
    elif not is_awaited:
        fix = "as in Docker" if is_global else "unless deploy.replicas is 0"
        message = f"the service also runs once when a deploy creates or changes it, {fix}"
        report.warn_occasionally(own.at("schedule"), message, service.place.path)
