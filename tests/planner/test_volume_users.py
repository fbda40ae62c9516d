"""The account of a service's new user, and the files of a volume that it cannot write."""

from dataclasses import replace

import pytest

from skep.model.spec import Mount, WorkloadSpec
from skep.model.volumes.owners import ImageFile, OwnedFile, VolumeOwners
from skep.planner.volumes.users import GROUP, PASSWD, Account, account_of, lockout, refusal, successors

ROOTS = OwnedFile(".", 0, 0, 0o755, is_folder=True)
OPEN = replace(ROOTS, mode=0o777)
IMAGE = {
    PASSWD: ImageFile(ROOTS, "root:x:0:0::/:\nbroken\nodd:x:²:1::/:\nnode:x:1000:100::/:\n"),
    GROUP: ImageFile(ROOTS, "users:x:100:\nwww:x:33:other,node\n"),
}
NODE = Account(1000, 100, frozenset({100, 33}))
UPLOADS = Mount("volume", "/uploads", "shop_uploads")
WEB = WorkloadSpec("shop_web", "web:1", 1, mounts=(UPLOADS,))


@pytest.mark.parametrize(
    ("user", "groups", "expected"),
    [
        ("node", (), NODE),
        ("1000", (), NODE),
        ("node:www", (), Account(1000, 33, frozenset({33}))),
        ("7", (), Account(7, 0, frozenset({0}))),
        ("7:8", ("www", "9"), Account(7, 8, frozenset({8, 33, 9}))),
        ("nobody", (), None),
        ("odd", (), None),
        ("node:nogroup", (), None),
    ],
)
def test_a_user_is_resolved_as_docker_does(user: str, groups: tuple[str, ...], expected: Account | None) -> None:
    assert account_of(user, groups, IMAGE) == expected


@pytest.mark.parametrize(
    ("file", "is_locked"),
    [
        (OwnedFile("a", 0, 0, 0o755, is_folder=True), True),
        (OwnedFile("app.db", 0, 0, 0o644, is_folder=False), True),
        (OwnedFile("a", 0, 33, 0o757, is_folder=True), True),
        (OwnedFile("a", 0, 0, 0o776, is_folder=True), True),
        (OwnedFile("a", 0, 33, 0o770, is_folder=True), False),
        (OwnedFile("a", 1000, 0, 0o555, is_folder=True), False),
        (OwnedFile("a", 0, 0, 0o666, is_folder=False), False),
        (OwnedFile("lost+found", 0, 0, 0o700, is_folder=True), False),
    ],
)
def test_the_files_below_an_open_top_count(file: OwnedFile, is_locked: bool) -> None:
    assert bool(lockout("shop_web", NODE, UPLOADS, "host1", VolumeOwners((OPEN, file)), IMAGE)) == is_locked


def test_the_images_folder_decides_about_an_empty_volume() -> None:
    own = {"/uploads": ImageFile(replace(ROOTS, uid=1000))}
    assert lockout("shop_web", NODE, UPLOADS, "host1", VolumeOwners((ROOTS,), is_empty=True), own) is None
    assert lockout("shop_web", NODE, UPLOADS, "host1", VolumeOwners((ROOTS,)), own)
    empty = VolumeOwners((OPEN,), is_empty=True)
    found = lockout("shop_web", NODE, UPLOADS, "host1", empty, {"/uploads": ImageFile(ROOTS)})
    assert found and "`RUN chown 1000:100 /uploads`" in refusal("shop", [found], [WEB])


def test_the_refusal_names_the_other_writers() -> None:
    found = lockout("shop_web", NODE, UPLOADS, "host1", VolumeOwners((ROOTS,)), {})
    assert found and "shared with shop_worker" in refusal("shop", [found], [WEB, replace(WEB, name="shop_worker")])


def test_a_renamed_service_follows_its_old_self_and_a_reader_nobody() -> None:
    renamed = replace(WEB, name="shop_app")
    reader = replace(WEB, mounts=(replace(UPLOADS, read_only=True),))
    assert [found.before for found in successors([WEB], [renamed])] == [WEB]
    assert [found.spec for found in successors([WEB], [WEB, renamed])] == [WEB]
    assert [*successors([WEB], [reader])] == []
