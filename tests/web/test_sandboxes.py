"""A rescue in a real browser."""

import pytest
from playwright.sync_api import Page, expect

from skep.model.stack_backups.stack_transfers import StackTransferKind, StackTransferRequest
from skep.model.views.views import Caller
from tests.web.looks import assert_usable_in_all_looks
from tests.web.site import Site
from tests.web.test_transfers import open_shop

pytestmark = pytest.mark.slow


def test_a_rescue_stands_apart_with_its_age_and_its_removal_asks(page: Page, site: Site) -> None:
    open_shop(site)
    site.call(site.core.sets.start, StackTransferRequest(StackTransferKind.BACKUP, "shop", "ann"))
    site.skip(60)
    site.open(page, "#/")
    request = StackTransferRequest(StackTransferKind.RESTORE, "shop", "ann", selected=("db",))
    site.call(site.core.rescues.start, "rescue", request, Caller("ann"))
    site.skip(180)

    expect(page.locator(".stack-row").last).to_contain_text("rescue 1 of 1 ready rescue of shop, 3 min old")
    expect(page.get_by_role("heading", level=1)).to_have_text("All 3 services are ready")
    assert_usable_in_all_looks(page)

    page.locator(".stack-row").get_by_role("link", name="rescue").click()
    expect(page.locator("main")).to_contain_text("rescue of shop, 3 min old")
    assert_usable_in_all_looks(page)
    page.get_by_role("button", name="Remove…").click()
    expect(page.get_by_role("dialog")).to_contain_text("deletes its volumes")
