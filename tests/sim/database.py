"""A stack with a database on a simulated Swarm of one manager and two workers."""

from collections.abc import Awaitable, Callable
from typing import Any

from skep.model.spec import Key
from skep.model.views.overview import ProblemView
from skep.model.views.views import Caller
from skep.model.volumes.volumes import pins_of, volumes_on
from skep.planner.volumes.sites import pin_to
from tests.fakes.engine import FakeEngine
from tests.fakes.swarm import SimNode
from tests.sim.controller import managers, workers
from tests.sim.loop import as_test
from tests.sim.stack_project import Project

VOLUME = "shop_data"


class Database(Project):
    """Tests edit `db` and `file`, and then deploy. The database prefers no node, but never runs on the manager."""

    def __init__(self, seed: int, *, overview: bool = True) -> None:
        super().__init__(seed, overview=overview)
        placement = {"placement": {"constraints": ["node.role==worker"]}}
        self.db = {"image": "web:1", "volumes": ["data:/data"], "deploy": placement}
        self.file = {"services": {"db": self.db}, "volumes": {"data": {}}}

    async def form_swarm(self) -> None:
        await self.sim.apply(managers(), workers(2))
        await self.sim.converged(300)

    async def let_machines_stay_dead(self) -> None:
        self.sim.node_endpoints["managers"] = "sim://{hostname}"
        await self.core.commands.free(Key.parse("group/workers"), Caller("ann"))

    async def pin_apart(self, *volumes: str) -> None:
        """Before the first deploy, give each volume a worker of its own. skep would keep a stack's together."""
        nodes = (node for node in await self.manager.nodes() if node.role == "worker")
        for volume, node in zip(volumes, nodes, strict=False):
            await self.core.pins.change("managers", self.manager, volume, pin_to(volume, node, labelled=True))

    @property
    def workers(self) -> list[SimNode]:
        return [node for node in self.swarm.nodes.values() if node.role == "worker" and node.state != "down"]

    @property
    def manager(self) -> FakeEngine:
        return self.sim.world.engine(self.sim.world.group("managers")[0])

    def runs_on(self, service: str = "shop_db") -> list[str]:
        """The host names of the service's running tasks."""
        tasks = self.swarm.services.named(service).tasks
        return [self.swarm.nodes[t.node_id].host.name for t in tasks if t.wanted and t.state == "running"]

    def node(self, service: str = "shop_db") -> SimNode:
        """The node of the service's only running task."""
        [task] = [t for t in self.swarm.services.named(service).tasks if t.wanted and t.state == "running"]
        return self.swarm.nodes[task.node_id]

    def labelled(self, volume: str = VOLUME) -> list[str]:
        """The host names of the nodes that have the volume's label."""
        return [node.host.name for node in self.swarm.nodes.values() if volume in volumes_on(self.swarm.shown(node))]

    def copies(self, volume: str = VOLUME) -> list[str]:
        """The machines that have a volume of this name. A second one began empty."""
        return [one.host.name for one in self.sim.world.machines.values() if volume in one.host.volumes]

    def pins(self, service: str = "shop_db") -> tuple[str, ...]:
        return pins_of(self.swarm.services.named(service).spec)

    def set_node(self, node: SimNode, **fields: Any) -> None:
        """Do what `docker node update` does."""
        self.swarm.update_node(node.id, node.version, fields.get("availability"), None, fields.get("labels"))

    async def problems(self, after_s: float = 40) -> dict[str, ProblemView]:
        """The problems by reason."""
        await self.sim.clock.sleep(after_s)
        return {one.reason: one for one in await self.core.status.problems()}


def with_database(
    test: Callable[[Database], Awaitable[None]], seed: int = 1, limit_s: float = 3600
) -> Callable[[], None]:
    """Run a test in virtual time. The Swarm is formed, and the stack is not deployed yet."""

    async def main() -> None:
        project = Database(seed)
        try:
            await project.life.ready()
            await project.form_swarm()
            await test(project)
        finally:
            await project.life.kill()

    return as_test(main, limit_s)
