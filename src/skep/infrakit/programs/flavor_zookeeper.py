"""The program `infrakit-flavor-zookeeper`: sets up an Apache ZooKeeper ensemble (infrakit-compat.md 1.1, 4.3)."""

import asyncio
from contextlib import AsyncExitStack

from skep.infrakit.plugin_server import Application
from skep.infrakit.programs.program import plugin_command, run
from skep.infrakit.rpc_server import flavor_methods, rpc_app
from skep.plugins.flavors.zookeeper import ZookeeperFlavor


@plugin_command("flavor-zookeeper", "Flavor plugin that makes the machines of a group a ZooKeeper ensemble.")
def main(name: str, log: int) -> None:
    """Serve until stopped."""

    async def serve(stack: AsyncExitStack, stop: asyncio.Event) -> Application:
        return rpc_app(flavor_methods(ZookeeperFlavor(lenient=True)))

    run(name, log, serve)


if __name__ == "__main__":
    main()
