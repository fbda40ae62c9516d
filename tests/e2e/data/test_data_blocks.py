"""A group and a drain keep the data of a pinned volume, on a real Swarm."""

import re

import pytest

from tests.e2e.conftest import MakeSkep
from tests.e2e.specs import changed, document, quickstart
from tests.e2e.waiting import eventually
from tests.e2e.world import World

pytestmark = [pytest.mark.docker, pytest.mark.slow]

DATABASE = """
Name: db
Image: skep/web:1
Count: 1
Constraints: [node.role==worker]
Mounts: [{Type: volume, Source: rows, Target: /data}]
"""


def test_the_machine_with_the_data_outlives_a_rollout_a_scale_in_and_a_drain(make_skep: MakeSkep) -> None:
    skep = make_skep()
    world, old = World(skep), document(quickstart(skep), "ID: workers")
    new = changed(old, "Memory: 1GiB", "Memory: 1100MiB", 1)
    skep.apply("---\n".join((document(quickstart(skep), "ID: managers"), old)))
    skep.apply(DATABASE)
    skep.run("exec", "db", "--", "sh", "-c", "echo committed > /data/row")
    containers, before = world.containers()["db"], set(world.machines("workers"))
    [home] = [one for one in before if world.socket(one) == world.holder(containers[0])]

    def workers() -> tuple[int, set[object]]:
        return len(now := world.machines("workers")), {*now} & before

    plan = skep.call("plan", "-f", "-", text=new).stdout
    rollout = skep.call("apply", "-f", "-", "--wait", text=new)
    assert rollout.returncode == 1
    for told in (plan, rollout.stderr, skep.call("status").stdout):
        assert re.search(rf"machine {home.name} \(node \S+\) holds volume rows", told)
        assert "skep volume rm rows --accept-loss rows" in told
    eventually(workers, (2, {home}))

    skep.run("group", "scale", "workers", "1")  # without its data, the outdated machine would go first
    eventually(workers, (1, {home}))
    skep.apply(changed(old, "Size: 2", "Size: 1", 1))
    assert world.containers()["db"] == containers

    assert "db: it would stop, and wait for volume rows" in skep.call("drain", home.name).stderr
    skep.run("drain", home.name, "--force", "--wait")
    assert "db" not in world.containers()
    skep.run("activate", home.name)
    skep.run("wait", "workload/db")
    assert skep.run("exec", "db", "--", "cat", "/data/row") == "committed\n"
    assert "pinned data is destroyed" in skep.call("group", "destroy", "workers").stderr
    assert skep.run("exec", "db", "--", "cat", "/data/row") == "committed\n"
    skep.run("group", "destroy", "workers", "--accept-loss", "rows", "--wait")
