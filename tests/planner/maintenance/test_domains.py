"""The domains that a turn takes down, and the proxies that must serve again after it."""

from dataclasses import replace

import pytest

from skep.model.docker.engine import Node, Service, Task
from skep.model.domains.urls import DomainView, ProxyView, UrlState, UrlView
from skep.model.json import JsonObject
from skep.model.maintenance import NodeOutage, Round, RoundNode, RoundStep, Route, StoredRound, Work
from skep.planner.maintenance import steps
from skep.planner.maintenance.domains import domain_outages, working_routes
from skep.planner.maintenance.steps import RoundFacts, Wait
from skep.planner.volumes.sites import SwarmData

HTTPS: JsonObject = {"Ports": [{"PublishedPort": 443, "TargetPort": 443, "PublishMode": "host"}]}


def service(name: str, *networks: str, **fields: JsonObject) -> Service:
    spec: JsonObject = {"TaskTemplate": {"Networks": [{"Target": network} for network in networks]}, **fields}
    return Service(name, 1, name, {}, spec, "", "", 0)


SWARM = SwarmData(
    [Node(name, 1, name, "", "worker", "active", "ready", "", "", False, "", {}, {}) for name in "ab"],
    [
        service("traefik", "proxy", EndpointSpec=HTTPS),
        service("web", "proxy", "shop"),
        service("db", "shop"),
        service("wiki", "proxy"),
    ],
    [Task(name, "traefik", name, 0, "running", "running", "", "", "", 1) for name in "ab"],
    {},
)


def url(state: UrlState = UrlState.ANSWERING, **answers: bool) -> UrlView:
    proxies = tuple(ProxyView(node, "", works, "" if works else "HTTP 404") for node, works in answers.items())
    return UrlView("web", "https://shop.test/", state, domains=(DomainView("shop.test", state, proxies=proxies),))


def pinned(name: str) -> NodeOutage:
    return NodeOutage(name, "", needs_force=False)


WAITS = "waits for its pinned volume until the node is back"
BRIEF = NodeOutage("web", "", needs_force=False, is_brief=True)


@pytest.mark.parametrize(
    ("view", "outages", "expected"),
    [
        (url(a=True, b=True), [], []),
        (url(a=True, b=True), [pinned("wiki"), NodeOutage("", "it is the only manager")], []),
        (url(a=True, b=True), [BRIEF], [("its service web stops before its replacement starts", True)]),
        (url(a=True, b=True), [pinned("db")], [(f"it may need db, which {WAITS}", False)]),
        (url(a=True, b=False), [], [("it answers through no other node's proxy", True)]),
        (url(a=False, b=True), [], []),
        (url(a=True), [pinned("traefik")], [(f"its only proxy, traefik, {WAITS}", True)]),
        (url(), [pinned("traefik")], [(f"its only proxy, traefik, {WAITS}", True)]),
    ],
)
def test_a_plan_says_why_a_domain_is_down(view: UrlView, outages: list[NodeOutage], expected: list[object]) -> None:
    assert [(one.detail, one.is_certain) for one in domain_outages("a", outages, SWARM, [view])] == expected


@pytest.mark.parametrize(
    ("before", "after", "why"),
    [
        (url(a=True, b=True), url(a=False, b=True), "shop.test through the proxy on node a (HTTP 404) no longer"),
        (url(a=True, b=True), url(b=True), "shop.test through the proxy on node a (not probed yet) no longer"),
        (url(a=True, b=True), url(a=True, b=True), ""),
        (url(a=False, b=True), url(a=False, b=True), ""),
        (url(a=True, b=True), url(UrlState.STOPPED), ""),
    ],
)
def test_the_next_turn_waits_for_each_proxy_that_has_served(before: UrlView, after: UrlView, why: str) -> None:
    nodes = (RoundNode("a", "a", "worker"),)
    round = Round("r", "prod", Work("true"), "ann", "", 0.0, nodes, step=RoundStep.SETTLE, node_id="a")
    stored = StoredRound(round, routes=tuple(working_routes([before])))
    decision = steps.advance(stored, RoundFacts(0.0, swarm=SWARM, ports=(), urls=[after]))
    assert (decision.why.removesuffix(" answers") if isinstance(decision, Wait) else "") == why


def test_the_proxy_of_an_ignored_node_is_not_awaited() -> None:
    round = Round("r", "prod", Work("true"), "ann", "", 0.0, (), step=RoundStep.SETTLE)
    stored = StoredRound(replace(round, ignored=("a",)), routes=(Route("shop.test", "a"),))
    assert not isinstance(steps.advance(stored, RoundFacts(0.0, swarm=SWARM, ports=(), urls=[url(b=True)])), Wait)
