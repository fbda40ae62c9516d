"""The schema of a group's scheduled maintenance."""

from collections.abc import Iterator, Mapping
from typing import Annotated

from skep.model.errors import Fault
from skep.model.maintenance import COMMAND_S, REBOOT_S, WINDOW_S, MaintenancePolicy, Reboot, Work, command_fault
from skep.specs.schema import After, Properties
from skep.specs.validation import Duration, Zone, schedule_faults, validated_by


def _at_least_a_second(seconds: float) -> float:
    if seconds < 1:
        raise ValueError("must be at least 1s")
    return seconds


Limit = Annotated[Duration, After(_at_least_a_second)]


class MaintenancePart(Properties):
    """The scheduled maintenance in a group's `Properties.Maintenance`."""

    schedule: str
    timezone: Zone = ""
    window: Limit = WINDOW_S
    run: Annotated[str, validated_by(command_fault)] = ""
    reboot: Reboot = "never"
    timeout: Limit = COMMAND_S
    reboot_timeout: Limit = REBOOT_S
    allow_outages: bool = False

    @classmethod
    def check(cls, given: Mapping[str, object]) -> Iterator[Fault]:
        yield from schedule_faults(given)
        if given.get("Run", "") == "" and given.get("Reboot", "never") == "never":
            yield Fault("has nothing to do: set Run, or Reboot to always or if-required")

    def spec(self) -> MaintenancePolicy:
        work = Work(self.run, self.reboot, self.timeout, self.reboot_timeout)
        return MaintenancePolicy(self.schedule, work, self.timezone, self.window, self.allow_outages)


def maintenance_document(policy: MaintenancePolicy) -> dict[str, object]:
    """A policy in the form of `MaintenancePart`, without its defaults."""
    work = policy.work
    values: dict[str, tuple[object, object]] = {
        "Schedule": (policy.schedule, None),
        "Timezone": (policy.timezone, ""),
        "Window": (policy.window_s, WINDOW_S),
        "Run": (work.run, ""),
        "Reboot": (work.reboot, "never"),
        "Timeout": (work.timeout_s, COMMAND_S),
        "RebootTimeout": (work.reboot_timeout_s, REBOOT_S),
        "AllowOutages": (policy.allow_outages, False),
    }
    return {name: value for name, (value, default) in values.items() if value != default}
