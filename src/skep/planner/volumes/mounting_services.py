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
class MountingService:
    """A service with its named volumes. `stack` is empty outside a stack."""

    name: str
    stack: str
    is_sandboxed: bool
    volumes: frozenset[str]


def declared_service(spec: WorkloadSpec) -> MountingService:
    """The service of a workload, which may not exist yet."""
    stack = spec.stack.stack if spec.stack else ""
    is_sandboxed = spec.stack is not None and SANDBOX_LABEL in object_at(spec.stack.body, "Labels")
    volumes = frozenset(mount.source for mount in spec.mounts if mount.type == "volume" and mount.source)
    return MountingService(spec.name, stack, is_sandboxed, volumes)


def mounting_services(specs: Iterable[WorkloadSpec], services: Iterable[Service] = ()) -> list[MountingService]:
    """The workloads and the Swarm's services. skep's own jobs are left out, since each acts for one of those."""
    users = [*map(declared_service, specs)]
    for service in services:
        labels = service.labels
        if labels.keys().isdisjoint((HELPER_LABEL, OWNER_LABEL, RUN_LABEL)):
            volumes = frozenset(local_volumes(service.spec))
            users.append(
                MountingService(service.name, labels.get(NAMESPACE_LABEL, ""), SANDBOX_LABEL in labels, volumes)
            )
    return users
