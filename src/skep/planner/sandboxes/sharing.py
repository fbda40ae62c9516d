"""The rule that no sandbox shares a volume with anything outside it, whichever came first."""

from collections.abc import Collection, Iterable, Iterator, Sequence
from dataclasses import dataclass

from skep.model.app_jobs import OWNER_LABEL
from skep.model.docker.engine import Service
from skep.model.json import object_at
from skep.model.restic.restic import HELPER_LABEL
from skep.model.runs.runs import RUN_LABEL
from skep.model.sandboxes import SANDBOX_LABEL
from skep.model.spec import WorkloadSpec
from skep.model.stack import NAMESPACE_LABEL
from skep.model.volumes.volumes import local_volumes
from skep.planner.explain.object_problems import listing
from skep.planner.volume_backups.records import mounted


@dataclass(frozen=True, slots=True)
class VolumeUser:
    """A service with its named volumes. `stack` is empty outside a stack."""

    name: str
    stack: str
    is_sandboxed: bool
    volumes: frozenset[str]


def declared_user(spec: WorkloadSpec) -> VolumeUser:
    """A workload as a user of volumes. Its service may not exist yet."""
    stack = spec.stack.stack if spec.stack else ""
    is_sandboxed = spec.stack is not None and SANDBOX_LABEL in object_at(spec.stack.body, "Labels")
    return VolumeUser(spec.name, stack, is_sandboxed, mounted(spec) - {""})


def volume_users(specs: Iterable[WorkloadSpec], services: Iterable[Service] = ()) -> list[VolumeUser]:
    """The workloads and the Swarm's services. skep's own jobs are left out, since each acts for one of those."""
    users = [*map(declared_user, specs)]
    for service in services:
        labels = service.labels
        if labels.keys().isdisjoint((HELPER_LABEL, OWNER_LABEL, RUN_LABEL)):
            volumes = frozenset(local_volumes(service.spec))
            users.append(VolumeUser(service.name, labels.get(NAMESPACE_LABEL, ""), SANDBOX_LABEL in labels, volumes))
    return users


def sharing_refusals(user: VolumeUser, users: Sequence[VolumeUser], passed: Collection[str] = ()) -> Iterator[str]:
    """Refuse each volume that `user` would share across the border of a sandbox, except for the `passed` ones."""
    outsiders = [other for other in users if other.stack != user.stack]
    for volume in sorted(user.volumes.difference(passed)):
        others = [other for other in outsiders if volume in other.volumes]
        sandboxes = sorted({other.stack for other in others if other.is_sandboxed})
        if user.is_sandboxed and others:
            yield (
                f"the sandbox would get the live data of {listing(sorted({other.name for other in others}))}, in "
                f"volume {volume}. Choose another name than {user.stack}"
            )
        elif sandboxes:
            yield (
                f"volume {volume} belongs to the sandbox {listing(sandboxes)}, which would get the live data of "
                f"{user.name}. Give the volume another name, or first remove the sandbox with `skep stack rm`"
            )
