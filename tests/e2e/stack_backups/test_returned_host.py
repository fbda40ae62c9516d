"""The commands that skep prints for a returned host bring back the row and the file that no backup had."""

import json
import re
import shlex
from collections.abc import Iterator
from contextlib import contextmanager
from textwrap import dedent

import pytest

from tests.e2e.stack_backups.conftest import Swarm
from tests.e2e.stacks.test_stacks import service
from tests.e2e.waiting import eventually

pytestmark = [pytest.mark.docker, pytest.mark.slow]

COUNT = "SELECT count(*) FROM orders"


def advice(swarm: Swarm, reason: str) -> dict[str, str]:
    """The advice of the problems with this reason, by the name of their subject."""
    problems = json.loads(swarm.skep.call("status", "-o", "json").stdout)["problems"]
    return {problem["name"]: problem["advice"] for problem in problems if problem["reason"] == reason}


@contextmanager
def opened_copy(swarm: Swarm, volume: str) -> Iterator[list[str]]:
    """Save and open an old copy as advised, and remove it afterwards. Yields the command that starts its shell."""
    skep = swarm.skep
    save = shlex.split(re.findall("`skep (.*?)`", advice(swarm, "UnsavedCopy")[volume])[0])
    eventually(lambda: skep.call(*save, "--dry-run").stderr, "")
    printed = skep.run(*save)
    eventually(lambda: volume in advice(swarm, "UnsavedCopy"), False)
    [(name, text)] = re.findall(r"into (\S+):\n((?:  .*\n)+)", printed)
    file = swarm.folder / name
    file.write_text(dedent(text))
    commands = re.findall(r"(?:run:|&&) skep ([^&\n]*)", printed.replace(name, str(file)))
    restore, deploy, shell, *removals = map(shlex.split, commands)
    skep.run(*restore)
    skep.run(*deploy)
    yield shell
    for removal in removals:
        skep.run(*removal)


def test_the_printed_commands_open_the_lost_writes(swarm: Swarm) -> None:
    skep = swarm.skep
    shop = swarm.recipe("shop")
    shop.services["web"] = service() | {"volumes": ["uploads:/uploads"]}
    shop.objects["volumes"]["uploads"] = {}
    shop.deploy()
    del shop.services["db"]["deploy"]["placement"]
    shop.deploy()
    swarm.sql("shop", "CREATE TABLE orders AS SELECT 1 AS id")
    swarm.exec("shop_web", "sh", "-c", "echo early >/uploads/early")
    skep.run("stack", "backup", "shop", "--wait")
    swarm.sql("shop", "INSERT INTO orders VALUES (2)")
    swarm.exec("shop_web", "sh", "-c", "echo late >/uploads/late")
    skep.run("group", "free", "workers")
    [worker] = swarm.world.machines("workers")
    skep.engine.docker("kill", worker.id)
    eventually(lambda: "skep stack restore" in advice(swarm, "WaitingForVolume").get("shop_db", ""), True)
    skep.run(*shlex.split(re.findall("`skep (.*?)`", advice(swarm, "WaitingForVolume")["shop_db"])[0]), "--yes")
    skep.engine.docker("start", worker.id)
    skep.apply(swarm.groups)

    with opened_copy(swarm, "shop_data") as shell:
        query = f"psql -U postgres -d shop -Atc '{COUNT}'"
        eventually(lambda: skep.call(*shell, "-c", query).stdout, "2\n")
        assert swarm.sql("shop", COUNT) == "1"
    with opened_copy(swarm, "shop_uploads") as shell:
        assert skep.run(*shell, "-c", "cat /copy/late").strip() == "late"
    assert "copy" not in skep.run("volume", "ls")
    assert "the old copy on node workers-" in skep.run("volume", "history", "shop_uploads")
    skep.run("volume", "restore", "shop_uploads", "--yes", "--wait")
    assert swarm.exec("shop_web", "ls", "/uploads") == "early"
