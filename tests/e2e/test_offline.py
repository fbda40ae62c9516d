"""A site without internet: skep and its machines look up no name that they would have to wait for."""

import pytest
from bench.offline import steps

from tests.e2e.skep import Skep
from tests.e2e.waiting import eventually
from tests.e2e.world import World
from tests.engines.host import host_engine

pytestmark = [pytest.mark.docker, pytest.mark.slow]


def test_the_quickstart_scaling_and_releases_look_up_no_name() -> None:
    with host_engine() as engine:
        skep = Skep(engine, "10.20.0")
        try:
            skep.start()
            skep.run("image", "node")
            engine.silence_name_server()
            for name, step in steps(skep):
                step()
                assert engine.unanswered_lookups() == [], name
            world = World(skep)
            assert sum(map(len, world.containers().values())) == 8 + 3
            engine.docker("exec", "--detach", world.machines()[0].name, "docker", "pull", "absent:1")
            eventually(lambda: bool(engine.unanswered_lookups()), True)
        finally:
            skep.remove()
