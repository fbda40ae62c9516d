"""Translates `security_opt` into a service's `Privileges`, which `docker stack deploy` does not do."""

import re

from skep.model.json import Json, JsonObject, object_at
from skep.specs.compose.report import COMPOSE_KEY, Report
from skep.specs.compose.shapes import Section

_WITHOUT_EFFECT = re.compile(r"no-new-privileges[=:](false|0)", re.IGNORECASE)
_NO_LABELS: JsonObject = {"Disable": False, "User": "", "Role": "", "Type": "", "Level": ""}


def privileges(service: Section, report: Report) -> JsonObject:
    """The fields of `Privileges` that the service's `security_opt` sets."""
    fields: dict[str, Json] = {}
    for option in service.get("security_opt", ()) if _is_sent(report) else ():
        fields.update(_fields_of(option, object_at(fields, "SELinuxContext") or _NO_LABELS))
    return fields


def warn_of_ignored(service: Section, report: Report) -> None:
    """Warn of the options that do not reach a Swarm."""
    options = [option for option in service["security_opt"] if not _WITHOUT_EFFECT.fullmatch(option)]
    if not options:
        return
    unknown = [option for option in options if not _fields_of(option, _NO_LABELS)]
    place = service.at("security_opt")
    if len(unknown) == len(options) or not (report.is_installed or _is_sent(report)):
        report.warn_on_swarm(place, "ignored on a Swarm; it needs a plain Engine")
    elif not _is_sent(report):
        defaults = "" if report.defaults.sends_security_options else " and the new defaults"
        report.warn_on_swarm(place, f"ignored on a Swarm; it needs {COMPOSE_KEY}{defaults}")
    elif unknown:
        report.warn_on_swarm(place, f"a Swarm ignores {place.quote(', '.join(unknown))}")


def _is_sent(report: Report) -> bool:
    return report.compose_defaults.sends_security_options


def _fields_of(option: str, labels: JsonObject) -> JsonObject:
    """The fields for one option, or none if a service cannot have it. `labels` are the SELinux labels so far."""
    match re.split(r"[=:]", option, maxsplit=2):
        case ["no-new-privileges"] | ["no-new-privileges", "true" | "True" | "TRUE" | "1"]:
            return {"NoNewPrivileges": True}
        case ["seccomp", "unconfined"]:
            return {"Seccomp": {"Mode": "unconfined"}}
        case ["apparmor", "unconfined"]:
            return {"AppArmor": {"Mode": "disabled"}}
        case ["label", "disable"]:
            return {"SELinuxContext": {**labels, "Disable": True}}
        case ["label", "user" | "role" | "type" | "level" as part, value]:
            return {"SELinuxContext": {**labels, part.title(): value}}
    return {}
