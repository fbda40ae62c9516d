"""Networks and volumes whose settings have changed in the file, although Docker cannot change them."""

import pytest

from skep.model.docker.engine import Volume
from skep.model.views.views import KeyView, StackPlanView
from tests.sim.container_farm import Farm, farmed
from tests.sim.stack_files import SHOP
from tests.sim.stack_project import Project, simulated
from tests.sim.stacks.test_stacks_on_engine import deploy, web


def unapplied(view: KeyView) -> str:
    return next((one.message for one in view.conditions if one.reason == "NotApplied"), "")


def differing(plan: StackPlanView) -> dict[str, list[str]]:
    return {one.name: [field.field for field in one.fields] for one in plan.objects if one.change == "differs"}


def test_an_engine_keeps_the_old_options_until_the_volume_is_removed() -> None:
    def file(device: str) -> str:
        return web("volumes: ['data:/data']") + f"volumes: {{data: {{driver_opts: {{o: bind, device: {device}}}}}}}"

    async def body(farm: Farm) -> None:
        assert farm.sim.core is not None
        assert differing(await deploy(farm, file("/old"))) == {}
        assert unapplied(await farm.sim.core.status.view(SHOP)) == ""
        for _ in range(2):
            plan = await deploy(farm, file("/password"))
            assert differing(plan) == {"shop_data": ["driver_opts.device"]}
            assert "password" not in repr(plan.objects)
            assert "volume shop_data" in unapplied(await farm.sim.core.status.view(SHOP))
        del farm.hosts[0].volumes["shop_data"]
        await farm.clock.sleep(120)
        assert unapplied(await farm.sim.core.status.view(SHOP)) == ""

    farmed(body)


def test_a_network_differs_until_the_file_has_its_settings_again() -> None:
    async def body(project: Project) -> None:
        await project.deploy()
        project.file["networks"] = {"default": {"internal": True}}
        assert differing(await project.deploy()) == {"shop_default": ["Internal"]}
        await project.restart()
        await project.settle()
        assert "network shop_default" in unapplied(await project.core.status.view(SHOP))
        del project.file["networks"]
        await project.deploy()
        assert unapplied(await project.core.status.view(SHOP)) == ""

    simulated(body)()


@pytest.mark.slow
def test_the_copy_on_a_worker_is_reported_after_its_revision_has_left_the_history() -> None:
    async def body(project: Project) -> None:
        project.db["volumes"], project.file["volumes"] = ["data:/data"], {"data": {"driver_opts": {"device": "old"}}}
        project.db["deploy"] = {"placement": {"constraints": ["node.role==worker"]}}
        await project.deploy()
        [worker] = [node.host for node in project.swarm.nodes.values() if node.role == "worker"]
        worker.volumes["shop_data"] = Volume("shop_data", {}, 0.0, options={"device": "old"})
        project.file["volumes"]["data"]["driver_opts"]["device"] = "new"
        for release in range(13):
            project.web["environment"] = {"RELEASE": str(release)}
            assert differing(await project.deploy()) == {"shop_data": ["driver_opts.device"]}
        assert "volume shop_data" in unapplied(await project.core.status.view(SHOP))

        worker.cut_until_s = float("inf")
        [volume] = [one for one in (await project.send()).objects if one.kind == "volume"]
        assert "cannot ask them all" in volume.note
        project.file["volumes"]["data"]["driver_opts"]["device"] = "old"
        worker.cut_until_s = 0.0
        await project.deploy()
        assert unapplied(await project.core.status.view(SHOP)) == ""

    simulated(body)()
