"""The web page in Chromium, on the quickstart's Swarm."""

import re
from collections.abc import Iterator

import pytest
from playwright.sync_api import Locator, Page, expect

from tests.e2e.log_follower import spec
from tests.e2e.operations.test_exec import serving
from tests.e2e.skep import Skep
from tests.e2e.specs import QUICKSTART_CENSUS
from tests.e2e.waiting import WITHIN_S, eventually
from tests.e2e.world import World
from tests.web.browser import ConsoleErrors, assert_accessible, checked_page, chromium, visit

pytestmark = pytest.mark.docker

RECORD_PROBLEMS = """() => {
    window.problems = new Set();
    const record = () => document.querySelectorAll(".problem:not(.resolved)").forEach((row) =>
        problems.add(`${row.closest("section").className}: ${row.innerText}`));
    new MutationObserver(record).observe(document.body, {subtree: true, childList: true, characterData: true});
}"""

SCALE = """async () => (await fetch("/v1/workloads/web/scale", {
    method: "POST",
    headers: {Authorization: `Bearer ${localStorage["skep.key"]}`, "Content-Type": "application/json"},
    body: '{"count": 0}',
})).status"""


@pytest.fixture
def errors() -> ConsoleErrors:
    return ConsoleErrors()


@pytest.fixture
def page(world: World, errors: ConsoleErrors) -> Iterator[Page]:
    with chromium(timeout_s=WITHIN_S) as browser, checked_page(browser, errors) as page:
        yield page


def open_page(page: Page, skep: Skep, *options: str) -> None:
    visit(page, skep.run("open", "--print", *options).strip())


def apply_in_page(page: Page, text: str, planned: str) -> None:
    page.locator("#apply").click()
    page.get_by_label("Spec or stack file").fill(text)
    expect(page.get_by_role("group", name="Plan")).to_contain_text(planned)
    submit = page.locator(".plan-footer [type=submit]:visible")
    submit.click()
    expect(submit).to_have_count(0)  # the server has accepted it


def commands(world: World, service: str) -> list[str]:
    container = world.services()[service]["Spec"]["TaskTemplate"]["ContainerSpec"]
    return [*container.get("Command", ()), *container.get("Args", ())]


def test_a_workload_is_submitted_released_and_rolled_back(page: Page, world: World) -> None:
    first, second = "echo first; sleep 3600", "echo second; sleep 3600"
    fast = {"Updating": {"MaxSurge": 5, "MinReady": "0s"}}
    open_page(page, world.skep)
    page.evaluate("window.isSamePage = true")
    try:
        apply_in_page(page, spec("shop", first, 5, **fast), "5 replicas to create")
        expect(page.locator("h1")).to_have_text("shop 5/5")
        assert len(world.containers()["shop"]) == 5
        apply_in_page(page, spec("shop", second, 5, **fast), "5 replicas to replace")
        world.skep.run("wait", "shop")
        assert second in commands(world, "shop")

        page.locator(".screen-header").get_by_role("button", name="Roll back…").click()
        expect(page.get_by_role("dialog")).to_contain_text("5 replicas to replace")
        page.get_by_role("dialog").get_by_role("button", name="Roll back to 1").click()
        eventually(lambda: first in commands(world, "shop"), True)
        world.skep.run("wait", "shop")
        page.locator(".brand").click()
        expect(page.locator("h1")).to_have_text("Both services are ready")
        expect(page.locator(".matrix .replica.running")).to_have_count(10)
        assert page.evaluate("window.isSamePage")
        assert_accessible(page)
    finally:
        world.skep.call("workload", "rm", "shop", "--wait")


def busy_worker(world: World) -> dict[str, str]:
    """A worker that runs a replica of `web`."""
    used = {member["node"] for member in world.skep.read("workload", "describe", "web")["members"]}
    return next(node for node in world.skep.read("node", "ls") if node["role"] == "worker" and node["name"] in used)


def status_of(page: Page, node: str) -> Locator:
    return page.locator(".node-names th", has=page.get_by_title(node)).locator(".node-status")


@pytest.mark.slow
def test_a_viewer_sees_a_machine_fail_and_heal_and_cannot_act(page: Page, world: World, errors: ConsoleErrors) -> None:
    open_page(page, world.skep, "--viewer")
    errors.allow("status of 403")
    assert page.evaluate(SCALE) == 403
    expect(page.locator("#apply")).to_be_hidden()

    node = busy_worker(world)
    page.evaluate(RECORD_PROBLEMS)
    world.skep.engine.docker("kill", node["machine"])
    expect(page.locator(".problem.resolved", has_text=node["name"]).first).to_be_visible()
    seen = page.evaluate("[...problems]")
    assert any(text.startswith(f"under-way: {node['name']}") and "stopped" in text for text in seen), seen
    expect(status_of(page, node["name"])).to_be_empty()
    expect(page.locator(".matrix .replica.running")).to_have_count(5)
    eventually(world.census, QUICKSTART_CENSUS)


@pytest.mark.slow
def test_a_node_that_skep_cannot_replace_turns_red_and_then_green(page: Page, world: World) -> None:
    node = busy_worker(world)
    with serving(world.skep.engine, f"unix://{world.manager()}") as observer:
        open_page(page, observer)
        with world.skep.held():
            world.skep.engine.docker("kill", node["machine"])
            expect(status_of(page, node["name"]).locator(".badge.needs-you")).to_have_text("down")
            expect(page.locator(".problems .needs-you .problem")).to_contain_text("is down")
            expect(page).to_have_title(re.compile(r"^\(1\) "))
        expect(page.locator(".problem.resolved")).to_contain_text(node["name"])
        expect(status_of(page, node["name"])).to_be_empty()
        page.goto("about:blank")
    eventually(world.census, QUICKSTART_CENSUS)
