"""Staging of a front end with an API on a second name: in a real browser, beside production, and with its data."""

import json
import re
import shlex
import shutil
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest
from playwright.sync_api import Page, expect

from tests.e2e.laptop import Laptop
from tests.e2e.site.django_project import build_django
from tests.e2e.site.internet import S3_KEY, S3_URL, S3_USER, SECRET_PREFIX, Internet, internet
from tests.e2e.waiting import eventually, phase
from tests.git import commit
from tests.web.browser import chromium

pytestmark = [pytest.mark.docker, pytest.mark.alone, pytest.mark.slow]

STORE = Path(__file__).with_name("store")
SHOP, SHOP_API = "shop.example.test", "api.shop.example.test"
STAGING, STAGING_API = "staging.dev.example.test", "api-staging.dev.example.test"


def install_production(laptop: Laptop, outside: Internet) -> None:
    [host] = laptop.boot(1)
    outside.publish(build_django(laptop.network.engine))
    outside.give_authority(host)
    for name in (SHOP, SHOP_API, STAGING, STAGING_API):
        outside.point(name, host.address)
    laptop.add_buildx()
    source = shutil.copytree(STORE, laptop.network.home / "store")
    commit(source)
    options = ("--https", "ops@example.test", "--backup", f"s3:{S3_URL}/backups")
    laptop.skep("init", laptop.folder_name, f"admin@{host.address}", *options, text=f"{S3_USER}\n{S3_KEY}\n")
    laptop.write("stacks/shop/compose.yaml", (STORE / "compose.yaml").read_text())
    laptop.write("stacks/shop/config.js", f"window.CONFIGURED = 'https://{SHOP_API}';\n")
    laptop.skep("env", "import", "shop", "-", text=f"DB_NAME=shop\nDB_PASSWORD={SECRET_PREFIX}database\n")
    laptop.install()


@contextmanager
def browsing(laptop: Laptop) -> Iterator[Page]:
    """A browser that reaches only the site's host. It is given no password, so it sends only what a visitor's would."""
    names = f"--host-resolver-rules=MAP *.example.test {laptop.hosts[0].address}, MAP * ~NOTFOUND"
    with laptop.network.engine.network(), chromium(names, "--ignore-certificate-errors") as browser:
        yield browser.new_page()


def visit_staging(laptop: Laptop, outside: Internet) -> None:
    [password] = re.findall(r"^SANDBOX_PASSWORD=(.*)", laptop.call("skep", "secret", "get", "staging@env").stdout, re.M)
    tea = f"tea from {STAGING_API}/orders for"
    with browsing(laptop) as page:
        page.goto(f"https://guest:{password}@{STAGING}/built.js")
        page.goto(f"https://{STAGING}/")
        expect(page.locator("#token")).to_have_text(f"{tea} Bearer ann")
        expect(page.locator("#plain")).to_have_text(f"{tea} anybody")
        expect(page.locator("#cookies")).to_be_empty()  # the browser asks for the password of that name

        page.goto(f"https://guest:{password}@{STAGING_API}/.login")
        page.goto(f"https://{STAGING}/")
        expect(page.locator("#cookies")).to_have_text(f"{tea} anybody")
        with_both = "fetch(`${BUILT}/orders`, {credentials: 'include'}).then((response) => response.text())"
        assert page.evaluate(with_both) == f"{tea} anybody"
        sessions = [cookie["domain"] for cookie in page.context.cookies() if cookie["name"] == "session"]
        assert sessions == [".dev.example.test"]
        assert outside.ask(SHOP_API, "GET", "/browsers") == (200, "0")

        page.goto(f"https://{SHOP}/")
        expect(page.locator("#token")).to_have_text(f"tea from {SHOP_API}/orders for Bearer ann")
        assert outside.ask(SHOP_API, "GET", "/browsers")[1] != "0"


def ask_as_a_stranger(outside: Internet) -> None:
    origin = {"Origin": f"https://{STAGING}"}
    preflight = {**origin, "Access-Control-Request-Method": "PUT"}
    assert outside.ask(STAGING_API, "OPTIONS", "/orders", **preflight) == (200, "")
    for path in ("/orders", "/.key/orders", f"/.key/{'0' * 32}/orders"):
        for method in ("GET", "PUT", "OPTIONS"):
            for headers in ({}, origin, preflight, {**preflight, "Origin": ""}, {"Authorization": "Bearer ann"}):
                assert "tea" not in outside.ask(STAGING_API, method, path, **headers)[1]
    assert [outside.ask(STAGING, "GET", path)[0] for path in ("/", "/built.js", "/config.js")] == [401] * 3


def ranks(laptop: Laptop, stack: str) -> set[tuple[int, str, str]]:
    """The CPU weight, the log driver and the size of a log file, of each container of a stack."""
    found = laptop.hosts[0].run(f"docker inspect $(docker ps -q --filter label=com.docker.stack.namespace={stack})")
    settings = (container["HostConfig"] for container in json.loads(found))
    return {
        (one["CpuShares"], one["LogConfig"]["Type"], one["LogConfig"]["Config"].get("max-size")) for one in settings
    }


def fill_staging(laptop: Laptop) -> None:
    """Staging has another name for its database, and then follows the refusal's advice."""
    psql = ("db", "--", "psql", "-U", "postgres", "-qAt")
    laptop.skep("exec", "shop", *psql, "shop", "-c", "create table orders as select 'tea' as item")
    laptop.skep("stack", "backup", "shop", "--wait")
    restore = ("stack", "restore", "staging", "--stack", "shop", "--yes", "--wait")
    told = " ".join(laptop.skep(*restore, exits=1).split())
    assert "`inherit` the values behind POSTGRES_DB," in told
    assert laptop.skep("exec", "staging", *psql, "trial", "-c", "select 1") == "1\n"
    file = laptop.folder / "stacks/staging/compose.yaml"
    file.write_text(file.read_text().replace("inherit: []", "inherit: [DB_NAME]"))
    laptop.skep("env", "unset", "staging", "DB_NAME")
    removal, deletion = map(shlex.split, re.findall(r"`skep (.+?)`", told))
    laptop.skep(*removal)
    laptop.skep(*deletion, "--yes")
    laptop.skep("deploy", "staging", "--yes")
    laptop.skep(*restore)
    assert laptop.skep("exec", "staging", *psql, "shop", "-c", "table orders") == "tea\n"


@pytest.mark.timeout(1800)
def test_stagings_front_end_calls_only_stagings_api(laptop: Laptop) -> None:
    with internet(laptop.network) as outside, laptop.explaining_failures():
        with phase("front end: production"):
            install_production(laptop, outside)
        with phase("front end: staging"):
            own = ("--env", "DB_NAME=trial", "--env", "DB_PASSWORD=only-for-staging")
            laptop.skep("add", "staging", "--sandbox-of", "shop", "--domain", STAGING, *own)
            laptop.skep("deploy", "staging", "--yes", "--verbose")  # the build's output has the API's address
        with phase("front end: its visitors"):
            visit_staging(laptop, outside)
            ask_as_a_stranger(outside)
            laptop.skep("stack", "describe", "staging")
            assert set(re.findall(r"/\.key/(\w+)", laptop.screen)) == {"KEY"}
        with phase("front end: staging yields"):
            eventually(lambda: ranks(laptop, "staging"), {(64, "json-file", "10m")})
            assert {shares for shares, _, _ in ranks(laptop, "shop")} == {0}
            assert "No changes" in laptop.skep("deploy", "staging", "--yes")
        with phase("front end: production's data"):
            fill_staging(laptop)
        assert "the sandbox staging runs on" in laptop.skep("stack", "rm", "shop", "--dry-run")
