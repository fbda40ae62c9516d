"""The commands of docs/data.md on a Swarm of two nodes. `stack deploy` stands in for `deploy` and `install`."""

import re
import shlex
from contextlib import chdir

import pytest
import yaml

from tests.e2e.guides import commands, snippet
from tests.e2e.machine import docker
from tests.e2e.stack_backups.conftest import Swarm
from tests.e2e.stack_backups.test_databases import set_id
from tests.e2e.stacks.test_stacks import IMAGE, service
from tests.e2e.waiting import eventually

pytestmark = [pytest.mark.docker, pytest.mark.slow]


def test_a_bind_mount_becomes_part_of_a_set_that_is_drilled_and_restored(swarm: Swarm) -> None:
    shop, skep = swarm.recipe("shop"), swarm.skep
    [worker] = (socket for socket in swarm.sockets() if socket != swarm.world.manager())

    def run(line: str) -> str:
        program, *words = shlex.split(line.replace("busybox cp", f"--entrypoint=cp {IMAGE}"), comments=True)
        if program == "sync":
            return docker(worker, "run", "--rm", "--entrypoint=sync", IMAGE)
        if program == "docker":
            return docker(worker, *words)
        return shop.deploy() if words[0] in ("deploy", "install") else skep.run(*words)

    def follow(heading: str, backup: str = "") -> str:
        lines = re.sub(r"--at \w+", f"--at {backup}", "".join(commands(heading))).splitlines()
        return "".join(map(run, lines))

    def gaps() -> set[str]:
        return {gap["name"] for gap in yaml.safe_load(skep.call("doctor", "managers", "-o", "json").stdout)["gaps"]}

    def data() -> tuple[str, str]:
        return swarm.sql("shop", "SELECT count(*) FROM orders"), swarm.exec("shop_web", "ls", "-A", "/uploads")

    docker(worker, "run", "--rm", "-v", "/srv/uploads:/up", "--entrypoint=sh", IMAGE, "-c", ">/up/.a; chown 33 /up/.a")
    web = service(placement={"constraints": ["node.role==worker"]})
    shop.services["web"] = web | {"volumes": ["/srv/uploads:/uploads"], "x-skep": {"unsaved": ["/uploads"]}}
    shop.objects["x-skep"] = policy = yaml.safe_load(snippet("Change the policy", "yaml"))["x-skep"]
    policy["backup"] |= {"schedule": "0 3 29 2 *", "drill": "0 5 29 2 *"}
    assert "Last proven: never" in follow("Back up")
    swarm.sql("shop", "CREATE TABLE orders AS SELECT 1 AS id")
    images = {IMAGE, shop.services["db"]["image"]}
    assert gaps() == {"/srv/uploads", *images}

    shop.services["web"], shop.objects["volumes"]["uploads"] = service() | {"volumes": ["uploads:/uploads"]}, {}
    backup = set_id(follow("Turn a bind mount into a volume"))
    assert (gaps(), swarm.exec("shop_web", "stat", "-c%u", "/uploads/.a")) == (images, "33")

    assert "verified, restored in" in follow("Drills")
    for command in ("skep volume ls", "skep stack describe shop", "skep stack backups shop"):
        assert "verified, restored in" in run(command)

    swarm.sql("shop", "INSERT INTO orders VALUES (2)")
    swarm.exec("shop_web", "mv", "/uploads/.a", "/uploads/b")
    undo = follow("Restore", backup).partition("this restore, run:\n")[2]
    assert data() == ("1", ".a")
    for line in (*undo.splitlines(), "skep wait stack/shop"):
        run(line.removesuffix(" &&"))
    assert data() == ("2", "b")

    swarm.exec("shop_web", "sh", "-c", "echo saved >/uploads/logo.png")
    run("skep stack backup shop --wait")
    swarm.exec("shop_web", "rm", "/uploads/logo.png")
    with chdir(swarm.folder):
        assert "Its x-skep.load reads it from stdin" in follow("Download a file or a dump")
    assert (swarm.folder.parent / "logo.png").read_text() == "saved\n"

    shop.services["db"]["x-skep"]["verify"], policy["backup"]["drill"] = "exit 3", "@every 20s"
    shop.deploy()
    eventually(lambda: "last drill failed" in skep.call("status").stdout, True)
