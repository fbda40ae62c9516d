"""The web page's logs and terminal, with a container on a real engine."""

import re

import pytest
from playwright.sync_api import Page, expect

from tests.e2e.exec_checks import outcomes
from tests.e2e.operations.test_exec import serving
from tests.e2e.proxied import workload
from tests.e2e.waiting import eventually
from tests.engines.host import HostEngine
from tests.web.browser import checked_page, chromium, visit

pytestmark = pytest.mark.docker

SCRIPT = r"printf '\033[32mready\033[0m\n'; echo 'no cache' >&2; exec sleep 1000"


def run(page: Page, command: str) -> None:
    page.keyboard.insert_text(command)
    page.keyboard.press("Enter")


def test_the_page_shows_logs_and_runs_vi_and_top(host_engine: HostEngine) -> None:
    with serving(host_engine, host_engine.endpoint) as skep, chromium() as browser, checked_page(browser) as page:
        skep.run("image", "example")
        skep.apply(workload("app", "prod", 1, Command=["sh", "-c", SCRIPT]))
        visit(page, skep.run("open", "--print").strip(), "#/service/app")
        expect(page.locator(".stdout .log-text")).to_have_text(["ready"])
        expect(page.locator(".stderr .log-text")).to_have_text(["no cache"])

        page.get_by_role("button", name="Shell of app.1").click()
        screen, rows = page.locator(".terminal-screen"), page.locator(".terminal-screen > div")
        expect(screen).to_contain_text("/ #")
        run(page, "vi /note")
        expect(rows.last).to_contain_text("/note")
        page.keyboard.type("ione\ntwo\nthree")
        page.keyboard.press("Escape")
        expect(rows.last).to_contain_text("- /note [Modified] 3/3")
        page.keyboard.press("ArrowUp")
        page.keyboard.type("dd:wq\n")
        expect(screen).to_contain_text(re.compile(r"/ # vi /note.*/ #"))
        assert skep.run("exec", "app.1", "cat", "/note", text="") == "one\nthree\n"

        run(page, "top")
        expect(rows.first).to_contain_text("Mem:")
        expect(screen.locator("span", has_text="PID")).to_have_css("background-color", "rgb(26, 28, 30)")
        expect(screen).to_contain_text("sleep 1000")
        page.keyboard.press("Control+c")
        expect(screen).to_contain_text("/ #")
        run(page, "echo size $(stty size); sleep 999")
        expect(screen).to_contain_text(f"size {rows.count()} ")
        page.keyboard.press("Control+c")
        expect(screen).to_contain_text(re.compile(r"\^C.*/ #"))
        run(page, "exit 7")
        expect(page.get_by_text("The shell in app.1 exited with code 7.")).to_be_visible()

        page.get_by_role("button", name="Open a new shell").click()
        expect(page.get_by_text("Connected to app.1")).to_be_visible()
        run(page, "sleep 999")
        eventually(lambda: "sleep 999" in skep.run("exec", "app.1", "ps", text=""), True)
        page.evaluate("location.hash = '#/'")
        eventually(lambda: "the client disconnected" in outcomes(skep), True)
        assert not re.findall(r"root +(sh|sleep 999)$", skep.run("exec", "app.1", "ps", text=""), re.MULTILINE)
