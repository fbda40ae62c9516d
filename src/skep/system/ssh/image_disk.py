"""Shell code that measures the disk of a host's images without a container, and the reader of its output."""

from skep.model.disks.disks import STAT_FORMAT, DiskUse, disk_of_stat
from skep.model.errors import RejectedError

FIND_FOLDER = r"""
about=$(timeout 30 docker info --format '{{.Swarm.NodeID}}|{{.DriverStatus}}|{{.DockerRootDir}}') || exit
node=${about%%|*}
folder=${about##*|}
case $about in *io.containerd.snapshotter*)
    store=$(containerd config dump 2>/dev/null | sed -n 's/^root = .\(.*\).$/\1/p')
    [ ! -d "$store/io.containerd.content.v1.content/blobs" ] || folder=$store
esac
"""
"""Sets `node` to the host's ID in its Swarm, and `folder` to a folder on the disk of the images.

The system's containerd keeps its image store outside of Docker's folder.
"""

MEASURE = f"""{FIND_FOLDER}stat -f -c '{STAT_FORMAT}' "$folder/"\n"""


def read_disk(line: str) -> DiskUse:
    """Parse a line in `STAT_FORMAT`. Raises RejectedError."""
    try:
        return disk_of_stat([int(word) for word in line.split()[1:]])
    except ValueError:
        raise RejectedError(f"cannot read the measurement of a disk: {line!r}") from None
