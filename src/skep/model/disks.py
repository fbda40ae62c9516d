"""The usage of the file systems that hold a node's images and data."""

from dataclasses import dataclass

FULL_PERCENT = 85
"""From here on, a disk is nearly full. The kubelet starts to remove images at the same level."""

CLEAN_PERCENT = 80
"""An automatic cleaning stops here."""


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
    """

    images: DiskUse
    data: DiskUse | None = None

    @property
    def fullest(self) -> DiskUse:
        return self.data if self.data and self.data.level > self.images.level else self.images


def _percent(part: int, whole: int) -> int:
    """A share in percent, rounded up as `df` does."""
    return -(-100 * part // whole) if whole else 0
