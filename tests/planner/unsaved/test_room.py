"""A fill fits if its node's disk keeps a reserve of space and inodes."""

import pytest

from skep.model.disks.disks import DiskUse
from skep.model.doctor.doctor import NoReport, Obstacle
from skep.model.unsaved import FillSize
from skep.planner.unsaved.room import fault

MIB = 2**20
DISK = DiskUse(1000 * MIB, 850 * MIB, 150 * MIB, inodes=1000, inodes_free=500)


@pytest.mark.parametrize(
    ("disk", "size", "told"),
    [
        (DISK, FillSize(100 * MIB, 400), ""),
        (
            DISK,
            FillSize(101 * MIB, 1),
            "the copy takes 101MiB, and the disk of node a has 150MiB free, and needs 151MiB",
        ),
        (DISK, FillSize(4 * MIB, 600), "the copy takes 4MiB, and the disk of node a has nearly no inodes left"),
        (DiskUse(1000 * MIB, 0, 1000 * MIB), FillSize(MIB, 600), ""),
        (NoReport(Obstacle.NO_SPACE, "the job cannot start"), FillSize(), "the disk of node a is full"),
        (NoReport(Obstacle.NO_IMAGE, "the job cannot start"), FillSize(), ""),
    ],
)
def test_a_copy_must_leave_the_reserve(disk: DiskUse | NoReport, size: FillSize, told: str) -> None:
    assert fault("a", disk, size).partition(". ")[0] == told
