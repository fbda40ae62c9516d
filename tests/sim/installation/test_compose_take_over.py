"""The `./paths` of a stack that takes the place of a Compose project."""

from skep.model.docker.engine import Volume
from skep.model.stacks.risks import Road
from skep.planner.stacks.compose_projects import PROJECT_LABEL
from tests.sim.installation.roads import Roads
from tests.sim.installation.roads import roads as roads  # noqa: PLC0414 - a fixture
from tests.sim.installation.test_risks import stack

SHOP = stack(volumes=["data:/data", "./uploads:/uploads"])


def add_volume(roads: Roads, name: str, project: str = "") -> None:
    [node] = roads.site.swarm.nodes.values()
    node.host.volumes[name] = Volume(name, {PROJECT_LABEL: project} if project else {}, 0.0)


def test_a_path_passes_once_its_files_are_brought(roads: Roads) -> None:
    add_volume(roads, "shop_data", "shop")
    add_volume(roads, "shop_path.uploads")
    roads.start(Road.INSTALL, SHOP)
    roads.start(Road.INSTALL, stack(volumes=["data:/data", "./uploads:/uploads", "./later:/later"]))


def test_another_compose_project_blocks_nothing(roads: Roads) -> None:
    add_volume(roads, "wiki_data", "wiki")
    roads.start(Road.INSTALL, SHOP)
