"""Access in a real browser: the link of `skep open`, client certificates, and pages of other sites."""

import asyncio
import json
import os
import shutil
import subprocess
import threading
from collections.abc import Iterator
from contextlib import contextmanager
from functools import partial
from http.server import SimpleHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path

import pytest
from playwright.sync_api import Browser, Page, expect

from skep.api.access import Role
from skep.api.listeners import web_server
from skep.api.listeners.server import ApiServer
from skep.api.listeners.tls import Certificates, ServerFiles, TlsServer
from skep.model.spec import Key, Kind
from tests.cli.shell import Shell, exit_code
from tests.web.browser import FLAGS, TIMEOUT_S, ConsoleErrors, visit
from tests.web.site import Site

pytestmark = pytest.mark.slow

OVERVIEW = "main.screen-overview"

TRY_REQUESTS = """async ([origin, key]) => {
    const succeeds = (promise) => promise.then((response) => response.ok, () => false);
    const fires = (target, event) => new Promise((resolve) => {
        target.addEventListener(event, () => resolve(true));
        target.addEventListener("error", () => resolve(false));
    });
    const options = {credentials: "include", headers: key ? {Authorization: `Bearer ${key}`} : {}};
    const workload = `${origin}/v1/workloads/web`;
    await succeeds(fetch(`${workload}/retry`, {...options, method: "POST", mode: "no-cors"}));
    const results = {
        read: await succeeds(fetch(workload, options)),
        write: await succeeds(fetch(`${workload}/retry`, {...options, method: "POST"})),
    };
    const socket = new WebSocket(`${workload.replace("http", "ws")}/exec`, ["skep", `skep.key.${key}`]);
    results.shell = await fires(socket, "open");
    socket.close();
    return Object.keys(results).filter((name) => results[name]);
}"""


@pytest.fixture
def other_site(tmp_path: Path) -> Iterator[str]:
    """The URL of an empty page on another local port."""
    (tmp_path / "other").mkdir()
    handler = partial(SimpleHTTPRequestHandler, directory=tmp_path / "other")
    with ThreadingHTTPServer(("127.0.0.1", 0), handler) as server:
        threading.Thread(target=server.serve_forever, args=(0.02,)).start()
        yield f"http://127.0.0.1:{server.server_port}/"
        server.shutdown()


@contextmanager
def listening(site: Site, server: ApiServer | TlsServer) -> Iterator[None]:
    stop = asyncio.Event()
    tasks = site.call(lambda: [asyncio.create_task(server.serve(stop))])
    site.call(asyncio.sleep, 0)
    try:
        yield
    finally:
        site.call(stop.set)
        site.call(asyncio.gather, *tasks)


def authors(site: Site) -> list[tuple[int, str]]:
    """The generations of `web` with their authors, newest first."""
    return [(one.generation, one.who) for one in site.call(site.core.status.history, Key(Kind.WORKLOAD, "web"))]


def assert_other_site_can_only_link(page: Page, site: Site, other_site: str, origin: str, key: str = "") -> None:
    before = authors(site)
    page.goto(other_site)
    assert page.evaluate("[localStorage.length, document.cookie]") == [0, ""]
    assert page.evaluate(TRY_REQUESTS, [origin, key]) == []

    form = f'<form method="post" action="{origin}/v1/workloads/web/retry"><button>Send</button></form>'
    page.set_content(f'{form}<iframe src="{origin}/"></iframe>')
    assert page.frames[1].locator("header.top-bar").count() == 0
    page.get_by_role("button").click()
    expect(page.get_by_text("cross-site requests are not allowed")).to_be_visible()

    page.goto(other_site)
    page.set_content(f'<a href="{origin}/#key=wrong">skep</a>')
    page.get_by_role("link").click()
    expect(page.locator(OVERVIEW)).to_be_visible()
    assert authors(site) == before


def test_another_site_can_neither_read_nor_write_even_with_the_key(
    page: Page, site: Site, other_site: str, console_errors: ConsoleErrors
) -> None:
    console_errors.allow("Failed to load resource", "CORS policy", "WebSocket connection")
    origin, key = site.link().split("/#key=")
    site.open(page)
    assert_other_site_can_only_link(page, site, other_site, origin, key)
    assert page.evaluate(TRY_REQUESTS, [origin, key]) == ["read", "write", "shell"]
    assert authors(site)[0][1].endswith(" via the web page")


def test_skep_open_signs_in_and_rotation_signs_out(
    page: Page, site: Site, tmp_path: Path, console_errors: ConsoleErrors, monkeypatch: pytest.MonkeyPatch
) -> None:
    console_errors.allow("Failed to load resource")
    monkeypatch.setattr(web_server, "socket_owner", lambda *_: 4712)
    shell = Shell(tmp_path / "s")
    with listening(site, ApiServer(shell.socket, site.api)):
        _, redirect_file = shell.process("open", "--user", "4712", environ={"BROWSER": "echo"}).out.split()
        page.goto(redirect_file, wait_until="commit")
        expect(page.locator(OVERVIEW)).to_be_visible()
        assert "key" not in page.url
        shell.skep("open", "--rotate", "--print")
    expect(page.get_by_text("the key is invalid or was revoked")).to_be_visible()

    page.goto(site.call(site.web.link, Role.ADMIN, 4711))
    expect(page.get_by_text("skep open --user 4712")).to_be_visible()
    page.goto(site.link())
    expect(page.locator(OVERVIEW)).to_be_visible()


def test_a_viewers_link_leaves_an_admins_other_tabs_alone(page: Page, site: Site) -> None:
    site.open(page, "#/service/web")
    other = page.context.new_page()
    site.open(other, role=Role.VIEWER)
    other.reload()
    expect(other.locator("#session")).to_contain_text("(viewer)")
    page.get_by_role("button", name="Shell of web.2").click()
    expect(page.locator(".console")).to_contain_text("Connected to web.2")
    expect(page.locator("#session")).to_contain_text("(admin)")

    other.goto(site.link())
    expect(other.locator("#session")).to_contain_text("(admin)")


@contextmanager
def page_with_certificate(browser: Browser, home: Path, ca: Path, pkcs12: Path, password: str) -> Iterator[Page]:
    """Use Chromium's own certificate store. Playwright's option for client certificates would use a proxy instead."""
    store, profile = home / ".pki/nssdb", home / "profile"
    store.mkdir(parents=True)
    for command in (
        ["certutil", "-N", "--empty-password"],
        ["certutil", "-A", "-n", "skep", "-t", "C,,", "-i", ca],
        ["pk12util", "-i", pkcs12, "-W", password],
    ):
        subprocess.run([*command, "-d", f"sql:{store}"], check=True, timeout=TIMEOUT_S)
    no_prompt = {"auto_select_certificate": {"*,*": {"setting": {"filters": [{}]}}}}
    (profile / "Default").mkdir(parents=True)
    (profile / "Default/Preferences").write_text(
        json.dumps({"profile": {"content_settings": {"exceptions": no_prompt}}})
    )
    with browser.browser_type.launch_persistent_context(
        profile, executable_path=shutil.which("chromium"), args=FLAGS, env=os.environ | {"HOME": str(home)}
    ) as context:
        context.set_default_timeout(TIMEOUT_S * 1000)
        yield context.pages[0]


@pytest.mark.parametrize("role", ["admin", pytest.param("viewer", marks=pytest.mark.slow)])
def test_an_exported_certificate_opens_the_page_with_its_role(
    browser: Browser, site: Site, other_site: str, tmp_path: Path, capsys: pytest.CaptureFixture[str], role: str
) -> None:
    certs, pkcs12 = tmp_path / "certs", tmp_path / "ann.p12"
    for command in ("ca", "server 127.0.0.1", f"client ann --role {role}", f"export ann {pkcs12}"):
        assert exit_code(["certs", *command.split(), "--dir", str(certs)]) == 0
    password = capsys.readouterr().out.partition("password: ")[2].split()[0]
    files = ServerFiles(*(f"{certs}/127.0.0.1/{name}.pem" for name in ("cert", "key", "ca")))
    server = TlsServer("127.0.0.1:0", site.api, Certificates(files))
    with (
        listening(site, server),
        page_with_certificate(browser, tmp_path / "home", certs / "ca.pem", pkcs12, password) as page,
    ):
        origin = f"https://127.0.0.1:{server.port}"
        visit(page, origin)
        expect(page.locator("#session")).to_contain_text("ann")
        assert_other_site_can_only_link(page, site, other_site, origin)
        allowed = page.evaluate(TRY_REQUESTS, [origin, ""])
    assert allowed == (["read", "write", "shell"] if role == "admin" else ["read"])
    assert (authors(site)[0][1] == "ann") is (role == "admin")
