"""The change screen of a stack, and the adoption of a stack that runs without skep, in a real browser."""

import re

import pytest
from playwright.sync_api import Page, expect

from skep.model.spec import Key, Kind
from skep.model.stack import NAMESPACE_LABEL
from skep.model.views.views import Caller
from tests.sim import stack_files
from tests.web.browser import ConsoleErrors
from tests.web.looks import assert_usable_in_all_looks
from tests.web.site import SHOP, Site
from tests.web.test_actions import button, plan_of

pytestmark = pytest.mark.slow

GIVE_DOMAIN = """async ([service, name]) => {
    const {store} = await import("/web/core/store.js");
    const url = {service, url: `https://${name}/`, state: "answering", domains: []};
    const set = store.services.set.bind(store.services);
    store.services.set = (id, item) => set(id, id === service ? {...item, url} : item);
    store.services.set(service, store.services.get(service));
}"""
"""The simulated site has no proxy, so its overview has no domains."""


def test_a_tag_and_a_count_change_until_the_next_deploy(page: Page, site: Site, console_errors: ConsoleErrors) -> None:
    console_errors.allow("status of 422")
    site.call(site.core.commands.scale, Key(Kind.WORKLOAD, "shop_db"), 2, Caller("ann"))
    site.call(site.world.registry.update, {"web:1": f"sha256:{'a' * 64}", "web:2": f"sha256:{'b' * 64}"})
    site.open(page, "#/service/shop_api")
    page.get_by_role("link", name="Change…").click()
    tag, plan = page.get_by_label("Image tag of api"), page.get_by_role("group", name="Plan")
    expect(tag).to_be_focused()
    expect(page.get_by_label("Replicas of db")).to_have_value("2")
    expect(page.get_by_text("restores the file's values")).to_be_visible()
    tag.fill("web:2")
    expect(plan).to_contain_text("services.api.tag: must be a tag")
    tag.fill("2")
    page.get_by_label("Replicas of api").fill("3")
    expect(plan).to_contain_text("2 → 3")
    expect(plan).to_contain_text("web:1 → web:2")
    expect(plan).to_contain_text("1 service left unchanged")  # although its tag has moved, and it was scaled
    assert_usable_in_all_looks(page)
    page.get_by_label("Reason").fill("hotfix")
    page.get_by_role("button", name="Change shop").click()
    expect(page).to_have_url(re.compile("#/stack/shop$"))
    site.settle()
    expect(page.locator("h1")).to_have_text("shop 5/5")
    expect(page.get_by_role("region", name="Services")).to_contain_text(f"web:2{'b' * 12}")
    assert site.history("stack/shop")[0].why == "hotfix"

    site.deploy(SHOP)
    site.settle()
    expect(page.locator("h1")).to_have_text("shop 3/3")
    expect(page.get_by_role("region", name="Services")).not_to_contain_text("web:2")


def test_the_fields_follow_a_colleagues_change_and_enter_confirms(page: Page, site: Site) -> None:
    site.open(page, "#/change/shop")
    page.get_by_label("Replicas of api").fill("3")
    for name in ("shop_api", "shop_db"):
        site.call(site.core.commands.scale, Key(Kind.WORKLOAD, name), 4, Caller("ann"))
    expect(page.get_by_label("Replicas of db")).to_have_value("4")
    expect(page.get_by_role("group", name="Plan")).to_contain_text("4 → 3")
    expect(page.get_by_role("button", name="Change shop")).to_be_enabled()
    expect(page.get_by_label("Replicas of api")).to_be_focused()
    page.keyboard.press("Enter")
    expect(page.locator("h1")).to_have_text("shop 7/7")


def test_an_unmanaged_stack_is_listed_with_its_command(page: Page, site: Site) -> None:
    body = stack_files.service("api").body | {"Name": "old", "Labels": {NAMESPACE_LABEL: "<b>old; shop"}}
    site.call(site.world.swarms()[0].services.create, body)
    site.open(page)
    stacks = page.get_by_role("region", name="Not managed by skep")
    expect(stacks.get_by_role("listitem")).to_have_text(
        ["<b>old; shop 1 serviceskep stack deploy -c FILE '<b>old; shop' --adoptAdopt…"]
    )
    assert_usable_in_all_looks(page)
    stacks.get_by_role("link").click()
    expect(page.get_by_label("Stack", exact=True)).to_have_value("<b>old; shop")
    expect(page.get_by_label("Adopt what already runs")).to_be_checked()


def test_a_second_replica_of_a_database_needs_its_name(page: Page, site: Site) -> None:
    data = {"Type": "volume", "Source": "shop_data", "Target": "/var/lib/postgresql/data"}
    stack = stack_files.shop(stack_files.service("db", Mounts=[data]))
    site.deploy(stack)
    site.settle()
    site.open(page, "#/service/shop_db")
    page.get_by_role("link", name="Change…").click()
    page.get_by_label("Replicas of db").fill("2")
    plan, submit = page.get_by_role("group", name="Plan"), button(page, "Change shop")
    expect(plan).to_contain_text("Blocked: the replicas of shop_db would write to shop_data")
    expect(plan).not_to_contain_text("--accept-loss")
    expect(submit).to_have_attribute("aria-disabled", "true")
    page.get_by_label("Type shop_db to accept the loss").fill("shop_bd")
    expect(page.get_by_text("That differs from shop_db.")).to_be_visible()
    page.get_by_label("Type shop_db to accept the loss").fill("shop_db")
    expect(page.get_by_text("That differs from")).to_have_count(0)
    assert_usable_in_all_looks(page)
    submit.click()
    expect(page).to_have_url(re.compile("#/stack/shop$"))
    site.settle()
    expect(page.get_by_role("region", name="Services")).to_contain_text("2/2")


def test_a_low_screen_hides_no_line_of_a_plan(page: Page, site: Site) -> None:
    data = {"Type": "volume", "Source": "shop_data", "Target": "/var/lib/postgresql/data"}
    site.deploy(stack_files.shop(stack_files.service("db", Mounts=[data])))
    site.settle()
    page.set_viewport_size({"width": 375, "height": 667})
    site.open(page, "#/service/shop_db")
    page.get_by_role("button", name="Scale…").click()
    dialog = page.get_by_role("dialog")
    dialog.get_by_label("Replicas").fill("2")
    plan = dialog.get_by_role("group", name="Plan")
    expect(plan).to_contain_text("Blocked:")
    assert plan.evaluate("plan => plan.scrollHeight <= plan.clientHeight")
    expect(dialog.get_by_role("button", name="Scale to 2")).to_be_in_viewport()


def test_a_plan_that_leaves_no_replica_names_the_domain(page: Page, site: Site) -> None:
    outage = "This takes shop.test down"
    site.open(page, "#/change/shop")
    page.evaluate(GIVE_DOMAIN, ["shop_api", "shop.test"])
    plan = page.get_by_role("group", name="Plan")
    page.get_by_label("Replicas of api").fill("1")
    expect(plan).to_contain_text("1 replica to remove")
    expect(plan).not_to_contain_text(outage)
    page.get_by_label("Replicas of api").fill("0")
    expect(plan).to_contain_text(re.compile(f"{outage}.*2 replicas to remove, so none is left"))
    expect(page.locator(".plan-totals", has_text="Replicas")).to_contain_text("2 to remove")
    expect(plan).not_to_contain_text("No replica is replaced")

    page.evaluate("location.hash = '#/stack/shop'")
    for label in ("Stop…", "Remove…"):
        button(plan_of(page, label, outage), "Cancel").click()
    page.evaluate("location.hash = '#/service/shop_api'")
    button(plan_of(page, "Stop…", outage), "Cancel").click()
    dialog = plan_of(page, "Scale…", "unchanged")
    dialog.get_by_label("Replicas").fill("0")
    expect(dialog).to_contain_text(outage)
    dialog.get_by_label("Replicas").fill("1")
    expect(dialog).to_contain_text("1 replica to remove")
    expect(dialog).not_to_contain_text(outage)
