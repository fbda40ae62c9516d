"""The overview's latest events, and the screen with all of them, in a real browser."""

from collections.abc import Iterator
from pathlib import Path

import pytest
from playwright.sync_api import Browser, Page, expect

from skep.controller.state.routine_events import RoutineMarker
from skep.model.state import Event
from tests.cli.top.overviews import NOW_S, healthy
from tests.web.browser import PHONE, checked_page, visit
from tests.web.looks import assert_usable_in_all_looks
from tests.web.scripted import ScriptedSite, scripted_site

pytestmark = pytest.mark.slow

RUN = "workload/report", "RunSucceeded", "run report-2 succeeded on host1"
CHECK = "repository/offsite", "Checked", "the check found no errors"
PRUNE = "repository/offsite", "Pruned", "the prune found nothing to delete"
BACKUP = "stack/shop", "StackBackupSucceeded", "the backup of stack shop has succeeded"


@pytest.fixture
def scripted(tmp_path: Path) -> Iterator[ScriptedSite]:
    with scripted_site(tmp_path, healthy()) as site:
        yield site


@pytest.fixture
def page(browser: Browser, scripted: ScriptedSite) -> Iterator[Page]:
    with checked_page(browser) as page:
        yield page


def open_with(page: Page, scripted: ScriptedSite, *events: tuple[str, str, str]) -> None:
    """Open the overview of a server with these events, each a key, a reason and a message."""
    logged = (Event(seq, NOW_S - 600 + seq, *event) for seq, event in enumerate(events, 1))
    scripted.set_events(map(RoutineMarker().marked, logged))
    visit(page, scripted.link())


def test_routine_events_do_not_push_out_the_others(page: Page, scripted: ScriptedSite) -> None:
    removal = "stack/shop", "Pruned", "generation 4: removing cache"
    open_with(page, scripted, removal, BACKUP, *(RUN, CHECK, PRUNE) * 9)
    expect(page.locator(".recent-events li p")).to_have_text([f"shop {BACKUP[2]}", f"shop Pruned: {removal[2]}"])


def test_the_first_success_after_a_failure_is_listed(page: Page, scripted: ScriptedSite) -> None:
    failed_check = "repository/offsite", "CheckFailed", "the check failed: timeout"
    failed_prune = "repository/offsite", "RetentionFailed", "the prune failed: timeout"
    other_job = "workload/mail", "RunFailed", "run mail-1 failed"
    open_with(page, scripted, failed_check, failed_prune, other_job, *(RUN, CHECK, PRUNE) * 2)
    texts = [
        f"{key.partition('/')[2]} {text}" for key, _, text in (PRUNE, CHECK, other_job, failed_prune, failed_check)
    ]
    expect(page.locator(".recent-events li p")).to_have_text(texts)


def test_all_events_are_one_click_away(page: Page, scripted: ScriptedSite) -> None:
    open_with(page, scripted, PRUNE, *(RUN, CHECK) * 15)
    expect(page.locator(".recent-events")).to_contain_text("Only routine work")
    page.get_by_role("link", name="All events").click()
    expect(page.locator(".event-list p").first).to_have_text("offsite the check found no errors")
    assert_usable_in_all_looks(page)
    page.set_viewport_size(PHONE)
    assert page.locator(".event-list p").first.evaluate("text => text.clientWidth") > 0.8 * PHONE["width"]
    page.get_by_role("button", name="Next page").click()
    expect(page.locator(".event-list p").last).to_have_text(f"offsite {PRUNE[2]}")
