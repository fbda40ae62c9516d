"""The screens of a service, a stack, a group and a machine in a real browser."""

import re
from dataclasses import replace
from pathlib import Path

import pytest
from playwright.sync_api import Browser, Locator, Page, expect

from skep.model.docker.engine import NO_COMPUTE
from skep.model.views.overview import ReplicaState
from tests.cli.top.overviews import healthy
from tests.sim import stack_files
from tests.sim.controller import workload
from tests.web.browser import ConsoleErrors, checked_page, visit
from tests.web.looks import assert_usable_in_all_looks
from tests.web.scripted import scripted_site
from tests.web.site import UNPLACEABLE, WEB, Site
from tests.web.test_actions import confirm, plan_of

pytestmark = pytest.mark.slow


def region(page: Page, name: str) -> Locator:
    return page.get_by_role("region", name=name, exact=True)


def row(page: Page, name: str) -> Locator:
    return page.locator(".detail-table tr").filter(has=page.get_by_role("link", name=name, exact=True))


def test_a_service_shows_its_failed_release_and_keeps_the_focus(page: Page, site: Site) -> None:
    site.open(page, "#/service/web")
    expect(region(page, "Status")).to_contain_text("All 3 replicas are ready")
    expect(row(page, "web.2")).to_contain_text(site.node_of("web.2").name)
    logs = page.get_by_role("button", name="Logs of web.2")
    logs.focus()

    site.fail_release()
    expect(region(page, "Status")).to_contain_text("The release of generation 3 failed Needs you")
    expect(page.locator(".cause-error")).to_contain_text("non-zero exit")
    expect(page.locator(".conditions")).to_be_hidden()
    expect(region(page, "Releases").get_by_role("listitem")).to_contain_text(
        ["3failedImage web:2 → web:1", "2succeededRoll back to 2…", "1succeededCreated with web:1"]
    )
    expect(region(page, "Events")).to_contain_text("generation 3 by sim")
    expect(row(page, "web.2")).to_contain_text("earlier release")
    expect(logs).to_be_focused()
    page.get_by_text("Conditions", exact=True).click()
    expect(page.get_by_role("table", name="Conditions")).to_contain_text("ProgressingFalseRevisionFailed")
    assert_usable_in_all_looks(page)

    site.apply(UNPLACEABLE)
    page.evaluate("location.hash = '#/service/search'")
    expect(row(page, "search.1")).to_contain_text("no suitable node")
    expect(row(page, "search.1")).to_contain_text("Next: the Swarm places search.1 when a node fits")


def test_a_stack_leads_to_its_failing_service_and_escape_returns(page: Page, site: Site) -> None:
    site.deploy(stack_files.shop(stack_files.service("api", "absent:1", replicas=2), stack_files.service("db")))
    site.skip(90)
    site.open(page, "#/stack/shop")
    expect(row(page, "api")).to_contain_text("No such image: absent:1")
    expect(region(page, "Deploys")).to_contain_text("2failedapi.Image web:1 → absent:1")
    assert_usable_in_all_looks(page)

    page.keyboard.press("j")
    page.keyboard.press("Enter")
    expect(page.locator("h1")).to_contain_text("shop_api")
    expect(region(page, "Status").get_by_role("button", name="Roll back shop…")).to_be_visible()
    page.keyboard.press("Escape")
    expect(region(page, "Services").get_by_role("link", name="api", exact=True)).to_be_focused()


def test_a_lost_machine_shows_its_replacement_in_its_group(page: Page, site: Site) -> None:
    name = site.call(site.world.group, "workers")[0].id
    site.open(page, "#/group/workers")
    row(page, name).get_by_role("link").click()
    expect(region(page, "Status")).to_contain_text("The machine is ready")
    expect(region(page, "Resources")).to_contain_text(re.compile(r"Memory reserved .* of 2 GiB.*Memory used"))
    with site.repairs_held():
        assert site.lose_worker() == name
        expect(page.locator("h1")).to_have_text(f"{name} lost")
        expect(page.locator(".timeline .future").last).to_contain_text("skep creates a new machine")
        assert_usable_in_all_looks(page)
        page.keyboard.press("Escape")
        expect(row(page, name)).to_contain_text("Machine lost")
        expect(page.locator("h1")).to_have_text("workers 1/2")
        expect(region(page, "Revisions")).not_to_contain_text("outdated")
        assert_usable_in_all_looks(page)
    site.settle()
    expect(page.locator("h1")).to_have_text("workers 2/2")
    expect(row(page, name)).to_have_count(0)


def test_a_screen_follows_an_object_that_appears_and_disappears(
    page: Page, site: Site, console_errors: ConsoleErrors
) -> None:
    console_errors.allow("status of 404")
    site.open(page, "#/service/api")
    expect(page.locator("h1")).to_have_text("No service named api")
    site.apply(workload("api", 1))
    expect(page.locator("h1")).to_have_text("api 1/1")
    site.call(site.sim.delete, workload("api", 1))
    expect(region(page, "Status")).to_contain_text("This service no longer exists")
    expect(page.locator(".screen-header").get_by_role("button")).to_have_count(0)
    expect(region(page, "Events")).to_contain_text("Created")


def test_a_service_with_thousands_of_replicas_has_pages_and_a_filter(
    browser: Browser, console_errors: ConsoleErrors, tmp_path: Path
) -> None:
    console_errors.allow("status of 404")  # The scripted server has only the overview.
    overview = healthy(more_services=1, replicas_each=5000)
    with scripted_site(tmp_path, overview) as site, checked_page(browser, console_errors) as page:
        visit(page, site.link(), "#/service/worker-1")
        replicas = region(page, "Replicas")
        names, search = replicas.get_by_role("rowheader"), replicas.get_by_label("Filter replicas")
        expect(replicas).to_contain_text("1–20 of 5000")
        replicas.get_by_role("button", name="Next page").click()
        expect(names.first).to_have_text("worker-1.21")
        search.fill(".500")
        expect(names).to_have_text(["worker-1.500", "worker-1.5000"])
        site.update(replicas=[replace(overview.replicas[-1], state=ReplicaState.DEAD)])
        expect(names).to_have_text(["worker-1.5000", "worker-1.500"])
        expect(replicas).to_contain_text("4999 running, 1 dead")
        expect(search).to_be_focused()


def test_a_service_follows_its_use_without_a_request(page: Page, site: Site) -> None:
    site.apply(WEB | {"Resources": {"Limits": {"Memory": "400MiB"}}})
    site.settle()
    site.skip(120)
    site.open(page, "#/service/web")
    resources, requests = region(page, "Resources"), list[str]()
    expect(resources).to_contain_text("CPU 0.2 cores, no limit Memory 200 of 400 MiB 50%")
    expect(resources).to_contain_text("Together they use 0.6 cores and 600 MiB")
    assert_usable_in_all_looks(page)
    page.on("request", lambda request: requests.append(request.url))
    site.engines.uses[site.call(site.core.replicas.running, "web")[0].container] = NO_COMPUTE
    expect(resources).to_contain_text("≥ 200 of 400 MiB ≥ 50%The busiest replica, with only 2 of 3 measured")
    assert not [url for url in requests if url.endswith("/v1/workloads/web")]


def test_a_service_says_that_its_stack_is_paused(page: Page, site: Site) -> None:
    site.open(page, "#/stack/shop")
    confirm(plan_of(page, "Pause…", "paused"), "Pause shop")
    region(page, "Services").get_by_role("link", name="api").click()
    expect(page.locator("main.screen-service .status-headline")).to_contain_text(re.compile("shop: .*paused"))


def test_a_machine_is_found_by_its_name(page: Page, site: Site) -> None:
    node = site.node_of("web.1")
    site.open(page, f"#/machine/{node.name}")
    expect(page.locator("h1")).to_have_text(f"{node.name} ready")


def test_a_restart_is_listed_as_one(page: Page, site: Site) -> None:
    site.open(page, "#/service/web")
    confirm(plan_of(page, "Restart…", "3 replicas to replace"), "Restart web")
    expect(region(page, "Releases").get_by_role("listitem").first).to_contain_text("Restarted")


def test_each_crash_is_counted_and_has_its_own_host(page: Page, site: Site) -> None:
    hosts = []
    for _ in range(6):
        hosts.append(site.node_of("shop_db.1").name)
        site.kill_replica("shop_db")
        site.skip(200)
    site.open(page, "#/service/shop_db")
    expect(page.locator("td[data-label='Restarts']")).to_have_text("6")
    assert [member.restarts for member in site.view("workload/shop_db").members] == [6]
    ends = [event.message for event in site.call(site.core.event_log.since, 0) if event.reason == "Ended"]
    assert [end.partition(":")[0] for end in ends] == [f"shop_db.1 on {host}" for host in hosts]
