"""A stack whose service writes files outside its volumes."""

import asyncio
from typing import Any

from skep.model.restic.restic import HELPER_IMAGE
from skep.model.spec import Key
from skep.model.unsaved import KEPT_PREFIX, FillState
from skep.model.views.views import ApplyOptions, Caller
from tests.fakes.container_files import TaskContainer, TaskFiles
from tests.sim.stack_files import request
from tests.sim.stack_project import Project, simulated

SHOP, ANN = Key.parse("stack/shop"), Caller("ann")
DATABASE = "/app/db.sqlite3"


async def reach(project: Project, state: FillState) -> None:
    """Return as soon as a fill has this state."""
    async with asyncio.timeout(600):
        while all(fill.state is not state for fill in project.core._core.unsaved.all_fills()):
            await project.sim.clock.sleep(0.002)


class Notes:
    """A hand-written stack of one service, on a site that searches its containers."""

    def __init__(self, project: Project) -> None:
        self.project, self.sleep = project, project.sim.clock.sleep
        self.web: dict[str, Any] = {"image": "web:1", "environment": {"DB": DATABASE}}
        project.file = {"services": {"web": self.web}, "volumes": {"data": {}}}

    @property
    def files(self) -> TaskFiles:
        return self.project.sim.world.probes.files

    @property
    def container(self) -> TaskContainer:
        [container] = self.files.running("shop_web")
        return container

    def write(self, **files: str) -> None:
        for name, content in files.items():
            self.files.write(self.container, DATABASE if name == "db" else f"/app/media/{name}", content)

    def seen(self) -> dict[str, str]:
        return self.files.seen_by(self.container)

    def kept(self) -> list[str]:
        return [one.id for one in self.files.containers.values() if one.exists and one.name.startswith(KEPT_PREFIX)]

    def mount(self, target: str = "/app/media") -> None:
        self.web["volumes"] = [f"data:{target}"]
        if target == "/database":
            self.web["environment"]["DB"] = "/database/db.sqlite3"

    async def send(self, *losses: str, fill: str = "", **options: Any) -> str:
        flags = ApplyOptions(accepted_losses=losses, fills={"shop_data": fill} if fill else {})
        [change] = await self.project.core.commands.apply(request(self.project.spec(**options)), ANN, flags)
        return "\n".join(change.stack.notes)

    async def deploy(self, *losses: str, **options: Any) -> str:
        told = await self.send(*losses, **options)
        await self.project.settle()
        return told

    async def reach(self, state: FillState) -> None:
        await reach(self.project, state)

    async def crash(self, after_s: float = 0.0) -> str:
        await self.sleep(after_s)
        id = self.container.id
        self.project.swarm.services.kill(id)
        await self.sleep(6)
        return id

    async def problems(self, after_s: float = 60.0) -> dict[str, str]:
        await self.sleep(after_s)
        problems = await self.project.core.status.problems()
        return {
            problem.reason: f"{problem.cause} {problem.advice}" for problem in problems if problem.reason != "NoBackup"
        }


def with_notes(test):
    async def main(project: Project) -> None:
        project.sim.overview, project.sim.disk_check_s = True, 600
        project.swarm.leader.host.images[HELPER_IMAGE] = "sha256:3"
        await project.restart()
        notes = Notes(project)
        await notes.deploy()
        await test(notes)

    return simulated(main, limit_s=9000)
