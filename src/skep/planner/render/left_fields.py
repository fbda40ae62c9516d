"""The fields of a Swarm service that another tool owns: a scheduler, a backup, an autoscaler or an image updater.

skep neither repairs such a field nor resets it with a release, unless that release changes the field itself.
"""

from collections.abc import Collection

from skep.model.docker.cron_labels import ENABLE, PREFIX, TRUE
from skep.model.json import JsonObject, object_at, value_at
from skep.model.spec import WorkloadSpec
from skep.model.stack import LeftField
from skep.model.swarm.service_update import replaces_tasks

SCALED_TO_ZERO = "ScaledToZero"

_CRON_MARK = f"{PREFIX}scaledown"
"""swarm-cronjob sets this label while it restarts a service with several replicas."""

_BACKUP = "docker-volume-backup.stop-during-backup"


def is_scheduled(live: JsonObject) -> bool:
    """Whether swarm-cronjob starts the service."""
    return value_at(live, "Labels", ENABLE) in TRUE


def left_fields(spec: WorkloadSpec, live: JsonObject) -> frozenset[LeftField]:
    """The fields that the spec leaves to other tools, and those that a known tool claims with a label."""
    is_in_backup = value_at(live, "Labels", _BACKUP) is not None and _count(live) == 0
    is_theirs = is_scheduled(live) and not spec.schedule
    claimed: dict[LeftField, bool] = {
        "replicas": is_theirs or is_in_backup,
        "image": is_theirs and value_at(live, "Labels", f"{PREFIX}query-registry") in TRUE,
    }
    return frozenset((*spec.leave, *(name for name, is_claimed in claimed.items() if is_claimed)))


def released_fields(
    spec: WorkloadSpec, earlier: Collection[WorkloadSpec], *, has_new_build: bool
) -> frozenset[LeftField]:
    """The fields that a release sets even if they are left, because an `earlier` revision had other values."""
    changed: dict[LeftField, bool] = {
        "replicas": any(revision.count != spec.count for revision in earlier),
        "image": has_new_build or any(revision.image != spec.image for revision in earlier),
    }
    return frozenset(name for name, is_changed in changed.items() if is_changed)


def stopped_notice(spec: WorkloadSpec, live: JsonObject) -> tuple[str, str] | None:
    """The reason and message of a condition if the owner of the replicas has stopped a service that should run."""
    if _count(live) != 0 or not spec.count or is_scheduled(live):
        return None
    owner = "another tool" if "replicas" in spec.leave else "docker-volume-backup"
    command = f"docker service scale {spec.name}={spec.count}"
    return SCALED_TO_ZERO, f"skep leaves its replicas to {owner}. If that has failed, run `{command}`"


def _count(live: JsonObject) -> int | None:
    """The replicas of a replicated service, or None in another mode."""
    mode = value_at(live, "Mode", "Replicated")
    if mode is None:
        return None
    count = value_at(mode, "Replicas")
    return count if isinstance(count, int) else 1


def with_left(desired: JsonObject, live: JsonObject, fields: Collection[LeftField]) -> JsonObject:
    """The desired service spec, with the live values of these fields."""
    if "replicas" in fields and object_at(desired, "Mode").keys() == object_at(live, "Mode").keys():
        desired = {**desired, "Mode": live["Mode"]}
    if (mark := value_at(live, "Labels", _CRON_MARK)) and "replicas" in fields:
        desired = {**desired, "Labels": {**object_at(desired, "Labels"), _CRON_MARK: mark}}
    if "image" not in fields:
        return desired
    template = object_at(desired, "TaskTemplate")
    theirs = object_at(live, "TaskTemplate")
    container = {**object_at(template, "ContainerSpec"), "Image": value_at(theirs, "ContainerSpec", "Image")}
    platforms = value_at(theirs, "Placement", "Platforms")
    if platforms or value_at(template, "Placement", "Platforms"):
        template = {**template, "Placement": {**object_at(template, "Placement"), "Platforms": platforms}}
    return {**desired, "TaskTemplate": {**template, "ContainerSpec": container}}


def unscheduled(update: JsonObject, live: JsonObject, own: JsonObject) -> JsonObject:
    """Give a scheduled service its `own` count if the update replaces tasks. It would otherwise run out of turn."""
    return {**update, "Mode": own["Mode"]} if is_scheduled(live) and replaces_tasks(live, update) else update
