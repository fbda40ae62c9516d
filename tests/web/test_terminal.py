"""The console's terminal: its sessions, keys, clipboard and size."""

import re

import pytest
from playwright.sync_api import Dialog, Locator, Page, expect

from tests.e2e.waiting import eventually
from tests.web.browser import PHONE, ConsoleErrors, assert_accessible
from tests.web.engines import RecordingProcess
from tests.web.site import Site

pytestmark = pytest.mark.slow

KEYS = {
    "Escape": "\x1b",
    "/": "/",
    "l": "l",
    "Enter": "\r",
    "Tab": "\t",
    "Shift+Tab": "\x1b[Z",
    "Backspace": "\x7f",
    "Control+c": "\x03",
    "Control+v": "\x16",
    "Control+Space": "\x00",
    "Control+[": "\x1b",
    "Alt+b": "\x1bb",
    "Alt+Backspace": "\x1b\x7f",
    "ArrowUp": "\x1b[A",
    "Control+ArrowLeft": "\x1b[1;5D",
    "End": "\x1b[F",
    "Delete": "\x1b[3~",
    "F1": "\x1bOP",
    "Shift+F5": "\x1b[15;2~",
}


@pytest.fixture(autouse=True)
def _record_input(site: Site) -> None:
    site.engines.make_process = RecordingProcess


class Shell:
    """The newest session, from both ends."""

    def __init__(self, page: Page, site: Site, replica: str) -> None:
        expect(status(page)).to_contain_text(f"Connected to {replica} on ")
        process = site.engines.processes[-1]
        assert isinstance(process, RecordingProcess)
        self.process, self._site, self._expected = process, site, ""
        self.output = page.get_by_role("region", name="Terminal output")

    def print(self, text: str) -> None:
        self._site.call(self.process.print, text)

    def expect_input(self, text: str) -> None:
        self._expected += text
        eventually(lambda: self.process.input, self._expected.encode(), within_s=60)


def status(page: Page) -> Locator:
    return page.locator(".console").get_by_role("status")


def open_shell(page: Page, site: Site) -> Shell:
    site.open(page, "#/service/web")
    page.get_by_role("button", name="Shell of web.2").click()
    return Shell(page, site, "web.2")


def test_a_session_starts_on_request_and_says_how_it_ended(
    page: Page, site: Site, console_errors: ConsoleErrors
) -> None:
    console_errors.allow("Failed to load resource", "WebSocket connection")
    requested: list[str] = []
    page.on("request", lambda request: requested.append(request.url))
    site.open(page, "#/service/web?shell=web.3&connect=true")
    expect(page.get_by_role("button", name="Open a shell")).to_be_focused()
    assert_accessible(page)
    assert not site.engines.processes
    assert not [url for url in requested if "emulator" in url]

    page.keyboard.press("Enter")
    first = Shell(page, site, "web.3")
    page.evaluate("location.hash = '#/service/web?shell=web.1'")
    switch = page.get_by_role("button", name="Switch to this replica")
    expect(switch).to_be_visible()
    assert first.process.ended is None
    switch.click()
    second = Shell(page, site, "web.1")
    eventually(lambda: first.process.ended is None, False)

    site.call(second.process.close_stdin)
    expect(status(page)).to_have_text("The shell in web.1 exited with code 3.")
    expect(second.output).to_contain_text("done")
    assert_accessible(page)
    page.keyboard.press("Escape")
    again = page.get_by_role("button", name="Open a new shell")
    again.click()
    Shell(page, site, "web.1")
    with site.server_stopped():
        expect(status(page)).to_contain_text("The server closed the session")
        again.click()
        expect(status(page)).to_contain_text("Cannot connect")

    page.evaluate("location.hash = '#/service/web?shell=web.9'")
    expect(page.get_by_role("combobox", name="Replica")).to_have_value("web.9")
    again.click()
    expect(status(page)).to_contain_text("has no replica web.9")
    page.get_by_role("button", name="Shell of web.2").click()
    last = Shell(page, site, "web.2")
    page.once("dialog", lambda question: question.accept())
    page.get_by_role("link", name="skep: overview").click()
    eventually(lambda: last.process.ended is None, False)


def test_a_stray_key_ends_no_shell_without_a_question(page: Page, site: Site) -> None:
    questions: list[str] = []

    def decline(question: Dialog) -> None:
        questions.append(question.message)
        question.dismiss()

    shell = open_shell(page, site)
    address, find = page.url, page.locator("#find")
    page.keyboard.press("Shift+Escape")
    page.on("dialog", decline)
    for leave in (lambda: page.keyboard.press("Escape"), lambda: find.press("w")):
        with page.expect_event("dialog"):
            leave()
        expect(page).to_have_url(address)
        expect(find).to_have_value("")
    assert questions == ["Leave this screen? That ends the shell in web.2, and its unsaved work is lost."] * 2
    assert shell.process.ended is None

    page.get_by_role("button", name="Disconnect").click()
    page.get_by_role("link", name="skep: overview").click()
    expect(page.locator("main.screen-overview")).to_be_visible()
    assert len(questions) == 2


def test_keys_and_the_clipboard_reach_the_program(page: Page, site: Site) -> None:
    page.context.grant_permissions(["clipboard-read", "clipboard-write"])
    shell = open_shell(page, site)
    for key in KEYS:
        page.keyboard.press(key)
    shell.expect_input("".join(KEYS.values()))

    input_method = page.context.new_cdp_session(page)
    input_method.send("Input.imeSetComposition", {"text": "にほ", "selectionStart": 2, "selectionEnd": 2})
    page.keyboard.insert_text("日本")
    page.keyboard.insert_text("Home")
    shell.expect_input("日本Home")

    long_line = "0123456789" * 30
    shell.print(f"\x1b[?1h\x1b[?2004h{long_line}\r\n日本 ok\x1b[6n")
    shell.expect_input(f"\x1b[{len(long_line) // shell.process.size[1] + 2};8R")
    page.keyboard.press("ArrowUp")
    page.evaluate("text => navigator.clipboard.writeText(text)", "one\n\x1b[201~two")
    page.keyboard.press("Control+Shift+V")
    shell.expect_input("\x1bOA\x1b[200~one\r[201~two\x1b[201~")

    start = page.locator(".terminal-screen").bounding_box()
    assert start
    page.mouse.move(start["x"] + 1, start["y"] + 5)
    page.mouse.down()
    page.mouse.move(start["x"] + 300, start["y"] + 150)
    page.mouse.up()
    page.keyboard.press("Control+c")
    assert page.evaluate("navigator.clipboard.readText()").rstrip("\n") == f"{long_line}\n日本 ok"
    page.keyboard.press("Control+c")
    page.keyboard.press("x")
    shell.expect_input("\x03x")

    page.keyboard.press("Shift+Escape")
    expect(page.get_by_role("button", name="Disconnect")).to_be_focused()
    page.keyboard.press("Enter")
    expect(status(page)).to_have_text("Disconnected from web.2.")
    shell.expect_input("")


def test_the_terminal_scrolls_and_fits_a_phone_in_both_themes(page: Page, site: Site) -> None:
    shell = open_shell(page, site)
    rows, columns = shell.process.size
    shell.print("".join(f"row {number}\r\n" for number in range(5000)) + "x" * (columns - 1) + "\x1b[1mZ\x1b[m")
    expect(shell.output.get_by_text("Z")).to_be_in_viewport(ratio=0.5)
    kept = page.locator(".terminal-scrollback > div")
    expect(kept.last).to_have_text(f"row {5000 - rows}")
    assert kept.all_text_contents() == [f"row {number}" for number in range(3001 - rows, 5001 - rows)]
    page.keyboard.press("Shift+PageUp")
    shell.print("\r\nlater")
    expect(shell.output.get_by_text("later")).to_be_attached()
    expect(shell.output.get_by_text("later")).not_to_be_in_viewport()
    page.keyboard.press("a")
    expect(shell.output.get_by_text("later")).to_be_in_viewport()

    page.set_viewport_size(PHONE)
    eventually(lambda: shell.process.size[1] < columns / 2, True)
    page.get_by_role("button", name="Ctrl").click()
    page.keyboard.insert_text("d")
    page.keyboard.insert_text("d")
    for name in ("Esc", "Up"):
        page.locator(".console").get_by_role("button", name=name, exact=True).click()
    shell.expect_input("a\x04d\x1b\x1b[A")

    styles = [f"{code}" for start in (30, 40, 90, 100) for code in range(start, start + 8)]
    styles += ["2", "7", "37;44", "38;5;226", "38;2;0;0;90", "30;48;5;232"]
    shell.print("\x1bc\x1b[3J" + "".join(f"\x1b[{style}m text \x1b[m" for style in styles) + "\x1b[?25lend")
    expect(shell.output).to_contain_text(re.compile("^ text .*end"))
    page.locator(".console").evaluate("element => element.scrollIntoView()")
    for scheme in ("light", "dark"):
        page.emulate_media(color_scheme=scheme)
        assert_accessible(page)
    assert page.evaluate("document.documentElement.scrollWidth") == PHONE["width"]
