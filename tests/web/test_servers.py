"""The page with two servers over TLS: who leads, stale data, and the move to another server."""

import asyncio
import http.client
import ssl
from collections.abc import AsyncIterator, Iterator
from contextlib import AsyncExitStack, ExitStack, asynccontextmanager, closing
from dataclasses import dataclass
from pathlib import Path

import pytest
from anyio.from_thread import BlockingPortal, start_blocking_portal
from playwright.sync_api import Browser, expect

from skep.api.listeners.tls import Certificates, ServerFiles, TlsServer
from skep.controller.status.overview.feed import LISTS
from skep.model.errors import InvalidError
from skep.settings import load
from skep.specs.endpoints import https_origins
from tests.api.shared_servers import Server, seen, serving
from tests.cli.shell import run_skep
from tests.cli.top.overviews import healthy
from tests.engines.ports import reserved_port
from tests.web.browser import TIMEOUT_S, visit
from tests.web.looks import assert_usable_in_all_looks
from tests.web.test_access import page_with_certificate

pytestmark = pytest.mark.slow


@dataclass
class Servers:
    """`a` leads and `b` follows."""

    a: Server
    b: Server
    origins: list[str]
    certs: Path
    portal: BlockingPortal


@asynccontextmanager
async def _serving(folder: Path, origins: list[str]) -> AsyncIterator[list[Server]]:
    files = ServerFiles(*(f"{folder}/certs/127.0.0.1/{name}.pem" for name in ("cert", "key", "ca")))
    async with AsyncExitStack() as stack:
        servers = [await stack.enter_async_context(serving(name, folder)) for name in "ab"]
        for server, origin in zip(servers, origins, strict=True):
            server.follow(servers[0])
            for name in LISTS:
                server.front.feed.stage(name, (), getattr(healthy(2), name))
            server.front.feed.publish()
            tls = TlsServer(origin[8:], server.app, Certificates(files), web_servers=",".join(origins))
            stack.push_async_callback(asyncio.wait, [asyncio.create_task(tls.serve(server.stop))])
            stack.callback(server.stop.set)
            await seen(lambda: tls.port)  # noqa: B023 - called at once
        yield servers


@pytest.fixture
def servers(tmp_path: Path) -> Iterator[Servers]:
    for command in ("ca", "server 127.0.0.1", "client ann"):
        assert run_skep("certs", *command.split(), "--dir", f"{tmp_path}/certs").code == 0
    with ExitStack() as stack:
        origins = [f"https://127.0.0.1:{stack.enter_context(reserved_port())}" for _ in "ab"]
        portal = stack.enter_context(start_blocking_portal())
        a, b = stack.enter_context(portal.wrap_async_context_manager(_serving(tmp_path, origins)))
        yield Servers(a, b, origins, tmp_path / "certs", portal)


def test_the_page_explains_a_lost_store_and_leaves_a_dead_server(
    browser: Browser, servers: Servers, tmp_path: Path
) -> None:
    a, b, certs, pkcs12 = servers.a, servers.b, servers.certs, tmp_path / "ann.p12"
    password = (
        run_skep("certs", "export", "ann", str(pkcs12), "--dir", str(certs)).out.split("password: ")[1].split()[0]
    )
    for server in (a, b):
        servers.portal.call(server.lose_store, 7200.0)
    with page_with_certificate(browser, tmp_path / "home", certs / "ca.pem", pkcs12, password) as page:
        visit(page, servers.origins[1])
        expect(page.locator("#banner")).to_contain_text("No server leads. This data is 2 h old.")
        expect(page.locator("#banner")).to_contain_text("Store: no member responds")
        expect(page.locator("#apply")).to_be_hidden()
        assert_usable_in_all_looks(page)

        for server in (b, a):
            server.store_error, server.store_age_s = "", 0.0
            servers.portal.call(server.follow, a)
        expect(page.locator("#connection")).to_have_text("Live")
        expect(page.locator("#banner")).to_be_hidden()
        page.goto(f"{servers.origins[1]}/#/machine/x")
        expect(page.locator("#server")).to_have_text("b · follows a")

        servers.portal.call(b.stop.set)
        expect(page).to_have_url(f"{servers.origins[0]}/#/machine/x")
        expect(page.locator("#server")).to_have_text("a · skep leader")


def test_only_listed_pages_may_ask_and_only_who_leads(servers: Servers) -> None:
    context = ssl.create_default_context(cafile=servers.certs / "ca.pem")
    context.load_cert_chain(servers.certs / "ann/cert.pem", servers.certs / "ann/key.pem")
    own, sibling = servers.origins

    def ask(route: str, origin: str) -> tuple[int, str | None]:
        with closing(http.client.HTTPSConnection(own[8:], timeout=TIMEOUT_S, context=context)) as connection:
            method, path = route.split()
            connection.request(method, path, headers={"Origin": origin, "Sec-Fetch-Site": "same-site"})
            response = connection.getresponse()
            return response.status, response.getheader("access-control-allow-origin")

    assert ask("GET /v1/leader", sibling) == (200, sibling)
    assert {ask("GET /v1/leader", other) for other in ("https://127.0.0.1:1", sibling + "0", "null")} == {(403, None)}
    others = ("GET /v1/status", "GET /v1/session", "POST /v1/leader", "POST /v1/leader/take")
    assert {ask(route, sibling) for route in others} == {(403, None)}


def test_the_setting_takes_only_plain_https_origins(tmp_path: Path) -> None:
    assert https_origins("https://A.test:443/, https://10.0.0.2:2476") == ("https://a.test", "https://10.0.0.2:2476")
    for url in ("http://a:1", "https://*", "https://a:1/x", "https://a; img-src *", "https://[::1]:1", "https://a:0"):
        with pytest.raises(InvalidError, match="--web-servers: must be a list of https://HOST:PORT"):
            load({"state_dir": str(tmp_path), "web_servers": url}, {})
    with pytest.raises(InvalidError, match=r"^--web-servers: requires tls_listen$"):
        load({"state_dir": str(tmp_path), "web_servers": "https://a:1"}, {})
