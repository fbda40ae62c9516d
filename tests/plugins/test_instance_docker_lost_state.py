"""Machines outlive the folder that holds their sockets: it is removed, or a copy takes its place."""

import shutil
from collections.abc import AsyncIterator, Callable
from pathlib import Path

import pytest

from skep.model.state import Life
from skep.plugins.docker.instances import DockerInstances
from skep.system.clock import SystemClock
from tests.engines.host import HostEngine
from tests.engines.machines import Machines, open_machines, spec

pytestmark = pytest.mark.docker


@pytest.fixture
async def machines(host_engine: HostEngine, node_image: str) -> AsyncIterator[Machines]:
    async with open_machines(host_engine, node_image) as made:
        yield made


def removed(state: Path) -> None:
    shutil.rmtree(state)


def copied(state: Path) -> None:
    """As `cp -a` does it: sockets are made anew, with nobody behind them."""
    shutil.copytree(
        state, state.with_suffix(".copy"), copy_function=shutil.copy2, ignore=shutil.ignore_patterns("*.sock")
    )
    shutil.rmtree(state)
    state.with_suffix(".copy").rename(state)


@pytest.mark.parametrize("befalls", [removed, copied])
async def test_a_machine_is_reached_without_its_folder_and_gets_it_back_when_it_starts_again(
    machines: Machines, befalls: Callable[[Path], None]
) -> None:
    label = "swarm-association-id=a1"
    init = f"""echo '{{"labels": ["{label}"]}}' > /etc/docker/daemon.json && kill -HUP $(cat /var/run/docker.pid)"""
    instance = await machines.plugin.provision(spec("one", init))
    await machines.until_life(instance, Life.RUNNING)
    started = await machines.docker("inspect", "-f", "{{.State.StartedAt}}", instance)
    befalls(machines.state_dir)

    async def node_image() -> str:
        raise AssertionError("no machine is to be made")

    outer = machines.engines.engine(machines.host.endpoint)
    plugin = DockerInstances(
        outer, machines.engines, machines.controller, machines.state_dir, node_image, SystemClock(), routes=list
    )
    (shown,) = await plugin.describe({})
    assert (shown.life, shown.tags["swarm-association-id"]) == (Life.RUNNING, "a1")
    endpoint = await plugin.endpoint(instance)
    assert endpoint == f"exec://{instance}/{machines.host.endpoint}"
    assert (await machines.engines.engine(endpoint).info()).labels == {"swarm-association-id": "a1"}
    assert list(await plugin.outdated_images(instance, ["none:1"])) == []
    await plugin.start(instance)
    assert await machines.docker("inspect", "-f", "{{.State.StartedAt}}", instance) == started

    await machines.docker("restart", instance)
    await machines.until_life(instance, Life.RUNNING)
    await plugin.describe({})
    assert await plugin.endpoint(instance) == f"unix://{machines.folder(instance)}/e.sock"
