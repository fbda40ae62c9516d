"""Fixtures for tests in a real browser. Tests in this package must be synchronous: Playwright runs its own loop."""

from collections.abc import Iterator
from pathlib import Path

import pytest
from playwright.sync_api import Browser, Page

from tests.web.browser import ConsoleErrors, checked_page, chromium
from tests.web.site import Site


@pytest.fixture(scope="package")
def browser() -> Iterator[Browser]:
    """Closes before the worker runs tests of another package, which may need the event loop."""
    with chromium() as browser:
        yield browser


@pytest.fixture
def site(tmp_path: Path) -> Iterator[Site]:
    with Site(tmp_path).running() as site:
        yield site


@pytest.fixture
def console_errors() -> ConsoleErrors:
    return ConsoleErrors()


@pytest.fixture
def page(browser: Browser, console_errors: ConsoleErrors, site: Site) -> Iterator[Page]:
    """Depends on `site`, so that the page closes before its server stops."""
    with checked_page(browser, console_errors) as page:
        yield page
