"""Anonymous volumes of stacks on a simulated plain Engine, and Compose projects that run there."""

from dataclasses import replace

import pytest

from skep.model.errors import InvalidError
from skep.model.json import JsonObject, object_at
from skep.model.views.views import Caller, DryRun
from skep.planner.render.anonymous_volumes import is_named_by_docker
from tests.sim.container_farm import Farm, farmed
from tests.sim.stack_files import SHOP
from tests.sim.stacks.test_stacks_on_engine import deploy, view, web

START_FIRST = "deploy: {update_config: {order: start-first}}"


def volumes(farm: Farm) -> list[dict[str, str]]:
    """The volumes of each running replica, by target."""
    found = [{use.target: use.name for use in one.shown.volumes} for _, one in farm.containers("shop_web")]
    return sorted(found, key=str)


@pytest.mark.guard
@pytest.mark.slow
@pytest.mark.parametrize("setting", ["", START_FIRST, "deploy: {replicas: 3}", "ports: ['80:80']"])
def test_replacements_take_over_anonymous_volumes(setting: str) -> None:
    async def body(farm: Farm) -> None:
        farm.hosts[0].image_volumes = {"web:1": ("/image/", "/named")}
        replicas = 3 if "replicas" in setting else 1

        def file(release: int) -> str:
            keys = ("volumes: [/written, 'data:/named']", f"environment: [RELEASE={release}]", setting)
            return web(*filter(None, keys)) + "volumes: {data: {}}"

        await deploy(farm, file(1), replicas=replicas)
        first = volumes(farm)
        assert {one["/named"] for one in first} == {"shop_data"}
        assert len({one[path] for one in first for path in ("/written", "/image")}) == 2 * len(first)
        farm.kill(3, "shop_web")
        await farm.clock.sleep(120)
        assert volumes(farm) == first
        for release in (2, 3):
            plan = await deploy(farm, file(release), replicas=replicas)
            assert volumes(farm) == first
            assert (await view(farm)).converged
            assert ("stops first" in plan.services[0].note) == (setting == START_FIRST)

    farmed(body)


def test_a_volume_that_docker_named_survives_a_deploy_and_a_removal() -> None:
    async def body(farm: Farm) -> None:
        assert farm.sim.core is not None
        await deploy(farm, web())
        [(host, container)] = farm.containers("shop_web")
        host.image_volumes = {"web:1": ("/data",)}
        engine = farm.world.engines.engine(f"sim://{host.name}")
        made = await engine.create_container("like-release-0.2.0", {"Image": "web:1"})
        container.shown = replace(container.shown, volumes=host.containers.pop(made).shown.volumes)
        [first] = volumes(farm)
        assert is_named_by_docker(first["/data"])

        await deploy(farm, web("environment: [A=1]"))
        assert volumes(farm) == [first]
        [plan] = await farm.sim.core.dry_runs.of_command(SHOP, DryRun("delete"))
        assert plan.stack is not None
        assert plan.stack.notes[1:] == (f"keeps anonymous volume {first['/data']} (/data of shop_web)",)
        await farm.sim.core.commands.delete(SHOP, Caller("ann"))
        await farm.clock.sleep(120)
        assert (host.containers, first["/data"] in host.volumes) == ({}, True)

    farmed(body)


def test_a_freed_stack_with_anonymous_volumes_is_adopted_without_a_restart() -> None:
    async def body(farm: Farm) -> None:
        assert farm.sim.core is not None
        farm.hosts[0].image_volumes = {"web:1": ("/image",)}
        await deploy(farm, web("volumes: [/written]"))
        before = farm.containers("shop_web")
        await farm.sim.core.commands.free(SHOP, Caller("ann"))
        await deploy(farm, web("volumes: [/written]"))
        assert farm.containers("shop_web") == before

    farmed(body)


def test_a_workload_loses_its_anonymous_volumes() -> None:
    async def body(farm: Farm) -> None:
        farm.hosts[0].image_volumes = {"web:1": ("/data",)}
        await farm.up(1)
        [first] = farm.hosts[0].volumes
        await farm.up(1, Env={"A": "1"})
        await farm.clock.sleep(60)
        assert first not in farm.hosts[0].volumes

    farmed(body)


# --- Compose projects

DATA = web("volumes: ['data:/data']") + "volumes: {data: {name: site_data}}"


async def compose_up(farm: Farm, project: str, service: str, image: str) -> str:
    host = farm.hosts[0]
    host.images[image] = "sha256:1"
    labels = {"project": project, "service": service, "config-hash": "1"}
    mounts: list[JsonObject] = [{"Source": "site_data", "Target": "/data"}, {"Target": "/cache"}]
    body: JsonObject = {
        "Image": image,
        "Labels": {f"com.docker.compose.{name}": value for name, value in labels.items()},
        "HostConfig": {"Mounts": [{"Type": "volume", **object_at(one)} for one in mounts]},
    }
    engine = farm.world.engines.engine(f"sim://{host.name}")
    await engine.start_container(made := await engine.create_container(f"{project}-{service}-1", body))
    return made


@pytest.mark.parametrize(
    ("project", "service", "image"), [("shop", "web", "old:1"), ("site", "web", "old:1"), ("shop", "www", "web:0")]
)
def test_a_service_does_not_start_beside_its_compose_container(project: str, service: str, image: str) -> None:
    async def body(farm: Farm) -> None:
        container = farm.hosts[0].containers[await compose_up(farm, project, service, image)]
        left = f"left behind: {container.shown.volumes[0].name} (/cache of {project}-{service}-1)."
        with pytest.raises(InvalidError) as refused:
            await deploy(farm, DATA)
        assert f"`docker compose -p {project} down`; its named volumes are kept" in str(refused.value)
        assert left in str(refused.value)
        container.end(0)
        [note] = (await deploy(farm, DATA)).notes
        assert left in note
        assert (await deploy(farm, DATA)).notes == ()

    farmed(body)


def test_another_program_of_compose_may_share_a_volume() -> None:
    async def body(farm: Farm) -> None:
        await compose_up(farm, "shop", "backup", "restic:1")
        assert (await deploy(farm, DATA)).notes == ()

    farmed(body)


def test_the_network_of_the_same_compose_project_is_not_offered_as_external() -> None:
    async def body(farm: Farm) -> None:
        engine = farm.world.engines.engine(f"sim://{farm.hosts[0].name}")
        await engine.create_network({"Name": "shop_default", "Labels": {"com.docker.compose.project": "shop"}})
        with pytest.raises(InvalidError, match=r"belongs to Compose project shop\. Stop it first"):
            await deploy(farm, web())

    farmed(body)
