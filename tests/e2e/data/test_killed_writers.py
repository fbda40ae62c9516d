"""On a real Swarm, a backup tells a writer that Docker kills from one that stops slowly."""

from pathlib import Path
from typing import Any

import pytest

from skep.docker.node_image import RESTIC_IMAGE
from tests.e2e.shop import Shop, shop_fixture  # noqa: F401 - a fixture
from tests.e2e.stacks.test_stacks import HOST_NETWORK, WAIT, Stack
from tests.e2e.waiting import eventually

pytestmark = [pytest.mark.docker, pytest.mark.slow]


def writer(volume: str, on_sigterm: str, grace: str) -> dict[str, Any]:
    script = f"trap '{on_sigterm}' TERM; date >/data/started; sleep 3600 & wait"
    return {
        "image": RESTIC_IMAGE,
        "entrypoint": ["sh", "-c", script],
        "volumes": [f"{volume}:/data"],
        "stop_grace_period": grace,
        "deploy": {"placement": {"constraints": ["node.role==worker"]}},
    }


def test_only_a_killed_writer_is_a_problem_until_it_is_fixed(shop: Shop, tmp_path: Path) -> None:
    skep = shop.world.skep
    services = {"deaf": writer("one", "", "1s"), "slow": writer("two", "sleep 11; exit", "1m")}
    policy = {"backup": {"to": "offsite", "schedule": "0 3 29 2 *"}}
    objects = {**HOST_NETWORK, "volumes": {"one": {}, "two": {}}, "x-skep": policy}
    stack = Stack(shop.world, tmp_path, "notes", services, objects)

    def status() -> str:
        return " ".join(skep.call("status").stdout.split())

    stack.deploy()
    skep.run("stack", "backup", "notes", *WAIT)
    eventually(lambda: "because notes_deaf did not stop in time" in status(), True, poll_s=1)

    services["deaf"] = writer("one", "exit", "1m")
    stack.deploy()
    skep.run("stack", "backup", "notes", *WAIT)
    eventually(lambda: "did not stop in time" in status(), False, poll_s=1)
