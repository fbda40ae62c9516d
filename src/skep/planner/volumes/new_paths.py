"""Decides whether skep creates a new volume itself, so that a service which is not root can write it.

Docker gives a new volume to root, unless the image has the mount's folder. skep therefore creates the volume of each
`./path`, and a named volume that another user writes.

Restores, rebuilds and pins take an existing volume for its data. So skep creates only a volume that Docker is about to
create anyway: it is pinned, its service waits for nothing, and a container is about to start.
"""

from collections.abc import Sequence

from skep.model.docker.engine import Node
from skep.model.json import JsonObject, list_at, object_at, value_at
from skep.model.spec import WorkloadSpec
from skep.model.volume_backups.transfers import TransferRecord
from skep.model.volumes.volumes import kept_volumes, local_volumes
from skep.planner.volumes.pins import VolumePresence
from skep.planner.volumes.sites import SwarmData


def unused_volumes(spec: WorkloadSpec, data: SwarmData) -> tuple[str, ...]:
    """The workload's kept volumes, without those that a service with a container mounts."""
    started = (service for service in data.services if any(task.container_id for task in data.tasks_of(service)))
    used = {volume for service in started for volume in local_volumes(service.spec)}
    return tuple(volume for volume in kept_volumes(spec) if volume not in used)


def is_root(user: str) -> bool:
    """Whether a container with this `USER`, such as `node` or `0:0`, starts as root."""
    return user.partition(":")[0] in ("", "0", "root")


def volume_labels(service: JsonObject, volume: str) -> dict[str, str]:
    """The labels with which the mount in a service's spec would create the volume."""
    mounts = list_at(service, "TaskTemplate", "ContainerSpec", "Mounts")
    mount = next((mount for mount in mounts if value_at(mount, "Source") == volume), None)
    return {name: str(value) for name, value in object_at(mount, "VolumeOptions", "Labels").items()}


def may_create(record: TransferRecord, at_home: VolumePresence) -> bool:
    """Whether the volume's transfers, and a look at its pinned node, allow a creation.

    The engine changes an existing volume only to finish an interrupted creation. That must not follow a restore.
    """
    if record.active or record.damage:
        return False
    return not record.transfers if at_home.has else bool(at_home.lacks)


def possible_copies(nodes: Sequence[Node], seen: VolumePresence) -> str:
    """Name the nodes that are not known to lack the volume, such as those that are down. Empty if there are none."""
    names = sorted(node.name for node in nodes if node.id not in seen.lacks)
    return f"a copy of it may be on {', '.join(names)}" if names else ""


def not_writable(volume: str, node: Node, cause: str) -> str:
    """Say why the volume is left to Docker, and how a user makes it writable."""
    return (
        f"volume {volume} was not made writable for all users: {cause}. If its service cannot write it, "
        f"run `docker run --rm -v {volume}:/volume busybox chmod 777 /volume` on {node.name}"
    )
