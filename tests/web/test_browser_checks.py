"""The checks that every browser test relies on must be able to fail."""

import pytest
from playwright.sync_api import Browser

from tests.web.browser import accessibility_violations, checked_page

pytestmark = pytest.mark.slow

FAULTY_PAGE = """<meta http-equiv="Content-Security-Policy" content="style-src 'none'">
<script>console.error("logged"); Promise.reject(new Error("rejected")); throw new Error("thrown")</script>
<button style="color: red"></button>"""


def test_errors_and_violations_are_detected(browser: Browser) -> None:
    with pytest.raises(AssertionError, match="errors in the browser") as failure, checked_page(browser) as page:
        page.goto(f"data:text/html,{FAULTY_PAGE}")
        violations = accessibility_violations(page)
    assert any(violation.startswith("button-name") for violation in violations)
    for text in ("\nlogged", "\nError: rejected", "\nError: thrown", "\nCSP violation: style-src"):
        assert text in str(failure.value)
