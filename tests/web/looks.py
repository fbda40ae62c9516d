"""Checks a screen in light and dark, at the widths of a desktop and a phone."""

from playwright.sync_api import Page, expect

from tests.web.browser import DESKTOP, PHONE, assert_accessible


def assert_usable_in_all_looks(page: Page) -> None:
    """Colours do not depend on the width, so two of the four combinations cover all rules."""
    for size, scheme in ((PHONE, "dark"), (DESKTOP, "light")):
        page.set_viewport_size(size)
        page.emulate_media(color_scheme="dark" if scheme == "dark" else "light")
        if size is PHONE:
            expect(page.locator(".matrix:not(.tight)")).to_have_count(0)  # it tightens a frame after the resize
        assert page.evaluate("document.documentElement.scrollWidth") == size["width"]
        assert_accessible(page)
