"""Rounds on a site with domains: the plan names their outages, and each proxy serves again before the next turn."""

import pytest

from skep.model.maintenance import RoundStep, Work
from tests.sim.maintenance.maintained import Fleet, maintained
from tests.sim.own_hosts import A, B, C

pytestmark = pytest.mark.slow

REBOOT = Work(reboot="always")

PROXY = """
services:
  traefik:
    image: web:1
    ports: [{target: 443, published: 443, mode: host}]
    networks: [proxy]
    volumes: [certificates:/certificates]
    deploy: {mode: MODE, placement: {constraints: [node.role==manager]}}
networks:
  proxy: {name: proxy}
volumes:
  certificates:
"""
SHOP = """
services:
  web:
    image: web:1
    healthcheck: {test: "true"}
    deploy: {replicas: 2}
    x-skep: {domain: shop.test, port: 8080}
"""


async def open_site(fleet: Fleet, mode: str) -> None:
    """DNS leads to one host with a proxy."""
    probes = fleet.sim.url_probes
    probes.sites["https://shop.test/"] = lambda: 200 if fleet.replicas("shop_web") else 503
    probes.is_up = lambda address: address in fleet.replicas("proxy_traefik")
    await fleet.deploy("proxy", PROXY.replace("MODE", mode))
    probes.dns["shop.test"] = max(fleet.replicas("proxy_traefik"))
    await fleet.deploy("shop", SHOP)
    await fleet.clock.sleep(60)


def test_a_plan_names_the_turn_of_the_only_proxy() -> None:
    async def test(fleet: Fleet) -> None:
        await open_site(fleet, "replicated")
        [host] = fleet.replicas("proxy_traefik")
        plan = await fleet.rounds.plan(fleet.request(REBOOT))
        [outage] = plan.domain_outages
        assert (outage.domain, outage.node, outage.service) == ("shop.test", host, "proxy_traefik")
        assert ([url.state for url in plan.urls], plan.obstacles) == (["answering"], ())
        await fleet.start(REBOOT, nodes=(host,))
        assert ((await fleet.result()).state, fleet.events("NeedsYou")) == ("succeeded", [])

    maintained(test)


def test_a_proxy_serves_again_before_the_next_one_stops() -> None:
    async def test(fleet: Fleet) -> None:
        await open_site(fleet, "global")
        plan = await fleet.rounds.plan(fleet.request(REBOOT))
        assert (plan.domain_outages, plan.proxy_nodes, plan.obstacles) == ((), (A, B, C), ())
        await fleet.start(REBOOT, nodes=(B, C))
        await fleet.reach(RoundStep.REBOOT, B)
        fleet.sim.url_probes.uncertified.add(B)
        await fleet.until(lambda round: f"shop.test through the proxy on node {B} (untrusted" in round.message)
        await fleet.clock.sleep(30)
        assert fleet.replicas("proxy_traefik") == {A: 1, B: 1, C: 1}
        assert fleet.order == [B]
        fleet.sim.url_probes.uncertified.clear()
        assert ((await fleet.result()).state, fleet.order, fleet.events("NeedsYou")) == ("succeeded", [B, C], [])

    maintained(test)
