"""The schema of a backup policy, in a workload's mount and in a stored stack."""

from collections.abc import Iterator, Mapping
from dataclasses import fields, replace
from typing import Annotated, Any

import msgspec
from msgspec import Meta

from skep.model.backup_policy import (
    EVERY_MAX_S,
    EVERY_MIN_S,
    KEPT_MAX,
    STOP_DEADLINE_S,
    BackupPolicy,
    BeforeRelease,
    Keep,
    StackPolicy,
    While,
)
from skep.model.errors import Fault
from skep.model.json import JsonObject
from skep.specs.schema import After, Properties, documented
from skep.specs.validation import Duration, Zone, schedule_faults

KEEPS_NOTHING = "would keep no backup; give a number above 0, or leave it out to keep all"

Kept = Annotated[int, Meta(ge=0, le=KEPT_MAX)]


def stop_deadline_s(seconds: float) -> float:
    """Return a valid stop deadline. Raises ValueError for one that no backup could meet."""
    if seconds < 1:
        raise ValueError("must be at least 1s: every stop has a deadline")
    return seconds


def every_s(seconds: float) -> float:
    """Return a valid interval of frequent backups. Raises ValueError for any other."""
    if not EVERY_MIN_S <= seconds <= EVERY_MAX_S:
        raise ValueError("must be from 5m to 12h")
    return seconds


class KeepPart(Properties):
    """The retention in `Backup.Keep`: how many backups to keep of each period."""

    last: Kept = 0
    hourly: Kept = 0
    daily: Kept = 0
    weekly: Kept = 0
    monthly: Kept = 0
    yearly: Kept = 0


def _keeps_some(part: KeepPart) -> KeepPart:
    if part == KeepPart():
        raise ValueError(KEEPS_NOTHING)
    return part


class BackupPart(Properties):
    """The backup policy in a mount's `Backup`."""

    to: Annotated[str, Meta(min_length=1)]
    schedule: str = ""
    timezone: Zone = ""
    keep: Annotated[KeepPart, After(_keeps_some)] | None = None
    while_: While = "stopped"
    stop_deadline: Annotated[Duration, After(stop_deadline_s)] = STOP_DEADLINE_S
    no_schedule: bool = False
    implied_since: Annotated[float, Meta(ge=0)] = 0.0

    @classmethod
    def check(cls, given: Mapping[str, object]) -> Iterator[Fault]:
        yield from schedule_faults(given)

    def spec(self) -> BackupPolicy:
        keep = Keep(*msgspec.structs.astuple(self.keep)) if self.keep else None
        policy = BackupPolicy(self.to, self.schedule, self.timezone, keep, self.while_, self.stop_deadline)
        return replace(policy, no_schedule=self.no_schedule, implied_since_s=self.implied_since)


class StackBackupPart(BackupPart):
    """The backup policy in a stack's `Backup`."""

    before_release: BeforeRelease = False
    drill: str = ""
    every: Annotated[Duration, After(every_s)] = 0.0
    implied_keep: bool = False
    no_drill: bool = False
    implied: bool = False

    @classmethod
    def check(cls, given: Mapping[str, object]) -> Iterator[Fault]:
        yield from schedule_faults(given)
        yield from schedule_faults(given, "Drill")

    def spec(self) -> StackPolicy:
        policy = stack_policy(BackupPart.spec(self), before_release=self.before_release, drill=self.drill)
        policy = replace(policy, every_s=self.every, implied_keep=self.implied_keep)
        return replace(policy, no_drill=self.no_drill, implied=self.implied)


def stack_policy(shared: BackupPolicy, *, before_release: BeforeRelease, drill: str) -> StackPolicy:
    """A stack's policy, from the settings that it shares with a volume's."""
    values = {field.name: getattr(shared, field.name) for field in fields(shared)}
    return StackPolicy(**values, before_release=before_release, drill=drill)


def policy_document(part: BackupPolicy | Keep) -> JsonObject:
    """A policy in the form of `BackupPart`, without its defaults."""
    values = ((field, getattr(part, field.name)) for field in fields(part))
    return {
        _documented(field.name): policy_document(value) if isinstance(value, Keep) else value
        for field, value in values
        if value != field.default
    }


def policy_from(document: Mapping[str, Any]) -> BackupPolicy:
    """The reverse of `policy_document`. It validates nothing."""
    values = _by_field(BackupPolicy, document)
    if "keep" in values:
        values["keep"] = Keep(**_by_field(Keep, values["keep"]))
    return BackupPolicy(**values)


def _by_field(kind: type, document: Mapping[str, Any]) -> dict[str, Any]:
    """The values of a document under the field names of the dataclass `kind`."""
    return {field.name: document[name] for field in fields(kind) if (name := _documented(field.name)) in document}


def _documented(field: str) -> str:
    return documented(field.removesuffix("_s"))
