"""A frozen backup of the files of a PostgreSQL whose checkpoints keep writing files that were idle before."""

import shlex

import pytest

from tests.e2e.installation.test_rebuild import WAIT, inside
from tests.e2e.stack_backups.one_host import backed_up_host
from tests.engines import postgres

pytestmark = [pytest.mark.docker, pytest.mark.slow]

IMAGE = "example/postgres:15"
STACK = f"""\
x-skep:
  backup: {{to: offsite, schedule: false, drill: false}}
services:
  db:
    image: {IMAGE}
    command: postgres -c max_wal_size=48MB -c min_wal_size=32MB -c wal_level=minimal -c max_wal_senders=0
    environment: {{POSTGRES_PASSWORD: kV9-of-the-database, PGUSER: postgres}}
    volumes: [data:/var/lib/postgresql/data]
    deploy: {{endpoint_mode: dnsrr}}
volumes:
  data:
"""
ORDERS = 220_000
FILL = f"""
    CREATE TABLE orders AS SELECT id, repeat('x', 1900) AS note FROM generate_series(1, {ORDERS}) id;
    DO $$ BEGIN FOR i IN 1..2000 LOOP EXECUTE format('CREATE TABLE t%s (id int)', i); END LOOP; END $$;
    CREATE TABLE progress AS SELECT 0 AS id
"""
WRITE = """
    DO $$ BEGIN FOR i IN 1..2000 LOOP
        EXECUTE format('INSERT INTO t%s VALUES (%s)', i, i);
        UPDATE progress SET id = i;
        COMMIT;
        CHECKPOINT;
        PERFORM pg_sleep(0.2);
    END LOOP; END $$
"""


def test_the_last_attempt_saves_a_busy_postgres_without_a_stop(host_engine) -> None:
    def sql(statement: str) -> str:
        return inside(host, "db", f"{WAIT}; psql -Atc {shlex.quote(statement)}")

    image = postgres.build_like_official(host_engine, IMAGE)
    with backed_up_host(host_engine, {"stacks/shop/compose.yaml": STACK}, [image]) as (laptop, _):
        [host] = laptop.hosts
        sql(FILL)
        sql("VACUUM FREEZE")
        sql("CHECKPOINT")
        container = host.docker("ps", "-qf", "name=shop_db")
        host.docker("exec", "-d", container, "psql", "-c", WRITE)
        laptop.skep("stack", "backup", "shop", "--wait")
        assert host.docker("ps", "-qf", "name=shop_db") == container
        assert len(host.docker("events", "--since=1h", "--until=0s", "--filter=event=pause").splitlines()) >= 3

        sql("DROP TABLE orders")
        laptop.skep("stack", "restore", "shop", "--yes", "--no-save", "--wait")
        assert sql("SELECT count(*) FROM orders") == str(ORDERS)
        last = int(sql("TABLE progress"))
        assert sql(f"TABLE t{last} UNION ALL TABLE t{last + 1}") == str(last)
