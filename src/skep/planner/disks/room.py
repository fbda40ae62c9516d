"""Decides whether a build or its copy fits on a disk, and words the refusal.

| After the work, the disk would | It is | skep |
|---|---|---|
| be half empty | *ample* | trusts a recent reading |
| be nearly full | *short* | first removes spare builds and build cache |
| lack its *reserve* | too small | refuses, if that has not helped |
"""

from collections.abc import Sequence

from skep.model import suggest
from skep.model.disks.cleaning import HeldImage
from skep.model.disks.disks import FULL_PERCENT, DiskUse
from skep.model.docker.images import repository
from skep.model.formats.sizes import size_text

GIB = 2**30

RESERVE_PERCENT = 5
RESERVE_BYTES_MAX = GIB
"""The reserve is for the databases and logs on the same disk."""

SHORT_BYTES_MAX = 5 * GIB
"""A large disk with more free space delays no release. The periodic cleaning deals with its level."""

AMPLE_BYTES = 20 * GIB
"""This much free space is ample on a disk of any size."""

INODES_PERCENT_MAX = 99

SIZE_FACTOR = 2
"""A build has its files as a context and as layers. A copy has them as an archive and as layers."""


def reserve_bytes(disk: DiskUse) -> int:
    """The space that no build or copy may take."""
    return min(_share_bytes(disk, RESERVE_PERCENT), RESERVE_BYTES_MAX)


def fits(disk: DiskUse, needed_bytes: int) -> bool:
    """Whether the work leaves the disk its reserve."""
    return disk.free_bytes - needed_bytes >= reserve_bytes(disk) and disk.inode_percent <= INODES_PERCENT_MAX


def is_short(disk: DiskUse, needed_bytes: int) -> bool:
    """Whether the work would leave the disk nearly full."""
    wanted_bytes = min(_share_bytes(disk, 100 - FULL_PERCENT), SHORT_BYTES_MAX)
    return disk.free_bytes - needed_bytes <= wanted_bytes or disk.inode_percent >= FULL_PERCENT


def is_ample(disk: DiskUse, needed_bytes: int) -> bool:
    """Whether the work leaves so much room that other work, which the reading lacks, fits too."""
    wanted_bytes = min(_share_bytes(disk, 50), AMPLE_BYTES)
    return disk.free_bytes - needed_bytes >= wanted_bytes and not is_short(disk, needed_bytes)


def _share_bytes(disk: DiskUse, percent: int) -> int:
    return (disk.used_bytes + disk.free_bytes) * percent // 100


def size_of(build: str, held: Sequence[HeldImage]) -> int:
    """The size of a build in bytes, or else that of its service's largest one. 0 if the node has neither."""
    same = [image for image in held if build in image.tags]
    related = [image for image in held if repository(build) in map(repository, image.tags)]
    return max((image.size_bytes for image in same or related), default=0)


def refusal(host: str, disk: DiskUse, needed_bytes: int) -> str:
    """Say why work does not fit on a host, and what helps."""
    if disk.inode_percent > INODES_PERCENT_MAX:
        lack = "has nearly no inodes left"
    else:
        lack = f"has {size_text(disk.free_bytes)} free, and needs {size_text(needed_bytes + reserve_bytes(disk))}"
    return f"the disk of {host} {lack}. Enlarge it, or free space: `docker system df` there shows what takes it"


def way_to_give_up(image: HeldImage, needed_by: str, containers: Sequence[str]) -> str:
    """Advise on a build that stays only because no repository has it. The `containers` of ended tasks hold it."""
    commands = [f"docker rm {' '.join(id[:12] for id in containers)}"] if containers else []
    commands.append(f"docker rmi {' '.join(image.tags)}")
    return (
        "skep removes the builds of earlier revisions only if their stack's `backup` has saved them. "
        f"To give up the oldest, and with it {needed_by}, run this there: `{suggest.chain(*commands)}`"
    )
