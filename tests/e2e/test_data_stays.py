"""A real PostgreSQL on a Swarm of three keeps every committed row, whatever happens to its node, its stack or skep."""

import json
import shutil
import subprocess
import threading
from collections.abc import Iterator
from contextlib import suppress
from dataclasses import dataclass, field
from itertools import count
from pathlib import Path
from typing import Any

import pytest

from tests.e2e.conftest import MakeSkep
from tests.e2e.machine import ask, docker
from tests.e2e.specs import changed, document, quickstart
from tests.e2e.test_stacks import HOST_NETWORK, WAIT, Stack
from tests.e2e.waiting import eventually
from tests.e2e.world import Seen, World
from tests.engines import postgres

pytestmark = pytest.mark.docker

VOLUME = "shop_data"
PAUSE_S = 0.5


@dataclass
class Shop:
    """The stack, and a client that commits to whichever server runs. `committed` are the acknowledged rows."""

    world: World
    stack: Stack
    groups: str
    committed: set[int] = field(default_factory=set)
    ended: threading.Event = field(default_factory=threading.Event)

    def servers(self) -> list[tuple[Seen, str]]:
        """The machine and ID of each container of the database, as the machines' own engines tell."""
        listed = ((one, ask(self.world.socket(one), "/containers/json") or []) for one in self.world.machines())
        return [
            (one, c["Id"]) for one, found in listed for c in found if VOLUME in [m.get("Name") for m in c["Mounts"]]
        ]

    def sql(self, server: tuple[Seen, str], statement: str) -> str:
        return docker(self.world.socket(server[0]), "exec", server[1], "psql", "-Atc", statement)

    def commit_all_the_time(self) -> None:
        for id in count():
            if self.ended.wait(PAUSE_S):
                return
            for server in self.servers():
                with suppress(subprocess.SubprocessError):
                    self.sql(server, f"INSERT INTO rows VALUES ({id})")
                    self.committed.add(id)

    def verify(self) -> tuple[Seen, str]:
        """Wait for new rows, and require all earlier ones, one copy, and no second server. Returns the server."""
        before = len(self.committed)
        eventually(lambda: len(self.committed) > before + 2, True)
        [server], committed = self.servers(), set(self.committed)
        assert committed <= set(map(int, self.sql(server, "SELECT id FROM rows").split()))
        docker(self.world.socket(server[0]), "exec", server[1], "test", "!", "-e", postgres.SECOND_SERVER)
        volumes = {one.name: ask(self.world.socket(one), "/volumes") for one in self.world.machines()}
        copies = [name for name, found in volumes.items() if found and VOLUME in [v["Name"] for v in found["Volumes"]]]
        assert copies == [server[0].name]
        return server

    def node(self) -> dict[str, Any]:
        """The node that has the volume's label."""
        nodes = ask(self.world.manager(), "/nodes")
        [node] = [one for one in nodes if f"skep.volume.{VOLUME}" in one["Spec"]["Labels"]]
        return node

    def await_waiting(self) -> None:
        """Wait until status names the volume and its node."""
        said = f"waits for volume {VOLUME} on node {self.node()['Description']['Hostname']}"
        eventually(lambda: said in self.world.skep.call("status").stdout, True)
        assert "Needs you" in self.world.skep.call("status").stdout
        assert self.servers() == []


@pytest.fixture(scope="module")
def shop(make_skep: MakeSkep, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Shop]:
    skep = make_skep()
    postgres.build(skep.engine)
    groups = "---\n".join(document(quickstart(skep), f"ID: {name}") for name in ("managers", "workers"))
    groups = changed(groups, "Images: [skep/web:1]", f"Images: [{postgres.IMAGE}]", 2)
    skep.apply(groups)
    db = {
        "image": postgres.IMAGE,
        "volumes": [f"data:{postgres.DATA}"],
        "deploy": {"placement": {"constraints": ["node.role==worker"]}, "restart_policy": {"delay": "1s"}},
    }
    world, folder = World(skep), Path(tmp_path_factory.mktemp("shop"))
    found = Shop(world, Stack(world, folder, "shop", {"db": db}, {**HOST_NETWORK, "volumes": {"data": {}}}), groups)
    client = threading.Thread(target=found.commit_all_the_time)
    client.start()
    try:
        assert f"volume {VOLUME} is new, and will be pinned" in found.stack.deploy()
        yield found
    finally:
        found.ended.set()
        client.join()
    skep.stop()
    skep.engine.docker("rm", "-fv", *(machine.id for machine in world.machines()))


def test_the_database_waits_for_its_drained_node(shop: Shop) -> None:
    skep, name = shop.world.skep, shop.node()["Description"]["Hostname"]
    shop.verify()
    refused = skep.call("drain", name)
    assert (refused.returncode, VOLUME in refused.stderr) == (1, True)
    skep.run("drain", name, "--force")
    eventually(shop.servers, [])
    shop.await_waiting()
    skep.run("activate", name)
    shop.verify()


@pytest.mark.slow
def test_the_database_waits_for_its_killed_node(shop: Shop) -> None:
    skep, (machine, _) = shop.world.skep, shop.verify()
    skep.run("group", "free", "workers")  # or skep would start the machine again at once
    skep.engine.docker("kill", machine.id)
    shop.await_waiting()
    skep.apply(shop.groups)
    shop.verify()


@pytest.mark.slow
def test_no_second_server_starts_when_a_cut_off_node_returns(shop: Shop) -> None:
    """The old server has run on. With a client connected, it takes its whole grace period to stop."""
    engine, (machine, container) = shop.world.skep.engine, shop.verify()
    docker(shop.world.socket(machine), "exec", "-d", container, "psql", "-c", "SELECT pg_sleep(600)")
    rule = ("INPUT", "-s", f"{shop.world.skep.subnet}.10", "-j", "DROP")
    engine.docker("exec", machine.id, "iptables", "-I", *rule)
    eventually(lambda: f"waits for volume {VOLUME}" in shop.world.skep.call("status").stdout, True)
    engine.docker("exec", machine.id, "iptables", "-D", *rule)
    eventually(lambda: container in [id for _, id in shop.servers()], False)
    shop.verify()


@pytest.mark.slow
def test_its_machine_outlasts_a_rollout_and_a_scale_in(shop: Shop) -> None:
    skep, server = shop.world.skep, shop.verify()
    [other] = [one for one in shop.world.machines("workers") if one != server[0]]
    workers = changed(document(shop.groups, "ID: workers"), "Memory: 1GiB", "Memory: 2GiB", 1)
    held = skep.call("apply", "-f", "-", *WAIT, text=workers)
    assert (held.returncode, VOLUME in held.stdout + held.stderr) == (1, True)
    eventually(lambda: other in shop.world.machines("workers"), False)
    skep.apply(shop.groups)
    skep.run("group", "scale", "workers", "1", *WAIT)
    assert shop.world.machines("workers") == [server[0]]
    skep.apply(shop.groups)
    assert shop.verify() == server


@pytest.mark.slow
def test_a_renamed_service_never_runs_beside_its_old_self(shop: Shop) -> None:
    stack, server = shop.stack, shop.verify()
    stack.services = {"postgres": stack.services["db"]}
    assert f"volume {VOLUME} while shop_db still does" in stack.deploy(code=1)
    assert shop.verify() == server
    stack.deploy("--prune")
    shop.verify()
    shop.world.skep.run("stack", "free", "shop")
    stack.deploy_with_docker()
    stack.services = {"db": stack.services["postgres"]}
    stack.deploy("--prune", "--adopt")
    shop.verify()


@pytest.mark.slow
def test_the_pin_follows_a_node_that_leaves_and_joins_again(shop: Shop) -> None:
    skep, (machine, _), old = shop.world.skep, shop.verify(), shop.node()
    engine = shop.world.socket(machine)
    docker(engine, "swarm", "leave")
    shop.await_waiting()
    token = shop.stack.docker("swarm", "join-token", "-q", "worker")  # not earlier: skep rotates it after a join
    docker(engine, "swarm", "join", "--token", token, f"{skep.subnet}.10:2377")
    assert shop.verify()[0] == machine
    assert shop.node()["ID"] != old["ID"]
    skep.await_converged()


@pytest.mark.slow
def test_the_stack_is_handed_back_adopted_and_pinned_without_a_restart(shop: Shop) -> None:
    skep, stack, server = shop.world.skep, shop.stack, shop.verify()

    def is_pinned() -> bool:
        return VOLUME in json.dumps(stack.spec("db")["TaskTemplate"]["Placement"])

    assert "docker stack deploy" in skep.run("stack", "free", "shop")
    assert is_pinned()
    stack.deploy_with_docker()
    stack.deploy("--adopt")
    assert not is_pinned()
    eventually(lambda: f"not pinned to volume {VOLUME}" in skep.call("status").stdout, True)
    skep.run("volume", "pin", VOLUME)
    assert is_pinned()
    eventually(lambda: VOLUME in skep.call("status").stdout, False)
    assert shop.verify() == server


@pytest.mark.slow
def test_the_pin_outlives_the_state(shop: Shop) -> None:
    skep, server = shop.world.skep, shop.verify()
    skep.stop()
    for path in skep.state.iterdir():
        if path.name != "m":  # the client reaches the machines through it
            shutil.rmtree(path) if path.is_dir() else path.unlink()
    skep.start()
    skep.apply(shop.groups)
    shop.stack.deploy("--adopt")
    skep.run("group", "scale", "workers", "1", *WAIT)
    assert shop.verify() == server
    assert f"volume {VOLUME}" not in skep.call("status").stdout
