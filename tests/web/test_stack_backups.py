"""The last set and proof of a stack in a real browser."""

from dataclasses import replace

import pytest
from playwright.sync_api import Page, expect

from skep.model.backup_policy import StackPolicy
from skep.model.stack_backups.stack_transfers import StackTransferKind, StackTransferRequest
from tests.sim import stack_files
from tests.web.looks import assert_usable_in_all_looks
from tests.web.site import Site
from tests.web.test_details import region
from tests.web.test_transfers import FOR_EVER_S, SCREEN, open_shop
from tests.web.test_volumes import DATA

pytestmark = pytest.mark.slow


def test_a_stack_and_its_volume_follow_backups_and_drills(page: Page, site: Site) -> None:
    def start(kind: str, wait_s: float = 60) -> str:
        site.call(site.core.sets.start, StackTransferRequest(StackTransferKind(kind), "shop", "ann"))
        site.skip(30)
        return site.call(site.core.sets.get, "shop", wait_s=wait_s).set_id[:8]

    open_shop(site)
    shop = stack_files.shop(stack_files.service("api", replicas=2), stack_files.service("db", Mounts=[DATA]))
    site.deploy(replace(shop, contents=replace(shop.contents, backup=StackPolicy("offsite", drill="0 5 * * 0"))))
    site.settle()
    site.open(page, "#/stack/shop")
    backups = region(page, "Backups of stack shop")
    expect(backups).to_contain_text("Last backupnoneProvennever")
    expect(backups).to_contain_text("drills run every Sunday at 05:00 UTC")
    expect(backups).to_contain_text(start("backup"))
    expect(region(page, "A dead host would lose")).to_contain_text("of files")
    start("drill")
    expect(backups).to_contain_text("files restored in")
    assert_usable_in_all_looks(page)

    region(page, "Volumes").get_by_role("link", name="shop_data").click()
    expect(region(page, "Status")).to_contain_text("Backed up with stack shop")
    expect(backups).to_contain_text("files restored in")
    site.world.restic.pass_s = site.world.restic.last_pass_s = FOR_EVER_S
    expect(backups).to_contain_text(f"Drilling backup {start('drill', wait_s=0)}")
    assert site.call(site.core.sets.get, "shop").is_active
    assert_usable_in_all_looks(page)


def test_a_volume_shows_the_failed_backup_of_an_abandoned_release(page: Page, site: Site) -> None:
    def deploy(image: str) -> None:
        shop = stack_files.shop(stack_files.service("api", image, replicas=2), stack_files.service("db", Mounts=[DATA]))
        site.deploy(replace(shop, contents=replace(shop.contents, backup=StackPolicy("offsite", before_release=True))))
        site.skip(120)

    open_shop(site)
    deploy("web:1")
    site.world.restic.repository.full = True
    deploy("web:2")
    deploy("web:1")
    site.open(page, SCREEN)
    expect(region(page, "Status")).to_contain_text("The next good backup ends this problem")
