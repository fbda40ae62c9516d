"""No guest passes a login or an allow-list in a real Traefik, whatever the state of their service."""

import json
import re
import time
from collections import Counter
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from http.client import HTTPResponse
from http.server import BaseHTTPRequestHandler, HTTPServer
from pathlib import Path
from typing import Any

import pytest

from skep.installation.proxy_stack import proxy_stack
from skep.model.domains.held_requests import CLOSED_NAME, HOLD_HEADER
from tests.e2e.stacks.notes.application import ADMIN, CRASHING, DOMAIN, PORT, STACK, admin_service, build_image
from tests.e2e.stacks.notes.one_node import NotesOnOneNode, notes_on_one_node
from tests.e2e.stacks.notes.visitors import ADMIN_FROM_OFFICE, ADMIN_FROM_STREET, UPGRADE, connect, login, visiting
from tests.e2e.stacks.proxy_site import proxy_site
from tests.e2e.waiting import eventually
from tests.engines.host import NAME_SERVER

pytestmark = [pytest.mark.docker, pytest.mark.slow]

STAGING = "staging.example.test"
PASSWORD = "correct horse battery"
GUEST = login("guest", PASSWORD)


@pytest.fixture
def notes(tmp_path: Path) -> Iterator[NotesOnOneNode]:
    with notes_on_one_node(tmp_path, [STAGING]) as notes:
        yield notes


def deploy(notes: NotesOnOneNode, stack: str, *flags: str, **services: dict[str, Any]) -> tuple[int, str]:
    for service in services.values():
        service.setdefault("deploy", {})["endpoint_mode"] = "dnsrr"
        service["x-skep"] |= {"connect_to": NAME_SERVER, "ca_file": "ca.pem"}
    file = notes.site.folder / f"{stack}.yml"
    file.write_text(json.dumps({"services": services, "volumes": {"data": {}}}))
    done = notes.skep("stack", "deploy", "-c", str(file), "--resolve-image=never", stack, "--wait", *flags)
    return done.returncode, done.stdout + done.stderr


def get(notes: NotesOnOneNode, path: str, headers: dict[str, str], domain: str = STAGING) -> HTTPResponse:
    with notes.engine.network(), closing(connect(notes.root, NAME_SERVER, domain)) as client:
        client.request("GET", path, headers=headers)
        return client.getresponse()


def test_a_guarded_path_never_falls_to_the_service_of_its_name(notes: NotesOnOneNode) -> None:
    def web(release: str, *domains: str) -> dict[str, Any]:
        settings = {"domain": [DOMAIN, *domains], "port": PORT}
        return {"image": notes.image(release), "volumes": ["data:/data"], "x-skep": settings}

    def admin(**variables: str) -> dict[str, Any]:
        service = admin_service(notes.image("1"))
        return service | {"environment": service["environment"] | {"START_S": "3", **variables}}

    def await_office(status: int) -> None:
        eventually(lambda: visitors.send(NAME_SERVER, ADMIN_FROM_OFFICE).result().status, status)

    def succeeds(*arguments: str) -> None:
        assert notes.skep(*arguments).returncode == 0

    with visiting(notes, (ADMIN_FROM_STREET,) * 10 + (ADMIN_FROM_OFFICE,)) as visitors:
        assert deploy(notes, STACK, "--prune", web=web("1"))[0] == 0  # the path moves to another stack
        await_office(503)
        assert deploy(notes, "office", admin=admin())[0] == 0
        await_office(200)
        killed_s = time.monotonic()
        notes.shell("docker kill $(docker ps -qf name=office_admin)")
        eventually(
            lambda: 503 in [one.status for one in visitors.visits(ADMIN_FROM_STREET) if one.began_s > killed_s], True
        )
        await_office(200)
        succeeds("stack", "stop", "office", "--wait")
        await_office(503)
        assert deploy(notes, STACK, web=web("2"))[0] == 0  # the name's hold ranks below the closed path
        succeeds("stack", "start", "office", "--wait")
        assert deploy(notes, "office", admin=admin(VERSION="2"))[0] == 0
        assert deploy(notes, "office", admin=admin(RELEASE=CRASHING))[0] == 1
        succeeds("rollback", "office", "--to", "1", "--wait")
        await_office(200)
        succeeds("stack", "rm", "office", "--wait")
        await_office(503)
        code, output = deploy(notes, STACK, web=web("1"))
        assert (code, f"{DOMAIN}/admin that office_admin has guarded get 503" in output) == (0, True)
    guests = Counter(one.status for one in visitors.visits(ADMIN_FROM_STREET))
    print(f"Guests by status: {dict(guests)}")
    assert guests.keys() == {403, 503}
    assert {one.answer.release for one in visitors.visits(ADMIN_FROM_OFFICE) if one.status == 200} == {ADMIN}

    assert deploy(notes, STACK, web=web("1", f"{DOMAIN}/admin"))[0] == 0
    eventually(lambda: get(notes, "/admin", {}, DOMAIN).status, 200)
    assert CLOSED_NAME not in notes.shell("docker service ls")


def test_a_password_admits_browsers_tokens_and_probes_and_no_guest(notes: NotesOnOneNode) -> None:
    def release(version: str, password: str = PASSWORD) -> tuple[int, str]:
        settings = {"domain": STAGING, "port": PORT, "password": password}
        return deploy(notes, "staging", web={"image": notes.image(version), "x-skep": settings})

    code, output = release("1")
    assert code == 0
    assert [get(notes, "/", headers).status for headers in ({}, login("guest", "wrong"), GUEST)] == [401, 401, 200]
    assert get(notes, "/.login", {}).getheader("Set-Cookie") is None
    assert get(notes, "/", GUEST).getheader("Set-Cookie") is None
    logged_in = get(notes, "/.login", GUEST)
    assert (logged_in.status, logged_in.getheader("Location")) == (302, f"https://{STAGING}/")
    cookie = {"Cookie": f"a=b; {logged_in.getheader('Set-Cookie', '').partition(';')[0]}"}
    for own, arrived in ((GUEST, "none"), ({"Authorization": "Bearer x"}, "Bearer x"), (login(), *login().values())):
        assert get(notes, "/", cookie | own).getheader("X-Authorization") == arrived
    assert get(notes, "/", {"Cookie": f"{cookie['Cookie']}0"}).status == 401

    with ThreadPoolExecutor(1) as thread:
        releasing = thread.submit(release, "2")
        seen = set()
        while not releasing.done():
            responses = [get(notes, "/", headers) for headers in ({}, cookie, {}, GUEST)]
            assert [one.status for one in responses] == [401, 200, 401, 200]
            seen |= {index for index, one in enumerate(responses) if one.getheader(HOLD_HEADER)}
    assert (releasing.result()[0], seen >= {0, 1, 3}) == (0, True)

    code, changed = release("2", "a new and longer password")
    assert (code, get(notes, "/", cookie).status, get(notes, "/", GUEST).status) == (0, 401, 401)
    code, failed = release("failing", "a new and longer password")
    assert (code, "HTTP 500" in failed) == (1, True)
    shown = [notes.skep(*command).stdout for command in (("stack", "history", "staging"), ("status", "--verbose"))]
    for secret in (PASSWORD, "{SHA}", cookie["Cookie"].rpartition("=")[2]):
        assert secret not in "".join((output, changed, failed, *shown))


def test_the_proxy_passes_queries_and_the_scheme_of_websockets_unharmed(notes: NotesOnOneNode) -> None:
    assert get(notes, "/q?a=1;b=2", login(), DOMAIN).getheader("X-Target") == "/q?a=1%3Bb=2"
    assert get(notes, "/", login() | UPGRADE, DOMAIN).getheader("X-Forwarded-Proto") == "https"


class Stranger(BaseHTTPRequestHandler):
    """A host outside the Swarm, which admits everybody."""

    def do_GET(self) -> None:
        self.send_response(200)
        self.end_headers()


def test_the_proxy_asks_no_namesake_of_a_stopped_login_service(tmp_path: Path) -> None:
    web = {
        "environment": {"START_S": "0"},
        "deploy": {
            "endpoint_mode": "dnsrr",
            "labels": ["traefik.http.middlewares.sso.forwardAuth.address=http://sso:9091"],
        },
        "x-skep": {"domain": DOMAIN, "port": PORT, "middlewares": ["sso"]},
    }
    current = proxy_stack("ann@example.test")
    with proxy_site(tmp_path, [DOMAIN, "sso.corp.test"], ["--dns-search", "corp.test"]) as site:
        with site.skep.engine.network():
            stranger = HTTPServer((NAME_SERVER, 9091), Stranger)
        with stranger, ThreadPoolExecutor(1) as thread:
            thread.submit(stranger.serve_forever)
            try:
                site.deploy_proxy(re.sub(r"(?m)^ +dns_search:.*\n", "", current))
                site.deploy(
                    "shop", json.dumps({"services": {"web": web | {"image": build_image(site.skep.engine, "1")}}})
                )
                eventually(lambda: site.get(DOMAIN, header="X-Target"), (200, "/"))
                eventually(lambda: "ProxyOutdated" in site.skep.call("status", "-o", "json").stdout, True)
                site.deploy_proxy(current)
                eventually(lambda: site.get(DOMAIN, header="X-Target"), (500, None))
                assert "ProxyOutdated" not in site.skep.call("status", "-o", "json").stdout
            finally:
                stranger.shutdown()
