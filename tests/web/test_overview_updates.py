"""After any sequence of changes, the first screen equals that of a tab that has just loaded."""

from collections.abc import Callable
from dataclasses import replace
from pathlib import Path
from random import Random
from typing import Any

import pytest
from playwright.sync_api import Browser, Page, expect

from skep.controller.status.overview.feed import LISTS
from skep.model.views.overview import (
    Attention,
    ClusterSummary,
    GroupSummary,
    NodeState,
    Overview,
    ProblemView,
    ReplicaState,
    ReplicaSummary,
)
from tests.cli.top.overviews import NOW_S, healthy, node, service
from tests.web.browser import checked_page, visit
from tests.web.scripted import scripted_site

pytestmark = pytest.mark.slow

STEPS, CHANGES_IN_STEP = 6, 12

CONTENT = """async () => {
    // The observers of size and visibility report in the following frames.
    for (let frames = 0; frames < 4; frames++) await new Promise(requestAnimationFrame);
    const main = document.querySelector("main").cloneNode(true);
    for (const selector of ["time", ".resolved", ".problems section:not(:has(li))"])
        for (const element of main.querySelectorAll(selector)) element.remove();
    const attributes = (element) => Array.from(element.attributes, ({name, value}) => value && `${name}=${value}`);
    const describe = (node) => node.nodeValue ?? [node.nodeName, ...attributes(node).sort()].join(" ");
    const lines = (node) => [describe(node).replace(/ +/g, " "), ...[...node.childNodes].flatMap(lines)];
    return lines(main);
}"""


class RandomOverview:
    """Changes one item at a time, and does not keep references between items valid."""

    def __init__(self, start: Overview, seed: int) -> None:
        self._random = Random(seed)
        self._lists: dict[str, dict[str, Any]] = {name: {one.id: one for one in getattr(start, name)} for name in LISTS}

    def change(self) -> Overview:
        makers: dict[str, Callable[[], Any]] = {
            "clusters": self._cluster,
            "groups": self._group,
            "nodes": self._node,
            "services": self._service,
            "replicas": self._replica,
            "problems": self._problem,
        }
        [name] = self._random.choices(list(makers), (1, 2, 8, 5, 5, 5))
        item = makers[name]()
        if self._random.random() < 0.25:
            self._lists[name].pop(item.id, None)
        else:
            self._lists[name][item.id] = item
        return Overview("", NOW_S, **{name: tuple(items.values()) for name, items in self._lists.items()})

    def _one(self, *values: Any) -> Any:
        return self._random.choice(values)

    def _id(self, kind: str) -> str:
        return {
            "cluster": self._one("prod", "edge"),
            "group": self._one("workers", "spare"),
            "node": f"wkr-{self._one(1, 2, 3, 98, 99)}",
            "workload": self._one("api", "web", "new"),
            "stack": self._one("shop", "blog"),
        }[kind]

    def _cluster(self) -> ClusterSummary:
        return ClusterSummary(self._id("cluster"), "swarm", self._one(0, 3), 3, 1, NOW_S, self._one(False, False, True))

    def _group(self) -> GroupSummary:
        return GroupSummary(self._id("group"), "prod", self._one("worker", "manager", ""), 5, self._one(4, 5))

    def _node(self) -> Any:
        id = self._id("node")
        fields = {
            "name": self._one(id, f"host{id[4:]}"),
            "state": self._one(NodeState.READY, *NodeState),
            "availability": self._one("active", "drain"),
            "group": self._one("", self._id("group")),
            "cluster": self._id("cluster"),
            "role": self._one("worker", "manager", ""),
        }
        changed = self._one(*fields)
        return replace(self._lists["nodes"].get(id) or node(int(id[4:])), **{changed: fields[changed]})

    def _service(self) -> Any:
        stack, cluster = self._one("", self._id("stack")), self._id("cluster")
        return replace(service(self._id("workload"), 3), ready=self._one(2, 3), stack=stack, cluster=cluster)

    def _replica(self) -> ReplicaSummary:
        name, place = self._id("workload"), self._one("", self._id("node"), self._id("node"))
        return ReplicaSummary(f"{name}.{self._one(1, 2)}", name, place, self._one(*ReplicaState), NOW_S)

    def _problem(self) -> ProblemView:
        kind = self._one("group", "node", "workload", "stack")
        name, affected = self._id(kind), {"services": (self._id("workload"),), "nodes": (self._id("node"),)}
        return ProblemView(f"{kind}/{name}", self._one(*Attention), kind, name, name, "Failed", "it fails", **affected)


def find(page: Page, text: str) -> None:
    expect(page.locator(".recent-events li")).to_have_count(3)
    page.fill("#find", text)


@pytest.mark.parametrize(("workers", "search"), [(4, ""), (21, ""), (26, ""), (21, "wkr-1")])
def test_random_changes_give_the_same_page_as_a_reload(
    browser: Browser, tmp_path: Path, workers: int, search: str
) -> None:
    start = healthy(workers)
    overview = RandomOverview(start, seed=workers + len(search))
    with (
        scripted_site(tmp_path, start) as site,
        checked_page(browser, viewport={"width": 1440, "height": 2400}) as page,
    ):
        fresh = page.context.new_page()
        for tab in (page, fresh):
            visit(tab, site.link())
        find(page, search)
        for step in range(STEPS):
            for _ in range(CHANGES_IN_STEP):
                site.show(overview.change())
                site.wait_until_shown(page)
            fresh.reload()
            find(fresh, search)
            assert page.evaluate(CONTENT) == fresh.evaluate(CONTENT), f"step {step}"
