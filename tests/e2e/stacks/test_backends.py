"""`sticky` and `scheme` behind a real Traefik, with the real libraries of Socket.IO and gRPC on both sides."""

import json
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest
import trustme

from skep.docker.node_image import Entry, example_entries
from skep.installation.proxy_stack import proxy_stack
from skep.model.domains.domains import router_mark, router_name
from tests.e2e.stacks.proxy_site import Site, proxy_site
from tests.e2e.waiting import eventually
from tests.engines import debian
from tests.engines.host import NAME_SERVER
from tests.engines.postgres import debian_entries
from tests.proxy_files import PROXY_0_7, with_single_file, with_suggestion

pytestmark = [pytest.mark.docker, pytest.mark.slow, pytest.mark.timeout(1200)]

PROGRAMS = Path(__file__).parent / "backends"
IMAGE = "example/backends:1"
STOCK = proxy_stack("ann@shop.test")
VISITORS = set(range(6))
"""As in `backends/client.py`."""

Result = dict[str, Any]


@pytest.fixture
def site(tmp_path: Path) -> Iterator[Site]:
    root = debian.files("python3-socketio", "python3-aiohttp", "python3-grpcio", "python3-requests")
    with proxy_site(tmp_path, ("chat.test", "grpc.test", "tls.test")) as site:
        (tmp_path / "ca.pem").write_text(site.root)
        trustme.CA().issue_cert("localhost").private_key_and_cert_chain_pem.write_to_path(tmp_path / "backend.pem")
        entries = [
            *example_entries(),
            *debian_entries(root, ("bin/python3*", "lib/python3*/**/*")),
            *(Entry(name, PROGRAMS / name) for name in ("server.py", "client.py")),
            Entry("backend.pem", tmp_path / "backend.pem"),
            Entry("etc/ssl/certs/ca-certificates.crt", tmp_path / "ca.pem"),
        ]
        site.skep.engine.import_image(IMAGE, entries, "ENV PATH=/usr/bin:/bin")
        yield site


def start_proxy(site: Site, text: str) -> None:
    site.deploy_proxy(text)
    site.skep.run("wait", "stack/proxy")


def backend(kind: str, release: int, **settings: object) -> dict[str, Any]:
    """A service with a server of this kind, at the domain KIND.test."""
    probe = {"connect_to": NAME_SERVER, "ca_file": "ca.pem"}
    return {
        "image": IMAGE,
        "command": ["python3", "/server.py", kind],
        "environment": {"RELEASE": release},
        "healthcheck": {"test": "netstat -ltn | grep -q :8080", "interval": "1s", "start_period": "2m"},
        "deploy": {"endpoint_mode": "dnsrr"},
        "x-skep": {"domain": f"{kind}.test", "port": 8080, **probe, **settings},
    }


class Client:
    """A container with a client of this kind, which visits the domain from the proxy's host."""

    def __init__(self, site: Site, kind: str, domain: str) -> None:
        self._docker = site.skep.engine.docker
        options = ("--detach", "--network=host", f"--add-host={domain}:{NAME_SERVER}")
        self._container = self._docker("run", *options, IMAGE, "python3", "/client.py", kind, domain)

    def results(self, key: str) -> list[Result]:
        """The results so far that have this key."""
        assert self._docker("inspect", "--format={{.State.ExitCode}}", self._container) == "0"
        lines = self._docker("logs", self._container).splitlines()
        return [result for line in lines if line.startswith("{") and key in (result := json.loads(line))]

    def stop(self) -> None:
        """Let it finish its open calls."""
        self._docker("exec", self._container, "touch", "/stop")
        self._docker("wait", self._container)


@contextmanager
def visiting(site: Site, kind: str) -> Iterator[Client]:
    client = Client(site, kind, f"{kind}.test")
    try:
        yield client
    finally:
        client.stop()


def release_chat(site: Site, release: int, *, sticky: bool) -> None:
    web = backend("chat", release, sticky=sticky)
    web["deploy"]["replicas"] = 2
    print(site.deploy("chat", json.dumps({"services": {"web": web}})))
    site.skep.run("wait", "stack/chat")


def chatting(client: Client, release: int) -> set[int]:
    """The visitors with a session of several calls to this release."""
    return {one["visitor"] for one in client.results("turn") if one["release"] == str(release) and one["turn"] >= 5}


def test_socket_io_needs_sticky_and_then_works_through_releases(site: Site) -> None:
    start_proxy(site, STOCK)
    release_chat(site, 0, sticky=False)
    eventually(lambda: site.get("chat.test"), (200, router_mark("chat_web")))
    with visiting(site, "chat") as client:
        eventually(lambda: {one["visitor"] for one in client.results("error")}, VISITORS)
    assert chatting(client, 0) == set()

    def containers() -> str:
        return site.skep.engine.docker("ps", "--quiet", "--filter=name=chat_web")

    before = containers()
    release_chat(site, 0, sticky=True)
    assert containers() == before
    _, cookie = site.get("chat.test", header="Set-Cookie")
    assert cookie.startswith(f"skep-{router_name('chat_web')}=")
    assert {"Secure", "HttpOnly"} <= set(cookie.split("; "))

    with visiting(site, "chat") as client:
        eventually(lambda: chatting(client, 0), VISITORS)
        assert client.results("error") == []
        for release in (1, 2, 3):
            release_chat(site, release, sticky=True)
            eventually(lambda: chatting(client, release), VISITORS)  # noqa: B023 - it is called at once
    pages = client.results("page")
    print(f"{len(pages)} pages, {len(client.results('turn'))} calls, lost sessions: {client.results('error')}")
    assert {one["page"] for one in pages} == {200}
    replicas: dict[tuple[int, int], set[str]] = {}
    for one in client.results("turn"):
        replicas.setdefault((one["visitor"], one["session"]), set()).add(one["replica"])
    assert {len(names) for names in replicas.values()} == {1}


def release_notes(site: Site, release: int) -> None:
    """Release a gRPC server and a TLS server. Their volumes make both stop first."""
    services = {
        kind: backend(kind, release, scheme=scheme) | {"volumes": [f"{kind}:/data"]}
        for kind, scheme in (("grpc", "h2c"), ("tls", "https"))
    }
    print(site.deploy("notes", json.dumps({"services": services, "volumes": {"grpc": {}, "tls": {}}})))
    site.skep.run("wait", "stack/notes")


def delivered(site: Site, kind: str) -> list[int]:
    """The numbers of the calls that have reached a server, with any repeats."""
    docker = site.skep.engine.docker
    container = docker("ps", "--quiet", f"--filter=name=notes_{kind}")
    return sorted(map(int, docker("exec", container, "cat", "/data/calls").split()))


def test_grpc_and_tls_backends_answer_and_lose_no_call_in_a_release(site: Site) -> None:
    start_proxy(site, STOCK)
    release_notes(site, 0)
    for kind in ("grpc", "tls"):
        eventually(lambda: site.get(f"{kind}.test"), (200, router_mark(f"notes_{kind}")))  # noqa: B023
    stream = Client(site, "stream", "grpc.test")
    eventually(lambda: [one["echo"] for one in stream.results("echo")], ["a", "b", "c"])

    with visiting(site, "grpc") as grpc, visiting(site, "tls") as tls:
        for release in range(4):
            if release:
                release_notes(site, release)
            for client in (grpc, tls):
                eventually(lambda: str(release) in {one["release"] for one in client.results("release")}, True)  # noqa: B023
    for kind, client in (("grpc", grpc), ("tls", tls)):
        longest_s = max(one["took_s"] for one in client.results("took_s"))
        print(f"{kind}: {len(client.results('call'))} calls, the longest {longest_s:.1f} s, {client.results('error')}")
    for kind, client in (("grpc", grpc), ("tls", tls)):
        assert client.results("error") == []
        assert delivered(site, kind) == sorted(one["call"] for one in client.results("call"))


@pytest.mark.parametrize("has_certificate", [False, True], ids=["stock", "custom certificate"])
def test_the_doctors_lines_give_the_proxy_of_0_7_its_transports(site: Site, has_certificate: bool) -> None:
    old = PROXY_0_7
    if has_certificate:
        authority = trustme.CA()
        pem = authority.issue_cert("tls.test").private_key_and_cert_chain_pem.bytes().decode()
        old = with_single_file(old, json.dumps({"tls": {"certificates": [{"certFile": pem, "keyFile": pem}]}}))
        site = replace(site, root=authority.cert_pem.bytes().decode())
        (site.folder / "ca.pem").write_text(site.root)
    start_proxy(site, old)
    file = site.folder / "notes.yml"
    file.write_text(json.dumps({"services": {"web": backend("tls", 1, scheme="https")}}))
    refused = site.skep.call("stack", "deploy", "-c", str(file), "--resolve-image=never", "notes")
    assert "tls.test would be down" in " ".join(refused.stderr.split())

    report = site.skep.call("doctor").stdout
    print(report)
    start_proxy(site, with_suggestion(old, report.rpartition("\n\n")[2]))
    site.deploy("notes", file.read_text())
    eventually(lambda: site.get("tls.test"), (200, router_mark("notes_web")))
    assert json.loads(site.skep.call("doctor", "-o", "json").stdout)["suggestions"] == []
