"""The program `infrakit-instance-docker`, whose machines are containers with an Engine of their own.

See infrakit-compat.md 1.1 and 5.4.
"""

import asyncio
import os
from contextlib import AsyncExitStack
from pathlib import Path

import click

from skep.docker.endpoints import check_for_machines, find_engine, host_tls
from skep.docker.node_image import NodeImages
from skep.infrakit.plugin_server import Application
from skep.infrakit.programs.engines import open_engines
from skep.infrakit.programs.program import default_folder, plugin_command, run
from skep.infrakit.rpc_server import instance_methods, rpc_app
from skep.plugins.docker.instances import DockerInstances
from skep.store.state_dir import StateLock, check_alone
from skep.system.clock import SystemClock
from skep.system.folders import home_or_root

PULL_TIMEOUT_S = 5.0
"""Pull timeout, after which the node image is built from this host's engine (docs/plugins/instance-plugins.md)."""


@plugin_command("instance-docker", "Instance plugin whose machines are containers with a Docker Engine.")
@click.option("--host", default="", help="Engine to create machines on.  [default: same as the Docker CLI]")
@click.option("--controller", default="", help="Owner of the machines, in their names and labels.  [default: --name]")
@click.option(
    "--state-dir",
    type=click.Path(path_type=Path),
    help="Directory for the machines' sockets. Keep its path under 80 characters.  [default: ~/.infrakit/skep/NAME]",
)
@click.option("--image", default="", help="Image that machines run.  [default: pulled or built]")
def main(name: str, log: int, host: str, controller: str, state_dir: Path | None, image: str) -> None:
    """Serve until stopped."""
    folder = (state_dir or default_folder(f"skep/{name}", "--state-dir")).absolute()

    async def serve(stack: AsyncExitStack, stop: asyncio.Event) -> Application:
        folder.mkdir(mode=0o700, parents=True, exist_ok=True)
        stack.callback(StateLock(folder).release)
        instances = await _instances(stack, folder, host, controller or name, image)
        return rpc_app(instance_methods(instances))

    run(name, log, serve)


async def _instances(stack: AsyncExitStack, folder: Path, host: str, controller: str, image: str) -> DockerInstances:
    """Connects to the host's engine and builds the plugin. Raises if another state directory owns its machines."""
    home = home_or_root()
    clock = SystemClock()
    endpoint = find_engine(host, os.environ, home, folder)
    tls = host_tls(os.environ, home) if endpoint.startswith("tcp://") else None
    engines = open_engines(stack, {endpoint: tls} if tls else {})
    engine = engines.engine(endpoint)
    cgroups = (await check_for_machines(engine)).cgroup_version
    images = NodeImages(engine, PULL_TIMEOUT_S)

    async def node_image() -> str:
        return await images.ensure(image)

    instances = DockerInstances(
        engine, engines, controller, folder, node_image, clock, lenient=True, cgroup_version=cgroups
    )
    check_alone(controller, await instances.other_state_dirs())
    return instances


if __name__ == "__main__":
    main()
