"""How a set of one stack is fitted to the volumes of another."""

import pytest

from skep.model.backup_policy import StackPolicy
from skep.model.errors import NotFoundError, RefusedError
from skep.model.restic.backup_sets import BackupSet, Part
from skep.model.restic.restic import Listing
from skep.model.spec import Mount, WorkloadSpec
from skep.planner.stack_backups.choice import chosen_set
from skep.planner.stack_backups.other_stacks import offered_to, translated
from skep.planner.volume_backups.members import CoveredStack, Member


def copy_with(**volumes: str) -> CoveredStack:
    """The stack `copy`, whose service `db` mounts each volume at its path."""
    mounts = tuple(Mount("volume", path, volume) for volume, path in volumes.items())
    services = {"db": WorkloadSpec(name="copy_db", image="db:1", count=1, mounts=mounts)}
    return CoveredStack("prod", "copy", StackPolicy(""), tuple(map(Member, volumes)), (), services)


def set_with(**volumes: str) -> BackupSet:
    parts = tuple(Part(volume, f"of-{volume}", mount=path and f"db:{path}") for volume, path in volumes.items())
    return BackupSet("0123456789abcdef", "shop", 1.0, parts, cluster="prod")


@pytest.mark.parametrize(
    ("old", "new", "sources"),
    [
        ({"shop_a": "/a", "shop_b": "/b"}, {"copy_a": "/b", "copy_b": "/a"}, {"copy_a": "shop_a", "copy_b": "shop_b"}),
        ({"shop_a": "/a", "shop_b": "/b"}, {"copy_b": "/b", "copy_c": "/c"}, {"copy_b": "shop_b"}),
        ({"shop_a": ""}, {"shop_a": "/a"}, {"shop_a": "shop_a"}),
        ({"shop_a": "/a"}, {"copy_a": "/b", "shop_a": "/a"}, {"copy_a": "shop_a"}),
        ({"named": "/a"}, {"copy_a": "/a"}, {"copy_a": "named"}),
        ({"named": ""}, {"copy_named": "/a"}, {"copy_named": "named"}),
        ({"named": "/a", "shop_a": "/b"}, {"copy_a": "/a"}, {"copy_a": "shop_a"}),
    ],
)
def test_volumes_match_by_key_then_by_name_then_by_mount_point(
    old: dict[str, str], new: dict[str, str], sources: dict[str, str]
) -> None:
    backup, warnings = translated(set_with(**old), copy_with(**new))
    assert {part.volume: part.source for part in backup.parts} == sources
    assert all(part.snapshot == f"of-{part.source}" for part in backup.parts)
    assert [warning.split()[1] for warning in warnings] == [name for name in old if name not in sources.values()]


def test_a_set_without_a_match_names_its_keys() -> None:
    with pytest.raises(RefusedError, match=r"no volume of stack copy matches .* deploy it: data, uploads$"):
        translated(set_with(shop_data="/a", shop_uploads="/b"), copy_with(copy_files="/c"))


def test_dumps_and_images_get_the_names_of_the_new_services() -> None:
    backup = BackupSet("1", "shop", 1.0, (Part("shop_data", "2", dumped_by="shop_db"),), images={"shop_db": "db:1"})
    backup, _ = translated(backup, copy_with(copy_data="/data"))
    assert (backup.parts[0].dumped_by, backup.images) == ("copy_db", {"copy_db": "db:1"})


def test_no_advice_restores_the_source_itself() -> None:
    found = offered_to(Listing((), "", (set_with(shop_data="/a"),)), "copy")
    with pytest.raises(NotFoundError, match="run `skep stack restore copy --stack shop --at 01234567`"):
        chosen_set(found, "staging", "shop", "offsite")
