"""Pushes that change a service with a domain."""

import asyncio
import json

import pytest

from skep.model.spec import StackSpec
from tests.sim.domain_site import DOMAIN, PROXY_FILE, DomainSite, web
from tests.sim.source.followed import Followed, scenario, stack_from

pytestmark = pytest.mark.slow

PROXY = stack_from("proxy", json.dumps(PROXY_FILE))


def shop(version: str) -> StackSpec:
    return stack_from("shop", json.dumps({"services": {"web": web(version)}}))


@scenario
async def test_a_commit_that_takes_a_domain_down_is_rolled_back(site: Followed) -> None:
    domain = DomainSite(site.sim)
    crashes = asyncio.create_task(domain.crash_containers())
    assert await site.push(PROXY, shop("1")) == "synced"
    for version, cause in (("crash8", "a new container has crashed"), ("deaf", f"{DOMAIN} has not answered")):
        assert await site.push(PROXY, shop(version)) == "failed"
        assert (cause in await site.detail(), domain.versions()) == (True, {"1"})
    assert await site.push(PROXY, shop("2")) == "synced"
    crashes.cancel()


@scenario
async def test_a_commit_names_the_domain_that_has_no_certificate_yet(site: Followed) -> None:
    DomainSite(site.sim)
    site.sim.url_probes.is_trusted = False
    assert await site.push(PROXY, shop("1")) == "synced"
    await site.sleep(60)
    assert await site.detail() == f"not yet seen to answer: {DOMAIN}"
