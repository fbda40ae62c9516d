"""A small `skep stack backup --wait`, against the same backup by hand: `pg_dumpall`, and then one run of restic.

Run with `.venv/bin/python -m bench.backup [--rounds 5]`, on a Swarm of two nodes. The stack is `backup.yaml`: a
PostgreSQL with `database: postgres`, and uploads that are copied while their service runs. Both are on the worker.
Before each backup, they get 1,000 more rows and 10 more files of 100 kB. A time lasts from the first command to the end
of the last. Neither includes retention.

By hand, `docker exec` writes the dump to the worker's disk. If that succeeds, one container of skep's image saves the
dump and the uploads as one snapshot, with a cache that it keeps. Both sides use the same repository, which is `rclone
serve restic` outside the Swarm. A first round creates it and fills the caches, and does not count. After each backup,
plain restic must find all rows and files. skep's jobs are counted by the Swarm's events.

A second part, `unchanged_files.py`, times a frozen backup beside `--unchanged-mb 5000` of unchanged files, against one
without them. It needs twice that much disk. `--only small` or `--only unchanged` runs one part.

Exits 1 when a limit is not held.
"""

import argparse
import contextlib
import os
import statistics
import subprocess
import sys
import time
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from pathlib import Path
from urllib.parse import urlencode

from tests.e2e.machine import docker
from tests.e2e.shop import create_secret
from tests.e2e.skep import Skep
from tests.e2e.specs import changed, document, small
from tests.e2e.world import World
from tests.engines import postgres, restic
from tests.engines.host import host_engine

from bench import unchanged_files
from bench.lab import MeasurementError, ask, run, timed, until
from bench.move import IMAGE, Node, node_of
from bench.table import Row, told

RATIO_MAX = 3.0
REST_S = 1.0
ROWS = 1000
FILES = 10
FILE_BYTES = 100_000
POSTGRES = "skep/postgres-official:1"
REPOSITORY = "bench"


@dataclass(frozen=True)
class Shop:
    """The deployed stack."""

    skep: Skep
    manager: Path
    worker: Node
    server: restic.RestServer

    @property
    def database(self) -> str:
        """The ID of PostgreSQL's container on the worker. A restore replaces it."""
        [container] = ask(self.worker.socket, "/containers/json?" + urlencode({"filters": '{"name": ["shop_db"]}'}))
        return str(container["Id"])

    def sql(self, statement: str) -> str:
        return docker(self.worker.socket, "exec", self.database, "psql", "-Atc", statement)

    @property
    def uploads(self) -> Path:
        return self.worker.folder("shop_uploads")


@dataclass(frozen=True)
class Backup:
    """The time of one backup, and the number of Swarm jobs that it took."""

    seconds: float
    jobs: int


@contextlib.contextmanager
def deployed() -> Iterator[Shop]:
    """A skep with a repository, and the stack on its Swarm, with an empty table."""
    with contextlib.ExitStack() as stack:
        engine = stack.enter_context(host_engine())
        server = stack.enter_context(restic.rest_server(engine, engine.folder / "repositories"))
        images = [IMAGE, restic.build_restic(engine), postgres.build_like_official(engine, POSTGRES)]
        skep = Skep(engine, "10.31.0")
        stack.callback(skep.remove)
        (skep.state / "skep.toml").write_text(
            f'backup_image = "{restic.RESTIC_IMAGE}"\n[repositories.{REPOSITORY}]\nurl = "{server.url}/{REPOSITORY}"\n'
            'secrets = {RESTIC_PASSWORD_FILE = "password"}\n'
        )
        skep.start()
        skep.run("image", "example")
        groups = "---\n".join(document(small(skep), f"ID: {name}") for name in ("managers", "workers"))
        skep.apply(changed(groups, f"[{IMAGE}]", f"[{', '.join(images)}]", 2))
        world = World(skep)
        create_secret(world.manager(), "password", restic.PASSWORD)
        file = Path(__file__).with_suffix(".yaml")
        skep.run("stack", "deploy", "-c", str(file), "--resolve-image=never", "--wait", "shop")
        worker = node_of(world, *world.machines("workers"))
        docker(worker.socket, "volume", "create", "dumps")
        shop = Shop(skep, world.manager(), worker, server)
        shop.sql("CREATE TABLE orders (note text)")
        yield shop


def add_data(shop: Shop) -> None:
    shop.sql(f"INSERT INTO orders SELECT md5(random()::text) FROM generate_series(1, {ROWS})")
    for _ in range(FILES):
        (shop.uploads / f"{os.urandom(8).hex()}.bin").write_bytes(os.urandom(FILE_BYTES))


def await_rest(shop: Shop) -> None:
    """Wait until no job has run for REST_S. Retention follows skep's backup, and would slow the next one down."""
    busy_s = time.monotonic()

    def has_rested() -> bool:
        nonlocal busy_s
        if any(service["Spec"]["Name"].startswith("skep-") for service in ask(shop.manager, "/services")):
            busy_s = time.monotonic()
        return time.monotonic() - busy_s >= REST_S

    until(has_rested, "skep's jobs have ended")


def with_skep(shop: Shop) -> None:
    shop.skep.run("stack", "backup", "shop", "--wait")


def by_hand(shop: Shop) -> None:
    client = ("docker", f"--host=unix://{shop.worker.socket}")
    with (shop.worker.folder("dumps") / "dump").open("wb") as dump:
        subprocess.run([*client, "exec", shop.database, "pg_dumpall"], stdout=dump, check=True)
    mounts = ("--volume=dumps:/hand/dumps:ro", "--volume=shop_uploads:/hand/uploads:ro", "--volume=cache:/cache")
    options = (f"--repo={shop.server.url}/{REPOSITORY}", "--cache-dir=/cache", "--host=hand")
    container = ("run", "--rm", "--env=RESTIC_PASSWORD", *mounts, restic.RESTIC_IMAGE)
    run(*client, *container, "backup", *options, "/hand", env=os.environ | {"RESTIC_PASSWORD": restic.PASSWORD})


def check(shop: Shop, dump_path: str, uploads_path: str) -> None:
    """Raise MeasurementError unless the newest snapshots of these paths have all rows and all uploads."""
    folder = shop.server.folder.with_name("restored")
    for path in dict.fromkeys((dump_path, uploads_path)):
        shop.server.restic(REPOSITORY, "restore", "--no-lock", "latest", f"--path={path}", f"--target={folder}")
    [dump] = folder.rglob("dump")
    [uploads] = folder.rglob("*uploads")
    run("diff", "-r", shop.uploads, uploads)
    if not set(shop.sql("SELECT note FROM orders").split()) <= set(dump.read_text().split()):
        raise MeasurementError(f"the dump in {dump_path} lacks rows")
    run("rm", "-r", folder)


def measured(shop: Shop, back_up: Callable[[Shop], None], dump_path: str, uploads_path: str) -> Backup:
    """Add data, time its backup, and check the snapshots of these paths."""
    add_data(shop)
    await_rest(shop)
    began_s = time.time()
    backup = Backup(timed(lambda: back_up(shop)), jobs_since(shop, began_s))
    check(shop, dump_path, uploads_path)
    return backup


def jobs_since(shop: Shop, since_s: float) -> int:
    """The number of services that were created since this wall time, without those of retention."""
    period = (f"--since={since_s}", f"--until={time.time()}")
    filters = ("--filter=type=service", "--filter=event=create")
    names = docker(shop.manager, "events", *period, *filters, "--format={{.Actor.Attributes.name}}").split()
    return sum(not name.startswith("skep-upkeep-") for name in names)


def measure_small(rounds: int) -> Row:
    """Measure skep and the backup by hand in turn."""
    ours = []
    theirs = []
    with deployed() as shop:
        for number in range(rounds + 1):
            backup = measured(shop, with_skep, "/dumps/shop_data", "/volumes/shop_uploads")
            ours.append(backup.seconds)
            theirs.append(measured(shop, by_hand, "/hand", "/hand").seconds)
            name = f"{number} of {rounds}" if number else "not counted"
            print(f"{name}: skep {ours[-1]:.2f} s with {backup.jobs} jobs, by hand {theirs[-1]:.2f} s", flush=True)
    return Row("a small backup of a stack", "s", statistics.median(ours[1:]), statistics.median(theirs[1:]), RATIO_MAX)


def main() -> int:
    """Measure the chosen parts, and say whether their limits hold."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--rounds", type=int, default=5)
    parser.add_argument("--only", choices=("small", "unchanged"))
    parser.add_argument("--unchanged-mb", type=int, default=5000)
    options = parser.parse_args()
    rows = []
    if options.only != "unchanged":
        rows.append(measure_small(options.rounds))
    if options.only != "small":
        rows.append(unchanged_files.measure(options.rounds, options.unchanged_mb))
    print(told(rows))
    return 0 if all(row.held for row in rows) else 1


if __name__ == "__main__":
    sys.exit(main())
