"""Lists the services that mount named volumes: those that are declared, and those that run."""

from collections.abc import Iterable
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
    volumes = frozenset(mount.source for mount in spec.mounts if mount.type == "volume" and mount.source)
    return VolumeUser(spec.name, stack, is_sandboxed, volumes)


def volume_users(specs: Iterable[WorkloadSpec], services: Iterable[Service] = ()) -> list[VolumeUser]:
    """The workloads and the Swarm's services. skep's own jobs are left out, since each acts for one of those."""
    users = [*map(declared_user, specs)]
    for service in services:
        labels = service.labels
        if labels.keys().isdisjoint((HELPER_LABEL, OWNER_LABEL, RUN_LABEL)):
            volumes = frozenset(local_volumes(service.spec))
            users.append(VolumeUser(service.name, labels.get(NAMESPACE_LABEL, ""), SANDBOX_LABEL in labels, volumes))
    return users
