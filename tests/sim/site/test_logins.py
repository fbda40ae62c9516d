"""Closed routes, passwords and the proxy's own files, as the controller handles them."""

import json

import pytest

from skep.model.domains.held_requests import CLOSED_NAME
from skep.model.errors import InvalidError
from skep.model.spec import Key, Kind
from tests.sim.site.held_site import PROXY, HeldSite, held, shop
from tests.sim.site.test_domains import ANN

PASSWORD = "correct horse battery"


def office(**settings: object) -> str:
    own = {"domain": "shop.test/admin", "port": 80, "middlewares": ["login", "office@file"], **settings}
    return json.dumps({"services": {"admin": {"image": "web:1", "x-skep": own}}})


def test_a_path_is_closed_before_its_service_exists_and_until_its_name_is_gone() -> None:
    async def story(site: HeldSite) -> None:
        services = site.site.swarm.services
        site.probes.sites["https://shop.test/admin/"] = lambda: 403
        await site.send("office", office())
        await site.when(lambda: services.find("office_admin"))
        assert services.find(CLOSED_NAME)
        services.remove(services.find(CLOSED_NAME).id)
        await site.when(lambda: services.find(CLOSED_NAME))
        await site.core.commands.delete(Key(Kind.STACK, "office"), ANN)
        await site.life.kill()
        await site.begin()
        await site.clock.sleep(120)
        assert (services.find("office_admin"), bool(services.find(CLOSED_NAME))) == (None, True)
        await site.deploy("shop", shop("1", settings={"domain": "blog.test"}))
        await site.when(lambda: not services.find(CLOSED_NAME))

    held(story)


def test_a_path_below_a_guard_needs_that_guard_or_the_word_that_it_is_open() -> None:
    async def story(site: HeldSite) -> None:
        for middlewares in ([], ["office@file"]):
            with pytest.raises(InvalidError, match=r"shop\.test/admin would skip the middlewares that guard shop_web"):
                await site.send("office", office(middlewares=middlewares))
        await site.send("office", office(middlewares=["login"]))
        with pytest.raises(InvalidError, match="open_path: true"):
            await site.deploy("shop", shop("1", settings={"middlewares": ["login", "vpn@file"]}))
        await site.send("office", office(middlewares=[], open_path=True))
        await site.deploy("shop", shop("1", settings={"middlewares": ["login", "vpn@file"]}))
        # A path that is open already, as after an upgrade, holds up no release.
        await site.send("office", office(middlewares=[]))
        await site.deploy("shop", shop("2"))

    held(story)


def test_all_services_of_a_name_need_the_same_password() -> None:
    async def story(site: HeldSite) -> None:
        with pytest.raises(InvalidError, match=r"password: must equal that of shop_web, because both serve shop\.test"):
            await site.send("office", office(password=PASSWORD))
        await site.deploy("shop", shop("1", settings={"password": PASSWORD}))
        for settings in ({}, {"password": PASSWORD * 2}):
            with pytest.raises(InvalidError, match="must equal that of shop_web"):
                await site.send("office", office(**settings))
        await site.send("office", office(password=PASSWORD))

    held(story)


@pytest.mark.parametrize(
    ("content", "is_held"),
    [("http: {routers: {a: {rule: Host(`shop.test`)}}}", False), ("http: {routers: {a: {rule: Path(`/a`)}}}", True)],
)
def test_no_hold_is_placed_if_a_file_of_the_proxy_may_have_a_router_for_it(content: str, is_held: bool) -> None:
    async def story(site: HeldSite) -> None:
        await site.deploy("proxy", json.dumps(PROXY | {"configs": {"transports": {"content": content}}}))
        await site.deploy("shop", shop("2"))
        assert bool(site.holds_seen) == is_held
        assert any("may have a router for it" in message for message in site.events("NotHeld")) != is_held

    held(story)


def test_a_proxy_that_searches_its_hosts_domains_is_a_problem_until_its_file_has_the_line() -> None:
    async def story(site: HeldSite) -> None:
        traefik = PROXY["services"]["traefik"] | {"command": ["--providers.swarm.network=proxy"]}
        for keys, reasons in (({}, ["ProxyOutdated"]), ({"dns_search": ["."]}, [])):
            await site.deploy("proxy", json.dumps(PROXY | {"services": {"traefik": traefik | keys}}))
            await site.clock.sleep(400)
            assert [problem.reason for problem in site.core.status.monitor.known_problems.values()] == reasons

    held(story)


def test_no_plan_or_event_shows_the_digest_of_a_password() -> None:
    async def story(site: HeldSite) -> None:
        for password in (PASSWORD, PASSWORD * 2):
            told = repr(await site.send("shop", shop("1", settings={"password": password})))
            await site.sim.converged(300)
            assert "x-skep.password" in told
            assert "{SHA}" not in told + repr(site.core.event_log.since(0))

    held(story)
