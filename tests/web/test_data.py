"""The list of all data in a real browser."""

import re
from dataclasses import replace

import pytest
from playwright.sync_api import Locator, Page, expect

from skep.api.access import Role
from skep.model.backup_policy import StackPolicy
from skep.model.stack_backups.stack_transfers import StackTransferKind, StackTransferRequest
from skep.model.volume_backups.transfers import TransferKind, TransferRequest
from tests.sim import stack_files
from tests.web.looks import assert_usable_in_all_looks
from tests.web.site import Site
from tests.web.test_details import region
from tests.web.test_transfers import finish, open_shop
from tests.web.test_volumes import DATA

pytestmark = pytest.mark.slow

PATH = {"Type": "bind", "Source": "/srv/<b>uploads", "Target": "/uploads"}
POLICY = StackPolicy("offsite")
LATER = DATA | {"Source": "shop_later", "Target": "/later"}


def test_a_viewer_sees_which_data_is_backed_up_and_proven(page: Page, site: Site) -> None:
    def deploy(*mounts: dict[str, str], backup: StackPolicy | None = POLICY) -> None:
        shop = stack_files.shop(stack_files.service("api", Mounts=[PATH]), stack_files.service("db", Mounts=[*mounts]))
        site.deploy(replace(shop, contents=replace(shop.contents, backup=backup, backup_off=not backup)))
        site.settle()

    def run(kind: str) -> None:
        site.call(site.core.sets.start, StackTransferRequest(StackTransferKind(kind), "shop", "ann"))
        site.skip(30)
        assert site.call(site.core.sets.get, "shop", wait_s=60).state == "succeeded"

    def column(title: str) -> Locator:
        return page.locator(f"td[data-label='{title}']")

    open_shop(site)
    deploy(DATA, backup=None)  # a stack with backups gets no new host folder
    deploy(DATA)
    site.open(page, role=Role.VIEWER)
    page.get_by_role("link", name="Data", exact=True).click()
    expect(page.get_by_role("rowheader")).to_have_text([PATH["Source"], "shop_data"])
    expect(column("Last backup")).to_have_text(["none", "none"])
    losses = region(page, "A dead host would lose")
    expect(losses).to_contain_text("all of shop_data (no backup)")
    run("backup")
    expect(losses).to_contain_text(re.compile(r"uploads \(no backup\), \d+ (s|min) of files"))
    expect(column("Last backup")).to_contain_text(["none", "ago"])
    expect(column("Proof")).to_have_text(["none", "none"])
    run("drill")
    expect(column("Proof")).to_contain_text(["none", "files restored"])
    expect(column("Proof").last).not_to_contain_text("earlier")
    site.call(site.core.transfers.start, TransferRequest(TransferKind.BACKUP, "shop_data", "ann"))
    assert finish(site).state == "succeeded"
    expect(column("Last backup").last).to_contain_text("without its stack")
    expect(column("Proof").last).to_contain_text("from an earlier backup")

    deploy(DATA, LATER)
    expect(page.get_by_role("rowheader")).to_have_text([PATH["Source"], "shop_later", "shop_data"])
    expect(column("Proof")).to_contain_text(["none", "none", "files restored"])
    expect(page.locator(".section-summary")).to_have_text("1 of 3 backed up, 1 restored in a drill")
    expect(page.locator("main").get_by_role("button")).to_have_count(0)
    assert_usable_in_all_looks(page)
