"""etcd goes back to a snapshot, under two servers with file machines, a plain Engine and a Swarm of one node."""

import json
import shutil
from contextlib import ExitStack
from pathlib import Path

import pytest

from tests.e2e.failover_servers import Server, etcd_route, leader_of, running_servers
from tests.e2e.proxied import IMAGE, workload
from tests.e2e.waiting import WITHIN_S, eventually
from tests.engines.etcd import etcd_cluster
from tests.engines.host import HostEngine, host_engine

pytestmark = [pytest.mark.docker, pytest.mark.slow]

HELD = {"group/files", "workload/web", "workload/api", "workload/shop_web"}


def release(server: Server, folder: Path, name: str, machines: int) -> None:
    """Apply a group, a workload on each cluster and a stack, and wait for them."""
    plugins = {"Instance": {"Plugin": "instance-file"}, "Flavor": {"Plugin": "flavor-vanilla"}}
    group = json.dumps({"ID": "files", "Properties": {"Allocation": {"Size": machines}, **plugins}})
    fields = {"Env": {"RELEASE": name}, "StopGrace": 1}
    specs = group, workload("web", "plain", 1, **fields), workload("api", "swarm", 1, **fields)
    server.apply("\n---\n".join(specs))
    web = {"image": IMAGE, "environment": {"RELEASE": name}, "stop_grace_period": "1s"}
    stack = {"services": {"web": web}, "networks": {"default": {"external": True, "name": "host"}}}
    (folder / "stack.yml").write_text(json.dumps(stack))
    options = "--cluster", "swarm", "--resolve-image", "never", "--wait", "--timeout", f"{WITHIN_S:g}s"
    server.run("stack", "deploy", "-c", str(folder / "stack.yml"), *options, "shop")


def members(server: Server, *engines: HostEngine) -> list[list[str]]:
    machines = sorted(path.name for path in (server.state / "instances").glob("instance-*"))
    return [machines, *(sorted(engine.docker("ps", "-q").split()) for engine in engines)]


def held(server: Server) -> set[str]:
    return {view["key"] for view in server.views() if "differs from the restored backup" in " ".join(view["waiting"])}


@pytest.mark.parametrize("is_stopped", [False, True], ids=["servers running", "servers stopped"])
def test_nothing_is_destroyed_or_reverted(tmp_path: Path, is_stopped: bool) -> None:
    with ExitStack() as stack:
        plain, swarm = stack.enter_context(host_engine()), stack.enter_context(host_engine())
        swarm.docker("swarm", "init", "--advertise-addr", "127.0.0.1")
        stack.callback(swarm.docker, "swarm", "leave", "--force")
        etcd = stack.enter_context(etcd_cluster(1))
        routes = [stack.enter_context(etcd_route(etcd)) for _ in range(2)]
        clusters = {"plain": [plain.endpoint], "swarm": [swarm.endpoint]}
        servers = stack.enter_context(running_servers(plain, routes, clusters))
        home, [member] = leader_of(servers), etcd.members
        home.run("image", "example")
        plain.docker("save", "-o", str(tmp_path / "image.tar"), IMAGE)
        swarm.docker("load", "-i", str(tmp_path / "image.tar"))
        release(home, tmp_path, "old", 2)
        with member.paused():
            shutil.copytree(member.data, tmp_path / "snapshot")
        release(home, tmp_path, "new", 5)
        eventually(lambda: list(map(len, members(home, plain, swarm))), [5, 1, 2])
        before, term = members(home, plain, swarm), home.leadership()["term"]

        for server in servers if is_stopped else ():
            server.stop()
        etcd.kill()
        shutil.rmtree(member.data)
        shutil.move(tmp_path / "snapshot", member.data)
        etcd.start()
        for server in servers if is_stopped else ():
            server.start()
        eventually(lambda: home.leadership()["term"] > term, True)
        leader_of(servers)
        home.run("leader", "take")  # its host has the file machines
        eventually(lambda: leader_of(servers) is home and held(home), HELD)
        eventually(lambda: {p["id"] for p in home.read("status")["problems"] if p["attention"] == "needs-you"}, HELD)
        assert members(home, plain, swarm) == before

        release(home, tmp_path, "new", 5)
        assert (held(home), members(home, plain, swarm)) == (set(), before)
