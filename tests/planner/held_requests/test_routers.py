"""The labels of a hold. The tests with a real Traefik show what they do."""

from dataclasses import replace

from skep.model.domains.domains import router_name
from skep.model.domains.passwords import password_digest
from skep.planner.held_requests.routers import BUSY, LIVELY, QUIET, hold_spec, pace_for
from skep.planner.stacks.routes import Definition, priority_of, reachable
from tests.planner.held_requests.specs import SHOP, service

OWN = router_name("shop_web")
MIDDLEWARES = {
    "traefik.http.middlewares.guard.chain.middlewares": "login,lan",
    "traefik.http.middlewares.login.basicAuth.users": "ann:x",
    "Traefik.HTTP.Middlewares.lan.ipAllowList.sourceRange": "192.0.2.0/24",
}
OPTIONS = replace(SHOP, middlewares=("guard", "limit@file"), redirects=("www.shop.test",))
HOLD = hold_spec(service(OPTIONS, labels=MIDDLEWARES | {"team": "red"}), OPTIONS, "skep", "1", QUIET)


def test_held_requests_pass_all_middlewares_of_the_user_before_they_wait():
    router = reachable(HOLD, {}).routers[f"{OWN}-hold"]
    assert router["middlewares"] == f"{OWN}-mark,{OWN}-hold-mark,guard,limit@file,{OWN}-hold-cap,{OWN}-hold-wait"
    assert MIDDLEWARES.items() <= HOLD["Labels"].items()
    assert "team" not in HOLD["Labels"]


def test_each_router_of_the_hold_stays_valid_without_the_service():
    hold = reachable(HOLD, {})
    used = {name for router in hold.routers.values() for name in router["middlewares"].split(",") if "@" not in name}
    assert {Definition("http", "middleware", name) for name in used} <= hold.definitions.keys()
    assert hold.routers[f"{OWN}-redirect-1-hold"]["middlewares"].endswith(f",{OWN}-redirect")


def test_only_failed_connections_are_repeated_and_no_timeout_ends_them():
    """Traefik's `timeout` answers an undelivered POST with 200, and its `status` would deliver one twice."""
    retry = reachable(HOLD, {}).definitions[Definition("http", "middleware", f"{OWN}-hold-wait")]
    assert retry.keys() == {"retry.attempts", "retry.initialinterval"}


def test_a_busy_or_unknown_domain_gets_more_room_and_dials_less_often():
    assert [pace_for(rate) for rate in (0, 4, 5, 16, 17, 1000, None)] == [QUIET] * 2 + [LIVELY] * 2 + [BUSY] * 3


def test_the_hold_of_a_password_has_each_of_its_routers_one_rank_higher():
    options = replace(SHOP, password=password_digest("x"))
    own = reachable(service(options), {}).routers
    held = reachable(hold_spec(service(options), options, "skep", "1", QUIET), {}).routers
    assert [priority_of(held[f"{name}-hold"]) - priority_of(router) for name, router in own.items()] == [1, 1, 1]
    assert [f"{OWN}-password" in router["middlewares"] for router in held.values()] == [True, False, True]
    assert "__Host-skep-login=" in held[f"{OWN}-cookie-hold"]["rule"]
