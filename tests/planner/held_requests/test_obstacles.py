"""Which updates need a hold, and which must not get one."""

from dataclasses import replace

import pytest

from skep.model.domains.domains import router_name
from skep.planner.held_requests.obstacles import (
    FOREIGN_ROUTING,
    NEW_ROUTING,
    NO_PROXY,
    OPTED_OUT,
    has_blackout,
    hold_obstacle,
)
from skep.planner.held_requests.routers import QUIET, hold_spec
from tests.planner.held_requests.specs import CONTAINER, SHOP, proxy, service

CHECKED = {"TaskTemplate": {"ContainerSpec": {"Healthcheck": {"Test": ["CMD", "true"]}}}}
RULE = "Host(`shop.test`)"


def obstacle(options=SHOP, *others, name="shop_web", replicas=1):
    spec = service(options, name, replicas=replicas)
    return hold_obstacle(spec, spec, options, [proxy(), *others])


def neighbour(rule, priority=""):
    labels = {"traefik.http.routers.admin.rule": rule, "traefik.http.routers.admin.Priority": priority}
    return {"Name": "admin_web", "Labels": labels}


@pytest.mark.parametrize(
    ("body", "replicas", "expected"),
    [
        ({}, 1, True),
        ({}, 0, False),
        ({"Mode": {"Replicated": {"Replicas": 0}}}, 1, False),
        ({}, 3, True),
        (CHECKED, 1, True),
        (CHECKED, 3, False),
        (CHECKED | {"UpdateConfig": {"Parallelism": 3}}, 3, True),
        (CHECKED | {"UpdateConfig": {"Parallelism": 0}}, 3, True),
        ({"UpdateConfig": {"Order": "start-first"}}, 1, False),
    ],
)
def test_a_blackout_opens_if_no_replica_is_sure_to_listen(body, replicas, expected):
    assert has_blackout(body, SHOP, replicas) is expected


@pytest.mark.parametrize(
    "after",
    [
        service(labels={"traefik.http.middlewares.login.basicAuth.users": "ann:new"}),
        service(labels={"traefik.enable": "false"}),
        service(replace(SHOP, port=81)),
        service(replace(SHOP, middlewares=("login@file",))),
        service(replace(SHOP, domains=("shop.test", "store.test"))),
    ],
)
def test_a_change_of_routing_is_not_held(after):
    assert hold_obstacle(service(), after, SHOP, [proxy()]) == NEW_ROUTING


def test_settings_that_the_running_service_lacks_are_not_held():
    assert hold_obstacle(service(), service(), replace(SHOP, middlewares=("login",)), [proxy()]) == NEW_ROUTING


def test_other_labels_may_change():
    assert hold_obstacle(service(), service(labels={"team": "red"}), SHOP, [proxy()]) == ""


def test_the_services_own_obstacles():
    assert obstacle(replace(SHOP, hold=False)) == OPTED_OUT
    assert "a dot" in obstacle(name="shop_web.eu")
    assert obstacle(replace(SHOP, sticky=True)) == ""
    assert "sticky" in obstacle(replace(SHOP, sticky=True), replicas=2)


@pytest.mark.parametrize("old", [{"Args": []}, {"DNSConfig": {}}, {"Configs": []}])
def test_each_proxy_needs_all_lines(old):
    assert "`skep doctor`" in obstacle(SHOP, proxy(**old))


def test_a_proxy_that_leaves_some_services_out_would_not_leave_their_holds_out():
    flags = [*CONTAINER["Args"], "--providers.swarm.constraints=!Label(`zone`,`lan`)"]
    assert obstacle(SHOP, proxy(Args=flags)) == "proxy_traefik chooses its services by constraints"


def test_a_hold_needs_a_proxy():
    assert hold_obstacle(service(), service(), SHOP, []) == NO_PROXY


@pytest.mark.parametrize(
    ("rule", "priority", "is_obstacle"),
    [
        (f"{RULE} && PathPrefix(`/admin`)", "", False),
        (f"{RULE} && PathPrefix(`/admin`)", str(len(RULE)), True),
        (f"{RULE} && PathPrefix(`/admin`)", str(len(RULE) + 1), True),
        (f"{RULE} && PathPrefix(`/admin`)", str(len(RULE) + 2), False),
        (f"{RULE} && PathPrefix(`/admin`)", "1", False),
        ("PathPrefix(`/adm`)", "", True),
        ("PathPrefix(`/adm`)", "0", True),
        ("Host(`blog.test`)", "", False),
        ("Host(`shop.test2`)", "", False),
        ("Host(`blog.test`) || Path(`/admin`)", str(len(RULE) + 1), True),
    ],
)
def test_a_hold_outranks_no_router_that_its_domain_does_not(rule, priority, is_obstacle):
    assert ("router admin of admin_web" in obstacle(SHOP, neighbour(rule, priority))) is is_obstacle


def test_paths_of_one_name_and_their_holds_are_no_obstacle():
    admin = replace(SHOP, domains=("shop.test/admin",))
    media = replace(SHOP, domains=("shop.test/media",))
    others = [service(media, "shop_media"), hold_spec(service(media, "shop_media"), media, "skep", "1", QUIET)]
    assert obstacle(admin, service(name="shop_main"), *others) == ""
    assert obstacle(SHOP, *others) == ""


def test_a_name_that_another_service_has_too_is_not_held():
    twin = {"Name": "other_web", "TaskTemplate": {"Networks": [{"Target": "proxy", "Aliases": ["Shop_Web"]}]}}
    assert obstacle(SHOP, twin).startswith("other_web also has the name shop_web")
    assert obstacle(SHOP, {**twin, "Labels": {"skep.sandbox": "other"}}) == ""


@pytest.mark.parametrize("suffix", ["", "@swarm"])
def test_a_neighbours_router_that_leads_to_the_service_is_an_obstacle(suffix):
    """Traefik drops that router in the blackout, and the hold would deliver `/admin` without its allow-list."""
    guard = neighbour(f"{RULE} && PathPrefix(`/admin`)")
    guard["Labels"]["traefik.http.routers.admin.service"] = router_name("shop_web") + suffix
    assert "router admin of admin_web" in obstacle(SHOP, guard)


@pytest.mark.parametrize(
    "labels",
    [
        {"traefik.http.routers.admin.rule": f"{RULE} && PathPrefix(`/admin`)"},
        {f"traefik.http.routers.{router_name('shop_web')}.entrypoints": "lan"},
    ],
)
def test_routers_that_another_tool_has_added_to_the_service_are_an_obstacle(labels):
    """A file cannot have such labels, but an update keeps those from `docker service update`."""
    live = service(labels=labels)
    assert hold_obstacle(live, live, SHOP, [proxy()]) == FOREIGN_ROUTING


def test_a_proxy_with_files_that_skep_cannot_read_holds_nothing():
    mounted = proxy(Mounts=[{"Target": "/dynamic/own"}])
    assert "may have routers in /dynamic/own" in hold_obstacle(service(), service(), SHOP, [mounted])
