"""The upgrade of docs/data.md from PostgreSQL 17 to 18, on the page's first stack.

A deploy stands in for `skep install`.
"""

import re
import shlex
from typing import Any

import pytest
import yaml

from tests.e2e.guides import commands, snippet
from tests.e2e.machine import docker
from tests.e2e.stack_backups.conftest import PASSWORD, POSTGRES, Swarm
from tests.e2e.stacks.test_stacks import WAIT, Stack, service
from tests.e2e.waiting import eventually
from tests.engines import postgres

pytestmark = pytest.mark.docker

SHOP = yaml.safe_load(snippet("Data", "yaml"))
UPGRADE = "Upgrade PostgreSQL"
DUMP_ID = "0b5b61cf"
"""The ID that the page gives the set with the dump."""
NEW_PASSWORD = "changed-since-the-first-start"
WRITE = """\
trap exit TERM
export PGPASSWORD=of-reports
while :; do psql -h db -U reports shop -qc 'insert into orders default values'; sleep 0.2; done
"""
SERVER = (
    "create role reports login password 'of-reports'",
    "create table orders (id serial, token uuid default gen_random_uuid())",
    "alter table orders owner to reports",
    "create extension hstore",
    "create database billing",
    f"alter role postgres password '{NEW_PASSWORD}'",
)


def image_of(major: int) -> str:
    return f"upgrade/postgres:{major}"


def give_image(swarm: Swarm, major: int) -> None:
    """Build the image of this version, and load it on each node."""
    engine = swarm.skep.engine
    archive = swarm.folder / "image.tar"
    engine.docker("save", f"--output={archive}", postgres.build_like_official(engine, image_of(major), major))
    for socket in swarm.sockets():
        docker(socket, "load", f"--input={archive}")
    archive.unlink()


def use_version(stack: Stack, written: dict[str, Any]) -> None:
    """Give the database the version and the mount of a service on the page."""
    major = int(written["image"].removeprefix("postgres:"))
    stack.services["db"] |= {"image": image_of(major), "volumes": written["volumes"]}


def arguments(block: str) -> list[list[str]]:
    """The arguments of each `skep` command in a block of the page."""
    return [shlex.split(line, comments=True)[1:] for line in block.splitlines()]


def sql(swarm: Swarm, statement: str, database: str = "shop", password: str = NEW_PASSWORD) -> str:
    """Run a statement over the network, so that the password counts."""
    login = ("env", f"PGPASSWORD={password}", "psql", "-h", "shop_db", "-U", "postgres")
    return swarm.exec("shop_db", *login, "-d", database, "-Atc", statement).strip()


def count_orders(swarm: Swarm) -> int:
    return int(sql(swarm, "select count(*) from orders"))


def shop_on_17(swarm: Swarm) -> Stack:
    """A running stack whose web service adds orders all the time. Its server has all that SERVER makes."""
    stack = swarm.recipe("shop")
    stack.objects["x-skep"] = {"backup": "offsite"}
    stack.services["db"]["x-skep"] = SHOP["services"]["db"]["x-skep"]
    use_version(stack, SHOP["services"]["db"])
    stack.deploy()
    for statement in SERVER:
        sql(swarm, statement, password=PASSWORD)
    sql(swarm, "create table bills as select 'paid' as state", "billing")
    (stack.folder / "db-password").write_text(NEW_PASSWORD)
    stack.deploy()
    stack.services["web"] = service(WRITE) | {"image": POSTGRES, "depends_on": ["db"], "stop_signal": "SIGTERM"}
    stack.deploy()
    eventually(lambda: count_orders(swarm) > 3, True)
    return stack


def test_the_upgrade_loses_no_row(swarm: Swarm) -> None:
    for major in (17, 18):
        give_image(swarm, major)
    stack = shop_on_17(swarm)
    skep = swarm.skep
    eventually(lambda: skep.read("stack", "backups", "shop")["lastProof"] is not None, True)

    stop, install, load = commands(UPGRADE)
    stop_writers, back_up, stop_all = arguments(stop)
    skep.run(*stop_writers)
    dump = skep.read(*back_up)["setId"][:8]
    orders = sql(swarm, "select * from orders order by id").split()
    skep.run(*stop_all)
    use_version(stack, yaml.safe_load(snippet(UPGRADE, "yaml")))
    assert arguments(install) == [["install", "--yes"]]
    told = stack.deploy()
    assert "PostgreSQL 18 cannot read the files of 17" in told

    assert re.search(
        r"release .*shop_data \(files\).*\n.*manual .*shop_data \(dump\)", skep.run("stack", "backups", "shop")
    )
    for subject in (("stack", "restore", "shop"), ("volume", "restore", "shop_data")):
        refused = skep.call(*subject, "--yes", *WAIT)
        assert refused.returncode == 1
        assert f"`skep stack restore shop --at {dump} --from offsite`" in refused.stderr
    for command in arguments(load.replace(DUMP_ID, dump)):
        skep.run(*command)

    assert sql(swarm, "show server_version").startswith("18")
    assert sql(swarm, "select * from orders order by id").split()[: len(orders)] == orders
    assert sql(swarm, "select tableowner from pg_tables where tablename = 'orders'") == "reports"
    assert sql(swarm, "select 'a=>b'::hstore -> 'a'") == "b"
    assert sql(swarm, "select state from bills", "billing") == "paid"
    eventually(lambda: count_orders(swarm) > len(orders), True)
