"""The buttons of the page in a real browser. Each shows its plan, and only that plan can be confirmed."""

import re
from collections.abc import Callable

import pytest
from playwright.sync_api import Locator, Page, expect

from skep.api.access import Role
from skep.model.spec import Key, Kind
from skep.model.views.views import Caller
from tests.web.browser import ConsoleErrors
from tests.web.looks import assert_usable_in_all_looks
from tests.web.site import WEB, Site

pytestmark = pytest.mark.slow


def button(parent: Page | Locator, name: str) -> Locator:
    return parent.get_by_role("button", name=name, exact=True)


def plan_of(page: Page, label: str, *texts: str) -> Locator:
    """Open a dialog, and wait until its plan has these texts."""
    button(page, label).click()
    dialog = page.get_by_role("dialog")
    for text in texts:
        expect(dialog.get_by_role("group", name="Plan")).to_contain_text(text)
    return dialog


def confirm(dialog: Locator, label: str) -> None:
    button(dialog, label).click()
    expect(dialog).to_be_hidden()


def test_a_service_is_scaled_paused_resumed_and_removed(page: Page, site: Site, console_errors: ConsoleErrors) -> None:
    site.open(page, "#/service/web")
    dialog = plan_of(page, "Scale…", "unchanged")
    expect(button(dialog, "Scale to 3")).to_be_disabled()
    dialog.get_by_label("Replicas").fill("-1")
    expect(dialog).to_contain_text("Enter a whole number")
    dialog.get_by_label("Replicas").fill("5")
    expect(dialog).to_contain_text("2 replicas to create")
    dialog.get_by_label("Reason").fill("sale")
    assert site.view("workload/web").desired == 3
    confirm(dialog, "Scale to 5")
    expect(page.locator("h1")).to_have_text("web 5/5")
    expect(page.get_by_role("region", name="Releases")).to_contain_text("via the web page: sale")

    confirm(plan_of(page, "Pause…", "Healing and scaling continue"), "Pause web")
    expect(button(page, "Resume…")).to_be_focused()
    site.apply(WEB | {"Image": "web:1", "Count": 5})
    confirm(plan_of(page, "Resume…", "web:2 → web:1", "5 replicas to replace"), "Resume web")
    assert not site.view("workload/web").paused

    console_errors.allow("status of 404")
    dialog = plan_of(page, "Remove…", "replicas to remove")
    expect(dialog.get_by_label("Type web to confirm")).to_be_focused()
    page.keyboard.type("we\n")
    expect(button(dialog, "Remove web")).to_be_disabled()
    assert_usable_in_all_looks(page)
    assert not site.view("workload/web").removed
    page.keyboard.type("b\n")
    expect(page.locator("main.screen-overview")).to_be_visible()
    site.settle()
    assert site.world.running("web") == 0


def test_a_stack_is_stopped_and_its_service_started_and_restarted(page: Page, site: Site) -> None:
    site.open(page, "#/stack/shop")
    dialog = plan_of(page, "Stop…", "shop_api stopped2 replicas to stop", "shop_db stopped")
    dialog.get_by_label("Reason").fill("winter")
    assert_usable_in_all_looks(page)
    confirm(dialog, "Stop shop")
    site.settle()
    expect(page.get_by_role("region", name="Status")).to_contain_text(re.compile("Stopped by .*: winter On purpose"))
    expect(page.locator("h1")).to_have_text("shop stopped")
    expect(button(page, "Start…")).to_be_focused()
    assert site.world.running("shop_api") == 0
    assert_usable_in_all_looks(page)

    page.evaluate("location.hash = '#/'")
    expect(button(page.locator("section.on-purpose"), "Start…")).to_be_visible()
    expect(page.locator("h1")).to_have_text("web is ready; 2 are stopped")
    assert_usable_in_all_looks(page)
    page.evaluate("location.hash = '#/service/shop_api'")
    expect(page.locator("h1")).to_have_text("shop_api stopped")
    expect(page.get_by_role("region", name="Status")).to_contain_text("winter On purpose")
    confirm(plan_of(page, "Start…", "2 replicas to start"), "Start shop_api")
    site.settle()
    expect(page.locator("h1")).to_have_text("shop_api 2/2")
    assert site.world.running("shop_db") == 0

    before = {one.id for one in site.view("workload/shop_api").members}
    dialog = plan_of(page, "Restart…", "2 replicas to replace")
    with site.repairs_held():
        confirm(dialog, "Restart shop_api")
        expect(page.get_by_role("region", name="Status")).to_contain_text("Under way")
        assert_usable_in_all_looks(page)
    site.settle()
    assert before.isdisjoint(one.id for one in site.view("workload/shop_api").members)


def test_a_failed_release_is_retried_and_rolled_back(page: Page, site: Site) -> None:
    site.fail_release()
    site.open(page, "#/service/web")
    confirm(plan_of(page, "Retry…", "failed actions are retried"), "Retry web")
    assert site.view("workload/web").generation == 4
    site.skip(90)
    expect(page.locator(".screen-header .primary")).to_have_text("Roll back…")
    confirm(plan_of(page, "Roll back…", "web:1 → web:2"), "Roll back to 2")
    site.settle()
    expect(page.get_by_role("region", name="Status")).to_contain_text("All 3 replicas are ready")
    confirm(plan_of(page, "Roll back to 1…", "web:2 → web:1", "3 replicas to replace"), "Roll back to 1")
    assert site.history("workload/web")[0].why == "rollback to generation 1"


def test_a_held_enter_and_a_stale_plan_change_nothing(page: Page, site: Site, console_errors: ConsoleErrors) -> None:
    console_errors.allow("status of 409")
    site.open(page, "#/service/web")
    button(page, "Roll back…").focus()
    page.keyboard.down("Enter")
    dialog = page.get_by_role("dialog")
    expect(button(dialog, "Roll back to 1")).to_be_enabled()
    expect(button(dialog, "Roll back to 1")).to_be_focused()
    page.keyboard.down("Enter")
    page.keyboard.up("Enter")
    expect(button(dialog, "Roll back to 1")).to_be_enabled()

    site.apply(WEB | {"Count": 4})
    page.keyboard.press("Enter")
    expect(dialog.get_by_role("alert")).to_contain_text("Review the new plan")
    expect(dialog).to_contain_text("4 replicas to replace")
    assert [one.who for one in site.history("workload/web")] == ["sim"] * 3

    page.keyboard.press("Escape")
    expect(button(page, "Roll back…")).to_be_focused()
    expect(page).to_have_url(re.compile("#/service/web$"))


def test_a_drain_that_leaves_a_host_folder_needs_the_services_name(page: Page, site: Site) -> None:
    site.apply(WEB | {"Name": "wiki", "Count": 1, "Mounts": [{"Type": "bind", "Source": "/srv", "Target": "/pages"}]})
    site.settle()
    node = site.node_of("wiki.1")
    site.open(page, f"#/machine/{node.id}")
    dialog = plan_of(page, "Drain…", "Unsafe for wiki: it would start empty elsewhere")
    dialog.get_by_label("Drain even though").check()
    expect(button(dialog, f"Drain {node.name}")).to_be_disabled()
    dialog.get_by_label("Type wiki to accept the loss").fill("wiki")
    confirm(dialog, f"Drain {node.name}")
    site.skip(60)
    assert site.node_of("wiki.1").id != node.id


def test_a_machine_is_drained_and_activated(page: Page, site: Site) -> None:
    node = site.node_of("shop_db.1")
    site.open(page, f"#/machine/{node.id}")
    dialog = plan_of(page, "Drain…", "shop_db", "1 of 1 replica", "Unsafe for shop_db")
    expect(button(dialog, f"Drain {node.name}")).to_be_disabled()
    dialog.get_by_label("Drain even though").check()
    dialog.get_by_label("Reason").fill("new disk")
    confirm(dialog, f"Drain {node.name}")
    site.skip(60)
    expect(page.locator("h1")).to_have_text(f"{node.name} drained")
    expect(page.get_by_role("region", name="Status")).to_contain_text("new disk")
    assert site.node_of("shop_db.1").id != node.id
    expect(page.locator(".screen-header .primary")).to_have_text("Activate…")
    confirm(plan_of(page, "Activate…", "drained → active"), f"Activate {node.name}")
    expect(page.locator("h1")).to_have_text(f"{node.name} ready")


def test_removing_machines_needs_the_name_and_a_cascade_needs_consent(page: Page, site: Site) -> None:
    site.open(page, "#/group/workers")
    dialog = plan_of(page, "Scale…")
    dialog.get_by_label("Machines").fill("1")
    expect(dialog).to_contain_text("This deletes the disks of 1 machine")
    expect(button(dialog, "Scale to 1")).to_be_disabled()
    dialog.get_by_label("Type workers to confirm").fill("workers")
    confirm(dialog, "Scale to 1")
    assert site.view("group/workers").desired == 1

    site.open(page, "#/group/managers")
    dialog = plan_of(page, "Remove…", "stack/shop", "workload/web", "group/workers")
    dialog.get_by_label("Type managers to confirm").fill("managers")
    expect(button(dialog, "Remove managers and 3 more")).to_be_disabled()
    dialog.get_by_label("Also remove everything else").check()
    with site.repairs_held():
        confirm(dialog, "Remove managers and 3 more")
        assert site.view("group/workers").removed


def test_an_unreachable_server_and_a_viewer_get_no_actions(
    page: Page, site: Site, console_errors: ConsoleErrors
) -> None:
    console_errors.allow("net::ERR_", "status of 403", "status of 503")
    actions = page.locator("main").get_by_text(re.compile("^(Shell|[A-Z][a-z ]+[0-9]*…)$"))
    site.open(page, "#/service/web")
    dialog = plan_of(page, "Pause…", "paused")
    with site.server_stopped():
        expect(dialog.get_by_role("alert")).to_contain_text("The server is unreachable")
        expect(button(dialog, "Pause web")).to_be_disabled()
        expect(actions).to_have_count(0)
    expect(button(dialog, "Pause web")).to_be_enabled()
    expect(actions).to_have_count(12)

    page.goto("about:blank")
    site.open(page, "#/service/web", Role.VIEWER)
    expect(page.get_by_role("region", name="Releases")).to_contain_text("web:1 → web:2")
    expect(actions).to_have_count(0)
    refusal = """(path) => import("/web/core/api.js").then(({send}) => send("POST", path)).catch((e) => e.status)"""
    assert [page.evaluate(refusal, f"/v1/workloads/web/{path}") for path in ("pause", "pause/plan")] == [403, 403]
    page.evaluate("location.hash = '#/apply'")
    expect(page.get_by_text("Viewers cannot make changes")).to_be_visible()


def test_a_confirmed_command_continues_when_the_user_leaves(page: Page, site: Site) -> None:
    def confirm_and_leave(label: str, meanwhile: Callable[[], object] = lambda: None) -> None:
        page.goto(page.url.partition("#")[0] + "#/stack/shop")
        dialog, held = plan_of(page, f"{label}…", "shop"), []
        page.route("**/plan", lambda route: held.append(route), times=1)  # noqa: PLW0108 - needs a function
        with page.expect_request("**/plan"):
            button(dialog, f"{label} shop").click()
        page.evaluate("location.hash = '#/'")
        expect(page.locator("main.screen-overview")).to_be_visible()
        meanwhile()
        held[0].continue_()

    site.open(page)
    confirm_and_leave("Pause")
    expect(page.locator("section.on-purpose")).to_contain_text("shop")
    confirm_and_leave("Resume", lambda: site.call(site.core.commands.resume, Key(Kind.STACK, "shop"), Caller("ann")))
    expect(page.get_by_role("alertdialog", name="Resume shop")).to_contain_text("nothing was changed")
