"""Decides whether a fill fits on a node's disk, which keeps the same reserve as for a build."""

from dataclasses import replace

from skep.model.disks.disks import DiskUse
from skep.model.doctor.doctor import NoReport, Obstacle
from skep.model.formats.sizes import size_text
from skep.model.unsaved import FillSize
from skep.planner.disks.room import fits, refusal


def fault(node: str, disk: DiskUse | NoReport, size: FillSize) -> str:
    """Why the copy does not fit on the node of this name, and what helps. "" if nothing shows that."""
    if isinstance(disk, NoReport):
        is_full = disk.obstacle is Obstacle.NO_SPACE
        return f"the disk of node {node} is full. Enlarge it, or free space" if is_full else ""
    after = replace(disk, inodes_free=max(0, disk.inodes_free - size.files))
    if fits(after, size.size_bytes):
        return ""
    return f"the copy takes {size_text(size.size_bytes)}, and {refusal(f'node {node}', after, size.size_bytes)}"
