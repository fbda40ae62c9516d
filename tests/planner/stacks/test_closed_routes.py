"""Which routes are closed while their own router is missing. A test with a real Traefik shows what that does."""

from dataclasses import replace

import pytest

from skep.model.domains.passwords import password_digest
from skep.model.stack import ServiceOptions
from skep.planner.held_requests.routers import QUIET, hold_spec
from skep.planner.stacks.closed_routes import closed_notes, closed_routes, closed_spec
from skep.planner.stacks.routes import priority_of, reachable
from tests.planner.held_requests.specs import SHOP, proxy, service

PROXY = proxy() | {"TaskTemplate": {"Networks": [{"Target": "proxy"}]}}
ADMIN = ServiceOptions(domains=("shop.test/admin",), port=80, middlewares=("office",))
OFFICE = {"traefik.http.middlewares.office.ipAllowList.sourceRange": "192.0.2.0/24"}
LOCKED = replace(SHOP, password=password_digest("x"))


def admin(options=ADMIN, labels=OFFICE):
    return service(options, "shop_admin", labels)


def by_hand(name, rule, **settings):
    labels = {f"traefik.http.routers.{name}.{key}": value for key, value in {"rule": rule, **settings}.items()}
    return {"Name": name, "Labels": labels}


def closed(*specs, before=None):
    return [route.domain for router in closed_routes([PROXY, *specs], before) for route in router.routes]


@pytest.mark.parametrize(
    ("specs", "domains"),
    [
        ([service(), admin()], ["shop.test/admin"]),
        ([service(), admin(labels={})], ["shop.test/admin"]),
        ([service(LOCKED), admin(replace(ADMIN, password=LOCKED.password))], ["shop.test/admin"]),
        ([service(), by_hand("a", "Host(`shop.test`) && PathPrefix(`/a`)", middlewares="x@file")], ["shop.test/a"]),
        ([service(LOCKED), by_hand("any", "HostRegexp(`.+`)", priority="1")], ["shop.test"]),
        ([admin()], []),
        ([service(replace(SHOP, domains=("blog.test",))), admin()], []),
        ([service(), admin(labels={"traefik.http.middlewares.office.compress": "true"})], []),
        ([service(replace(SHOP, middlewares=("office",))), admin()], []),
        ([service(LOCKED), admin(replace(ADMIN, middlewares=(), password=LOCKED.password))], []),
    ],
)
def test_a_route_is_closed_if_a_router_with_fewer_guards_would_take_it(specs, domains):
    assert closed(*specs) == domains


def test_a_closed_route_ranks_below_its_router_and_above_all_of_its_parent():
    parent = service(LOCKED)
    child = admin(replace(ADMIN, domains=("shop.test/a",), password=LOCKED.password))
    (route,) = closed_routes([parent, child], None)
    hold = hold_spec(parent, LOCKED, "skep", "1", QUIET)
    below = [priority_of(router) for spec in (parent, hold) for router in reachable(spec, {}).routers.values()]
    above = [priority_of(router) for router in reachable(child, {}).routers.values()]
    assert max(below) < priority_of(route.settings) < min(above)


def test_a_closed_route_has_the_entry_points_and_tls_of_its_router():
    settings = {"entrypoints": "secure", "tls.certresolver": "le"}
    guarded = by_hand("a", "Host(`shop.test`) && PathPrefix(`/a`)", middlewares="x", service="a", **settings)
    (route,) = closed_routes([service(), guarded], None)
    assert route.settings.keys() == {"rule", "priority", *settings}


def test_a_path_stays_closed_until_a_service_asks_for_it_or_its_name_goes():
    before = closed_spec([PROXY, service(), admin()], None)
    assert closed_spec([PROXY, service(), admin(), before], before) == before
    assert closed_spec([PROXY, service(), before], before) == before
    assert closed(service(replace(SHOP, domains=("shop.test", "shop.test/admin"))), before=before) == []
    assert closed(service(), admin(replace(ADMIN, middlewares=())), before=before) == []
    assert closed_spec([PROXY], before) is None
    (note,) = closed_notes([reachable(service(), {})], [service()], before)
    assert "shop.test/admin that shop_admin has guarded get 503" in note.text


def test_a_whole_name_is_given_up_with_its_service():
    wildcard = by_hand("any", "HostRegexp(`.+`)", priority="1")
    assert closed(wildcard, before=closed_spec([PROXY, service(LOCKED), wildcard], None)) == []
