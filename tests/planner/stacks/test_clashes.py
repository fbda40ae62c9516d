"""The warnings about services that would take each other's requests."""

import json
from typing import Any

import pytest

from skep.model.remarks import Remark
from skep.model.spec import StackSpec
from skep.model.stacks.delivery import DeliveryView
from skep.planner.stacks.clashes import warnings_among
from skep.planner.stacks.delivery import needs_of, waves
from skep.planner.stacks.routes import domains_of
from tests.specs.compose.reading import read

SHARED = {"networks": ["default", "proxy"]}


def stack(name: str, **services: dict[str, Any]) -> StackSpec:
    file = {
        "services": {short: {"image": "web", **keys} for short, keys in services.items()},
        "networks": {"proxy": {"external": True}},
    }
    return StackSpec(name, read(json.dumps(file), name=name).contents)


def labelled(*labels: str) -> dict[str, Any]:
    return {"deploy": {"labels": [f"traefik.{label}" for label in labels]}}


def domain(name: str) -> dict[str, Any]:
    return {"x-skep": {"domain": name, "port": 80}}


@pytest.mark.parametrize(
    ("rule", "hosts"),
    [
        ("Host(`A.test`)", {"a.test"}),
        ('Host("a.test") || Host(`b.test`)', {"a.test", "b.test"}),
        ("Host(`a.test`, `b.test`)", {"a.test", "b.test"}),
        ("(Host(`a.test`) || Host(`b.test`)) && PathPrefix(`/`)", {"a.test", "b.test"}),
        ("Host(`a.test`) || (Host(`b.test`) && Path(`/(||`))", {"a.test"}),
        ("Host(`a.test`) && PathPrefix(`/api`)", {"a.test/api"}),
        ("Host(`a.test`) && (Path(`/Api`) || PathPrefix(`/Api/`))", {"a.test/Api"}),
        ("Host(`a.test`) && (Path(`/a`) || PathPrefix(`/b/`))", set()),
        ("Host(`a.test`) && PathPrefix(`/api`) && Method(`GET`)", set()),
        ("Host(`a.test`) && !PathPrefix(`/api`)", set()),
        ("Host(`a.test`) && Path(`/api`)", set()),
        ("!Host(`a.test`)", set()),
        ("HostRegexp(`a.test`)", set()),
        ("Host(`a.test", set()),
    ],
)
def test_rule_takes_the_hosts_that_it_does_not_narrow(rule: str, hosts: set[str]) -> None:
    assert domains_of(stack("a", web=labelled(f"http.routers.a.rule={rule}"))) == hosts


HOST = "http.routers.a.rule=Host(`a.test`)"
API = "rule=Host(`a.test`) && PathPrefix(`/api`)"


@pytest.mark.parametrize(
    ("first", "second", "expected"),
    [
        ([HOST], ["http.routers.a.rule=Host(`b.test`)"], "both define Traefik's router a, so Traefik drops it"),
        ([HOST], ["http.routers.b.rule=Host(`a.test`)"], "have the same Host rule for a.test"),
        ([f"http.routers.a.{API}"], [f"http.routers.b.{API}"], "have the same Host rule"),
        (["http.services.a.loadbalancer.server.port=80"],) * 2 + ("service a, so Traefik spreads",),
        (["tcp.routers.a.rule=x"], ["TCP.Routers.a.rule=y"], "router a"),
        (["http.middlewares.m.basicauth.users=a"], ["http.middlewares.m.basicauth.users=b"], "middleware m, with"),
        (["http.middlewares.m.compress=true"], ["http.middlewares.m.Compress=true"], ""),
        ([HOST], [f"http.routers.b.{API}"], ""),
        ([HOST], [HOST, "enable=false"], ""),
        ([HOST], ["tcp.routers.a.rule=x"], ""),
        (
            [HOST, "http.routers.a.entrypoints=lan"],
            ["http.routers.b.rule=Host(`a.test`)", "http.routers.b.entryPoints=wan"],
            "",
        ),
    ],
)
def test_plan_of_either_stack_names_a_clash_of_labels(first: list[str], second: list[str], expected: str) -> None:
    stacks = [stack("shop", web=labelled(*first)), stack("staging", web=labelled(*second))]
    for planned in stacks:
        warnings = [warning.text for warning in warnings_among(planned, stacks)]
        assert len(warnings) == bool(expected)
        assert all(part in warning for warning in warnings for part in (expected, "shop_web", "staging_web"))


def test_two_versions_in_one_stack_may_share_a_service() -> None:
    version = labelled("http.services.a.loadbalancer.server.port=80")
    assert warnings_among(stack("shop", blue=version, green=version), []) == []


@pytest.mark.parametrize("web", [SHARED, domain("shop.test")])
def test_plan_of_either_stack_names_a_taken_inner_name(web: dict[str, Any]) -> None:
    stacks = [stack("shop", web=web, api={}), stack("blog", api=SHARED), stack("other", www=SHARED)]
    warning = Remark.warning(
        "use the full name shop_api: "
        "calls from shop_web to api may reach blog_api instead of shop_api, through the network proxy"
    )
    assert [warnings_among(planned, stacks) for planned in stacks] == [[warning], [warning], []]


def test_copy_under_another_domain_clashes_with_nothing() -> None:
    stacks = [stack(name, web=domain(f"{name}.test"), api=domain(f"api.{name}.test")) for name in ("shop", "staging")]
    assert [warnings_among(planned, stacks) for planned in stacks] == [[], []]


def test_same_name_on_a_shared_network_is_harmless_without_a_caller() -> None:
    stacks = [stack(name, web=SHARED, db={}) for name in ("shop", "blog")]
    assert warnings_among(stacks[0], stacks) == []


@pytest.mark.parametrize(
    ("held", "wanted", "requests"),
    [
        ({}, {"a": "1", "b": "2"}, [[("a",), ("b",)]]),
        ({"b": "1"}, {"a": "1", "b": "2"}, [[("b",)], [("a",)]]),
        ({"a": "1", "b": "2"}, {"a": "2", "b": "1"}, [[("a", "b")]]),
        ({}, {"a": "1", "b": "1"}, [[("a", "b")]]),
        ({"b": "1"}, {"a": "1", "b": "1"}, [[("b",)], [("a",)]]),
    ],
    ids=["apart", "move", "swap", "both new", "a copy does not hold the original back"],
)
def test_domain_is_given_up_before_it_is_taken(held: dict[str, str], wanted: dict[str, str], requests: object) -> None:
    stacks = [stack(name, web=domain(f"{host}.test")) for name, host in wanted.items()]
    deliveries = [DeliveryView(name, "", True, "", hosts=(f"{host}.test",)) for name, host in held.items()]
    assert list(waves(needs_of(stacks, deliveries))) == requests
