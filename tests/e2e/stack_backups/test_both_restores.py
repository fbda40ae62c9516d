"""`stack restore` and `volume restore` meet the same guards on a real PostgreSQL, and their printed undos work."""

import re

import pytest

from tests.e2e.stack_backups.conftest import POSTGRES, Swarm
from tests.e2e.stack_backups.test_undone_jobs import PSQL
from tests.e2e.stacks.test_stacks import WAIT, Stack, service
from tests.e2e.waiting import eventually

pytestmark = pytest.mark.docker


def migrated(swarm: Swarm, name: str) -> Stack:
    """A stack with a backup of its database's files, and a later release that has added a column."""
    stack = swarm.recipe(name)
    database = stack.services["db"]
    del database["x-skep"]
    database["deploy"]["update_config"] = {"failure_action": "rollback"}
    stack.objects["x-skep"]["backup"]["before_release"] = False
    stack.objects["volumes"]["uploads"] = None
    stack.services["web"] = service("exec sleep 3600") | {"volumes": ["uploads:/uploads"], "init": True}
    stack.deploy()
    swarm.sql(name, "create table orders as select 1 as id")
    swarm.exec(f"{name}_web", "touch", "/uploads/photo")
    swarm.skep.run("stack", "backup", name, *WAIT)
    script = f"sleep 3; {PSQL} 'alter table orders add price int default 2'"
    job = service(script, restart_policy={"condition": "none"})
    stack.services["migrate"] = job | {"image": POSTGRES, "secrets": ["db-password"], "init": True}
    stack.services["web"]["depends_on"] = {"migrate": {"condition": "service_completed_successfully"}}
    stack.deploy()
    return stack


@pytest.mark.parametrize(("name", "restore"), [("shop", "stack restore shop"), ("blog", "volume restore blog_data")])
def test_a_restore_repeats_no_failed_release_and_can_be_undone(swarm: Swarm, name: str, restore: str) -> None:
    skep = swarm.skep
    stack = migrated(swarm, name)
    undone = f"lacks the last run of {name}_migrate"

    def rows() -> str:
        return swarm.sql(name, "select * from orders").strip()

    stack.services["db"]["entrypoint"] = ["false"]
    stack.deploy(code=1)
    refused = skep.call(*restore.split(), "--yes", *WAIT)
    assert refused.returncode == 1, refused.stdout
    [rollback] = re.findall(r"has not succeeded.*?`skep (.*?)`", refused.stderr)
    skep.run(*rollback.split(), *WAIT)
    eventually(rows, "1|2")

    told = skep.run(*restore.split(), "--yes", *WAIT)
    assert rows() == "1"
    assert undone in told
    eventually(lambda: undone in skep.call("status").stdout, True)

    for command in re.findall(
        r"skep ((?:stack (?:stop|start)|volume restore) [\w -]+)", told.rpartition("is restored")[2]
    ):
        skep.run(*command.split(), *(("--yes", *WAIT) if "--wait" not in command else ()))
    assert rows() == "1|2"
    eventually(lambda: undone in skep.call("status").stdout, False)
