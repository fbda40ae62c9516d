"""Pushes that move a domain between stacks, or that give two stacks the same routes."""

from typing import Any

import pytest

from skep.model.spec import StackSpec
from tests.sim.source.followed import BOB, Followed, scenario, stack


def routed(name: str, domain: str) -> StackSpec:
    settings: dict[str, Any] = {"x-skep": {"domain": domain, "port": 80}}
    return stack(name, **settings)


@pytest.mark.slow
@scenario
async def test_one_push_moves_or_swaps_domains(site: Followed) -> None:
    site.swarm.objects.create("network", {"Name": "proxy", "Driver": "overlay"})
    await site.install(routed("blog", "b.test"), routed("shop", "a.test"))
    for blog, shop in (("a.test", "b.test"), ("b.test", "c.test")):
        site.git.push(routed("blog", blog), routed("shop", shop))
        assert await site.actions() == {"blog": "deploy", "shop": "deploy"}
        await site.sleep(30)
        assert [view.hosts for view in await site.core.deliveries.views()] == [(blog,), (shop,)]


@scenario
async def test_plan_and_events_of_a_push_name_a_clash(site: Followed) -> None:
    labels = {"labels": {"traefik.http.services.shop.loadbalancer.server.port": "80"}}
    await site.source.pause(BOB)
    site.git.push(stack("shop", deploy=labels), stack("staging", deploy=labels))
    assert ["both define" in note for row in (await site.source.plan("")).stacks for note in row.notes] == [True, True]
    await site.source.resume(BOB)
    await site.result()
    events = site.core.event_log.since(0, "source/managers")
    assert any("staging_web and shop_web both define" in event.message for event in events)
