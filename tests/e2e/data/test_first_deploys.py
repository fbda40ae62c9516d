"""The search for backups before a first deploy, with real restic on a Swarm of one Engine."""

import time
from pathlib import Path

import pytest

from tests.e2e.stack_backups.loading import user_of_a_swarm
from tests.e2e.stacks.test_stacks import service
from tests.e2e.waiting import eventually

pytestmark = [pytest.mark.docker, pytest.mark.slow]

VOLUMES = [f"v{number}" for number in range(30)]


def test_one_job_searches_for_thirty_volumes(tmp_path: Path) -> None:
    with user_of_a_swarm(tmp_path) as user:
        docker = user.skep.engine.docker
        began_s = time.time()
        services = {
            name: service() | {"volumes": [f"{key}:/{key}" for key in VOLUMES[number::3]]}
            for number, name in enumerate("abc")
        }
        policy = {"backup": {"to": "offsite"}}
        user.deploy("shop", {"services": services, "volumes": {key: {} for key in VOLUMES}, "x-skep": policy})
        print(f"The deploy took {time.time() - began_s:.0f} s.")

        eventually(lambda: len(docker("volume", "ls", "-qf", "name=shop_").split()), len(VOLUMES))
        span = (f"--since={began_s:.0f}", f"--until={time.time():.0f}")
        created = docker("events", *span, "-f", "type=service", "-f", "event=create", "--format={{.Actor.Attributes}}")
        assert created.count("skep-look-") == 1
