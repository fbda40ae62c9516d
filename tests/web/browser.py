"""Starts Chromium, collects the errors of its pages, and checks their accessibility."""

import re
import shutil
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

from playwright.sync_api import Browser, ConsoleMessage, Page, ViewportSize, expect, sync_playwright

AXE = Path(__file__).parents[2] / "node_modules" / "axe-core" / "axe.min.js"
DESKTOP, PHONE = ViewportSize(width=1440, height=900), ViewportSize(width=390, height=844)
TIMEOUT_S = 60.0

FLAGS = (
    "--disable-background-networking",
    "--disable-component-update",
    "--disable-domain-reliability",
    "--disable-gpu",
    "--disable-quic",
    "--disable-sync",
    "--no-first-run",
    "--no-pings",
    "--no-proxy-server",
    # Some of Chromium's services ignore the flags above. This rule fails their requests before any DNS query.
    "--host-resolver-rules=MAP * ~NOTFOUND, EXCLUDE 127.0.0.1, EXCLUDE localhost",
)

_REPORT_CSP_VIOLATIONS = """addEventListener("securitypolicyviolation", (event) =>
    console.error(`CSP violation: ${event.violatedDirective} blocked ${event.blockedURI}`))"""

_RUN_AXE = """async () => {
    for (const animation of document.getAnimations()) if (animation instanceof CSSTransition) animation.finish();
    const options = {resultTypes: ["violations"], preload: false, rules: {"target-size": {enabled: true}}};
    return (await axe.run(options)).violations;
}"""


@contextmanager
def chromium(*flags: str, timeout_s: float = TIMEOUT_S) -> Iterator[Browser]:
    """A headless browser that reaches only this host. Playwright occupies the thread's event loop in the block."""
    program = shutil.which("chromium")
    assert program, "chromium is not on the PATH: run scripts/setup --dev"
    expect.set_options(timeout=timeout_s * 1000)
    with sync_playwright() as playwright:
        browser = playwright.chromium.launch(executable_path=program, args=[*FLAGS, *flags])
        try:
            yield browser
        finally:
            browser.close()


class ConsoleErrors:
    """Console errors, uncaught exceptions and CSP violations. Chromium also logs each failed request as an error."""

    def __init__(self) -> None:
        self.messages: list[str] = []
        self._allowed: list[str] = []

    def allow(self, *patterns: str) -> None:
        """Accept the errors that match these regular expressions."""
        self._allowed += patterns

    def record(self, message: ConsoleMessage) -> None:
        if message.type in ("error", "assert"):
            self.messages.append(f"{message.text} ({message.location['url']})")

    def unexpected(self) -> list[str]:
        return [text for text in self.messages if not any(re.search(pattern, text) for pattern in self._allowed)]


@contextmanager
def checked_page(browser: Browser, errors: ConsoleErrors | None = None, **options: Any) -> Iterator[Page]:
    """A blank page in a new profile. Fails at the end if any tab had an error. `options` go to `new_context`."""
    errors = errors or ConsoleErrors()
    with browser.new_context(**{"viewport": DESKTOP, "locale": "en-GB", "timezone_id": "UTC", **options}) as context:
        context.set_default_timeout(TIMEOUT_S * 1000)
        context.add_init_script(_REPORT_CSP_VIOLATIONS)
        context.on("console", errors.record)
        context.on("weberror", lambda event: errors.messages.append(event.error.stack or event.error.message))
        yield context.new_page()
    assert not errors.unexpected(), "errors in the browser:\n" + "\n".join(errors.unexpected())


def visit(page: Page, link: str, route: str = "") -> None:
    """Open a link from `skep open`, wait for the overview, and then go to a route such as `#/service/web`."""
    page.goto(link)
    expect(page.locator("main.screen-overview")).to_be_visible()
    if route:
        page.goto(link.partition("#")[0] + route)


def accessibility_violations(page: Page) -> list[str]:
    """The findings of axe-core for WCAG 2.2 AA and its best practices, of any severity."""
    if not page.evaluate("'axe' in window"):
        page.evaluate(AXE.read_text())
    return [
        f"{violation['id']} ({violation['impact']}) at {node['html'][:200]}: {node['failureSummary']}"
        for violation in page.evaluate(_RUN_AXE)
        for node in violation["nodes"]
    ]


def assert_accessible(page: Page) -> None:
    violations = accessibility_violations(page)
    assert not violations, "\n".join(violations)
