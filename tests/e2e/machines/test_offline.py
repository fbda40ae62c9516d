"""A site without internet: skep and its machines look up no name that they would have to wait for."""

import pytest
from bench.offline import NEW, OLD, STACK, steps

from skep.model.docker.images import alias
from tests.e2e.machine import ask
from tests.e2e.skep import Skep
from tests.e2e.waiting import eventually
from tests.e2e.world import World
from tests.engines.host import host_engine

pytestmark = [pytest.mark.docker, pytest.mark.slow]


def image_of(world: World, service: str) -> str:
    return str(world.services()[service]["Spec"]["TaskTemplate"]["ContainerSpec"]["Image"])


def rebuild(skep: Skep, release: int) -> str:
    """Move the tag NEW to another build, and return its ID."""
    return skep.engine.docker("commit", "--change", f"LABEL release={release}", skep.engine.docker("create", OLD), NEW)


def release_rebuilds(skep: Skep, world: World) -> None:
    """`--resolve` releases a fresh build, and a later machine gets that build although its tag has moved."""
    build, stack = rebuild(skep, 3), world.containers()
    skep.run("apply", "-f", "-", "--resolve", "--wait", text=skep.run("workload", "inspect", "web"))
    assert image_of(world, "web") == build
    assert not set(stack["web"]) & set(world.containers()["web"])
    rebuild(skep, 4)
    skep.run("stack", "deploy", "-c", "-", "--detach=false", "shop", text=STACK % NEW)
    assert image_of(world, "shop_site") == alias(NEW)
    old = {machine.name for machine in world.machines()}
    skep.run("group", "scale", "workers", "4", "--wait")
    skep.run("workload", "scale", "web", "10", "--wait")
    [new] = [machine for machine in world.machines() if machine.name not in old]
    assert {one["ImageID"] for one in ask(world.socket(new), "/containers/json")} == {build}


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
            assert image_of(world, "web") == image_of(world, "shop_site") == alias(NEW)
            release_rebuilds(skep, world)
            assert engine.unanswered_lookups() == []
            engine.docker("exec", "--detach", world.machines()[0].name, "docker", "pull", "absent:1")
            eventually(lambda: bool(engine.unanswered_lookups()), True)
        finally:
            skep.remove()
