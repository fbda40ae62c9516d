"""`skep volume` on a Swarm of three nodes."""

import json
from pathlib import Path

import pytest

from tests.e2e.machine import docker
from tests.e2e.stacks.test_stacks import HOST_NETWORK, IMAGE, WAIT, Stack, swarm  # noqa: F401 - a fixture
from tests.e2e.waiting import eventually
from tests.e2e.world import World

pytestmark = [pytest.mark.docker, pytest.mark.slow]


def test_a_volume_is_pinned_given_up_and_deleted(swarm: World, tmp_path: Path) -> None:  # noqa: F811
    db = {"image": IMAGE, "volumes": ["data:/data"], "stop_grace_period": "2s"}
    skep, shop = swarm.skep, Stack(swarm, tmp_path, "shop", {"db": db}, {**HOST_NETWORK, "volumes": {"data": {}}})

    def copies() -> list[Path]:
        engines = map(swarm.socket, swarm.machines())
        return [engine for engine in engines if "shop_data" in docker(engine, "volume", "ls", "-q").split()]

    def states() -> list[str]:
        return [one["state"] for one in json.loads(skep.call("volume", "ls", "-o", "json").stdout)]

    shop.deploy_with_docker()
    eventually(lambda: len(shop.tasks("running")), 1)
    shop.deploy("--adopt")
    tasks, [home] = shop.tasks(), copies()
    assert states() == ["not-pinned"]
    skep.run("volume", "pin", "shop_data")
    assert (states(), shop.tasks()) == (["pinned"], tasks)
    assert "shop_data" in skep.call("stack", "describe", "shop").stdout.splitlines()[-1]

    assert (skep.call("volume", "rm", "shop_data", "--yes").returncode, copies()) == (1, [home])
    skep.run("volume", "rm", "shop_data", "--accept-loss", "shop_data")
    eventually(lambda: len(shop.tasks("running") - tasks), 1)
    assert (states(), len(copies()), home in copies()) == (["pinned"], 1, False)

    skep.run("stack", "rm", "shop", *WAIT)
    skep.run("volume", "rm", "shop_data", "--yes")
    assert (states(), copies()) == ([], [])
