"""A real PostgreSQL on a Swarm of three, a client that commits all the time, and a repository outside the Swarm."""

import subprocess
import threading
from collections.abc import Collection, Iterator
from contextlib import contextmanager, suppress
from dataclasses import dataclass, field
from itertools import count
from pathlib import Path
from typing import Any

import pytest

from tests.e2e.conftest import MakeSkep
from tests.e2e.machine import ask, docker
from tests.e2e.skep import Skep
from tests.e2e.specs import changed, document, quickstart
from tests.e2e.stacks.test_stacks import HOST_NETWORK, WAIT, Stack
from tests.e2e.waiting import eventually
from tests.e2e.world import Seen, World
from tests.engines import postgres, restic

VOLUME = "shop_data"
PAUSE_S = 0.5

SETTINGS = """
backup_image = "{image}"

[repositories.offsite]
url = "{url}/shop"
secrets = {{RESTIC_PASSWORD_FILE = "backup-password"}}

[repositories.mistyped]
url = "{url}/shop"
secrets = {{RESTIC_PASSWORD_FILE = "wrong-password"}}
"""

Server = tuple[Seen, str]
"""A machine, and the ID of the database's container on it."""

Rows = dict[int, Server]
"""By its ID, the server that has acknowledged each row."""


@dataclass
class Shop:
    """The stack, and a client that commits to whichever server runs. `committed` are the acknowledged rows."""

    world: World
    stack: Stack
    groups: str
    repository: restic.RestServer
    committed: Rows = field(default_factory=dict)
    committing: threading.Lock = field(default_factory=threading.Lock)
    ended: threading.Event = field(default_factory=threading.Event)

    def servers(self) -> list[Server]:
        """As the machines' own engines tell."""
        listed = ((one, ask(self.world.socket(one), "/containers/json") or []) for one in self.world.machines())
        return [(one, c["Id"]) for one, found in listed for c in found if c["Image"] == postgres.IMAGE]

    def sql(self, server: Server, statement: str) -> str:
        return docker(self.world.socket(server[0]), "exec", server[1], "psql", "-Atc", statement)

    def rows(self, server: Server) -> set[int]:
        return set(map(int, self.sql(server, "SELECT id FROM rows").split()))

    def commit_all_the_time(self) -> None:
        for id in count():
            if self.ended.wait(PAUSE_S):
                return
            for server in self.servers():
                with self.committing, suppress(subprocess.SubprocessError):
                    self.sql(server, f"INSERT INTO rows VALUES ({id})")
                    self.committed[id] = server

    def back_up(self) -> Rows:
        """Returns the rows that the backup must have: all that were acknowledged until the server stopped."""
        [stopped] = self.servers()
        self.volume("backup", *WAIT)
        restarted = self.verify()
        assert restarted != stopped
        return {id: server for id, server in self.committed.copy().items() if server != restarted}

    @contextmanager
    def going_back_to(self, rows: Rows) -> Iterator[None]:
        """The client pauses during a restore. Of the earlier rows, only these are required afterwards."""
        with self.committing:
            yield
            self.committed = rows.copy()

    def verify(self, old_copies: Collection[Seen] = ()) -> Server:
        """Wait for new rows, and require all earlier ones, the pin's node, no second server and no other copy."""
        before = len(self.committed)
        eventually(lambda: len(self.committed) > before + 2, True)
        [server], committed = self.servers(), set(self.committed)
        assert committed <= self.rows(server)
        docker(self.world.socket(server[0]), "exec", server[1], "test", "!", "-e", postgres.SECOND_SERVER)
        assert self.copies() == {server[0], *old_copies}
        return server

    def copies(self) -> set[Seen]:
        """The machines that answer, and have the volume."""
        volumes = {one: ask(self.world.socket(one), "/volumes") for one in self.world.machines()}
        return {one for one, found in volumes.items() if found and VOLUME in [v["Name"] for v in found["Volumes"]]}

    def node(self) -> dict[str, Any]:
        """The node that has the volume's label."""
        nodes = ask(self.world.manager(), "/nodes")
        [node] = [one for one in nodes if f"skep.volume.{VOLUME}" in one["Spec"]["Labels"]]
        return node

    def name_of(self, machine: Seen) -> str:
        """Its host name in the Swarm."""
        return self.world.skep.engine.docker("inspect", "--format={{.Config.Hostname}}", machine.id)

    def other_worker(self) -> Seen:
        """The worker without the volume's label."""
        home = self.node()["Description"]["Hostname"]
        [other] = [one for one in self.world.machines("workers") if self.name_of(one) != home]
        return other

    def await_waiting(self) -> None:
        """Wait until status names the volume and its node."""
        said = f"waits for volume {VOLUME} on node {self.node()['Description']['Hostname']}"
        eventually(lambda: said in self.world.skep.call("status", "--verbose").stdout, True)
        assert "Needs you" in self.world.skep.call("status").stdout
        assert self.servers() == []

    def volume(self, command: str, *arguments: str) -> str:
        """Run `skep volume COMMAND` on the volume. It has to succeed."""
        return self.world.skep.run("volume", command, VOLUME, *arguments)

    def transfers(self) -> list[dict[str, Any]]:
        """Newest first. This starts no process, so it can be polled."""
        return list(ask(self.world.skep.socket, f"/v1/volumes/{VOLUME}/history?stored=true")["transfers"])

    def set_policy(self, **policy: object) -> str:
        """Deploy the volume with these fields under `backup`. Returns the output."""
        self.stack.objects["volumes"] = {"data": {"x-skep": {"backup": {"to": "offsite", "schedule": False, **policy}}}}
        return self.stack.deploy()


def create_secret(manager: Path, name: str, text: str) -> None:
    command = ["docker", "-H", f"unix://{manager}", "secret", "create", name, "-"]
    subprocess.run(command, input=text, text=True, stdout=subprocess.DEVNULL, check=True, timeout=120)


def _form_swarm(skep: Skep, repository: restic.RestServer) -> str:
    """Returns the specs of its groups."""
    postgres.build(skep.engine)
    helper = restic.build_restic(skep.engine)
    skep.stop()
    (skep.state / "skep.toml").write_text(SETTINGS.format(image=helper, url=repository.url))
    skep.start()
    groups = "---\n".join(document(quickstart(skep), f"ID: {name}") for name in ("managers", "workers"))
    groups = changed(groups, "Images: [skep/web:1]", f"Images: [{postgres.IMAGE}, {helper}]", 2)
    skep.apply(groups)
    create_secret(World(skep).manager(), "backup-password", restic.PASSWORD)
    create_secret(World(skep).manager(), "wrong-password", restic.PASSWORD.lower())
    return groups


@contextmanager
def opened_shop(skep: Skep, folder: Path) -> Iterator[Shop]:
    """The volume has a repository, and no schedule."""
    db = {
        "image": postgres.IMAGE,
        "volumes": [f"data:{postgres.DATA}"],
        "deploy": {"placement": {"constraints": ["node.role==worker"]}, "restart_policy": {"delay": "1s"}},
    }
    world = World(skep)
    with restic.rest_server(skep.engine, folder / "repositories") as repository:
        groups = _form_swarm(skep, repository)
        found = Shop(world, Stack(world, folder, "shop", {"db": db}, dict(HOST_NETWORK)), groups, repository)
        client = threading.Thread(target=found.commit_all_the_time)
        client.start()
        try:
            assert f"volume {VOLUME} is new, and will be pinned" in found.set_policy()
            yield found
        finally:
            found.ended.set()
            client.join()
    skep.stop()
    skep.engine.docker("rm", "-fv", *(machine.id for machine in world.machines()))


@pytest.fixture(scope="module", name="shop")
def shop_fixture(make_skep: MakeSkep, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Shop]:
    with opened_shop(make_skep(), tmp_path_factory.mktemp("shop")) as found:
        yield found
