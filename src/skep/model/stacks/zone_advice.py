"""Finds a schedule that is read in UTC, although its service has another `TZ`.

Users expect `TZ` to apply, as it does to cron inside a container. Reading it would move the schedules that are stored.
"""

from skep.model.docker.container_variables import variables_of
from skep.model.formats.timetable import needs_zone, schedule_fault
from skep.model.formats.zones import is_utc, known_zone
from skep.model.json import JsonObject, object_at
from skep.model.stack import ServiceOptions


def zone_advice(options: ServiceOptions, body: JsonObject) -> str:
    """The cause and the line to write, or "" if the schedule's zone is clear. `body` is the service spec."""
    if not options.schedule or options.timezone or schedule_fault(options.schedule):
        return ""
    variables = variables_of(object_at(body, "TaskTemplate", "ContainerSpec"))
    name = variables.get("TZ", "").removeprefix(":")  # the C library allows a colon in front
    if not name or is_utc(name) or not needs_zone(options.schedule):
        return ""
    # Any other value may be a secret, and `timezone` would refuse it.
    line = f"`timezone: {known_zone(name)}`" if known_zone(name) else "a line such as `timezone: Europe/Berlin`"
    return (
        "the variable TZ does not apply to its schedule; "
        f"add {line} to the service's x-skep, or `timezone: UTC` to keep these times"
    )
