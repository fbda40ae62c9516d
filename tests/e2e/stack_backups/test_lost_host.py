"""The first command that `skep status` advises for a dead database host brings a dumped database back."""

import json
import re
import shlex

import pytest

from tests.e2e.stack_backups.conftest import Swarm
from tests.e2e.stacks.test_stacks import service
from tests.e2e.waiting import eventually

pytestmark = [pytest.mark.docker, pytest.mark.slow]


def test_the_advised_command_restores_a_dump(swarm: Swarm) -> None:
    skep = swarm.skep
    shop = swarm.recipe("shop")
    shop.services["web"] = service() | {"volumes": ["uploads:/uploads"]}
    shop.objects["volumes"]["uploads"] = {}
    shop.deploy()
    assert len(set(re.findall(r"(?:managers|workers)-\w+", skep.run("volume", "ls")))) == 1
    del shop.services["db"]["deploy"]["placement"]
    shop.deploy()
    swarm.sql("shop", "CREATE TABLE orders AS SELECT 1 AS id")
    skep.run("stack", "backup", "shop", "--wait")
    skep.run("group", "free", "workers")
    [worker] = swarm.world.machines("workers")
    skep.engine.docker("kill", worker.id)

    def advice() -> str:
        problems = json.loads(skep.call("status", "-o", "json").stdout)["problems"]
        return next((problem["advice"] for problem in problems if problem["id"] == "workload/shop_db"), "")

    eventually(lambda: "last backup of shop_data" in advice(), True)
    assert "volume pin" not in skep.call("status").stdout.partition("`skep stack restore")[0]
    skep.run(*shlex.split(re.findall("`skep (.*?)`", advice())[0]), "--yes")
    assert shop.exec("db", "psql", "-d", "shop", "-Atc", "SELECT count(*) FROM orders").strip() == "1"
