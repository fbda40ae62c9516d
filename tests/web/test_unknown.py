"""The page of a server that cannot read its Swarm, in a real browser."""

import pytest
from playwright.sync_api import Page, expect

from tests.web.looks import assert_usable_in_all_looks
from tests.web.site import Site

pytestmark = pytest.mark.slow


def test_a_server_that_starts_in_an_outage_counts_nothing(page: Page, site: Site) -> None:
    with site.server_stopped():
        [manager] = site.call(site.world.group, "managers")
        site.call(site.world.cut, manager, 3600)
    site.skip(30)
    assert all(service.stale for service in site.overview().services)
    site.open(page)
    expect(page.locator(".totals")).to_contain_text("ReplicasunknownNodesunknown")
    assert_usable_in_all_looks(page)
    for route, count in {"service/web": "?/3", "stack/shop": "?/3", "group/workers": "?/2"}.items():
        page.evaluate("route => location.hash = `#/${route}`", route)
        expect(page.locator("h1")).to_contain_text(route.partition("/")[2])
        expect(page.locator(".screen-header .count")).to_have_text(count)
