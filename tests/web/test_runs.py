"""Commands and scheduled jobs in a real browser: their plans, output, results and history."""

import re

import pytest
from playwright.sync_api import Page, expect

from skep.api.access import Role
from tests.sim.controller import workload
from tests.web.engines import FIRST_LINE
from tests.web.looks import assert_usable_in_all_looks
from tests.web.site import Site
from tests.web.test_actions import confirm, plan_of
from tests.web.test_details import region

pytestmark = pytest.mark.slow

REPORT = workload("report", 0) | {
    "Command": ["sh", "-c", "exit 2"],
    "Restart": {"Policy": "none"},
    "Schedule": "0 0 29 2 *",
}


def test_a_command_shows_its_output_and_exit_code_to_admins_only(page: Page, site: Site) -> None:
    site.open(page, "#/service/shop_api")
    dialog = plan_of(page, "Run a command…", "It runs once")
    dialog.get_by_label("Command").fill("sh -c 'exit 3")
    expect(dialog).to_contain_text("Close the quote")
    page.keyboard.type("'")
    expect(dialog).to_contain_text('Commandsh -c "exit 3"Image')
    expect(dialog).to_contain_text("Networksshop_default")
    assert_usable_in_all_looks(page)
    confirm(dialog, "Run the command")
    expect(region(page, "Status")).to_have_text("Failed: exited with code 3")
    expect(region(page, "Log lines")).to_contain_text(FIRST_LINE)
    assert_usable_in_all_looks(page)

    page.keyboard.press("Escape")
    dialog = plan_of(page, "Run a command…")
    dialog.get_by_label("Command").fill("sleep infinity")
    confirm(dialog, "Run the command")
    expect(region(page, "Status")).to_have_text("Running")
    route = page.url[page.url.index("#") :]
    page.goto("about:blank")
    site.open(page, route, Role.VIEWER)
    expect(region(page, "Output")).to_contain_text("Only admins")
    expect(page.locator("main").get_by_role("button")).to_have_count(0)
    page.goto("about:blank")
    site.open(page, route)
    confirm(plan_of(page, "Cancel the run…", "containers are stopped"), "Stop the run")
    expect(region(page, "Status")).to_contain_text("Cancelled")


def test_a_usual_schedule_is_shown_in_words(page: Page, site: Site) -> None:
    site.apply(REPORT | {"Schedule": "30 2 * * 0"})
    site.open(page)
    expect(page.locator(".matrix .schedule-line")).to_contain_text("every Sunday at 02:30 UTC")


def test_a_job_shows_its_schedule_and_its_failed_run(page: Page, site: Site) -> None:
    site.apply(REPORT)
    site.open(page)
    line = page.locator(".matrix .schedule-line")
    expect(line).to_have_text(re.compile(r"0 0 29 2 \* UTCno runs yetnext run (in|at) "))
    page.get_by_role("link", name="report", exact=True).first.click()
    expect(region(page, "Runs")).to_contain_text("no runs yet")
    confirm(plan_of(page, "Run now…", "runs once"), "Run report")
    expect(region(page, "Status")).to_have_text("Failed: exited with code 2")

    page.keyboard.press("Escape")
    expect(region(page, "Status")).to_contain_text("Its last run failed")
    expect(region(page, "Runs").get_by_role("row").last).to_contain_text("failed")
    expect(page.locator(".screen-header").get_by_role("button")).to_have_text(
        ["Run now…", "Stop…", "Run a command…", "Pause…", "Remove…"]
    )
    assert_usable_in_all_looks(page)
    page.keyboard.press("Escape")
    expect(line).to_contain_text("failed")
    assert_usable_in_all_looks(page)
    page.get_by_role("link", name="Logs of report").click()
    expect(region(page, "Log lines")).to_contain_text(FIRST_LINE)


def test_commands_are_split_as_a_shell_does(page: Page, site: Site) -> None:
    words = {
        r"""a  'b "c"' "d \"e\" \n" f\ g '' --x="y z" $HOME""": [
            "a",
            'b "c"',
            r'd "e" \n',
            "f g",
            "",
            "--x=y z",
            "$HOME",
        ],
        " ": [],
        'a "b': None,
        "a\\": None,
    }
    site.open(page)
    split = "async (texts) => texts.map((await import('/web/actions/runs.js')).commandWords)"
    assert page.evaluate(split, list(words)) == list(words.values())
