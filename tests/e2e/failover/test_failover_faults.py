"""Three servers on three members of etcd keep a Swarm of five nodes and a plain Engine. Each fault strikes while a
release rolls out on both, and observers count containers at the engines."""

import json
import random
import re
import shutil
import subprocess
from base64 import b64encode
from collections.abc import Iterator, Sequence
from contextlib import ExitStack, closing, contextmanager
from dataclasses import dataclass
from itertools import count, repeat
from pathlib import Path
from time import monotonic, sleep, time

import pytest

from skep.docker.node_image import build_example_image
from tests.e2e.failover_servers import Server, etcd_route, leader_of, others, print_logs, running_servers
from tests.e2e.lasting_faults import made_machines
from tests.e2e.machine import UnixConnection, ask, docker
from tests.e2e.proxied import IMAGE, workload
from tests.e2e.waiting import eventually, phase
from tests.e2e.watch import Watch
from tests.engines.etcd import Etcd, etcd_cluster
from tests.engines.host import HostEngine

pytestmark = [pytest.mark.docker, pytest.mark.slow]

COUNT = 4
CLUSTERS = ("swarm", "plain")
LOOK_S = 0.3
QUOTA_BYTES = 32 * 2**20
VERSIONS = count()

OFFSET_CLOCK = """
import os, time
from pathlib import Path

real, offset = time.time, Path(os.environ["OFFSET_FILE"])
time.time = lambda: real() + float(offset.read_text() or 0)
time.time_ns = lambda: int(time.time() * 1e9)
"""
"""A sitecustomize module that moves the wall clock of one process."""


def release() -> str:
    """A new version of both workloads. It takes at least 12 s to roll out."""
    updating = {"MaxSurge": 1, "MaxUnavailable": 0, "MinReady": "3s"}
    fields = {"Env": {"VERSION": str(next(VERSIONS))}, "Updating": updating, "StopGrace": 1}
    return "\n---\n".join(workload(f"web-{cluster}", cluster, COUNT, **fields) for cluster in CLUSTERS)


@dataclass
class Site:
    """`web` and `idle` observe the workloads of each cluster, in the order of CLUSTERS. `disk` holds etcd's data."""

    servers: list[Server]
    etcd: Etcd
    disk: Path
    manager: Path
    web: Sequence[Watch]
    idle: Sequence[Watch]

    def term(self) -> int:
        return int(leader_of(self.servers).leadership()["term"])

    def await_no_leader(self) -> None:
        eventually(lambda: [server.leadership()["leader"] for server in self.servers], [""] * len(self.servers))

    @contextmanager
    def rolling_out(self) -> Iterator[Server]:
        """Gives the leader as soon as a rollout has begun. After the block, it must end without harm."""
        leader = leader_of(self.servers)
        old, bystanders = [set(watch.running()) for watch in self.web], self._bystanders()
        logged = [server.log.stat().st_size for server in self.servers]
        for watch in self.web:
            watch.begin()
        others(self.servers, leader)[0].changes(release())
        eventually(lambda: set(self.web[1].running()) <= old[1], False)
        assert all(set(watch.running()) & before for watch, before in zip(self.web, old, strict=True))
        yield leader
        leader_of(self.servers).await_converged()
        for watch, before in zip(self.web, old, strict=True):
            eventually(lambda: (len(watch.running()), set(watch.running()) & before), (COUNT, set()))  # noqa: B023
            assert watch.ids - before <= set(watch.running()), "a new container was replaced again"
        assert self.web[0].least >= COUNT - 1, "only a replica that moves between two looks at the nodes may be missed"
        assert COUNT <= self.web[1].least <= self.web[1].most <= COUNT + 1
        eventually(self.web[1].states, {"running": COUNT})
        eventually(lambda: {one["Spec"]["Name"] for one in ask(self.manager, "/services")}, {"web-swarm", "idle-swarm"})
        assert self._bystanders() == bystanders
        for server, start in zip(self.servers, logged, strict=True):
            said = server.log.read_bytes()[start:].decode()
            assert not re.search(r"Traceback|\[error", said), said

    def _bystanders(self) -> list[set[str]]:
        return [watch.ids | set(watch.running()) for watch in self.idle]


@contextmanager
def swarm_of_five(host: HostEngine, node_image: str) -> Iterator[list[Path]]:
    """The sockets of three managers and two workers."""
    with made_machines(host, node_image) as (runner, machines):
        runner.run(build_example_image(machines.engines.engine(host.endpoint)))
        sockets = runner.run(machines.alone(5, IMAGE))
        docker(sockets[0], "swarm", "init")
        [node] = ask(sockets[0], "/nodes")
        tokens = ask(sockets[0], "/swarm")["JoinTokens"]
        for socket, role in zip(sockets[1:], ("Manager", "Manager", "Worker", "Worker"), strict=True):
            docker(socket, "swarm", "join", "--token", tokens[role], node["ManagerStatus"]["Addr"])
        yield list(sockets)


@contextmanager
def small_disk(folder: Path) -> Iterator[Path]:
    """Each member of etcd reserves 128 MB for its log."""
    subprocess.run(["mount", "-t", "tmpfs", "-o", "size=600m", "tmpfs", folder], check=True)
    try:
        yield folder
    finally:
        subprocess.run(["umount", folder], check=True)


@pytest.fixture(scope="module")
def whole(host_engine: HostEngine, node_image: str, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Site]:
    with ExitStack() as stack:
        nodes = stack.enter_context(swarm_of_five(host_engine, node_image))
        disk = stack.enter_context(small_disk(tmp_path_factory.mktemp("disk")))
        etcd = stack.enter_context(etcd_cluster(3, [f"--quota-backend-bytes={QUOTA_BYTES}"], parent=disk))
        routes = [stack.enter_context(etcd_route(etcd)) for _ in range(3)]
        clusters = {"swarm": [f"unix://{node}" for node in nodes[:3]], "plain": [host_engine.endpoint]}
        servers = stack.enter_context(running_servers(host_engine, routes, clusters))
        idle = [workload(f"idle-{cluster}", cluster, 2, StopGrace=1) for cluster in CLUSTERS]
        leader_of(servers).apply("\n---\n".join([release(), *idle]))

        def watches(name: str) -> list[Watch]:
            swarm = Watch(nodes, f"com.docker.swarm.service.name={name}-swarm", look_s=LOOK_S)
            plain = Watch([host_engine.folder / "docker.sock"], f"swarm.cluster.state={name}-plain", look_s=LOOK_S)
            return [stack.enter_context(swarm), stack.enter_context(plain)]

        yield Site(servers, etcd, disk, nodes[0], watches("web"), watches("idle"))


@pytest.fixture
def site(whole: Site) -> Iterator[Site]:
    """All processes run, whatever the previous test did."""
    whole.etcd.start()
    for server in whole.servers:
        if server.server is None or server.server.poll() is not None:
            server.start()
    leader_of(whole.servers).await_converged()
    yield whole
    print_logs(whole.servers)


def test_the_leading_server_is_killed(site: Site) -> None:
    with site.rolling_out() as leader:
        with phase("kill -9 of the leader: until another acts"):
            leader.kill()
            leader_of(others(site.servers, leader))
        leader.start()


def test_etcds_leader_is_killed(site: Site) -> None:
    with site.rolling_out():
        site.etcd.leader().kill()


def test_the_leading_server_is_paused_for_a_minute(site: Site) -> None:
    with site.rolling_out() as leader:
        with leader.held():
            end_s = monotonic() + 60
            heir = leader_of(others(site.servers, leader))
            sleep(max(0, end_s - monotonic()))  # the length of the fault
        assert leader_of(site.servers) is heir


def test_the_leading_server_is_cut_off_from_the_store(site: Site) -> None:
    with site.rolling_out() as leader:
        with leader.cut():
            heir = leader_of(others(site.servers, leader))
            assert leader.leadership()["role"] == "follower"
            eventually(lambda: "no response" in leader.leadership()["storeError"], True)
            heir.await_converged()
        assert leader_of(site.servers) is heir


def stale_status(server: Server) -> tuple[set[str], float]:
    """The workloads that the server lists, and the age that it gives them."""
    with closing(UnixConnection(server.socket)) as connection:
        connection.request("GET", "/v1/status")
        response = connection.getresponse()
        assert response.status == 200, response.read()
        return {one["name"] for one in json.load(response)["workloads"]}, float(response.headers["Skep-Stale"])


def test_the_whole_store_is_lost(site: Site) -> None:
    with site.rolling_out():
        site.etcd.kill()
        site.await_no_leader()
        for server in site.servers:
            names, age_s = stale_status(server)
            assert names == {f"{name}-{cluster}" for name in ("web", "idle") for cluster in CLUSTERS}
            assert age_s > 0
            refused = server.call("workload", "scale", "idle-plain", "0")
            assert refused.returncode != 0
            assert re.search("nothing was changed.* cannot use the store", refused.stderr)
            assert "--store-tls" not in refused.stderr
        site.etcd.start()


FILLER = {"key": b64encode(b"/filler").decode()}


def fill(etcd: Etcd) -> None:
    """Write, as another user of this etcd, until it fails."""
    value = b64encode(random.randbytes(1_000_000)).decode()
    assert not all(etcd.call("kv/put", FILLER | {"value": value}) for _ in range(100))


def test_etcds_quota_is_used_up(site: Site) -> None:
    with site.rolling_out():
        fill(site.etcd)
        site.await_no_leader()
        for server in site.servers:
            eventually(lambda: "NOSPACE" in server.leadership()["storeError"], True)  # noqa: B023
        site.etcd.compact()
        site.etcd.defragment()
        site.etcd.disarm()


def test_etcds_disk_is_full(site: Site) -> None:
    ballast = site.disk / "ballast"
    with site.rolling_out(), ExitStack() as repair:
        repair.callback(site.etcd.start)
        repair.callback(ballast.unlink)
        with ballast.open("wb", buffering=0) as file, pytest.raises(OSError, match="No space"):
            file.writelines(repeat(bytes(2**20), shutil.disk_usage(site.disk).total // 2**20))
        fill(site.etcd)
        site.await_no_leader()


def test_the_wall_clocks_jump(site: Site, tmp_path: Path) -> None:
    (tmp_path / "sitecustomize.py").write_text(OFFSET_CLOCK)
    for server in site.servers:
        (tmp_path / server.name).touch()
        server.stop()
        server.settings |= {"PYTHONPATH": str(tmp_path), "OFFSET_FILE": str(tmp_path / server.name)}
        server.start()
    with site.rolling_out() as leader:
        term = site.term()
        for server in site.servers:
            (tmp_path / server.name).write_text("-86400" if server is leader else "86400")
        known = set(site.web[1].ids)
        eventually(lambda: site.web[1].ids <= known, False)
        assert site.term() == term
        leader.stop()  # the next leader reads times that are two days old by its clock
        leader.start()
    assert max(event["atSeconds"] for event in leader.read("events")) > time() + 80000, "the clocks did not jump"
