"""Servers alert when their store is lost, but not while another server still has it."""

import secrets
import time
from contextlib import ExitStack
from pathlib import Path

import pytest

from skep.planner.alerts.lost_store import LEADERLESS_S
from skep.server.peers import PEERS_FILE
from tests.e2e.failover_servers import Route, Server, etcd_route, leader_of, others, running_servers
from tests.e2e.waiting import eventually
from tests.engines.etcd import etcd_cluster
from tests.engines.host import host_engine
from tests.engines.host_systems import WITH_DOCKER
from tests.engines.receivers import Webhook, webhook
from tests.engines.ssh_hosts import SshHost, SshHosts

pytestmark = [pytest.mark.docker, pytest.mark.slow]

NEW = [("new", "server-0"), ("new", "server-1")]
RESOLVED = [("resolved", "server-0"), ("resolved", "server-1")]


def config(folder: Path, hook: Webhook) -> str:
    (folder / "skep.toml").write_text(f'[notify.ops]\nurl = "{hook.url}"\nwait_s = 1\nupdate_s = 1\n')
    return str(folder / "skep.toml")


def told(hook: Webhook) -> list[tuple[str, str]]:
    problems = (problem for message in hook.accepted() for problem in message["problems"])
    return sorted((problem["state"], problem["name"]) for problem in problems if problem["reason"] == "NoLeader")


def restart(server: Server) -> None:
    server.kill()
    server.start()


def test_a_lost_etcd_is_an_alert_once_no_peer_has_it(tmp_path: Path) -> None:
    with host_engine() as engine, etcd_cluster(1) as etcd, webhook() as hook, ExitStack() as stack:
        routes = [stack.enter_context(etcd_route(etcd)) for _ in range(2)]
        servers = stack.enter_context(running_servers(engine, routes, {}, SKEP_CONFIG=config(tmp_path, hook)))
        first = leader_of(servers)
        [second] = others(servers, first)
        eventually(lambda: second.settings["SKEP_ADVERTISE"] in (first.state / PEERS_FILE).read_text(), True)
        with first.cut():
            restart(first)
            time.sleep(LEADERLESS_S + 10)  # only time shows that no alert comes
            assert (told(hook), first.leadership()["leader"]) == ([], "")
            etcd.kill()
            eventually(lambda: told(hook), NEW)
        etcd.start()
        eventually(lambda: told(hook), NEW + RESOLVED)


def test_a_lost_quorum_is_an_alert_with_the_store_in_the_swarm(ssh_hosts: SshHosts, tmp_path: Path) -> None:
    """The second server has its manager as its own engine, and starts while that is down."""
    engine, (a, b) = ssh_hosts.engine, ssh_hosts.create(2, WITH_DOCKER)
    a.docker("swarm", "init", "--advertise-addr", a.address)
    b.docker("swarm", "join", "--token", a.docker("swarm", "join-token", "-q", "manager"), a.address)
    (tmp_path / "key").write_bytes(secrets.token_bytes(32))

    def link(host: SshHost) -> str:
        pid = engine.docker("inspect", "--format={{.State.Pid}}", host.container)
        (tmp_path / host.name).symlink_to(f"/proc/{pid}/root/run/docker.sock")
        return f"unix://{tmp_path / host.name}"

    routes = [Route({"SKEP_CLUSTER": f"prod={url}", "SKEP_ENGINE": url}, ExitStack) for url in (link(a), link(b))]
    store = {"SKEP_STORE": "swarm://prod", "SKEP_STORE_KEY": str(tmp_path / "key")}
    with webhook() as hook, running_servers(engine, routes, {}, SKEP_CONFIG=config(tmp_path, hook), **store) as servers:
        leader_of(servers)
        (tmp_path / b.name).unlink()
        b.stop()
        restart(servers[1])
        eventually(lambda: told(hook), NEW)
        assert "has no quorum" in str(hook.accepted())
        b.start()
        link(b)
        eventually(lambda: told(hook), NEW + RESOLVED)
