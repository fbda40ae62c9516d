"""A stack with PostgreSQL on one node and uploads on the other is backed up and restored as one, also under faults.

Its services note each start, and each loss of the database, in a file that no restore touches.
"""

import os
import re
import signal
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from typing import Any

import pytest

from tests.e2e.machine import ask
from tests.e2e.stack_backups.conftest import PASSWORD, POSTGRES, Swarm
from tests.e2e.stacks.test_stacks import WAIT, Stack, service
from tests.e2e.waiting import eventually

pytestmark = [pytest.mark.docker, pytest.mark.slow]

VOLUMES = "/var/lib/docker/volumes"
PRELUDE = """
note() { echo "$*" >>/notes/shop; }
sql() { psql -h shop_db -U postgres -d shop -Atc "$1" || { note lost; exit 1; }; }
trap 'ends=1' TERM
"""
MIGRATE = "note migrate; sql 'create table orders (id int)'"
WEB = """
n=$(sql 'select count(*) from orders'); note web $n $(ls /uploads | wc -l)
until [ "$ends" ]; do n=$((n+1)); echo $n >/uploads/$n; sql "insert into orders values ($n)"; sleep 0.5; done
note end $n
"""
WORKER = """note worker; until [ "$ends" ]; do sql 'select 1'; sleep 0.5; done; sleep 1; sql 'select 1'"""


def client(script: str, needs: dict[str, str], *volumes: str) -> dict[str, Any]:
    """Nothing restarts it."""
    deploy = {"placement": {"constraints": ["node.role==manager"]}, "restart_policy": {"condition": "none"}}
    return service((PRELUDE + script).replace("$", "$$"), **deploy) | {
        "image": POSTGRES,
        "environment": {"PGPASSWORD": PASSWORD},
        "stop_signal": "SIGTERM",
        "volumes": ["/tmp:/notes", *volumes],
        "x-skep": {"unsaved": ["/notes"]},
        "depends_on": {name: {"condition": f"service_{condition}"} for name, condition in needs.items()},
    }


@dataclass
class Shop:
    swarm: Swarm
    stack: Stack
    commands: dict[str, str]
    manager: str
    worker: str

    def run(self, verb: str, *options: str, code: int = 0) -> str:
        done = self.swarm.skep.call("stack", verb, "shop", *options)
        assert done.returncode == code, done.stdout + done.stderr
        return done.stdout + done.stderr

    def shell(self, machine: str, script: str) -> str:
        return self.swarm.skep.engine.docker("exec", machine, "sh", "-ec", script)

    def restart(self) -> tuple[int, int]:
        """The rows before and after the only stop since the last call. Each has its upload, and nothing else ran."""
        eventually(lambda: len(self.shell(self.manager, "cat /tmp/shop").splitlines()) >= 3, True)
        notes = " ".join(sorted(self.shell(self.manager, "cat /tmp/shop; : >/tmp/shop").splitlines()))
        found = re.fullmatch(r"end (\d+) web (\d+) \2 worker", notes)
        assert found, notes
        return int(found[1]), int(found[2])

    def use_dump(self, **changed: str) -> None:
        self.stack.services["db"]["x-skep"] = self.commands | changed
        self.stack.deploy()

    def step(self) -> str:
        history = ask(self.swarm.skep.socket, "/v1/volumes/shop_uploads/history?stored=true")
        return history["transfers"][0]["step"]

    @contextmanager
    def overwriting(self) -> Iterator[None]:
        """Wait until a restore writes the volumes. The repository is silent in the block, so it cannot finish."""
        eventually(self.step, "restore", within_s=300, poll_s=0.05)
        os.kill(self.swarm.repository.pid, signal.SIGSTOP)
        try:
            assert (self.step(), self.stack.tasks("running")) == ("restore", set())
            yield
        finally:
            os.kill(self.swarm.repository.pid, signal.SIGCONT)


@pytest.fixture(scope="module")
def shop(swarm: Swarm) -> Shop:
    stack = swarm.recipe("shop")
    stack.objects["volumes"] |= {"uploads": {}, "spool": {}}
    stack.services |= {
        "migrate": client(MIGRATE, {"db": "healthy"}),
        "web": client(WEB, {"migrate": "completed_successfully"}, "uploads:/uploads", "spool:/spool"),
        "worker": client(WORKER, {"db": "started", "web": "started"}),
    }
    machines = sorted(swarm.world.machines(), key=lambda machine: swarm.world.socket(machine) != swarm.world.manager())
    shop = Shop(swarm, stack, stack.services["db"].pop("x-skep"), *(machine.id for machine in machines))
    stack.deploy()
    swarm.exec("shop_web", "sh", "-c", "echo mail >/spool/mail")
    eventually(lambda: sorted(shop.shell(shop.manager, "cat /tmp/shop").splitlines()), ["migrate", "web 0 0", "worker"])
    shop.shell(shop.manager, ": >/tmp/shop")
    return shop


def test_one_stop_gives_one_point_in_time_and_a_restore_can_be_undone(shop: Shop) -> None:
    assert "the stop takes about" in shop.run("backup", "--dry-run")
    shop.run("backup", *WAIT)
    saved, resumed = shop.restart()
    assert resumed == saved
    shop.swarm.exec("shop_web", "rm", "/spool/mail")
    output = shop.run("restore", "--yes", *WAIT)
    newest, restored = shop.restart()
    assert (newest > restored == saved, shop.swarm.exec("shop_web", "ls", "/spool").split()) == (True, ["mail"])
    undo = output.partition("this restore, run:")[2]
    for command in re.findall(r"skep ((?:stack (?:stop|start)|volume restore) [\w -]+)", undo):
        shop.swarm.skep.run(*command.split())
    assert (shop.restart()[1], shop.swarm.exec("shop_web", "ls", "/spool").split()) == (newest, [])


def test_a_node_dies_in_a_restore_and_every_volume_returns_to_its_data(shop: Shop) -> None:
    skep = shop.swarm.skep
    shop.run("backup", *WAIT)
    saved, _ = shop.restart()
    skep.run("group", "free", "workers")
    shop.run("restore", "--yes")
    with shop.overwriting():
        skep.engine.docker("kill", shop.worker)
    eventually(shop.step, "undo")
    assert shop.stack.tasks("running") == set()
    skep.apply(shop.swarm.groups)
    assert "shop_data" in shop.run("wait", "restore", *WAIT[1:], code=1)
    before, after = shop.restart()
    assert after == before > saved


def test_a_restore_goes_on_after_its_server_is_killed_in_the_load_and_in_the_copy(shop: Shop) -> None:
    swarm = shop.swarm
    shop.use_dump(load="until [ -e /tmp/go ]; do sleep 0.2; done\n" + shop.commands["load"])
    least = int(swarm.sql("shop", "select count(*) from orders"))
    shop.run("backup", *WAIT)
    uploads, _ = shop.restart()
    shop.run("restore", "--yes")
    loads = "docker ps -q --filter label=skep.restic=load"
    eventually(lambda: len(shop.shell(shop.worker, loads).split()), 1, within_s=300)
    swarm.skep.kill()
    shop.shell(shop.worker, f"docker exec $({loads}) touch /tmp/go")
    swarm.skep.start()
    with shop.overwriting():
        swarm.skep.kill()
        swarm.skep.start()
    shop.run("wait", "restore", *WAIT[1:])
    notes = " ".join(sorted(shop.shell(shop.manager, "cat /tmp/shop; : >/tmp/shop").splitlines()))
    found = re.fullmatch(rf"end \d+ web (\d+) {uploads} worker", notes)
    assert found, notes
    assert least <= int(found[1]) <= uploads
    eventually(swarm.remains, [])


def test_a_dump_that_fills_the_disk_is_no_backup_and_stops_nothing(shop: Shop) -> None:
    """PostgreSQL stores the padding compressed, so the check of the space passes. Only new volumes are on the disk."""
    swarm = shop.swarm
    shop.use_dump(dump=shop.commands["dump"].replace("-Fc", "-Fc -Z0"))
    swarm.sql("shop", "create table padding as select repeat('x', 1000000) from generate_series(1, 300)")
    before = swarm.skep.read("stack", "backups", "shop")["sets"], shop.stack.tasks("running")
    keep = f"for v in */; do mkdir {VOLUMES}/$v; mount --bind /old/$v {VOLUMES}/$v; done"
    old = f"mkdir /old; mount --bind {VOLUMES} /old; mount --make-private /old; cd /old"
    shop.shell(shop.worker, f"{old}; mount -t tmpfs -o size=200m disk {VOLUMES}; {keep}")
    try:
        assert re.search("is full|No space left", output := shop.run("backup", *WAIT, code=1)), output
        eventually(swarm.remains, [])
        assert (swarm.skep.read("stack", "backups", "shop")["sets"], shop.stack.tasks("running")) == before
    finally:
        shop.shell(shop.worker, f"umount -l {VOLUMES} /old")
