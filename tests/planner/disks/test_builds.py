"""The builds that backups may need, and the room that builds need."""

from dataclasses import replace

import pytest

from skep.model.builds.build_record import image_of
from skep.model.builds.saved_builds import BuildBackupRecord
from skep.model.disks.cleaning import HeldImage
from skep.model.disks.disks import DiskUse
from skep.model.stack_backups.stack_transfers import StackTransfer, StackTransferKind, StackTransferRecord
from skep.planner.disks import room
from skep.planner.disks.builds import backup_needs

OLD = image_of("my_shop/web", "old")
HELD = [
    HeldImage("old", (OLD,), created_s=1000),
    HeldImage("later", (image_of("my_shop/web", "later"),), created_s=9000),
    HeldImage("other", (image_of("my_shop2/web", "old"),), created_s=1000),
]
BACKUP = StackTransfer("1", StackTransferKind.BACKUP, "my_shop", "prod", "offsite", created_s=2000)
CHECKED = BuildBackupRecord("prod", "offsite", checked_s=3000)


@pytest.mark.parametrize(
    ("record", "needed"),
    [
        (None, [OLD]),
        (CHECKED, []),
        (replace(CHECKED, checked_s=1500), [OLD]),
        (replace(CHECKED, repository="another"), [OLD]),
        (replace(CHECKED, failures=1), [OLD]),
        (replace(CHECKED, failures=1, snapshots={OLD: "1"}), []),
    ],
)
def test_a_backup_keeps_older_builds_until_they_are_saved(record: BuildBackupRecord | None, needed: list[str]) -> None:
    for transfers in (StackTransferRecord("my_shop", (BACKUP,)), StackTransferRecord("my_shop", last_good=BACKUP)):
        assert [need.image for need in backup_needs(HELD, transfers, record)] == needed


@pytest.mark.parametrize(
    ("size_gib", "free_gib", "inodes_free", "verdicts"),
    [
        (20, 11, 100, "ample fits"),
        (20, 10, 100, "fits"),
        (20, 4, 100, "short fits"),
        (20, 1, 100, "short"),
        (1000, 30, 100, "ample fits"),
        (1000, 2, 100, "short fits"),
        (20, 19, 10, "short fits"),
        (20, 19, 0, "short"),
    ],
)
def test_room_for_one_gib(size_gib: int, free_gib: int, inodes_free: int, verdicts: str) -> None:
    disk = DiskUse(size_gib * room.GIB, (size_gib - free_gib) * room.GIB, free_gib * room.GIB, 100, inodes_free)
    rules = {"ample": room.is_ample, "short": room.is_short, "fits": room.fits}
    assert [name for name, holds in rules.items() if holds(disk, room.GIB)] == verdicts.split()
