"""The first screen in a real browser."""

from collections.abc import Callable, Iterator
from contextlib import ExitStack
from dataclasses import replace
from pathlib import Path

import pytest
from playwright.sync_api import Browser, Locator, Page, expect

from skep.model.spec import Key, Kind
from skep.model.views.overview import Attention, NodeState, Overview, ReplicaState
from skep.model.views.views import Caller
from tests.cli.top.overviews import EMPTY, EVENTS, PROBLEMS, UNMANAGED, healthy, measured, node, troubled
from tests.web.browser import PHONE, ConsoleErrors, assert_accessible, checked_page, visit
from tests.web.looks import assert_usable_in_all_looks
from tests.web.scripted import ScriptedSite, in_stacks, scripted_site
from tests.web.site import UNPLACEABLE, Site

pytestmark = pytest.mark.ci

Open = Callable[..., tuple[Page, ScriptedSite]]

SMALL = in_stacks(troubled(workers=5, more_services=4, replicas_each=3), 2)
LARGE = in_stacks(troubled(workers=397, more_services=50, replicas_each=25), 10)


@pytest.fixture
def open_overview(browser: Browser, tmp_path: Path, console_errors: ConsoleErrors) -> Iterator[Open]:
    with ExitStack() as stack:

        def open_(overview: Overview, role: str = "admin") -> tuple[Page, ScriptedSite]:
            site = stack.enter_context(scripted_site(tmp_path, overview))
            page = stack.enter_context(checked_page(browser, console_errors))
            page.clock.install()
            visit(page, site.link(role))
            return page, site

        yield open_


def row(page: Page, service: str) -> Locator:
    return page.locator(f".matrix tr[data-href='#/service/{service}']")


def cell(page: Page, service: str, node: str) -> Locator:
    titles = page.locator(".node-names th").all_text_contents()
    return row(page, service).locator("> *").nth(next(n for n, title in enumerate(titles) if title.startswith(node)))


def changed(items: tuple, id: str, **fields: object) -> list:
    return [replace(one, **fields) for one in items if one.id == id]


def test_problems_come_first_and_the_matrix_locates_them(open_overview: Open) -> None:
    page, _ = open_overview(SMALL)
    expect(page.locator("h1")).to_have_text("3 of 10 services are not ready")
    expect(page).to_have_title("(1) prod · skep")
    expect(page.locator(".totals dd")).to_have_text(["34/37", "7/8", "3/3, tolerates 1 failure"])
    expect(page.locator(".problems h2")).to_have_text(["Needs you", "Under way", "On purpose"])
    stuck, lost, drained = page.locator(".problem").all()
    for text in ("cannot pull its image", "manifest unknown", "for 1", "Pull again", "Then roll back in 1"):
        expect(stuck).to_contain_text(text)
    expect(lost).to_contain_text("Affects api 5/6, files 1/2")
    expect(drained.get_by_role("button")).to_have_text("Activate…")

    expect(row(page, "checkout")).to_contain_text("2.7.4 → 2.8.0")
    expect(cell(page, "checkout", "wkr-2").get_by_role("img")).to_have_accessible_name("1 missing")
    expect(cell(page, "files", "No node").get_by_role("img")).to_have_accessible_name("1 waiting")
    expect(page.locator(".node-status")).to_have_text(["", "Swarm leader", "", "", "", "drained", "", "lost"])
    expect(page.locator(".node-load [data-key='wkr-4'] .long")).to_have_text(["2/4", "12/16 GiB", "70%", "15 GiB"])
    expect(page.locator(".recent-events li").first).to_contain_text("wkr-5 is lost")
    cell(page, "checkout", "wkr-2").locator(".replica").hover()
    expect(page.locator("#tooltip")).to_contain_text("checkout.5 missing on wkr-2")
    assert_usable_in_all_looks(page)


def test_use_stands_beside_limits_and_unknown_is_never_zero(open_overview: Open) -> None:
    overview = measured(healthy(workers=0))
    page, site = open_overview(overview, "viewer")
    for service, texts in {
        "api": ["0.25 of 0.5", "500 of 512 MiB"],
        "web": ["≥ 0.12 of 0.5", "≥ 90 of 512 MiB"],
        "files": ["? of 0.5", "? of 512 MiB"],
        "postgres": ["1.5", "3 GiB"],
        "gateway": ["?", "?"],
    }.items():
        expect(row(page, service).locator(".use:visible")).to_have_text(texts)
    expect(page.locator(".use .high")).to_have_text("500 of 512 MiB")
    disks = page.locator(".node-load", has_text="Disk used").locator(".long, .unmeasured")
    expect(disks).to_have_text(["?", "91%", "41%"])
    site.show(replace(overview, uses=()))
    expect(row(page, "postgres").locator(".use")).to_have_text(["?", "?"])
    site.update(clusters=changed(overview.clusters, "prod", stale=True))
    expect(disks).to_have_text(["?"] * 3)


def test_unknown_is_counted_neither_as_up_nor_as_down(open_overview: Open) -> None:
    overview = healthy(workers=5)
    page, site = open_overview(overview)
    site.update(
        nodes=changed(overview.nodes, "wkr-1", state=NodeState.UNKNOWN),
        services=changed(overview.services, "web", stale=True),
    )
    totals = page.locator(".totals dd")
    expect(totals).to_have_text(["17/25, 8 unknown", "7/8, 1 unknown", "3/3, tolerates 1 failure"])
    expect(row(page, "web").locator(".count")).to_have_text("?/8")
    expect(row(page, "web").locator(".replica.unknown")).to_have_count(8)
    site.update(clusters=changed(overview.clusters, "prod", stale=True))
    expect(totals).to_have_text(["unknown"] * 3)
    site.show(overview)
    expect(page.locator(".matrix [data-href] .replica.unknown")).to_have_count(0)


def test_a_routine_problem_leaves_no_row_behind(open_overview: Open) -> None:
    page, site = open_overview(replace(SMALL, problems=(PROBLEMS[0], replace(PROBLEMS[2], routine=True))))
    site.show(replace(SMALL, problems=()))
    expect(page.locator(".problem.resolved .row")).to_have_text(["checkout"])


def test_long_names_and_errors_fit_a_phone(open_overview: Open) -> None:
    name = "x" * 63
    page, site = open_overview(replace(SMALL, problems=(replace(PROBLEMS[0], name=name, error=name * 50),)))
    page.set_viewport_size(PHONE)
    site.update(services=changed(SMALL.services, "web", stack=name))
    site.update(clusters=[replace(SMALL.clusters[0], id=name, managers_may_fail=0)])
    expect(page.locator(".totals")).to_contain_text(name)
    expect(page.locator(".matrix")).to_contain_class("tight")
    assert page.evaluate("document.documentElement.scrollWidth") == PHONE["width"]
    assert page.locator(".problem").evaluate("(row) => row.offsetHeight") < PHONE["height"] / 2


def test_a_change_touches_only_its_elements_and_keeps_the_focus(open_overview: Open) -> None:
    page, site = open_overview(SMALL)
    row(page, "web").get_by_role("link").focus()
    expect(page.locator(".recent-events li")).to_have_count(3)
    page.evaluate("""() => {
        window.touched = new Set();
        new MutationObserver((records) => records.forEach(({target}) =>
            touched.add((target.closest ? target : target.parentElement).closest("tr")?.dataset.href)
        )).observe(document.querySelector(".matrix"), {subtree: true, childList: true, attributes: true})}""")
    site.update(replicas=changed(SMALL.replicas, "web.1", state=ReplicaState.DEAD, node="wkr-3"))
    expect(cell(page, "web", "wkr-3").get_by_role("img")).to_have_accessible_name("1 dead")
    expect(row(page, "web").locator(".replica")).to_have_count(8)
    assert page.evaluate("[...touched]") == ["#/service/web"]

    site.show(replace(healthy(workers=6), clusters=changed(SMALL.clusters, "prod", stale=True)))
    expect(page.locator("h1")).to_have_text("The state of 6 of 6 services is unknown")
    expect(page.locator(".matrix [data-href] .count")).to_have_text(["?/6", "?/5", "?/2", "?/3", "?/1", "?/8"])
    expect(page.locator(".node-status")).to_have_text(["stale"] * 9)
    expect(row(page, "web").get_by_role("link")).to_be_focused()


def test_a_resolved_problem_stays_while_it_is_pointed_at(open_overview: Open) -> None:
    page, site = open_overview(SMALL, "viewer")
    expect(page.locator(".problem")).to_have_count(3)
    expect(page.locator("main").get_by_role("button")).to_have_count(0)
    page.locator(".problem").first.hover()
    site.show(healthy())
    expect(page.locator(".problem.resolved")).to_have_count(3)
    expect(page.locator("#announcements")).to_contain_text("Resolved: checkout")
    page.clock.fast_forward(21_000)
    site.update(problems=[replace(PROBLEMS[1], id="node/wkr-1", subject="wkr-1", name="wkr-1", services=(), nodes=())])
    expect(page.locator(".problem")).to_have_count(4)
    page.locator("h1").hover()
    expect(page.locator(".problem .row")).to_have_text(["wkr-1"])


def test_a_machine_keeps_its_problem_and_place_with_a_new_id(open_overview: Open) -> None:
    nodes = tuple(replace(node(n), name=f"node{n}", machine=f"m{n}") for n in (10, 9, 5))
    page, site = open_overview(replace(EMPTY, nodes=nodes, problems=PROBLEMS[1:]))
    joined = replace(PROBLEMS[1], id="node/prod/abc", subject="prod/abc", nodes=("prod/abc",))
    site.show(replace(EMPTY, nodes=(*nodes[:2], replace(nodes[2], id="prod/abc")), problems=(joined, PROBLEMS[2])))
    expect(page.locator(".problem .row")).to_have_attribute("href", "#/machine/prod/abc")
    assert page.locator(".problem.resolved").count() == 0
    expect(page.locator(".node-names a .long")).to_have_text(["node5", "node9", "node10"])


def test_an_open_tab_follows_a_new_key_and_an_upgrade(open_overview: Open) -> None:
    page, site = open_overview(SMALL, "viewer")
    expect(page.locator("main").get_by_role("button")).to_have_count(0)
    other = page.context.new_page()
    other.goto(site.link().replace("#", "#/?") + "&a=1")
    expect(page.locator("#session")).to_contain_text("(admin)")
    page.get_by_role("button", name="Roll back…").press("j")
    expect(page.locator(".problem .row").nth(1)).to_be_focused()
    assert other.url.endswith("/#/?a=1")

    site.upgrade(healthy(), [replace(one, message="renumbered") for one in EVENTS])
    for tab in (page, other):
        expect(tab.locator(".recent-events li", has_text="renumbered")).to_have_count(3)
    expect(page.locator("#session")).to_contain_text("skep 99.0")
    with page.expect_event("load"):
        page.evaluate("location.hash = '#/nowhere'")
    expect(page.locator("h1")).to_have_text("Page not found")


def test_find_matches_services_images_and_nodes_together(open_overview: Open) -> None:
    page, _ = open_overview(SMALL)
    page.keyboard.press("/")
    page.keyboard.type("wkr-2 CHECKOUT")
    expect(page.locator(".matrix [data-href] .row")).to_have_text(["checkout"])
    expect(page.locator(".matrix .replica:not(.faded)")).to_have_count(1)
    expect(page.locator(".problem .row")).to_have_text(["checkout"])
    page.locator("#find").fill("app2 8.3.0")
    expect(page.locator(".matrix [data-href] .row")).to_have_text(["worker-3", "worker-4"])
    for key in ("Enter", "j", "k"):
        page.keyboard.press(key)
    expect(row(page, "app2_worker-3").get_by_role("link")).to_be_focused()
    page.locator("#find").fill("nothing")
    expect(page.get_by_role("status")).to_have_text("No service or node matches “nothing”.")
    page.keyboard.press("Escape")
    expect(page.locator(".matrix [data-href]")).to_have_count(10)


def test_many_nodes_get_tiles_with_the_notable_ones_first(open_overview: Open) -> None:
    page, site = open_overview(LARGE)
    notable, last = page.locator(".tiles").first.locator("a"), page.locator(".tile").last
    expect(notable).to_have_text(["wkr-5", "wkr-1", "wkr-3", "wkr-10"])
    expect(page.locator(".unplaced").get_by_role("img")).to_have_accessible_name("1 waiting")
    expect(last.locator(".replica")).to_have_count(0)
    height = page.evaluate("document.body.scrollHeight")
    last.scroll_into_view_if_needed()
    expect(last.locator(".replica")).to_have_count(3)
    assert page.evaluate("document.body.scrollHeight") == height

    page.locator(".service-list").get_by_role("link", name="postgres").hover()
    expect(page.locator(".tile:has(.faded) .replica:not(.faded)")).to_have_attribute("data-key", "postgres.1")
    site.update(
        nodes=changed(LARGE.nodes, "wkr-397", state=NodeState.DOWN),
        replicas=changed(LARGE.replicas, "api.4", state=ReplicaState.RUNNING),
        services=changed(LARGE.services, "app1_worker-1", ready=24),
    )
    expect(notable).to_have_text(["wkr-5", "wkr-397", "wkr-3", "wkr-10"])
    expect(page.locator(".service-list [data-key='stack/app1'] .count")).to_have_text("249/250")
    page.locator("#find").fill("checkout")
    expect(page.locator(".tile")).to_have_count(5)
    assert_usable_in_all_looks(page)

    site.show(healthy())
    expect(page.locator(".matrix [data-href] .row")).to_have_text(["checkout"])


def test_long_lists_keep_their_problems_and_offer_the_rest(open_overview: Open, console_errors: ConsoleErrors) -> None:
    console_errors.allow("404.*/v1/workloads/worker-159")
    overview = healthy(workers=1, more_services=160, replicas_each=1)
    crowd = healthy(workers=1, more_services=1, replicas_each=400)
    problems = tuple(replace(PROBLEMS[0], id=f"p{n}", attention=Attention.UNDER_WAY) for n in range(15))
    page, site = open_overview(replace(overview, problems=problems))
    site.update(services=changed(overview.services, "worker-160", ready=0), replicas=crowd.replicas)
    expect(row(page, "worker-160")).to_contain_text("0/1")
    expect(row(page, "worker-1").locator(".tally")).to_have_text(["100"] * 4)
    page.get_by_role("button", name="Show 16 more").click()
    expect(page.locator(".matrix [data-href]")).to_have_count(166)
    page.get_by_role("button", name="Show 3 more").click()
    expect(page.locator(".problem")).to_have_count(15)

    last = row(page, "worker-159").get_by_role("link")
    last.press("Enter")
    expect(page.locator("main.screen-service")).to_be_visible()
    page.keyboard.press("Escape")
    expect(last).to_be_focused()
    expect(last).to_be_in_viewport()


def test_an_empty_server_offers_the_first_step(open_overview: Open) -> None:
    page, site = open_overview(EMPTY)
    expect(page.locator("h1")).to_have_text("No services yet")
    expect(page.get_by_role("link", name="Paste a stack file")).to_have_attribute("href", "#/apply")
    assert_accessible(page)
    site.update(groups=healthy().groups, unmanaged=UNMANAGED)
    expect(page.locator("h1")).to_have_text("skep manages no services yet")
    expect(page.locator(".unmanaged code")).to_have_text([one.command for one in reversed(UNMANAGED)])
    assert_usable_in_all_looks(page)
    expect(page.locator(".empty-groups a")).to_have_text(["managers", "workers"])


def test_two_tabs_follow_the_controller_through_a_restart(
    page: Page, site: Site, console_errors: ConsoleErrors
) -> None:
    console_errors.allow("Failed to load resource")
    second = page.context.new_page()
    for tab in (page, second):
        site.open(tab)
        expect(tab.locator("h1")).to_have_text("All 3 services are ready")
    with site.server_stopped():
        for tab in (page, second):
            expect(tab.locator("#connection")).to_contain_text("Server unreachable")
            expect(tab.locator("#apply")).to_be_hidden()
    site.apply(UNPLACEABLE)
    for tab in (page, second):
        expect(tab.locator(".problem", has_text="search")).to_contain_text("No node fits search.1")
        expect(tab.locator(".recent-events")).to_contain_text("search")
    second.close()
    site.call(site.core.commands.scale, Key(Kind.WORKLOAD, "web"), 4, Caller("ann"))
    expect(row(page, "web")).to_contain_text("4/4")
