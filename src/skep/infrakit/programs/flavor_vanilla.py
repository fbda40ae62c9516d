"""The program `infrakit-flavor-vanilla`: adds Init, tags and attachments as written (infrakit-compat.md 1.1, 4.2)."""

import asyncio
from contextlib import AsyncExitStack

from skep.infrakit.plugin_server import Application
from skep.infrakit.programs.program import plugin_command, run
from skep.infrakit.rpc_server import flavor_methods, rpc_app
from skep.plugins.flavors.vanilla import VanillaFlavor
from skep.system.http_client import UrlFetch


@plugin_command("flavor-vanilla", "Flavor plugin that gives each machine the Init and tags from the spec.")
def main(name: str, log: int) -> None:
    """Serve until stopped."""

    async def serve(stack: AsyncExitStack, stop: asyncio.Event) -> Application:
        return rpc_app(flavor_methods(VanillaFlavor(UrlFetch(), lenient=True)))

    run(name, log, serve)


if __name__ == "__main__":
    main()
