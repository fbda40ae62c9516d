"""The program `infrakit-flavor-swarm`: makes machines initialise or join a Swarm (infrakit-compat.md 1.1, 4.1)."""

import asyncio
import os
from contextlib import AsyncExitStack
from pathlib import Path

import click

from skep.infrakit.plugin_server import Application
from skep.infrakit.programs.engines import open_engines
from skep.infrakit.programs.program import DEFAULT_HOST, default_folder, plugin_command, run, tls_files, tls_options
from skep.infrakit.programs.state_folder import state_folder
from skep.infrakit.rpc_server import flavor_methods, rpc_app
from skep.plugins.flavors.swarm import SwarmFlavor
from skep.plugins.flavors.swarm_host import HostCluster, SwarmIdFile
from skep.system.clock import SystemClock
from skep.system.folders import plugins_folder
from skep.system.http_client import UrlFetch


@plugin_command("flavor-swarm", "Flavor plugin for the managers and workers of a Docker Swarm.")
@click.option(
    "--host",
    "hosts",
    multiple=True,
    default=[DEFAULT_HOST],
    show_default=DEFAULT_HOST,
    help="Engine of a manager; repeatable. Other managers are discovered if they listen on the same TCP port.",
)
@tls_options
@click.option(
    "--bootstrap",
    default="",
    metavar="LOGICAL_ID",
    help="Manager that initialises the Swarm if none exists. By default, machines only join.",
)
@click.option(
    "--state-dir",
    type=click.Path(path_type=Path),
    help="Directory that records the Swarm, so that it is initialised only once.  "
    "[default: ~/.infrakit/skep/NAME, with a suffix for each INFRAKIT_PLUGINS_DIR]",
)
def main(
    name: str,
    log: int,
    hosts: tuple[str, ...],
    tlscacert: str,
    tlscert: str,
    tlskey: str,
    tlsverify: bool,
    bootstrap: str,
    state_dir: Path | None,
) -> None:
    """Serve until stopped."""
    files = tls_files(tlscacert, tlscert, tlskey, tlsverify)
    usual = state_dir or default_folder(f"skep/{name}", "--state-dir")

    async def serve(stack: AsyncExitStack, stop: asyncio.Event) -> Application:
        clock = SystemClock()
        engines = open_engines(stack, {}, default_tls=files)  # for every endpoint: managers are discovered at run time
        for host in hosts:
            engines.engine(host)  # reject an invalid endpoint at startup
        folder = state_dir or state_folder(usual, plugins_folder(os.environ))
        cluster = HostCluster(engines, hosts, clock, bootstrap, SwarmIdFile(folder / "swarm"))
        flavor = SwarmFlavor(cluster, engines, clock, fetch=UrlFetch(), lenient=True)
        return rpc_app(flavor_methods(flavor))

    run(name, log, serve)


if __name__ == "__main__":
    main()
