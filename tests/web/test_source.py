"""Commits and the problems of the git source in a real browser."""

import pytest
from playwright.sync_api import Page, expect

from skep.api.access import Role
from skep.model.installation.installed import ExpectedServers
from tests.sim import stack_files
from tests.sim.source.followed import add_source
from tests.web.browser import PHONE
from tests.web.looks import assert_usable_in_all_looks
from tests.web.site import SHOP, Site
from tests.web.test_actions import button, confirm, plan_of
from tests.web.test_details import region

pytestmark = pytest.mark.slow

MARKUP = "<img src=x> & more"


def test_a_viewer_follows_a_good_and_a_broken_commit(page: Page, site: Site) -> None:
    git = site.sim.git
    with site.server_stopped():
        add_source(site.sim)
    first = git.push(SHOP)[:8]
    site.open(page, role=Role.VIEWER)
    expect(page.locator("#source")).to_be_hidden()
    site.call(site.core.installation.servers.expect, ExpectedServers(setup=dict(git.setup)))
    site.skip(150)
    expect(page.locator(".stack-row", has_text="shop")).to_contain_text(f"commit {first}")
    page.locator("#source").click()
    good = git.push(stack_files.shop(stack_files.service("api"), stack_files.service("db")), subject=MARKUP)[:8]
    site.skip(150)
    expect(region(page, "Stacks")).to_contain_text(f"shopsynced{good}{good}")
    expect(region(page, "Details")).to_contain_text(f"{good} {MARKUP}")
    expect(button(page, "Pause…")).to_have_count(0)

    region(page, "Stacks").get_by_role("link").click()
    expect(page.locator(".detail-facts")).to_contain_text(f"commit {good}")
    broken = git.push(unreadable={"shop": MARKUP})[:8]
    site.skip(150)
    expect(region(page, "Source")).to_contain_text(f"{broken}Statefailed")
    assert_usable_in_all_looks(page)
    page.locator(".brand").click()
    problem = page.locator(".problem", has_text=broken)
    expect(problem).to_contain_text(MARKUP)
    assert_usable_in_all_looks(page)
    problem.get_by_role("link").click()
    expect(region(page, "Status")).to_contain_text(f"{broken} has failed for shop")
    expect(region(page, "Stacks")).to_contain_text(f"shopfailed{broken}{good}")
    assert_usable_in_all_looks(page)


def test_the_source_is_paused_and_its_resume_shows_the_waiting_commit(page: Page, site: Site) -> None:
    git = site.sim.git
    with site.server_stopped():
        add_source(site.sim)
    git.push(SHOP)
    site.call(site.core.installation.servers.expect, ExpectedServers(setup=dict(git.setup)))
    site.skip(150)
    page.set_viewport_size(PHONE)
    site.open(page, "#/service/shop_api")
    crumbs = page.locator("#breadcrumbs")
    expect(crumbs.locator(":visible")).to_have_text(["shop"])
    assert crumbs.evaluate("crumbs => crumbs.scrollWidth <= crumbs.clientWidth")
    page.get_by_role("link", name="Source").click()
    confirm(plan_of(page, "Pause…", "deploys no commit"), "Pause the source")
    waiting = git.push(stack_files.shop(stack_files.service("api", replicas=3), stack_files.service("db")))[:8]
    site.skip(150)
    assert site.view("workload/shop_api").desired == 2

    dialog = plan_of(page, "Resume…", f"Commit{waiting}", "2 → 3")
    assert_usable_in_all_looks(page)
    confirm(dialog, "Resume the source")
    site.skip(150)
    expect(region(page, "Stacks")).to_contain_text(f"shopsynced{waiting}")
