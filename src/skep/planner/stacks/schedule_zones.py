"""Refuses a new schedule that would be read in UTC, although its service has another `TZ`."""

from collections.abc import Iterator

from skep.model.errors import Fault
from skep.model.spec import StackSpec
from skep.model.stacks.zone_advice import zone_advice


def zone_faults(spec: StackSpec, stored: StackSpec | None) -> Iterator[Fault]:
    """The faults of the schedules that the `stored` stack lacks. A sandbox has those of its original."""
    earlier = stored.contents.services if stored else ()
    known = {(service.name, service.options.schedule, service.options.timezone) for service in earlier}
    for service in () if spec.contents.sandbox else spec.contents.services:
        options = service.options
        if (service.name, options.schedule, options.timezone) in known:
            continue
        if advice := zone_advice(options, service.body):
            message = f"the job would be due in UTC, because {advice}"
            yield Fault(message, f"services.{service.name}.x-skep.schedule", lasting=True)
