"""The volumes of a service and of a stack in a real browser."""

import pytest
from playwright.sync_api import Page, expect

from skep.model.views.volume_views import VolumeRequest
from tests.sim import stack_files
from tests.web.looks import assert_usable_in_all_looks
from tests.web.site import Site

pytestmark = pytest.mark.slow

DATA = {"Type": "volume", "Source": "shop_data", "Target": "/data"}


def test_a_service_shows_the_volume_that_it_waits_for(page: Page, site: Site) -> None:
    site.deploy(stack_files.shop(stack_files.service("api", replicas=2), stack_files.service("db", Mounts=[DATA])))
    site.settle()
    home, volumes = site.node_of("shop_db.1"), page.get_by_role("region", name="Volumes", exact=True)
    site.open(page, "#/stack/shop")
    expect(volumes).to_contain_text(f"shop_data on {home.name}pinned")
    assert_usable_in_all_looks(page)

    page.evaluate("location.hash = '#/service/shop_db'")
    swarm = site.call(site.world.swarms)[0]
    site.call(lambda: swarm.update_node(home.node_id, swarm.nodes[home.node_id].version, "drain", None, None))
    site.skip(60)
    expect(volumes).to_contain_text(f"shop_data on {home.name}unavailable")
    expect(page.get_by_role("region", name="Status")).to_contain_text("Waits for volume shop_data")
    assert_usable_in_all_looks(page)

    other = next(node.name for node in site.overview().nodes if node.id != home.id)
    site.call(site.core.volumes.pin, VolumeRequest("shop_data", "ann", accepted_losses=("shop_data",)), other)
    expect(volumes.get_by_role("link")).to_have_text(["shop_data", other])
