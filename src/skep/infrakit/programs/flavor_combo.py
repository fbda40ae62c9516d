"""The program `infrakit-flavor-combo`, which applies several flavors to the same machines.

It finds them by their sockets (infrakit-compat.md 4.4).
"""

import asyncio
import os
from contextlib import AsyncExitStack

from skep.infrakit.plugin_server import Application
from skep.infrakit.programs.program import plugin_command, run
from skep.infrakit.remote_plugins import PluginFolder
from skep.infrakit.rpc_server import flavor_methods, rpc_app
from skep.plugins.flavors.combo import ComboFlavor
from skep.system.folders import plugins_folder


@plugin_command("flavor-combo", "Flavor plugin that chains other flavor plugins.")
def main(name: str, log: int) -> None:
    """Serve until stopped."""

    async def serve(stack: AsyncExitStack, stop: asyncio.Event) -> Application:
        plugins = PluginFolder(plugins_folder(os.environ))
        stack.push_async_callback(plugins.close)
        return rpc_app(flavor_methods(ComboFlavor(plugins, name, lenient=True)))

    run(name, log, serve)


if __name__ == "__main__":
    main()
