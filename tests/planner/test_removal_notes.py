"""The notes on what a stack's removal leaves."""

from types import SimpleNamespace

import pytest

from skep.model.spec import Mount
from skep.model.stack_backups.stack_transfers import SavedDump, StackTransferRecord
from skep.model.suggest import SiteKind
from skep.planner.stacks.removal import backup_notes, folder_notes, volume_notes


def mounting(*volumes: str) -> SimpleNamespace:
    return SimpleNamespace(mounts=[Mount("volume", f"/{name}", name) for name in volumes])


@pytest.mark.parametrize(
    ("site", "command"),
    [(SiteKind.FOLDER, "`skep deploy`"), (SiteKind.BEFORE_GIT, "`skep install`"), (SiteKind.GIT, "`skep source sync`")],
)
def test_an_installation_is_told_what_revives_the_stack(site: SiteKind, command: str) -> None:
    [note] = folder_notes(site, "shop")
    assert "stacks/shop" in note
    assert command in note


def test_a_stack_that_leaves_nothing_gets_no_note() -> None:
    own = [mounting("")]  # an anonymous volume
    notes = [*folder_notes(SiteKind.PLAIN, "shop"), *backup_notes(StackTransferRecord("shop"), own)]
    assert [*notes, *volume_notes(own, [])] == []


def test_the_deletion_of_a_shared_volume_is_not_offered() -> None:
    unused, shared = volume_notes([mounting("shop_data", "media")], [mounting("media")])
    assert "`skep volume rm shop_data`" in unused
    assert "media" not in unused
    assert shared.endswith("other services use: media")


def test_dumps_without_a_complete_backup_are_named() -> None:
    dump = SavedDump("shop", "db", "shop_data", "prod", "a", "offsite", "1a2b", 1.0)
    [note] = backup_notes(StackTransferRecord("shop", newer_dumps=(dump,)), [])
    assert "stay in offsite" in note
