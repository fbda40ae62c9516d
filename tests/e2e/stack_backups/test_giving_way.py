"""A first drill and a frequent backup give way to other work, on a real PostgreSQL."""

import pytest

from tests.e2e.machine import ask, docker
from tests.e2e.stack_backups.conftest import POSTGRES, Swarm
from tests.e2e.stacks.test_stacks import WAIT, service
from tests.e2e.waiting import eventually

pytestmark = [pytest.mark.docker, pytest.mark.slow]

PSQL = "PGPASSWORD=$$(cat /run/secrets/db-password) psql -h db -U postgres shop -c"
SLOW_DUMP = "copy (select repeat(note, 2000), pg_sleep(0.05) from orders, generate_series(1, 100000)) to stdout"
IMPATIENT_MIGRATION = "lock table orders nowait; alter table orders drop note"
SLOW_INIT = "select pg_sleep(3600)"


def shares_of_dumps(swarm: Swarm) -> list[str]:
    dumps = {"name": ["skep-dump"], "status": ["running"]}
    found = [(socket, one["Id"]) for socket in swarm.sockets() for one in ask(socket, "/containers/json", dumps)]
    return [docker(socket, "inspect", "-f", "{{.HostConfig.CpuShares}}", id).strip() for socket, id in found]


def copies_in_init(swarm: Swarm) -> list[str]:
    """The containers of the copies that are running SLOW_INIT."""
    copies = {"name": ["skep-copy"], "status": ["running"]}
    found = [(socket, one["Id"]) for socket in swarm.sockets() for one in ask(socket, "/containers/json", copies)]
    script = "psql -Atc 'select query from pg_stat_activity' || true"
    return [id for socket, id in found if SLOW_INIT in docker(socket, "exec", id, "sh", "-c", script)]


def test_a_drill_leaves_no_copy_that_ignores_its_stop_signal(swarm: Swarm) -> None:
    """The live database exists before the init script, so only the copy runs it."""
    stack = swarm.recipe("wiki")
    stack.services["db"] |= {"x-skep": {"database": "postgres"}, "stop_grace_period": "1h"}
    stack.deploy()
    swarm.sql("wiki", "create table pages as select 1 as id")
    (stack.folder / "init.sql").write_text(SLOW_INIT)
    stack.objects["configs"] = {"init": {"file": "init.sql"}}
    stack.services["db"]["configs"] = [{"source": "init", "target": "/docker-entrypoint-initdb.d/init.sql"}]
    stack.deploy()
    swarm.skep.run("stack", "backup", "wiki", *WAIT)
    eventually(lambda: len(copies_in_init(swarm)), 1)

    del stack.services["db"]["configs"]
    stack.deploy()
    assert "gave way to a deploy" in swarm.skep.run("stack", "backups", "wiki")
    eventually(lambda: swarm.skep.read("stack", "backups", "wiki")["lastProof"] is not None, True)
    eventually(swarm.remains, [])


def test_a_migration_finds_no_lock_of_a_cancelled_dump(swarm: Swarm) -> None:
    stack = swarm.recipe("shop")
    stack.services["db"]["x-skep"]["dump"] = f"{PSQL} '{SLOW_DUMP}'"
    stack.deploy()
    swarm.sql("shop", "create table orders as select 1 as id, 'fragile' as note")
    container = swarm.exec("shop_db", "hostname")
    stack.objects["x-skep"]["backup"] |= {"every": "5m", "keep": {"daily": 7}, "before_release": False}
    stack.deploy()
    locks = "select count(*) from pg_locks where relation = 'orders'::regclass"
    eventually(lambda: swarm.sql("shop", locks).strip(), "1")
    eventually(lambda: shares_of_dumps(swarm), ["128"])

    migration = service(f"{PSQL} '{IMPATIENT_MIGRATION}'", mode="replicated-job", restart_policy={"condition": "none"})
    stack.services["migrate"] = migration | {"image": POSTGRES, "secrets": ["db-password"]}
    stack.deploy()
    assert swarm.sql("shop", "select * from orders").strip() == "1"
    assert swarm.exec("shop_db", "hostname") == container
    assert "gave way to a deploy" in swarm.skep.run("stack", "backups", "shop")
