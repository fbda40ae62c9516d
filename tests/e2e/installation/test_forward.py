"""`skep forward` with the real `psql` and `mariadb`, from a laptop to the databases of an installation."""

import hashlib
import os
import re
import signal
import subprocess
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager

import pytest

from skep.system.ssh.connections import SESSIONS_MAX
from tests.e2e.laptop import Laptop
from tests.e2e.waiting import WITHIN_S, eventually
from tests.engines import debian, mariadb, postgres

pytestmark = pytest.mark.docker

STACK = """
services:
  db:
    image: postgres:test
    environment: {POSTGRES_PASSWORD: sesame}
    volumes: [db:/var/lib/postgresql/data]
    healthcheck: {test: "psql postgres://postgres:sesame@127.0.0.1 -c 'select 1'", interval: 2s, start_period: 5m}
    deploy: {placement: {constraints: [node.hostname == host2]}}
  maria:
    image: mariadb:test
    hostname: own-address
    command: [--bind-address=own-address]
    environment: {MARIADB_ROOT_PASSWORD: sesame}
    volumes: [maria:/var/lib/mysql]
    healthcheck: {test: mariadb-admin -h own-address -psesame ping, interval: 2s, start_period: 5m}
    deploy: {placement: {constraints: [node.hostname == host2]}}
volumes: {db: {}, maria: {}}
"""
PSQL = ("psql", "postgres://postgres:sesame@localhost:5432", "-qtA", "-vON_ERROR_STOP=1")
RELAYS = "grep -lsaE 'tcp://.*dial-stdi[o]|tail.--pi[d]' /proc/[0-9]*/cmdline || true"
"""Lists the processes of forwards. skep's server also runs `dial-stdio` there, but to the Engine's socket."""


def test_database_clients_reach_unpublished_ports(laptop: Laptop) -> None:
    _, worker = laptop.boot(2)
    worker.load_image(postgres.build_like_official(laptop.network.engine, "postgres:test"))
    worker.load_image(mariadb.build_like_official(laptop.network.engine, "mariadb:test"))
    laptop.init()
    laptop.install()
    laptop.skep("stack", "deploy", "-c", "-", "shop", "--resolve-image", "never", "--wait", text=STACK)
    assert "nothing listens there (open TCP ports: 5432)" in laptop.skep("forward", "shop", "db", "5433", exits=1)

    with _forwarding(laptop, "maria"):
        _check_mariadb(laptop)
    with ExitStack() as clients, _forwarding(laptop, "db"):
        assert "port 5432 of this computer: Address already in use" in laptop.skep("forward", "shop", "db", exits=1)
        _check_a_large_transfer(laptop)
        worker.run("docker stop $(docker ps -qf name=shop_db)")
        assert _output(laptop, *PSQL, "-c", "select count(*) from lines") == "1000\n"
        _check_many_connections(laptop, clients)

    eventually(lambda: worker.run(RELAYS), "")
    assert "Connection refused" in laptop.call(*PSQL).stderr
    events = laptop.skep("events", "-o", "json")
    assert re.search(r"to port 3306 of shop_maria.1 on host2 by uid \d+ \(admin\)", events)
    assert "the container stopped" in events
    assert events.count("ForwardStarted") == events.count("ForwardEnded") > 0


@contextmanager
def _forwarding(laptop: Laptop, service: str) -> Iterator[None]:
    """Forward a database's own port, and press Ctrl-C after the block."""
    with laptop.start("skep", "forward", "shop", service) as process:
        try:
            assert process.stdout
            assert f"of shop_{service}.1 on host2" in process.stdout.readline()
            yield
        finally:
            os.killpg(process.pid, signal.SIGINT)
            errors = process.communicate(timeout=WITHIN_S)[1]
            print(errors)
    assert process.returncode == 130
    assert "Traceback" not in errors


def _output(laptop: Laptop, *command: str, text: str = "") -> str:
    """Unlike `Laptop.call`, this does not print the output."""
    entered = [*laptop.network.enter, *command]
    return subprocess.run(entered, input=text, stdout=subprocess.PIPE, text=True, timeout=WITHIN_S, check=True).stdout


def _digest(text: str) -> str:
    return hashlib.sha256(text.encode()).hexdigest()


def _check_mariadb(laptop: Laptop) -> None:
    """This server speaks first, and does not listen on its loopback."""
    root = debian.files("mariadb-server-core", "mariadb-client")
    [loader] = root.glob("usr/lib/*/ld-linux-*")
    client = (str(loader), "--library-path", str(loader.parent), str(root / "usr/bin/mariadb"), "--no-defaults")
    value = os.urandom(4_000_000).hex()
    echoed = _output(laptop, *client, "-h127.0.0.1", "-uroot", "-psesame", "-N", text=f"select '{value}' as v;")
    assert _digest(echoed.strip()) == _digest(value)


def _check_a_large_transfer(laptop: Laptop) -> None:
    """50 MB each way."""
    lines = "".join(f"{number}\t{os.urandom(25_000).hex()}\n" for number in range(1000))
    _output(laptop, *PSQL, "-c", "create table lines (n int, line text)", "-c", "copy lines from stdin", text=lines)
    assert _digest(_output(laptop, *PSQL, "-c", "copy (table lines order by n) to stdout")) == _digest(lines)


def _check_many_connections(laptop: Laptop, clients: ExitStack) -> None:
    """More than one SSH connection carries. They outlast a restart of skep's server, and stay busy until Ctrl-C."""
    count = SESSIONS_MAX + 2
    sleepers = [clients.enter_context(laptop.start(*PSQL, "-c", "select pg_sleep(3600)")) for _ in range(count)]
    query = "select count(*) from pg_stat_activity where wait_event = 'PgSleep'"
    eventually(lambda: int(_output(laptop, *PSQL, "-c", query)), count)
    laptop.hosts[0].run("systemctl restart skep")
    assert _output(laptop, *PSQL, "-c", "select 1") == "1\n"
    assert [sleeper.poll() for sleeper in sleepers] == [None] * count
    assert laptop.hosts[1].run(RELAYS)
