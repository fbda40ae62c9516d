"""The link to a service's URL in a real browser."""

from dataclasses import replace

import pytest
from playwright.sync_api import Page, expect

from skep.model.stack import ServiceOptions
from tests.sim.stack_files import service, shop
from tests.web.looks import assert_usable_in_all_looks
from tests.web.site import Site

pytestmark = pytest.mark.slow

URL = "https://shop.example.org/health"


@pytest.mark.parametrize("route", ["#/stack/shop", "#/service/shop_api"])
def test_the_url_is_a_link_with_its_last_result(page: Page, site: Site, route: str) -> None:
    status = 200
    site.sim.url_probes.sites[URL] = lambda: status
    site.deploy(shop(replace(service("api", replicas=2), options=ServiceOptions(url=URL)), service("db")))
    site.settle()
    site.open(page, route)
    expect(page.get_by_role("link", name="shop.example.org")).to_have_attribute("href", URL)
    expect(page.locator(".domain-result")).to_have_text("answers")
    status = 502
    site.call(site.core.urls.probe, ["shop_api"])
    expect(page.locator(".domain-result")).to_have_text("does not answer: HTTP 502")
    expect(page.locator(".status-headline").first).to_contain_text("shop.example.org does not answer")
    expect(page.locator(".status-headline .ok")).to_have_count(0)
    expect(page.locator(".domain-history summary")).to_contain_text("1 outage")
    expect(page.locator(".domain-history li:has(.was-release)")).to_contain_text(["generation 2", "generation 1"])
    stack = site.view("stack/shop")
    assert [(url.service, url.state) for url in stack.urls] == [("shop_api", "failing")]
    assert_usable_in_all_looks(page)
