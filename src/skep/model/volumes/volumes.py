"""Pins, which keep a Swarm's services on the node that has their local volumes.

A pin is a node label for the volume, and a constraint on that label in each service that mounts it. So it outlives
skep's state, and no revision names a node. Like a drain's, the constraint is no part of a workload's spec.
"""

import re
from collections.abc import Collection, Iterable
from dataclasses import dataclass, replace
from enum import StrEnum
from typing import Literal

from skep.model.backup_policy import BackupPolicy
from skep.model.docker.engine import Node, constraints_of, is_global, with_constraints
from skep.model.json import JsonObject, list_at, object_at, value_at
from skep.model.spec import Mount, WorkloadSpec

PIN_LABEL = "skep.volume."
"""Followed by the volume's name, this is the node label of a pin."""

PINNED = "pinned"
"""The value of that label."""

CLOSED = "closed"
"""Its value while a container that Swarm has given up may still write the volume. No new one starts then."""

NO_DATA = re.compile(r"/(dev|proc|sys|run|var/run|etc/localtime|etc/timezone)(/.*)?|.*\.sock")
"""Host paths that containers mount to talk to their node."""

_OF_HOST = re.compile(r"/|/(var/lib/docker(/containers|/volumes)?|var/log|etc/(hostname|machine-id|ssl/certs))/?")
"""Paths that any new host has too. Monitoring agents mount them."""

_NAME = re.compile(r"[a-zA-Z0-9][a-zA-Z0-9_.-]+")
"""Docker's rule for local volumes. It excludes templates, whose volumes differ from task to task."""


@dataclass(frozen=True, slots=True)
class VolumeUse:
    """A volume of a stack, by its full name. `mount` is like `db:/var/lib/mysql`. It may be unknown.

    path: the `./path` that the volume stands for, if any.
    """

    volume: str
    stack: str
    mount: str = ""
    path: str = ""

    @property
    def key(self) -> str:
        """The volume's key in the stack's file, as far as its full name shows it."""
        return self.volume.removeprefix(f"{self.stack}_")

    @property
    def target(self) -> str:
        return self.mount.partition(":")[2]


@dataclass(frozen=True, slots=True)
class VolumeSwap:
    """A change that takes the `dropped` volumes out of use, and starts the `added` ones empty."""

    dropped: tuple[VolumeUse, ...] = ()
    added: tuple[VolumeUse, ...] = ()


@dataclass(frozen=True, slots=True)
class Pin:
    """The stored place of a volume. The fields after `node_id` find its machine again if that gets a new node.

    joined_s: when the node joined.
    machine: its member of a group, if known.
    labelled: the node has the label. Otherwise skep has only seen the volume in use there.
    strayed_to: another node on which a service, `strayed_by`, has since written a volume of this name.
    exempt: why it gets no label: the node mounts it from elsewhere, or several nodes may each have a copy.
    new_for: the uid of the workload for which it was pinned, if its node was seen to lack the volume then.
    """

    volume: str
    node_id: str
    hostname: str
    address: str = ""
    joined_s: float = 0.0
    machine: str = ""
    labelled: bool = False
    strayed_to: str = ""
    strayed_by: str = ""
    exempt: Literal["", "remote", "split"] = ""
    new_for: str = ""

    @property
    def node_name(self) -> str:
        return self.hostname or self.node_id


class VolumeState(StrEnum):
    """The state of a volume's place, as far as it is known."""

    PINNED = "pinned"
    NOT_PINNED = "not-pinned"
    """Its node is known, but Swarm may start a service elsewhere."""
    UNAVAILABLE = "unavailable"
    """Its node is down or drained."""
    LOST = "lost"
    """Its node is no longer in the Swarm."""
    LEFT_BEHIND = "left-behind"
    """A service has run on another node, without the data."""
    SPLIT = "split"
    """Several nodes each have their own copy."""
    REMOTE = "remote"
    """The data is not on the node's disk."""
    LOCAL = "local"
    """It is on a plain Engine, which has no pins."""
    UNKNOWN = "unknown"


@dataclass(frozen=True, slots=True)
class VolumeSite:
    """Where a volume lives. `node` is None if that is unknown, or if it has left the Swarm.

    services: those that mount it. `unpinned` are those of them that should have its constraint, and lack it.
    """

    volume: str
    state: VolumeState
    pin: Pin | None = None
    node: Node | None = None
    services: tuple[str, ...] = ()
    unpinned: tuple[str, ...] = ()


def is_local(mount: Mount) -> bool:
    """Whether it is a named volume that skep can pin. With options, it depends on a path or device of the node."""
    is_named = mount.type == "volume" and bool(_NAME.fullmatch(mount.source))
    return is_named and is_on_disk(mount.driver, mount.options) and not mount.options


def is_on_disk(driver: str, options: Iterable[tuple[str, str]]) -> bool:
    """Whether a volume with these settings lies on its node: in Docker's folder, at a host path, or on a device."""
    given = dict(options)
    is_bound = given.get("type", "") in ("", "none") or bool({"bind", "rbind"} & {*given.get("o", "").split(",")})
    return driver in ("", "local") and (is_bound or given.get("device", "").startswith("/dev/"))


def may_have_data(path: str) -> bool:
    """Whether a host path is anything but a socket, a device or the host's own files."""
    return not (NO_DATA.fullmatch(path) or _OF_HOST.fullmatch(path))


def is_path_with_data(mount: Mount) -> bool:
    """Whether it is a bind mount of a path that `may_have_data`."""
    return mount.type == "bind" and may_have_data(mount.source)


def kept_volumes(spec: WorkloadSpec, *, written: bool = False) -> tuple[str, ...]:
    """The workload's local volumes that are not disposable. With `written`, only those that it may write."""
    kept = (
        mount for mount in spec.mounts if is_local(mount) and not mount.disposable and not (written and mount.read_only)
    )
    return tuple(dict.fromkeys(mount.source for mount in kept))


def backup_policies(specs: Iterable[WorkloadSpec]) -> dict[str, BackupPolicy]:
    """The policies of a cluster's volumes. If two workloads differ, the first by name decides."""
    in_order = sorted(specs, key=lambda spec: spec.name, reverse=True)
    return {mount.source: mount.backup for spec in in_order for mount in spec.mounts if mount.backup}


def local_volumes(service: JsonObject, *, written: bool = False) -> tuple[str, ...]:
    """The local volumes that a service's spec mounts, or with `written` may write. A spec marks none as disposable."""
    mounts = map(mount_of, map(object_at, list_at(service, "TaskTemplate", "ContainerSpec", "Mounts")))
    return tuple(
        dict.fromkeys(mount.source for mount in mounts if is_local(mount) and not (written and mount.read_only))
    )


def mount_of(sent: JsonObject) -> Mount:
    """A mount of a service's spec. Every type but a volume counts as a bind mount."""
    driver = object_at(sent, "VolumeOptions", "DriverConfig")
    return Mount(
        type="volume" if str(sent.get("Type")).lower() == "volume" else "bind",
        target=str(sent.get("Target")),
        source=str(sent.get("Source") or ""),
        read_only=bool(sent.get("ReadOnly")),
        driver=str(driver.get("Name") or ""),
        options=tuple((name, str(value)) for name, value in object_at(driver, "Options").items()),
    )


def is_single(service: JsonObject) -> bool:
    """Whether a service's spec has at most one replica."""
    if is_global(service):
        return False
    mode = object_at(service, "Mode")
    counts = (value_at(mode, "Replicated", "Replicas"), value_at(mode, "ReplicatedJob", "MaxConcurrent"))
    return all(count <= 1 for count in counts if isinstance(count, int))


def can_be_gathered(service: JsonObject) -> bool:
    """Whether nothing in a service's spec keeps its replicas from running on one node."""
    placement = object_at(service, "TaskTemplate", "Placement")
    is_spread = is_global(service) or bool(placement.get("MaxReplicas") or placement.get("Preferences"))
    modes = (value_at(port, "PublishMode") for port in list_at(service, "EndpointSpec", "Ports"))
    return is_single(service) or not (is_spread or "host" in modes)


def constraint_of(volume: str) -> str:
    """The constraint that keeps a service with this volume."""
    return f"node.labels.{PIN_LABEL}{volume}=={PINNED}"


def volumes_on(node: Node) -> tuple[str, ...]:
    """The volumes that are pinned to the node."""
    labels = (name for name, value in node.labels.items() if name.startswith(PIN_LABEL) and value in (PINNED, CLOSED))
    return tuple(sorted(name.removeprefix(PIN_LABEL) for name in labels))


def is_closed(node: Node, volume: str) -> bool:
    """Whether the node has the volume's label with the value CLOSED, and so takes none of its services."""
    return node.labels.get(PIN_LABEL + volume) == CLOSED


def with_volumes(node: Node, volumes: Iterable[str]) -> Node:
    """The node with the labels of exactly these volumes."""
    others = {name: value for name, value in node.labels.items() if not name.startswith(PIN_LABEL)}
    pins = {PIN_LABEL + volume: CLOSED if is_closed(node, volume) else PINNED for volume in volumes}
    return replace(node, labels=others | pins)


def pins_of(service: JsonObject) -> tuple[str, ...]:
    """The volumes whose constraint a service's spec has."""
    constraints = constraints_of(service)
    return tuple(volume for volume in local_volumes(service) if constraint_of(volume) in constraints)


def with_pins(service: JsonObject, volumes: Iterable[str]) -> JsonObject:
    """Add the constraints of those of the volumes that the spec mounts."""
    missing = sorted({*volumes}.intersection(local_volumes(service)).difference(pins_of(service)))
    return with_constraints(service, [*constraints_of(service), *map(constraint_of, missing)])


def without_pins(service: JsonObject, volumes: Collection[str] | None = None) -> JsonObject:
    """Remove the constraints of these volumes, or of all that the spec mounts."""
    gone = {constraint_of(volume) for volume in pins_of(service) if volumes is None or volume in volumes}
    return with_constraints(service, [constraint for constraint in constraints_of(service) if constraint not in gone])
