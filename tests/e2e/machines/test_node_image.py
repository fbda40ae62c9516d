"""A new default image applies to new machines only."""

import pytest

from skep.docker.node_image import REGISTRY_IMAGE
from tests.e2e.conftest import MakeSkep
from tests.e2e.waiting import eventually
from tests.e2e.world import World
from tests.engines.host import HostEngine

pytestmark = pytest.mark.docker

FLOATING = "docker:dind"
"""The default of skep 0.2.0."""

GROUP = """
ID: plain
Properties:
  Allocation: {Size: 1}
  Instance: {Plugin: instance-docker, Properties: {Network: {Name: NETWORK, Subnet: SUBNET.0/24}}}
  Flavor: {Plugin: flavor-vanilla}
"""


def test_machines_of_the_floating_tag_stay_after_an_upgrade(
    host_engine: HostEngine, node_image: str, make_skep: MakeSkep
) -> None:
    skep = make_skep()
    world, group = World(skep), GROUP.replace("NETWORK", skep.controller).replace("SUBNET", skep.subnet)

    def machines() -> dict[str, list[str]]:
        """Image and start time, by name."""
        shown = ("inspect", "--format", "{{.Config.Image}} {{.State.StartedAt}}")
        return {one.name: host_engine.docker(*shown, one.id).split() for one in world.machines() if one.runs}

    tags = {FLOATING, REGISTRY_IMAGE} - {node_image}
    for tag in tags:
        host_engine.docker("tag", node_image, tag)
    try:
        skep.stop()
        skep.enter = ("env", f"SKEP_NODE_IMAGE={FLOATING}")
        skep.start()
        skep.apply(group)
        ((old, before),) = machines().items()
        assert before[0] == FLOATING

        skep.stop()
        skep.enter = ()
        skep.start()
        assert skep.call("plan", "-f", "-", text=group).returncode == 0
        skep.run("group", "scale", "plain", "2", "--wait")
        after = machines()
        assert after.pop(old) == before
        assert [image for image, _ in after.values()] == [REGISTRY_IMAGE]

        host_engine.docker("rm", "-f", old)  # its disk stays, and a newer Engine's data may not open in an older one
        eventually(lambda: machines().get(old, [""])[0], FLOATING)
        skep.run("group", "scale", "plain", "0", "--wait")
    finally:
        host_engine.docker("image", "rm", "--force", *tags)
