"""A release that adds a column to a real PostgreSQL is rolled back, restored, and released again."""

import re

import pytest

from tests.e2e.machine import docker
from tests.e2e.stack_backups.conftest import POSTGRES, Swarm
from tests.e2e.stacks.test_stacks import WAIT, service

pytestmark = pytest.mark.docker

PSQL = "PGPASSWORD=$$(cat /run/secrets/db-password) psql -h db -U postgres shop -Atc"
RELEASE = {"image": "skep/shop:2", "secrets": ["db-password"], "init": True}
JOBS = {"plain": "replicated", "job": "replicated-job"}
"""The mode of each migration. It adds the column of its name, and fails if that exists."""


def test_the_same_release_migrates_the_restored_data_again(swarm: Swarm) -> None:
    stack = swarm.recipe("shop")
    skep = swarm.skep
    stack.objects["x-skep"]["backup"]["before_release"] = True
    stack.deploy()
    swarm.sql("shop", "create table orders as select 1 as id")
    for socket in swarm.sockets():
        docker(socket, "tag", POSTGRES, "skep/shop:2")
    for name, mode in JOBS.items():
        script = f"sleep 3; {PSQL} 'alter table orders add {name} int default 2'"
        job = service(script, mode=mode, restart_policy={"condition": "none"})
        stack.services[name] = job | RELEASE | {"x-skep": {"rollback": "keep"}}
    waits = {name: {"condition": "service_completed_successfully"} for name in JOBS}
    web = service(f"{PSQL} 'select * from orders' >/tmp/at-start; exec sleep 3600")
    stack.services["web"] = web | RELEASE | {"depends_on": waits}
    stack.deploy()

    told = skep.run("stack", "rollback", "shop", *WAIT)
    [command] = re.findall("the data was not rolled back.*`skep (.*?)`", told)
    assert "shop_plain. Do not run it" in skep.run(*command.split(), "--yes", *WAIT)
    assert swarm.sql("shop", "select * from orders").strip() == "1"
    status = skep.run("status")
    assert all(f"shop_{name}. Do not run it" in status for name in JOBS), status

    assert stack.deploy().count("a restore has undone it") == len(JOBS)
    assert swarm.exec("shop_web", "cat", "/tmp/at-start").strip() == "1|2|2"
    assert "lacks the last run" not in skep.run("status")
    ran = stack.tasks()
    stack.services["web"]["deploy"]["labels"] = {"next": "release"}
    stack.deploy()
    assert stack.tasks() == ran
