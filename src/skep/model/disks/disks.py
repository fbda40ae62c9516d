"""The usage of the file systems that hold a node's images and data."""

from collections.abc import Sequence
from dataclasses import dataclass, field

from skep.model.disks.memory_kills import KillCount

FULL_PERCENT = 85
"""From here on, a disk is nearly full. The kubelet starts to remove images at the same level."""

CLEAN_PERCENT = 80
"""An automatic cleaning stops here."""

STAT_FORMAT = "disk %S %b %f %a %c %d"
"""The format in which `stat -f` prints the numbers for `disk_of_stat`."""


@dataclass(frozen=True, slots=True)
class DiskUse:
    """A file system as `df` shows it. `freeBytes` leaves out the reserve of root. `inodes` is 0 if unlimited."""

    size_bytes: int
    used_bytes: int
    free_bytes: int
    inodes: int = 0
    inodes_free: int = 0

    @property
    def percent(self) -> int:
        """The used share of the space."""
        return _percent(self.used_bytes, self.used_bytes + self.free_bytes)

    @property
    def inode_percent(self) -> int:
        """The used share of the inodes."""
        return _percent(self.inodes - self.inodes_free, self.inodes)

    @property
    def level(self) -> int:
        """The higher of the two shares."""
        return max(self.percent, self.inode_percent)


@dataclass(frozen=True, slots=True)
class NodeDisks:
    """The usage of a node's disks.

    `images` is the file system of the images. `data` is the fullest other one that holds containers or volumes, if any.
    `kills` comes from the same job.
    """

    images: DiskUse
    data: DiskUse | None = None
    kills: KillCount | None = field(default=None, compare=False)

    @property
    def fullest(self) -> DiskUse:
        return self.data if self.data and self.data.level > self.images.level else self.images


@dataclass(frozen=True, slots=True)
class BuilderDisk:
    """The disk of a host's images before a build. `image_bytes` is the size of the largest of the last builds, or 0.

    `node_id` is empty outside of a Swarm.
    """

    disk: DiskUse
    node_id: str
    image_bytes: int


@dataclass(frozen=True, slots=True)
class BuilderSample:
    """The disk of a host's images during a build, and the processes killed for memory since that began."""

    disk: DiskUse
    memory_kills: int


def disk_of_stat(numbers: Sequence[int]) -> DiskUse:
    """The file system with the numbers of `STAT_FORMAT`."""
    block, blocks, unused, free, inodes, inodes_free = numbers
    return DiskUse(blocks * block, (blocks - unused) * block, free * block, inodes, inodes_free)


def _percent(part: int, whole: int) -> int:
    """A share in percent, rounded up as `df` does."""
    return -(-100 * part // whole) if whole else 0
