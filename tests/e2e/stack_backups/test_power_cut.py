"""With `every: 5m`, the database's host loses power under a visitor. The command of `skep status` brings it back."""

import json
import re
import threading
import time
from collections.abc import Iterator
from contextlib import contextmanager
from itertools import count
from pathlib import Path

import pytest

from skep.model.restic.restic import HELPER_IMAGE
from tests.e2e.installation.test_rebuild import SETTINGS, WAIT, inside
from tests.e2e.laptop import Laptop
from tests.e2e.site.test_tutorial import IN_TERMINAL
from tests.e2e.waiting import eventually
from tests.engines import postgres, restic
from tests.engines.freezes import held_freezes
from tests.engines.ssh_hosts import SshHost

pytestmark = [pytest.mark.docker, pytest.mark.slow, pytest.mark.timeout(2400)]

EVERY_S = 300
ON_WORKER = ", placement: {constraints: [node.role==worker]}"
STACK = """\
x-skep:
  backup: {to: offsite, keep: {last: 16}EVERY}
services:
  db:
    image: postgres:17
    environment: {POSTGRES_PASSWORD: kV9-of-the-database, PGUSER: postgres}
    volumes: [data:/var/lib/postgresql/data]
    x-skep: {database: postgres}
    deploy: {endpoint_mode: dnsrrPLACEMENT}
  web:
    image: example/files:1
    command: sh -c 'while sleep 0.2; do echo >>/uploads/.log; done'  # so each backup needs a freeze
    stop_signal: SIGKILL
    environment: {PGHOST: db, PGUSER: postgres, PGPASSWORD: kV9-of-the-database}
    volumes: [uploads:/uploads]
    depends_on: [db]
    deploy: {endpoint_mode: dnsrrPLACEMENT}
volumes:
  data:
  uploads:
"""

Orders = dict[str, float]
"""By an order's number, the wall time at which its row and its upload were acknowledged."""


def install(laptop: Laptop, repository_url: str) -> None:
    """The data lands on the worker, and has no backup yet."""
    engine = laptop.network.engine
    laptop.network.hub.publish(restic.build_restic(engine, HELPER_IMAGE))
    laptop.network.hub.publish(postgres.build_like_official(engine, "postgres:17", 17))
    laptop.network.hub.publish(
        engine.import_image("example/files:1", postgres.client_entries(), f"ENV PATH={postgres.search_path()}")
    )
    laptop.init()
    laptop.skep("secret", "set", "password", text=restic.PASSWORD)
    laptop.write("skep.toml", SETTINGS.format(repository_url))
    laptop.write("stacks/shop/compose.yaml", STACK.replace("PLACEMENT", ON_WORKER).replace("EVERY", ""))
    laptop.install()


def add_frequent_backups(laptop: Laptop) -> None:
    """The first one follows at once. The services may now run on any host."""
    laptop.write("stacks/shop/compose.yaml", STACK.replace("PLACEMENT", "").replace("EVERY", ", every: 5m"))
    laptop.install()


@contextmanager
def visitor(host: SshHost) -> Iterator[Orders]:
    orders: Orders = {}
    leaving = threading.Event()

    def buy() -> None:
        for number in count(1):
            script = f'echo {number} >/uploads/{number} && psql -c "insert into orders values ({number})"'
            if "INSERT 0 1" in host.call(f"docker exec $(docker ps -qf name=shop_web) sh -c '{script}'").stdout:
                orders[str(number)] = time.time()
            if leaving.wait(3):
                return

    thread = threading.Thread(target=buy)
    thread.start()
    try:
        yield orders
    finally:
        leaving.set()
        thread.join()


def saved_s(manager: SshHost, kind: str) -> float:
    """The wall time up to which the status promises the `dump` or the `files`."""
    [ages] = json.loads(manager.run("skep status -o json"))["backupAges"]
    return ages[kind]["timeSeconds"] if ages[kind] else 0.0


def await_backup(manager: SshHost, kind: str, since_s: float) -> None:
    eventually(lambda: saved_s(manager, kind) > since_s, True, within_s=3 * EVERY_S, poll_s=15)


def advised_commands(status: str) -> list[str]:
    """The restores, once they name a node."""
    return [] if "--node NODE" in status else re.findall(r"`(skep stack restore .*?)`", status)


def shown_age_s(status: str, data: str) -> int:
    [(number, unit)] = re.findall(rf"(\d+) (s|min) of {data}", status)
    return int(number) * {"s": 1, "min": 60}[unit]


def type_and_agree(laptop: Laptop, command: str) -> None:
    assert laptop.call(*IN_TERMINAL, command, text="y\n").returncode == 0


def before(orders: Orders, time_s: float) -> set[str]:
    return {number for number, acknowledged_s in orders.items() if acknowledged_s < time_s}


def rows(host: SshHost) -> set[str]:
    return set(inside(host, "db", f"{WAIT}; psql -Atc 'select id from orders'").split())


def uploads(host: SshHost) -> set[str]:
    return set(inside(host, "web", "cat /uploads/*").split())


def test_the_printed_command_restores_all_that_status_promised(laptop: Laptop, tmp_path: Path) -> None:
    manager, worker = laptop.boot(2)
    with restic.rest_server(laptop.network.engine, tmp_path) as storage, laptop.explaining_failures():
        install(laptop, f"{storage.url}/backups")
        inside(worker, "db", f"{WAIT}; psql -c 'create table orders (id int)'")
        with visitor(worker) as orders:
            eventually(lambda: bool(orders), True)
            add_frequent_backups(laptop)
            await_backup(manager, "files", 0.0)
            with held_freezes(worker):
                await_backup(manager, "dump", time.time())
                assert "Only the dumps" in laptop.skep("stack", "wait", "shop", "backup")
            worker.stop()

        eventually(lambda: len(advised_commands(laptop.skep("status"))), 1, poll_s=10)
        asked_s = time.time()
        status = laptop.skep("status", "--verbose")
        files_s = saved_s(manager, "files")
        dump_s = saved_s(manager, "dump")
        assert asked_s - shown_age_s(status, "files") <= files_s
        assert asked_s - shown_age_s(status, "database writes") <= dump_s
        assert set() < before(orders, files_s) < before(orders, dump_s)

        complete = json.loads(manager.run("skep stack backups shop -o json"))["sets"][0]["id"]
        [restore] = advised_commands(status)
        type_and_agree(laptop, restore)
        assert before(orders, dump_s) <= rows(manager)
        assert before(orders, files_s) <= uploads(manager)
        print(f"Of {len(orders)} orders, {len(rows(manager))} rows and {len(uploads(manager))} uploads are back.")

        laptop.skep("stack", "restore", "shop", "--at", complete, "--yes", "--wait")
        assert before(orders, files_s) <= rows(manager) <= uploads(manager)

        assert "Add one of these" in laptop.skep("stack", "restore", "shop", "--yes", exits=1)
        assert re.search(r"\(files\) +[\d.]+KiB$", laptop.skep("stack", "backups", "shop"), re.MULTILINE)
