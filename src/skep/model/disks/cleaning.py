"""The images of a node, the reasons to keep them, and the result of a cleaning.

The docstrings of the views become OpenAPI descriptions, so they use the JSON field names.
"""

from dataclasses import dataclass
from enum import StrEnum

from skep.model.disks.disks import DiskUse


@dataclass(frozen=True, slots=True)
class HeldImage:
    """An image in an engine's list. `digests` are `name@sha256:…`. The containerd store gives them to built images too.

    own_bytes: the size of the layers that no other image has. None before Engine 23.
    """

    id: str
    tags: tuple[str, ...] = ()
    digests: tuple[str, ...] = ()
    created_s: float = 0.0
    size_bytes: int = 0
    own_bytes: int | None = None


class Keep(StrEnum):
    """Why an image stays. If several reasons apply, the first one is given."""

    IN_USE = "in-use"
    SCHEDULED = "scheduled"
    STOPPED = "stopped"
    WORKLOAD = "workload"
    LISTED = "listed"
    REVISION = "revision"
    SERVICE = "service"
    HELPER = "helper"
    RECENT_BUILD = "recent-build"
    UNSAVED = "unsaved"
    """On a nearly full disk: the build of an earlier revision, which no repository has."""
    BACKUP = "backup"
    NO_REGISTRY = "no-registry"
    UNKNOWN = "unknown"
    """A registry did not say whether it has the image."""
    REFUSED = "refused"
    """The engine did not remove it."""


@dataclass(frozen=True, slots=True)
class NeededImage:
    """A reference to an image that must not be removed, with the reason. `image` is any kind of reference."""

    image: str
    reason: Keep
    detail: str


@dataclass(frozen=True, slots=True)
class ImageView:
    """An image on a node. `createdSeconds` is the wall time of its build.

    `sizeBytes` includes the layers that it shares with other images. `ownBytes` does not, and is null if unknown.
    `reason` says why it is kept, with fixed values for programs, and `detail` says so for people. Both are unset for
    an image that is removed.
    """

    id: str
    name: str
    created_s: float
    size_bytes: int
    own_bytes: int | None
    reason: Keep | None = None
    detail: str = ""


@dataclass(frozen=True, slots=True)
class NodeCleaningView:
    """The images of one node, oldest first. If `error` is set, the node was not cleaned, or only in part.

    The removed images take between `freedMinBytes` and `freedMaxBytes`, because images share layers.
    `diskBefore` and `diskAfter` are null unless they were measured, and `diskError` says why a measurement failed.
    A dry run starts no job. Without SSH, it has the last measurement, if any, which is `diskAgeSeconds` old.
    `buildCacheBytes` is the size of the removed build cache. In a dry run, it is null if the node does not tell.
    """

    node: str
    id: str
    removed: tuple[ImageView, ...] = ()
    kept: tuple[ImageView, ...] = ()
    freed_min_bytes: int = 0
    freed_max_bytes: int = 0
    error: str = ""
    disk_before: DiskUse | None = None
    disk_after: DiskUse | None = None
    disk_error: str = ""
    build_cache_bytes: int | None = 0
    disk_age_s: float = 0.0


@dataclass(frozen=True, slots=True)
class CleaningView:
    """The cleaning of a cluster, or its plan. It lists every node."""

    cluster: str
    dry_run: bool
    nodes: tuple[NodeCleaningView, ...]
