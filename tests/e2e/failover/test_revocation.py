"""Two servers on etcd end the access of a certificate and of links, and record who leads."""

import subprocess
from collections.abc import Iterator
from contextlib import ExitStack, closing, suppress
from dataclasses import dataclass, replace
from http.client import HTTPConnection, HTTPResponse, IncompleteRead
from pathlib import Path
from urllib.parse import urlsplit

import pytest

from tests.cli.terminal import Terminal
from tests.e2e.failover_servers import Server, etcd_route, leader_of, others, running_servers
from tests.e2e.proxied import workload
from tests.e2e.skep import SKEP
from tests.e2e.waiting import WITHIN_S, eventually
from tests.engines.etcd import etcd_cluster
from tests.engines.host import HostEngine
from tests.engines.ports import reserved_port

pytestmark = [pytest.mark.docker, pytest.mark.slow]


@dataclass
class Site:
    servers: list[Server]
    certs: Path

    def as_client(self, name: str, server: Server) -> list[str]:
        return ["--server", f"https://{server.settings['SKEP_TLS_LISTEN']}", "--cert-path", str(self.certs / name)]

    def is_refused(self, name: str, server: Server) -> bool:
        return f"certificates of {name} are revoked" in server.call("status", *self.as_client(name, server)).stderr

    def leader_and_follower(self) -> tuple[Server, Server]:
        leader = leader_of(self.servers)
        return leader, others(self.servers, leader)[0]


@pytest.fixture(scope="module")
def site(host_engine: HostEngine, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Site]:
    certs = tmp_path_factory.mktemp("certs")
    for words in ("ca", "server 127.0.0.1", "client ann", "client bob", "client eve"):
        subprocess.run([SKEP, "certs", *words.split(), "--dir", certs], check=True, capture_output=True)
    files = {"CERT": "cert.pem", "KEY": "key.pem", "CLIENT_CA": "ca.pem"}
    settings = {f"SKEP_TLS_{name}": str(certs / "127.0.0.1" / file) for name, file in files.items()}
    with ExitStack() as stack:
        etcd, routes = stack.enter_context(etcd_cluster(1)), []
        for _ in range(2):
            route, port = stack.enter_context(etcd_route(etcd)), stack.enter_context(reserved_port())
            own = {"SKEP_TLS_LISTEN": f"127.0.0.1:{port}", "SKEP_WEB_LISTEN": "127.0.0.1:0"}
            routes.append(replace(route, settings={**route.settings, **own}))
        clusters = {"local": [host_engine.endpoint]}
        servers = stack.enter_context(running_servers(host_engine, routes, clusters, **settings))
        leader_of(servers).run("image", "example")
        servers[0].apply(workload("web", "local", 1, StopGrace=1))
        yield Site(servers, certs)
        for server in servers:
            _, traceback, rest = server.log.read_text().partition("Traceback")
            assert not traceback, rest[:4000]


def test_a_revocation_ends_terminals_on_every_server(site: Site) -> None:
    leader, follower = site.leader_and_follower()
    with ExitStack() as stack:
        commands = [[SKEP, "exec", *site.as_client("eve", server), "web"] for server in site.servers]
        shells = [stack.enter_context(Terminal(command, leader.environment, 100, 30)) for command in commands]
        for shell in shells:
            shell.expect("#")
        follower.run("certs", "revoke", "eve", *site.as_client("ann", follower))
        assert [shell.exit_code() for shell in shells] == [125, 125]
    leader.run("certs", "renew", "eve", "--dir", str(site.certs))
    assert [site.is_refused("eve", server) for server in site.servers] == [True, True]
    assert [(one["name"], one["who"]) for one in follower.read("certs", "revoked")] == [("eve", "ann")]
    leader.run("certs", "revoke", "eve", "--undo")
    eventually(lambda: site.is_refused("eve", follower), False)


def test_the_leader_refuses_for_a_follower_that_has_lost_the_store(site: Site) -> None:
    leader, follower = site.leader_and_follower()
    with follower.cut():
        assert "has no certificate of this name" in leader.call("certs", "revoke", "bob").stderr
        assert [site.is_refused(name, follower) for name in ("ann", "bob")] == [False, True]
        assert "links of other servers may still work" in follower.call("open", "--rotate").stderr
    eventually(lambda: follower.leadership()["storeError"], "")


def _get(stack: ExitStack, link: str, path: str) -> HTTPResponse:
    url = urlsplit(link)
    connection = stack.enter_context(closing(HTTPConnection(url.netloc, timeout=WITHIN_S)))
    connection.request("GET", path, headers={"Authorization": f"Bearer {url.fragment.removeprefix('key=')}"})
    return stack.enter_context(connection.getresponse())


@pytest.mark.parametrize("step", [1, -1], ids=["on the leader", "on a follower"])
def test_a_rotation_revokes_the_links_of_every_server(site: Site, step: int) -> None:
    rotating, other = site.leader_and_follower()[::step]
    with ExitStack() as stack:
        links = [other.read("open")["url"]]
        events = _get(stack, links[0], "/v1/events/stream")
        links += [rotating.read("open", "--rotate")["url"], other.read("open")["url"]]
        with suppress(IncompleteRead, ConnectionResetError):
            events.read()  # returns only when the server ends the stream
        assert [_get(stack, link, "/v1/status").status for link in links] == [401, 200, 200]


def test_events_name_each_leader_and_who_asked_for_it(site: Site) -> None:
    leader, follower = site.leader_and_follower()
    for _ in range(2):
        follower.run("leader", "take", *site.as_client("ann", follower))
    term = follower.leadership()["term"]
    assert [one["message"] for one in follower.read("events") if one["key"] == f"server/{follower.name}"][-2:] == [
        f"{follower.name} leads instead of {leader.name}, in term {term}",
        f"ann made {follower.name} the leader",
    ]
